//! The replica count of one service, from a sample of its load each second.
//!
//! It grows when the load is over its capacity in every sample of the fast window, or on average over the slow one.
//! It shrinks when the fast window's mean has stayed under its capacity for `shrink_after`, to what the highest such
//! mean needs. Noise therefore has to be absent for minutes before a replica goes, which is what prevents flapping.

use proto_model::compat::versions::UNREADABLE_METRICS;
use proto_model::duration::age;
use proto_model::id::NodeId;
use proto_model::load::{REPORT_EVERY_MS, ServiceLoad};
use proto_model::revision::Time;
use proto_model::spec::ScaleSpec;
use std::collections::{BTreeSet, VecDeque};
use std::mem::discriminant;

use super::readings::{Load, Readings, ready};
use super::sleep::{IdleTimer, reason_to_be_awake};
use crate::model::{Brake, LoadStep, ScaleLimit, Service};
use crate::placement::preemption::{self, Claim};
use crate::placement::{self, FreeCapacity};
use crate::state::State;

/// The windows, in samples.
const FAST: usize = 5;
const SLOW: usize = 60;
/// A load within a tenth of the capacity changes nothing. In thousandths of it.
const GROW_ABOVE: u64 = 1_100;
const SHRINK_BELOW: u64 = 900;
/// One step at most doubles the count, or adds this many: requests that queue up overstate the need.
const GROWTH_MIN: u32 = 4;
/// The start of a low period is left out of its peak, because the load is still falling then.
const FALLING_MS: u64 = 7_000;
/// A shorter gap in the metric is not worth an entry in the log.
const UNREADABLE_AFTER_MS: u64 = 60_000;

#[derive(Debug)]
pub(super) struct Autoscaler {
    readings: Readings,
    /// The count that the samples were taken at.
    replicas: u32,
    /// The newest first.
    samples: VecDeque<Load>,
    next_sample: Time,
    /// Since when fewer replicas would do, and the highest load since.
    low: Option<(Time, Load)>,
    idle: IdleTimer,
    /// When the metric was last read, or could not be expected.
    metric_read: Time,
}

impl Autoscaler {
    pub(super) fn new(now: Time) -> Autoscaler {
        let (readings, samples) = Default::default();
        let idle = IdleTimer { last_used: now };
        Autoscaler { readings, replicas: 0, samples, next_sample: now, low: None, idle, metric_read: now }
    }

    pub(super) fn report(&mut self, node: NodeId, load: ServiceLoad, now: Time) {
        if load.is_used || !load.wake_problem.is_empty() {
            self.idle.last_used = now;
        }
        self.readings.put(node, load, now);
    }

    pub(super) fn step(&mut self, state: &State, service: &Service, scale: &ScaleSpec, now: Time) -> Option<LoadStep> {
        if now < self.next_sample {
            return None;
        }
        self.next_sample = self.next_sample.after_ms(REPORT_EVERY_MS).max(now.after_ms(REPORT_EVERY_MS / 2));
        // Requests that wait for a first task are no load.
        if self.replicas != service.replicas() || ready(state, service).next().is_none() {
            (self.replicas, self.low) = (service.replicas(), None);
            self.samples.clear();
        }
        self.samples.truncate(SLOW - 1);
        self.samples.push_front(self.readings.load(state, service, scale, now));
        if self.hold(state, service, scale, now).is_some() {
            (self.low, self.idle.last_used) = (None, now);
        }
        if self.idle.should_sleep(state, service, scale, now) {
            return Some(self.scale_to(0, format!("the service was idle for {}", age(scale.idle_ms()))));
        }
        if let Some(step) = self.watch_metric(state, service, scale, now) {
            return Some(step);
        }
        match self.overload(scale) {
            Some(window) => self.grow(state, service, scale, window),
            None => self.shrink(state, service, scale, now).or_else(|| self.end_limit(service, scale)),
        }
    }

