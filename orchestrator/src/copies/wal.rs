//! Has a node ship a database's write-ahead log, removes the pieces that nothing needs, and finds those to replay.

use proto::chain::shorten;
use proto::copies::wal::{self as archive, BASE_MARGIN_MS, Piece};
use proto::digest::sha256_hex;
use proto::id::NodeId;
use proto::revision::Wall;
use proto::v1::restic_step::Command as Restic;
use proto::v1::{self, BackupProvenance, BackupSnapshot};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::progress::Progress;
use super::{CAUSE_MAX_BYTES, Clusters, Copier, NO_MIRROR, snapshot_tags};
use crate::engine::State;
use crate::engine::copies::wal::{self, WalWork};
use crate::engine::copies::{Group, origin};
use crate::engine::image_updates::spared_snapshots;
use crate::engine::model::Volume;
use crate::engine::model::copies::{CopyChange, CopyPlace};
use crate::engine::model::wal::{Position, Shipment, WalChange};

/// Bounds the length of restic's command line.
const FORGOTTEN_AT_ONCE: usize = 1_000;
/// A node's words go into State.
const DIGEST_MAX_BYTES: usize = 128;
/// How long an operator's command waits for a pass that it can do without.
const PASS_AWAITED: Duration = Duration::from_secs(60);

/// The name of the claim that this work needs. The log is also shipped while old pieces are removed.
pub(super) fn turn_of(group: &Group, work: WalWork) -> String {
    group.mirror_name(if work == WalWork::Trim { "wal-trim" } else { "wal" })
}

/// The name of the claim that keeps a volume's pieces from being removed while a restore needs them.
pub(super) fn pieces_of(docker_name: &str) -> String {
    format!("pieces-{}", proto::digest::short_hash(&docker_name))
}

/// Where a backup that is captured after `state` lies in the chains of its volumes, by their names in Docker.
pub(super) fn bases(state: &State, group: &Group) -> BTreeMap<String, v1::WalBase> {
    let base = |volume: &Volume| {
        let last = &wal::chain(state, volume)?.last;
        Some((volume.docker_name.clone(), v1::WalBase { chain: last.chain.clone(), lsn: last.end.lsn }))
    };
    group.in_state(state).iter().flat_map(|now| now.volumes()).filter_map(base).collect()
}

fn short(text: &str) -> String {
    shorten(&text.replace(char::is_control, " "), CAUSE_MAX_BYTES)
}

impl Copier {
    /// `group` has one volume. The caller has the turn.
    pub(super) async fn work_on_wal(&self, group: &Group, work: WalWork) -> Result<(), Status> {
        let done = match work {
            WalWork::Ship => Box::pin(self.ship(group)).await,
            WalWork::Stop => Ok(WalChange::Stopped),
            WalWork::Trim => Box::pin(self.trim(group.first())).await,
        };
        let change = match done.as_ref().map_err(|status| short(status.message())) {
            Ok(change) => change.clone(),
            Err(why) if work == WalWork::Trim => WalChange::Trimmed { problem: Some(why), baseless: None },
            Err(cause) => WalChange::Failed { cause },
        };
        self.commit(CopyChange::Wal { set: group.set(), change }).await.and(done.map(drop))
    }

    /// For an operator, who should not have to wait for the next pass. A failure is only a warning.
    pub(super) async fn ship_now(&self, group: &Group, progress: &Progress) {
        // If the chain has forked, a backup that follows should begin the next one.
        self.passes.forget_listings(group.node());
        for one in group.volumes().iter().map(Group::of_one) {
            let shipped = async {
                let _turn = self.claims.claim(&turn_of(&one, WalWork::Ship)).await;
                let state = self.state();
                let runs = |v: &Volume| wal::keep_ms(&state, v).is_some() && wal::task(&state, v).is_some();
                match one.in_state(&state).filter(|now| runs(now.first()) && !state.is_rehearsal()) {
                    Some(now) => self.work_on_wal(&now, WalWork::Ship).await,
                    None => Ok(()),
                }
            };
            let late = |_| Err(Status::aborted("it takes too long, and is left to the next pass"));
            if let Err(status) = timeout(PASS_AWAITED, Box::pin(shipped)).await.unwrap_or_else(late) {
                progress.warn(format!("the write-ahead log of {} was not shipped: {}", one.title(), status.message()));
            }
        }
    }

