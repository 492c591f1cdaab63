//! Lends a mirror's copy to a PostgreSQL follower, and takes it back for an install.
//!
//! From its first start the follower changes the files, so the mirror's index no longer vouches for them. One follower
//! at most runs on a copy, and none starts once an install has begun: both are decided under a lock on `copy`.

use agent_postgres::{Dir, data_dir, data_dirs, sql};
use proto::id::NodeId;
use proto::replication::SyncDuty;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::step::{Result, blocking, problem};
use super::storage::{Mirror, Purpose, Storage, check_file_name, save};
use crate::postgres::{Psql, path_below};
use crate::runtime::ContainerRuntime;
use crate::runtime::access::ContainerAccess;

/// A follower answers only when it has replayed enough to be consistent.
const ANSWERS_WITHIN: Duration = Duration::from_secs(30);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);
const PROMOTED_WITHIN: Duration = Duration::from_secs(600);
/// After that it is killed, and the next start replays the log.
const STOP_GRACE_MS: u64 = 60_000;

#[derive(Debug)]
pub struct FollowerCopy {
    mirror: Mirror,
    /// The volume's copy.
    pub dir: PathBuf,
}

impl FollowerCopy {
    pub async fn find(runtime: &dyn ContainerRuntime, node: NodeId, duty: &SyncDuty) -> Result<FollowerCopy> {
        check_file_name(&duty.volume)?;
        let docker = runtime.data_dir().await.ok_or_else(|| problem("cannot find Docker's data directory"))?;
        // It takes no turn among the steps, because it is held for as long as the follower runs.
        let storage = Storage::new(&docker, node, Default::default());
        let mirror = storage.open(&duty.mirror, Purpose::Other, &CancellationToken::new()).await?;
        Ok(FollowerCopy { dir: agent_mirror::data_dir(&mirror.root()).join(&duty.volume), mirror })
    }

    /// Whether a follower can never start on it, other than because it is being installed. Blocks.
    pub fn is_missing(&self, duty: &SyncDuty) -> bool {
        let is_complete = agent_mirror::is_complete(&self.mirror.root(), duty.generation).unwrap_or(true);
        !(self.mirror.promotion_mark().exists() || is_complete && data_directory(&self.dir, duty).is_ok())
    }

    /// Returns the owner of the data directory, and the lock, which must be held until the container has started.
    pub async fn lend(&self, access: &dyn ContainerAccess, duty: &SyncDuty) -> Result<((u32, u32), File)> {
        let lock = lock(&self.mirror).await?;
        if self.mirror.promotion_mark().try_exists()? {
            return Err(problem("this follower has been promoted, and does not start again"));
        }
        if !running_on(access, &self.mirror).await?.is_empty() {
            return Err(problem("an earlier follower still runs on this copy"));
        }
        let generation = self.mirror.whole_copy(duty.generation).await?.generation;
        if !self.mirror.follower_mark().try_exists()? {
            save(self.mirror.follower_mark(), &generation).await?;
        }
        let (dir, duty) = (self.dir.clone(), duty.clone());
        let owner = blocking(move || {
            let data = data_directory(&dir, &duty)?;
            data_dir::make_follower(&data).and_then(|()| data.owner())
        });
        Ok((owner.await?, lock))
    }
}

/// Without it, the image would create an empty database.
fn data_directory(copy: &Path, duty: &SyncDuty) -> std::io::Result<Dir> {
    let wanted = path_below(&duty.target, &duty.data_directory);
    let found = data_dirs(copy)?.into_iter().find(|(path, _)| Some(path) == wanted.as_ref());
    found.map(|(_, dir)| dir).ok_or_else(|| std::io::Error::other("the standby copy has no database"))
}

async fn lock(mirror: &Mirror) -> Result<File> {
    let copy = mirror.dir.join("copy");
    let locked = blocking(move || File::open(copy).and_then(|file| file.lock().map(|()| file))).await;
    locked.map_err(|error| problem(format!("cannot open the standby copy: {error}")))
}

async fn running_on(access: &dyn ContainerAccess, mirror: &Mirror) -> Result<Vec<String>> {
    // No volume has a name with a slash.
    let users = access.volume_users(&[("/".to_owned(), mirror.root())]).await?;
    Ok(users.into_iter().filter(|user| user.pid.is_some()).map(|user| user.id).collect())
}

/// Promotes and stops the mirror's follower, if it has had one, and leaves a database that commits by itself.
pub(super) async fn promote(runtime: &dyn ContainerRuntime, mirror: &Mirror) -> Result<()> {
    let is_lent = mirror.follower_mark().try_exists()? && !mirror.install_journal().try_exists()?;
    let Some(access) = runtime.access().filter(|_| is_lent) else { return Ok(()) };
    let _lock = lock(mirror).await?;
    save(mirror.promotion_mark(), &()).await?;
    for container in running_on(access, mirror).await? {
        if let Err(why) = begin_timeline(access, mirror, &container).await {
            tracing::warn!(why, "cannot promote a follower while it runs; its next start replays the log instead");
        }
        runtime.stop(&container, STOP_GRACE_MS).await?;
    }
    if !running_on(access, mirror).await?.is_empty() {
        return Err(problem("the follower does not stop; check Docker's log on the node"));
    }
    let copies = agent_mirror::data_dir(&mirror.root());
    blocking(move || {
        for copy in std::fs::read_dir(copies)? {
            data_dirs(&copy?.path())?.iter().try_for_each(|(_, dir)| data_dir::end_following(dir))?;
        }
        Ok(())
    })
    .await
}

async fn begin_timeline(
    access: &dyn ContainerAccess,
    mirror: &Mirror,
    container: &str,
) -> std::result::Result<(), String> {
    let until = Instant::now() + ANSWERS_WITHIN;
    let mut psql = loop {
        match Psql::open_follower(access, container).await {
            Ok(psql) => break psql,
            Err(why) if Instant::now() > until || running_on(access, mirror).await.is_ok_and(|all| all.is_empty()) => {
                return Err(why);
            }
            Err(_) => sleep(ASK_AGAIN_AFTER).await,
        }
    };
    let is_promoted = psql.value(sql::PROMOTE, PROMOTED_WITHIN).await? == "t";
    is_promoted.then_some(()).ok_or_else(|| "PostgreSQL has not finished its recovery".to_owned())
}
