//! Queries on standby copies that a follower keeps in sync.

use proto_model::compat::versions::SYNC_STANDBY;
use proto_model::id::NodeId;
use proto_model::node::FEATURE_SYNC;
use proto_model::replication::SyncReport;
use std::sync::Arc;

use super::State;
use crate::model::sync::{Follower, SyncPhase};
use crate::model::{Task, Volume};

impl State {
    /// Whether the volume is to have a follower.
    pub fn wants_sync(&self, volume: &Volume) -> bool {
        self.copy_policy(volume).is_some_and(|policy| policy.sync().is_some())
            && self.version >= SYNC_STANDBY
            && self.policy(&volume.key.project).protects_data
    }

    /// Whether the volume's standby copy has every commit that its database has acknowledged.
    pub fn is_in_sync(&self, volume: &Volume) -> bool {
        volume.sync_phase() == SyncPhase::InSync && !self.is_on_hold() && self.why_follower_is_useless(volume).is_none()
    }

    /// What keeps the volume's follower from ever being in sync, whatever the record says.
    pub fn why_follower_is_useless(&self, volume: &Volume) -> Option<&'static str> {
        let follower = volume.follower()?;
        let is_copied = volume.sync_phase() > SyncPhase::Copying;
        let has_copy = volume.standby.present_mirror().is_some_and(|mirror| mirror.node == follower.node);
        let is_too_old = |id: &NodeId| self.node(*id).is_some_and(|node| !node.info.features.contains(FEATURE_SYNC));
        Some(match () {
            () if !self.wants_sync(volume) => "the Compose file no longer sets `standby.sync`",
            () if volume.is_reverted => "the volume may have older data than it had",
            () if follower.content != volume.content => "the volume's data was replaced",
            () if self.node(follower.node).is_none() => "the follower's node was removed",
            () if [volume.key.node, follower.node].iter().any(is_too_old) => "an agent is too old for `standby.sync`",
            () if is_copied && !has_copy => "the follower's node no longer has the copy",
            () if is_copied && volume.standby.is_used_up => "a promotion was begun, and has not finished",
            () => return None,
        })
    }

    pub fn is_follower(&self, task: &Task) -> bool {
        self.service(&task.service).is_some_and(|service| service.is_follower())
    }

    pub fn follower_task(&self, volume: &Volume) -> Option<&Arc<Task>> {
        self.task(volume.follower()?.task?)
    }

    /// The volume whose copy the task keeps. A follower without one is stopped.
    pub fn followed_by<'a>(&'a self, task: &'a Task) -> Option<(&'a Arc<Volume>, &'a Follower)> {
        let mut live = self.volumes_in(&task.service.project).filter(|volume| volume.is_live());
        live.find_map(|volume| Some((volume, volume.follower().filter(|follower| follower.task == Some(task.id))?)))
    }

    /// What the task's node has last said of it, if that answers this round.
    pub fn sync_report(&self, task: &Task, round: u64) -> Option<&SyncReport> {
        self.node(task.node)?.conditions.sync.get(&task.id).filter(|report| report.round == round)
    }
}
