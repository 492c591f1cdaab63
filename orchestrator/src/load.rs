//! Scales services and judges canaries while this server leads: gives `engine/load` the nodes' reports and the time,
//! and proposes its steps.

use std::sync::Arc;
use std::time::Duration;

use proto::id::{NodeId, ProjectName, ServiceKey};
use proto::load::LoadReport;
use proto::revision::Time;
use proto::sync::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::engine::load::{CallMap, Observer, UpdateErrors};
use crate::engine::{Command, State};
use crate::leading;
use crate::raft::RaftHandle;

const LOOK_EVERY: Duration = Duration::from_millis(200);

#[derive(Debug, Clone)]
pub struct LoadControl {
    raft: RaftHandle,
    observer: Arc<Mutex<Observer>>,
    /// A client waits for a sleeping service, or requests have begun to fail.
    urgent: Arc<Notify>,
}

impl LoadControl {
    pub fn new(raft: RaftHandle) -> LoadControl {
        LoadControl { raft, observer: Arc::default(), urgent: Arc::default() }
    }

    pub fn report(&self, state: &State, node: NodeId, report: LoadReport) {
        if self.observer.lock().report(state, node, report, self.now(state)) {
            self.urgent.notify_one();
        }
    }

    /// The present figures of a service, as lines for `ctl why`.
    pub fn describe(&self, state: &State, key: &ServiceKey) -> Vec<String> {
        self.observer.lock().describe(state, key, self.now(state))
    }

    pub fn errors_during(&self, state: &State, project: &ProjectName, release: u64) -> UpdateErrors {
        self.observer.lock().errors_during(state, project, release, self.now(state))
    }

    pub fn calls(&self, state: &State, is_shown: impl Fn(&ProjectName) -> bool) -> CallMap {
        self.observer.lock().calls(state, is_shown, self.now(state))
    }

    pub async fn run(self, stop: CancellationToken) {
        leading::in_each_term(&self.raft, stop, || self.lead()).await;
    }

    async fn lead(&self) {
        *self.observer.lock() = Observer::default();
        let mut states = self.raft.state();
        loop {
            let state = states.borrow_and_update().clone();
            let steps = self.observer.lock().steps(&state, self.now(&state));
            drop(state);
            if !steps.is_empty()
                && let Err(status) = leading::commit(&self.raft, Command::StepLoad { steps }).await
            {
                tracing::debug!(
                    cause = status.message(),
                    "cannot save the autoscaling and canary decisions in the cluster state"
                );
            }
            let is_idle = self.observer.lock().is_idle();
            let next = async {
                tokio::time::sleep(LOOK_EVERY).await;
                !is_idle || states.changed().await.is_ok()
            };
            tokio::select! {
                goes_on = next => if !goes_on { return },
                () = self.urgent.notified() => {}
            }
        }
    }

    fn now(&self, state: &State) -> Time {
        self.raft.now().unwrap_or(state.clock())
    }
}
