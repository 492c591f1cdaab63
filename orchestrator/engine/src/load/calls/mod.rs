//! Keeps the calls that nodes report, and stores in State whom each service calls and which of its calls fail.
//!
//! `edge` judges the calls to one destination. This file bounds their number, and the writes to the log.

mod edge;

use proto_model::id::{NodeId, ProjectName, ServiceKey, ServiceName};
use proto_model::node::ClosedPort;
use proto_model::revision::Time;
use proto_model::service_calls::{CallCounts, CalleeKind, Destination, REPORT_EVERY_MS, ServiceCalls};
use proto_model::spec::Protocol;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::model::Service;
use crate::model::calls::{CallProblem, FAILING_CALLS_KEPT, FailingCall, KnownCalls};
use crate::outages::sibling;
use crate::state::State;
pub use edge::STREAKS_MAX;
use edge::{ClosedAt, Context, Edge, PERIOD_MS, has_failed};

pub const PROJECT_EDGES_MAX: usize = 1_000;
/// Beyond this number in the cluster, a project gets only its `EDGES_GUARANTEED`.
pub const EDGES_MAX: usize = 20_000;
pub const EDGES_GUARANTEED: usize = 20;
/// A service's record may be written this often in a row, and then once in `WRITE_EVERY_MS`.
pub const CALL_WRITES_IN_A_ROW: u64 = 10;
const WRITE_EVERY_MS: u64 = 30_000;
/// How long an idle edge is remembered: one to a service that has answered, and any other.
const CALLEE_LASTS_MS: u64 = 24 * 3_600_000;
const EDGE_LASTS_MS: u64 = 600_000;
/// For an edge that has never worked, and whose configuration has been replaced.
const MISTAKE_LASTS_MS: u64 = 20_000;
const CLOSED_PORT_LASTS_MS: u64 = 120_000;
const CLOSED_PORTS_PER_SERVICE: usize = 16;
/// A new leader believes the stored failures until the nodes have had time to report.
const FIRST_REPORTS_MS: u64 = 20_000;
/// A node repeats with each reading that it cannot count.
const COUNTING_FAILURE_LASTS_MS: u64 = 3 * REPORT_EVERY_MS;
const SWEEP_EVERY_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct CallWatch {
    callers: BTreeMap<ServiceKey, Caller>,
    /// By callee and port, each with the time of its report.
    closed: BTreeMap<ServiceKey, BTreeMap<u16, (Time, ClosedPort)>>,
    /// The callers whose record may have to change without a further report.
    busy: BTreeSet<ServiceKey>,
    /// When each node last said that it cannot count.
    failing_nodes: BTreeMap<NodeId, Time>,
    edges_by_project: BTreeMap<ProjectName, usize>,
    edges: usize,
    began: Option<Time>,
    swept: Option<Time>,
}

#[derive(Debug, Default)]
struct Caller {
    edges: BTreeMap<Destination, Edge>,
    /// When each service last answered, and the caller's configuration then.
    callees: BTreeMap<ServiceName, (Time, String)>,
    crowded_at: Option<Time>,
    /// Runs ahead of the time by `WRITE_EVERY_MS` for each recent write.
    written_until: Time,
}

/// The calls of the projects that somebody has asked for.
#[derive(Debug, Default)]
pub struct CallMap {
    pub edges: Vec<CallEdge>,
    pub crowded: Vec<ServiceKey>,
    /// The nodes that run tasks of these projects, and cannot count their calls.
    pub failing_nodes: Vec<NodeId>,
    pub period_ms: u64,
}

#[derive(Debug)]
pub struct CallEdge {
    pub caller: ServiceKey,
    pub destination: Destination,
    pub counts: CallCounts,
    pub idle_ms: u64,
    pub failure: Option<FailingCall>,
}

impl CallWatch {
    /// Returns whether a record may have to change.
    pub(super) fn report(
        &mut self,
        state: &State,
        node: NodeId,
        (calls, closed): (Vec<ServiceCalls>, Vec<ClosedPort>),
        now: Time,
    ) -> bool {
        self.begin(state, now);
        for ClosedPort { task, port, mut listening } in closed {
            let Some(callee) = state.task(task).filter(|task| task.node == node) else { continue };
            listening.retain(|place| {
                place.len() <= 64 && place.bytes().all(|c| c.is_ascii_hexdigit() || b".:[]".contains(&c))
            });
            listening.truncate(8);
            let ports = self.closed.entry(callee.service.clone()).or_default();
            if ports.len() < CLOSED_PORTS_PER_SERVICE || ports.contains_key(&port) {
                ports.insert(port, (now, ClosedPort { task, port, listening }));
            }
        }
        let was_idle = self.busy.is_empty();
        calls.into_iter().for_each(|of_service| self.add(state, node, of_service, now));
        // A sweep is the only way for what has become idle to be forgotten.
        was_idle && !self.busy.is_empty() || self.swept.is_some_and(|at| now.since_ms(at) >= EDGE_LASTS_MS)
    }

