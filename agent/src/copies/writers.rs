//! Finds the volumes of a capture, and keeps containers from writing to them during its last pass.
//!
//! Docker is asked before and after a pause but never during it, so that a slow Docker makes no pause longer.
//!
//! # Caveats
//! These writers go unnoticed: a process of the host, a container that mounts a directory above the volume's, and a
//! container that is both started and removed within one pause.

use agent_mirror::{Source, Writers};
use proto::inventory::DataCheck;
use proto::v1;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

use super::freezer::{Freezer, Frozen, GUARD_SLACK};
use super::step::{CopyError, Result, StepContext, problem, unless_cancelled};
use super::storage::check_file_name;
use super::swap::{DirectoryId, Volumes};
use super::unfinished::UnfinishedInstalls;
use crate::runtime::Scope;
use crate::runtime::access::VolumeUser;
use crate::runtime::pauses::PauseTurn;

/// A writer may have exited just now, or be waiting for the disk.
const FREEZE_ATTEMPTS: usize = 3;
const FREEZE_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Volumes that have passed their checks.
#[derive(Debug, Clone, PartialEq)]
pub struct Sources {
    checks: Vec<v1::DataCheck>,
    /// Each as `VOLUME/PATH`.
    excluded: Vec<String>,
    dirs: Vec<(PathBuf, DirectoryId)>,
}

impl Sources {
    pub async fn find(context: &StepContext, checks: &[v1::DataCheck], excluded: &[String]) -> Result<Sources> {
        checks.iter().try_for_each(|check| check_file_name(&check.name))?;
        let asked = checks.iter().map(|check| check.name.clone()).collect();
        UnfinishedInstalls::of(&context.data_dir).check(checks.iter().map(|check| &check.name)).map_err(problem)?;
        let inventory = context.runtime.inventory(&context.identity, &asked, Scope::Asked).await?;
        let mut dirs = Vec::new();
        for v1::DataCheck { name, title, must_exist, labelled, has_standby, .. } in checks.iter().cloned() {
            // Foreign writers are no obstacle, because they are paused too.
            let check =
                DataCheck { name: name.clone(), title, must_exist, labelled, has_standby, ..DataCheck::default() };
            if let Some(why) = crate::engine::data::problem(&check, &inventory, None) {
                return Err(problem(why));
            }
            let dir = context.runtime.find(&name).await?.ok_or_else(|| {
                problem(format!(
                    "cannot copy Docker volume `{name}`: it does not exist on this node as a plain local volume. \
                     Wherry cannot copy volumes that set `driver` or `driver_opts`"
                ))
            })?;
            let id = DirectoryId::of(&dir).ok_or_else(|| problem(format!("{} is not a directory", dir.display())))?;
            dirs.push((dir, id));
        }
        Ok(Sources { checks: checks.to_vec(), excluded: excluded.to_vec(), dirs })
    }

    pub async fn check_again(&self, context: &StepContext) -> Result<()> {
        let is_same = Sources::find(context, &self.checks, &self.excluded).await? == *self;
        is_same.then_some(()).ok_or_else(|| problem("a volume was replaced while it was being copied; try again"))
    }

    pub fn list(&self) -> Vec<Source> {
        let both = self.checks.iter().zip(&self.dirs);
        let excluded = |name: &str, dir: &Path| {
            let own = self.excluded.iter().filter_map(|path| path.strip_prefix(name)?.strip_prefix('/'));
            own.map(str::to_owned).chain(agent_postgres::data_dir::slot_dirs(dir)).collect()
        };
        both.map(|(check, (dir, _))| Source {
            excluded: excluded(&check.name, dir),
            ..Source::whole(&check.name, dir.clone())
        })
        .collect()
    }
}

/// For the sender's blocking thread.
pub struct ContainerWriters<'a> {
    context: &'a StepContext,
    sources: &'a Sources,
    /// `None` if no container may run with the volumes.
    max_pause: Option<Duration>,
    before: Vec<VolumeUser>,
    pause: Option<(Frozen, PauseTurn<'a>)>,
    /// The sender's own measurement includes the checks that follow a pause.
    pub longest_pause: Duration,
}