    /// Records that the metric cannot be read, or can again. Only a value ends that, so a new leader does not.
    fn watch_metric(&mut self, state: &State, service: &Service, scale: &ScaleSpec, now: Time) -> Option<LoadStep> {
        let problem = scale.metric.as_ref().and_then(|_| self.readings.metric_problem(state, service, now));
        if problem.is_none() || service.is_updating() || ready(state, service).next().is_none() {
            self.metric_read = now;
        }
        let is_due = now.since_ms(self.metric_read) >= UNREADABLE_AFTER_MS && state.version() >= UNREADABLE_METRICS;
        match (known_limit(service), problem) {
            (Some(ScaleLimit::Metric(_)), None) => Some(LoadStep::Limit(None)),
            (None, Some(why)) if is_due => Some(LoadStep::Limit(Some(ScaleLimit::Metric(why)))),
            _ => None,
        }
    }

    /// Why the service neither shrinks nor sleeps now, whatever its load is.
    fn hold(&self, state: &State, service: &Service, scale: &ScaleSpec, now: Time) -> Option<String> {
        if service.is_updating() {
            Some("an update is in progress".to_owned())
        } else if state.nodes().any(|node| node.brake == Brake::On) {
            Some("most nodes stopped responding at the same time".to_owned())
        } else if ready(state, service).next().is_none() {
            Some("the service has no ready task".to_owned())
        } else {
            self.readings.gap(state, service, scale, now)
        }
    }

    fn mean(&self, window: usize) -> Load {
        Load::mean(self.samples.iter().take(window))
    }

    /// The window by which the service needs more replicas.
    fn overload(&self, scale: &ScaleSpec) -> Option<usize> {
        let is_over = |load: &Load| load.need(scale) > u64::from(self.replicas) * GROW_ABOVE;
        if self.samples.len() >= FAST && self.samples.iter().take(FAST).all(is_over) {
            return Some(FAST);
        }
        // One burst can raise the mean for a minute, so the load must also be high now.
        (self.samples.len() >= SLOW && is_over(&self.mean(SLOW)) && is_over(&self.mean(FAST))).then_some(SLOW)
    }

    fn grow(&mut self, state: &State, service: &Service, scale: &ScaleSpec, window: usize) -> Option<LoadStep> {
        self.low = None;
        let (load, serving) = (self.mean(window), ready(state, service).count() as u32);
        // Replicas that have yet to start do not justify more of them.
        let most = (serving * 2).max(serving + GROWTH_MIN);
        let more = replicas_for(load, scale).min(most).saturating_sub(self.replicas);
        let limit = match fitting(state, service, more) {
            _ if self.replicas >= scale.max => ScaleLimit::Max,
            _ if service.open_canary().is_some_and(|canary| canary.percent < 100) => ScaleLimit::Canary,
            Err(why) => ScaleLimit::Capacity(why),
            Ok(0) => return None,
            Ok(more) => {
                let cause = format!("the load over {window}s was {}", load.describe(scale));
                return Some(self.scale_to(self.replicas + more, cause));
            }
        };
        (known_limit(service).map(discriminant) != Some(discriminant(&limit))).then_some(LoadStep::Limit(Some(limit)))
    }

    fn shrink(&mut self, state: &State, service: &Service, scale: &ScaleSpec, now: Time) -> Option<LoadStep> {
        let load = self.mean(FAST);
        if replicas_for(load, scale) >= self.replicas || load.need(scale) >= u64::from(self.replicas) * SHRINK_BELOW {
            self.low = None;
            return None;
        }
        let (since, peak) = self.low.get_or_insert((now, load));
        let low_ms = now.since_ms(*since);
        if low_ms <= FALLING_MS || load.need(scale) > peak.need(scale) {
            *peak = load;
        }
        let peak = Some(*peak).filter(|peak| low_ms >= self.patience_ms(scale, *peak))?;
        let cause =
            format!("the load over {} was at most {}", age(self.patience_ms(scale, peak)), peak.describe(scale));
        // The highest slots go, so the lowest must be able to carry the load.
        let to = replicas_for(peak, scale);
        let staying = BTreeSet::from_iter(ready(state, service).map(|task| task.slot.0).filter(|slot| *slot <= to));
        (staying.len() == to as usize).then(|| self.scale_to(to, cause))
    }

