//! The one ranking of the causes of a service's trouble. `ctl why`, alerts and incidents all follow it, and the console
//! shows their text.
//!
//! `tasks`, `requests`, `calls` and `dependencies` find causes, in any order. `Kind::rank` orders them, and `words`
//! describes them. A new kind of cause needs a variant, a rank, and a function that finds it.
//!
//! # Guarantees
//! An undo is advised only if `blamed_release` names the release: it comes first, and is more than a coincidence.

mod calls;
mod dependencies;
mod requests;
mod tasks;
pub(crate) mod words;

use proto_model::id::{NodeId, ServiceName};
use proto_model::revision::Time;

use super::crashes;
use orchestrator_engine::model::calls::FailingCall;
use orchestrator_engine::model::{HostFault, Outage, Service};
use orchestrator_engine::state::State;

pub use requests::{of_incident, of_rising_errors, present_incident};
pub(crate) use tasks::{behind_rollback, is_rollback_history, reported_fault};
pub use tasks::{of_rollout, of_tasks};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cause {
    pub kind: Kind,
    pub evidence: Evidence,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// Its new tasks wait for this service.
    Awaited(ServiceName),
    /// All its missing replicas are on failed hosts, such as this one, or can only run there.
    Host(NodeId, HostFault),
    /// The same for a full disk.
    Disk(NodeId),
    /// No node can take a replica.
    Placement,
    /// A service was down when the trouble began.
    Outage(Outage),
    /// A destination outside the project stopped answering when the trouble began.
    LostCall(FailingCall),
    Release(u64),
    Call(FailingCall),
    /// Its own tasks fail.
    Tasks,
    /// A service that it calls, or has in its `depends_on`, is down now. This alone does not show that it suffers.
    Dependency(ServiceName),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    /// State shows the link itself.
    Observed,
    /// The time fits, and so does a known link: a dependency, or an update that nothing else competes with.
    Likely,
    /// Only the time fits.
    Coincidence,
}

/// The causes of a service's present trouble, with the likeliest first. It is empty if the service and its
/// dependencies are well.
pub fn rank(state: &State, service: &Service, now: Time) -> Vec<Cause> {
    let of_tasks = of_tasks(state, service, now);
    let is_explained = has_failing_tasks(&of_tasks) && of_tasks.first().and_then(Cause::outage).is_some();
    let incident = present_incident(state, service).filter(|_| !is_explained);
    let mut causes = match incident.filter(|_| crashes::loops(state, service, now).next().is_none()) {
        Some(incident) => of_incident(state, service, incident, now),
        None => of_tasks,
    };
    causes.extend(dependencies::down(state, service, now));
    calls::add(state, service, incident, &mut causes, now);
    causes
}

pub(crate) fn has_failing_tasks(causes: &[Cause]) -> bool {
    causes.iter().any(|cause| cause.kind == Kind::Tasks)
}

/// ``when its dependency `db` lost its host n1``, if an outage is the first cause of a failed update or of failing tasks.
pub fn failed_during(state: &State, service: &Service) -> Option<String> {
    let mut causes = of_rollout(state, service, state.clock());
    // A finished rollback says nothing about a later failure, and every snapshot asks this about every service.
    if (causes.is_empty() || !service.is_updating()) && state.tasks_of(&service.key).any(|task| task.has_failed()) {
        causes = of_tasks(state, service, state.clock());
    }
    words::when(causes.first()?)
}

/// The release that an operator may be advised to undo.
pub fn blamed_release(causes: &[Cause]) -> Option<u64> {
    match causes.first()? {
        Cause { kind: Kind::Release(number), evidence: Evidence::Observed | Evidence::Likely } => Some(*number),
        _ => None,
    }
}

impl Kind {
    /// An outage comes before a release, since a release cannot take a host or an unchanged service down. Failing
    /// tasks come last, since every other cause can make them fail.
    fn rank(&self) -> u8 {
        match self {
            Kind::Awaited(_) => 0,
            Kind::Host(..) | Kind::Disk(_) => 1,
            Kind::Placement => 2,
            Kind::Outage(_) => 3,
            Kind::LostCall(_) => 4,
            Kind::Release(_) => 5,
            Kind::Call(_) => 6,
            Kind::Tasks => 7,
            Kind::Dependency(_) => 8,
        }
    }
}

impl Cause {
    fn observed(kind: Kind) -> Cause {
        Cause { kind, evidence: Evidence::Observed }
    }

    fn of_outage(outage: Outage) -> Cause {
        let evidence = if outage.is_dependency { Evidence::Likely } else { Evidence::Coincidence };
        Cause { kind: Kind::Outage(outage), evidence }
    }

    pub fn outage(&self) -> Option<&Outage> {
        match &self.kind {
            Kind::Outage(outage) => Some(outage),
            _ => None,
        }
    }

    /// Whether the trouble belongs in the alert of this cause. That one may be silenced or known already, so a
    /// coincidence must not hide a trouble in it.
    pub(crate) fn explains_alert(&self) -> bool {
        self.evidence < Evidence::Coincidence
    }
}

/// The causes of a trouble that began during or after a release, if there was one.
fn with_release(outages: Vec<Outage>, release: Option<u64>, is_prompt: bool) -> Vec<Cause> {
    let evidence = if is_prompt && outages.is_empty() { Evidence::Likely } else { Evidence::Coincidence };
    let release = release.map(|number| Cause { kind: Kind::Release(number), evidence });
    ranked(outages.into_iter().map(Cause::of_outage).chain(release))
}

/// Causes of one rank keep their order.
fn ranked(causes: impl Iterator<Item = Cause>) -> Vec<Cause> {
    let mut all = Vec::from_iter(causes);
    all.sort_by_key(|cause| cause.kind.rank());
    all
}
