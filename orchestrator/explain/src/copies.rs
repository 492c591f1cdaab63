//! The state of a volume's standby copy and backups, for `ctl volume list`, `ctl why`, alerts and metrics.

use proto_model::command;
use proto_model::compat::causes::is_failed_promotion;
use proto_model::id::ProjectName;
use proto_model::revision::Wall;
use proto_schedule::utc;

use super::Explanation;
use super::sync_standby::{self, SyncView};
use orchestrator_engine::copies::{Group, backup, empty, promotion, restore_test, reverted_words, standby};
use orchestrator_engine::model::copies::{BackupTarget, CopyKind, CopyLog, CopyPlace, GoodCopy};
use orchestrator_engine::model::{Service, Volume};
use orchestrator_engine::placement::holders::Reader;
use orchestrator_engine::state::State;
use orchestrator_engine::words::{ago, span};

/// How long a backup, or the first standby copy, may take before that is a problem.
const PATIENCE_MS: u64 = 3_600_000;
/// A restore test downloads all of the data, and waits for the project's other tests and for its service.
const TEST_PATIENCE_MS: u64 = 6 * PATIENCE_MS;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyStatus {
    /// The name of the node or target.
    pub place: String,
    pub last_good: Option<GoodCopy>,
    pub problem: Option<String>,
    /// A standby copy that could be promoted now, and is not too old for that.
    pub is_recent: bool,
    /// `last_good` holds content that has been replaced since.
    pub is_outdated: bool,
    /// Of a standby copy with `sync`: whether it has every acknowledged commit.
    pub in_sync: Option<bool>,
}

impl CopyStatus {
    pub(super) fn age(&self, kind: CopyKind, wall: Wall) -> String {
        match &self.last_good {
            _ if self.in_sync == Some(true) => format!("the copy is in sync on {}", self.place),
            _ if self.in_sync == Some(false) => "the copy is not in sync".to_owned(),
            Some(test) if kind == CopyKind::RestoreTest && test.is_empty_snapshot() => {
                format!("a restore found an empty snapshot {}", ago(test.taken_at, wall))
            }
            Some(test) if kind == CopyKind::RestoreTest => {
                format!("a restore last worked {}", ago(test.taken_at, wall))
            }
            None if kind == CopyKind::RestoreTest => "no test has passed yet".to_owned(),
            // An outdated standby copy has that as its problem.
            Some(copy) if self.is_outdated && kind == CopyKind::Backup => {
                format!("the last copy was taken {}, before the data was replaced", ago(copy.taken_at, wall))
            }
            Some(copy) if self.is_outdated => format!("the last copy was taken {}", ago(copy.taken_at, wall)),
            Some(copy) if copy.is_empty_snapshot() => {
                format!("the last copy was taken {}, and is empty", ago(copy.taken_at, wall))
            }
            Some(copy) => format!("the last good copy was taken {}", ago(copy.taken_at, wall)),
            None => "there is no copy yet".to_owned(),
        }
    }
}

