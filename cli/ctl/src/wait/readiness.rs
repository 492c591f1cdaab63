//! Decides from cluster snapshots whether a change is still in progress, done or failed.
//!
//! Pure: takes snapshots and elapsed time. Tracks how long each problem has lasted, so that transient ones are not
//! reported as failures. Called by `wait`.

use std::collections::{BTreeMap, BTreeSet};

use proto::compat::causes::Cause;
use proto::states::{NodeState, RolloutStatus, ServiceState, SlotState, TaskState};
use proto::v1;

use crate::output::progress::{Line, NOT_CREATED};
use crate::output::views::{port_problem, task_name};

/// How long a task without a health check must run before it counts as up.
pub const SETTLE_MS: u64 = 1_000;
/// Replaces `SETTLE_MS` for a task that failed recently: a busy host reports the next crash late.
pub const SETTLE_FAILED_MS: u64 = 5_000;
/// How long to wait for a one-off job to exit, so that its result can be reported.
pub const ONCE_MS: u64 = 60_000;
/// After a cluster restart, how long until a stored `ready` is trusted. Agents have rechecked it by then.
pub const ADOPT_MS: u64 = 2_500;
/// How long a possibly transient problem must last before it counts as a failure.
pub const PATIENCE_MS: u64 = 3_000;
/// How long a crash loop is tolerated while other services, which it may need, are still starting.
pub const PATIENCE_CRASH_MS: u64 = 15_000;
/// How long to tolerate having no ready node; agents reconnect within this time.
pub const PATIENCE_NODES_MS: u64 = 10_000;
/// How long to wait for a failed container's last log lines.
pub const LAST_WORDS_MS: u64 = 1_500;
/// The same while that container is being removed, which its agent does only after it has read them.
const LAST_WORDS_STOPPING_MS: u64 = 15_000;
/// Consecutive failures that count as a crash loop.
pub const CRASHES: u32 = 3;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WaitGoal {
    pub project: String,
    /// The revision of the change. Older snapshots are ignored.
    pub revision: u64,
    /// The release that was applied; absent when none was.
    pub release: Option<u64>,
    /// Services that must run, with their replicas.
    pub services: BTreeMap<String, u32>,
    /// They must be stopped instead.
    pub stops: bool,
    /// The services that are one-off jobs.
    pub once: BTreeSet<String>,
    /// Services that must be gone.
    pub removed: BTreeSet<String>,
    /// The cluster's start time, if it has just started. The status of older tasks may be stale.
    pub cluster_since_unix_ms: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Wait,
    Done,
    /// The change will not succeed without intervention.
    Failed(Vec<Trouble>),
    /// The change failed, and the previous release is running again.
    RolledBack(Rollback),
    /// Somebody applied a later release, or deleted the project.
    Superseded(String),
}

/// A release that was rolled back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rollback {
    pub release: u64,
    /// The release that was restored.
    pub to: u64,
    /// The failure that triggered the rollback.
    pub trouble: Trouble,
}

/// Why a service or task is not running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trouble {
    /// `shop/web.1`, `shop/web`, or empty for the whole cluster.
    pub subject: String,
    pub reason: String,
    /// The container's last log lines.
    pub log: Vec<String>,
    /// Containers of the earlier generation that are ready.
    pub old_ready: usize,
    /// The trouble is that the service's rollout is paused.
    pub is_paused: bool,
    /// `reason` names the outage of another service or of a host, so the release may be innocent.
    pub is_of_outage: bool,
}

