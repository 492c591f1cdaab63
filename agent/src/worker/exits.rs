//! One watcher for each running container, which learns of its exit from the kernel. An engine that is stopped or hangs
//! does not report it, and other nodes would go on sending connections.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::id::TaskId;
use proto::task_state::Phase;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::Event;
use crate::engine::{ContainerState, Memory, Observed};
use crate::processes;

/// Docker usually reports an exit within this time, with its code.
const DOCKER_TELLS_WITHIN: Duration = Duration::from_millis(200);

/// A task, its container, and the process that Docker has named for that.
type Watched = (TaskId, String, Option<i64>);

#[derive(Debug, Default)]
pub struct ExitWatchers(BTreeMap<Watched, AbortOnDropHandle<()>>);

impl ExitWatchers {
    /// With `searches`, containers that Docker has not shown are looked for in /proc. That is for an agent that has
    /// started while Docker is away.
    pub fn follow(
        &mut self,
        memory: &Memory,
        observed: &Observed,
        searches: bool,
        bridge: Option<&str>,
        events: &mpsc::UnboundedSender<Event>,
    ) {
        let mut before = std::mem::take(&mut self.0);
        for (id, task) in memory.tasks.iter().filter(|(_, task)| task.status.phase == Phase::Running) {
            let pid = match observed.get(&task.status.container_id).map(|container| &container.state) {
                Some(ContainerState::Running { pid, .. }) => Some(*pid),
                None if searches => None,
                _ => continue,
            };
            let key = (*id, task.status.container_id.clone(), pid);
            let start =
                || AbortOnDropHandle::new(tokio::spawn(watch(key.clone(), bridge.map(str::to_owned), events.clone())));
            let watcher = before.remove(&key).unwrap_or_else(start);
            self.0.insert(key, watcher);
        }
    }
}

async fn watch((task, container, pid): Watched, bridge: Option<String>, events: mpsc::UnboundedSender<Event>) {
    let tell = |exists| drop(events.send(Event::Process { task, container: container.clone(), pid, exists }));
    match pid {
        Some(pid) => {
            tell(true);
            match bridge {
                _ if processes::is_in_container(pid, &container) => processes::until_exit(pid, &container).await,
                // A busy Docker shows a container as running for seconds after a crash at its start.
                Some(bridge) if processes::has_exited_unseen(pid, &container, &bridge).await => {}
                // Docker's word counts: the agent may be in another PID namespace.
                _ => return,
            }
        }
        None => {
            while let Some(pid) = processes::find(&container).await {
                processes::until_exit(pid, &container).await;
            }
        }
    }
    tokio::time::sleep(DOCKER_TELLS_WITHIN).await;
    tell(false);
}

#[cfg(test)]
mod tests {
    use tokio::process::Command;

    use super::*;

    async fn told(pid: u32, bridge: &str) -> Vec<bool> {
        let (events, mut received) = mpsc::unbounded_channel();
        watch((TaskId(1), "c0".repeat(32), Some(pid.into())), Some(bridge.to_owned()), events).await;
        let events = std::iter::from_fn(|| received.try_recv().ok());
        events.map(|event| matches!(event, Event::Process { exists: true, .. })).collect()
    }

    #[tokio::test]
    async fn a_process_that_ended_before_it_was_watched_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/bin/sh", dir.path().join("dockerd")).unwrap();
        let mut daemon = Command::new(dir.path().join("dockerd"));
        let _daemon = daemon.stdin(std::process::Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let mut crashed = Command::new("true").spawn().unwrap();
        let pid = crashed.id().unwrap();
        crashed.wait().await.unwrap();
        assert_eq!(told(pid, "lo").await, [true, false]);
        assert_eq!(told(pid, "elsewhere").await, [true], "Docker is on another machine");
        assert_eq!(told(std::process::id(), "lo").await, [true], "the number means another process here");
    }
}
