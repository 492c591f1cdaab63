//! Makes up commands about volumes, their copies, and shipped images.

use std::sync::Arc;

use orchestrator::engine::Command;
use orchestrator::engine::command::VolumeAction;
use orchestrator::engine::copies::{Group, wal};
use orchestrator::engine::model::copies::{
    BackupTarget, CopyChange, CopyKind, CopyLog, CopyPlace, GoodCopy, Mirror, SwitchCause, VolumeSet,
};
use orchestrator::engine::model::wal::{Destination, Position, Shipment, WalChange, WalLog};
use orchestrator::engine::model::{ArtifactChange, Grantee, Volume, VolumeKey};
use proto::artifact::Manifest;
use proto::revision::Uid;
use proto::spec::Retention;

use super::draw::Draw;
use super::projects::cron;

pub(super) fn volume(draw: &Draw<'_>) -> Command {
    use VolumeAction::{Abandon, ForceRemove, Lock, MoveTo, Remove, Unlock, Use, UseEmpty};
    if draw.chance(150) {
        let key = volume_key(draw);
        let name = draw.state.volume(&key).map_or(key.name.clone(), |volume| volume.docker_name.clone());
        let grantee =
            if draw.flip() { Grantee::Project(draw.project()) } else { Grantee::Writer(draw.word(&["other", "*"])) };
        return Command::GrantVolume { project: key.project, name, grantee, granted: draw.chance(700) };
    }
    // Only a locked volume can move, and locks are rare.
    let to_move = draw.state.volumes().find(|volume| volume.locked_until.is_some()).filter(|_| draw.chance(800));
    let (choice, is_unchanged) = (draw.range(0, 9) as usize, draw.flip());
    draw.plausible(&|| {
        let to = draw.node();
        let relocate = if is_unchanged { VolumeAction::MoveUnchangedTo(to) } else { MoveTo(to) };
        let actions = [relocate, Abandon, Remove, ForceRemove, Lock, Lock, Lock, Unlock, Use, UseEmpty];
        match to_move {
            Some(volume) => Command::ChangeVolume { volume: volume.key.clone(), action: relocate },
            None => Command::ChangeVolume { volume: volume_key(draw), action: actions[choice] },
        }
    })
}

fn volume_key(draw: &Draw<'_>) -> VolumeKey {
    match draw.volume() {
        Some(volume) if draw.chance(750) => volume.key.clone(),
        Some(volume) => VolumeKey::unnamed(&volume.key.project, &volume.docker_name, draw.node()),
        None => VolumeKey {
            project: draw.project(),
            name: draw.word(&["data", "@", "/", "db.1:/data", ""]),
            node: draw.node(),
        },
    }
}

/// The choice for the write-ahead log, whose changes are several.
const WAL: u64 = 50;

pub(super) fn copies(draw: &Draw<'_>) -> Command {
    let has_lost = draw.state.volumes().any(|volume| draw.state.is_volume_lost(volume));
    // Few volumes have a log, and only such a one can be stopped.
    let is_shipped_in_vain = |it: &&Arc<Volume>| *it.wal != WalLog::default() && wal::keep_ms(draw.state, it).is_none();
    if let Some(volume) = draw.state.volumes().find(is_shipped_in_vain).filter(|_| draw.chance(100)) {
        let change = CopyChange::Wal { set: Group::of_one(volume).set(), change: WalChange::Stopped };
        return Command::ChangeCopies { change: Box::new(change) };
    }
    // Choice 13 is a promotion, and 16 adopts snapshots. Few States accept either.
    let choice = match () {
        () if draw.state.recovery().is_some() && draw.chance(300) => 16,
        () if has_lost && draw.flip() => 13,
        () if draw.chance(120) => WAL,
        () => draw.range(0, 23),
    };
    draw.plausible(&|| Command::ChangeCopies { change: Box::new(copy_change(draw, choice)) })
}

