//! The running server of a task: a session with it, and its settings.

use agent_postgres::settings::Settings;
use agent_postgres::sql;
use proto::id::TaskId;
use proto::spec::Hook;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

use super::settings_dir::{SettingsDir, blocking};
use crate::postgres::Psql;
use crate::runtime::ContainerRuntime;
use crate::view::View;

/// A server that refuses sessions for longer is reported, and is asked less often.
const STARTS_WITHIN: Duration = Duration::from_secs(15);
pub const AGAIN_AFTER: Duration = Duration::from_secs(3);
const OWNER: &str = r#"stat -c %u:%g "$PGDATA/postmaster.pid""#;
const HANG_UP: &str = r#"read -r pid <"$PGDATA/postmaster.pid" && kill -HUP "$pid""#;
/// Also succeeds if the server has no connection left. Without a name, it needs the user's line in `/etc/passwd`.
const IS_READY: &str = r#"{ read -r skip; read -r skip; read -r skip; read -r port; read -r socket; read -r address; } \
<"$PGDATA/postmaster.pid" && [ -n "$address" ] && exec pg_isready -qU postgres -h "${socket:-localhost}" -p "$port""#;
const SHUT_OUT_AFTER: Duration = Duration::from_secs(2);
const COMMAND_WITHIN_MS: u64 = 5_000;

#[derive(Debug)]
pub struct Server {
    pub runtime: Arc<dyn ContainerRuntime>,
    views: watch::Receiver<View>,
    task: TaskId,
    dir: SettingsDir,
    session: Option<Psql>,
    failure: Option<Failure>,
    /// Whether it was told to read the present settings. An earlier agent may have died before it could tell it.
    is_told: bool,
}

#[derive(Debug)]
struct Failure {
    why: String,
    since: Instant,
    last: Instant,
    /// Since when the server has been accepting connections nevertheless.
    ready_since: Option<Instant>,
}

impl Server {
    pub fn new(
        runtime: Arc<dyn ContainerRuntime>,
        views: watch::Receiver<View>,
        task: TaskId,
        dir: SettingsDir,
    ) -> Server {
        Server { runtime, views, task, dir, session: None, failure: None, is_told: false }
    }

    /// `None` unless it runs.
    pub fn container(&self) -> Option<String> {
        let view = self.views.borrow();
        let runs = view.pids.as_ref().is_some_and(|pids| pids.contains_key(&self.task));
        view.containers.get(&self.task).filter(|_| runs).map(|(container, _)| container.clone())
    }

    /// Another session, for work that must neither hold up nor end the one that reads.
    pub fn open(&self, is_follower: bool) -> impl Future<Output = Result<Psql, String>> + use<> {
        let (runtime, container) = (Arc::clone(&self.runtime), self.container());
        async move {
            let (access, container) = runtime.access().zip(container).ok_or("the container does not run")?;
            if is_follower {
                Psql::open_follower(access, &container).await
            } else {
                Psql::open(access, &container).await
            }
        }
    }

    /// Between readings from two sessions there is always a `None`.
    pub async fn read<T: DeserializeOwned>(&mut self, sql: &str, is_follower: bool) -> Option<T> {
        if self.session.is_none() && self.container().is_none() {
            self.failure = None;
            return None;
        }
        if self.failure.as_ref().is_some_and(|f| f.since.elapsed() > STARTS_WITHIN && f.last.elapsed() < AGAIN_AFTER) {
            return None;
        }
        let (session, new) = (self.session.take(), self.open(is_follower));
        let read = async {
            let mut psql = match session {
                Some(psql) => psql,
                None => new.await?,
            };
            psql.json(sql).await.map(|reading| (psql, reading))
        };
        match Box::pin(read).await {
            Ok((psql, reading)) => {
                (self.session, self.failure) = (Some(psql), None);
                Some(reading)
            }
            Err(why) => {
                let is_ready = !is_follower && self.run(&["sh", "-c", IS_READY]).await.is_some();
                let (last, earlier) = (Instant::now(), self.failure.as_ref());
                let ready_since = is_ready.then(|| earlier.and_then(|f| f.ready_since).unwrap_or(last));
                self.failure = Some(Failure { why, since: earlier.map_or(last, |f| f.since), last, ready_since });
                None
            }
        }
    }

    /// Whether it is up, and yet gives the agent no session: commits that wait may have taken all connections.
    pub fn shuts_out(&self) -> bool {
        self.failure.as_ref().is_some_and(|f| f.ready_since.is_some_and(|since| f.last - since >= SHUT_OUT_AFTER))
    }

    /// Why it cannot be read, unless it may just be starting.
    pub fn problem(&self) -> String {
        let lasting = self.failure.as_ref().filter(|failure| failure.since.elapsed() > STARTS_WITHIN);
        lasting.map(|failure| format!("Wherry cannot query the database: {}", failure.why)).unwrap_or_default()
    }

    /// Has the server read them, if they are new. A container that does not run gets them from `start`.
    pub async fn configure(&mut self, settings: Settings) -> Result<(), String> {
        let dir = self.dir.clone();
        let runs = self.session.is_some() || self.container().is_some();
        // Without a reading, nothing else would show that a signal has failed.
        if runs && (blocking(move || dir.write(&settings)).await? || !self.is_told && self.shuts_out()) {
            self.reload().await;
        }
        Ok(())
    }

    /// For a server that cannot be read: whether it was told of the last settings, or gets them when it starts.
    pub fn is_configured(&self) -> bool {
        self.views.borrow().pids.as_ref().is_some_and(|pids| self.is_told || !pids.contains_key(&self.task))
    }

    /// The next reading shows whether this has worked.
    pub async fn reload(&mut self) {
        let has_asked = match &mut self.session {
            Some(psql) => psql.rows(sql::RELOAD).await.is_ok(),
            None => false,
        };
        // Commits that wait may have taken all connections.
        self.is_told = has_asked || self.hang_up().await.is_some();
    }

    /// As the server's own user, because root may lack the capability to signal it.
    fn hang_up(&self) -> impl Future<Output = Option<()>> + use<> {
        let (runtime, container, owner) = (Arc::clone(&self.runtime), self.container(), self.run(&["sh", "-c", OWNER]));
        async move {
            let user = owner.await.map(|owner| owner.trim().to_owned());
            let hook = Hook { command: ["sh", "-c", HANG_UP].map(str::to_owned).into(), user, ..Hook::default() };
            (runtime.run_hook(&container?, &hook, COMMAND_WITHIN_MS).await.ok()?.exit_code == 0).then_some(())
        }
    }

    /// The output of a command in the container, if it succeeds.
    pub fn run(&self, command: &[&str]) -> impl Future<Output = Option<String>> + use<> {
        let (runtime, container) = (Arc::clone(&self.runtime), self.container());
        let command = Vec::from_iter(command.iter().map(|word| (*word).to_owned()));
        async move {
            let outcome = runtime.exec(&container?, &command, COMMAND_WITHIN_MS).await.ok()?;
            (outcome.exit_code == 0).then_some(outcome.output)
        }
    }
}
