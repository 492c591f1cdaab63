//! The first cause that is named is the injected one, no hint advises undoing an innocent release, and an outage of
//! the database is one alert.

use orchestrator::engine::model::{Fault as Interruption, HostFault, Service};
use orchestrator::engine::outages::sibling;
use orchestrator::explain::alerts::{Conditions, Moment, conditions};
use orchestrator::explain::causes::{self, Cause, Kind};
use orchestrator::explain::{self, Next, incidents};
use proto::states::AlertKind;
use std::collections::{BTreeMap, BTreeSet};

use super::case::{DATABASE_HOST, FAULT_AT_S};
use super::{CauseWorld, Fault, key};
use crate::sim::params::Trouble;

const UNDO: &str = "ctl rollout undo";

/// What a cause comes down to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Blame {
    DatabaseHost(HostFault),
    OtherHost,
    DatabaseFailing,
    DatabaseStopped,
    Placement,
    Release,
    Other,
}

#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The revision of State at the last check.
    checked: u64,
    is_named: bool,
    is_undo_advised: bool,
    /// Since when each condition has lasted.
    pending: BTreeMap<String, u64>,
    /// The conditions that have outlasted their delay.
    alerts: BTreeSet<String>,
}

/// The cause that must be named, for a fault that lasts and makes requests fail.
fn expected(fault: Fault) -> Option<Blame> {
    Some(match fault {
        Fault::Of(Trouble::Cut | Trouble::Suspend) => Blame::DatabaseHost(HostFault::Down),
        Fault::Of(Trouble::EngineAway) => Blame::DatabaseHost(HostFault::Engine),
        Fault::Of(Trouble::CrashLoop | Trouble::ProbeFails | Trouble::ProbeHangs) => Blame::DatabaseFailing,
        Fault::Of(_) => return None,
        Fault::DatabaseStopped => Blame::DatabaseStopped,
        Fault::ReleaseFailsRequests | Fault::ReleaseCrashes => Blame::Release,
    })
}

/// Every fault that is not listed here must go without any cause being named.
fn may_name(fault: Fault, blame: Blame) -> bool {
    let is_lost_host = matches!(blame, Blame::DatabaseHost(HostFault::Down) | Blame::OtherHost);
    match fault {
        Fault::Of(Trouble::ContainerDies | Trouble::ContainerRemoved) => blame == Blame::DatabaseFailing,
        // The servers cannot tell a silent agent from a lost host.
        Fault::Of(Trouble::AgentCrash | Trouble::MemoryLost | Trouble::Lost | Trouble::Late) => is_lost_host,
        Fault::Of(Trouble::Relabel) => is_lost_host || blame == Blame::Placement,
        _ => expected(fault) == Some(blame),
    }
}

impl CauseWorld {
    pub(super) fn check(&mut self, second: u64) -> Result<(), String> {
        if self.case.later_stop_at_s.is_some_and(|at| second >= at) {
            let web = self.world.state.service(&key("web")).ok_or("deployed: the project was refused")?;
            let causes = causes::of_rollout(&self.world.state, web, self.world.cluster_now());
            return causes::blamed_release(&causes)
                .map(drop)
                .ok_or(format!("guilty_release: its update has {causes:?}"));
        }
        // Explaining is slow, and while no request fails, only a change of State can bring a cause.
        let revision = self.world.state.revision().0;
        if std::mem::replace(&mut self.findings.checked, revision) == revision && expected(self.case.fault).is_none() {
            return Ok(());
        }
        let moment = Moment { now: self.world.cluster_now(), wall: self.world.wall(None), ..Moment::default() };
        let (state, fault) = (self.world.state.clone(), self.case.fault);
        let (found, is_guilty) = (conditions(&state, &moment), expected(fault) == Some(Blame::Release));
        let mut texts = Vec::from_iter(found.values().map(|one| format!("{}; {}", one.alert.cause, one.alert.next)));
        let db = key("db");
        let lacks_database = !state.tasks_of(&db).any(|task| task.is_satisfied() && !state.is_task_lost(task));
        for service in state.services() {
            let causes = causes::rank(&state, service, moment.now);
            let mut told = explain::why(&state, &service.key, None, moment.wall).unwrap_or_default();
            let regressed = |release| self.observer.1.errors_during(&state, &service.key.project, release, moment.now);
            incidents::add_regression_warning(&mut told, &state, &service.key, moment.wall, |n| regressed(n).regressed);
            let text = format!("{}; {}; {}", told.cause, told.next, told.detail.join("; "));
            if let Some(blame) = self.blame(service, &causes) {
                // Afterwards, the database restarts and the worker waits for its next try.
                let is_over = expected(fault).is_some() && second >= self.case.ends_at_s() && !is_guilty;
                let is_right = if is_over { blame != Blame::Release } else { may_name(fault, blame) };
                if !is_right || second < FAULT_AT_S {
                    return Err(format!("first_cause: {} has {causes:?}, and why says: {text}", service.key));
                }
                self.findings.is_named |= service.key == key("web") && expected(fault) == Some(blame);
            }
            let has_outage = causes.first().and_then(Cause::outage).is_some();
            if has_outage && causes::present_incident(&state, service).is_some() && !text.contains("`db`") {
                return Err(format!("same_words: {} has {causes:?}, and why says: {text}", service.key));
            }
            if lacks_database && service.spec.depends_on.contains_key(&db.service) && told.next == Next::Nothing {
                return Err(format!("lost_dependency: {} is said to be in the desired state: {text}", service.key));
            }
            texts.push(text);
        }
        match texts.iter().find(|text| text.contains(UNDO)) {
            Some(text) if !is_guilty => return Err(format!("innocent_release: {text}")),
            hint => self.findings.is_undo_advised |= hint.is_some(),
        }
        self.time_alerts(&found);
        Ok(())
    }