impl Trouble {
    /// Adds the outage that the server has found behind the service's failure.
    fn during(self, service: &v1::Service) -> Trouble {
        match service.failed_during.as_str() {
            "" => self,
            when => Trouble { reason: format!("{}; it failed {when}", self.reason), is_of_outage: true, ..self },
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TroubleKind {
    Pull,
    Prepare,
    Crash,
    CrashAlone,
    Ended,
    Port,
    Unplaceable,
    Nodes,
}

/// Evaluates successive snapshots against a `WaitGoal`.
#[derive(Debug)]
pub struct ReadinessCheck {
    goal: WaitGoal,
    troubles_since: BTreeMap<(String, TroubleKind), u64>,
    ready_since: BTreeMap<(u64, u32), u64>,
    taken_since: Option<u64>,
}

// === impl ReadinessCheck ===

impl ReadinessCheck {
    pub fn new(goal: WaitGoal) -> ReadinessCheck {
        ReadinessCheck { goal, troubles_since: BTreeMap::new(), ready_since: BTreeMap::new(), taken_since: None }
    }

    /// Evaluates a snapshot. `now_ms`: the time since the wait began.
    pub fn assess(&mut self, snapshot: &v1::Snapshot, now_ms: u64) -> Verdict {
        if snapshot.revision < self.goal.revision {
            return Verdict::Wait;
        }
        match self.rolled_back(snapshot) {
            // The failed container's log arrives shortly after its exit, so wait for it.
            Some(Verdict::RolledBack(taken)) if taken.trouble.log.is_empty() => {
                let since = *self.taken_since.get_or_insert(now_ms);
                let mut tasks = self.goal.services.keys().flat_map(|name| self.tasks(snapshot, name));
                let is_stopping = tasks.any(|task| task.state() == Some(TaskState::Stopping));
                let within_ms = if is_stopping { LAST_WORDS_STOPPING_MS } else { LAST_WORDS_MS };
                let told = now_ms.saturating_sub(since) >= within_ms;
                return if told { Verdict::RolledBack(taken) } else { Verdict::Wait };
            }
            Some(verdict) => return verdict,
            None => {}
        }
        if let Some(words) = self.superseded(snapshot) {
            return Verdict::Superseded(words);
        }
        if self.goal.stops {
            return if self.all_settled(snapshot, now_ms) { Verdict::Done } else { Verdict::Wait };
        }
        let stuck = self.stuck(snapshot);
        if !stuck.is_empty() {
            return Verdict::Failed(stuck);
        }
        self.note_ready(snapshot, now_ms);
        if self.all_settled(snapshot, now_ms) {
            return Verdict::Done;
        }
        let lasting = self.lasting(snapshot, now_ms);
        if lasting.is_empty() { Verdict::Wait } else { Verdict::Failed(lasting) }
    }

    /// One line per service for the progress display.
    pub fn lines(&self, snapshot: &v1::Snapshot, now_ms: u64) -> Vec<Line> {
        let mut lines: Vec<Line> = Vec::new();
        for (name, replicas) in &self.goal.services {
            lines.push(match self.service(snapshot, name) {
                Some(service) if service.job.is_some() => continue,
                Some(service) => self.line(snapshot, service, now_ms),
                None => line(name, NOT_CREATED, format!("0/{replicas}"), ""),
            });
        }
        for name in &self.goal.removed {
            let tasks = self.tasks(snapshot, name).count();
            let service = self.service(snapshot, name);
            let gone = service.is_none() && tasks == 0;
            // If a lost node blocks the removal, show that as the reason.
            let waits_for = service.map(|s| s.reason.as_str()).filter(|reason| Cause::of(reason) == Cause::LostNode);
            let mut removed = match waits_for {
                Some(reason) => line(name, ServiceState::Waiting.as_str(), String::new(), reason),
                None => line(name, if gone { "removed" } else { "stopping" }, String::new(), ""),
            };
            removed.settled = gone;
            lines.push(removed);
        }
        lines
    }

    fn line(&self, snapshot: &v1::Snapshot, service: &v1::Service, now_ms: u64) -> Line {
        let name = &service.key.as_ref().expect("found by its key").service;
        let settled = self.settled(snapshot, name, now_ms);
        let complete = service.state() == Some(ServiceState::Complete);
        let count = match (service.state(), &service.rollout) {
            _ if complete => String::new(),
            // The old tasks keep the number of ready ones at its maximum.
            (Some(ServiceState::Updating | ServiceState::RollingBack), Some(rollout)) => {
                let done = rollout.slots.iter().filter(|slot| slot.state() == Some(SlotState::Done)).count();
                format!("{done}/{}", service.replicas)
            }
            _ => format!("{}/{}", service.ready.min(service.replicas), service.replicas),
        };
        let awaits_exit = self.goal.once.contains(name) && service.state() == Some(ServiceState::Running);
        let lagging = self.lagging_node(snapshot, name).map(|node| format!("waiting for node {node} to report"));
        let reason = match service.reason.as_str() {
            _ if settled => "",
            "" if let Some(words) = &lagging => words,
            "" if awaits_exit => "waiting for it to exit",
            reason => reason,
        };
        Line { settled, ..line(name, &service.state, count, reason) }
    }

    /// The verdict if our release is being, or has been, rolled back.
    fn rolled_back(&self, snapshot: &v1::Snapshot) -> Option<Verdict> {
        let mine = self.goal.release?;
        let services = snapshot.services.iter().filter(|s| project_of(s) == self.goal.project);
        let back: Vec<(&v1::Service, &v1::Rollout)> =
            services.filter_map(|s| Some((s, s.rollout.as_ref().filter(|r| r.failed_release == mine)?))).collect();
        let (_, first) = *back.first()?;
        if let Some((service, rollout)) =
            back.iter().find(|(_, r)| matches!(r.state(), Some(RolloutStatus::Failed | RolloutStatus::Paused)))
        {
            let words = format!("release {mine} failed, and so did the rollback: {}", rollout.cause);
            return Some(Verdict::Failed(vec![self.about(snapshot, service, words, rollout.log.clone())]));
        }
        if back.iter().any(|(_, r)| r.state() != Some(RolloutStatus::RolledBack)) {
            return Some(Verdict::Wait);
        }
        let blamed = first.cause.split('.').next().unwrap_or_default();
        let (service, rollout) =
            back.iter().find(|(s, _)| s.key.as_ref().is_some_and(|k| k.service == blamed)).unwrap_or(&back[0]);
        let trouble = self.about(snapshot, service, rollout.cause.clone(), rollout.log.clone());
        Some(Verdict::RolledBack(Rollback { release: mine, to: rollout.restored_release, trouble }))
    }

    /// Rollouts that are paused or have failed.
    fn stuck(&self, snapshot: &v1::Snapshot) -> Vec<Trouble> {
        let services = self.goal.services.keys().filter_map(|name| self.service(snapshot, name));
        let stuck = services.filter_map(|service| {
            let rollout = service.rollout.as_ref()?;
            let words = match rollout.state() {
                Some(RolloutStatus::Paused) => format!("its rollout is paused: {}", rollout.cause),
                Some(RolloutStatus::Failed) => format!("its rollout failed: {}", rollout.cause),
                _ => return None,
            };
            let is_paused = rollout.state() == Some(RolloutStatus::Paused);
            Some(Trouble { is_paused, ..self.about(snapshot, service, words, rollout.log.clone()) })
        });
        stuck.collect()
    }

    fn about(&self, snapshot: &v1::Snapshot, service: &v1::Service, reason: String, log: Vec<String>) -> Trouble {
        let name = service.key.as_ref().map(|k| k.service.clone()).unwrap_or_default();
        let old_ready =
            self.tasks(snapshot, &name).filter(|t| t.outdated && t.state() == Some(TaskState::Ready)).count();
        let subject = format!("{}/{name}", self.goal.project);
        Trouble { subject, reason, log, old_ready, is_paused: false, is_of_outage: false }.during(service)
    }

    fn superseded(&self, snapshot: &v1::Snapshot) -> Option<String> {
        let project = snapshot.projects.iter().find(|p| p.name == self.goal.project);
        let name = &self.goal.project;
        match (project, self.goal.release) {
            (None, _) => Some(format!("the project `{name}` was deleted in the meantime")),
            (Some(p), _) if p.state() == Some(ServiceState::Deleting) => {
                Some(format!("the project `{name}` is being deleted"))
            }
            (Some(p), Some(mine)) if p.release > mine => {
                Some(format!("release {} of `{name}` was applied in the meantime, and replaces yours", p.release))
            }
            _ => None,
        }
    }

    fn service<'a>(&self, snapshot: &'a v1::Snapshot, name: &str) -> Option<&'a v1::Service> {
        snapshot
            .services
            .iter()
            .find(|s| s.key.as_ref().is_some_and(|k| k.project == self.goal.project && k.service == name))
    }

    fn tasks<'a>(&self, snapshot: &'a v1::Snapshot, name: &str) -> impl Iterator<Item = &'a v1::Task> {
        let key = v1::ServiceKey { project: self.goal.project.clone(), service: name.to_owned() };
        snapshot.tasks.iter().filter(move |t| t.service.as_ref() == Some(&key))
    }

    /// The service's tasks that are up to date and not being stopped. A lost one stays on record beside its replacement.
    fn current<'a>(&self, snapshot: &'a v1::Snapshot, name: &str) -> impl Iterator<Item = &'a v1::Task> {
        self.tasks(snapshot, name).filter(|t| !t.outdated && t.is_wanted() && t.state() != Some(TaskState::Lost))
    }

    fn note_ready(&mut self, snapshot: &v1::Snapshot, now_ms: u64) {
        let seen: BTreeSet<(u64, u32)> =
            snapshot.tasks.iter().filter(|t| t.state() == Some(TaskState::Ready)).map(incarnation).collect();
        self.ready_since.retain(|key, _| seen.contains(key));
        for key in seen {
            self.ready_since.entry(key).or_insert(now_ms);
        }
    }

    /// A ready task counts once its check succeeded, or, without a check, once it has run for a moment.
    fn holds(&self, task: &v1::Task, at_unix_ms: u64, now_ms: u64) -> bool {
        let Some(status) = &task.status else { return false };
        if task.state() != Some(TaskState::Ready) {
            return false;
        }
        let of_last_run = self.goal.cluster_since_unix_ms.zip(status.started_at_unix_ms).is_some_and(|(s, at)| at < s);
        if of_last_run {
            return self.seen_ms(task, now_ms) >= ADOPT_MS;
        }
        let settles_ms = if failures(task) > 0 { SETTLE_FAILED_MS } else { SETTLE_MS };
        status.health() == v1::Health::Healthy || self.ran_ms(task, at_unix_ms, now_ms) >= settles_ms
    }

    /// How long ctl has observed the task as ready.
    fn seen_ms(&self, task: &v1::Task, now_ms: u64) -> u64 {
        self.ready_since.get(&incarnation(task)).map_or(0, |since| now_ms.saturating_sub(*since))
    }

    /// How long the task is known to have run. The time that ctl has waited for its first report does not count: a
    /// host that reports a start late reports the exit late, too.
    fn ran_ms(&self, task: &v1::Task, at_unix_ms: u64, now_ms: u64) -> u64 {
        let started = task.status.as_ref().and_then(|s| s.started_at_unix_ms);
        let age_ms = started.map_or(0, |started| at_unix_ms.saturating_sub(started));
        let waited_ms = self.ready_since.get(&incarnation(task)).copied().unwrap_or(0);
        age_ms.saturating_sub(waited_ms).max(self.seen_ms(task, now_ms))
    }

    fn all_settled(&self, snapshot: &v1::Snapshot, now_ms: u64) -> bool {
        let gone =
            |name: &String| self.service(snapshot, name).is_none() && self.tasks(snapshot, name).next().is_none();
        self.goal.services.keys().all(|name| self.settled(snapshot, name, now_ms)) && self.goal.removed.iter().all(gone)
    }

    fn settled(&self, snapshot: &v1::Snapshot, name: &str, now_ms: u64) -> bool {
        let Some(service) = self.service(snapshot, name) else { return false };
        if self.goal.stops {
            return service.state() == Some(ServiceState::Stopped);
        }
        let Some(wanted) = self.goal.services.get(name) else { return false };
        if service.rollout.as_ref().is_some_and(|rollout| rollout.awaits_promotion) {
            return self.lagging_node(snapshot, name).is_none();
        }
        // Only the server knows the count of a global or autoscaled service. Zero eligible nodes is no success.
        let wanted = &if service.global || service.scaling.is_some() { service.replicas } else { *wanted };
        if service.replicas != *wanted || service.global && *wanted == 0 {
            return false;
        }
        if service.state() == Some(ServiceState::Complete) {
            return true;
        }
        if *wanted == 0 {
            let can_wake = service.scaling.is_none() || service.ports.iter().all(is_published);
            return can_wake && self.tasks(snapshot, name).next().is_none();
        }
        let is_young = |t: &v1::Task| self.ran_ms(t, snapshot.at_unix_ms, now_ms) < ONCE_MS;
        if self.goal.once.contains(name) && self.current(snapshot, name).any(is_young) {
            return false;
        }
        let counts = service.runs() && service.ready >= *wanted && service.current >= *wanted;
        let ports = service.ports.iter().all(is_published);
        let holds = self.current(snapshot, name).all(|t| self.holds(t, snapshot.at_unix_ms, now_ms));
        counts && ports && holds && self.lagging_node(snapshot, name).is_none()
    }

    /// A node on which one of the service's tasks was last reported as ready, and may have failed since.
    fn lagging_node<'a>(&self, snapshot: &'a v1::Snapshot, name: &str) -> Option<&'a str> {
        let mut ready = self.current(snapshot, name).filter(|task| task.state() == Some(TaskState::Ready));
        ready.find(|task| snapshot.lagging_nodes.contains(&task.node)).map(|task| task.node_name.as_str())
    }

    fn troubles(&self, snapshot: &v1::Snapshot, now_ms: u64) -> Vec<(TroubleKind, Trouble)> {
        let mut found = Vec::new();
        let alone = !self.goal.services.keys().any(|name| self.moves(snapshot, name));
        for name in self.goal.services.keys() {
            let Some(service) = self.service(snapshot, name) else { continue };
            // During a rollout the server decides whether it has failed.
            if service
                .rollout
                .as_ref()
                .is_some_and(|r| matches!(r.state(), Some(RolloutStatus::Running | RolloutStatus::RollingBack)))
            {
                continue;
            }
            let subject = format!("{}/{name}", self.goal.project);
            let old_ready =
                self.tasks(snapshot, name).filter(|t| t.outdated && t.state() == Some(TaskState::Ready)).count();
            let about = |subject: String, reason: &str| Trouble {
                subject,
                reason: reason.to_owned(),
                log: Vec::new(),
                old_ready,
                is_paused: false,
                is_of_outage: false,
            };
            for task in self.current(snapshot, name) {
                let troubles = self.of_task(task, snapshot.at_unix_ms, now_ms, alone, old_ready).into_iter();
                // Until the task has exited, the outage may be that of an earlier rollback.
                let has_exited =
                    failures(task) > 0 && task.status.as_ref().is_some_and(|s| s.phase() != v1::Phase::Failed);
                found.extend(troubles.map(|(kind, one)| (kind, if has_exited { one.during(service) } else { one })));
            }
            if service.unplaced > 0 {
                found.push((TroubleKind::Unplaceable, about(subject.clone(), &service.reason)));
            } else if service.state() == Some(ServiceState::Failed)
                && self.current(snapshot, name).all(|t| t.state() != Some(TaskState::Failed))
            {
                found.push((TroubleKind::Ended, about(subject.clone(), &service.reason)));
            }
            let port = service.ports.iter().find(|p| !p.problem.is_empty());
            found.extend(port.map(|p| (TroubleKind::Port, about(subject, &port_problem(p)))));
        }
        found.extend(no_node(snapshot).map(|trouble| (TroubleKind::Nodes, trouble)));
        found
    }

    /// Whether the service is still starting or updating without failures, so that others may be waiting for it.
    fn moves(&self, snapshot: &v1::Snapshot, name: &str) -> bool {
        let crashes = self.current(snapshot, name).any(|t| failures(t) > 0 || t.state() == Some(TaskState::Failed));
        let state = self.service(snapshot, name).map_or(Some(ServiceState::Starting), |s| s.state());
        !crashes && matches!(state, Some(ServiceState::Starting | ServiceState::Updating))
    }

    fn of_task(
        &self,
        task: &v1::Task,
        at_unix_ms: u64,
        now_ms: u64,
        alone: bool,
        old_ready: usize,
    ) -> Vec<(TroubleKind, Trouble)> {
        let status = task.status.clone().unwrap_or_default();
        let words = [task.reason.as_str(), status.message.as_str()].into_iter().find(|w| !w.is_empty()).unwrap_or("");
        let trouble = |reason: String| Trouble {
            subject: task_name(task),
            reason,
            log: status.last_log.clone(),
            old_ready,
            is_paused: false,
            is_of_outage: false,
        };
        if self.holds(task, at_unix_ms, now_ms) {
            return Vec::new();
        }
        if status.phase() == v1::Phase::Failed {
            let pull = [Cause::of(&status.message), Cause::of(words)].contains(&Cause::ImagePull);
            let kind = if pull { TroubleKind::Pull } else { TroubleKind::Prepare };
            return vec![(kind, trouble(words.to_owned()))];
        }
        // The failures before a process first starts were no crashes, and their cause is gone.
        let is_first_start =
            status.restarts == Some(0) && matches!(status.phase(), v1::Phase::Starting | v1::Phase::Running);
        if status.failures_in_a_row >= CRASHES && !is_first_start {
            let told = trouble(crash_words(&status, words));
            let both = [(TroubleKind::CrashAlone, told.clone()), (TroubleKind::Crash, told)];
            return both.into_iter().skip(usize::from(!alone)).collect();
        }
        if task.state() == Some(TaskState::Failed) {
            vec![(TroubleKind::Ended, trouble(words.to_owned()))]
        } else {
            Vec::new()
        }
    }

    /// Returns the problems that have lasted long enough to count, and forgets those that have cleared.
    ///
    /// A crash loop has cleared only once its replica is up. The leader moves a failing replica to another node, where
    /// its failures are counted from zero, and on quick hosts it does so again before any patience has run out.
    fn lasting(&mut self, snapshot: &v1::Snapshot, now_ms: u64) -> Vec<Trouble> {
        let troubles = self.troubles(snapshot, now_ms);
        let tasks = self.goal.services.keys().flat_map(|name| self.current(snapshot, name));
        let up: BTreeSet<String> =
            tasks.filter(|t| self.holds(t, snapshot.at_unix_ms, now_ms)).map(task_name).collect();
        let keys: BTreeSet<(String, TroubleKind)> =
            troubles.iter().map(|(kind, t)| (t.subject.clone(), *kind)).collect();
        self.troubles_since.retain(|key, _| keys.contains(key) || key.1 == TroubleKind::Crash && !up.contains(&key.0));
        for key in keys {
            self.troubles_since.entry(key).or_insert(now_ms);
        }
        let single = self.goal.services.len() == 1;
        let mut lasting: Vec<Trouble> = Vec::new();
        for (kind, trouble) in troubles {
            let since = self.troubles_since.get(&(trouble.subject.clone(), kind)).copied().unwrap_or(now_ms);
            let believed = now_ms.saturating_sub(since) >= patience_ms(kind, single);
            if believed && !lasting.contains(&trouble) {
                lasting.push(trouble);
            }
        }
        lasting
    }
}

