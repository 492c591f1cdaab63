//! The calls about hosts that come and go.

use std::time::Duration;

use proto::calls::control;
use proto::finding::SERVER_ADDRESS_CHECK;
use proto::states::ServerRole;
use proto::v1;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{CallError, Client};

const PROBE_WITHIN: Duration = Duration::from_millis(1_500);

/// What the server that has listed these `servers` knows to be wrong with their addresses.
pub fn address_problem(servers: &[v1::Server]) -> Option<&v1::ServerProblem> {
    servers.iter().flat_map(|server| &server.problems).find(|problem| problem.check == SERVER_ADDRESS_CHECK)
}

impl Client {
    /// What a drain of the node would do from now on.
    pub async fn drain_plan(&self, node: &str) -> Result<v1::MovesResponse, CallError> {
        let request = v1::DrainNodeRequest { node: node.to_owned(), dry_run: true, ..Default::default() };
        self.call_as(&control::DrainNode.as_read("planning the drain"), &request).await
    }

    pub async fn set_draining(&self, node: &str, draining: bool) -> Result<Vec<v1::TaskMove>, CallError> {
        let request = v1::DrainNodeRequest { node: node.to_owned(), activate: !draining, ..Default::default() };
        Ok(self.call(request).await?.moves)
    }

    pub async fn remove_server(&self, server: &str) -> Result<v1::ChangeResponse, CallError> {
        self.call(v1::RemoveServerRequest { request: None, server: server.to_owned() }).await
    }

    /// The progress of key rotation `number`. Does not start one.
    pub async fn key_rotation(&self, number: u64) -> Result<v1::RotateSealingKeyResponse, CallError> {
        let request = v1::RotateSealingKeyRequest { request: None, number };
        self.call_as(&control::RotateSealingKey.as_read("following the rotation"), &request).await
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
        self.call(v1::ChangeVolumeRequest { project, name, node, action, to_node, ..Default::default() }).await
    }

    /// Explains a read that timed out, if servers have new addresses, or if so many voters accept no connection that
    /// the others cannot elect a leader.
    pub(super) async fn missing_servers(&self) -> Option<CallError> {
        let servers = timeout(PROBE_WITHIN, self.stale_snapshot()).await.ok()?.ok()?.servers;
        if let Some(problem) = address_problem(&servers) {
            return Some(CallError::ServerAddress(problem.clone()));
        }
        let voters = servers.into_iter().filter(|s| s.role() != Some(ServerRole::Learner) && !s.operators.is_empty());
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