    /// A load above half of the capacity may be the same noise that has made the service grow.
    fn patience_ms(&self, scale: &ScaleSpec, peak: Load) -> u64 {
        scale.shrink_after_ms() * if peak.need(scale) > u64::from(self.replicas) * 500 { 2 } else { 1 }
    }

    /// By the slow window, so that a load near the capacity does not fill the log.
    fn end_limit(&self, service: &Service, scale: &ScaleSpec) -> Option<LoadStep> {
        let fits = |load: &Load| load.need(scale) <= u64::from(self.replicas) * GROW_ABOVE;
        let is_over = self.samples.len() >= SLOW && fits(&self.mean(SLOW)) && self.samples.iter().take(FAST).all(fits);
        let has_passed = |limit: &&ScaleLimit| match limit {
            ScaleLimit::Metric(_) => false,
            ScaleLimit::Canary => is_over || service.open_canary().is_none(),
            ScaleLimit::Max | ScaleLimit::Capacity(_) => is_over,
        };
        known_limit(service).filter(has_passed).map(|_| LoadStep::Limit(None))
    }

    fn scale_to(&self, to: u32, cause: String) -> LoadStep {
        LoadStep::Scale { from: self.replicas, to, cause }
    }

    pub(super) fn describe(&self, state: &State, service: &Service, scale: &ScaleSpec, now: Time) -> Vec<String> {
        let left = |since: Time, period_ms: u64| age(period_ms.saturating_sub(now.since_ms(since)));
        let is_known = scale.has_target() && self.readings.gap(state, service, scale, now).is_none();
        let mut lines =
            Vec::from_iter(is_known.then(|| format!("the service's load is {}", self.mean(FAST).describe(scale))));
        if let Some(why) = self.hold(state, service, scale, now) {
            lines.push(format!("the replica count stays the same, because {why}"));
            return lines;
        }
        lines.extend(self.low.map(|(since, peak)| {
            format!(
                "the service scales down to {} in {} if the load stays low",
                replicas_for(peak, scale),
                left(since, self.patience_ms(scale, peak))
            )
        }));
        let reason_to_stay = || self.readings.wake_problem(state, now).or_else(|| reason_to_be_awake(state, service));
        lines.extend((scale.min == 0).then(|| match reason_to_stay() {
            Some(why) => format!("the service stays awake, because {why}"),
            None => format!(
                "the service scales to zero in {} if it has no request or open connection",
                left(self.idle.last_used, scale.idle_ms())
            ),
        }));
        lines
    }
}

fn known_limit(service: &Service) -> Option<&ScaleLimit> {
    service.scaling.as_ref()?.limit.as_ref()
}

fn replicas_for(load: Load, scale: &ScaleSpec) -> u32 {
    scale.limit(u32::try_from(load.need(scale).div_ceil(1000)).unwrap_or(u32::MAX).max(1))
}

/// How many of `more` tasks the nodes can hold, or why none. A slot without a node would fail the next `apply`.
fn fitting(state: &State, service: &Service, more: u32) -> Result<u32, String> {
    let (mut free, mut leaving) = (FreeCapacity::of(state), BTreeSet::new());
    let filled = state.tasks_of(&service.key).filter(|task| task.is_wanted() && !state.is_task_lost(task));
    let empty = service.replicas().saturating_sub(filled.count() as u32);
    for placed in 0..empty + more {
        let node = placement::place(state, &free, service, None).or_else(|why| {
            let claim = Claim { leaving: &leaving, ..Claim::of(service) };
            let found = preemption::find(state, &free, claim, None).ok_or_else(|| why.to_string())?;
            leaving.extend(found.victims.iter().map(|task| task.id));
            Ok(found.node)
        });
        match node {
            Ok(node) => free.place(node, service),
            Err(_) if placed > empty => return Ok(placed - empty),
            Err(why) => return Err(why),
        }
    }
    Ok(more)
}
