//! What a seed stands for: the project, its one fault, and the release near that fault.

use orchestrator::engine::Command;
use orchestrator::engine::model::LifecycleAction;
use proto::route::Route;
use proto::spec::{
    Constraint, ContainerSpec, Dependency, DependencyCondition, FailureAction, HealthCheck, HealthSpec, OnLost, Probe,
    ProjectSpec, RestartPolicy, ServiceSpec,
};
use std::sync::Arc;

use super::key;
use crate::sim::World;
use crate::sim::event::Event;
use crate::sim::operators::{ZONE, ZONES};
use crate::sim::params::{CHANCES, Params, Trouble};
use crate::sim::rng::Rng;
use crate::sim::seen::Kind;

/// The only host in the second zone.
pub(super) const DATABASE_HOST: usize = 1;
pub(super) const FAULT_AT_S: u64 = 90;
/// It runs, and fails every request.
pub(super) const BROKEN_IMAGE: &str = "good-9";
const FIRST_RELEASE_AT_S: u64 = 6;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    Of(Trouble),
    DatabaseStopped,
    ReleaseFailsRequests,
    ReleaseCrashes,
}

impl Kind for Fault {
    fn all() -> impl Iterator<Item = Fault> {
        // Going back takes two steps, a snapshot and its return, and a case injects its fault in one.
        let is_single = |trouble: &Trouble| !matches!(trouble, Trouble::Reverted | Trouble::RevertNamed);
        Trouble::all().filter(is_single).map(Fault::Of).chain([
            Fault::DatabaseStopped,
            Fault::ReleaseFailsRequests,
            Fault::ReleaseCrashes,
        ])
    }
}

#[derive(Debug)]
pub(super) struct Case {
    pub fault: Fault,
    lasts_s: u64,
    release_at_s: Option<u64>,
    /// The site has the database in `depends_on`, as the worker always has.
    pub is_declared: bool,
    /// A replica of the site may share the database's host.
    is_spread: bool,
    on_failure: FailureAction,
    rollback_on_errors: bool,
    /// After a faulty release has failed, the database is stopped, which must not excuse it.
    pub later_stop_at_s: Option<u64>,
}

pub(super) fn params(seed: u64) -> Params {
    let (troubles, chances) = Default::default();
    Params { nodes: 3, troubles, chances, tight: false, ..Params::of(seed) }
}

/// Ends the processes of a service on one host. Returns their containers.
pub(super) fn kill(world: &mut World, host: usize, service: &str) -> Vec<String> {
    let running = world.hosts[host].containers.values().filter(|one| !one.foreign && one.is_running());
    let ids = Vec::from_iter(
        running.filter(|one| one.shown.service.service.as_str() == service).map(|one| one.shown.id.clone()),
    );
    ids.iter().for_each(|id| _ = world.end_process(host, id, 1));
    ids
}

impl Case {
    pub(super) fn of(seed: u64) -> Case {
        let (mut rng, faults) = (Rng::new(seed ^ 0xca5e), Vec::from_iter(Fault::all()));
        let fault = faults[seed as usize % faults.len()];
        let release_at_s = match fault {
            Fault::ReleaseFailsRequests | Fault::ReleaseCrashes => Some(FAULT_AT_S),
            // A later apply starts the database again.
            Fault::DatabaseStopped => Some(rng.range(FAULT_AT_S - 60, FAULT_AT_S + 60)),
            // These strike only while something is deployed.
            Fault::Of(Trouble::DiskFull | Trouble::AnswerLost | Trouble::HintLost | Trouble::UnknownOutcome)
            | Fault::Of(Trouble::SlowPull | Trouble::HungPull) => Some(rng.range(FAULT_AT_S - 5, FAULT_AT_S + 60)),
            _ => rng.chance(800).then(|| rng.range(FAULT_AT_S - 60, FAULT_AT_S + 60)),
        };
        Case {
            fault,
            lasts_s: rng.range(70, 100),
            release_at_s,
            is_declared: rng.chance(500),
            is_spread: matches!(fault, Fault::Of(Trouble::Cut | Trouble::Suspend)) && rng.chance(500),
            on_failure: if rng.chance(500) { FailureAction::Pause } else { FailureAction::Rollback },
            rollback_on_errors: rng.chance(300),
            later_stop_at_s: (fault == Fault::ReleaseCrashes && rng.chance(500))
                .then(|| FAULT_AT_S + rng.range(15, 60)),
        }
    }

    pub(super) fn begins_at_s(&self) -> u64 {
        self.release_at_s.map_or(FAULT_AT_S, |at| at.min(FAULT_AT_S))
    }

    /// Whether the release ends the fault, maybe before anything has failed.
    pub(super) fn is_cut_short(&self) -> bool {
        self.fault == Fault::DatabaseStopped && self.release_at_s.is_some_and(|at| at >= FAULT_AT_S)
    }

    pub(super) fn ends_at_s(&self) -> u64 {
        FAULT_AT_S + self.lasts_s
    }