impl<'a> ContainerWriters<'a> {
    pub fn new(context: &'a StepContext, sources: &'a Sources, max_pause: Option<Duration>) -> ContainerWriters<'a> {
        ContainerWriters { context, sources, max_pause, before: Vec::new(), pause: None, longest_pause: Duration::ZERO }
    }

    fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        Handle::current().block_on(unless_cancelled(&self.context.cancel, work))
    }

    fn writers(&self) -> Result<Vec<VolumeUser>> {
        let volumes = Vec::from_iter(self.sources.list().into_iter().map(|source| (source.name, source.dir)));
        let users = self.wait(self.context.access()?.volume_users(&volumes))??;
        match users.iter().find(|user| self.max_pause.is_none() && user.pid.is_some()) {
            Some(user) => {
                Err(problem(format!("container {:.12} is using the volume; stop that container first", user.id)))
            }
            None => Ok(users.into_iter().filter(|user| user.can_write).collect()),
        }
    }

    fn try_pause(&mut self) -> Result<Option<Instant>> {
        self.before = self.writers()?;
        let freezers = self.before.iter().filter_map(|user| Some(freezer_of(user.pid?, &user.id)));
        let freezers = freezers.collect::<io::Result<Vec<_>>>()?;
        let Some(max_pause) = self.max_pause.filter(|_| !freezers.is_empty()) else { return Ok(None) };
        // If the writers change during this wait, the check after the pause shows it.
        let containers = self.before.iter().map(|user| user.id.clone()).collect();
        let turn = self.wait(self.context.access()?.pauses().turn(containers))?;
        turn.begin(max_pause + GUARD_SLACK);
        let frozen = Frozen::freeze(freezers, max_pause, &self.context.data_dir)?;
        Ok(Some(self.pause.insert((frozen, turn)).0.since))
    }

    fn try_resume(&mut self) -> Result<bool> {
        if let Some((frozen, _)) = &self.pause {
            self.longest_pause = self.longest_pause.max(frozen.since.elapsed());
        }
        let has_held = self.pause.take().is_none_or(|pause| pause.0.holds());
        let after = self.writers()?;
        self.wait(self.sources.check_again(self.context))??;
        Ok(has_held && are_same_writers(&self.before, &after))
    }
}

impl Writers for ContainerWriters<'_> {
    fn pause(&mut self) -> io::Result<Option<Instant>> {
        for _ in 1..FREEZE_ATTEMPTS {
            match self.try_pause() {
                Err(CopyError::Io(_)) => std::thread::sleep(FREEZE_AGAIN_AFTER),
                other => return other.map_err(io::Error::other),
            }
        }
        self.try_pause().map_err(io::Error::other)
    }

    fn resume(&mut self) -> io::Result<bool> {
        self.try_resume().map_err(io::Error::other)
    }
}

fn freezer_of(pid: i64, container: &str) -> io::Result<Freezer> {
    Freezer::of(Path::new("/"), pid, container).ok_or_else(|| {
        io::Error::other(format!(
            "cannot pause container {container:.12}; check that its cgroup is visible to the agent in /sys/fs/cgroup"
        ))
    })
}

/// Only the removal of a stopped container makes no difference.
fn are_same_writers(before: &[VolumeUser], after: &[VolumeUser]) -> bool {
    after.iter().all(|user| before.contains(user))
        && before.iter().all(|user| user.pid.is_none() || after.contains(user))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_writer_that_started_or_exited_spoils_the_pause() {
        let user = |id: &str, pid, at: &str| VolumeUser { id: id.into(), pid, started_at: at.into(), can_write: true };
        let db = || user("db", Some(7), "1");
        let before = [db(), user("job", None, "1")];
        assert!(are_same_writers(&before, &before) && are_same_writers(&before, &[db()]));
        assert!(!are_same_writers(&before, &[]));
        assert!(!are_same_writers(&before, &[user("db", Some(8), "2")]));
        assert!(!are_same_writers(&before, &[db(), user("job", None, "2")]));
        assert!(!are_same_writers(&before, &[db(), user("new", Some(9), "2")]));
    }
}
