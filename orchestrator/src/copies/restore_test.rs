//! Proves a backup: has the volumes' node restore their newest snapshot into a mirror, and run the user's checks on it.

use proto::v1::mirror_action::Step;
use proto::v1::restic_step::Command as Restic;
use proto::v1::{self, BackupProvenance};
use tonic::Status;

use super::backups::hooks;
use super::progress::Progress;
use super::{Clusters, Copied, Copier, snapshot_tags};
use crate::engine::copies::{Group, backup, empty, restore_test, wal};
use crate::engine::model::copies::{CopyKind, CopyPlace};

impl Copier {
    /// For an operator.
    pub(crate) async fn test_restore_now(&self, group: &Group, target: &str, progress: &Progress) -> Copied {
        let _turn = self.claims.claim(&restore_test::turn_of(group.project())).await;
        backup::check_group(&self.state(), group, target).map_err(Status::failed_precondition)?;
        self.ship_now(group, progress).await;
        self.test_restore(group, target, progress).await
    }

    /// The caller has the project's turn.
    pub(super) async fn test_restore(&self, group: &Group, target: &str, progress: &Progress) -> Copied {
        let checks = restore_test::checks(&self.state(), group);
        let tested = tokio::select! {
            tested = Box::pin(self.restore_and_check(group, target, progress)) => tested,
            // That says nothing about the backup, so it is not recorded.
            () = self.until(|state| !restore_test::is_wanted(state, group, &checks)) => {
                return Err(Status::failed_precondition(
                    "the test was cancelled, because the volume was moved or removed, or its check has changed",
                ));
            }
        };
        self.record(group, CopyKind::RestoreTest, tested).await
    }

    async fn restore_and_check(&self, group: &Group, name: &str, progress: &Progress) -> Copied {
        let (state, target, node) = (self.state(), self.target(name)?, group.node());
        restore_test::check_node(&state, group).map_err(Status::failed_precondition)?;
        let (checks, generation) = (restore_test::checks(&state, group), state.revision().0);
        // Before the download, which would be in vain.
        hooks(&state, group, &checks)?;
        let mirror = group.mirror_name(CopyKind::RestoreTest.as_str());
        let volumes = Vec::from_iter(group.volumes().iter().map(|volume| volume.docker_name.clone()));
        let _scratch = self.claims.claim(&mirror).await;
        // Another backup's `keep` could remove the snapshot, or repack its data.
        let repository = self.claim_repository(&target).await;
        let snapshot = self.newest_of(group, name, &volumes).await?;
        progress.say(format!("downloading snapshot {:.8} to {}", snapshot.id, state.node_name(node)));
        let about =
            |status: Status| Status::new(status.code(), format!("snapshot {:.8}: {}", snapshot.id, status.message()));
        let (mut replay, mut unreplayed) = (Vec::new(), Vec::new());
        for volume in group.volumes().iter().filter(|volume| wal::keep_ms(&state, volume).is_some()) {
            let found = match snapshot.wal_base(&volume.docker_name) {
                Some(_) => Box::pin(self.replay(&snapshot, &volume.docker_name, None, node)).await.map_err(about)?,
                None => None,
            };
            unreplayed.extend(found.is_none().then(|| {
                format!("no write-ahead log of {} follows the snapshot, so none was replayed", volume.key.title())
            }));
            replay.extend(found);
        }
        let download = v1::ResticRestore {
            snapshot: snapshot.id.clone(),
            directories: volumes.clone(),
            generation,
            seed_bytes: 0,
            replay,
        };
        self.follow(node, &mirror, self.restic(&target, Restic::Restore(download))?, progress).await.map_err(about)?;
        drop(repository);
        let step = v1::TestStep { volumes, generation, checks: hooks(&self.state(), group, &checks)? };
        let emptiness = (snapshot.bytes == 0).then(|| empty::warning(&state, group));
        // A check that fails on an empty snapshot shows that the volume is not meant to be empty.
        let checked = self.ask(node, &mirror, Step::Test(step)).await.map_err(|status| match &emptiness {
            Some(why) => about(Status::new(status.code(), format!("{}; {why}", status.message()))),
            None => about(status),
        })?;
        let size = v1::MirrorResult { bytes: snapshot.bytes, ..Default::default() };
        let outdated = group.is_outdated(CopyKind::Backup).then(|| {
            format!(
                "snapshot {:.8} is from before the data was replaced; the present data has no backup yet",
                snapshot.id
            )
        });
        let warnings = emptiness.into_iter().chain(checked.warnings).chain(outdated).chain(unreplayed).collect();
        Ok((self.good_copy(CopyPlace::Target(name.to_owned()), &size), warnings))
    }

    /// The check is the deployer's code, so it gets only data that the project has had.
    async fn newest_of(&self, group: &Group, target: &str, volumes: &[String]) -> Result<v1::BackupSnapshot, Status> {
        let request = v1::ListBackupsRequest { project: group.project().to_string(), ..Default::default() };
        let listed = self.list(target, &request, Clusters::Own).await?.backups.into_iter();
        let has_all =
            |snapshot: &v1::BackupSnapshot| volumes.iter().all(|name| snapshot.volumes.values().any(|own| own == name));
        let lineage = snapshot_tags::lineage(group);
        // The lineage also changes with the members of a group. A volume that was created again has no backups yet.
        let has_backups = group.volumes().iter().all(|volume| volume.backups.last_good.is_some());
        // A restored State may have the record of an earlier project's volume, and so its lineage.
        let is_own = |one: &v1::BackupSnapshot| match one.of_earlier_project {
            true => one.lineage == lineage && one.provenance() == BackupProvenance::Own,
            false => one.lineage == lineage || has_backups,
        };
        let is_restored =
            |one: &v1::BackupSnapshot| group.volumes().iter().all(|volume| volume.restored_from == one.id);
        let usable = listed.filter(|one| one.provenance() != BackupProvenance::Foreign && has_all(one));
        let usable = usable.filter(|one| is_own(one) || is_restored(one));
        usable.max_by_key(|one| (one.provenance() == BackupProvenance::Own, one.at_unix_ms)).ok_or_else(|| {
            Status::failed_precondition(format!(
                "the backup target {target} has no snapshot of {} from this cluster and project; create one with `{}`",
                group.title(),
                proto::command!("ctl backup run {}", group.first().key.title())
            ))
        })
    }
}
