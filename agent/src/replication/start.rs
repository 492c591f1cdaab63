//! What the worker does for a task with a duty when it creates, starts and removes its container.
//!
//! Only the agent starts containers, so a primary whose commits must wait never starts without that setting.

use agent_postgres::settings::{Circumstances, DIRECTORY, settings};
use agent_postgres::{commits_wait, data_dir, data_dirs};
use proto::assignment::Assignment;
use proto::id::{NodeId, TaskId};
use proto::label;
use proto::replication::{SyncDuty, SyncRole};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::settings_dir::{SettingsDir, blocking, free_bytes, is_released};
use super::{duty_of, is_follower, with_label};
use crate::copies::FollowerCopy;
use crate::files::Files;
use crate::runtime::ContainerRuntime;
use crate::task_paths::database_settings;

#[derive(Debug, Clone)]
pub struct Starts {
    pub runtime: Arc<dyn ContainerRuntime>,
    pub files: Arc<Files>,
    pub data_dir: PathBuf,
}

impl Starts {
    /// The directories that the container needs, by their paths in it.
    pub async fn mounts(&self, node: NodeId, task: &Assignment) -> Result<BTreeMap<String, PathBuf>, String> {
        let Some(duty) = self.duty(task)? else { return Ok(BTreeMap::new()) };
        let dir = self.settings_dir(task, duty).await?;
        let mut mounts = BTreeMap::from([(DIRECTORY.to_owned(), dir.0)]);
        if duty.role.is_follower() {
            mounts.insert(duty.target.clone(), self.copy(node, duty).await?.dir);
        }
        Ok(mounts)
    }

    /// What it returns must be kept until the container has started.
    pub async fn prepare(&self, node: NodeId, task: &Assignment) -> Result<Option<File>, String> {
        let Some((duty, access)) = self.duty(task)?.zip(self.runtime.access()) else { return Ok(None) };
        let dir = self.settings_dir(task, duty).await?;
        if !duty.role.is_follower() {
            let volume = access.plain_volume_dir(&duty.volume).await.map_err(|error| error.to_string())?;
            let (duty, is_released) = (duty.clone(), is_released(&self.data_dir, duty));
            let must_wait = commits_wait(&duty, is_released);
            let prepared =
                blocking(move || prepare_primary(&dir, &volume.unwrap_or_default(), &duty, is_released)).await;
            return match prepared {
                Err(why) if must_wait => Err(format!("the database must not start without its follower: {why}")),
                _ => Ok(None),
            };
        }
        let copy = self.copy(node, duty).await?;
        let (owner, lock) = copy.lend(access, duty).await.map_err(|error| error.to_string())?;
        let password = match duty.password.as_ref().filter(|_| !dir.has_password()) {
            Some(secret) => Some(self.files.source().fetch(secret).await?),
            None => None,
        };
        let wanted = settings(duty, Circumstances { free_bytes: free_bytes(&copy.dir), ..Circumstances::default() });
        blocking(move || {
            password.map_or(Ok(()), |password| dir.write_password(&password, owner))?;
            dir.write(&wanted).map(|_| Some(lock))
        })
        .await
    }

    fn duty<'a>(&self, task: &'a Assignment) -> Result<Option<&'a SyncDuty>, String> {
        match &task.sync {
            duty if is_follower(task) && duty.as_ref().is_none_or(|duty| duty.mirror.is_empty()) => {
                Err("this follower has no standby copy any more".to_owned())
            }
            duty => Ok(duty.as_ref().filter(|_| self.runtime.access().is_some())),
        }
    }

    async fn settings_dir(&self, task: &Assignment, duty: &SyncDuty) -> Result<SettingsDir, String> {
        let dir = SettingsDir::of(&self.files, task.task);
        dir.create().map_err(|error| format!("cannot create {}: {error}", dir.0.display()))?;
        if duty.role.is_follower() || dir.volume().as_ref() == Some(&duty.volume) {
            return Ok(dir);
        }
        let name = duty.volume.clone();
        blocking(move || dir.write_volume(&name).map(|()| dir)).await
    }

    async fn copy(&self, node: NodeId, duty: &SyncDuty) -> Result<FollowerCopy, String> {
        FollowerCopy::find(&*self.runtime, node, duty).await.map_err(|error| error.to_string())
    }
}

/// For a container that has stopped. Whatever uses its volume next may not bound our slots.
pub async fn clean_up(runtime: &dyn ContainerRuntime, agent_dir: &Path, task: &Assignment) {
    let task = &with_label(task, &SettingsDir(agent_dir.join(database_settings(task.task))));
    let had_duty = task.sync.is_some() || task.container.labels.contains_key(label::POSTGRES);
    if had_duty && !is_follower(task) {
        park_slots(runtime, duty_of(task).1.volume).await;
    }
}

/// Like `clean_up`, for a container whose task this node no longer has.
pub async fn clean_up_orphan(runtime: &dyn ContainerRuntime, agent_dir: &Path, task: TaskId) {
    if let Some(name) = SettingsDir(agent_dir.join(database_settings(task))).volume() {
        park_slots(runtime, name).await;
    }
}

async fn park_slots(runtime: &dyn ContainerRuntime, name: String) {
    let Some(access) = runtime.access() else { return };
    let parked = async {
        let Some(volume) = access.plain_volume_dir(&name).await.map_err(|error| error.to_string())? else {
            return Ok(());
        };
        let users = access.volume_users(&[(name.clone(), volume.clone())]).await.map_err(|error| error.to_string())?;
        match users.iter().any(|user| user.pid.is_some() && user.can_write) {
            true => Ok(()),
            false => blocking(move || data_dir::park(&volume)).await,
        }
    };
    if let Err(why) = parked.await {
        tracing::warn!(why, volume = name, "cannot remove Wherry's replication slots from a database's volume");
    }
}

fn prepare_primary(dir: &SettingsDir, volume: &Path, duty: &SyncDuty, is_released: bool) -> io::Result<()> {
    dir.write(&settings(duty, Circumstances { is_released, free_bytes: free_bytes(volume), has_shipped: false }))?;
    let found = data_dirs(volume)?;
    for (_, data) in &found {
        data_dir::include_settings(data)?;
        if duty.role != SyncRole::Alone {
            data_dir::admit_follower(data)?;
        }
    }
    data_dir::unpark(volume)?;
    match found.is_empty() && duty.role == SyncRole::Wait {
        true => Err(io::Error::other("its volume has no database any more")),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_primary_that_must_wait_gets_its_setting_back_or_does_not_start() {
        let root = tempfile::tempdir().unwrap();
        let (dir, volume) = (SettingsDir(root.path().join("settings")), root.path().join("_data"));
        dir.create().and_then(|()| fs::create_dir_all(volume.join("global"))).unwrap();
        let duty = SyncDuty { role: SyncRole::Wait, follower: 3, ..SyncDuty::default() };
        assert!(prepare_primary(&dir, &volume, &duty, false).is_err(), "a new database would not read the settings");
        for (name, content) in [("PG_VERSION", "15"), ("global/pg_control", ""), ("postgresql.conf", "")] {
            fs::write(volume.join(name), content).unwrap();
        }
        fs::remove_file(dir.0.join("wherry.conf")).unwrap();
        prepare_primary(&dir, &volume, &duty, false).unwrap();
        assert!(fs::read_to_string(dir.0.join("wherry.conf")).unwrap().contains("names = 'wherry_follower_3'"));
        assert!(fs::read_to_string(volume.join("postgresql.conf")).unwrap().contains("include_if_exists"));
    }
}