    /// Only a database that runs can ship its log.
    pub(super) fn warn_of_unshipped_log(&self, group: &Group, progress: &Progress) {
        let state = self.state();
        let is_stopped = |volume: &&Volume| wal::chain(&state, volume).is_some() && wal::task(&state, volume).is_none();
        for volume in group.volumes().iter().filter(is_stopped) {
            progress.warn(format!(
                "the write-ahead log of {} was not shipped, because the database is not running. Its last seconds \
                 cannot be restored with --at until it has run again on this data",
                volume.key.title()
            ));
        }
    }

    /// Ships the log far enough that the backup which has just been taken begins a span.
    pub(super) async fn ship_past_backup(&self, group: &Group, progress: &Progress) {
        if !bases(&self.state(), group).is_empty() {
            sleep(Duration::from_millis(BASE_MARGIN_MS)).await;
            self.ship_now(group, progress).await;
        }
    }

    async fn ship(&self, group: &Group) -> Result<WalChange, Status> {
        let (state, volume, began) = (self.state(), group.first(), self.now());
        wal::check(&state, volume).map_err(Status::failed_precondition)?;
        let stopped = || Status::failed_precondition("the database is not running");
        let (task, destination) =
            wal::task(&state, volume).zip(wal::destination(&state, volume)).ok_or_else(stopped)?;
        let chain = wal::chain(&state, volume);
        let about = self.good_copy(CopyPlace::Target(destination.target.clone()), &Default::default());
        // Servers that went back to a snapshot use their revisions again, so the time is a part of it.
        let unique = format!("{:?}", (state.cluster(), state.revision(), &volume.docker_name, about.taken_at));
        let end = match chain {
            Some(chain) => Some(Box::pin(self.end_of(&chain.last, volume)).await?),
            None => None,
        };
        let pass = self.passes.next_number(&volume.key.project, state.revision().0);
        let ship = v1::WalShip {
            task: task.id.0,
            volume: volume.docker_name.clone(),
            series: origin::series(&state, &format!("{}-wal", group.project()), Some(&group.lineage()), state.epoch()),
            tags: snapshot_tags::of_piece(&state, group, &about, pass),
            chain: chain.map(|chain| chain.last.chain.clone()).unwrap_or_default(),
            shipped: end,
            recorded_lsn: chain.map_or(0, |chain| chain.last.end.lsn),
            start_lsn: chain.map_or(0, |chain| chain.window_lsn),
            next_chain: format!("{:.16}", sha256_hex(unique.as_bytes())),
        };
        let step = self.restic(&*self.target(&destination.target)?, Restic::WalShip(ship.clone()))?;
        let shipped = self.ask(group.node(), &turn_of(group, WalWork::Ship), step).await?.wal.unwrap_or_default();
        let is_asked_for = shipped.chain == ship.next_chain || chain.is_some() && shipped.chain == ship.chain;
        let v1::WalPosition { system_id, timeline, lsn, digest } =
            shipped.end.filter(|end| is_asked_for && end.digest.len() <= DIGEST_MAX_BYTES).ok_or_else(|| {
                Status::internal("the node's answer about the write-ahead log makes no sense; report this bug")
            })?;
        let broken = (chain.is_some() && shipped.chain != ship.chain).then(|| short(&shipped.broken));
        let (end, until) = (Position { system_id, timeline, lsn, digest }, Wall(shipped.until_unix_ms));
        let shipment = Shipment { chain: shipped.chain, destination, began, from_lsn: shipped.from_lsn, end, until };
        Ok(WalChange::Shipped { shipment, broken })
    }

