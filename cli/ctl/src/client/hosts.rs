//! The calls about hosts that come and go.

use std::time::Duration;

use proto::states::ServerRole;
use proto::v1;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{CallError, Client};

const PROBE_WITHIN: Duration = Duration::from_millis(1_500);

impl Client {
    /// What a drain of the node would do from now on.
    pub async fn drain_plan(&self, node: &str) -> Result<v1::MovesResponse, CallError> {
        let request = v1::DrainNodeRequest { node: node.to_owned(), dry_run: true, ..Default::default() };
        self.read("planning the drain", request, async |mut c, r| c.drain_node(r).await).await
    }

    pub async fn set_draining(&self, node: &str, draining: bool) -> Result<Vec<v1::TaskMove>, CallError> {
        let request = v1::DrainNodeRequest {
            request: self.next_id(),
            node: node.to_owned(),
            activate: !draining,
            dry_run: false,
        };
        Ok(self.change("changing the node", request, async |mut c, r| c.drain_node(r).await).await?.moves)
    }

    pub async fn rebalance(&self, dry_run: bool) -> Result<Vec<v1::TaskMove>, CallError> {
        let request = v1::RebalanceRequest { request: self.next_id(), dry_run };
        Ok(self.change("rebalancing", request, async |mut c, r| c.rebalance(r).await).await?.moves)
    }

    pub async fn confirm_lost(&self, node: &str) -> Result<v1::ChangeResponse, CallError> {
        let request = v1::ConfirmLostRequest { request: self.next_id(), node: node.to_owned() };
        self.change("confirming that the node is lost", request, async |mut c, r| c.confirm_lost(r).await).await
    }

    pub async fn configure(
        &self,
        lost_after_ms: Option<u64>,
        auto_rebalance: Option<bool>,
    ) -> Result<v1::ClusterSettings, CallError> {
        let request = v1::ConfigureClusterRequest { request: self.next_id(), lost_after_ms, auto_rebalance };
        self.change("changing the settings", request, async |mut c, r| c.configure_cluster(r).await).await
    }

    /// `to_node` is empty unless the volume moves.
    pub async fn change_volume(
        &self,
        volume: &v1::Volume,
        action: v1::VolumeAction,
        to_node: &str,
    ) -> Result<v1::ChangeResponse, CallError> {
        let v1::Volume { project, name, node, .. } = volume.clone();
        let (action, to_node) = (action.into(), to_node.to_owned());
        self.send_volume_change(v1::ChangeVolumeRequest { project, name, node, action, to_node, ..Default::default() })
            .await
    }

    pub async fn send_volume_change(&self, request: v1::ChangeVolumeRequest) -> Result<v1::ChangeResponse, CallError> {
        let request = v1::ChangeVolumeRequest { request: self.next_id(), ..request };
        self.change("changing the volume", request, async |mut c, r| c.change_volume(r).await).await
    }

    /// Explains a read that timed out, if so many voters accept no connection that the others cannot elect a leader.
    pub(super) async fn missing_servers(&self) -> Option<CallError> {
        let servers = timeout(PROBE_WITHIN, self.stale_snapshot()).await.ok()?.ok()?.servers;
        let voters = servers.into_iter().filter(|s| s.role != ServerRole::Learner.as_str() && !s.operators.is_empty());
        let probes: JoinSet<_> = voters
            .map(|server| async move {
                let answers = matches!(timeout(PROBE_WITHIN, TcpStream::connect(&server.operators)).await, Ok(Ok(_)));
                (!answers).then_some(server.hostname)
            })
            .collect();
        let voters = probes.len();
        let mut silent: Vec<String> = probes.join_all().await.into_iter().flatten().collect();
        silent.sort();
        // One has just answered. If none seems to, their addresses cannot be reached from here.
        (silent.len() * 2 >= voters && silent.len() < voters).then_some(CallError::NoQuorum { silent, voters })
    }
}
