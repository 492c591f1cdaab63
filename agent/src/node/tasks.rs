//! The agent's background tasks. Each is meant to run until the agent stops, so one that ends earlier stops the agent.
//!
//! An agent without one of its tasks would look healthy and do half of its work. After an exit, its service manager
//! starts a whole one, and the containers keep running meanwhile.

use std::collections::HashMap;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::task::{Id, JoinSet};
use tokio_util::sync::CancellationToken;

pub(super) struct Tasks {
    running: JoinSet<()>,
    names: HashMap<Id, &'static str>,
    stop: CancellationToken,
}

impl Tasks {
    pub(super) fn new(stop: CancellationToken) -> Tasks {
        Tasks { running: JoinSet::new(), names: HashMap::new(), stop }
    }

    /// Starts a task that is dropped when the agent stops.
    pub(super) fn spawn(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.start(name, self.stop.clone().run_until_cancelled_owned(task).map(drop).boxed());
    }

    /// Starts a task that gets the stop signal, and finishes its work before it returns.
    pub(super) fn spawn_graceful<F>(&mut self, name: &'static str, task: impl FnOnce(CancellationToken) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.start(name, task(self.stop.clone()).boxed());
    }

    fn start(&mut self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.names.insert(self.running.spawn(task).id(), name);
    }

    /// Runs `main` to its end. If a task returns or panics before the agent is told to stop, this tells it to stop,
    /// and the error is that task's name.
    pub(super) async fn supervise(&mut self, main: impl Future<Output = ()>) -> Result<(), &'static str> {
        let mut main = std::pin::pin!(main);
        let ended = tokio::select! {
            biased;
            Some(ended) = self.running.join_next_with_id() => ended.map_or_else(|panic| panic.id(), |(id, ())| id),
            () = &mut main => return Ok(()),
        };
        let outcome = if self.stop.is_cancelled() { Ok(()) } else { Err(self.names[&ended]) };
        self.stop.cancel();
        main.await;
        outcome
    }

    /// Tells all tasks to stop, and waits until they have.
    pub(super) async fn stop(mut self) {
        self.stop.cancel();
        while self.running.join_next().await.is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_that_returns_or_panics_is_named_and_stops_the_others() {
        for panics in [false, true] {
            let stop = CancellationToken::new();
            let mut tasks = Tasks::new(stop.clone());
            tasks.spawn("endless", std::future::pending());
            tasks.spawn("brief", async move { assert!(!panics) });
            assert_eq!(tasks.supervise(stop.cancelled()).await, Err("brief"));
            tasks.stop().await;
        }
    }

    #[tokio::test]
    async fn tasks_that_end_on_request_are_no_failure_and_may_finish_their_work() {
        let stop = CancellationToken::new();
        let (finished, has_finished) = tokio::sync::oneshot::channel();
        let mut tasks = Tasks::new(stop.clone());
        tasks.spawn("endless", std::future::pending());
        tasks.spawn_graceful("careful", |stop| async move {
            stop.cancelled().await;
            tokio::task::yield_now().await;
            finished.send(()).unwrap();
        });
        stop.cancel();
        assert_eq!(tasks.supervise(tokio::task::yield_now()).await, Ok(()));
        tasks.stop().await;
        assert_eq!(has_finished.await, Ok(()));
    }
}
