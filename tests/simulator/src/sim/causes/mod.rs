//! A site, a worker and their database in the whole simulated cluster, under one known fault, and often an innocent
//! release within a minute of it. `case` chooses and injects the fault, and `promises` checks what Wherry says about it.
//!
//! # Caveats
//! The gateways' counts are made up. While the database is unreachable, requests fail and the worker exits.

mod case;
mod promises;

use orchestrator::engine::Command;
use orchestrator::engine::load::Observer;
use proto::id::{NodeId, ServiceKey};
use proto::load::{LoadReport, RouteResponses};
use proto::route::traffic::RouteTraffic;

use super::World;
use super::event::Event;
use super::many::Simulated;
use super::seen::Seen;
use super::trace::Trace;
pub use case::Fault;
use case::{BROKEN_IMAGE, Case, DATABASE_HOST, FAULT_AT_S};
use promises::Findings;

/// How long a client waits for the database before it fails.
const TIMEOUT_MS: u64 = 6_000;
/// How long a run goes on after its fault has ended.
const AFTERMATH_S: u64 = 80;

#[derive(Debug)]
pub struct CauseWorld {
    world: World,
    case: Case,
    /// With the term of the leader that has it.
    observer: (u64, Observer),
    database_reached_at: u64,
    findings: Findings,
}

impl Simulated for CauseWorld {
    type Trouble = Fault;
    const SEEDS: &'static str = "clusters with one known fault";
    const OPTION: &'static str = "--causes ";
    const BIG: usize = 300;

    fn told(seed: u64) -> String {
        format!("seed {seed}: {:?}", Case::of(seed))
    }

    fn of(seed: u64, trace: Trace) -> CauseWorld {
        CauseWorld {
            world: World::new(case::params(seed), trace),
            case: Case::of(seed),
            observer: Default::default(),
            database_reached_at: 0,
            findings: Findings::default(),
        }
    }

    fn live(&mut self) -> Result<u64, String> {
        self.world.begin();
        self.world.rough = false;
        while let Some(((at, _), event)) = self.world.queue.pop_first() {
            self.world.now = at;
            let is_new_second = matches!(event, Event::Look);
            if !matches!(event, Event::Request | Event::Trouble | Event::Calm) {
                self.world.happen(event);
            }
            self.world.facts.clear();
            if is_new_second {
                self.pass_second(at / 1_000).map_err(|broken| format!("{broken}; {:?}", self.case))?;
                if at / 1_000 >= self.case.ends_at_s() + AFTERMATH_S {
                    break;
                }
            }
        }
        self.check_end().map_err(|broken| format!("{broken}; {:?}", self.case))?;
        Ok(AFTERMATH_S * 1_000)
    }

    fn now(&self) -> u64 {
        self.world.now
    }

    fn ended(self) -> (u64, Seen<Fault>, Trace) {
        let mut seen = Seen::default();
        match self.case.fault {
            Fault::Of(trouble) if self.world.seen.times(trouble) == 0 => {}
            fault => seen.count(fault),
        }
        (self.world.state.revision().0, seen, self.world.trace)
    }
}

fn key(service: &str) -> ServiceKey {
    format!("shop/{service}").parse().expect("a name")
}

impl CauseWorld {
    fn pass_second(&mut self, second: u64) -> Result<(), String> {
        self.case.act(&mut self.world, second);
        if second < FAULT_AT_S || self.is_database_reachable() {
            self.database_reached_at = self.world.now;
        }
        let lacks_database = self.world.now - self.database_reached_at >= TIMEOUT_MS;
        if lacks_database {
            (0..self.world.hosts.len()).for_each(|host| _ = case::kill(&mut self.world, host, "worker"));
        }
        let leader = &self.world.leader;
        if !leader.leads || leader.paused_until > self.world.now || !second.is_multiple_of(2) {
            return Ok(());
        }
        self.serve(lacks_database);
        if second < self.case.begins_at_s() { Ok(()) } else { self.check(second) }
    }

    fn is_database_reachable(&self) -> bool {
        let (agent, host) = (&self.world.agents[DATABASE_HOST], &self.world.hosts[DATABASE_HOST]);
        let db = key("db");
        let mut ready = self.world.state.tasks_of(&db).filter(|task| task.is_satisfied());
        agent.cut_until.max(agent.suspended_until).max(host.crashing_until) <= self.world.now
            && ready.any(|task| host.running_of(task.id).next().is_some())
    }

    /// The requests of two seconds, and the leader's verdict on them.
    fn serve(&mut self, lacks_database: bool) {
        let (web, now, term) = (key("web"), self.world.cluster_now(), self.world.leader.term);
        if self.observer.0 != term {
            self.observer = (term, Observer::default());
        }
        let (state, observer) = (&self.world.state, &mut self.observer.1);
        let ready = Vec::from_iter(state.tasks_of(&web).filter(|task| task.is_satisfied()));
        if !ready.is_empty() {
            let fails = lacks_database || ready.iter().any(|task| task.container.image == BROKEN_IMAGE);
            let mut traffic = RouteTraffic::default();
            for path in ["/", "/", "/cart", "/search"] {
                traffic.paths.entry(path.to_owned()).or_default().count(if fails { 500 } else { 200 }, 0);
            }
            let routes = vec![RouteResponses::of(web.clone(), "main".to_owned(), &traffic)];
            observer.report(state, NodeId(1), LoadReport { routes, ..LoadReport::default() }, now);
        }
        let steps = observer.steps(state, now);
        if !steps.is_empty() {
            self.world.say(format_args!("the leader decides {steps:?}"));
            self.world.commit_at_once(Command::StepLoad { steps });
        }
    }
}