    pub(super) fn note_failing_node(&mut self, node: NodeId, now: Time) {
        self.failing_nodes.insert(node, now);
    }

    fn add(&mut self, state: &State, node: NodeId, report: ServiceCalls, now: Time) {
        let key = state.job_run(&report.service).map_or(&report.service, |(job, _)| job);
        let Some(service) = state.service(key) else { return };
        let caller = self.callers.entry(key.clone()).or_default();
        let of_project = self.edges_by_project.entry(key.project.clone()).or_default();
        let is_own = |id| state.task(id).is_none_or(|task| task.node == node && task.service == report.service);
        let mut is_crowded = report.is_crowded;
        for call in report.calls.iter().filter(|call| is_own(call.task) && call.destination.is_printable()) {
            let destination = &call.destination;
            if !caller.edges.contains_key(destination) {
                let has_room = *of_project < if self.edges < EDGES_MAX { PROJECT_EDGES_MAX } else { EDGES_GUARANTEED };
                if has_room && caller.of_kind(destination.kind).count() < destination.kind.kept() {
                    (*of_project, self.edges) = (*of_project + 1, self.edges + 1);
                } else {
                    is_crowded = true;
                    if !caller.evict(destination.kind, now) {
                        continue;
                    }
                }
            }
            let at = Context { state, caller: service, destination, now };
            let edge = caller.edges.entry(destination.clone()).or_default();
            let was_failing = edge.has_streak();
            edge.add(at, call);
            let callee = at.callee().filter(|it| it.key.project == key.project && it.key != *key);
            let mut is_new = false;
            if let Some(callee) = callee.filter(|_| call.counts.received_packets > 0) {
                is_new = caller.callees.insert(callee.key.service.clone(), (now, edge.seen_in.clone())).is_none();
                if call.counts.answered > 0
                    && let Some(closed) = self.closed.get_mut(&callee.key)
                {
                    closed.remove(&destination.port);
                }
            }
            if is_new || was_failing || edge.has_streak() {
                self.busy.insert(key.clone());
            }
        }
        caller.crowded_at = is_crowded.then_some(now).or(caller.crowded_at);
    }

