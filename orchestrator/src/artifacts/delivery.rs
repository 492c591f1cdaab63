//! Sends a node the layers of one manifest that it lacks. They pass through this server and are never stored here.
//!
//! An upload may have a mirror: a second node that gets the same bytes meanwhile. A mirror that fails or falls behind is
//! dropped, and `Artifacts::replicate` makes that copy afterwards.

use proto::artifact::Manifest;
use proto::id::{NodeId, ProjectName};
use proto::streams::{Action, Input, Output};
use proto::v1;
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::Status;

use super::Artifacts;
use crate::engine::model::ArtifactChange;
use crate::engine::shipping::artifacts;
use crate::switchboard::call::{NodeCall, SILENCE_MAX};

/// A node is silent while it reads or syncs gigabytes.
const DISK_WITHIN: Duration = Duration::from_secs(900);
/// How long an upload waits for its mirror at any one step.
const MIRROR_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Delivery<'a> {
    artifacts: &'a Artifacts,
    project: &'a ProjectName,
    manifest: &'a Manifest,
    node: NodeId,
    call: NodeCall,
    mirror: Option<Box<Delivery<'a>>>,
    /// The layers that the node lacks, in the order in which it expects them.
    pub wanted: Vec<String>,
}

impl<'a> Delivery<'a> {
    /// Fails if the node's disk is too full for those of `sizes` that it lacks. The node enforces `room`.
    pub async fn begin(
        artifacts: &'a Artifacts,
        project: &'a ProjectName,
        manifest: &'a Manifest,
        node: NodeId,
        sizes: BTreeMap<String, u64>,
        room: v1::ArtifactRoom,
    ) -> Result<Delivery<'a>, Status> {
        let room = Some(room);
        let action =
            v1::PutArtifactAction { project: project.to_string(), manifest: Some(manifest.into()), sizes, room };
        let mut call = artifacts.open(node, Action::PutArtifact(action)).await?;
        let Output::Ready(ready) = call.next(SILENCE_MAX).await? else {
            return Err(call
                .failed(&"the agent did not confirm that it can receive the image or upload; check the agent's log"));
        };
        let listed = manifest.layers();
        if ready.layers.iter().any(|layer| !listed.contains(layer.as_str())) {
            return Err(call.failed(
                &"the agent requested a layer that is not part of this image or upload; this is a bug in Wherry",
            ));
        }
        let delivery = Delivery { artifacts, project, manifest, node, call, mirror: None, wanted: ready.layers };
        if !delivery.wanted.is_empty() {
            delivery.withdraw(node, &manifest.id).await?;
        }
        Ok(delivery)
    }

    /// Takes the next holder for a mirror, if it lacks the very same layers.
    pub async fn add_mirror(&mut self, sizes: BTreeMap<String, u64>, room: v1::ArtifactRoom) {
        let second = artifacts::second_holder(&self.artifacts.state(), self.project, self.manifest, self.node);
        if let Some(node) = second.filter(|_| !self.wanted.is_empty()) {
            let mirror =
                mirror_step(Delivery::begin(self.artifacts, self.project, self.manifest, node, sizes, room)).await;
            self.mirror = mirror.filter(|mirror| mirror.wanted == self.wanted).map(Box::new);
        }
    }

    /// A node that lacks a layer is no holder, whatever the record says.
    async fn withdraw(&self, node: NodeId, id: &str) -> Result<(), Status> {
        let key = crate::engine::model::ArtifactKey::of(self.project, id);
        if !self.artifacts.state().artifact(&key).is_some_and(|artifact| artifact.holders.contains(&node)) {
            return Ok(());
        }
        self.artifacts.record(self.project, ArtifactChange::RemoveHolder { id: key.id, node }).await
    }

    fn sources(&self, layer: &str) -> impl Iterator<Item = (NodeId, String)> + use<> {
        let mut sources = artifacts::sources(&self.artifacts.state(), self.project, layer);
        sources.remove(&self.node);
        sources.into_iter()
    }

    pub fn has_source(&self, layer: &str) -> bool {
        self.sources(layer).next().is_some()
    }

    /// Passes on a part of a layer. After its `Eof`, waits until the node has accepted the layer.
    pub async fn send(&mut self, input: Input) -> Result<(), Status> {
        let is_last = matches!(input, Input::Eof(_));
        if let Some(mirror) = &mut self.mirror
            && mirror_step(mirror.call.send(input.clone())).await.is_none()
        {
            self.mirror = None;
        }
        self.call.send(input).await?;
        if is_last {
            self.call.next(DISK_WITHIN).await?;
            if let Some(mirror) = &mut self.mirror
                && mirror_step(mirror.call.next(DISK_WITHIN)).await.is_none()
            {
                self.mirror = None;
            }
        }
        Ok(())
    }

    pub async fn send_from_holder(&mut self, layer: &str) -> Result<(), Status> {
        let mut failure = Status::not_found(format!(
            "no available node has layer {layer} of the image or upload; check the nodes with `ctl get nodes`"
        ));
        for (source, id) in self.sources(layer) {
            // Until the first byte is passed on, another holder can take over.
            let first = async {
                let mut reader = self.read(source, layer, false).await?;
                Ok::<_, Status>((reader.next(SILENCE_MAX).await?, reader))
            };
            let (sent, may_go_on) = match first.await {
                Ok((first, reader)) => (self.pass_on(first, reader).await, false),
                Err(status) => (Err(status), true),
            };
            let Err(status) = sent else { return Ok(()) };
            if self.is_damaged(source, layer).await {
                self.withdraw(source, &id).await?;
            }
            failure = status;
            if !may_go_on {
                break;
            }
        }
        Err(failure)
    }

    async fn pass_on(&mut self, mut next: Output, mut reader: NodeCall) -> Result<(), Status> {
        while let Output::Data(data) = next {
            self.send(Input::Data(data)).await?;
            next = reader.next(SILENCE_MAX).await?;
        }
        self.send(Input::Eof(true)).await
    }

    async fn read(&self, source: NodeId, layer: &str, verify: bool) -> Result<NodeCall, Status> {
        let action = v1::ReadLayerAction { project: self.project.to_string(), digest: layer.to_owned(), verify };
        self.artifacts.open(source, Action::ReadLayer(action)).await
    }

    /// Whether the holder itself finds the layer missing or damaged. One that does not answer may still have it.
    async fn is_damaged(&self, source: NodeId, layer: &str) -> bool {
        let Ok(mut check) = self.read(source, layer, true).await else { return false };
        check.next(DISK_WITHIN).await.is_err_and(|status| status.code() == tonic::Code::FailedPrecondition)
    }

    /// Records the node as a holder, once it says that it has everything.
    pub async fn finish(mut self) -> Result<(), Status> {
        let mirror = self.mirror.take();
        let mirrored = async { mirror_step(mirror?.record_holder()).await };
        tokio::join!(self.record_holder(), mirrored).0
    }

    async fn record_holder(mut self) -> Result<(), Status> {
        let sizes = self.confirmation().await?;
        self.record(sizes).await
    }

    /// Like `finish`, but records nothing if the node's agent is too old to measure.
    pub async fn measure(mut self) -> Result<(), Status> {
        let sizes = self.confirmation().await?;
        if sizes.is_empty() { Ok(()) } else { self.record(sizes).await }
    }

    async fn confirmation(&mut self) -> Result<Vec<u64>, Status> {
        match self.call.next(DISK_WITHIN).await? {
            Output::LayerSizes(sizes) => Ok(self.artifacts.for_log(self.manifest, &sizes)),
            Output::End(_) => Ok(Vec::new()),
            _ => Err(self
                .call
                .failed(&"the agent did not confirm that it received the image or upload; check the agent's log")),
        }
    }

    async fn record(self, sizes: Vec<u64>) -> Result<(), Status> {
        let change = ArtifactChange::AddHolder { manifest: self.manifest.clone(), node: self.node, sizes };
        self.artifacts.record(self.project, change).await
    }
}

/// `None` if the step fails or times out.
async fn mirror_step<T>(step: impl Future<Output = Result<T, Status>>) -> Option<T> {
    tokio::time::timeout(MIRROR_WITHIN, step).await.ok()?.ok()
}
