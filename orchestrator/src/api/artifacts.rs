//! The calls that bring images and directories into the cluster: uploads, and builds on a node.

use proto::artifact::{Manifest, repository};
use proto::command;
use proto::convert::{checked_manifest, parsed};
use proto::id::ProjectName;
use proto::needs::Permission;
use proto::streams::{Action, Input, Output};
use proto::v1;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status, Streaming};

use super::changes::invalid;
use super::deployment::artifact_view;
use super::nodes::named;
use super::volume_copy::{opening, wrong_opening};
use super::{Api, Flow, refusal};
use crate::access::{CallContext, Caller};
use crate::artifacts::Delivery;
use crate::engine::Command;
use crate::engine::git::sources::giving_way;
use crate::engine::model::ArtifactKey;
use crate::engine::shipping::artifacts;
use crate::switchboard::call::SILENCE_MAX;

type Inputs = Streaming<v1::StreamInput>;
type Outputs = mpsc::Sender<Result<v1::StreamOutput, Status>>;

/// Nodes that are offered an upload, one after the other.
const NODES_OFFERED: usize = 8;
/// Agents need a moment to find a new leader.
const SESSIONS_BACK_WITHIN: Duration = Duration::from_secs(8);
const OFFER_AGAIN_AFTER: Duration = Duration::from_millis(250);

impl Api {
    pub(super) async fn open_upload(&self, request: Request<Inputs>) -> Result<Flow<v1::StreamOutput>, Status> {
        let (call, action, inputs) = opening(request).await?;
        let Action::PutArtifact(put) = action else { return Err(wrong_opening("`put_artifact`")) };
        let project: ProjectName = parsed("project", &put.project).map_err(invalid)?;
        let manifest = checked_manifest(put.manifest.clone()).map_err(invalid)?;
        if self.present().is_paused() {
            return Err(Status::failed_precondition(
                "the cluster is paused after a restore; run `ctl cluster adopt` to resume",
            ));
        }
        let claimed = Vec::from_iter(manifest.layers().into_iter().map(|id| put.sizes.get(id).copied().unwrap_or(0)));
        artifacts::admit(&self.present(), &project, &manifest, &claimed).map_err(Status::failed_precondition)?;
        let note = call.note(project.as_str(), format!("artifact/{}", manifest.name), manifest.id.clone());
        self.change(&call, None, Command::NoteAccess { note }).await?;
        let (api, (sender, outputs)) = (self.clone(), mpsc::channel(2));
        tokio::spawn(async move {
            let stored = tokio::select! {
                stored = Box::pin(api.store(&project, &manifest, put, inputs, &sender)) => stored,
                () = api.stop.cancelled() => Err(Status::unavailable("the server is shutting down")),
                () = sender.closed() => return,
            };
            // The client may have gone.
            let _ = sender.send(last_message(stored)).await;
        });
        Ok(Box::pin(ReceiverStream::new(outputs)))
    }

    async fn store(
        &self,
        project: &ProjectName,
        manifest: &Manifest,
        put: v1::PutArtifactAction,
        mut inputs: Inputs,
        outputs: &Outputs,
    ) -> Result<(), Status> {
        let end = Instant::now() + SESSIONS_BACK_WITHIN;
        let room = self.artifacts.room(project, &manifest.id, Some(manifest));
        let mut delivery = loop {
            let mut begun = Err(Status::failed_precondition(
                "no node is available to store the image or upload; check the nodes with `ctl get nodes`",
            ));
            for node in artifacts::candidates(&self.present(), project, manifest).into_iter().take(NODES_OFFERED) {
                begun =
                    Delivery::begin(&self.artifacts, project, manifest, node, put.sizes.clone(), room.clone()).await;
                if begun.is_ok() {
                    break;
                }
            }
            match begun {
                Err(_) if Instant::now() < end => tokio::time::sleep(OFFER_AGAIN_AFTER).await,
                begun => break begun?,
            }
        };
        delivery.add_mirror(put.sizes, room).await;
        let layers = Vec::from_iter(delivery.wanted.iter().filter(|layer| !delivery.has_source(layer)).cloned());
        let ready = v1::StreamReady { layers: layers.clone(), ..Default::default() };
        outputs
            .send(Ok(Output::Ready(ready).into()))
            .await
            .map_err(|_| Status::cancelled("the client disconnected"))?;
        for layer in delivery.wanted.clone() {
            match layers.contains(&layer) {
                true => pass_on_layer(&mut inputs, &mut delivery).await?,
                false => delivery.send_from_holder(&layer).await?,
            }
        }
        delivery.finish().await?;
        self.replicate(&ArtifactKey::of(project, &manifest.id)).await
    }

    /// Waits until a node that does not answer is back, or counts as lost.
    pub(super) async fn replicate(&self, key: &ArtifactKey) -> Result<(), Status> {
        let end = Instant::now() + SESSIONS_BACK_WITHIN;
        loop {
            match self.artifacts.replicate(key).await {
                Err(_) if Instant::now() < end => tokio::time::sleep(OFFER_AGAIN_AFTER).await,
                done => return done,
            }
        }
    }

