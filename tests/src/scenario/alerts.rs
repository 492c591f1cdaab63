//! The commands of a script about alerts, and about the troubles that only they need.

use orchestrator::engine::Command;
use orchestrator::engine::model::{AlertChange, AlertChannel, Content};
use orchestrator::explain::alerts::{Moment, conditions, is_listed, state_of, steps};
use proto::compat::causes::{CHILD_KILLED, PROCESS_GONE};
use proto::id::BlobDigest;
use proto::node::{ClosedPort, NodeConditions};
use proto::revision::Wall;
use proto::spec::BlobKind;
use proto::states::ChannelType;
use proto::task_state::{Health, TaskStatus};

use super::spec::ms;
use super::{Done, World, parse};

impl World {
    pub(super) fn obey_about_alerts(&mut self, words: &[&str]) -> Done {
        let change = match *words {
            ["list"] => return self.alerts(),
            // Time passes second by second, only these nodes are heard, and the leader acts and sends.
            ["watch", span, ref heard @ ..] => return (0..ms(span)? / 1_000).try_for_each(|_| self.watch(heard, true)),
            // The same, but nothing is delivered.
            ["queue", span, ref heard @ ..] => {
                return (0..ms(span)? / 1_000).try_for_each(|_| self.watch(heard, false));
            }
            ["channel", name, ref project @ ..] => {
                let url = BlobDigest("url".to_owned());
                let content = Content::Plain { bytes: Vec::new() };
                self.command(Command::PutBlob { digest: url.clone(), kind: BlobKind::Config, content });
                let channel = AlertChannel {
                    channel_type: ChannelType::Webhook,
                    project: project.first().map(|name| parse(name)).transpose()?,
                    url,
                    host: String::new(),
                    queue: Default::default(),
                    delivered_at: None,
                    last_error: String::new(),
                };
                AlertChange::PutChannel { name: name.to_owned(), channel: Box::new(channel), replace: false }
            }
            ["silence", subject, span] => AlertChange::Silence { subject: subject.to_owned(), for_ms: ms(span)? },
            _ => return Err("no such command".to_owned()),
        };
        self.tell_of(Command::ChangeAlerts { change })
    }

    /// What an agent reports of its engine, its disk, or one of its tasks.
    pub(super) fn obey_about_troubles(&mut self, words: &[&str]) -> Done {
        let (node, conditions) = match *words {
            ["engine-down", name] => {
                (self.id(name)?, NodeConditions { engine_problem: "no answer".to_owned(), ..Default::default() })
            }
            ["dataplane-failed", name] => {
                let engine_problem = "cannot load its rules".to_owned();
                (self.id(name)?, NodeConditions { engine_problem, dataplane_failed: true, ..Default::default() })
            }
            ["memory-stall", name] => {
                let engine_problem = "the host ran out of memory".to_owned();
                (self.id(name)?, NodeConditions { engine_problem, out_of_memory: true, ..Default::default() })
            }
            ["disk-filling", name] => {
                (self.id(name)?, NodeConditions { disk_warning: "little is free".to_owned(), ..Default::default() })
            }
            ["over", name] => (self.id(name)?, NodeConditions::default()),
            [what, target, ref listening @ ..] => {
                let task = self.state.task(self.find(target)?).ok_or("no such task")?.clone();
                let status = task.status.clone();
                let status = match what {
                    "process-gone" => {
                        TaskStatus { health: Health::Starting, message: PROCESS_GONE.to_owned(), ..status }
                    }
                    "child-killed" => {
                        TaskStatus { warnings: vec![format!("{CHILD_KILLED} ({})", self.sequence)], ..status }
                    }
                    "port-closed" => {
                        let listening = listening.iter().map(ToString::to_string).collect();
                        let conditions = NodeConditions {
                            closed_ports: vec![ClosedPort { task: task.id, port: 80, listening }],
                            ..Default::default()
                        };
                        return self.tell_of(Command::ReportConditions { node: task.node, conditions });
                    }
                    _ => return Err("no such trouble".to_owned()),
                };
                self.send(task.node, vec![(task.id, status)]);
                return Ok(());
            }
            _ => return Err("no such trouble".to_owned()),
        };
        self.tell_of(Command::ReportConditions { node, conditions })
    }

    fn moment(&self) -> Moment {
        Moment { now: self.now, wall: Wall(self.now.0), ..Moment::default() }
    }

    fn alerts(&mut self) -> Done {
        let (moment, mut lines) = (self.moment(), Vec::new());
        for (key, found) in conditions(&self.state, &moment).iter().filter(|(key, it)| is_listed(&self.state, key, it))
        {
            let (alert, state) = (&found.alert, state_of(&self.state, key, found, &moment));
            lines.push(format!(
                "{} {} {state}, after {} s: {}",
                alert.kind,
                alert.severity,
                found.delay_ms / 1_000,
                alert.summary
            ));
            lines.extend([&alert.cause, &alert.next, &alert.command].map(|line| format!("  {line}")));
            lines.extend(alert.affected.values().flatten().map(|line| format!("  - {line}")));
            if let Some(log) = orchestrator::explain::alert_log::of(&self.state, alert, moment.now) {
                lines.extend(log.lines.iter().map(|line| format!("  {} | {line}", log.service)));
            }
        }
        self.say(if lines.is_empty() { "no alerts".to_owned() } else { lines.join("\n") });
        Ok(())
    }

    fn watch(&mut self, heard: &[&str], delivers: bool) -> Done {
        self.tick("1s")?;
        heard.iter().try_for_each(|name| self.beat_of(name))?;
        // The plans are other scripts' subject.
        let shown = self.transcript.len();
        self.settle()?;
        self.transcript.truncate(shown);
        let due = steps(&self.state, &conditions(&self.state, &self.moment()), &self.moment());
        self.command(Command::ChangeAlerts { change: AlertChange::Track(due) });
        for (name, channel) in self.state.alerts().channels.clone().into_iter().filter(|_| delivers) {
            for one in channel.queue.iter() {
                let word = if one.ended.is_some() { "resolved" } else { one.alert.severity.as_str() };
                let affected: usize = one.alert.affected.values().map(Vec::len).sum();
                let at_s = self.now.0 / 1_000;
                self.say(format!("at {at_s} s to {name}: {word}: {} ({affected} services)", one.alert.summary));
                let change = AlertChange::Delivered { name: name.clone(), through: one.number, error: String::new() };
                self.command(Command::ChangeAlerts { change });
            }
        }
        Ok(())
    }
}
