//! Opens the stream that reads or replaces a locked volume. Nothing reaches a node before the audit has it.

use std::collections::BTreeMap;

use proto::id::NodeId;
use proto::streams::{Action, Input};
use proto::{label, v1};
use tonic::{Request, Status, Streaming};

use super::nodes::named;
use super::{Api, Flow};
use crate::access::admit_change;
use crate::engine::model::VolumeKey;
use crate::engine::{Command, State, moves};

impl Api {
    pub(super) async fn open_volume(
        &self,
        request: Request<Streaming<v1::StreamInput>>,
    ) -> Result<Flow<v1::StreamOutput>, Status> {
        let (metadata, extensions, mut inputs) = request.into_parts();
        let wrong = || Status::invalid_argument("the first message must be `open`, with `copy_volume`");
        let Some(Input::Open(open)) = inputs.message().await?.and_then(|first| first.input) else {
            return Err(wrong());
        };
        let (call, open) = admit_change(Request::from_parts(metadata, extensions, open))?;
        let Some(Action::CopyVolume(copy)) = open.action else { return Err(wrong()) };
        let state = self.present();
        let (node, copy) = for_agent(&state, copy)?;
        let host = state.node_name(node);
        let detail = format!("{} on {host}", if copy.write { "write" } else { "read" });
        let note = call.note(&copy.project, format!("volume/{}", copy.name), detail);
        self.change(&call, None, Command::NoteAccess { note }).await?;
        let open = v1::StreamOpen { action: Some(Action::CopyVolume(copy)), ..Default::default() };
        let opened = self.switchboard.open_stream(node, open).await.map_err(|error| error.status(&host))?;
        Ok(self.relay(inputs, opened, host))
    }
}

/// Checks the request, and returns the node to ask and what to tell it.
fn for_agent(state: &State, copy: v1::CopyVolumeAction) -> Result<(NodeId, v1::CopyVolumeAction), Status> {
    let project = copy.project.parse().map_err(|e| super::refusal::wrong_field("project", &format!("{e}"), ""))?;
    let key = VolumeKey { project, name: copy.name.clone(), node: named(state, &copy.node)? };
    let volume = state.volume(&key).filter(|volume| volume.locked_until.is_some());
    let volume = volume.ok_or_else(|| Status::failed_precondition("the volume does not exist, or is not locked"))?;
    let mut node = key.node;
    if copy.write && !copy.to_node.is_empty() {
        node = named(state, &copy.to_node)?;
        moves::can_follow(state, volume, node).map_err(Status::failed_precondition)?;
    }
    let spec = state.services_of(&key.project).find_map(|service| service.volumes.get(&key.name));
    let mut labels: BTreeMap<String, String> = spec.map(|spec| spec.labels.clone()).unwrap_or_default();
    labels.retain(|key, _| !key.starts_with("wherry."));
    labels.insert(label::LABELS.to_owned(), label::VERSION.to_owned());
    labels.insert(label::PROJECT.to_owned(), copy.project.clone());
    labels.extend(state.cluster().map(|cluster| (label::CLUSTER.to_owned(), cluster.to_string())));
    Ok((node, v1::CopyVolumeAction { docker_name: volume.docker_name.clone(), labels, ..copy }))
}
