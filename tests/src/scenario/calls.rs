//! The commands of a script about the calls that nodes report.

use orchestrator::engine::Command;
use orchestrator::engine::model::calls::NetworkChange;
use orchestrator::explain::calls::describe;
use proto::id::{ServiceKey, TaskId};
use proto::load::LoadReport;
use proto::node::ClosedPort;
use proto::service_calls::{CallCounts, CalleeKind, Destination, REPORT_EVERY_MS, ServiceCalls, TaskCall};
use proto::spec::Protocol;

use super::spec::ms;
use super::{Done, World, key, pairs, parse};

impl World {
    pub(super) fn obey_about_calls(&mut self, words: &[&str]) -> Done {
        match *words {
            // What `ctl top calls` is told.
            [] => {
                let map = self.observer.calls(&self.state, |_| true, self.now);
                for node in map.failing_nodes {
                    self.say(format!("{} cannot count", self.state.node_name(node)));
                }
                for edge in map.edges {
                    let failing = edge.failure.as_ref().zip(self.state.service(&edge.caller));
                    let cause = failing.map(|(call, service)| format!(": {}", describe(&self.state, service, call).0));
                    self.say(format!("{} -> {}{}", edge.caller, edge.destination, cause.unwrap_or_default()));
                }
                Ok(())
            }
            ["new-leader"] => {
                self.observer = Default::default();
                Ok(())
            }
            ["count", setting] => {
                let change = NetworkChange { count_calls: Some(parse(setting)?), ..NetworkChange::default() };
                self.command(Command::ConfigureNetwork { change: Box::new(change) });
                Ok(())
            }
            // The node of the service's newest task cannot load its rules.
            ["cannot-count", name] => {
                let report = LoadReport { cannot_count_calls: true, ..LoadReport::default() };
                self.report_calls(self.newest(&key(name)?.0)?, report)
            }
            // The service's newest task has refused a connection to a port, and listens in these places.
            ["closed", name, port, ref listening @ ..] => {
                let (task, listening) = (self.newest(&key(name)?.0)?, listening.iter().map(|it| (*it).to_owned()));
                let closed_ports = vec![ClosedPort { task, port: parse(port)?, listening: listening.collect() }];
                self.report_calls(task, LoadReport { closed_ports, ..LoadReport::default() })
            }
            // The service's newest task reports these `DESTINATION=HOW` once.
            ["once", name, ref calls @ ..] => self.make_calls(&key(name)?.0, &pairs(calls)?),
            // The same every five seconds, while the agents do as they are told.
            [span, name, ref calls @ ..] => (0..ms(span)? / REPORT_EVERY_MS).try_for_each(|_| {
                for _ in 0..REPORT_EVERY_MS / 1_000 {
                    self.state
                        .nodes()
                        .filter(|node| node.is_up())
                        .for_each(|node| self.leases.renew(node.info.id, self.now));
                    self.obey_about_alerts(&["watch", "1s"])?;
                    self.agents_obey()?;
                }
                self.make_calls(&key(name)?.0, &pairs(calls)?)
            }),
            _ => Err("no such command".to_owned()),
        }
    }

    fn newest(&self, service: &ServiceKey) -> Result<TaskId, String> {
        self.state.tasks_of(service).map(|task| task.id).max().ok_or_else(|| "no task".to_owned())
    }

    fn make_calls(&mut self, service: &ServiceKey, calls: &[(&str, &str)]) -> Done {
        let task = self.newest(service)?;
        let call = |(to, how): &(&str, &str)| {
            let opened = CallCounts { opened: 1, sent_packets: 1, sent_bytes: 60, ..CallCounts::default() };
            let counts = match *how {
                "ok" => CallCounts { answered: 1, received_packets: 1, received_bytes: 60, ..opened },
                "refused" => CallCounts { refused: 1, ..opened },
                "unanswered" | "missing" | "uncounted" => opened,
                // On an open connection: data, or only its repeated FIN.
                "pool" => CallCounts { opened: 0, sent_bytes: 200, ..opened },
                "fin" => CallCounts { opened: 0, sent_bytes: 52, ..opened },
                other => return Err(format!("no result `{other}`")),
            };
            Ok(TaskCall { task, destination: destination(to)?, counts, is_partial: *how == "uncounted", blocked: None })
        };
        let calls = calls.iter().map(call).collect::<Result<_, String>>()?;
        let calls = vec![ServiceCalls { service: service.clone(), calls, is_crowded: false }];
        self.report_calls(task, LoadReport { calls, ..LoadReport::default() })
    }

    fn report_calls(&mut self, task: TaskId, report: LoadReport) -> Done {
        let node = self.state.task(task).ok_or("no task")?.node;
        self.observer.report(&self.state, node, report, self.now);
        let steps = self.observer.steps(&self.state, self.now);
        if !steps.is_empty() {
            self.command(Command::StepLoad { steps });
            self.say(format!("at {} s State is written", self.now.0 / 1_000));
        }
        Ok(())
    }
}

/// `NAME`, `SERVICE:PORT[/udp]`, or an outside name with a dot and a port.
fn destination(text: &str) -> Result<Destination, String> {
    let Some((name, port)) = text.split_once(':') else { return Ok(Destination::unresolved(text.to_owned())) };
    let (port, protocol) = port.strip_suffix("/udp").map_or((port, Protocol::Tcp), |port| (port, Protocol::Udp));
    let kind = if name.contains('.') { CalleeKind::Outside } else { CalleeKind::Service };
    Ok(Destination { kind, name: name.to_owned(), port: parse(port)?, protocol })
}
