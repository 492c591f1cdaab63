//! Queries on jobs, backup targets and the copies of volumes.

use proto_model::compat::versions::OWN_SNAPSHOTS;
use proto_model::id::{NodeId, ServiceKey};
use proto_model::spec::CopyPolicy;
use proto_model::states::ServiceChange;
use proto_model::task_state::{Phase, TaskStatus};
use std::sync::Arc;

use super::{CONTENTS, State};
use crate::model::copies::{BackupTarget, VolumeSet};
use crate::model::job::{JobRecord, JobRun};
use crate::model::{EventKind, Project, Service, Volume};

impl State {
    pub fn jobs(&self) -> impl Iterator<Item = (&ServiceKey, &Arc<JobRecord>)> {
        self.jobs.iter()
    }

    pub fn job(&self, key: &ServiceKey) -> Option<&Arc<JobRecord>> {
        self.jobs.get(key)
    }

    /// The run of this name, with the key of its job.
    pub fn job_run(&self, run: &ServiceKey) -> Option<(&ServiceKey, &JobRun)> {
        let first = ServiceKey { project: run.project.clone(), service: super::lowest_service() };
        let mut own = self.jobs.range(first..).take_while(|(job, _)| job.project == run.project);
        own.find_map(|(job, record)| Some((job, record.runs.iter().find(|known| known.name == run.service)?)))
    }

    /// Whether an event only repeats what the job's own say. A job for each minute would push all other events out.
    pub(super) fn is_routine_of_run(&self, subject: &str, kind: &EventKind) -> bool {
        const ROUTINE: [EventKind; 8] = [
            EventKind::Service(ServiceChange::Created),
            EventKind::TaskCreated,
            EventKind::TaskRunning,
            EventKind::TaskExited,
            EventKind::ServiceRemoving,
            EventKind::TaskStopping,
            EventKind::TaskStopped,
            EventKind::Service(ServiceChange::Removed),
        ];
        let run = || {
            let (project, name) = subject.strip_suffix(".1").unwrap_or(subject).split_once('/')?;
            self.job_run(&ServiceKey { project: project.parse().ok()?, service: name.parse().ok()? })
        };
        !self.jobs.is_empty() && ROUTINE.contains(kind) && run().is_some()
    }

    pub fn backup_targets(&self) -> impl Iterator<Item = (&String, &Arc<BackupTarget>)> {
        self.backup_targets.iter()
    }

    pub fn backup_target(&self, name: &str) -> Option<&Arc<BackupTarget>> {
        self.backup_targets.get(name)
    }

    /// What the manifest of the volume's own project asks for. A project cannot have another's volume copied.
    pub fn copy_policy(&self, volume: &Volume) -> Option<&CopyPolicy> {
        let project = self.project(&volume.key.project).filter(|project| project.deletion.is_none())?;
        let policy = project.spec().copies.get(&volume.key.name).or_else(|| self.policy_before_update(project, volume));
        policy.filter(|_| volume.is_live() && !volume.external)
    }

    /// A volume that an update leaves is copied as before until the update is done: old tasks may still write to it,
    /// and a rollback would return to it.
    fn policy_before_update<'a>(&self, project: &'a Project, volume: &Volume) -> Option<&'a CopyPolicy> {
        if self.version() < CONTENTS || project.releases.iter().all(|release| release.spec.copies.is_empty()) {
            return None;
        }
        let name = &volume.docker_name;
        let still_needs = |service: &Service| {
            service.would_mount_after_rollback(name) || self.tasks_of(&service.key).any(|task| task.mounts(name))
        };
        let mut leaving =
            self.services_of(&project.name).filter(|s| s.is_updating() && !s.mounts(name) && still_needs(s));
        let left = leaving.find_map(|service| {
            let (spec, key) = project.last_mounting(&service.key.service, name)?;
            spec.copies.get(&key)
        });
        // The new version may still mount it, to read the old data.
        let mut returning = self.services_of(&project.name).filter(|s| s.would_mount_after_rollback(name));
        left.or_else(|| {
            returning.find_map(|service| {
                let from = service.rollout.as_ref()?.from.as_ref().filter(|_| self.version() >= OWN_SNAPSHOTS)?;
                project.numbered(from.release)?.spec.copies.get(&volume.key.name)
            })
        })
    }

    /// `None` unless all of them are still there.
    pub fn volumes_of_set(&self, set: &VolumeSet) -> Option<Vec<&Arc<Volume>>> {
        let record = |(name, uid): &(String, _)| {
            let volume = self.record_on(&set.project, name, set.node)?;
            (volume.uid == *uid && volume.key.project == set.project && !volume.removing).then_some(volume)
        };
        set.volumes.iter().map(record).collect()
    }

    /// Whether the volume's data cannot be reached where it was. A failed disk often takes only Docker with it.
    pub fn is_volume_lost(&self, volume: &Volume) -> bool {
        !self.is_node_up(volume.key.node)
            || self.is_missing(volume)
            || volume.is_reverted
            || self.is_engine_down(volume.key.node) && self.is_volume_at_rest(volume)
    }

    /// Whether no task on a node that is up can still write to the volume.
    pub fn is_volume_at_rest(&self, volume: &Volume) -> bool {
        let is_gone = |status: &TaskStatus| status.has_lost_process() || status.phase != Phase::Running;
        !self.is_node_up(volume.key.node)
            || self
                .tasks_using(volume)
                .all(|task| task.is_complete() || self.is_engine_down(task.node) && is_gone(&task.status))
    }

    pub fn is_engine_down(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(|node| node.is_up() && node.engine_down_since.is_some())
    }
}
