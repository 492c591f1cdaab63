//! Creates the follower of a database: a one-off service, which gives it an address, networks, secrets and logs.

use proto_model::id::{ServiceKey, ServiceName, Slot, TaskId};
use proto_model::spec::{RestartPolicy, ServiceSpec};
use std::sync::Arc;

use super::{one_off, plan};
use crate::admission::pools;
use crate::copies::sync;
use crate::model::{RunOptions, Service, Volume};
use crate::quota;
use crate::reason::Reason;
use crate::state::State;

/// Leaves room for `-follower-N` in a service's name.
const STEM_CHARS: usize = 40;

/// It reserves as much as the database, which keeps the room for a promotion. A refusal changes nothing.
pub(super) fn create(state: &mut State, volume: &Volume) -> Result<TaskId, String> {
    let parts = || {
        let primary = sync::primary_task(state, volume)?;
        let original = Service { volumes: primary.volumes.clone(), ..(**state.service(&primary.service)?).clone() };
        Some((original, sync::follower_spec(state, volume, primary)?, volume.follower()?.node))
    };
    let (mut original, container, node) = parts().ok_or("the database is not running")?;
    if let Some(problem) = quota::admit_one_off(state, &original).or_else(|| pools::admit_one_off(state, &original)) {
        return Err(problem.message);
    }
    original.volumes.retain(|key, _| container.mounts.iter().any(|mount| mount.volume() == Some(key)));
    let spec = ServiceSpec {
        container: Arc::new(container),
        restart: RestartPolicy::Always,
        discovery: Default::default(),
        ..one_off::spec(&original.spec, &RunOptions::default())
    };
    let key = free_name(state, &original.key).ok_or("no name is left for it")?;
    let (mut after, task) = (state.clone(), state.next_task());
    one_off::create(&mut after, key.clone(), &original, spec, 0);
    plan::create_task(&mut after, &key, Slot(1), node, None, &Reason::SlotEmpty)?;
    *state = after;
    Ok(task)
}

/// An earlier follower keeps its name until its node has confirmed its stop.
fn free_name(state: &State, of: &ServiceKey) -> Option<ServiceKey> {
    let stem = format!("{:.STEM_CHARS$}-follower", of.service.as_str());
    let names = [stem.clone()].into_iter().chain((2..=u16::MAX).map(|number| format!("{stem}-{number}")));
    let names = names.map_while(|name| name.parse::<ServiceName>().ok());
    let mut keys = names.map(|service| ServiceKey { project: of.project.clone(), service });
    keys.find(|key| !one_off::is_name_taken(state, key))
}
