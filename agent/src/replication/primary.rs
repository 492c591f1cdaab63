//! Keeps a running primary as its duty says: its settings, its slots and the follower's role.

use agent_postgres::settings::{Circumstances, settings};
use agent_postgres::{ARCHIVE_SLOT, Dir, Lsn, Reading, Watch, commits_wait, data_dir, sql};
use proto::assignment::Assignment;
use proto::replication::{SyncDuty, SyncReport, SyncRole, SyncStage};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::duty_of;
use super::server::{AGAIN_AFTER, Server};
use super::settings_dir::{blocking, confirm_release, forget_release, free_bytes, is_released};
use crate::files::{BlobSource, Files};
use crate::postgres::path_in_volume;
use crate::runtime::ContainerRuntime;

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// For a server without a follower, once it lacks nothing or `SET_UP_WITHIN` has passed.
const IDLE_LOOK_EVERY: Duration = Duration::from_secs(5);
const SET_UP_WITHIN: Duration = Duration::from_secs(60);
const DISK_LOOK_EVERY: Duration = Duration::from_secs(10);
/// No copies are made while there is a follower, so the volume's mark rises by time.
const MARK_EVERY: Duration = Duration::from_secs(5);
const BARRIER_WITHIN: Duration = Duration::from_secs(600);
const PASSWORD_WITHIN: Duration = Duration::from_secs(10);

struct Primary<'a> {
    server: Server,
    secrets: Arc<dyn BlobSource>,
    data_dir: &'a Path,
    began: Instant,
    watch: Watch,
    /// The volume's directory, its free space, and when that was seen.
    volume: Option<(PathBuf, u64, Instant)>,
    /// The round for which this session's data directory was last given our lines, and when.
    attached: Option<(u64, Instant)>,
    obstacle: Option<String>,
    /// Where the archive's slot was when it was first seen.
    first_kept: Option<Lsn>,
    has_shipped: bool,
    /// These two run beside the readings, so that a stalled follower is noticed meanwhile. Each has one task at most.
    barrier: JoinSet<Result<Lsn, String>>,
    chores: JoinSet<Result<(), String>>,
    /// Why the last of either has failed.
    failure: String,
}

pub async fn keep(
    server: Server,
    files: &Files,
    data_dir: &Path,
    mut tasks: watch::Receiver<Assignment>,
    report: impl Fn(SyncReport),
) {
    let marks = raise_marks(Arc::clone(&server.runtime), tasks.clone());
    let mut primary = Primary {
        server,
        secrets: Arc::clone(files.source()),
        data_dir,
        began: Instant::now(),
        watch: Watch::default(),
        volume: None,
        attached: None,
        obstacle: None,
        first_kept: None,
        has_shipped: false,
        barrier: JoinSet::new(),
        chores: JoinSet::new(),
        failure: String::new(),
    };
    let looks = async {
        loop {
            let task = tasks.borrow_and_update().clone();
            let (seen, is_idle) = Box::pin(primary.look(&task)).await;
            report(seen);
            tokio::select! {
                Ok(()) = tasks.changed() => {}
                () = sleep(if is_idle { IDLE_LOOK_EVERY } else { LOOK_EVERY }) => {}
            }
        }
    };
    tokio::select! { () = looks => {}, () = marks => {} }
}

async fn raise_marks(runtime: Arc<dyn ContainerRuntime>, mut tasks: watch::Receiver<Assignment>) {
    let has_follower = |task: &Assignment| task.sync.as_ref().is_some_and(|duty| duty.role != SyncRole::Alone);
    while let Ok(volume) = tasks.wait_for(has_follower).await.map(|task| duty_of(&task).1.volume) {
        if let Err(error) = crate::copies::raise_mark(&runtime, volume).await {
            tracing::debug!(%error, "cannot raise the mark of a database's volume");
        }
        sleep(MARK_EVERY).await;
    }
}

