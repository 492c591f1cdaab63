//! The operator API (gRPC service `Control`): reads State, and validates and proposes changes.
//!
//! Changes State only through Raft. Independent of `dispatcher`: streams from agents arrive through the switchboard.
//! Every request is authorized by `access::admit`.

mod alerts;
mod artifacts;
mod audit;
mod blobs;
mod calls;
mod changes;
mod console;
mod copies;
mod deployment;
mod difference;
mod disks;
mod events;
mod exports;
mod failover;
mod field_paths;
mod gateway;
mod history;
mod host_paths;
mod identities;
mod image_updates;
mod images;
mod incidents;
mod logs;
mod many;
pub mod metrics;
mod nodes;
mod path_choice;
mod plan;
mod previews;
mod project_usage;
mod projects;
mod pull;
mod recovery;
mod refusal;
mod rollout;
mod rotation;
mod schedule_views;
mod servers;
mod services;
mod snapshot;
mod sources;
mod spec;
mod streams;
mod take_over;
mod timeline;
mod variables;
mod views;
mod volume_changes;
mod volume_copy;
mod volume_list;
mod volume_view;
mod words;
mod zone;

pub use spec::feature_problems;

use proto::id::RequestId;
use proto::v1;
use proto::v1::control_server::Control;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::access::{CallContext, admit, admit_change};
use crate::artifacts::Artifacts;
use crate::copies::Copier;
use crate::engine::{Command, Outcome, State};
use crate::errors::Answer;
use crate::forward::Forward;
use crate::image_updates::ImageUpdater;
use crate::load::LoadControl;
use crate::pki::certificates::AuthorityWatch;
use crate::pki::sealer::Sealer;
use crate::raft::{Applied, Clock, ProposeError, RaftHandle, ReadError};
use crate::registry_logins::RegistryLogins;
use crate::rotation::Trouble;
use crate::sources::SourceControl;
use crate::switchboard::Switchboard;

type Flow<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[derive(Debug, Clone)]
pub struct Api {
    raft: RaftHandle,
    state: watch::Receiver<Arc<State>>,
    switchboard: Switchboard,
    artifacts: Artifacts,
    copier: Copier,
    updater: ImageUpdater,
    load: LoadControl,
    sources: SourceControl,
    sealer: Arc<Sealer>,
    authority: AuthorityWatch,
    clock: Arc<dyn Clock>,
    place: ServerSelf,
    trouble: Trouble,
    views: views::Views,
    announced: blobs::AnnouncedBlobs,
    audited_forwards: streams::AuditedForwards,
    terminals: console::Terminals,
    openid: Arc<crate::openid::RelyingParty>,
    /// Forwards changes from a `MakeChanges` stream to the leader.
    forward: Forward,
    /// Cancelled on shutdown.
    stop: CancellationToken,
}

/// Facts about this server that the API reports to clients.
#[derive(Debug, Clone)]
pub struct ServerSelf {
    /// A one-node cluster made by `ctl dev`.
    pub dev: bool,
    /// Advertised `HOST:PORT` for operators and for agents; empty if the server does not listen on TCP.
    pub reached: [String; 2],
    pub whereabouts: crate::servers::Whereabouts,
}

/// The other server components that the API depends on.
#[derive(Debug, Clone)]
pub struct ApiContext {
    /// Routes log and image requests to agents.
    pub switchboard: Switchboard,
    pub artifacts: Artifacts,
    pub copier: Copier,
    pub updater: ImageUpdater,
    pub load: LoadControl,
    pub sources: SourceControl,
    pub sealer: Arc<Sealer>,
    /// The cluster's certificate authority, once it exists.
    pub authority: AuthorityWatch,
    pub clock: Arc<dyn Clock>,
    /// The error currently blocking a sealing key rotation, if any.
    pub trouble: Trouble,
    /// Forwards calls to the leader.
    pub forward: Forward,
    /// Cancelled on shutdown.
    pub stop: CancellationToken,
}

// === impl Api ===

impl Api {
    pub fn new(raft: RaftHandle, place: ServerSelf, around: ApiContext) -> Api {
        Api {
            state: raft.state(),
            raft,
            switchboard: around.switchboard,
            artifacts: around.artifacts,
            copier: around.copier,
            updater: around.updater,
            load: around.load,
            sources: around.sources,
            sealer: around.sealer,
            authority: around.authority,
            clock: around.clock,
            place,
            trouble: around.trouble,
            views: Default::default(),
            audited_forwards: Default::default(),
            announced: Default::default(),
            terminals: Default::default(),
            openid: Default::default(),
            forward: around.forward,
            stop: around.stop,
        }
    }

    async fn read_barrier(&self) -> Result<(), Status> {
        self.raft.read_barrier().await.map_err(|error| match error {
            ReadError::NotLeader { .. } => crate::not_leader::not_leading(&error),
            _ => Status::unavailable(error.to_string()),
        })
    }