    pub(super) async fn open_build(&self, request: Request<Inputs>) -> Result<Flow<v1::StreamOutput>, Status> {
        let (call, action, inputs) = opening(request).await?;
        let Action::Build(mut build) = action else { return Err(wrong_opening("`build`")) };
        let project = self.may_build(&call, &build.project)?;
        let node = named(&self.present(), &build.node)?;
        let host = self.present().node_name(node);
        build.restricted = matches!(call.caller(), Caller::Source { .. }) && self.present().restricts_egress(&project);
        if build.restricted
            && self.present().node(node).is_some_and(|it| !it.info.features.contains(proto::node::FEATURE_CALLS))
        {
            let why =
                format!("the agent of {host} is too old to restrict a build's network; run `ctl cluster upgrade`");
            return Err(Status::failed_precondition(why));
        }
        let note = call.note(project.as_str(), format!("node/{host}"), "build".to_owned());
        self.change(&call, None, Command::NoteAccess { note }).await?;
        for (project, change) in if build.slot { giving_way(&self.present(), &project, node) } else { Vec::new() } {
            // A refusal means that the attempt has ended, or has made its release.
            _ = crate::leading::commit(&self.raft, Command::ChangeSource { project, change: Box::new(change) }).await;
        }
        let open = v1::StreamOpen { action: Some(Action::Build(build)), ..Default::default() };
        let opened = self.switchboard.open_stream(node, open).await.map_err(|error| error.status(&host))?;
        Ok(self.relay(inputs, opened, host))
    }

    pub(super) async fn keep_build(
        &self,
        call: &CallContext,
        request: v1::ImportBuildRequest,
    ) -> Result<v1::Artifact, Status> {
        let project = self.may_build(call, &request.project)?;
        if !request.built_as.starts_with(&format!("{}:", repository(&project))) {
            return Err(refusal::wrong_field(
                "built_as",
                &format!("must be an image in the repository {}", repository(&project)),
                "",
            ));
        }
        let node = named(&self.present(), &request.node)?;
        let manifest = self.artifacts.import(&project, node, &request.built_as, &request.name).await?;
        let manifest = manifest
            .ok_or_else(|| Status::not_found("the built image was not found on the node; build the image again"))?;
        let key = ArtifactKey::of(&project, &manifest.id);
        self.replicate(&key).await?;
        self.artifact(&key)
    }

    pub(super) fn artifact(&self, key: &ArtifactKey) -> Result<v1::Artifact, Status> {
        let state = self.present();
        state.artifact(key).map(|found| artifact_view(&state, found)).ok_or_else(|| {
            Status::not_found(
                "the image or upload is no longer stored in the cluster; run `ctl apply` to send it again",
            )
        })
    }

    fn may_build(&self, call: &CallContext, project: &str) -> Result<ProjectName, Status> {
        let project: ProjectName = parsed("project", project).map_err(invalid)?;
        // A source's token never leaves the ctl that its node has started, and that ctl confines its builds.
        let is_source = matches!(call.caller(), Caller::Source { .. });
        let state = self.present();
        let is_trusted = call.caller().is_admin() || state.granted(&project).contains(&Permission::Build);
        let why = match state.policy(&project).may_build_on_nodes {
            _ if is_source => return Ok(project),
            false => format!("only a Git source may build the preview {project} on a node; build it on your machine"),
            true if is_trusted => return Ok(project),
            true => format!(
                "project {project} may not build on nodes; ask an admin to run `{}`",
                command!("ctl permission grant build -p {}", project)
            ),
        };
        Err(call.refused(project.as_str(), String::new(), Status::permission_denied(why)))
    }
}

/// ctl resumes an upload whose stream was cut, and gives up on one that ends with a problem.
fn last_message(stored: Result<(), Status>) -> Result<v1::StreamOutput, Status> {
    let problem = match stored {
        Err(status) if matches!(status.code(), Code::Unavailable | Code::Aborted) => return Err(status),
        Err(status) => status.message().to_owned(),
        Ok(()) => String::new(),
    };
    Ok(Output::End(v1::StreamEnd { exit_code: (!problem.is_empty()).into(), problem }).into())
}

async fn pass_on_layer(inputs: &mut Inputs, delivery: &mut Delivery<'_>) -> Result<(), Status> {
    loop {
        let next = tokio::time::timeout(SILENCE_MAX, inputs.message()).await;
        match next.map_err(|_| Status::deadline_exceeded("the upload has stalled"))??.and_then(|next| next.input) {
            Some(Input::Data(data)) if data.len() > proto::calls::CHUNK => {
                return Err(Status::out_of_range("a message must not have more than 128 KiB of a layer"));
            }
            Some(data @ Input::Data(_)) => delivery.send(data).await?,
            Some(eof @ Input::Eof(_)) => return delivery.send(eof).await,
            _ => {
                return Err(Status::invalid_argument(
                    "the upload ended in the middle of an image layer; run the command again",
                ));
            }
        }
    }
}
