//! Sets a node's room aside for the services whose data comes to it, and which have no task there yet.
//!
//! Without that, two standby copies could be promoted on a host that can run only one of their services.

use proto_model::id::{NodeId, ServiceKey};
use proto_model::spec::Reservations;
use std::collections::BTreeSet;

use super::FreeCapacity;
use super::filter::{Refusal, TaskRequirements};
use super::holders::{self, Reader};
use super::preemption::{Claim, fit, lacking};
use crate::model::{Service, Tie, Volume};
use crate::state::State;

#[derive(Debug)]
pub struct Arrivals {
    node: NodeId,
    free: FreeCapacity,
    counted: BTreeSet<ServiceKey>,
}

impl Arrivals {
    /// What comes to the node before `volume`: data that is there already, and standby copies that are being promoted.
    /// Services of a lower rank are left out, since they get their room later.
    pub fn before(state: &State, volume: &Volume, node: NodeId) -> Arrivals {
        let mut arrivals = Arrivals { node, free: FreeCapacity::of(state), counted: BTreeSet::new() };
        // The volume's follower has kept the room for it.
        let follower = state.follower_task(volume).filter(|task| task.node == node && task.is_wanted());
        follower.into_iter().for_each(|task| arrivals.free.release(task));
        if users(state, volume).next().is_none() {
            return arrivals;
        }
        let is_promoted = |other: &Volume| {
            other.locked_until.is_some()
                && state.is_volume_lost(other)
                && other.standby.mirror().is_some_and(|mirror| mirror.node == node)
        };
        let coming = state.volumes().filter(|other| other.is_live() && (other.key.node == node || is_promoted(other)));
        let rank = state.rank(&volume.key.project);
        for other in coming.filter(|other| state.rank(&other.key.project) >= rank) {
            let waiting = users(state, other).filter(|service| waits_for(state, service, other));
            for service in waiting.filter(|service| !service.mounts(&volume.docker_name)) {
                // One that can never fit holds nobody back.
                _ = arrivals.add_service(state, service, Reader::OfProject);
            }
        }
        arrivals
    }

    /// Takes the room for the services of a volume, or says why one of them has none.
    pub fn add(&mut self, state: &State, volume: &Volume, reader: Reader) -> Result<(), String> {
        users(state, volume).try_for_each(|service| self.add_service(state, service, reader))
    }

    pub(super) fn free(&self) -> &FreeCapacity {
        &self.free
    }

    fn add_service(&mut self, state: &State, service: &Service, reader: Reader) -> Result<(), String> {
        let is_there = state.tasks_of(&service.key).any(|task| task.node == self.node && task.is_wanted());
        let Some(node) = state.node(self.node).filter(|_| !is_there && !self.counted.contains(&service.key)) else {
            return Ok(());
        };
        let wanted = TaskRequirements::on(state, service, self.node);
        let verdict = fit(state, &self.free, Claim::of(service), &wanted, node).verdict;
        if let (Some(_), Err(refusal)) = (lacking(&verdict), &verdict) {
            let why = holders::describe(state, service, self.node, &self.free, refusal, reader);
            return Err(format!("{} could not run on {}: {why}", service.key, node.info.hostname));
        }
        // One that the node refuses for another reason than its data takes no room there.
        if matches!(verdict, Ok(()) | Err(Refusal::Data(_))) {
            self.free.place(self.node, service);
            self.counted.insert(service.key.clone());
        }
        Ok(())
    }
}

/// The services that would run on the volume at once, and need room for that.
fn users<'a>(state: &'a State, volume: &'a Volume) -> impl Iterator<Item = &'a Service> {
    let runs = |s: &&Service| s.is_active() && !s.is_global() && s.replicas() > 0 && s.spec.job.is_none();
    let services = state.services_of(&volume.key.project).map(|service| &**service);
    services
        .filter(|s| s.spec.reservations != Reservations::default())
        .filter(runs)
        .filter(|s| s.mounts(&volume.docker_name))
}

/// Whether the service runs nowhere, and can run only where the volume is. One that still waits for a dependency may
/// never start.
fn waits_for(state: &State, service: &Service, volume: &Volume) -> bool {
    service.unmet_dependencies().next().is_none()
        && !state.tasks_of(&service.key).any(|task| task.is_wanted() && !state.is_task_lost(task))
        && state.needs(service).iter().any(|need| need.tie == Tie::Node && need.name == volume.docker_name)
}
