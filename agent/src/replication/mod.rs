//! Carries out the `SyncDuty` of PostgreSQL tasks, and reports how far each has come.
//!
//! `start` runs in the worker's steps, so that no server starts without its settings. While a task runs, `primary` or
//! `follower` keeps its server as the duty says. The crate `agent_postgres` decides. A commit waits for none of this.

mod follower;
mod primary;
mod server;
mod settings_dir;
pub mod start;

use proto::assignment::{Assignment, AssignmentSet, Desired};
use proto::id::{NodeId, TaskId};
use proto::label;
use proto::replication::{SyncDuty, SyncReport};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::files::Files;
use crate::runtime::ContainerRuntime;
use crate::view::View;
use server::Server;
use settings_dir::SettingsDir;

pub type Reports = BTreeMap<TaskId, SyncReport>;

#[derive(Debug, Clone)]
pub struct Replication {
    pub node: NodeId,
    pub runtime: Arc<dyn ContainerRuntime>,
    pub files: Arc<Files>,
    pub data_dir: PathBuf,
    pub views: watch::Receiver<View>,
    pub reports: watch::Sender<Reports>,
}

impl Replication {
    /// Wakes only for new assignments, unless a task has a duty.
    pub async fn run(self, mut sets: watch::Receiver<Option<Arc<AssignmentSet>>>) {
        let (mut keepers, mut duties) = (JoinSet::new(), BTreeMap::<TaskId, watch::Sender<Assignment>>::new());
        loop {
            let set = sets.borrow_and_update().clone();
            let tasks = set.iter().flat_map(|set| set.tasks.values());
            let tasks = tasks.map(|task| with_label(task, &self.settings_dir(task)));
            let wanted =
                BTreeMap::from_iter(tasks.filter(|task| self.needs_keeper(task)).map(|task| (task.task, task)));
            duties.retain(|id, _| wanted.contains_key(id));
            for (id, task) in wanted {
                let sender = duties.entry(id).or_insert_with(|| {
                    let (sender, receiver) = watch::channel(Assignment::clone(&task));
                    keepers.spawn(Box::pin(self.clone().keep(receiver)));
                    sender
                });
                agent_dataplane::publish::publish(sender, task.into_owned());
            }
            while keepers.try_join_next().is_some() {}
            if sets.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// A task that stops keeps its settings, whatever its duty says. One that runs on without a duty commits alone.
    fn needs_keeper(&self, task: &Assignment) -> bool {
        let had_duty = || {
            task.container.labels.contains_key(label::POSTGRES)
                && !is_follower(task)
                && self.settings_dir(task).exists()
        };
        task.desired == Desired::Run && self.runtime.access().is_some() && (task.sync.is_some() || had_duty())
    }

    fn settings_dir(&self, task: &Assignment) -> SettingsDir {
        SettingsDir::of(&self.files, task.task)
    }

    /// Ends with the sender of `tasks`, and at once, because an open session would delay a smart shutdown.
    async fn keep(self, tasks: watch::Receiver<Assignment>) {
        let (task, mut ending) = (tasks.borrow().clone(), tasks.clone());
        let server = Server::new(self.runtime.clone(), self.views.clone(), task.task, self.settings_dir(&task));
        let report = |report: SyncReport| {
            let is_wanted = tasks.borrow().sync.is_some();
            self.reports.send_if_modified(|all| match is_wanted {
                true => all.insert(task.task, report.clone()) != Some(report),
                false => all.remove(&task.task).is_some(),
            });
        };
        let work = async {
            match is_follower(&task) {
                true => follower::keep(server, self.node, tasks.clone(), report).await,
                false => primary::keep(server, &self.files, &self.data_dir, tasks.clone(), report).await,
            }
        };
        tokio::select! {
            () = work => {}
            () = async { while ending.changed().await.is_ok() {} } => {}
        }
        self.reports.send_if_modified(|all| all.remove(&task.task).is_some());
    }
}

fn is_follower(task: &Assignment) -> bool {
    task.container.labels.contains_key(label::FOLLOWER_OF)
        || task.sync.as_ref().is_some_and(|duty| duty.role.is_follower())
}

/// The task with the label that names its database's volume, if its container was created with a duty.
///
/// The update that removes the keys makes a task without that label, which has a duty until the update is done. Its
/// slots must be dropped afterwards.
fn with_label<'a>(task: &'a Assignment, dir: &SettingsDir) -> Cow<'a, Assignment> {
    let may_lack_it = !task.volumes.is_empty() && !task.container.labels.contains_key(label::POSTGRES);
    let key = may_lack_it.then(|| key_of(task, &dir.volume()?)).flatten();
    let mut task = Cow::Borrowed(task);
    if let Some(key) = key {
        Arc::make_mut(&mut task.to_mut().container).labels.insert(label::POSTGRES.to_owned(), key);
    }
    task
}

/// The key of the database's volume, and the duty. A task without one commits alone.
fn duty_of(task: &Assignment) -> (String, SyncDuty) {
    let in_docker = |key: &String| Some(task.volumes.get(key)?.name_in_docker(&task.service.project, key));
    let duty = task.sync.clone().unwrap_or_else(|| SyncDuty {
        volume: task.container.labels.get(label::POSTGRES).and_then(in_docker).unwrap_or_default(),
        ..SyncDuty::default()
    });
    (key_of(task, &duty.volume).unwrap_or_default(), duty)
}

fn key_of(task: &Assignment, docker_name: &str) -> Option<String> {
    let found = task.volumes.iter().find(|(key, it)| it.name_in_docker(&task.service.project, key) == docker_name);
    found.map(|(key, _)| key.clone())
}
