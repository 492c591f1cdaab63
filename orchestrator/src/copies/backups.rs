//! Has a node run restic: saves volumes and the cluster's state, restores and checks.

use futures_util::FutureExt;
use proto::command;
use proto::compat::versions::OWN_SNAPSHOTS;
use proto::id::{NodeId, ProjectName, ServiceKey};
use proto::node::FEATURE_COPY_CHECKS;
use proto::spec::{BackupHook, BackupPolicy, Retention};
use proto::streams::{CHUNK_BYTES, Input};
use proto::v1::mirror_action::Step;
use proto::v1::restic_step::Command as Restic;
use proto::v1::{self, CaptureMode};
use std::sync::Arc;
use tonic::Status;

use super::claims::Claim;
use super::progress::Progress;
use super::switch::Content;
use super::{Copied, Copier, NO_MIRROR, capture_step, for_log, snapshot_tags, wal};
use crate::engine::copies::{Group, backup, empty, origin, restore};
use crate::engine::model::copies::{BackupTarget, CopyChange, CopyKind, CopyPlace, GoodCopy, Mirror, SwitchCause};
use crate::engine::{CONTENTS, State};
use crate::pki::salt::unsalted;
use crate::restore::backup_file;

/// The name of the file in a snapshot of the cluster's state.
const STATE_FILE: &str = "cluster.backup";

/// What `Copied` has, and the snapshot's id.
type Saved = Result<((GoodCopy, Vec<String>), Option<String>), Status>;

#[derive(Debug)]
pub struct Restore {
    pub snapshot: v1::BackupSnapshot,
    pub project: ProjectName,
    pub volumes: Vec<v1::TargetVolume>,
    pub to: Option<NodeId>,
    /// The time up to which the write-ahead log of the one volume is replayed.
    pub at_unix_ms: Option<u64>,
}

/// What `BackupTarget::repository` holds.
pub fn sealed_text(repository: &v1::Repository) -> String {
    serde_json::json!([repository.location, repository.password, repository.environment]).to_string()
}

impl Copier {
    pub(super) fn target(&self, name: &str) -> Result<Arc<BackupTarget>, Status> {
        let unknown = || {
            Status::not_found(format!(
                "there is no backup target `{name:.80}`; list the targets with `ctl backup target list`"
            ))
        };
        self.state().backup_target(name).cloned().ok_or_else(unknown)
    }

    pub(super) fn restic(&self, target: &BackupTarget, command: Restic) -> Result<Step, Status> {
        let repository = Some(self.repository(target)?);
        Ok(Step::Restic(v1::ResticStep { repository, command: Some(command), filter: None }))
    }

    pub(super) fn repository(&self, target: &BackupTarget) -> Result<v1::Repository, Status> {
        let unreadable = || {
            Status::failed_precondition(
                "the credentials of the backup target cannot be read; add the target again with --replace",
            )
        };
        let blob = self.state().blob(&target.repository).cloned().ok_or_else(unreadable)?;
        let content = self.sealer.unseal(&blob).map_err(|error| Status::failed_precondition(error.to_string()))?;
        let (location, password, environment) = serde_json::from_str(&unsalted(&content)).map_err(|_| unreadable())?;
        Ok(v1::Repository { location, password, environment })
    }

    /// restic fails instead of waiting when it removes or checks snapshots beside another run.
    pub(super) async fn claim_repository(&self, target: &BackupTarget) -> Claim {
        self.claims.claim(&format!("repository-{}", proto::digest::short_hash(&target.location))).await
    }

    pub(super) fn any_node(&self, location: &str) -> Result<NodeId, Status> {
        backup::any_node(&self.state(), location).map_err(Status::failed_precondition)
    }

    /// Returns whether the repository is new.
    pub(crate) async fn open_repository(&self, repository: v1::Repository) -> Result<bool, Status> {
        let node = self.any_node(&repository.location)?;
        let step = Step::Restic(v1::ResticStep {
            repository: Some(repository),
            command: Some(Restic::Init(true)),
            filter: None,
        });
        Ok(self.ask(node, NO_MIRROR, step).await?.created)
    }

