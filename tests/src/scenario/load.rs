//! The commands of a script about load, canary steps and quotas.

use orchestrator::engine::model::{Quota, SettingsChange};
use orchestrator::engine::{Command, Steer, endpoints};
use proto::id::{NodeId, ServiceKey};
use proto::load::{LoadReport, ServiceLoad, TaskLoad};

use super::spec::ms;
use super::{Done, World, key, pairs, parse};
use crate::sim::rng::Rng;

/// What clients do to one service in each second.
#[derive(Debug, Default)]
struct Traffic {
    /// In thousandths of a core, for all tasks together.
    cpu: u64,
    /// How far that varies, in percent.
    noise: u64,
    in_flight: u64,
    metric: Option<u64>,
    /// Requests, which are split at random.
    rate: u64,
    /// Of the old and the new version: failures in percent, and the mean latency in milliseconds.
    failures: [u64; 2],
    latency: [u64; 2],
    /// The 4xx responses, in percent.
    client_errors: Option<[u64; 2]>,
    /// A node that is up, and sends no reports.
    mute: Option<NodeId>,
    seed: u64,
}

impl World {
    pub(super) fn obey_about_load(&mut self, words: &[&str]) -> Done {
        match *words {
            ["promote", name] => self.steer(name, Steer::Promote { full: false }),
            ["promote", name, "full"] => self.steer(name, Steer::Promote { full: true }),
            ["abort", name] => self.steer(name, Steer::Abort),
            ["quota", project, ref options @ ..] => {
                let change = SettingsChange::Quota(quota(options)?);
                self.tell_of(Command::ChangeSettings { project: Some(parse(project)?), change })
            }
            ["split", name] => {
                let policy = endpoints(&self.state).services[&key(name)?.0].network.load.clone();
                let split = policy.as_ref().and_then(|policy| policy.split.as_ref());
                self.say(split.map_or("no split".to_owned(), |s| format!("{}% to {:?}", s.percent, s.new_tasks)));
                Ok(())
            }
            // Time passes, the nodes that are up report, the leader acts, and the agents obey. It shows the decisions.
            ["load", span, name, ref options @ ..] => {
                let (service, traffic) = (key(name)?.0, self.traffic(options)?);
                let mut rng = Rng::new(traffic.seed);
                (1..=ms(span)? / 1_000).try_for_each(|second| self.pass_second(second, &service, &traffic, &mut rng))
            }
            _ => Err("no such command".to_owned()),
        }
    }

    fn traffic(&self, options: &[&str]) -> Result<Traffic, String> {
        let mut traffic = Traffic::default();
        let both = |text: &str| {
            let (old, new) = text.split_once(':').ok_or("OLD:NEW")?;
            Ok::<_, String>([parse(old)?, parse(new)?])
        };
        for (option, value) in pairs(options)? {
            match option {
                "cpu" => traffic.cpu = parse(value)?,
                "noise" => traffic.noise = parse(value)?,
                "in-flight" => traffic.in_flight = parse(value)?,
                "metric" => traffic.metric = Some(parse(value)?),
                "rate" => traffic.rate = parse(value)?,
                "failures" => traffic.failures = both(value)?,
                "4xx" => traffic.client_errors = Some(both(value)?),
                "latency" => traffic.latency = both(value)?,
                "mute" => traffic.mute = Some(self.id(value)?),
                "seed" => traffic.seed = parse(value)?,
                other => return Err(format!("no option `{other}`")),
            }
        }
        Ok(traffic)
    }

    fn pass_second(&mut self, second: u64, service: &ServiceKey, traffic: &Traffic, rng: &mut Rng) -> Done {
        self.tick("1s")?;
        let cpu = traffic.cpu * rng.range(100 - traffic.noise, 100 + traffic.noise) / 100;
        let up = Vec::from_iter(self.state.nodes().filter(|node| node.is_up()).map(|node| node.info.id));
        up.iter().for_each(|node| self.leases.renew(*node, self.now));
        for (index, node) in up.into_iter().filter(|node| Some(*node) != traffic.mute).enumerate() {
            let entering =
                if index == 0 { self.requests(service, traffic, rng) } else { ServiceLoad::idle(service.clone()) };
            let services = vec![ServiceLoad { tasks: self.task_loads(service, node, cpu, traffic), ..entering }];
            self.observer.report(&self.state, node, LoadReport { services, ..LoadReport::default() }, self.now);
        }
        let (seen, shown) = (self.state.events_made(), self.transcript.len());
        let steps = self.observer.steps(&self.state, self.now);
        if !steps.is_empty() {
            self.command(Command::StepLoad { steps });
        }
        self.settle()?;
        self.agents_obey()?;
        self.transcript.truncate(shown);
        let events = self.state.events_after(seen).map(|(_, event)| event).filter(|e| e.subject == service.to_string());
        self.say(String::from_iter(events.map(|event| format!("after {second}s {}: {}\n", event.kind, event.message))));
        Ok(())
    }

    fn requests(&self, service: &ServiceKey, traffic: &Traffic, rng: &mut Rng) -> ServiceLoad {
        let mut load = ServiceLoad::idle(service.clone());
        (load.requests_millis, load.is_used) = (traffic.in_flight * 1000, traffic.rate + traffic.in_flight > 0);
        let Some(canary) = self.state.service(service).and_then(|service| service.open_canary()) else { return load };
        load.round = canary.round.0;
        for _ in 0..traffic.rate {
            let version = usize::from(rng.chance(u64::from(canary.percent) * 10));
            let answers = if version == 0 { &mut load.old } else { &mut load.new };
            answers.client_errors +=
                u64::from(traffic.client_errors.is_some_and(|share| rng.chance(share[version] * 10)));
            // One answer in twenty takes ten times as long.
            let latency = traffic.latency[version] * if rng.chance(50) { 10 } else { 1 };
            match rng.chance(traffic.failures[version] * 10) {
                true => answers.count_failure(),
                false => answers.count_success(rng.range(0, 2 * latency)),
            }
        }
        load
    }

    fn task_loads(&self, service: &ServiceKey, node: NodeId, cpu: u64, traffic: &Traffic) -> Vec<TaskLoad> {
        let ready = Vec::from_iter(self.state.tasks_of(service).filter(|task| task.is_satisfied()));
        let (cpu_millis, metric_millis) = (cpu.checked_div(ready.len() as u64), traffic.metric.map(|n| n * 1000));
        let own = ready.iter().filter(|task| task.node == node);
        own.map(|task| TaskLoad { task: task.id.0, cpu_millis, metric_millis, ..TaskLoad::default() }).collect()
    }
}

fn quota(options: &[&str]) -> Result<Quota, String> {
    let mut quota = Quota::default();
    for (option, value) in pairs(options)? {
        match option {
            "priority" => quota.priority = parse(value)?,
            "replicas" => quota.replicas = Some(parse(value)?),
            "cpu" => quota.cpu_millis = Some(parse(value)?),
            other => return Err(format!("no option `{other}`")),
        }
    }
    Ok(quota)
}