/// Whether a node reports the port as bound. Docker binds `mode: host` ports with the task, so they need no report.
fn is_published(port: &v1::PublishedPort) -> bool {
    let by_engine = port.port.as_ref().is_some_and(|spec| spec.mode() == v1::PortMode::Host);
    port.problem.is_empty() && (by_engine || port.bound != 0)
}

fn project_of(service: &v1::Service) -> &str {
    service.key.as_ref().map_or("", |k| k.project.as_str())
}

fn patience_ms(kind: TroubleKind, single: bool) -> u64 {
    match kind {
        TroubleKind::Pull => 0,
        TroubleKind::CrashAlone if single => 0,
        TroubleKind::CrashAlone
        | TroubleKind::Prepare
        | TroubleKind::Ended
        | TroubleKind::Port
        | TroubleKind::Unplaceable => PATIENCE_MS,
        TroubleKind::Crash => PATIENCE_CRASH_MS,
        TroubleKind::Nodes => PATIENCE_NODES_MS,
    }
}

fn line(name: &str, state: &str, count: String, reason: &str) -> Line {
    Line { name: name.to_owned(), state: state.to_owned(), count, reason: reason.to_owned(), settled: false }
}

fn incarnation(task: &v1::Task) -> (u64, u32) {
    (task.id, task.status.as_ref().map_or(0, |s| s.incarnation))
}