    pub(crate) async fn verify(&self, name: &str, read_data: bool, progress: &Progress) -> Result<(), Status> {
        let target = self.target(name)?;
        let _repository = self.claim_repository(&target).await;
        let step = self.restic(&target, Restic::Check(v1::ResticCheck { read_data }))?;
        self.follow(self.any_node(&target.location)?, NO_MIRROR, step, progress).await.map(drop)
    }

    /// For an operator who has asked for a backup of these very volumes. Their later snapshots can seed previews.
    pub(crate) async fn confirm(&self, group: &Group) -> Result<(), Status> {
        if !origin::is_unconfirmed(&self.state(), group) {
            return Ok(());
        }
        self.commit(CopyChange::ConfirmContent { set: group.set() }).await
    }

    /// For an operator. It removes no snapshots, so that one from before a risky change outlasts one from after it.
    pub(crate) async fn back_up_now(&self, group: &Group, policy: BackupPolicy, progress: &Progress) -> Copied {
        self.save_now(group, policy, progress).await.map(|(copied, _)| copied)
    }

    /// The same before an image update. Returns the snapshot's id.
    pub(crate) async fn snapshot_now(&self, group: &Group, policy: BackupPolicy) -> Result<String, Status> {
        let (_, id) = self.save_now(group, policy, &Progress::default()).await?;
        id.ok_or_else(|| Status::failed_precondition("the node did not name its snapshot; run `ctl cluster upgrade`"))
    }

    async fn save_now(&self, group: &Group, policy: BackupPolicy, progress: &Progress) -> Saved {
        let _claim = self.claims.claim(&group.mirror_name(CopyKind::Backup.as_str())).await;
        let state = self.state();
        let now = group.in_state(&state);
        let now = now.filter(|now| now.first().is_live()).ok_or_else(|| {
            Status::failed_precondition(
                "the volume was moved or removed before the backup started; if `ctl volume list` still shows it, run \
                 the backup again",
            )
        })?;
        backup::check_group(&state, &now, &policy.target).map_err(Status::failed_precondition)?;
        // A backup is of use to a restore to a time only if the chain has begun before it.
        self.ship_now(&now, progress).await;
        self.warn_of_unshipped_log(&now, progress);
        let copied = self.back_up(&now, &BackupPolicy { keep: Default::default(), ..policy }, progress).await?;
        self.ship_past_backup(&now, progress).await;
        Ok(copied)
    }

    /// The caller has claimed the mirror.
    pub(super) async fn back_up(&self, group: &Group, policy: &BackupPolicy, progress: &Progress) -> Saved {
        let saved = Box::pin(self.capture_and_upload(group, policy, progress)).await;
        let id = saved.as_ref().ok().and_then(|(_, id)| id.clone());
        Ok((self.record(group, CopyKind::Backup, saved.map(|(copied, _)| copied)).await?, id))
    }

    async fn capture_and_upload(&self, group: &Group, policy: &BackupPolicy, progress: &Progress) -> Saved {
        Box::pin(self.refuse_if_reverted(group, None)).await?;
        let (state, target) = (self.state(), self.target(&policy.target)?);
        let (before, after) = (hooks(&state, group, &policy.before)?, hooks(&state, group, &policy.after)?);
        let excluded = backup::excluded(&state, group);
        let is_old = state.node(group.node()).is_some_and(|node| !node.info.features.contains(FEATURE_COPY_CHECKS));
        let ignored = (is_old && !excluded.is_empty()).then(|| {
            let host = state.node_name(group.node());
            format!("the agent of {host} is too old for `exclude`, so it saved all paths; run `ctl cluster upgrade`")
        });
        let step = v1::CaptureStep { before, after, excluded, ..capture_step(&state, group, CaptureMode::Paused) };
        let (generation, mirror) = (step.generation, group.mirror_name(CopyKind::Backup.as_str()));
        let captured = self.ask(group.node(), &mirror, Step::Capture(step)).await?;
        // The capture may have waited for its turn. What a move has left behind must not become the newest snapshot.
        if !group.in_state(&self.state()).is_some_and(|now| now.first().is_live() && now.set() == group.set()) {
            return Err(Status::failed_precondition(
                "the volume was moved, restored or removed during the backup, so nothing was saved; if `ctl volume list` still \
                 shows it, run the backup again",
            ));
        }
        let copy = self.good_copy(CopyPlace::Target(policy.target.clone()), &captured);
        self.note_marks(group, &captured).await;
        let keep = self.safe_retention(group.node(), backup::retention(&state, group, policy));
        let (keep, spared) = match keep {
            Ok(keep) if keep != Retention::default() => match Box::pin(self.spared(group, &policy.target)).await {
                Ok(spared) => (Ok(keep), spared),
                Err(status) => (Err(format!("no old snapshots were removed: {}", status.message())), Vec::new()),
            },
            keep => (keep, Vec::new()),
        };
        let (bases, unconfirmed) = Box::pin(self.confirmed_bases(group, wal::bases(&state, group))).await;
        let upload = v1::ResticBackup {
            tags: [snapshot_tags::write(&state, Some(group), &copy), snapshot_tags::of_bases(&bases)].concat(),
            keep: keep.as_ref().ok().map(Into::into),
            spared,
            generation,
            ..in_series(&state, group.project().as_str(), Some(&origin::series_lineage(&state, group)))
        };
        let _repository = self.claim_repository(&target).await;
        let uploaded =
            self.follow(group.node(), &mirror, self.restic(&target, Restic::Backup(upload))?, progress).await?;
        self.note_bases(group, bases).await?;
        let emptiness = copy.is_empty_snapshot().then(|| empty::warning(&self.state(), group));
        let own = Vec::from_iter(emptiness.into_iter().chain(ignored).chain(keep.err()));
        let warnings = [own, unconfirmed, captured.warnings, uploaded.warnings].concat();
        Ok(((copy, warnings), uploaded.snapshots.into_iter().next().map(|snapshot| snapshot.id)))
    }

