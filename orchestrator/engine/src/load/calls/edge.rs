//! The calls from one service to one destination: their counts, and whether they fail.
//!
//! An invented failure costs more trust than a missed one. So one reading proves a failure only if something else
//! agrees with it, and what a callee does while it starts or wakes proves nothing.

use proto_model::id::{ServiceName, TaskId};
use proto_model::revision::Time;
use proto_model::service_calls::{CallCounts, CalleeKind, Destination, REPORT_EVERY_MS, TaskCall, misspelling};
use proto_model::spec::Protocol;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use crate::model::calls::{CallProblem, FailingCall};
use crate::model::{Service, Task};
use crate::networking::networks;
use crate::outages::{is_down, sibling};
use crate::state::State;

pub const PERIOD_MS: u64 = MINUTES as u64 * 60_000;
const MINUTES: usize = 5;
/// Failures in two readings that are this far apart confirm each other.
const CONFIRMED_AFTER_MS: u64 = 4_000;
/// Longer than the longest pause between two restarts of a task.
const FAILURE_LASTS_MS: u64 = 90_000;
/// A task without a health check is ready before it listens.
const SETTLED_AFTER_MS: u64 = 10_000;
/// Longer than failing requests need to become an incident.
const TOLERATED_AFTER_MS: u64 = 120_000;
/// The callee's node reports each refusal within a reading, and its readings are not in step with the caller's.
const REFUSAL_REPORTED_WITHIN_MS: u64 = 3 * REPORT_EVERY_MS;
const REGULAR_ANSWERS: u32 = 3;
/// A packet without data, such as the repeated FIN of a connection to a task that has been replaced.
const BARE_PACKET_BYTES: u64 = 52;
/// The failures of further tasks add nothing.
pub const STREAKS_MAX: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Edge {
    /// Each with the number of its minute.
    minutes: [(u64, CallCounts); MINUTES],
    pub(super) last_seen: Time,
    /// The configuration of the task that was seen last, and of the one that last got an answer.
    pub(super) seen_in: String,
    pub(super) worked_in: Option<String>,
    pub(super) readings: u32,
    answers: u32,
    /// The caller has worked for a while although these calls failed.
    is_tolerated: bool,
    streaks: BTreeMap<TaskId, Streak>,
}

/// The readings of one task in which nothing got through.
#[derive(Debug)]
struct Streak {
    symptom: Symptom,
    spec_hash: String,
    since: Time,
    last: Time,
    /// The first reading that the callee's start does not explain.
    unexcused: Option<Time>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Symptom {
    Refused,
    Unanswered,
    Blocked(Ipv4Addr),
    Unresolved,
}

/// The callee's node has reported that nothing listens on the port that was called.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClosedAt<'a> {
    pub(super) reported: Time,
    /// Where the callee listens instead.
    pub(super) listening: &'a [String],
}

/// An edge's place in the cluster.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) state: &'a State,
    pub(super) caller: &'a Service,
    pub(super) destination: &'a Destination,
    pub(super) now: Time,
}

impl Edge {
    pub(super) fn add(&mut self, at: Context<'_>, call: &TaskCall) {
        let (now, minute) = (at.now, at.now.0 / 60_000);
        let (known, counts) = &mut self.minutes[minute as usize % MINUTES];
        if std::mem::replace(known, minute) != minute {
            *counts = CallCounts::default();
        }
        *counts += call.counts;
        let task = at.state.task(call.task);
        // The task of a job's run has a configuration of its own.
        let of_task =
            |task: &Task| if task.service == at.caller.key { &task.spec_hash } else { &at.caller.spec_hash }.clone();
        self.seen_in = task.map(|task| of_task(task)).unwrap_or_default();
        (self.last_seen, self.readings) = (now, self.readings.saturating_add(1));
        if call.counts.received_packets > 0 {
            (self.worked_in, self.answers) = (Some(self.seen_in.clone()), self.answers.saturating_add(1));
            self.is_tolerated = false;
            // The tasks that it has replaced have no say any more.
            self.streaks.retain(|id, _| *id != call.task && at.state.task(*id).is_some_and(|task| task.is_wanted()));
        } else if let Some(symptom) = Symptom::of(call) {
            let first = Streak { symptom, spec_hash: self.seen_in.clone(), since: now, last: now, unexcused: None };
            let streak = self.streaks.entry(call.task).or_insert(first);
            (streak.symptom, streak.last) = (symptom, now);
            let is_excused = at.callee().is_some_and(|callee| is_settling(at.state, callee, now));
            streak.unexcused = (!is_excused).then(|| streak.unexcused.unwrap_or(now));
            let is_well = task.is_some_and(|task| task.is_satisfied() && task.setback.is_none());
            self.is_tolerated |= now.since_ms(streak.since) >= TOLERATED_AFTER_MS
                && is_well
                && at.state.alerts().open_incident(&at.caller.key).is_none();
            if self.streaks.len() > STREAKS_MAX {
                self.streaks.pop_first();
            }
        }
    }