    fn present(&self) -> Arc<State> {
        self.state.borrow().clone()
    }

    /// State with every change that was acknowledged before this call.
    async fn fresh_state(&self) -> Result<Arc<State>, Status> {
        self.read_barrier().await?;
        Ok(self.present())
    }

    /// Makes the snapshots for a call that begins at `first`.
    fn snapshots(
        &self,
        first: &State,
        call: &CallContext,
        request: v1::GetSnapshotRequest,
    ) -> impl Fn(&State) -> Result<v1::Snapshot, Status> + use<> {
        let (api, projects) = (self.clone(), call.projects(&request.project));
        let filter = (request.events > 0).then(|| events::Filter::of(first, call, &request.project));
        move |state| {
            let rest = snapshot::snapshot(state, &api.views, api.servers(), &request, &projects, api.clock.wall())?;
            let events = filter.as_ref().map(|filter| filter.newest(state, request.events)).unwrap_or_default();
            Ok(v1::Snapshot { events, ..rest })
        }
    }

    fn logins<'a>(&'a self, call: &'a CallContext, project: &'a proto::id::ProjectName) -> RegistryLogins<'a> {
        RegistryLogins { raft: &self.raft, sealer: &self.sealer, call: Some(call), project }
    }

    /// Proposes a command for the caller and turns a rejection into an error. Either result is audited.
    async fn change(
        &self,
        call: &CallContext,
        request: Option<v1::RequestId>,
        command: Command,
    ) -> Result<Outcome, Status> {
        let request = request.map(|r| RequestId { client: r.client, sequence: r.sequence });
        became(call, self.raft.propose_by(call.author(self.present().version()), request, command).await)
    }

    /// Like `change`, but also works on a follower. For calls whose response needs only the command's outcome.
    async fn change_anywhere(
        &self,
        call: &CallContext,
        request: Option<v1::RequestId>,
        command: Command,
    ) -> Result<Outcome, Status> {
        let request = request.map(|r| RequestId { client: r.client, sequence: r.sequence });
        let author = call.author(self.present().version());
        became(call, self.raft.propose_for(call.requester(), author, request, command).await)
    }
}

fn became(call: &CallContext, proposed: Result<Applied, ProposeError>) -> Result<Outcome, Status> {
    match proposed {
        Ok(Applied { outcome: Outcome::Rejected(rejection), .. }) => Err(refusal::rejected(&rejection, call.name())),
        Ok(Applied { outcome, .. }) => Ok(outcome),
        Err(error) => Err(refusal::not_proposed(&error)),
    }
}

/// Defines gRPC methods that admit a request and pass it to a handler: `method(Request) -> Response = handler`.
///
/// `async_trait` does not look into macros, so this spells out the signature that it gives an `async fn`.
macro_rules! admit_and_call {
    ($($method:ident($request:ty) -> $response:ty = $handler:ident;)*) => {$(
        fn $method<'api, 'future>(
            &'api self,
            request: Request<$request>,
        ) -> futures_util::future::BoxFuture<'future, Answer<$response>>
        where
            'api: 'future,
            Self: 'future,
        {
            Box::pin(async move {
                let (call, request) = admit_change(request)?;
                self.$handler(&call, request).await.map(Response::new)
            })
        }
    )*};
}
use admit_and_call;

#[tonic::async_trait]
impl Control for Api {
    admit_and_call! {
        put_blob(v1::PutBlobRequest) -> v1::PutBlobResponse = store_blob;
        apply_project(v1::ApplyProjectRequest) -> v1::ApplyProjectResponse = apply;
        plan_project(v1::ApplyProjectRequest) -> v1::PlanProjectResponse = plan;
        resolve_images(v1::ResolveImagesRequest) -> v1::ResolveImagesResponse = resolve_images;
        delete_project(v1::DeleteProjectRequest) -> v1::ChangeResponse = remove_project;
        delete_service(v1::DeleteServiceRequest) -> v1::ChangeResponse = remove_service;
        scale_service(v1::ScaleServiceRequest) -> v1::ChangeResponse = scale;
        steer_rollout(v1::SteerRolloutRequest) -> v1::ApplyProjectResponse = steer;
        undo_project(v1::UndoProjectRequest) -> v1::ApplyProjectResponse = undo;
        create_token(v1::CreateTokenRequest) -> v1::CreateTokenResponse = make_token;
        revoke_token(v1::RevokeTokenRequest) -> v1::ChangeResponse = forget_token;
        revoke_identity(v1::RevokeIdentityRequest) -> v1::ChangeResponse = forget_identity;
        promote_server(v1::PromoteServerRequest) -> v1::ChangeResponse = promote;
        remove_server(v1::RemoveServerRequest) -> v1::ChangeResponse = dismiss;
        rotate_sealing_key(v1::RotateSealingKeyRequest) -> v1::RotateSealingKeyResponse = rotate_key;
        label_node(v1::LabelNodeRequest) -> v1::ChangeResponse = label;
        drain_node(v1::DrainNodeRequest) -> v1::MovesResponse = drain;
        rebalance(v1::RebalanceRequest) -> v1::MovesResponse = spread;
        confirm_lost(v1::ConfirmLostRequest) -> v1::ChangeResponse = release_brake;
        configure_cluster(v1::ConfigureClusterRequest) -> v1::ClusterSettings = configure;
        change_volume(v1::ChangeVolumeRequest) -> v1::ChangeResponse = act_on_volume;
        remove_node(v1::RemoveNodeRequest) -> v1::RemoveNodeResponse = remove;
    }