impl Primary<'_> {
    /// Also returns whether nothing is left to do.
    async fn look(&mut self, task: &Assignment) -> (SyncReport, bool) {
        let (key, duty) = duty_of(task);
        let is_released = is_released(self.data_dir, &duty);
        if duty.role != SyncRole::Wait {
            forget_release(self.data_dir, &duty);
        }
        let free_bytes = self.free_bytes(&duty).await;
        let wanted = settings(&duty, Circumstances { is_released, free_bytes, has_shipped: self.has_shipped });
        let unwritten = self.server.configure(wanted.clone()).await.err().unwrap_or_default();
        let mut reading: Option<Reading> = self.server.read(&sql::read_primary(&duty), false).await;
        let is_loaded = reading.as_ref().is_some_and(|reading| reading.settings == wanted.digest);
        match &mut reading {
            Some(reading) => {
                let lacks_line = !is_loaded || duty.role != SyncRole::Alone && reading.is_follower_refused;
                let path = path_in_volume(task, &key, &reading.data_directory);
                self.attach(&duty, path, lacks_line).await;
                reading.obstacles.splice(..0, self.obstacle.clone());
            }
            None => self.attached = None,
        }
        let mut report = self.observe(&duty, is_released, reading.as_ref());
        if commits_wait(&duty, is_released) && self.server.shuts_out() {
            // Nobody would notice a lost follower, so the copy must not stay in sync.
            report.stage = SyncStage::Stalled;
        }
        let is_alone = reading.as_ref().map_or_else(|| self.server.is_configured(), |it| it.waits_for.is_empty());
        if is_released && is_alone && unwritten.is_empty() {
            let _ = confirm_release(self.data_dir, &duty);
        }
        let is_done = reading.is_some_and(|reading| self.do_chores(&duty, &reading));
        let problems = [report.problem, unwritten, self.server.problem(), self.failure.clone()];
        report.problem = problems.into_iter().find(|why| !why.is_empty()).unwrap_or_default();
        let is_settled = is_loaded && is_done || self.began.elapsed() > SET_UP_WITHIN;
        (report, duty.role == SyncRole::Alone && is_settled)
    }

    async fn free_bytes(&mut self, duty: &SyncDuty) -> u64 {
        let dir = match (&self.volume, self.server.runtime.access()) {
            (Some((_, free, at)), _) if at.elapsed() < DISK_LOOK_EVERY => return *free,
            (Some((dir, ..)), _) => Some(dir.clone()),
            (None, Some(access)) => access.plain_volume_dir(&duty.volume).await.ok().flatten(),
            (None, None) => None,
        };
        self.volume = dir.map(|dir| (dir.clone(), free_bytes(&dir), Instant::now()));
        self.volume.as_ref().map_or(0, |(_, free, _)| *free)
    }

    /// Adds our lines to the server's files. A database that was created by this start has none yet.
    async fn attach(&mut self, duty: &SyncDuty, path: Option<String>, lacks_line: bool) {
        let is_done = |(round, at): (u64, Instant)| round == duty.round && (!lacks_line || at.elapsed() < AGAIN_AFTER);
        let Some((volume, ..)) = self.volume.clone().filter(|_| !self.attached.is_some_and(is_done)) else { return };
        let has_follower = duty.role != SyncRole::Alone;
        let is_in_volume = blocking(move || {
            let found = path.and_then(|path| Dir::open(&volume).and_then(|volume| volume.dir(&path)).ok());
            let Some(dir) = found.filter(|dir| dir.dir("pg_wal").is_ok()) else { return Ok(false) };
            data_dir::include_settings(&dir)?;
            if has_follower { data_dir::admit_follower(&dir) } else { Ok(()) }.map(|()| true)
        });
        let outside =
            || "PostgreSQL keeps its data or its log outside the volume; check PGDATA and the mount".to_owned();
        self.obstacle = is_in_volume.await.map_or_else(Some, |is_in_volume| (!is_in_volume).then(outside));
        if lacks_line && self.obstacle.is_none() {
            self.server.reload().await;
        }
        self.attached = Some((duty.round, Instant::now()));
    }

    fn observe(&mut self, duty: &SyncDuty, is_released: bool, reading: Option<&Reading>) -> SyncReport {
        let report = self.watch.observe(duty, is_released, reading, self.began.elapsed().as_millis() as u64);
        if !self.watch.needs_barrier() || self.watch.is_barrier_new() {
            self.barrier = JoinSet::new();
        }
        match self.barrier.try_join_next() {
            Some(Ok(Ok(position))) => self.watch.pass_barrier(position),
            Some(Ok(Err(why))) => self.failure = format!("cannot make a checkpoint: {why}"),
            _ => {}
        }
        if self.watch.needs_barrier() && self.barrier.is_empty() {
            let session = self.server.open(false);
            self.barrier
                .spawn(slow_to_fail(async { session.await?.value(sql::BARRIER, BARRIER_WITHIN).await?.parse() }));
        }
        report
    }

    /// Returns whether there are none.
    fn do_chores(&mut self, duty: &SyncDuty, reading: &Reading) -> bool {
        if let Some(slot) = reading.slot(ARCHIVE_SLOT) {
            self.has_shipped |= *self.first_kept.get_or_insert(slot.keeps_from) != slot.keeps_from;
        }
        if !self.chores.is_empty() {
            // This reading may be older than their end.
            if let Some(Ok(Err(why))) = self.chores.try_join_next() {
                self.failure = format!("cannot set up replication: {why}");
            }
            return false;
        }
        let (mut statements, secret) = (sql::chores(duty, reading), sql::missing_password(duty, reading).cloned());
        if statements.is_empty() && secret.is_none() {
            if !self.watch.needs_barrier() {
                self.failure.clear();
            }
            return true;
        }
        let (session, secrets, reading) = (self.server.open(false), Arc::clone(&self.secrets), reading.clone());
        self.chores.spawn(slow_to_fail(async move {
            if let Some(secret) = secret {
                let password =
                    timeout(PASSWORD_WITHIN, secrets.fetch(&secret)).await.map_err(|_| "no server answers")??;
                statements.push(sql::set_password(&reading, &secret, &password));
            }
            session.await?.rows(&statements.join("\n")).await.map(drop)
        }));
        false
    }
}

async fn slow_to_fail<T>(work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let why = match Box::pin(work).await {
        Ok(done) => return Ok(done),
        Err(why) => why,
    };
    sleep(AGAIN_AFTER).await;
    Err(why)
}
