//! Queries on the deleted volumes that are still kept.

use proto_model::compat::versions::DELETED_VOLUMES;
use proto_model::id::NodeId;
use proto_model::node::{FEATURE_DELETES_AT_ONCE, FEATURE_SET_ASIDE};
use proto_model::revision::{Time, Wall};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::State;
use crate::model::Volume;
use crate::model::deleted::{DeletedVolume, KEEP_DELETED_DEFAULT_MS};

impl State {
    pub fn deleted_volumes(&self) -> impl Iterator<Item = &Arc<DeletedVolume>> {
        self.deleted_volumes.values()
    }

    pub fn deleted_volume(&self, node: NodeId, kept_as: &str) -> Option<&Arc<DeletedVolume>> {
        self.deleted_volumes.get(&(kept_as.to_owned(), node))
    }

    /// Whether a volume of this name holds deleted data on any node.
    pub fn is_name_of_deleted(&self, name: &str) -> bool {
        let next = self.deleted_volumes.range((name.to_owned(), NodeId(0))..).next();
        next.is_some_and(|((kept_as, _), _)| kept_as == name)
    }

    /// `None` before this State version.
    pub fn keep_deleted_ms(&self) -> Option<u64> {
        (self.version >= DELETED_VOLUMES).then(|| self.settings.keep_deleted_ms.unwrap_or(KEEP_DELETED_DEFAULT_MS))
    }

    pub fn keeps_deleted_on(&self, node: NodeId) -> bool {
        let has = |feature: &str| self.node(node).is_some_and(|node| node.info.features.contains(feature));
        self.version >= DELETED_VOLUMES && has(FEATURE_SET_ASIDE) && !has(FEATURE_DELETES_AT_ONCE)
    }

    /// How long the volume's data would be kept if it were deleted now; `None` if not at all.
    pub fn time_to_keep(&self, volume: &Volume) -> Option<u64> {
        let is_kept = self.keeps_deleted_on(volume.key.node) && self.policy(&volume.key.project).protects_data;
        self.keep_deleted_ms().filter(|ms| is_kept && *ms > 0)
    }

    /// Those whose time is over. A deletion returns only whole, so no part of it expires while another cannot.
    pub fn expired_volumes(&self, now: Time) -> impl Iterator<Item = &Arc<DeletedVolume>> {
        let must_stay = move |one: &DeletedVolume| {
            one.is_pending() || !self.is_node_up(one.node()) || one.until().is_some_and(|until| until > now)
        };
        let staying =
            BTreeSet::from_iter(self.deleted_volumes().filter(|one| must_stay(one)).flat_map(|it| it.whole()));
        self.deleted_volumes().filter(move |one| {
            one.until().is_some() && !must_stay(one) && one.whole().is_none_or(|whole| !staying.contains(&whole))
        })
    }

    /// The wall time at which it expires if the cluster runs without a pause.
    pub fn expiry_of(&self, deleted: &DeletedVolume) -> Option<Wall> {
        deleted.until().map(|until| Wall(self.wall.0.saturating_add(until.since_ms(self.clock))))
    }

    pub(crate) fn put_deleted(&mut self, deleted: DeletedVolume) {
        self.deleted_volumes.insert((deleted.kept_as.clone(), deleted.node()), Arc::new(deleted));
    }

    pub(crate) fn drop_deleted(&mut self, deleted: &DeletedVolume) {
        self.deleted_volumes.remove(&(deleted.kept_as.clone(), deleted.node()));
    }

    /// The nodes whose deleted volumes differ.
    pub(crate) fn deleted_changed(before: &State, after: &State) -> Vec<NodeId> {
        use imbl::ordmap::DiffItem::{Add, Remove, Update};
        let changes = before.deleted_volumes.diff(&after.deleted_volumes);
        changes.map(|(Add(key, _) | Remove(key, _) | Update { new: (key, _), .. })| key.1).collect()
    }
}