    pub(super) fn act(&self, world: &mut World, second: u64) {
        if second == FIRST_RELEASE_AT_S {
            world.ask_for(self.release("good-1", "good-1"));
        } else if second == FAULT_AT_S {
            self.inject(world);
        } else if second == self.ends_at_s() {
            world.rough = false;
            if self.fault == Fault::DatabaseStopped {
                world.ask_for(change_database(LifecycleAction::Start));
            }
        }
        if Some(second) == self.later_stop_at_s {
            world.ask_for(change_database(LifecycleAction::Stop));
        } else if Some(second) == self.release_at_s {
            let image = match self.fault {
                Fault::ReleaseFailsRequests => BROKEN_IMAGE,
                Fault::ReleaseCrashes => "crash-1",
                _ => "good-2",
            };
            world.ask_for(self.release(image, "good-2"));
        }
    }

    fn inject(&self, world: &mut World) {
        let (host, lasts_ms) = (DATABASE_HOST, self.lasts_s * 1_000);
        let (until, any_host) = (world.now + lasts_ms, world.rng.range(0, 2) as usize);
        world.say(format_args!("the fault is {:?}", self.fault));
        let trouble = match self.fault {
            Fault::Of(trouble) => trouble,
            Fault::DatabaseStopped => return world.ask_for(change_database(LifecycleAction::Stop)),
            Fault::ReleaseFailsRequests | Fault::ReleaseCrashes => return,
        };
        match trouble {
            Trouble::Cut => world.agents[host].cut_until = until,
            Trouble::Suspend => {
                let agent = &mut world.agents[host];
                (agent.suspended_until, agent.slept) = (until, agent.slept + lasts_ms);
            }
            Trouble::EngineAway => {
                world.hosts[host].away_until = until;
                kill(world, host, "db");
                world.after(3, Event::EngineLost { agent: host, process: world.agents[host].process });
                world.saw(trouble);
            }
            Trouble::CrashLoop => {
                world.hosts[host].crashing_until = until;
                kill(world, host, "db");
            }
            Trouble::ContainerDies | Trouble::ContainerRemoved => {
                for id in kill(world, host, "db") {
                    world.saw(trouble);
                    if trouble == Trouble::ContainerRemoved {
                        world.hosts[host].containers.remove(&id);
                    }
                }
            }
            Trouble::AgentCrash | Trouble::MemoryLost => world.crash_agent(any_host, trouble == Trouble::MemoryLost),
            Trouble::DiskFull => world.agents[any_host].disk_full_until = until,
            // Only the database has a health check.
            Trouble::ProbeFails | Trouble::ProbeHangs => strike(world, trouble, 1_000),
            // A run has only one answer that could be lost.
            Trouble::AnswerLost => strike(world, trouble, 600),
            _ if let Some((_, most)) = CHANCES.iter().find(|(kind, _)| *kind == trouble) => {
                strike(world, trouble, *most)
            }
            _ => {
                (world.rough, world.params.troubles) = (true, vec![trouble]);
                world.trouble();
                if trouble == Trouble::StaleServer {
                    (0..world.agents.len()).for_each(|agent| world.reset(agent));
                }
            }
        }
    }

    fn release(&self, web_image: &str, worker_image: &str) -> Command {
        let service = |image: &str, zone: usize| {
            let container = Arc::new(ContainerSpec { image: image.to_owned(), ..ContainerSpec::default() });
            let (restart, health) = (RestartPolicy::Always, HealthSpec::Disabled);
            let mut spec = ServiceSpec { container, restart, health, ..ServiceSpec::default() };
            let (attribute, value) = (format!("node.labels.{ZONE}"), ZONES[zone].to_owned());
            spec.placement.constraints.push(Constraint { attribute, equal: true, value });
            (spec.update.on_failure, spec.update.monitor_ms, spec.update.deadline_ms) =
                (self.on_failure, 5_000, 300_000);
            spec
        };
        let (mut db, mut web, mut worker) = (service("good-1", 1), service(web_image, 0), service(worker_image, 0));
        db.failover.on_lost = Some(OnLost::Wait);
        db.health = HealthSpec::Check(HealthCheck {
            probe: Probe::Tcp { port: 80 },
            interval_ms: 3_000,
            timeout_ms: 1_000,
            retries: 2,
            start_period_ms: 0,
            start_interval_ms: 1_000,
        });
        let dependency = || Dependency { condition: DependencyCondition::Healthy, required: true, restart: false };
        worker.depends_on.insert(key("db").service, dependency());
        web.depends_on.extend(self.is_declared.then(|| (key("db").service, dependency())));
        web.placement.constraints.retain(|_| !self.is_spread);
        let (name, rule) = ("main".to_owned(), "Host(`shop.test`)".to_owned());
        web.routes.push(Route { name, rule, port: 80, ..Route::default() });
        (web.replicas, web.update.rollback_on_errors) = (2, self.rollback_on_errors);
        let services =
            [("db", db), ("web", web), ("worker", worker)].map(|(name, spec)| (key(name).service, spec)).into();
        let (volumes, networks, directories, copies) = Default::default();
        let spec = Box::new(ProjectSpec { name: key("db").project, services, volumes, networks, directories, copies });
        Command::PutProject { spec, expected_release: None, prune: false }
    }
}

/// Until the fault ends, so many of a thousand messages, pulls, checks or calls go wrong.
fn strike(world: &mut World, trouble: Trouble, permille: u64) {
    world.rough = true;
    world.params.chances.insert(trouble, permille);
}

fn change_database(action: LifecycleAction) -> Command {
    let db = key("db");
    Command::ChangeLifecycle {
        project: db.project,
        services: std::iter::once(db.service).collect(),
        action,
        message: None,
    }
}