fn copy_change(draw: &Draw<'_>, choice: u64) -> CopyChange {
    let (name, warnings) = (draw.word(&["vault", "vault", "attic"]), Vec::from_iter(draw.maybe(200, || draw.text())));
    let set = match draw.volume() {
        Some(volume) => Group::of_one(volume).set(),
        None => VolumeSet {
            project: draw.project(),
            node: draw.node(),
            volumes: vec![(draw.text(), Uid::default())],
            contents: Default::default(),
        },
    };
    let mirror = Mirror { node: draw.node(), name: "standby".to_owned(), generation: draw.state.revision() };
    match choice {
        0 | 1 => CopyChange::PutTarget { name, target: Box::new(target(draw)), replace: draw.flip() },
        2 => CopyChange::RemoveTarget { name },
        3 => CopyChange::StateSaved { outcome: outcome(draw, CopyPlace::Target(name.clone())), target: name, warnings },
        4 => CopyChange::Copied {
            set,
            kind: draw.one(&[CopyKind::Backup, CopyKind::RestoreTest]),
            outcome: outcome(draw, CopyPlace::Target(name)),
            warnings,
        },
        5 => CopyChange::Copied {
            set,
            kind: CopyKind::Standby,
            outcome: outcome(draw, CopyPlace::Mirror(mirror)),
            warnings,
        },
        6 => CopyChange::DropStandby { set },
        7 => CopyChange::UseUpStandby { set },
        8 | 9 => CopyChange::Lock { set, prolong: draw.flip() },
        10 => CopyChange::Unlock { set },
        14 => CopyChange::Replace { set, is_from_backups: draw.flip() },
        18 => {
            let announced = set.contents.values().next().copied().unwrap_or_default();
            CopyChange::KeepContent { set: VolumeSet { contents: Default::default(), ..set }, announced }
        }
        19 => CopyChange::ConfirmContent { set },
        WAL => CopyChange::Wal { change: wal_change(draw, name), set },
        20 => CopyChange::RestoredFrom { set, snapshot: draw.hex() },
        21 => {
            let marks = set.volumes.iter().map(|(name, _)| (name.clone(), draw.number(1_000))).collect();
            CopyChange::Marked { set, marks }
        }
        22 if draw.range(0, 1) == 0 => CopyChange::Doubted { set },
        22 => CopyChange::Reverted { set, newer: draw.maybe(700, || mirror.clone()) },
        23 if draw.flip() => CopyChange::ForgottenSetAside {
            node: mirror.node,
            project: draw.maybe(700, || set.project),
            previous: warnings,
        },
        23 => CopyChange::StandbySetAside { set, previous: warnings },
        16 => CopyChange::AdoptSnapshots,
        17 => CopyChange::Switch { set, to: mirror, cause: SwitchCause::Import, previous: warnings },
        15 => {
            let known = draw.state.volumes_of_set(&set).and_then(|volumes| volumes.first()?.standby.mirror().cloned());
            CopyChange::StandbyReported { set, mirror: known.unwrap_or(mirror), is_missing: draw.flip() }
        }
        _ => {
            let cause = [SwitchCause::Move, SwitchCause::Promotion, SwitchCause::Restore][choice as usize % 3];
            CopyChange::Switch { set, to: mirror, cause, previous: warnings }
        }
    }
}

fn wal_change(draw: &Draw<'_>, target: String) -> WalChange {
    let chain = draw.word(&["a", "a", "b"]);
    match draw.range(0, 5) {
        0 => WalChange::Failed { cause: draw.text() },
        1 => WalChange::Based { chain },
        2 => WalChange::Trimmed { problem: draw.maybe(300, || draw.text()), baseless: draw.maybe(500, || chain) },
        3 => WalChange::Stopped,
        _ => {
            let project = draw.state.project(&draw.project()).map(|project| project.uid).unwrap_or_default();
            let shipment = Shipment {
                chain,
                destination: Destination { target, epoch: draw.state.epoch(), project },
                began: proto::revision::Time(draw.number(10_000_000)),
                from_lsn: draw.number(1 << 28),
                end: Position { lsn: draw.number(1 << 28), ..Position::default() },
                until: proto::revision::Wall(draw.number(10_000_000)),
            };
            WalChange::Shipped { shipment, broken: draw.maybe(300, || draw.text()) }
        }
    }
}

fn target(draw: &Draw<'_>) -> BackupTarget {
    BackupTarget {
        location: draw.word(&["s3:example.com/bucket", "/mnt/backups"]),
        repository: draw.blob(),
        projects: draw.maybe(300, || draw.project()).into_iter().collect(),
        state_schedule: draw.maybe(500, || cron(draw)),
        state_keep: Retention { last: draw.count(5), ..Retention::default() },
        state_backups: CopyLog::default(),
        created_at: draw.wall,
    }
}

fn outcome(draw: &Draw<'_>, place: CopyPlace) -> Result<GoodCopy, String> {
    let copy = GoodCopy {
        place,
        taken: draw.now,
        taken_at: draw.wall,
        bytes: draw.number(1 << 30),
        pause_ms: draw.number(900),
    };
    if draw.chance(700) { Ok(copy) } else { Err(draw.text()) }
}

pub(super) fn artifact(draw: &Draw<'_>) -> Command {
    let Some((key, known)) = draw.known(draw.state.artifacts()).filter(|_| draw.flip()) else {
        let manifest = Manifest::of_directory("./html", &format!("sha256:{}", draw.hex()));
        let sizes = Vec::from_iter(draw.maybe(500, || draw.number(1 << 12)));
        return Command::ChangeArtifact {
            project: draw.project(),
            change: ArtifactChange::AddHolder { manifest, node: draw.node(), sizes },
        };
    };
    let change = match draw.known(known.holders.iter()).filter(|_| draw.flip()) {
        Some(node) => ArtifactChange::RemoveHolder { id: key.id.clone(), node: *node },
        None => ArtifactChange::Forget { id: key.id.clone(), modified: draw.revision(known.modified) },
    };
    Command::ChangeArtifact { project: key.project.clone(), change }
}
