//! Stops a node's containers without the control plane: when a dev cluster exits or a node is torn down.
//!
//! Uses the same order as deleting a project: dependents before their dependencies, everything else in parallel.

use agent_dataplane::protocol::DataplaneDir;
use futures_util::future::BoxFuture;
use proto::assignment::{Assignment, AssignmentSet};
use proto::limits::STOP_GRACE_DEFAULT_MS;
use proto::spec::ContainerSpec;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::config::{AgentError, Config};
use crate::files;
use crate::hooks;
use crate::images::garbage_collection::{self, OwnImages};
use crate::ledger::{Ledger, LedgerError};
use crate::runtime::docker::DockerRuntime;
use crate::runtime::{Container, ContainerRuntime, ContainerState, Exit, Identity, RuntimeError};

/// Exit code of a process that SIGKILL ended.
const KILLED: i32 = 137;
/// How long a stopped agent may take to release its directory.
const RELEASED_WITHIN: Duration = Duration::from_secs(20);
const LOCK_POLL: Duration = Duration::from_millis(50);

/// Removes the node's containers, network, task files and tmpfs. Keeps named volumes and the agent's persistent state.
/// The agent must not be running. Returns a warning if Docker cannot remove the empty network.
pub async fn teardown(config: &Config) -> Result<Option<String>, AgentError> {
    teardown_at(&config.data_dir, &config.docker).await
}

/// `teardown`, for callers that know only the directory and the engine. It is boxed as `Running` is.
pub fn teardown_at<'a>(data_dir: &'a Path, docker: &'a str) -> BoxFuture<'a, Result<Option<String>, AgentError>> {
    Box::pin(async move {
        let ledger = open_when_released(data_dir).await?;
        let mut warning = None;
        if let Some(set) = ledger.assignments()?.whole() {
            let runtime = DockerRuntime::new(docker);
            stop_all(Arc::new(runtime.clone()), &set, true).await?;
            for task in set.tasks.values() {
                Box::pin(crate::replication::start::clean_up(&runtime, data_dir, task)).await;
            }
            runtime.hold_volumes(&Identity::of(&set), &Default::default()).await?;
            // Before the bridge goes: from then on another cluster may take the subnet, and with it the tables' names.
            let dir = DataplaneDir::open(data_dir).map_err(AgentError::Dataplane)?;
            agent_dataplane::program::remove(&dir).await.map_err(AgentError::Dataplane)?;
            warning = runtime.remove_network_unless_stuck(&Identity::of(&set)).await?;
            crate::artifacts::collection::teardown(data_dir, &shipping::engine::Engine::at(docker)).await;
            garbage_collection::clear_nameless(&OwnImages::of(data_dir), &runtime).await;
        }
        files::teardown(data_dir)?;
        Ok(warning)
    })
}

/// An agent that has just stopped still holds the lock until its last write has reached the disk.
async fn open_when_released(data_dir: &Path) -> Result<Ledger, LedgerError> {
    let deadline = Instant::now() + RELEASED_WITHIN;
    loop {
        match Ledger::open(data_dir) {
            Err(LedgerError::InUse { .. }) if Instant::now() < deadline => sleep(LOCK_POLL).await,
            opened => return opened,
        }
    }
}

/// Stops, and optionally removes, all of the node's containers. A failure to stop one does not block the others.
pub(crate) async fn stop_all(
    runtime: Arc<dyn ContainerRuntime>,
    set: &AssignmentSet,
    remove: bool,
) -> Result<(), RuntimeError> {
    let mut waiting = runtime.list(&Identity::of(set)).await?;
    let mut stopping: Vec<Container> = Vec::new();
    let mut stops = JoinSet::new();
    let mut result = Ok(());
    loop {
        let left: Vec<Container> = waiting.iter().chain(&stopping).cloned().collect();
        let (free, held): (Vec<_>, Vec<_>) =
            waiting.into_iter().partition(|c| !left.iter().any(|other| depends_on(set, other, c)));
        waiting = held;
        for container in free {
            stops.spawn(stop(Arc::clone(&runtime), container.clone(), spec_of(set, &container), remove));
            stopping.push(container);
        }
        match stops.join_next().await {
            Some(Ok((id, stopped))) => {
                stopping.retain(|c| c.id != id);
                result = result.and(stopped);
            }
            // A stop task that panicked must not block the remaining containers.
            Some(Err(_)) => stopping.clear(),
            None if waiting.is_empty() => return result,
            // Dependency cycle: break it at an arbitrary container.
            None => {
                let next = waiting.remove(0);
                let spec = spec_of(set, &next);
                stops.spawn(stop(Arc::clone(&runtime), next, spec, remove));
            }
        }
    }
}

/// Whether the service of `container` depends on the service of `other`.
fn depends_on(set: &AssignmentSet, container: &Container, other: &Container) -> bool {
    let needs = |a: &Assignment| a.depends_on.contains(&other.service.service);
    container.service.project == other.service.project && set.tasks.get(&container.task).is_some_and(needs)
}

fn spec_of(set: &AssignmentSet, container: &Container) -> Option<Arc<ContainerSpec>> {
    set.tasks.get(&container.task).map(|assignment| Arc::clone(&assignment.container))
}

async fn stop(
    runtime: Arc<dyn ContainerRuntime>,
    container: Container,
    spec: Option<Arc<ContainerSpec>>,
    remove: bool,
) -> (String, Result<(), RuntimeError>) {
    let id = container.id.clone();
    let grace_ms = spec.as_ref().map_or(STOP_GRACE_DEFAULT_MS, |c| c.stop_grace_ms);
    let before = spec.map(|c| c.hooks.pre_stop.clone()).unwrap_or_default();
    let steps = async {
        if !matches!(container.state, ContainerState::Created | ContainerState::Exited(_)) {
            let left_ms = hooks::pre_stop(&*runtime, &id, &before, grace_ms).await;
            runtime.stop(&id, left_ms).await?;
            if let Ok(Container { state: ContainerState::Exited(Exit { code: Some(KILLED), .. }), .. }) =
                runtime.inspect(&id).await
            {
                tracing::warn!(
                    "{} was killed because it had not exited {} s after its stop signal: set `init: true`, handle \
                     the signal in the application, or increase `stop_grace_period`",
                    container.name,
                    grace_ms / 1_000
                );
            }
        }
        if remove { runtime.remove(&id).await } else { Ok(()) }
    };
    let result = steps.await;
    (id, result)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn teardown_refuses_a_running_agent_but_waits_for_a_last_write() {
        let dir = tempfile::tempdir().unwrap();
        let held = Ledger::open(dir.path()).unwrap();
        let refused = teardown_at(dir.path(), "").await.unwrap_err();
        assert!(refused.to_string().contains("another agent"), "{refused}");

        tokio::spawn(async move {
            sleep(Duration::from_secs(3)).await;
            drop(held);
        });
        teardown_at(dir.path(), "").await.unwrap();
    }
}
