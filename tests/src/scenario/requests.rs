//! The commands of a script about the responses that gateways report.

use orchestrator::engine::Command;
use orchestrator::explain::route::{AllRoutes, route_verdict};
use proto::id::ServiceKey;
use proto::load::{LoadReport, RouteResponses};
use proto::route::traffic::{ClientSet, RouteTraffic};

use super::spec::ms;
use super::{Done, World, key, pairs, parse};

impl World {
    pub(super) fn obey_about_requests(&mut self, words: &[&str]) -> Done {
        match *words {
            // What `ctl apply` is told.
            ["during", project, release] => {
                let found = self.observer.errors_during(&self.state, &parse(project)?, parse(release)?, self.now);
                found.regressed.iter().for_each(|(key, figures)| self.say(format!("{key}: {figures}")));
                found.failing.iter().for_each(|(key, figures)| self.say(format!("{key} may not work: {figures}")));
                self.say(if found.is_undecided { "undecided" } else { "decided" });
                Ok(())
            }
            // What `ctl get routes` says about the service's first route.
            ["route", name] => {
                let service = self.state.service(&key(name)?.0).ok_or("no such service")?;
                let (all, route) = (AllRoutes::of(&self.state), service.spec.routes.first().ok_or("no route")?);
                let told = route_verdict(&self.state, &all, &service.key, route, self.state.wall());
                self.say(format!("{}: {}; {}", told.state, told.cause, told.next));
                Ok(())
            }
            // Each second has one request for each `PATH=STATUS`, at the next node. A `*` makes the path a new one.
            // The status `503+retry` is the app's own, with `Retry-After`. `stall` is a request that has stalled, and
            // `wait` one that still waits. Eight clients take turns, and with `+one` it is always a ninth.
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
            let client = ClientSet(1 << if status.ends_with("+one") { 8 } else { second % 8 });
            let counts = traffic.paths.entry(path.replace('*', &second.to_string())).or_default();
            match status.trim_end_matches("+retry").trim_end_matches("+one") {
                kind @ ("stall" | "wait") => {
                    counts.stalled += u64::from(kind == "stall");
                    counts.waiting_clients.add(client);
                }
                status => {
                    let status = parse(status)?;
                    counts.count(status, 0);
                    if status < 400 {
                        counts.served_clients.add(client);
                    }
                }
            }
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
