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
/// Many programs keep asking for an optional name, so a call may fail for months.
const LOOK_AT_CALLS_EVERY: Duration = Duration::from_millis(proto::service_calls::REPORT_EVERY_MS);

#[derive(Debug, Clone)]
pub struct LoadControl {
    raft: RaftHandle,
    observer: Arc<Mutex<Observer>>,
    /// A client waits for a sleeping service, or requests have begun to fail.
    urgent: Arc<Notify>,
    calls_reported: Arc<Notify>,
}

impl LoadControl {
    pub fn new(raft: RaftHandle) -> LoadControl {
        LoadControl { raft, observer: Arc::default(), urgent: Arc::default(), calls_reported: Arc::default() }
    }

    pub fn report(&self, state: &State, node: NodeId, report: LoadReport) {
        let has_calls = !report.calls.is_empty() || !report.closed_ports.is_empty();
        if self.observer.lock().report(state, node, report, self.now(state)) {
            self.urgent.notify_one();
        } else if has_calls {
            self.calls_reported.notify_one();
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
            let (is_measuring, is_idle) = {
                let observer = self.observer.lock();
                (observer.is_measuring(), observer.is_idle())
            };
            let next = async {
                tokio::time::sleep(LOOK_EVERY).await;
                is_measuring
                    || tokio::select! {
                        changed = states.changed() => changed.is_ok(),
                        _ = tokio::time::timeout(LOOK_AT_CALLS_EVERY, self.calls_reported.notified()), if !is_idle => true,
                    }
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
