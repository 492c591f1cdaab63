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
            let start = || AbortOnDropHandle::new(tokio::spawn(watch(key.clone(), events.clone())));
            let watcher = before.remove(&key).unwrap_or_else(start);
            self.0.insert(key, watcher);
        }
    }
}

async fn watch((task, container, pid): Watched, events: mpsc::UnboundedSender<Event>) {
    let tell = |exists| drop(events.send(Event::Process { task, container: container.clone(), pid, exists }));
    match pid {
        Some(pid) => {
            // Docker's word counts if /proc does not show the process: the agent may be in another PID namespace.
            tell(true);
            if !processes::is_in_container(pid, &container) {
                return;
            }
            processes::until_exit(pid, &container).await;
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
