//! What a database's task and its follower are told.

use proto_model::assignment::Desired;
use proto_model::compat::versions::SYNC_STANDBY;
use proto_model::id::{NodeId, ProjectName};
use proto_model::label;
use proto_model::ranges::only_v4;
use proto_model::replication::{SyncDuty, SyncRole};
use proto_model::spec::{CopyPolicy, Mount, database_of};
use std::sync::Arc;

use crate::model::sync::{Follower, SyncPhase};
use crate::model::{Task, Volume};
use crate::state::State;

/// In the spec of a follower: where its database mounts the volume.
pub(super) const FOLLOWER_PATH: &str = "wherry.follower-path";

pub fn duty(state: &State, task: &Task) -> Option<SyncDuty> {
    if state.is_follower(task) {
        // Without a mirror, its node starts nothing.
        let dismissed = || SyncDuty { role: SyncRole::Follow, ..SyncDuty::default() };
        return Some(state.followed_by(task).map_or_else(dismissed, |(volume, own)| of_follower(state, volume, own)));
    }
    let project = &task.service.project;
    let records = task.volumes.iter().filter_map(|(key, volume)| {
        state.record_on(project, &volume.name_in_docker(project, key), task.node).filter(|own| is_concerned(state, own))
    });
    // While an update changes the database's volume, both have the key. The label names the task's own.
    let own = records.filter_map(|volume| Some((volume, database_mount(state, task, volume)?)));
    let (volume, mount) = own.min_by_key(|(_, mount)| mount.volume() != label_of(task))?;
    Some(SyncDuty { role: role_of_primary(volume.sync_phase()), target: mount.target.clone(), ..shared(state, volume) })
}

fn role_of_primary(phase: SyncPhase) -> SyncRole {
    match phase {
        SyncPhase::Alone => SyncRole::Alone,
        SyncPhase::Copying | SyncPhase::CatchingUp => SyncRole::Feed,
        SyncPhase::Joining | SyncPhase::InSync | SyncPhase::Promoting => SyncRole::Wait,
    }
}

fn of_follower(state: &State, volume: &Volume, follower: &Follower) -> SyncDuty {
    let mirror = volume.standby.mirror().filter(|mirror| mirror.node == follower.node);
    let target = state.follower_task(volume).and_then(|task| task.container.labels.get(FOLLOWER_PATH));
    SyncDuty {
        role: SyncRole::Follow,
        target: target.cloned().unwrap_or_default(),
        mirror: mirror.map(|mirror| mirror.name.clone()).unwrap_or_default(),
        generation: mirror.map_or(0, |mirror| mirror.generation.0),
        // A primary that is stopping still sends the end of its log.
        primary: database_tasks(state, volume).last().and_then(|task| only_v4(&task.addresses).next()),
        port: follower.port,
        data_directory: follower.data_directory.clone(),
        ..shared(state, volume)
    }
}

fn shared(state: &State, volume: &Volume) -> SyncDuty {
    let record = volume.sync.as_deref();
    SyncDuty {
        volume: volume.docker_name.clone(),
        archive: state.copy_policy(volume).is_some_and(|policy| policy.wal_keep_ms().is_some()),
        follower: volume.follower().map_or(0, |follower| follower.id),
        round: record.map_or(0, |record| record.round),
        password: record.filter(|record| record.follower.is_some()).map(|record| record.password.clone()),
        ..SyncDuty::default()
    }
}

fn is_concerned(state: &State, volume: &Volume) -> bool {
    let has_key = || state.copy_policy(volume).is_some_and(CopyPolicy::needs_postgres);
    volume.sync.is_some() || has_key() && state.version() >= SYNC_STANDBY
}

fn label_of(task: &Task) -> Option<&str> {
    task.container.labels.get(label::POSTGRES).map(String::as_str)
}

/// The task's mount of the volume, if it runs the database in it. The label outlasts the key and the service, and a
/// rollback can bring a container without the label back.
pub(super) fn database_mount<'a>(state: &State, task: &'a Task, volume: &Volume) -> Option<&'a Mount> {
    let project = &task.service.project;
    let is_it = |key: &str| task.volumes.get(key).is_some_and(|v| v.name_in_docker(project, key) == volume.docker_name);
    let mount = task.container.mounts.iter().find(|mount| !mount.read_only && mount.volume().is_some_and(is_it))?;
    let is_named = || {
        let found = state.project(project).zip(mount.volume()).and_then(|(own, key)| database_of(own.spec(), key));
        found.is_some_and(|(name, _)| *name == task.service.service)
    };
    let is_lasting = *project == volume.key.project && !state.service(&task.service)?.is_one_off();
    (is_lasting && (label_of(task) == mount.volume() || is_named())).then_some(mount)
}

/// The oldest first.
pub(super) fn database_tasks<'a>(state: &'a State, volume: &Volume) -> impl Iterator<Item = &'a Arc<Task>> {
    let here = state.tasks_on(volume.key.node).filter(|task| !task.is_prepared_only());
    here.filter(move |task| database_mount(state, task, volume).is_some())
}

pub fn primary_task<'a>(state: &'a State, volume: &Volume) -> Option<&'a Arc<Task>> {
    database_tasks(state, volume).filter(|task| task.desired == Desired::Run).last()
}

/// The nodes whose duties depend on the project's services, tasks and volumes.
pub fn concerned_nodes(state: &State, project: &ProjectName) -> Vec<NodeId> {
    let volumes = state.volumes_in(project).filter(|volume| is_concerned(state, volume));
    volumes.flat_map(|volume| volume.follower().map(|own| own.node).into_iter().chain([volume.key.node])).collect()
}
