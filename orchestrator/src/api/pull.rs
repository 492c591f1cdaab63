//! Has nodes talk to a registry for an operator: `ctl pull`, and the trial of a new login.

use futures_util::future::try_join_all;
use proto::id::{NodeId, ProjectName};
use proto::image_name::repository;
use proto::login::is_refusal;
use proto::streams::Action;
use proto::v1;
use std::collections::BTreeSet;
use tonic::Status;

use super::{Api, refusal};
use crate::access::CallContext;
use crate::engine::Command;
use crate::engine::model::SettingsChange;
use crate::engine::shipping::artifacts;
use crate::switchboard::call::PULL_WITHIN;

/// Nodes that pull an image which no task uses yet. The others pull it when they get a task.
const NODES_FOR_NEW_IMAGE: usize = 8;

impl Api {
    /// Pulls by digest and moves no tag, which would change what other projects get.
    pub(super) async fn pull(
        &self,
        call: &CallContext,
        project: &ProjectName,
        request: v1::PullImageRequest,
    ) -> Result<v1::PullImageResponse, Status> {
        let (state, image) = (self.present(), request.image);
        if !super::spec::is_reference(&image) {
            return Err(refusal::wrong_field("image", "is not the name of an image", ""));
        }
        let capable = artifacts::import_nodes(&state, project);
        let users = state.services_of(project).filter(|service| service.spec.container.image == image);
        let running: BTreeSet<NodeId> =
            users.flat_map(|service| state.tasks_of(&service.key)).map(|t| t.node).collect();
        let mut nodes = Vec::from_iter(capable.iter().copied().filter(|node| running.contains(node)));
        if nodes.is_empty() {
            let fits = |node: &NodeId| {
                let both = request.platform.as_deref().zip(state.node(*node));
                both.is_none_or(|(platform, node)| crate::engine::placement::constraint::is_for(platform, node))
            };
            nodes.extend(capable.into_iter().filter(fits).take(NODES_FOR_NEW_IMAGE));
        }
        let first = *nodes.first().ok_or_else(|| {
            Status::failed_precondition("no node is available to pull the image; check the nodes with `ctl get nodes`")
        })?;
        let access = Some(self.logins(call, project).for_node(&image, &state.node_name(first)).await?);
        let answer =
            self.ask_registry(first, v1::ImageQuestion { image: image.clone(), access, ..Default::default() }).await;
        if answer.digest.is_empty() {
            return Err(Status::failed_precondition(format!("image `{image}` cannot be pulled: {}", answer.problem)));
        }
        let pinned = format!("{}@{}", repository(&image), answer.digest);
        let pull = async |node: NodeId| {
            let host = state.node_name(node);
            let access = Some(self.logins(call, project).for_node(&image, &host).await?);
            let action =
                Action::Pull(v1::PullAction { image: pinned.clone(), platform: request.platform.clone(), access });
            self.switchboard.call(node, host.clone(), action).await?.next(PULL_WITHIN).await.map(|_| host)
        };
        let nodes = try_join_all(nodes.into_iter().map(pull)).await?;
        let change = SettingsChange::Pulled { image, digest: answer.digest.clone() };
        self.change(call, None, Command::ChangeSettings { project: Some(project.clone()), change }).await?;
        Ok(v1::PullImageResponse { digest: answer.digest, nodes })
    }

    /// Fails if the registry refuses the login. Returns why it could not be asked; empty if it has accepted.
    pub(super) async fn try_login(&self, login: &v1::Login) -> Result<String, Status> {
        let node = self.present().nodes().find(|node| artifacts::is_capable(node)).map(|node| node.info.id);
        let Some(node) = node else {
            return Ok("no node is available to contact the registry".to_owned());
        };
        let access = Some(v1::RegistryAccess { login: Some(login.clone()), host_logins: false });
        let problem = self.ask_registry(node, v1::ImageQuestion { access, ..Default::default() }).await.problem;
        if is_refusal(&problem) {
            let registry = &login.registry;
            return Err(Status::failed_precondition(format!(
                "{registry} rejected the credentials, so they were not stored: {problem}"
            )));
        }
        Ok(problem)
    }

    async fn ask_registry(&self, node: NodeId, question: v1::ImageQuestion) -> v1::ImageAnswer {
        let answers =
            self.switchboard.ask_images(node, vec![v1::ImageQuestion { in_registry: true, ..question }]).await;
        let problem = format!("node {} did not respond in time", self.present().node_name(node));
        answers.and_then(|mut answers| answers.pop()).unwrap_or(v1::ImageAnswer { problem, ..Default::default() })
    }
}