    pub(super) fn counts(&self, now: Time) -> CallCounts {
        let mut sum = CallCounts::default();
        let recent = self.minutes.iter().filter(|(minute, _)| minute + MINUTES as u64 > now.0 / 60_000);
        recent.for_each(|(_, counts)| sum += *counts);
        sum
    }

    pub(super) fn has_streak(&self) -> bool {
        !self.streaks.is_empty()
    }

    /// Forgets the failures that are old, or from before the callee's latest start.
    pub(super) fn expire(&mut self, at: Context<'_>) {
        let restarted = at.callee().and_then(|it| at.state.tasks_of(&it.key).filter_map(|task| task.ready_since).max());
        self.streaks.retain(|id, streak| {
            let is_outdated = restarted.is_some_and(|ready| ready > streak.last) && !has_failed(at.state, *id);
            at.now.since_ms(streak.last) <= FAILURE_LASTS_MS && !is_outdated
        });
    }

    /// `stored` is what State has for this destination.
    pub(super) fn failure(
        &self,
        at: Context<'_>,
        stored: Option<&FailingCall>,
        closed: Option<ClosedAt<'_>>,
        is_crowded: bool,
    ) -> Option<FailingCall> {
        let Context { state, caller, now, .. } = at;
        // Crawlers and senders of webhooks lose a destination now and then.
        let is_regular = at.destination.kind != CalleeKind::Outside || !is_crowded && self.answers >= REGULAR_ANSWERS;
        let confirmed = self.streaks.iter().rev().filter_map(|(task, streak)| {
            let is_failing = has_failed(state, *task) || state.alerts().open_incident(&caller.key).is_some();
            let problem = at.problem(streak, closed)?;
            let mut call = FailingCall {
                destination: at.destination.clone(),
                task: *task,
                spec_hash: streak.spec_hash.clone(),
                since: streak.since,
                has_worked: is_regular
                    && !streak.spec_hash.is_empty()
                    && self.worked_in.as_ref() == Some(&streak.spec_hash),
                problem,
            };
            let is_past = state.is_rolled_back_call(caller, &call);
            let (is_failing, same) = (is_failing || is_past, stored.filter(|known| known.spec_hash == call.spec_hash));
            let has_lasted = streak.unexcused.is_some_and(|first| streak.last.since_ms(first) >= CONFIRMED_AFTER_MS);
            let is_callee_down = at.callee().is_some_and(|callee| is_down(state, callee, now));
            let is_sure = match &call.problem {
                CallProblem::Blocked(_) => true,
                // Programs try optional names, such as that of an agent for traces.
                CallProblem::NoSuchName(None) => is_failing && !self.is_tolerated,
                CallProblem::ClosedPort(others) if is_failing && !others.is_empty() => true,
                _ if same.is_some() || has_lasted => true,
                CallProblem::Unanswered => streak.unexcused.is_some() && is_callee_down,
                _ => streak.unexcused.is_some() && (is_failing || is_callee_down),
            };
            if let Some(known) = same {
                (call.since, call.has_worked) = (known.since, known.has_worked || call.has_worked);
                // Each change is a write to the log.
                call.task = if state.task(known.task).is_some() { known.task } else { call.task };
            }
            (is_sure && (is_past || state.is_present_call(caller, &call))).then_some((is_past, call))
        });
        confirmed.min_by_key(|(is_past, _)| *is_past).map(|(_, call)| call)
    }
}

impl Symptom {
    fn of(TaskCall { destination, counts, is_partial, blocked, .. }: &TaskCall) -> Option<Symptom> {
        let has_asked = counts.opened > 0 || counts.sent_bytes > counts.sent_packets.saturating_mul(BARE_PACKET_BYTES);
        match *blocked {
            Some(address) => Some(Symptom::Blocked(address)),
            None if destination.kind == CalleeKind::Unresolved => Some(Symptom::Unresolved),
            None if *is_partial => None,
            None if counts.refused > 0 => Some(Symptom::Refused),
            // Many UDP protocols never answer.
            None => (has_asked && destination.protocol == Protocol::Tcp).then_some(Symptom::Unanswered),
        }
    }
}