    fn safe_retention(&self, node: NodeId, keep: Retention) -> Result<Retention, String> {
        backup::safe_retention(&self.state(), node, self.now(), self.clock.wall(), keep)
    }

    pub(crate) async fn save_state(&self, name: &str, progress: &Progress) -> Copied {
        let copied = Box::pin(self.upload_state(name, progress)).await;
        let (outcome, warnings) = for_log(&copied);
        self.commit(CopyChange::StateSaved { target: name.to_owned(), outcome, warnings }).await?;
        copied
    }

    async fn upload_state(&self, name: &str, progress: &Progress) -> Copied {
        let target = self.target(name)?;
        let _repository = self.claim_repository(&target).await;
        let (state, node) = (self.state(), self.any_node(&target.location)?);
        let saved = Arc::clone(&state);
        let file = tokio::task::spawn_blocking(move || backup_file::of_running_cluster(&saved)).await;
        let file = file.map_err(|error| Status::internal(error.to_string()))??;
        let size = v1::MirrorResult { bytes: file.len() as u64, ..Default::default() };
        let copy = self.good_copy(CopyPlace::Target(name.to_owned()), &size);
        let keep = self.safe_retention(node, target.state_keep);
        let upload = v1::ResticBackup {
            tags: snapshot_tags::write(&state, None, &copy),
            keep: keep.as_ref().ok().map(Into::into),
            file_name: STATE_FILE.to_owned(),
            ..in_series(&state, "cluster", None)
        };
        let mut stream = self.open(node, NO_MIRROR, self.restic(&target, Restic::Backup(upload))?).await?;
        let send = async {
            for part in file.chunks(CHUNK_BYTES) {
                // If the node has given up, its answer says why.
                let _ = stream.input.send(Input::Data(part.to_vec().into()).into()).await;
            }
            let _ = stream.input.send(Input::Eof(true).into()).await;
            Ok(())
        };
        let ((), result) = tokio::try_join!(send, self.result(node, &mut stream.output, progress))?;
        Ok((copy, Vec::from_iter(keep.err().into_iter().chain(result.warnings))))
    }