/// `None` if the manifest does not ask for this kind of copy.
pub fn status(state: &State, volume: &Volume, kind: CopyKind, wall: Wall) -> Option<CopyStatus> {
    // The manifest that asked for a newer copy may have been lost with the servers' state.
    if kind == CopyKind::Standby && volume.standby.is_newer && volume.is_reverted && volume.is_live() {
        return Some(of_standby(state, volume, u64::MAX, wall));
    }
    let (policy, group) = (state.copy_policy(volume)?, Group::of_one(volume));
    if kind == CopyKind::Standby {
        let status = of_standby(state, volume, policy.standby?.max_age_ms(), wall);
        return Some(match sync_standby::view(state, volume) {
            Some(view) => with_follower(status, view, wall),
            None => status,
        });
    }
    let policy = policy.backup.as_ref()?;
    if kind == CopyKind::RestoreTest {
        let (log, is_scheduled) = (&volume.restore_tests, policy.test.is_some());
        // Nothing would end the failure of a test that has no schedule.
        let problem = log.failure.as_ref().filter(|_| is_scheduled).map(|failure| failure.cause.clone());
        let problem = problem.or_else(|| overdue_test(state, volume, wall));
        let (place, last_good) = (policy.target.clone(), log.last_good.clone());
        let status = CopyStatus { place, last_good, problem, is_recent: false, is_outdated: false, in_sync: None };
        return (is_scheduled || status.last_good.is_some()).then_some(status);
    }
    let place = match volume.backups.last_good.as_ref().map(|copy| &copy.place) {
        Some(CopyPlace::Target(name)) => name.clone(),
        _ => policy.target.clone(),
    };
    let due = backup::due(state, volume, policy, wall).filter(|_| !state.is_rehearsal());
    let is_due = due.is_some_and(|due| due <= wall) && !volume.is_new || volume.is_reverted;
    let problem = (backup::check(state, &volume.key.project, &policy.target, volume.key.node).err())
        .or_else(|| group.check_readable(state).and(backup::check_complete(state, &group)).err().filter(|_| is_due))
        .or_else(|| backup_problem(&volume.backups, due, wall));
    let (last_good, is_outdated) = (volume.backups.last_good.clone(), volume.is_outdated(kind));
    Some(CopyStatus { place, last_good, problem, is_recent: false, is_outdated, in_sync: None })
}

fn of_standby(state: &State, volume: &Volume, max_age_ms: u64, wall: Wall) -> CopyStatus {
    let (log, group) = (&volume.standby, Group::of_one(volume));
    let node = log.mirror().and_then(|mirror| state.node(mirror.node));
    // While the volume is lost, no new copy overwrites what a repeated promotion needs.
    let is_used_up = log.is_used_up && volume.locked_until.is_none() && !state.is_volume_lost(volume);
    let last_good = node.and(log.last_good.clone()).filter(|_| !is_used_up && !log.is_missing);
    let unusable = match node {
        _ if volume.locked_until.is_some() || volume.is_new => None,
        _ if let Err(why) = group.check_readable(state) => Some(why),
        Some(node) if !node.is_up() => {
            Some(format!("{}, which has the standby copy, cannot be reached", node.info.hostname))
        }
        Some(node) => group
            .can_follow(state, node.info.id, Reader::OfProject)
            .err()
            .map(|why| format!("promoting the standby copy would not help, because {why}")),
        None => standby::choose_node(state, &group).err(),
    };
    let is_outdated = last_good.is_some() && volume.is_outdated(CopyKind::Standby);
    let late = match &last_good {
        Some(_) if is_outdated => Some(promotion::OUTDATED.to_owned()),
        Some(copy) => (copy.age_ms(state.clock(), wall) > max_age_ms)
            .then(|| format!("the standby copy is older than its `max_age` of {}", span(max_age_ms))),
        None if let Some(node) = node.filter(|_| log.is_missing) => {
            Some(format!("{} no longer has the standby copy", node.info.hostname))
        }
        None if is_used_up => Some("an interrupted promotion or move has left the standby copy unusable".to_owned()),
        None => (wall.0.saturating_sub(backup::wanted_since(state, volume, CopyKind::Standby).0) > PATIENCE_MS)
            .then(|| "the first standby copy has not finished".to_owned()),
    };
    // Nodes are not asked about a copy that a promotion has begun to use, so nothing vouches for it.
    let is_recent = last_good.is_some() && !log.is_used_up && unusable.is_none() && late.is_none();
    let problem = unusable.or(log.failure.as_ref().map(|failure| failure.cause.clone())).or(late);
    let place = node.map(|node| node.info.hostname.clone()).unwrap_or_default();
    CopyStatus { place, last_good, problem, is_recent, is_outdated, in_sync: None }
}

/// The age of a follower's first copy says nothing.
fn with_follower(mut status: CopyStatus, view: SyncView, wall: Wall) -> CopyStatus {
    status.last_good.iter_mut().filter(|_| view.is_in_sync).for_each(|copy| copy.taken_at = wall);
    let causes = Vec::from_iter(view.troubles.into_iter().map(|trouble| trouble.cause));
    CopyStatus {
        place: view.host.unwrap_or(status.place),
        is_recent: causes.is_empty(),
        problem: (!causes.is_empty()).then(|| causes.join("; ")),
        in_sync: Some(view.is_in_sync),
        ..status
    }
}

