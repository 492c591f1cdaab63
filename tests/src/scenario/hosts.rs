//! The commands of a script about hosts that come and go.

use orchestrator::engine::command::{Command, VolumeAction};
use orchestrator::engine::liveness::failover;
use orchestrator::engine::model::{Grantee, VolumeKey};
use orchestrator::engine::placement::rebalance;
use orchestrator::explain;
use proto::id::NodeId;
use proto::node::NodeConditions;

use super::spec::ms;
use super::{Done, World, parse};

impl World {
    pub(super) fn obey_about_hosts(&mut self, words: &[&str]) -> Done {
        let command = match *words {
            // Time passes, only these nodes are heard, and the leader acts.
            ["after", span, ref heard @ ..] => {
                self.tick(span)?;
                heard.iter().try_for_each(|name| self.beat_of(name))?;
                return self.settle();
            }
            ["recovery", ref rest @ ..] => return self.obey_about_recovery(rest),
            ["requests", ref rest @ ..] => return self.obey_about_requests(rest),
            ["alerts", ref rest @ ..] => return self.obey_about_alerts(rest),
            ["jobs" | "copies", ..] => return self.obey_about_schedules(words),
            ["load" | "split" | "promote" | "abort" | "quota", ..] => return self.obey_about_load(words),
            ["trouble", ref rest @ ..] => return self.obey_about_troubles(rest),
            ["undo-project", name] => Command::UndoProject { project: parse(name)?, to: None },
            ["forecast", name] => return self.forecast(name),
            ["renew", name] => return self.renew(name),
            [verb @ ("drain" | "activate"), name] => {
                Command::DrainNode { node: self.id(name)?, draining: verb == "drain" }
            }
            ["rebalance"] => Command::Rebalance { moves: rebalance::plan(&self.state, None) },
            ["confirm-lost", name] => Command::ConfirmLost { node: self.id(name)? },
            ["lost-after", span] => Command::ConfigureCluster { lost_after_ms: Some(ms(span)?), auto_rebalance: None },
            ["auto-rebalance"] => Command::ConfigureCluster { lost_after_ms: None, auto_rebalance: Some(true) },
            [verb @ ("shut-down" | "boot"), name] => {
                let conditions = NodeConditions { shutting_down: verb == "shut-down", ..Default::default() };
                Command::ReportConditions { node: self.id(name)?, conditions }
            }
            ["hand-over", name] => {
                let left = orchestrator::engine::placement::shutdown::tasks_to_hand_over(&self.state, self.id(name)?);
                self.transcript += &format!("{name} waits for {} tasks\n", left.ok_or("it is not shutting down")?);
                return Ok(());
            }
            ["disk-full", name] => {
                let conditions = NodeConditions { disk_problem: "no space left".to_owned(), ..Default::default() };
                Command::ReportConditions { node: self.id(name)?, conditions }
            }
            ["share", project, name, other, granted] => Command::GrantVolume {
                project: parse(project)?,
                name: name.to_owned(),
                grantee: Grantee::Project(parse(other)?),
                granted: parse(granted)?,
            },
            ["volume", project, name, node, ref action @ ..] => {
                let action = match *action {
                    ["abandon"] => VolumeAction::Abandon,
                    ["remove"] => VolumeAction::Remove,
                    ["use"] => VolumeAction::Use,
                    ["unchanged-to", node] => VolumeAction::MoveUnchangedTo(self.id(node)?),
                    ["lock"] => VolumeAction::Lock,
                    ["to", node] => VolumeAction::MoveTo(self.id(node)?),
                    _ => return Err("no such action".to_owned()),
                };
                Command::ChangeVolume {
                    volume: VolumeKey { project: parse(project)?, name: name.to_owned(), node: self.id(node)? },
                    action,
                }
            }
            _ => return Err("no such command".to_owned()),
        };
        self.tell_of(command)
    }

    pub(super) fn id(&self, name: &str) -> Result<NodeId, &'static str> {
        self.nodes.get(name).copied().ok_or("no such node")
    }

    fn forecast(&mut self, name: &str) -> Done {
        for one in explain::drain::forecast(&self.state, self.id(name)?) {
            let to = one.to.map(|to| format!(" to {}", self.state.node_name(to))).unwrap_or_default();
            self.say(
                format!("{} {}{to}: {}", one.task, if one.stays { "stays" } else { "goes" }, one.note)
                    .trim_end_matches(": "),
            );
        }
        Ok(())
    }

    fn renew(&mut self, name: &str) -> Done {
        let node = self.id(name)?;
        if self.state.tasks_on(node).any(|task| task.lease_ms.is_some()) && !failover::renews(&self.state, node) {
            self.say("not renewed");
            return Ok(());
        }
        self.command(Command::RenewLeases { node });
        let tasks: Vec<String> = failover::leases(&self.state, node).map(|(task, _)| task.to_string()).collect();
        self.say(format!("may run: [{}]", tasks.join(", ")));
        Ok(())
    }
}
