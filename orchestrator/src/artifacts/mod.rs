//! Moves artifacts between nodes through the switchboard, and records who has them. `engine::shipping::artifacts` decides.
//!
//! # Guarantees
//! A node is recorded as a holder only after it has verified and synced every layer. Nodes never ask for a layer by its
//! digest: the server sends them the layers of one manifest, from holders of the same project.
//!
//! The sizes that a client claims only serve to refuse it early. The node counts the bytes as they arrive, stops at the
//! room that the server has given it, and reports the sizes that State records.

mod delivery;
mod maintenance;

use proto::artifact::Manifest;
use proto::convert::checked_manifest;
use proto::id::{NodeId, ProjectName};
use proto::streams::{Action, Output};
use proto::sync::WeakMap;
use proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

use crate::engine::model::{Artifact, ArtifactChange, ArtifactKey};
use crate::engine::shipping::artifacts;
use crate::engine::state::POOLS;
use crate::engine::{Command, State};
use crate::leading;
use crate::raft::RaftHandle;
use crate::switchboard::Switchboard;
use crate::switchboard::call::SILENCE_MAX;
pub use delivery::Delivery;
pub use maintenance::run;

/// Nodes that are asked for an image without a record, and that are tried for a copy.
const NODES_TRIED: usize = 16;
/// A node is silent while it saves and compresses an image.
const IMPORT_WITHIN: Duration = Duration::from_secs(3_600);
/// A node also has the layers of unfinished uploads, and those that are forgotten but not yet removed.
const ON_DISK_PER_RECORDED: u64 = 2;

/// An artifact, and the node that it is sent to; none for an import.
type Transfer = (ArtifactKey, Option<NodeId>);

#[derive(Debug, Clone)]
pub struct Artifacts {
    raft: RaftHandle,
    switchboard: Switchboard,
    /// So that one artifact is imported, or sent to one node, once at a time.
    locks: Arc<WeakMap<Transfer, tokio::sync::Mutex<()>>>,
}

impl Artifacts {
    pub fn new(raft: RaftHandle, switchboard: Switchboard) -> Artifacts {
        Artifacts { raft, switchboard, locks: Arc::default() }
    }

    pub fn switchboard(&self) -> &Switchboard {
        &self.switchboard
    }

    fn state(&self) -> Arc<State> {
        self.raft.state().borrow().clone()
    }

    async fn lock(&self, key: &ArtifactKey, node: Option<NodeId>) -> tokio::sync::OwnedMutexGuard<()> {
        self.locks.get_or_create((key.clone(), node), Default::default).lock_owned().await
    }

    /// The record, if a node that is up has the artifact.
    fn available(&self, key: &ArtifactKey) -> Option<Arc<Artifact>> {
        let state = self.state();
        state.artifact(key).filter(|artifact| state.live_holders(artifact).next().is_some()).cloned()
    }

    /// Makes `node` a holder of what one of its tasks uses, or is about to.
    pub async fn fetch(&self, key: &ArtifactKey, name: &str, node: NodeId) -> Result<(), Status> {
        let artifact = self.find(key, name).await?;
        self.copy(&key.project, &artifact.manifest, node).await
    }

    /// Has the holders confirm that they still have it, and then makes the copies that are missing.
    pub async fn keep(&self, key: &ArtifactKey) -> Result<(), Status> {
        let gone = || Status::not_found(format!("no available node has {}", key.id));
        let artifact = self.available(key).ok_or_else(gone)?;
        let holders = Vec::from_iter(self.state().live_holders(&artifact).take(proto::limits::ARTIFACT_COPIES));
        let confirmations = holders.iter().map(|node| self.copy(&key.project, &artifact.manifest, *node));
        if futures_util::future::join_all(confirmations).await.iter().all(Result::is_err) {
            return Err(gone());
        }
        self.replicate(key).await
    }

    /// Copies it until enough nodes have it. Fails if another copy is wanted and every node that could take it fails.
    pub async fn replicate(&self, key: &ArtifactKey) -> Result<(), Status> {
        let (mut failed, mut failure) = (Vec::new(), None);
        while let Some(artifact) = self.available(key) {
            let nodes = artifacts::next_holders(&self.state(), &key.project, &artifact);
            match nodes.iter().take(NODES_TRIED).find(|node| !failed.contains(*node)) {
                None if nodes.is_empty() => break,
                None => return failure.map_or(Ok(()), Err),
                Some(node) => {
                    failure = self.copy(&key.project, &artifact.manifest, *node).await.err().or(failure);
                    failed.push(*node);
                }
            }
        }
        Ok(())
    }