    /// Returns the node that has the volumes now.
    pub(crate) async fn restore(&self, order: Restore, progress: &Progress) -> Result<NodeId, Status> {
        let Restore { snapshot, project, volumes, to, at_unix_ms } = order;
        let target = self.target(&snapshot.target)?;
        let names = Vec::from_iter(volumes.iter().map(|volume| volume.docker_name.clone()));
        let destination = |to| {
            restore::destination(&self.state(), &project, &names, to, &target.location)
                .map_err(Status::failed_precondition)
        };
        let is_own = snapshot.is_of_this_project()
            && snapshot.project == project.as_str()
            && volumes.iter().all(|volume| volume.from == volume.docker_name);
        let cause =
            if is_own || self.state().version() < CONTENTS { SwitchCause::Restore } else { SwitchCause::Import };
        let name = format!("restore-{}", proto::digest::short_hash(&names));
        let mirror = Mirror { node: destination(to)?.node, name, generation: self.state().revision() };
        let busy =
            || Status::failed_precondition("these volumes are already being restored; wait for the restore to finish");
        let _claim = self.claims.try_claim(&mirror.name).ok_or_else(busy)?;
        let (mut replay, mut pieces) = (Vec::new(), None);
        if let Some(volume) = at_unix_ms.and(volumes.first()) {
            let name = wal::pieces_of(&volume.from);
            pieces = self.claims.try_claim(&name);
            if pieces.is_none() {
                progress.say("waiting for another restore of this volume, or for the retention".to_owned());
                pieces = Some(progress.cancellable(async { Ok(self.claims.claim(&name).await) }).await?);
            }
            replay.extend(progress.cancellable(self.replay(&snapshot, &volume.from, at_unix_ms, mirror.node)).await?);
        }
        let host = self.state().node_name(mirror.node);
        let and = if replay.is_empty() { "" } else { ", and replaying the write-ahead log" };
        progress.say(format!("downloading snapshot {:.8} to {host}{and}", snapshot.id));
        let directories = volumes.iter().map(|volume| volume.from.clone()).collect();
        let download = Restic::Restore(v1::ResticRestore {
            snapshot: snapshot.id.clone(),
            directories,
            generation: mirror.generation.0,
            seed_bytes: 0,
            replay,
        });
        let downloaded = self.follow(mirror.node, &mirror.name, self.restic(&target, download)?, progress);
        progress.cancellable(downloaded).await?.warnings.into_iter().for_each(|warning| progress.warn(warning));
        drop(pieces);
        // The chain ends with the replacement, and an operator who has chosen the wrong time may need its last part.
        if let Some(group) = destination(Some(mirror.node))?.replaced {
            progress.cancellable(self.ship_now(&group, progress).map(Ok)).await?;
        }
        // The download may have taken hours.
        match destination(Some(mirror.node))?.replaced {
            Some(group) => {
                let way_back = restore::way_back(&self.state(), &group, mirror.node);
                self.switch(&group, Content::InMirror(volumes), cause, progress, async { Ok(mirror.clone()) }).await?;
                way_back.into_iter().for_each(|text| progress.say(text));
                if snapshot.of_earlier_project {
                    self.note_restored(&project, &names, mirror.node, snapshot.id).await;
                }
            }
            None => drop(self.install(&mirror, Content::InMirror(volumes), progress).await?),
        }
        Ok(mirror.node)
    }

    /// Lets the project's restore tests open the snapshot. If that fails, they only have to wait for a backup.
    async fn note_restored(&self, project: &ProjectName, names: &[String], node: NodeId, snapshot: String) {
        let state = self.state();
        let records = names.iter().filter_map(|name| state.record_on(project, name, node));
        let group = Group::of(records.map(|volume| &**volume)).filter(|_| state.version() >= OWN_SNAPSHOTS);
        if let Some(group) = group {
            let _ = self.commit(CopyChange::RestoredFrom { set: group.set(), snapshot }).await;
        }
    }
}

/// Each origin has a series of its own, so that no cluster removes the snapshots of another.
fn in_series(state: &State, of: &str, lineage: Option<&str>) -> v1::ResticBackup {
    let series = |epoch| origin::series(state, of, lineage, epoch);
    let adopted_series = origin::adopted(state).into_iter().map(series).collect();
    v1::ResticBackup { series: series(state.epoch()), adopted_series, ..Default::default() }
}

pub(super) fn hooks(state: &State, group: &Group, hooks: &[BackupHook]) -> Result<Vec<v1::TaskHook>, Status> {
    let locate = |hook: &BackupHook| {
        let key = ServiceKey { project: group.project().clone(), service: hook.service.clone() };
        let task = backup::task_for(state, group, hook).ok_or_else(|| {
            Status::failed_precondition(format!(
                "a backup hook cannot run, because {key} is not running; see `{}`",
                command!("ctl why {}", key)
            ))
        })?;
        Ok(v1::TaskHook { task: task.id.0, hook: Some(hook.into()) })
    };
    hooks.iter().map(locate).collect()
}
