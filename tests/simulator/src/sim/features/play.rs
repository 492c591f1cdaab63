//! Plays one case as its operator, and checks the promises.

use orchestrator::engine::model::{
    CanaryPhase, EventKind, LifecycleAction, Quota, RolloutState, Service, SettingsChange, Task,
};
use orchestrator::engine::placement::{moves, rebalance};
use orchestrator::engine::{Command, Outcome, State, Steer, quota};
use proto::id::ServiceName;
use proto::revision::Time;
use proto::spec::ProjectSpec;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::case::{Act, Case, Step};
use super::cluster::{BAD_IMAGE, Cluster};
use super::machine::LARGE;
use super::oracle::{self, Fixed};
use super::project::{self, CPU_MILLIS, Edit, Feature};
use super::promises;
use super::restore::{self, LATE_CHANGES, LateChange};
use crate::sim::data::host::Condition;
use crate::sim::trace::Trace;

/// Longer than the brake, the longest backoff and an update together.
const READY_WITHIN_SECONDS: u64 = 200;
/// Longer than each timer of a generated service.
const WAITS_AFTER_MS: u64 = 20_000;

/// Why a case has ended early.
#[derive(Debug)]
pub enum End {
    NoPlacement,
    /// The name of a promise, and what was seen.
    Broken(&'static str, String),
}

#[derive(Debug)]
pub struct Play<'a> {
    pub cluster: Cluster<'a>,
    pub acts: Vec<Act>,
    pub answers: u64,
    pub spreads: u64,
    pub slowest_ms: u64,
    pub restored: Option<LateChange>,
    case: &'a Case,
    file: ProjectSpec,
    /// Until the project has been ready or a host was away, the scheduler answers for where it has put data.
    is_data_fixed: bool,
    is_settled: bool,
    /// Since when each service has waited, with a mark that changes when it or a node does.
    waiting: BTreeMap<ServiceName, (Time, Vec<u64>)>,
}

