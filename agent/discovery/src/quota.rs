//! Divides connections, memory and CPU time, so that no task or project can take them from the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto_model::id::{ProjectName, TaskId};
use proto_model::sync::{Mutex, WeakMap};

/// Prometheus keeps one connection open for each service.
pub const CONNECTIONS: Limits = Limits { guaranteed: 8, task: 512, project: 1_024, node: 2_048 };
/// Bytes of answers that their clients have not read yet.
pub const UNSENT_BYTES: Limits = Limits { guaranteed: 256 << 10, task: 16 << 20, project: 32 << 20, node: 64 << 20 };
/// After so much work for a task, the thread leaves that task waiting for as long.
const WORK_AT_ONCE: Duration = Duration::from_millis(5);

#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// What a task gets however much the others hold.
    pub guaranteed: usize,
    pub task: usize,
    pub project: usize,
    pub node: usize,
}

type Held = Arc<Mutex<BTreeMap<TaskId, (ProjectName, usize)>>>;

#[derive(Debug)]
pub struct Quota {
    limits: Limits,
    held: Held,
}

/// Counts until it is dropped.
#[derive(Debug)]
pub struct Share {
    held: Held,
    task: TaskId,
    amount: usize,
}

impl Quota {
    pub fn new(limits: Limits) -> Quota {
        Quota { limits, held: Held::default() }
    }

    pub fn take(&self, project: &ProjectName, task: TaskId, amount: usize) -> Option<Share> {
        let (mut held, limits) = (self.held.lock(), self.limits);
        let of_task = amount + held.get(&task).map_or(0, |(_, held)| *held);
        let of_project = amount + held.values().filter(|(of, _)| of == project).map(|(_, held)| held).sum::<usize>();
        let of_node = amount + held.values().map(|(_, held)| held).sum::<usize>();
        let fits = of_task <= limits.task && of_project <= limits.project && of_node <= limits.node;
        (fits || of_task <= limits.guaranteed).then(|| {
            held.insert(task, (project.clone(), of_task));
            Share { held: Arc::clone(&self.held), task, amount }
        })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut held = self.held.lock();
        if let Some((project, before)) = held.remove(&self.task).filter(|(_, before)| *before > self.amount) {
            held.insert(self.task, (project, before - self.amount));
        }
    }
}

/// The queue of one task's requests, with the time that they have taken since the last pause.
#[derive(Debug, Default)]
pub struct Turn(tokio::sync::Mutex<Duration>);

#[derive(Debug, Default)]
pub struct Turns(WeakMap<TaskId, Turn>);

impl Turns {
    pub fn of(&self, task: TaskId) -> Arc<Turn> {
        self.0.get_or_create(task, Turn::default)
    }
}

impl Turn {
    pub async fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let mut used = self.0.lock().await;
        if *used >= WORK_AT_ONCE {
            tokio::time::sleep(*used).await;
            *used = Duration::ZERO;
        }
        let (begun, result) = (Instant::now(), work());
        *used += begun.elapsed();
        result
    }
}