/// The same for the cluster's state in a target.
pub fn of_state(name: &str, target: &BackupTarget, wall: Wall) -> Option<CopyStatus> {
    let log = target.state_schedule.as_ref().map(|_| &target.state_backups)?;
    let problem = backup_problem(log, backup::state_due(target, wall), wall);
    let (place, last_good) = (name.to_owned(), log.last_good.clone());
    Some(CopyStatus { place, last_good, problem, is_recent: false, is_outdated: false, in_sync: None })
}

fn overdue_test(state: &State, volume: &Volume, wall: Wall) -> Option<String> {
    let due = restore_test::expected_at(state, volume, wall).filter(|_| !state.is_rehearsal())?;
    (wall.0.saturating_sub(due.0) > TEST_PATIENCE_MS).then(|| {
        let check = restore_test::settings(state, volume).and_then(|test| test.check.as_ref());
        let why = match check.filter(|check| backup::task_for(state, &Group::of_one(volume), check).is_none()) {
            Some(check) => format!("its check needs the service `{}`, which is not running", check.service),
            None => format!("it has not finished after more than {}", span(TEST_PATIENCE_MS)),
        };
        format!("the test that was due at {} is overdue: {why}", utc(due.0))
    })
}

fn backup_problem(log: &CopyLog, due: Option<Wall>, wall: Wall) -> Option<String> {
    let late = due.filter(|due| wall.0.saturating_sub(due.0) > PATIENCE_MS);
    let failure = log.failure.as_ref().map(|failure| failure.cause.clone());
    failure.or(late.map(|due| {
        format!("the backup scheduled for {} is overdue: it has not finished after more than an hour", utc(due.0))
    }))
}

/// How to go on from a copy of a volume that is lost.
pub(super) fn way_out(state: &State, volume: &Volume, wall: Wall) -> Option<String> {
    let title = (volume.is_live() && state.is_volume_lost(volume)).then(|| volume.key.title())?;
    if volume.is_reverted && state.is_node_up(volume.key.node) && !state.is_missing(volume) {
        return Some(reverted_words::choices(state, volume));
    }
    let taken = |log: &CopyLog| log.last_good.as_ref().map(|copy| ago(copy.taken_at, wall));
    // A restored State does not know the backups that were made after it.
    let newer = if state.recovery().is_some() { ", or a newer backup" } else { "" };
    let newer = if volume.is_outdated(CopyKind::Backup) { ", before the volume's data was replaced" } else { newer };
    let restore = taken(&volume.backups).map(|when| {
        format!(
            "`{}` lets the service continue from the backup that was taken {when}{newer}",
            command!("ctl backup restore {}", backup::restore_subject(state, volume))
        )
    });
    let Some(when) = taken(&volume.standby).filter(|_| !volume.standby.is_missing) else { return restore };
    let found = match promotion::of(state, volume) {
        Ok(found) => found,
        Err(why) => return Some(Vec::from_iter([why].into_iter().chain(restore)).join("; ")),
    };
    let is_doubtful = volume.standby.is_used_up && volume.locked_until.is_none();
    let doubt = if is_doubtful { " (an interrupted promotion or move may have left it unusable)" } else { "" };
    let when = if volume.follower().is_some() { format!("was complete {when}") } else { format!("was taken {when}") };
    let copy = format!("the standby copy on {}, which {when}{doubt}", state.node_name(found.mirror.node));
    let promote = match (promotion::automatic_at(state, &found), &volume.standby.failure) {
        (Ok(_), Some(failure)) if is_failed_promotion(&failure.cause) => {
            format!("{}; the cluster keeps trying", failure.cause)
        }
        (Ok(_), _) if state.wants_sync(volume) => {
            format!(
                "the service automatically switches to the copy on {}, which is in sync",
                state.node_name(found.mirror.node)
            )
        }
        (Ok(_), _) => {
            format!(
                "once the old task has certainly stopped (`on_lost: fence`), the service automatically switches to \
                 {copy}"
            )
        }
        (Err(why), _) => {
            format!(
                "run `{}` to switch to {copy}. The switch does not happen automatically, because {why}",
                command!("ctl volume promote {}", title)
            )
        }
    };
    Some(match restore {
        Some(restore) if is_doubtful => format!("{promote}; if the copy is unusable, {restore}"),
        Some(restore) if found.group.is_outdated(CopyKind::Standby) => {
            format!("{restore}. For the earlier data, {promote}")
        }
        _ => promote,
    })
}

