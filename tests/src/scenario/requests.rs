//! The commands of a script about the responses that gateways report.

use orchestrator::engine::Command;
use proto::id::ServiceKey;
use proto::load::{LoadReport, RouteResponses};
use proto::route::traffic::RouteTraffic;

use super::spec::ms;
use super::{Done, World, key, pairs, parse};

impl World {
    pub(super) fn obey_about_requests(&mut self, words: &[&str]) -> Done {
        match *words {
            // What `ctl apply` is told.
            ["during", project, release] => {
                let found = self.observer.errors_during(&self.state, &parse(project)?, parse(release)?, self.now);
                found.regressed.iter().for_each(|(key, figures)| self.say(format!("{key}: {figures}")));
                self.say(if found.is_undecided { "undecided" } else { "decided" });
                Ok(())
            }
            // Each second has one request for each `PATH=STATUS`, at the next node. A `*` makes the path a new one.
            // The status `503+retry` is the app's own, with `Retry-After`.
            [span, name, ref requests @ ..] => {
                let (service, requests) = (key(name)?.0, pairs(requests)?);
                (0..ms(span)? / 1_000).try_for_each(|_| self.serve_second(&service, &requests))
            }
            _ => Err("no such command".to_owned()),
        }
    }

    /// Shows each step that enters the log, and what the channels are told.
    fn serve_second(&mut self, service: &ServiceKey, requests: &[(&str, &str)]) -> Done {
        let (second, mut traffic) = (self.now.0 / 1_000, RouteTraffic::default());
        for (path, status) in requests {
            traffic.retry_after += u64::from(status.ends_with("+retry"));
            let status = parse(status.trim_end_matches("+retry"))?;
            traffic.paths.entry(path.replace('*', &second.to_string())).or_default().count(status, 0);
        }
        let node = *self.nodes.values().cycle().nth(second as usize).ok_or("no node")?;
        let routes = vec![RouteResponses::of(service.clone(), "main".to_owned(), &traffic)];
        self.observer.report(&self.state, node, LoadReport { routes, ..LoadReport::default() }, self.now);
        let (seen, steps) = (self.state.events_made(), self.observer.steps(&self.state, self.now));
        if !steps.is_empty() {
            self.command(Command::StepLoad { steps });
            let events =
                self.state.events_after(seen).map(|(_, event)| format!("\n  {}: {}", event.kind, event.message));
            self.say(format!("at {second} s State is written{}", String::from_iter(events)));
        }
        // A node that is down stays so.
        self.state.nodes().filter(|node| node.is_up()).for_each(|node| self.leases.renew(node.info.id, self.now));
        self.obey_about_alerts(&["watch", "1s"])?;
        self.agents_obey()
    }
}