impl<'a> Context<'a> {
    pub(super) fn callee(&self) -> Option<&'a Service> {
        if self.destination.kind == CalleeKind::Shared {
            return self.state.service(&self.destination.name.parse().ok()?).map(|found| &**found);
        }
        let name = (self.destination.kind == CalleeKind::Service).then(|| self.destination.name.parse().ok())??;
        sibling(self.state, self.caller, &name)
    }

    /// `None` if what State has now would let the call through.
    fn problem(&self, streak: &Streak, closed: Option<ClosedAt<'_>>) -> Option<CallProblem> {
        let Context { state, caller, destination, .. } = *self;
        // A node holds back the refusals of a task that has just been updated, but still reports them.
        let closed = closed.filter(|it| {
            streak.symptom == Symptom::Refused || streak.last.since_ms(it.reported) <= REFUSAL_REPORTED_WITHIN_MS
        });
        match streak.symptom {
            Symptom::Blocked(address) => {
                let is_allowed =
                    state.network_settings().exceptions.iter().any(|it| it.allows(address, destination.port));
                (state.is_restricted_preview(&caller.key.project) && !is_allowed)
                    .then_some(CallProblem::Blocked(address))
            }
            Symptom::Unresolved => self.of_name(streak),
            _ if let Some(callee) =
                self.callee().filter(|it| it.key.project == caller.key.project && self.is_apart(it)) =>
            {
                Some(CallProblem::OtherNetwork(callee.key.service.clone()))
            }
            _ if let Some(closed) = closed => Some(CallProblem::ClosedPort(closed.listening.to_vec())),
            Symptom::Refused => Some(CallProblem::Refused),
            // With br_netfilter, the resets of the node's own rules pass no hook, and are not counted.
            _ if self.callee().is_some_and(Service::is_stopped) => Some(CallProblem::Refused),
            Symptom::Unanswered => Some(CallProblem::Unanswered),
        }
    }

    /// Whether the destination is a name that did not resolve, and a service on the caller's networks has it now.
    pub(super) fn resolves_now(&self) -> bool {
        let name = (self.destination.kind == CalleeKind::Unresolved).then(|| self.destination.name.parse().ok());
        name.flatten().and_then(|name| sibling(self.state, self.caller, &name)).is_some_and(|it| !self.is_apart(it))
    }

    /// Only the caller's own project is searched, so that no other project's names are revealed.
    fn of_name(&self, streak: &Streak) -> Option<CallProblem> {
        let Context { state, caller, destination, .. } = *self;
        let siblings = || state.services_of(&caller.key.project).filter(|one| !one.removing && !one.is_one_off());
        let names =
            |one: &Service| networks::aliases(one).into_iter().chain([ServiceName::to_string(&one.key.service)]);
        if let Some(meant) = siblings().find(|one| names(one).any(|name| name == destination.name)) {
            // A rollback has restored the networks.
            let is_undone =
                streak.spec_hash != caller.spec_hash && caller.rollout.as_ref().is_some_and(|it| it.back.is_some());
            return (is_undone || self.is_apart(meant)).then(|| CallProblem::OtherNetwork(meant.key.service.clone()));
        }
        let others = siblings().filter(|one| one.key != caller.key).flat_map(|one| names(one));
        let others = others.filter(|name| name.len().abs_diff(destination.name.len()) <= 2);
        let nearest = others.filter_map(|name| Some((misspelling(&destination.name, &name)?, name))).min();
        Some(CallProblem::NoSuchName(nearest.map(|(_, name)| name)))
    }

    fn is_apart(&self, callee: &Service) -> bool {
        let [own, other] = [self.caller, callee].map(|service| networks::of(self.state, service));
        !(own.is_empty() && other.is_empty()) && !own.keys().any(|name| other.contains_key(name))
    }
}

pub(super) fn has_failed(state: &State, task: TaskId) -> bool {
    state.task(task).is_some_and(|task| task.has_failed())
}

/// Whether it sleeps, or is starting or being updated without having failed.
fn is_settling(state: &State, callee: &Service, now: Time) -> bool {
    let is_new = |task: &Task| task.ready_since.is_none_or(|since| now.since_ms(since) < SETTLED_AFTER_MS);
    let tasks = || state.tasks_of(&callee.key).filter(|task| task.is_wanted());
    let is_starting =
        |task: &Task| task.setback.is_none() && is_new(task) && !state.is_task_lost(task) && !task.is_complete();
    let is_between_tasks = tasks().next().is_none() && (callee.is_updating() || callee.spec.can_sleep());
    callee.is_active() && (callee.is_asleep() || is_between_tasks || tasks().any(|task| is_starting(task)))
}
