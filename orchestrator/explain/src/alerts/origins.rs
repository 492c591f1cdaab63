//! Makes one alert of an outage with one cause: a service's condition becomes a line of the condition of the host or
//! service that its ranking of causes leads to.

use proto_model::id::ServiceKey;
use proto_model::states::AlertKind::{CrashLoop, NoReadyTask, ReplicasMissing, RequestsFailing, RolloutStuck};
use std::collections::BTreeMap;

use super::{Condition, Conditions, Moment, OUTAGE_MS, PATIENT_MS, hosts, paths_key};
use crate::causes::{self, Cause, Kind};
use orchestrator_engine::model::alert::service_alert_key;
use orchestrator_engine::model::{Fault, Outage, Service};
use orchestrator_engine::outages::is_down;
use orchestrator_engine::state::State;

/// Longer than an incident usually stays open, or a task waits for its restart, after the cause has gone.
const RECOVERY_MS: u64 = 120_000;

#[derive(Debug)]
pub(super) struct Troubled<'a> {
    pub service: &'a Service,
    pub condition: Condition,
    pub causes: Vec<Cause>,
}

type AllTroubled<'a> = BTreeMap<&'a ServiceKey, Troubled<'a>>;

/// Where a cause leads.
enum Link<'a> {
    /// To the condition with this key, and whether the host is shutting down.
    Host(String, bool),
    Service(&'a Troubled<'a>),
}

struct Search<'a> {
    state: &'a State,
    moment: &'a Moment,
    troubled: &'a AllTroubled<'a>,
    of_hosts: &'a Conditions,
}

/// `found` has the conditions of the hosts.
pub(super) fn combine(state: &State, moment: &Moment, troubled: &AllTroubled<'_>, found: &mut Conditions) {
    let search = Search { state, moment, troubled, of_hosts: found };
    let (mut own, mut effects) = (Vec::new(), Vec::new());
    for one in troubled.values() {
        let mut condition = one.condition.clone();
        let Some((first, origin, keeps_delay)) = search.origin(one) else {
            condition.delay_ms = condition.delay_ms.max(search.time_to_recover(one));
            own.push((one.key(state), condition));
            continue;
        };
        if first.outage().is_some() {
            condition.delay_ms = condition.delay_ms.max(OUTAGE_MS);
        }
        // A planned wait does not delay the news that a running service fails.
        effects.push((origin, &one.service.key.project, condition, keeps_delay && first.outage().is_none()));
    }
    found.extend(own);
    for (origin, project, effect, keeps_delay) in effects {
        if let Some(cause) = found.get_mut(&origin) {
            cause.absorb(project, &effect);
            cause.is_expected &= effect.delay_ms >= PATIENT_MS;
            cause.delay_ms = if keeps_delay { cause.delay_ms } else { cause.delay_ms.min(effect.delay_ms) };
        }
    }
}

impl<'a> Search<'a> {
    /// The service's cause, the key of the condition at the end of the chain, and whether that one's delay stands.
    /// `None` if the service has its own alert, as it also has if the chain runs in a circle.
    fn origin(&self, one: &'a Troubled<'a>) -> Option<(&'a Cause, String, bool)> {
        let (first, mut link) = self.link(one)?;
        for _ in 0..self.troubled.len() {
            match link {
                Link::Host(key, is_planned) => return Some((first, key, is_planned)),
                Link::Service(other) => match self.link(other) {
                    Some((_, further)) => link = further,
                    None => return Some((first, other.key(self.state), true)),
                },
            }
        }
        None
    }

    /// The first of the service's causes that has a condition of its own.
    fn link(&self, one: &'a Troubled<'a>) -> Option<(&'a Cause, Link<'a>)> {
        let is_short = matches!(one.condition.alert.kind, NoReadyTask | ReplicasMissing);
        let of_host = |node, key: fn(&str) -> String| {
            let node = self.state.node(node).filter(|_| is_short)?;
            Some(Link::Host(key(&node.info.hostname), node.is_shutting_down()))
        };
        one.causes.iter().filter(|cause| cause.explains_alert()).find_map(|cause| {
            let link = match &cause.kind {
                Kind::Awaited(name) => {
                    let key = ServiceKey { project: one.service.key.project.clone(), service: name.clone() };
                    Link::Service(self.troubled.get(&key)?)
                }
                Kind::Host(node, _) => of_host(*node, hosts::key)?,
                Kind::Disk(node) => of_host(*node, hosts::disk_key)?,
                Kind::Outage(outage) if is_short || one.is_failing() => self.of_outage(one.service, outage)?,
                Kind::Outage(_) | Kind::Placement | Kind::Release(_) | Kind::Tasks | Kind::Dependency(_) => {
                    return None;
                }
                Kind::Call(_) | Kind::LostCall(_) => return None,
            };
            Some((cause, link))
        })
    }

    /// `None` once the outage is over.
    fn of_outage(&self, service: &Service, outage: &Outage) -> Option<Link<'a>> {
        let key = ServiceKey { project: service.key.project.clone(), service: outage.service.clone() };
        self.state.service(&key).filter(|other| key != service.key && is_down(self.state, other, self.moment.now))?;
        match &outage.fault {
            Fault::Host { name, .. } => {
                Some(hosts::key(name)).filter(|key| self.of_hosts.contains_key(key)).map(|key| Link::Host(key, false))
            }
            Fault::Stopped | Fault::Failing => self.troubled.get(&key).map(Link::Service),
        }
    }

    /// The effects of an outage outlast it. They get an alert of their own only if they do not end by themselves.
    fn time_to_recover(&self, one: &Troubled<'_>) -> u64 {
        let outage = one.causes.first().filter(|cause| cause.explains_alert()).and_then(Cause::outage);
        let outage =
            outage.filter(|outage| outage.fault != Fault::Stopped && outage.service != one.service.key.service);
        match (outage, one.condition.alert.kind) {
            (Some(outage), RequestsFailing) if outage.is_ongoing => RECOVERY_MS,
            (Some(_), NoReadyTask) => RECOVERY_MS,
            (Some(_), CrashLoop) => PATIENT_MS,
            _ => 0,
        }
    }
}

impl Troubled<'_> {
    fn key(&self, state: &State) -> String {
        let incident = causes::present_incident(state, self.service);
        match incident.is_some_and(|open| open.latest.is_of_paths) && self.condition.alert.kind == RequestsFailing {
            true => paths_key(&self.service.key.to_string()),
            false => service_alert_key(&self.service.key),
        }
    }

    /// Whether its condition is one that another service's outage can bring about.
    fn is_failing(&self) -> bool {
        matches!(self.condition.alert.kind, RequestsFailing | CrashLoop | RolloutStuck)
    }
}
