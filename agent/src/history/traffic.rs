//! Takes the counts by path from the gateway, for the timeline and for whoever watches the present traffic.

use agent_dataplane::client::gateway_paths;
use proto::endpoint::EndpointTable;
use proto::gateway::CONSOLE_SERVICE;
use proto::id::ServiceKey;
use proto::peer::now_ms;
use proto::route::traffic::RouteTraffic;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{broadcast, watch};

use super::NodeHistory;

const TAKE_EVERY: Duration = Duration::from_secs(5);
/// Older counts have gathered while the agent was away. They belong to no minute, and would look like a spike.
const AGE_MAX: Duration = Duration::from_secs(60);
const WINDOWS_QUEUED: usize = 4;

/// The requests since the previous window.
#[derive(Debug, Default)]
pub struct TrafficWindow {
    /// By service and the route's name.
    pub routes: BTreeMap<(ServiceKey, String), RouteTraffic>,
}

impl NodeHistory {
    /// A window comes every few seconds while the node has routes, also if it is empty.
    pub fn traffic_windows(&self) -> broadcast::Receiver<Arc<TrafficWindow>> {
        self.windows.get_or_init(|| broadcast::Sender::new(WINDOWS_QUEUED)).subscribe()
    }

    pub async fn collect_traffic(self, data_dir: PathBuf, mut tables: watch::Receiver<Arc<EndpointTable>>) {
        while tables.wait_for(|table| !table.gateway.is_empty()).await.is_ok() {
            tokio::time::sleep(TAKE_EVERY).await;
            // A data plane that is away is a condition of the node, and answers no requests.
            let readings = gateway_paths(&data_dir).await.unwrap_or_default();
            let mut window = TrafficWindow::default();
            for reading in readings.into_iter().filter(|r| r.age <= AGE_MAX && r.service != CONSOLE_SERVICE) {
                let Ok(key) = reading.service.parse::<ServiceKey>() else { continue };
                let first_ms = now_ms().saturating_sub(reading.age.as_millis() as u64);
                self.timeline.count_requests(&key, &reading.route, first_ms, &reading.traffic);
                window.routes.insert((key, reading.route), reading.traffic);
            }
            if let Some(windows) = self.windows.get() {
                let _ = windows.send(Arc::new(window));
            }
        }
    }
}