    /// The record; if there is none, the first node that has the image in its engine stores it.
    async fn find(&self, key: &ArtifactKey, name: &str) -> Result<Arc<Artifact>, Status> {
        let _lock = self.lock(key, None).await;
        let mut failure = Status::not_found("no available node has the image");
        let mut nodes = artifacts::import_nodes(&self.state(), &key.project).into_iter().take(NODES_TRIED);
        loop {
            if let Some(artifact) = self.available(key) {
                return Ok(artifact);
            }
            let Some(node) = nodes.next() else { return Err(failure) };
            failure = self.import(&key.project, node, &key.id, name).await.err().unwrap_or(failure);
        }
    }

    /// Has a node store an image of its engine. `None` if it has no such image.
    pub async fn import(
        &self,
        project: &ProjectName,
        node: NodeId,
        reference: &str,
        name: &str,
    ) -> Result<Option<Manifest>, Status> {
        let room = Some(self.room(project, reference, None));
        let (reference, name) = (reference.to_owned(), name.to_owned());
        let action = Action::Import(v1::ImportAction { project: project.to_string(), reference, name, room });
        let mut call = self.open(node, action).await?;
        let Output::Manifest(manifest) = call.next(IMPORT_WITHIN).await? else { return Ok(None) };
        let manifest = checked_manifest(Some(manifest)).map_err(|error| call.failed(&error))?;
        let sizes = match call.next(SILENCE_MAX).await? {
            Output::LayerSizes(sizes) => self.for_log(&manifest, &sizes),
            _ => Vec::new(),
        };
        self.record(project, ArtifactChange::AddHolder { manifest: manifest.clone(), node, sizes }).await?;
        Ok(Some(manifest))
    }

    /// What a node may take of an artifact that comes from outside.
    pub fn room(&self, project: &ProjectName, id: &str, manifest: Option<&Manifest>) -> v1::ArtifactRoom {
        let state = self.state();
        let artifact_bytes = artifacts::room(&state, project, id, manifest);
        let recorded = artifacts::used(&state, project).saturating_add(artifact_bytes);
        let project_bytes = recorded.saturating_mul(ON_DISK_PER_RECORDED);
        v1::ArtifactRoom { artifact_bytes, refusal: artifacts::no_room(&state, project), project_bytes }
    }

    /// Empty unless there is one for each layer, and State takes them.
    fn for_log(&self, manifest: &Manifest, sizes: &v1::LayerSizes) -> Vec<u64> {
        let sizes: Option<Vec<u64>> = manifest.layers().into_iter().map(|id| sizes.bytes.get(id).copied()).collect();
        sizes.filter(|_| self.state().version() >= POOLS).unwrap_or_default()
    }

    /// Asks the holders for the sizes of its layers, until one tells them.
    async fn measure(&self, key: &ArtifactKey) -> Result<(), Status> {
        let holders = self.available(key).map(|found| Vec::from_iter(self.state().live_holders(&found)));
        let mut result = Ok(());
        for node in holders.into_iter().flatten() {
            let Some(artifact) = self.available(key).filter(|found| found.sizes.is_empty()) else { return Ok(()) };
            let _lock = self.lock(key, Some(node)).await;
            let measured = async { self.fill(&key.project, &artifact.manifest, node).await?.measure().await };
            result = Box::pin(measured).await;
        }
        result
    }

    async fn open(&self, node: NodeId, action: Action) -> Result<crate::switchboard::call::NodeCall, Status> {
        self.switchboard.call(node, self.state().node_name(node), action).await
    }

    async fn copy(&self, project: &ProjectName, manifest: &Manifest, node: NodeId) -> Result<(), Status> {
        let _lock = self.lock(&ArtifactKey::of(project, &manifest.id), Some(node)).await;
        self.fill(project, manifest, node).await?.finish().await
    }

    /// Sends the node what it lacks of a recorded artifact, which no limit prevents.
    async fn fill<'a>(
        &'a self,
        project: &'a ProjectName,
        manifest: &'a Manifest,
        node: NodeId,
    ) -> Result<Delivery<'a>, Status> {
        let room = v1::ArtifactRoom { artifact_bytes: u64::MAX, refusal: String::new(), project_bytes: u64::MAX };
        let mut delivery = Delivery::begin(self, project, manifest, node, BTreeMap::new(), room).await?;
        for layer in delivery.wanted.clone() {
            delivery.send_from_holder(&layer).await?;
        }
        Ok(delivery)
    }

    async fn record(&self, project: &ProjectName, change: ArtifactChange) -> Result<(), Status> {
        leading::propose(&self.raft, Command::ChangeArtifact { project: project.clone(), change }).await
    }
}