    async fn get_version(&self, request: Request<v1::GetVersionRequest>) -> Answer<v1::GetVersionResponse> {
        admit(request)?;
        Ok(Response::new(self.version()))
    }

    async fn get_history(&self, request: Request<v1::GetHistoryRequest>) -> Answer<v1::GetHistoryResponse> {
        self.history(admit(request)?).map(Response::new)
    }

    async fn get_snapshot(&self, request: Request<v1::GetSnapshotRequest>) -> Answer<v1::Snapshot> {
        if !request.metadata().contains_key(proto::STALE) {
            self.read_barrier().await?;
        }
        let (call, request) = admit_change(request)?;
        let state = self.present();
        self.snapshots(&state, &call, request)(&state).map(Response::new)
    }

    type WatchSnapshotStream = Flow<v1::Snapshot>;

    async fn watch_snapshot(&self, request: Request<v1::GetSnapshotRequest>) -> Answer<Self::WatchSnapshotStream> {
        let (call, request) = admit_change(request)?;
        let (mut states, is_filtered) = (self.state.clone(), request.tasks.is_some());
        let snapshot_of = self.snapshots(&self.present(), &call, request);
        let mut caught_up = self.switchboard.caught_up();
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            loop {
                let current = caught_up.borrow_and_update().clone();
                let state = states.borrow_and_update().clone();
                let lagging_nodes = snapshot::lagging_nodes(&state, &current);
                let answer = snapshot_of(&state).map(|rest| v1::Snapshot { lagging_nodes, ..rest });
                let is_over = answer.is_err();
                let is_looping = |service: &v1::Service| !service.degraded_by.is_empty() && !service.only_requests_fail;
                let has_loop = answer.as_ref().is_ok_and(|snapshot| snapshot.services.iter().any(is_looping));
                if sender.send(answer).await.is_err() || is_over {
                    return;
                }
                if is_filtered {
                    tokio::time::sleep(snapshot::FILTERED_EVERY).await;
                }
                tokio::select! {
                    () = tokio::time::sleep(snapshot::UNSTABLE_EVERY), if has_loop => {}
                    changed = states.changed() => if changed.is_err() { return },
                    Ok(()) = caught_up.changed() => tokio::time::sleep(snapshot::CAUGHT_UP_EVERY).await,
                    () = sender.closed() => return,
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    type WatchEventsStream = Flow<v1::EventBatch>;

    async fn watch_events(&self, request: Request<v1::WatchEventsRequest>) -> Answer<Self::WatchEventsStream> {
        let (call, request) = admit_change(request)?;
        self.open_events(&call, request).map(Response::new)
    }

    async fn why(&self, request: Request<v1::WhyRequest>) -> Answer<v1::WhyResponse> {
        self.explain(admit(request)?).map(Response::new)
    }

    type LogsStream = Flow<v1::LogChunk>;

    async fn logs(&self, request: Request<v1::LogsRequest>) -> Answer<Self::LogsStream> {
        self.open_logs(admit(request)?).await.map(Response::new)
    }

    async fn get_tokens(&self, request: Request<v1::GetTokensRequest>) -> Answer<v1::GetTokensResponse> {
        admit(request)?;
        Ok(Response::new(self.tokens()))
    }

    async fn get_audit(&self, request: Request<v1::GetAuditRequest>) -> Answer<v1::GetAuditResponse> {
        self.read_barrier().await?;
        Ok(Response::new(self.audit(&admit(request)?)))
    }

    async fn get_identities(&self, request: Request<v1::GetIdentitiesRequest>) -> Answer<v1::GetIdentitiesResponse> {
        admit(request)?;
        Ok(Response::new(self.identities()))
    }

    async fn check_node_removal(
        &self,
        request: Request<v1::CheckNodeRemovalRequest>,
    ) -> Answer<v1::CheckNodeRemovalResponse> {
        let request = admit(request)?;
        self.check_removal(&request.node).await.map(Response::new)
    }

    type MakeChangesStream = Flow<v1::ChangeAnswer>;

    async fn make_changes(&self, request: Request<Streaming<v1::Change>>) -> Answer<Self::MakeChangesStream> {
        self.make_many(request).map(Response::new)
    }
}
