//! Has a node list the snapshots of a backup target.

use proto::copies::wal::Piece;
use proto::id::NodeId;
use proto::v1;
use proto::v1::mirror_action::Step;
use proto::v1::restic_step::Command as Restic;
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

use super::{Copier, NO_MIRROR, snapshot_tags};
use crate::engine::copies::wal;

/// So that the answer fits a message.
const LISTED_MAX: usize = 10_000;
/// Bounds the leader's memory. A database that fills a window in every pass has fewer after 90 days.
const PIECES_MAX: usize = 300_000;

/// The node leaves other clusters out before it cuts its list, so that their snapshots cannot push this one's out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Clusters {
    All,
    /// Those with this cluster's id, which a rehearsal has too.
    Own,
}

impl Copier {
    pub(crate) async fn find(&self, request: &v1::RestoreBackupRequest) -> Result<v1::BackupSnapshot, Status> {
        let unknown =
            || Status::not_found("the project has no such snapshot; list the snapshots with `ctl backup list`");
        if request.snapshot.is_empty() || !request.snapshot.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(unknown());
        }
        let filter = v1::ResticFilter { id_prefix: request.snapshot.clone(), only_id: true, ..Default::default() };
        let mut listed = self.read(&request.target, filter).await?.backups.into_iter();
        listed
            .find(|snapshot| snapshot.id == request.snapshot && snapshot.project == request.project)
            .ok_or_else(unknown)
    }

    /// `request.target` is not looked at.
    pub(crate) async fn list(
        &self,
        target: &str,
        request: &v1::ListBackupsRequest,
        clusters: Clusters,
    ) -> Result<v1::ListBackupsResponse, Status> {
        let v1::ListBackupsRequest { project, volume, snapshot, .. } = request;
        let cluster = self.state().cluster().filter(|_| clusters == Clusters::Own);
        let mut listed = self.read(target, snapshot_tags::filter(cluster, project, volume, snapshot)).await?;
        // An older agent has not filtered.
        listed.backups.retain(|backup| project.is_empty() || backup.project == *project);
        listed.backups.retain(|backup| volume.is_empty() || backup.volumes.contains_key(volume));
        Ok(listed)
    }

    /// The pieces of write-ahead logs. An empty `project` means all.
    pub(super) async fn pieces(&self, name: &str, project: &str, clusters: Clusters) -> Result<Vec<Piece>, Status> {
        let node = wal::any_node(&self.state(), &self.target(name)?.location).map_err(Status::failed_precondition)?;
        let _turn = self.claims.claim(&format!("list-{}", proto::digest::short_hash(&name))).await;
        self.pieces_through(node, name, project, clusters, 0).await
    }

    pub(super) async fn pieces_through(
        &self,
        node: NodeId,
        name: &str,
        project: &str,
        clusters: Clusters,
        mut since_unix_ms: u64,
    ) -> Result<Vec<Piece>, Status> {
        let (target, state) = (self.target(name)?, self.state());
        let tag = snapshot_tags::filter(state.cluster().filter(|_| clusters == Clusters::Own), project, "", "").tag;
        let mut pieces = BTreeMap::new();
        loop {
            let step = self.restic(&target, Restic::WalList(v1::WalList { tag: tag.clone(), since_unix_ms }))?;
            let page = self.ask(node, NO_MIRROR, step).await?;
            let read = page.snapshots.iter().filter_map(|one| snapshot_tags::read_piece(&state, name, one));
            pieces.extend(read.map(|piece| (piece.snapshot.id.clone(), piece)));
            match page.snapshots.last().map(|last| last.at_unix_ms) {
                _ if page.omitted == 0 => return Ok(pieces.into_values().collect()),
                Some(last) if last > since_unix_ms && pieces.len() < PIECES_MAX => since_unix_ms = last,
                _ => return Err(Status::failed_precondition("it has too many snapshots of write-ahead logs to list")),
            }
        }
    }

    async fn read(&self, name: &str, filter: v1::ResticFilter) -> Result<v1::ListBackupsResponse, Status> {
        let target = self.target(name)?;
        // Any viewer can ask, and each answer is a process on a node.
        let _turn = self.claims.claim(&format!("list-{}", proto::digest::short_hash(&name))).await;
        let (repository, command) = (Some(self.repository(&target)?), Some(Restic::List(true)));
        let step = Step::Restic(v1::ResticStep { repository, command, filter: Some(filter) });
        let listed = self.ask(self.any_node(&target.location)?, NO_MIRROR, step).await?;
        let backups = snapshot_tags::read_all(&self.state(), name, &listed.snapshots);
        Ok(v1::ListBackupsResponse { backups, omitted: listed.omitted, ..Default::default() })
    }
}

/// Sorts the lists of several targets, and drops the oldest backups. Those that a restore would choose go last.
pub fn cut_list(listed: &mut v1::ListBackupsResponse, id_prefix: &str) {
    listed.backups.sort_by_key(|backup| backup.at_unix_ms);
    let mut seen = BTreeSet::new();
    let ranks = listed.backups.iter().enumerate().rev().map(|(at, backup)| {
        let is_newest = seen.insert((&backup.origin, &backup.project, &backup.volumes));
        (is_newest || !id_prefix.is_empty() && backup.id.starts_with(id_prefix), at)
    });
    let (ranks, surplus) = (BTreeSet::from_iter(ranks), listed.backups.len().saturating_sub(LISTED_MAX));
    let (dropped, mut places) = (BTreeSet::from_iter(ranks.into_iter().take(surplus).map(|(_, at)| at)), 0..);
    listed.backups.retain(|_| places.next().is_some_and(|at| !dropped.contains(&at)));
    listed.omitted += surplus as u64;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_that_is_cut_says_so_and_keeps_what_a_restore_needs() {
        let backup = |at: u64| v1::BackupSnapshot {
            id: format!("{at}."),
            at_unix_ms: at,
            project: if at < 3 { "quiet" } else { "busy" }.to_owned(),
            ..Default::default()
        };
        let backups = (0..LISTED_MAX as u64 + 5).map(backup).collect();
        let mut listed = v1::ListBackupsResponse { backups, omitted: 1, ..Default::default() };
        cut_list(&mut listed, "0.");
        assert_eq!((listed.backups.len(), listed.omitted), (LISTED_MAX, 6));
        assert_eq!(Vec::from_iter(listed.backups.iter().take(3).map(|backup| backup.at_unix_ms)), [0, 2, 7]);
    }
}