fn failures(task: &v1::Task) -> u32 {
    task.status.as_ref().map_or(0, |s| s.failures_in_a_row)
}

fn crash_words(status: &v1::TaskStatus, words: &str) -> String {
    if Cause::of(words) == Cause::DataBlocked {
        return words.to_owned();
    }
    let how = match (status.oom_killed, status.exit_code) {
        (true, _) => "killed because it ran out of memory".to_owned(),
        (false, Some(code)) => format!("exited with code {code}"),
        (false, None) if words.is_empty() => "it exited".to_owned(),
        (false, None) => words.to_owned(),
    };
    format!("crash-looping: {how}, {} times in a row", status.failures_in_a_row)
}

fn no_node(snapshot: &v1::Snapshot) -> Option<Trouble> {
    let problem = |n: &v1::Node| n.conditions.as_ref().map_or(String::new(), |c| c.engine_problem.clone());
    if snapshot.nodes.iter().any(|n| n.state() == Some(NodeState::Ready) && problem(n).is_empty()) {
        return None;
    }
    let words = snapshot.nodes.iter().map(|n| if n.reason.is_empty() { problem(n) } else { n.reason.clone() });
    let first = words.into_iter().find(|w| !w.is_empty());
    let reason = first.map_or("no node is ready".to_owned(), |why| format!("no node is ready: {why}"));
    Some(Trouble {
        subject: String::new(),
        reason,
        log: Vec::new(),
        old_ready: 0,
        is_paused: false,
        is_of_outage: false,
    })
}