    async fn trim(&self, volume: &Volume) -> Result<WalChange, Status> {
        let Some(destination) = wal::destination(&self.state(), volume) else {
            return Ok(WalChange::Trimmed { problem: None, baseless: None });
        };
        let target = self.target(&destination.target)?;
        let _repository = self.claim_repository(&target).await;
        let Some(_pieces) = self.claims.try_claim(&pieces_of(&volume.docker_name)) else {
            return Ok(WalChange::Trimmed { problem: None, baseless: None });
        };
        let (pieces, backups) = self.archive_of(volume, &destination.target).await?;
        let needed = archive::needed(&pieces, &backups, self.horizon(volume));
        let old = pieces.iter().map(|piece| &piece.snapshot.id).filter(|id| !needed.contains(id.as_str()));
        for ids in Vec::from_iter(old.cloned()).chunks(FORGOTTEN_AT_ONCE) {
            let step = self.restic(&target, Restic::WalForget(v1::WalForget { snapshots: ids.to_vec() }))?;
            self.ask(volume.key.node, NO_MIRROR, step).await?;
        }
        // The record is from before the listing, so the repository should have its base. Its first piece may be to come.
        let runs = archive::runs(&pieces, &backups);
        let is_based = |id: &String| runs.iter().rfind(|run| run.last().chain == *id).is_none_or(|run| run.has_base());
        let chain = wal::chain(&self.state(), volume).filter(|chain| chain.has_base).map(|it| it.last.chain.clone());
        Ok(WalChange::Trimmed { problem: None, baseless: chain.filter(|id| !is_based(id)) })
    }

    fn horizon(&self, volume: &Volume) -> u64 {
        wal::horizon(&self.state(), volume, self.now(), self.clock.wall()).0
    }

    /// The backups that `keep` must not remove.
    pub(super) async fn spared(&self, group: &Group, target: &str) -> Result<Vec<String>, Status> {
        if self.updating.keys_in_use().contains(group.project()) {
            return Err(Status::failed_precondition("an image update of the project is under way"));
        }
        let state = self.state();
        let mut spared = Vec::from_iter(spared_snapshots(&state, group.project()).cloned());
        // An older agent would ignore the answer.
        if !spared.is_empty() && wal::check_node(&state, group.node()).is_err() {
            let why =
                "the node's agent is too old to spare those from before an image update; run `ctl cluster upgrade`";
            return Err(Status::failed_precondition(why));
        }
        for volume in group.volumes().iter().filter(|volume| wal::keep_ms(&state, volume).is_some()) {
            wal::check_node(&state, group.node()).map_err(Status::failed_precondition)?;
            let (pieces, backups) = self.archive_of(volume, target).await?;
            let needed = archive::needed(&pieces, &backups, self.horizon(volume));
            spared.extend(backups.iter().map(|backup| &backup.id).filter(|id| needed.contains(id.as_str())).cloned());
        }
        Ok(spared)
    }

    /// Those of `bases` whose chain still ends where State says, and warnings about the others.
    ///
    /// A host that has resumed from a snapshot may not have made a pass since. The chain then goes on with the log of
    /// another history, which must never be replayed over this backup. The caller has finished the capture.
    pub(super) async fn confirmed_bases(
        &self,
        group: &Group,
        mut bases: BTreeMap<String, v1::WalBase>,
    ) -> (BTreeMap<String, v1::WalBase>, Vec<String>) {
        let (mut confirmed, mut warnings) = (BTreeMap::new(), Vec::new());
        for one in group.volumes().iter().map(Group::of_one) {
            let Some((name, base)) = bases.remove_entry(&one.first().docker_name) else { continue };
            // A pass may wait long for a follower. Its piece can only cost a base, and never confirms a wrong one.
            let _turn = timeout(PASS_AWAITED, self.claims.claim(&turn_of(&one, WalWork::Ship))).await;
            let state = self.state();
            let Some(now) = one.in_state(&state) else { continue };
            let Some(chain) = wal::chain(&state, now.first()).filter(|it| it.last.chain == base.chain) else {
                continue;
            };
            self.passes.forget_listings(group.node());
            let cause = match Box::pin(self.end_of(&chain.last, now.first())).await {
                Ok(end) if end.digest == chain.last.end.digest => {
                    confirmed.insert(name, base);
                    continue;
                }
                Ok(_) => "the target has a later write-ahead log than the servers have recorded".to_owned(),
                Err(status) => format!("the write-ahead log cannot be listed: {}", short(status.message())),
            };
            warnings.push(format!("a restore of {} to a time cannot start from this snapshot: {cause}", one.title()));
        }
        (confirmed, warnings)
    }

