//! Asks a node what takes the space on its disks, for `ctl describe node` and `ctl why node`.

use proto::v1;

use crate::client::Client;

/// These commands have more to say than this, so a failure only makes the disks unknown.
pub(super) async fn ask(client: &Client, node_id: &str) -> v1::GetUsageResponse {
    let node = node_id.to_owned();
    let request = v1::GetUsageRequest { node, nodes_only: true, disk_contents: true, ..Default::default() };
    Box::pin(client.call(request)).await.unwrap_or_default()
}