    pub(super) fn check_end(&self) -> Result<(), String> {
        let (state, findings) = (&self.world.state, &self.findings);
        let web = state.service(&key("web")).ok_or("deployed: the project was refused")?;
        let Some(expected) = expected(self.case.fault) else { return Ok(()) };
        let is_unnoticed = self.case.is_cut_short() && !state.alerts().incidents.contains_key(&web.key);
        if !findings.is_named && !is_unnoticed {
            return Err(format!("first_cause: {expected:?} was never named for the site"));
        }
        let stored = state.alerts().incidents.get(&web.key).filter(|_| self.case.later_stop_at_s.is_none());
        for incident in stored.into_iter().flatten() {
            if self.blame(web, &causes::of_incident(state, web, incident, state.clock())) != Some(expected) {
                return Err(format!("first_cause: the stored incident is {incident:?}"));
            }
        }
        let is_rolled_back = web.rollout.as_ref().is_some_and(|rollout| rollout.back.is_some());
        if expected == Blame::Release && !findings.is_undo_advised && !is_rolled_back {
            return Err("guilty_release: it was not rolled back, and no hint advised that".to_owned());
        }
        // A stopped service has no alert, and only `depends_on` links the site's alert to the database's.
        let is_one = matches!(expected, Blame::DatabaseHost(_) | Blame::DatabaseFailing) && self.case.is_declared;
        if is_one && findings.alerts.len() != 1 {
            return Err(format!("one_alert: these would be sent: {:?}", findings.alerts));
        }
        Ok(())
    }

    /// An update that the outage has stopped needs a person afterwards, and so has an alert of its own.
    fn time_alerts(&mut self, found: &Conditions) {
        let (findings, now) = (&mut self.findings, self.world.now);
        findings.pending.retain(|key, _| found.contains_key(key));
        for (key, condition) in found {
            let since = *findings.pending.entry(key.clone()).or_insert(now);
            let is_of_update = matches!(condition.alert.kind, AlertKind::RolledBack | AlertKind::RolloutStuck);
            if now - since >= condition.delay_ms && !is_of_update && findings.alerts.insert(key.clone()) {
                self.world.trace.say(now, format_args!("an alert is due: {:?}", condition.alert));
            }
        }
    }

    /// Waiting for a service that is well is no cause.
    fn blame(&self, service: &Service, causes: &[Cause]) -> Option<Blame> {
        let (state, database_host) = (&self.world.state, &self.world.agents[DATABASE_HOST].info.hostname);
        let of_host =
            |name: &str, fault| if name == database_host { Blame::DatabaseHost(fault) } else { Blame::OtherHost };
        let of_service = |name: &str, blame| if name == "db" { blame } else { Blame::Other };
        causes.iter().find_map(|cause| {
            Some(match &cause.kind {
                Kind::Awaited(name) => {
                    let awaited = sibling(state, service, name)?;
                    self.blame(awaited, &causes::rank(state, awaited, self.world.cluster_now()))?
                }
                Kind::Host(node, fault) => of_host(&state.node_name(*node), *fault),
                Kind::Outage(outage) => match &outage.fault {
                    Interruption::Host { fault, name } => of_host(name, *fault),
                    Interruption::Stopped => of_service(outage.service.as_str(), Blame::DatabaseStopped),
                    Interruption::Failing => of_service(outage.service.as_str(), Blame::DatabaseFailing),
                },
                Kind::Tasks => of_service(service.key.service.as_str(), Blame::DatabaseFailing),
                Kind::Placement => Blame::Placement,
                Kind::Release(_) => Blame::Release,
                Kind::Disk(_) => Blame::Other,
                Kind::LostCall(_) => Blame::Other,
                Kind::Dependency(_) | Kind::Call(_) => return None,
            })
        })
    }
}