    pub(super) async fn note_bases(&self, group: &Group, bases: BTreeMap<String, v1::WalBase>) -> Result<(), Status> {
        for volume in group.volumes() {
            if let Some(base) = bases.get(&volume.docker_name) {
                let change = WalChange::Based { chain: base.chain.clone() };
                self.commit(CopyChange::Wal { set: Group::of_one(volume).set(), change }).await?;
            }
        }
        Ok(())
    }

    /// The volume's pieces that this cluster may remove, and the project's backups.
    async fn archive_of(&self, volume: &Volume, target: &str) -> Result<(Vec<Piece>, Vec<BackupSnapshot>), Status> {
        let request = v1::ListBackupsRequest { project: volume.key.project.to_string(), ..Default::default() };
        let backups = self.list(target, &request, Clusters::Own).await?.backups;
        let mut pieces = self.pieces(target, &request.project, Clusters::Own).await?;
        let has_adopted = !origin::adopted(&self.state()).is_empty();
        pieces.retain(|Piece { snapshot, .. }| {
            snapshot.is_of_this_project()
                && (has_adopted || snapshot.provenance() == BackupProvenance::Own)
                && snapshot.volumes.values().any(|name| *name == volume.docker_name)
        });
        Ok((pieces, backups))
    }

    /// The spans that begin with these backups of one target. An empty `project` means all.
    pub(crate) async fn spans(
        &self,
        backups: &[BackupSnapshot],
        project: &str,
        clusters: Clusters,
    ) -> Result<Vec<v1::RestorableSpan>, Status> {
        let Some(base) = backups.iter().find(|backup| !backup.wal.is_empty()) else { return Ok(Vec::new()) };
        let pieces = self.pieces(&base.target, project, clusters).await?;
        Ok(archive::spans(&archive::runs(&pieces, backups)))
    }

    /// What brings a directory of a backup to a time, or else to the end of its chain. The caller has claimed the
    /// repository or the pieces, so that they stay. `None` if the end is asked for, and the chain has nothing after the backup.
    pub(super) async fn replay(
        &self,
        base: &BackupSnapshot,
        directory: &str,
        at_unix_ms: Option<u64>,
        node: NodeId,
    ) -> Result<Option<v1::WalReplay>, Status> {
        wal::check_node(&self.state(), node).map_err(Status::failed_precondition)?;
        let refused = || {
            Status::failed_precondition(format!(
                "the write-ahead log in {} does not reach from this snapshot to {}; `{}` shows the times that can be \
                 restored",
                base.target,
                if at_unix_ms.is_some() { "that time" } else { "the present" },
                proto::command!("ctl backup list {}", base.project)
            ))
        };
        let chain = &base.wal_base(directory).ok_or_else(refused)?.chain;
        let mut pieces = self.pieces(&base.target, &base.project, Clusters::All).await?;
        pieces.retain(|piece| piece.chain == *chain);
        let runs = archive::runs(&pieces, std::slice::from_ref(base));
        let run = runs.iter().find(|run| run.has_base()).ok_or_else(refused)?;
        let until_unix_ms = at_unix_ms.or(runs.last().map(|run| run.last().until_unix_ms)).unwrap_or_default();
        if at_unix_ms.is_none() && until_unix_ms < base.at_unix_ms.saturating_add(BASE_MARGIN_MS) {
            return Ok(None);
        }
        let pieces = run.pieces_for(&base.id, until_unix_ms).ok_or_else(refused)?;
        let state = self.state();
        let here = state.records_of(directory).find(|volume| volume.key.node == node && volume.is_live());
        Ok(Some(v1::WalReplay {
            directory: directory.to_owned(),
            pieces: pieces.iter().map(|piece| piece.snapshot.id.clone()).collect(),
            until_unix_ms,
            end_lsn: pieces.last().map_or(0, |piece| piece.to_lsn),
            task: here.and_then(|volume| wal::task(&state, volume)).map_or(0, |task| task.id.0),
        }))
    }
}
