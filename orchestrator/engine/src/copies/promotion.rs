//! Whether a standby copy can take the place of a lost volume, and whether that needs an operator.

use proto_model::command;
use proto_model::revision::Time;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::group::Group;
use crate::liveness::failover::lease_end;
use crate::model::copies::{CopyKind, Mirror};
use crate::model::sync::SyncPhase;
use crate::model::{Brake, Reachability, Service, Volume};
use crate::placement::arrivals::Arrivals;
use crate::placement::holders::Reader;
use crate::state::State;
use crate::words::span;

const RETRY_MS: u64 = 5_000;
const NOT_IN_SYNC: &str = "the standby copy was not in sync, so it may lack commits";
pub const OUTDATED: &str = "the standby copy is from before the volume's data was replaced";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promotion {
    /// All volumes of the mirror.
    pub group: Group,
    pub mirror: Mirror,
}

pub fn of(state: &State, volume: &Volume) -> Result<Promotion, String> {
    as_told_to(state, volume, Reader::OfProject)
}

pub fn as_told_to(state: &State, volume: &Volume, reader: Reader) -> Result<Promotion, String> {
    let title = volume.key.title();
    let mirror = volume.standby.mirror().filter(|mirror| state.node(mirror.node).is_some());
    let mirror = mirror.ok_or_else(|| format!("volume {title} has no standby copy"))?;
    let members = state.volumes_in(&volume.key.project).filter(|v| v.is_live() && v.standby.mirror() == Some(mirror));
    let group = Group::of(members.map(|v| &**v)).ok_or_else(|| format!("volume {title} has been abandoned"))?;
    let host = state.node_name(mirror.node);
    if group.volumes().iter().any(|volume| volume.standby.is_missing) {
        return Err(format!("{host} no longer has the standby copy of {title}"));
    }
    group.check_stoppable(state)?;
    if !group.volumes().iter().any(|volume| state.is_volume_lost(volume)) {
        return Err(format!(
            "volume {title} is not lost; use `{}` to move it without losing data",
            command!("ctl volume move {} --to {}", title, host)
        ));
    } else if !state.is_node_up(mirror.node) {
        return Err(format!("the standby copy of {title} is on {host}, which cannot be reached"));
    }
    group
        .can_follow(state, mirror.node, reader)
        .map_err(|why| format!("the standby copy cannot be promoted, because {why}"))?;
    Ok(Promotion { group, mirror: mirror.clone() })
}

/// From when on it happens by itself, or why it does not.
pub fn automatic_at(state: &State, Promotion { group, .. }: &Promotion) -> Result<Time, String> {
    if group.is_outdated(CopyKind::Standby) {
        return Err(OUTDATED.to_owned());
    }
    if group.volumes().iter().any(|volume| state.wants_sync(volume)) {
        let is_whole = state.is_in_sync(group.first()) || group.first().sync_phase() == SyncPhase::Promoting;
        return is_whole.then(|| state.clock()).ok_or_else(|| NOT_IN_SYNC.to_owned());
    }
    let node = state.node(group.node()).ok_or("its node was removed")?;
    let Reachability::Down { since, since_wall } = node.reachability else { return Err("its node is up".to_owned()) };
    let writes = |s: &&Arc<Service>| {
        s.spec.job.is_none() && state.needs(s).iter().any(|need| need.writes && group.contains(&need.name))
    };
    let writers = Vec::from_iter(group.services(state).filter(writes));
    let tasks = writers.iter().flat_map(|service| state.tasks_of(&service.key));
    let tasks = Vec::from_iter(tasks.filter(|task| task.node == group.node() && !task.is_complete()));
    // A sleeping service has no task to fence. It waits as long as one would, in case the node is only restarting.
    let sleepers = writers.iter().filter(|service| service.spec.can_sleep());
    let patience_ms = sleepers.filter_map(|service| service.spec.failover.lease_ms()).max();
    if let Some(task) = tasks.iter().find(|task| task.lease_ms.is_none()) {
        return Err(format!("{} does not have `on_lost: fence`", task.service));
    } else if tasks.is_empty() && patience_ms.is_none() || !writers.iter().any(|service| service.is_active()) {
        return Err("no service with `on_lost: fence` was using the volume".to_owned());
    } else if state.is_node_expected(group.node()) {
        return Err(format!("{} was shut down cleanly, and is expected to return", node.info.hostname));
    } else if node.brake == Brake::On {
        return Err("most nodes stopped responding at the same time".to_owned());
    } else if state.recovery().is_some_and(|recovery| recovery.holds(group.node())) {
        return Err("the cluster was restored".to_owned());
    } else if let Some(what) = group.left_behind(state) {
        return Err(format!("{what}, which has no standby copy"));
    }
    for volume in group.volumes() {
        let policy = state
            .copy_policy(volume)
            .and_then(|policy| policy.standby)
            .ok_or("the Compose file no longer sets `standby`")?;
        // The fence has stopped the writes soon after the loss, so waiting does not make the copy worse.
        let age_ms = volume.standby.last_good.as_ref().map_or(u64::MAX, |copy| copy.age_ms(since, since_wall));
        if age_ms > policy.max_age_ms() {
            return Err(format!(
                "the standby copy was {} old when the node was lost, and `max_age` is {}",
                span(age_ms),
                span(policy.max_age_ms())
            ));
        }
    }
    Ok(tasks.iter().filter_map(|task| lease_end(state, task)).max().unwrap_or(since.after_ms(patience_ms.unwrap_or(0))))
}

pub(super) fn due(state: &State, now: Time) -> impl Iterator<Item = Promotion> {
    let is_candidate = move |volume: &&Arc<Volume>| {
        let may_retry = volume.standby.failure.as_ref().is_none_or(|failure| now.since_ms(failure.at) >= RETRY_MS);
        // `sync` promotes followers.
        volume.standby.last_good.is_some()
            && volume.sync.is_none()
            && !state.is_node_up(volume.key.node)
            && volume.locked_until.is_none()
            && may_retry
    };
    let possible = state
        .volumes()
        .filter(is_candidate)
        .filter_map(|volume| of(state, volume).ok().filter(|found| found.group.first().key == volume.key));
    let mut due = Vec::from_iter(possible.filter(move |found| automatic_at(state, found).is_ok_and(|at| at <= now)));
    due.sort_by_cached_key(|found| Reverse(state.rank(found.group.project())));
    // Each fits alone, and the first on a node goes ahead. The others do if they fit beside it.
    let mut arrivals = BTreeMap::new();
    due.into_iter().filter(move |Promotion { group, mirror }| {
        let is_first = !arrivals.contains_key(&mirror.node);
        let there = arrivals.entry(mirror.node).or_insert_with(|| Arrivals::before(state, group.first(), mirror.node));
        group.volumes().iter().all(|volume| there.add(state, volume, Reader::OfProject).is_ok()) || is_first
    })
}
