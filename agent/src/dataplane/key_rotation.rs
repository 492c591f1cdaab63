//! Gives the node a WireGuard key, and a new one when that is old or its file was deleted.
//!
//! A new public key goes to the servers as a fact of the node. Every data plane, this node's too, changes over when it
//! arrives in the endpoint table. So nothing changes while no server is there.

use std::sync::Arc;
use std::time::Duration;

use agent_dataplane::network::wireguard::keys::Keys;
use proto::endpoint::EndpointTable;
use proto::id::NodeId;
use proto::overlay::WireguardKey;
use tokio::sync::watch;

use crate::fingerprint::Advertised;

const ROTATE_AFTER: Duration = Duration::from_secs(30 * 24 * 3600);
/// Time for the table with the new key to reach the disk.
const PREVIOUS_KEPT: Duration = Duration::from_secs(60);
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// Advertises the first key at once, for the agent's hello. The future does the rest, and never ends.
pub fn start(
    keys: Keys,
    node: NodeId,
    tables: watch::Receiver<Arc<EndpointTable>>,
    advertised: watch::Sender<Advertised>,
) -> impl Future<Output = ()> {
    let check = move |table: &EndpointTable| match key_to_advertise(&keys, node, table) {
        Ok(key) => advertised.send_modify(|facts| facts.wireguard_key = Some(key)),
        Err(error) => tracing::error!(%error, "cannot save a new WireGuard key; trying again"),
    };
    // The saved table does not say who is up now.
    check(&EndpointTable::default());
    async move {
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            let (check, table) = (check.clone(), Arc::clone(&tables.borrow()));
            // Fails only at shutdown.
            let _ = tokio::task::spawn_blocking(move || check(&table)).await;
        }
    }
}

fn key_to_advertise(keys: &Keys, node: NodeId, table: &EndpointTable) -> std::io::Result<WireguardKey> {
    let Some((key, age)) = keys.current() else { return keys.rotate() };
    let is_in_use = table.nodes.iter().any(|n| n.id == node && n.wireguard.is_some_and(|w| w.public_key == key));
    if is_in_use && age > PREVIOUS_KEPT {
        keys.forget_previous();
    }
    // A node whose agent is away would not learn the new key, and be cut off.
    if is_in_use && age > ROTATE_AFTER && table.nodes.iter().all(|node| node.up) {
        tracing::info!("rotating the node's WireGuard key");
        return keys.rotate();
    }
    Ok(key)
}