/// The cause and the next step, if a copy of one of the project's volumes has a problem.
pub(super) fn trouble(state: &State, project: &ProjectName, wall: Wall) -> Option<(String, String)> {
    if let Some(volume) = state.volumes_in(project).find(|volume| volume.is_live() && volume.is_reverted) {
        return Some((reverted_words::cause(state, volume), reverted_words::choices(state, volume)));
    }
    let of_volume = |volume: &Volume| {
        CopyKind::ALL.into_iter().find_map(|kind| {
            let status = status(state, volume, kind, wall).filter(|status| !status.is_recent)?;
            let cause = format!("{} of volume `{}`: {}", kind.as_str(), volume.key.name, status.problem.as_ref()?);
            let age = status.age(kind, wall);
            Some((cause, format!("the services keep running, and {age}; `ctl volume list` shows all copies")))
        })
    };
    let of_wal = |volume: &Volume| {
        let status = crate::wal::status(state, volume)?;
        let cause = format!("write-ahead log of volume `{}`: {}", volume.key.name, status.problem()?);
        let list = command!("ctl backup list {}", volume.key.title());
        Some((
            cause,
            format!("the services keep running, and {}; `{list}` shows what can be restored", status.age(wall)),
        ))
    };
    state
        .volumes_in(project)
        .filter(|volume| volume.is_live())
        .find_map(|volume| of_volume(volume).or_else(|| of_wal(volume)))
}

/// Completes the explanation of a service by the copies of its volumes.
pub(super) fn add_to(told: &mut Explanation, state: &State, service: &Service, wall: Wall) {
    let own = state.volumes_in(&service.key.project).filter(|volume| service.mounts(&volume.docker_name));
    for volume in own.filter(|_| service.is_active() && !state.is_paused()) {
        if let Some(way_out) = way_out(state, volume, wall) {
            told.next = format!(
                "the service waits for volume `{}` on {}; {way_out}",
                volume.key.name,
                state.node_name(volume.key.node)
            )
            .into();
            if volume.is_reverted && state.is_node_up(volume.key.node) {
                told.cause = reverted_words::cause(state, volume);
            }
            if state.is_engine_down(volume.key.node) {
                told.next = format!(
                    "{}; if Docker does not come back, {way_out}",
                    super::lost::start_docker(state, volume.key.node)
                )
                .into();
            }
            continue;
        }
        for kind in CopyKind::ALL {
            let Some(status) = status(state, volume, kind, wall) else { continue };
            let is_empty = kind == CopyKind::Backup && status.last_good.iter().any(GoodCopy::is_empty_snapshot);
            let elsewhere = is_empty.then(|| empty::data_elsewhere(state, &Group::of_one(volume))).flatten();
            let problem = String::from_iter(status.problem.iter().chain(&elsewhere).map(|text| format!("; {text}")));
            told.detail.push(format!(
                "{} of volume `{}`: {}{problem}",
                kind.as_str(),
                volume.key.name,
                status.age(kind, wall)
            ));
        }
        if let Some(status) = crate::wal::status(state, volume) {
            let problem = status.problem().map(|text| format!("; {text}")).unwrap_or_default();
            told.detail.push(format!("write-ahead log of volume `{}`: {}{problem}", volume.key.name, status.age(wall)));
        }
    }
}