    /// A new leader starts from the callees that State has.
    fn begin(&mut self, state: &State, now: Time) {
        if self.began.is_none() {
            self.began = Some(now);
            for (key, known) in &state.alerts().calls {
                let spec_hash = state.service(key).map(|service| service.spec_hash.clone()).unwrap_or_default();
                let callees = known.callees.iter().map(|name| (name.clone(), (now, spec_hash.clone()))).collect();
                self.callers.insert(key.clone(), Caller { callees, ..Caller::default() });
                self.busy.insert(key.clone());
            }
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.busy.is_empty()
    }

    pub(super) fn steps(&mut self, state: &State, now: Time, most: usize) -> Vec<(ServiceKey, KnownCalls)> {
        self.begin(state, now);
        if self.swept.is_none_or(|at| now.since_ms(at) >= SWEEP_EVERY_MS) {
            self.sweep(state, now);
        }
        let (mut steps, none) = (Vec::new(), KnownCalls::default());
        for key in std::mem::take(&mut self.busy) {
            let (Some(service), Some(caller)) = (state.service(&key), self.callers.get_mut(&key)) else { continue };
            for (destination, edge) in caller.edges.iter_mut().filter(|(_, edge)| edge.has_streak()) {
                edge.expire(Context { state, caller: service, destination, now });
            }
            let (stored, wanted) =
                (state.alerts().calls.get(&key).map_or(&none, |known| known), self.record(state, service, now));
            let Some(caller) = self.callers.get_mut(&key) else { continue };
            let is_early = self.began.is_some_and(|at| now.since_ms(at) <= FIRST_REPORTS_MS);
            if wanted != *stored
                || is_early && !stored.failing.is_empty()
                || caller.edges.values().any(Edge::has_streak)
            {
                self.busy.insert(key.clone());
            }
            let may_write = caller.written_until.since_ms(now) <= (CALL_WRITES_IN_A_ROW - 1) * WRITE_EVERY_MS;
            if wanted != *stored && may_write && steps.len() < most {
                caller.written_until = caller.written_until.max(now).after_ms(WRITE_EVERY_MS);
                steps.push((key, wanted));
            }
        }
        steps
    }

    fn record(&self, state: &State, service: &Service, now: Time) -> KnownCalls {
        let Some(caller) = self.callers.get(&service.key) else { return KnownCalls::default() };
        let with_streaks = caller.edges.iter().filter(|(_, edge)| edge.has_streak());
        let mut failing = Vec::from_iter(with_streaks.filter_map(|(destination, edge)| {
            self.failure(edge, Context { state, caller: service, destination, now })
        }));
        // Nothing can refute what a task has met that is gone, or has failed for good.
        let is_unrefuted = |call: &&FailingCall| {
            let edge = caller.edges.get(&call.destination);
            let is_unreported = edge.is_none() && self.began.is_some_and(|at| now.since_ms(at) <= FIRST_REPORTS_MS);
            let is_last_word = has_failed(state, call.task)
                && state.task(call.task).is_some_and(|task| service.gave_up(task) || task.service != service.key)
                && edge.is_none_or(|edge| edge.has_streak() || edge.worked_in.is_none());
            is_unreported || is_last_word || state.is_rolled_back_call(service, call)
        };
        let is_new = |call: &&FailingCall| failing.iter().all(|known| known.destination != call.destination);
        failing.extend(Vec::from_iter(state.failing_calls(service).filter(is_unrefuted).filter(is_new).cloned()));
        failing.sort_by_key(|call| (!call.is_needed(), call.problem == CallProblem::NoSuchName(None), call.since));
        failing.truncate(FAILING_CALLS_KEPT);
        KnownCalls { callees: caller.callees.keys().take(CalleeKind::Service.kept()).cloned().collect(), failing }
    }

    fn failure(&self, edge: &Edge, at: Context<'_>) -> Option<FailingCall> {
        let stored = at.state.failing_calls(at.caller).find(|call| call.destination == *at.destination);
        let closed = at.callee().and_then(|callee| {
            let (when, ClosedPort { task, listening, .. }) = self.closed.get(&callee.key)?.get(&at.destination.port)?;
            let is_current = at.now.since_ms(*when) <= CLOSED_PORT_LASTS_MS && at.state.task(*task)?.is_satisfied();
            // The ports of another project's service are not the caller's business.
            (is_current && callee.key.project == at.caller.key.project)
                .then_some(ClosedAt { reported: *when, listening })
        });
        let crowded_at = self.callers.get(&at.caller.key).and_then(|caller| caller.crowded_at);
        let is_crowded = crowded_at.is_some_and(|then| at.now.since_ms(then) <= PERIOD_MS);
        edge.failure(at, stored, closed.filter(|_| at.destination.protocol == Protocol::Tcp), is_crowded)
    }

    /// Forgets what is old, and counts the rest again.
    fn sweep(&mut self, state: &State, now: Time) {
        self.swept = Some(now);
        self.failing_nodes.retain(|_, at| now.since_ms(*at) <= COUNTING_FAILURE_LASTS_MS);
        self.closed.retain(|_, ports| {
            ports.retain(|_, (at, ..)| now.since_ms(*at) <= CLOSED_PORT_LASTS_MS);
            !ports.is_empty()
        });
        (self.edges, self.edges_by_project) = (0, BTreeMap::new());
        self.callers.retain(|key, caller| {
            let Some(service) = state.service(key) else { return false };
            caller.edges.retain(|destination, edge| {
                is_remembered(edge, Context { state, caller: service, destination, now })
                    && state.notices_calls(&key.project, destination.kind)
            });
            let is_counted = state.notices_calls(&key.project, CalleeKind::Service);
            caller.callees.retain(|name, (at, spec_hash)| {
                let lasts = if *spec_hash == service.spec_hash { CALLEE_LASTS_MS } else { EDGE_LASTS_MS };
                is_counted && now.since_ms(*at) <= lasts && sibling(state, service, name).is_some()
            });
            self.edges += caller.edges.len();
            *self.edges_by_project.entry(key.project.clone()).or_default() += caller.edges.len();
            let stored = state.alerts().calls.get(key);
            if stored.is_some_and(|known| !known.failing.is_empty() || !known.callees.iter().eq(caller.callees.keys()))
            {
                self.busy.insert(key.clone());
            }
            stored.is_some() || !caller.edges.is_empty() || !caller.callees.is_empty() || caller.written_until > now
        });
    }

    /// For `ctl why`: the names like a service's that it keeps asking for, although that counts as no failure.
    pub(super) fn describe(&self, state: &State, service: &Service, now: Time) -> Vec<String> {
        let names =
            self.callers.get(&service.key).into_iter().flat_map(|caller| caller.of_kind(CalleeKind::Unresolved));
        let asked = names.filter(|(to, edge)| {
            let is_named = state.failing_calls(service).any(|call| call.destination == **to);
            let is_current = edge.seen_in == service.spec_hash && now.since_ms(edge.last_seen) <= MISTAKE_LASTS_MS;
            !is_named && !to.name.contains('.') && edge.readings > 1 && is_current
        });
        let asked = asked.filter(|(to, _)| !to.name.parse().is_ok_and(|name| sibling(state, service, &name).is_some()));
        let line = |(to, _): (&Destination, _)| {
            format!("it keeps asking for `{to}`, but no service on its networks has that name")
        };
        asked.take(FAILING_CALLS_KEPT).map(line).collect()
    }

    pub(super) fn map(&self, state: &State, is_shown: impl Fn(&ProjectName) -> bool, now: Time) -> CallMap {
        let covered = self.began.map_or(0, |at| now.since_ms(at));
        let mut map = CallMap { period_ms: covered.min(PERIOD_MS - 60_000 + now.0 % 60_000), ..CallMap::default() };
        let failing = self.failing_nodes.iter().filter(|(node, at)| {
            now.since_ms(**at) <= COUNTING_FAILURE_LASTS_MS
                && state.tasks_on(**node).any(|task| is_shown(&task.service.project))
        });
        map.failing_nodes = failing.map(|(node, _)| *node).collect();
        for (key, caller) in self.callers.iter().filter(|(key, _)| is_shown(&key.project)) {
            let Some(service) = state.service(key) else { continue };
            map.crowded.extend(caller.crowded_at.filter(|at| now.since_ms(*at) <= PERIOD_MS).map(|_| key.clone()));
            for (destination, edge) in &caller.edges {
                let at = Context { state, caller: service, destination, now };
                let stored = || state.failing_calls(service).find(|call| call.destination == *destination).cloned();
                let failure =
                    self.failure(edge, at).or_else(stored).filter(|call| state.is_present_call(service, call));
                if state.notices_calls(&key.project, destination.kind) && (failure.is_some() || is_remembered(edge, at))
                {
                    let (caller, destination) = (key.clone(), destination.clone());
                    let (counts, idle_ms) = (edge.counts(now), now.since_ms(edge.last_seen));
                    map.edges.push(CallEdge { caller, destination, counts, idle_ms, failure });
                }
            }
        }
        map
    }
}

impl Caller {
    fn of_kind(&self, kind: CalleeKind) -> impl Iterator<Item = (&Destination, &Edge)> {
        self.edges.iter().filter(move |(destination, _)| destination.kind == kind)
    }

    /// Removes the edge that was seen least often, unless it is from this very report. A crawler's are seen once.
    fn evict(&mut self, kind: CalleeKind, now: Time) -> bool {
        let least = self.of_kind(kind).min_by_key(|(_, edge)| (edge.readings, Reverse(now.since_ms(edge.last_seen))));
        let least = least.filter(|(_, edge)| edge.last_seen < now).map(|(destination, _)| destination.clone());
        least.is_some_and(|destination| self.edges.remove(&destination).is_some())
    }
}

fn is_remembered(edge: &Edge, at: Context<'_>) -> bool {
    let is_to_service = matches!(at.destination.kind, CalleeKind::Service | CalleeKind::Shared);
    let lasts = match (edge.seen_in == at.caller.spec_hash, edge.worked_in.is_some()) {
        _ if is_to_service && at.callee().is_none() || at.resolves_now() => return false,
        (true, true) if is_to_service => CALLEE_LASTS_MS,
        (false, false) => MISTAKE_LASTS_MS,
        (true, false) => PERIOD_MS - 60_000,
        _ => EDGE_LASTS_MS,
    };
    at.now.since_ms(edge.last_seen) <= lasts
}
