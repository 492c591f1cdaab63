//! Makes the worker wait for the data plane: a container starts after its rules are loaded, and one that is replaced
//! gets its stop signal after new connections are held back.

use std::time::Duration;

use agent_dataplane::network::connections::has_clients;
use agent_dataplane::protocol::DataplaneStatus;
use proto::assignment::Assignment;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const RULES_WITHIN: Duration = Duration::from_secs(15);
const PAUSED_WITHIN: Duration = Duration::from_secs(1);
/// Time for requests under way to finish. New clients wait meanwhile, and idle connections never end, so it is short.
const QUIET_WITHIN: Duration = Duration::from_millis(500);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The default never waits, for nodes whose containers are simulated.
#[derive(Debug, Clone, Default)]
pub struct NetworkGate(pub Option<watch::Receiver<Option<DataplaneStatus>>>);

impl NetworkGate {
    pub async fn before_start(&self, task: &Assignment) -> Result<(), String> {
        let Some(mut status) = self.0.clone().filter(|_| task.own_address().is_some()) else { return Ok(()) };
        let loaded = status.wait_for(|status| status.as_ref().is_some_and(|s| s.tasks.contains(&task.task)));
        if matches!(timeout(RULES_WITHIN, loaded).await, Ok(Ok(_))) {
            return Ok(());
        }
        let failure = status.borrow().as_ref().map(|status| status.failure.clone()).filter(|f| !f.is_empty());
        Err(failure.unwrap_or_else(|| {
            "the node has not loaded this task's network rules yet; if this persists, run `ctl doctor`".to_owned()
        }))
    }

    pub async fn before_replacement(&self, task: &Assignment, pid: i64) {
        let (Some(mut status), Some(address)) = (self.0.clone(), task.own_address()) else { return };
        let paused = status.wait_for(|status| status.as_ref().is_some_and(|s| s.paused.contains(&address)));
        let quiet = async {
            sleep(LOOK_EVERY).await;
            while has_clients(pid).await {
                sleep(LOOK_EVERY).await;
            }
        };
        // The stop goes ahead in any case.
        let _ = timeout(PAUSED_WITHIN, paused).await.is_ok();
        let _ = timeout(QUIET_WITHIN, quiet).await;
    }
}