impl<'a> Play<'a> {
    pub fn new(case: &'a Case, trace: &'a mut Trace) -> Play<'a> {
        let (acts, answers, spreads, slowest_ms, is_data_fixed, is_settled, waiting) = Default::default();
        let (cluster, file) = (Cluster::new(case, trace), case.project().expect("the edits apply"));
        Play {
            cluster,
            acts,
            answers,
            spreads,
            slowest_ms,
            restored: None,
            case,
            file,
            is_data_fixed,
            is_settled,
            waiting,
        }
    }

    pub fn run(&mut self) -> Result<(), End> {
        if self.file.services.values().any(|own| project::mounts_path(own) && project::has_portable_paths(own)) {
            for host in &mut self.cluster.hosts {
                host.docker.ensure(project::PATH, Default::default()).has_data = true;
            }
        }
        restore::prepare(&mut self.cluster.state, &self.file.name);
        self.deploy_neighbour()?;
        self.apply(self.file.clone())?;
        if self.case.has(Feature::Quota) {
            let [replicas, ..] = quota::used(&self.cluster.state, &self.file.name);
            let change = SettingsChange::Quota(Quota { priority: 10, replicas: Some(replicas), ..Quota::default() });
            self.cluster.commit(Command::ChangeSettings { project: Some(self.file.name.clone()), change });
        }
        if !self.case.is_hasty {
            self.settle()?;
        }
        let mut backups = vec![self.cluster.state.clone()];
        for step in &self.case.steps {
            self.take(*step)?;
            backups.push(self.cluster.state.clone());
        }
        self.settle()?;
        self.restore(&backups)
    }

    /// Chooses by the last revision, so that a seed draws what it always has.
    fn restore(&mut self, backups: &[State]) -> Result<(), End> {
        let choice = self.cluster.state.revision().0 as usize;
        let change = LATE_CHANGES[choice % LATE_CHANGES.len()];
        let backup = &backups[choice / LATE_CHANGES.len() % backups.len()];
        self.restored = Some(change);
        restore::check(backup, &self.cluster.state, &self.file.name, change)
            .map_err(|how| End::Broken("survives_restore", how))
    }

    /// Another project on the shared network. If this one has a priority, the other reserves all large hosts.
    fn deploy_neighbour(&mut self) -> Result<(), End> {
        if !self.case.has(Feature::Quota) && !self.case.has(Feature::SharedNetwork) {
            return Ok(());
        }
        let join = Edit { feature: Feature::SharedNetwork, service: 0, other: 0, variant: 0 };
        let mut spec = join.applied_to(&project::plain("staging", [0])).expect("the edit applies");
        let (_, mut service) = spec.services.pop_first().expect("it has one");
        if self.case.has(Feature::Quota) {
            service.replicas = self.case.machines.iter().filter(|machine| !machine.is_small).count() as u32;
            service.reservations.cpu_millis = LARGE * CPU_MILLIS;
        }
        spec.services.insert("filler".parse().expect("a name"), service);
        self.apply(spec)?;
        self.pass(2)
    }

    fn apply(&mut self, spec: ProjectSpec) -> Result<(), End> {
        self.is_settled = false;
        match self.cluster.commit(Command::PutProject { spec: Box::new(spec), expected_release: None, prune: true }) {
            Outcome::Rejected(why) => Err(End::Broken("stays_accepted", format!("{why:?}"))),
            _ => Ok(()),
        }
    }

    fn with_image(&self, only: Option<usize>, image: &str) -> ProjectSpec {
        let mut spec = self.file.clone();
        for (_, service) in
            spec.services.iter_mut().filter(|(name, _)| only.is_none_or(|at| project::name(at) == **name))
        {
            image.clone_into(&mut Arc::make_mut(&mut service.container).image);
        }
        spec
    }

    fn update(&mut self, only: Option<usize>) -> Result<(), End> {
        self.file = self.with_image(only, &format!("app:{}", self.acts.len()));
        self.apply(self.file.clone())
    }

    fn take(&mut self, Step { act, service, host, seconds }: Step) -> Result<(), End> {
        self.cluster.trace.say(self.cluster.now.0, format_args!("=== {act:?}"));
        self.acts.push(act);
        self.is_data_fixed |= matches!(act, Act::PowerOff | Act::CutOff | Act::Drain);
        match act {
            Act::QuietUpdate => return self.update_quietly(service),
            Act::Update => self.update(service)?,
            Act::BadUpdate => {
                self.apply(self.with_image(service, BAD_IMAGE))?;
                self.pass(seconds.min(15))?;
                return self.apply(self.file.clone());
            }
            Act::StopAndStart => {
                for action in [LifecycleAction::Stop, LifecycleAction::Start] {
                    let (project, services) =
                        (self.file.name.clone(), service.map(project::name).into_iter().collect());
                    self.cluster.commit(Command::ChangeLifecycle { project, services, action, message: None });
                    self.pass(seconds.min(4))?;
                }
            }
            Act::Load => self.cluster.has_load ^= true,
            Act::PowerOff => self.cluster.set_condition(host, Condition::PoweredOff),
            Act::CutOff => self.cluster.set_condition(host, Condition::CutOff),
            Act::Drain => {
                _ = self.cluster.commit(Command::DrainNode { node: self.case.machines[host].id(), draining: true })
            }
            Act::Rebalance => {
                _ = self.cluster.commit(Command::Rebalance { moves: rebalance::plan(&self.cluster.state, None) })
            }
            Act::NewLeader => self.cluster.elect(),
        }
        self.is_settled = false;
        self.pass(seconds)
    }

    fn update_quietly(&mut self, only: Option<usize>) -> Result<(), End> {
        self.settle()?;
        let before = Vec::from_iter(self.services().iter().map(|service| promises::nodes_of(&self.cluster, service)));
        let seen = self.cluster.events.len();
        self.update(only)?;
        self.settle()?;
        let has_scaled = self.cluster.events[seen..].contains(&EventKind::ServiceScaled);
        for (service, before) in self.services().iter().zip(before) {
            if service.spec.container.image != self.file.services[&service.key.service].container.image {
                return Err(self.unready(std::slice::from_ref(service)));
            }
            let after = promises::nodes_of(&self.cluster, service);
            if has_scaled || after.len() != before.len() || after.len() < 2 || project::exits(&service.spec.container) {
                continue;
            }
            self.spreads += 1;
            let [was, is] =
                [&before, &after].map(|nodes| promises::crowding(&service.spec, &self.case.machines, nodes));
            if is > was {
                let [before, after] = [before, after].map(|nodes| Vec::from_iter(nodes.iter().map(|node| node.0)));
                return Err(End::Broken(
                    "stays_spread",
                    format!("{} went from hosts {before:?} to {after:?}", service.key),
                ));
            }
        }
        Ok(())
    }

    fn services(&self) -> Vec<Arc<Service>> {
        self.cluster.state.services_of(&self.file.name).filter(|service| !service.is_one_off()).cloned().collect()
    }

    /// Ends all faults, and waits until everything is ready.
    fn settle(&mut self) -> Result<(), End> {
        if std::mem::replace(&mut self.is_settled, true) {
            return Ok(());
        }
        for (at, machine) in self.case.machines.iter().enumerate() {
            self.cluster.set_condition(at, Condition::Connected);
            if self.cluster.state.node(machine.id()).is_some_and(|node| node.draining) {
                self.cluster.commit(Command::DrainNode { node: machine.id(), draining: false });
            }
        }
        let (since, mut left) = (self.cluster.wall(), Vec::new());
        for second in 1..=READY_WITHIN_SECONDS {
            self.pass(1)?;
            left = self.services();
            left.retain(|service| !promises::is_ready(&self.cluster, &self.case.machines, service, since));
            if left.is_empty() && (second >= 50 || !self.has_moves()) {
                self.is_data_fixed = true;
                self.slowest_ms = self.slowest_ms.max(second * 1_000);
                return Ok(());
            } else if second == 50 && matches!(self.unready(&left), End::NoPlacement) {
                break;
            }
        }
        Err(self.unready(&left))
    }

    fn has_moves(&self) -> bool {
        let state = &self.cluster.state;
        state.services().any(|own| state.tasks_of(&own.key).any(|task| moves::cause(state, own, task).is_some()))
    }

    /// Whether a service lacks room on a small host, and says so: for its update, or beside a service that is not tied to it.
    fn lacks_room(&self, service: &Service) -> bool {
        let state = &self.cluster.state;
        let is_in_the_way = |task: &Task| {
            self.case.machines[task.node.0 as usize - 1].is_small
                && task.reservations != Default::default()
                && (task.service == service.key && service.rollout.is_some()
                    || state.service(&task.service).is_some_and(|other| promises::is_untied(&self.file, other)))
        };
        service.spec.reservations != Default::default()
            && state.tasks().any(|task| is_in_the_way(task))
            && promises::why(&self.cluster, service).contains("the service reserves")
    }

    fn unready(&self, left: &[Arc<Service>]) -> End {
        if self.services().iter().any(|service| self.lacks_room(service) && !promises::is_untied(&self.file, service)) {
            return End::NoPlacement;
        }
        let fixed = if self.is_data_fixed { promises::fixed(&self.cluster, &self.file) } else { Fixed::default() };
        let mut wanted = self.file.clone();
        for service in self.services() {
            wanted.services.entry(service.key.service.clone()).and_modify(|own| own.replicas = service.replicas());
        }
        let Some(found) = oracle::placement(&wanted, &self.case.machines, &fixed) else { return End::NoPlacement };
        let places = self.services().into_iter().map(|service| {
            let is = Vec::from_iter(self.cluster.state.tasks_of(&service.key).map(|task| task.node.0));
            let fits = Vec::from_iter(found[&service.key.service].iter().map(|node| node.0));
            format!("{} is on {is:?} and fits {fits:?}; ", service.key.service)
        });
        let answers = left.iter().map(|service| format!("\n  why: {:.450}", promises::why(&self.cluster, service)));
        End::Broken("becomes_ready", places.chain(answers).collect())
    }

    fn pass(&mut self, seconds: u64) -> Result<(), End> {
        for _ in 0..seconds {
            self.cluster.tick();
            for service in self.services() {
                self.check_answer(&service)?;
                self.steer(&service);
            }
        }
        Ok(())
    }

    /// Answers an update that asks for its operator.
    fn steer(&mut self, service: &Service) {
        let how = match service.rollout.as_ref().map(|rollout| &rollout.state) {
            Some(RolloutState::Paused { .. }) => Steer::Resume,
            _ if service.open_canary().is_some_and(|canary| canary.phase == CanaryPhase::AwaitsPromotion) => {
                Steer::Promote { full: false }
            }
            _ => return,
        };
        self.cluster.commit(Command::SteerRollout { service: service.key.clone(), how });
    }

    fn check_answer(&mut self, service: &Service) -> Result<(), End> {
        let (cluster, name) = (&self.cluster, &service.key.service);
        if !promises::waits(cluster, service) {
            self.waiting.remove(name);
            return Ok(());
        }
        let tasks = cluster.state.tasks().filter(|task| !task.container.labels.contains_key(proto::label::JOB));
        let mut mark = Vec::from_iter(tasks.map(|task| task.id.0 * 2 + u64::from(task.is_satisfied())));
        mark.extend(cluster.state.nodes().map(|node| node.modified.0).chain([service.modified.0]));
        mark.extend(cluster.state.jobs().filter_map(|(_, record)| record.active().next()).map(|run| run.since.0));
        match self.waiting.get(name).filter(|(_, known)| *known == mark) {
            None => _ = self.waiting.insert(name.clone(), (cluster.now, mark)),
            Some((since, _)) if cluster.now.since_ms(*since) == WAITS_AFTER_MS => {
                self.answers += 1;
                let (answer, words) =
                    (promises::why(cluster, service), promises::awaited(cluster, &self.file, service));
                if !words.iter().any(|word| answer.contains(word)) {
                    return Err(End::Broken("says_why", format!("none of {words:?} is in: {answer}")));
                }
            }
            Some(_) => {}
        }
        Ok(())
    }
}
