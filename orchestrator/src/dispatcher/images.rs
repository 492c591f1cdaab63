//! Answers what agents ask about images. A node gets only what its own tasks use.

use proto::convert::parsed;
use proto::id::{NodeId, ProjectName};
use proto::v1;
use std::collections::BTreeMap;
use tonic::Status;

use super::Inner;
use crate::access::CallContext;
use crate::engine::git::previews::was_preview;
use crate::engine::model::{ArtifactKey, Task};
use crate::engine::shipping::{artifacts, images};
use crate::engine::state::SHIPPING;
use crate::registry_logins::RegistryLogins;

impl Inner {
    pub(super) async fn send_artifact(
        &self,
        call: &CallContext,
        request: v1::FetchArtifactRequest,
    ) -> Result<(), Status> {
        let (node, asked) = (own_node(call, &request.node)?, request.artifact.unwrap_or_default());
        let key = ArtifactKey { project: project(&asked.project)?, id: asked.id };
        let name = artifacts::needed_on(&self.state.borrow(), &key, node).map(str::to_owned);
        let name = name.ok_or_else(|| unneeded(call, &key.project, node, "artifact"))?;
        self.artifacts.fetch(&key, &name, node).await
    }

    pub(super) async fn registry_access(
        &self,
        call: &CallContext,
        request: v1::FetchRegistryAccessRequest,
    ) -> Result<v1::RegistryAccess, Status> {
        let (node, project) = (own_node(call, &request.node)?, project(&request.project)?);
        let state = self.state.borrow().clone();
        if !state.tasks_on(node).any(|task| task.service.project == project && uses(task, &request.image)) {
            return Err(unneeded(call, &project, node, "image"));
        }
        let logins = RegistryLogins { raft: &self.raft, sealer: &self.sealer, call: Some(call), project: &project };
        logins.for_node(&request.image, &state.node_name(node)).await
    }

    pub(super) fn unused_images(
        &self,
        call: &CallContext,
        request: v1::FindUnusedImagesRequest,
    ) -> Result<v1::FindUnusedImagesResponse, Status> {
        let (node, state) = (own_node(call, &request.node)?, self.state.borrow().clone());
        // A State that was restored, or has gone back, has yet to learn what runs.
        if !crate::engine::lineage::may_instruct(&state, node) {
            return Ok(v1::FindUnusedImagesResponse::default());
        }
        let ids = images::unused(&state, request.images.into_iter().map(|image| (image.id, image.digests)).collect());
        let is_complete = state.version() >= SHIPPING;
        let used: BTreeMap<_, _> = state.projects().map(|p| (&p.name, artifacts::used_by(&state, &p.name))).collect();
        let is_unused = |asked: &v1::ArtifactKey| {
            let Ok(key) = project(&asked.project).map(|project| ArtifactKey::of(&project, &asked.id)) else {
                return false;
            };
            state.artifact(&key).is_none()
                && !used.get(&key.project).is_some_and(|ids| ids.contains_key(key.id.as_str()))
                && artifacts::needed_on(&state, &key, node).is_none()
        };
        let artifacts = request.artifacts.into_iter().filter(|asked| is_complete && is_unused(asked)).collect();
        let mut source_logs = request.source_logs;
        source_logs
            .retain(|name| is_complete && project(name).is_ok_and(|project| state.stored_source(&project).is_none()));
        let mut histories = request.histories;
        histories.retain(|name| is_complete && project(name).is_ok_and(|project| was_preview(&state, &project)));
        Ok(v1::FindUnusedImagesResponse { ids, artifacts, source_logs, histories })
    }
}

fn uses(task: &Task, image: &str) -> bool {
    task.container.image == image || task.container.mounted_images().any(|mounted| mounted == image)
}

fn own_node(call: &CallContext, text: &str) -> Result<NodeId, Status> {
    let node = text.parse().map_err(|e| Status::invalid_argument(format!("node: {e}")))?;
    call.caller().speaks_for(node).map_err(|why| call.refused("", String::new(), why))?;
    Ok(node)
}

fn project(text: &str) -> Result<ProjectName, Status> {
    parsed("project", text).map_err(|e| Status::invalid_argument(e.to_string()))
}

fn unneeded(call: &CallContext, project: &ProjectName, node: NodeId, what: &str) -> Status {
    let why = Status::permission_denied(format!(
        "the node's request was denied: no task of project {project} on node {node} uses the requested {what}"
    ));
    call.refused(project.as_str(), String::new(), why)
}
