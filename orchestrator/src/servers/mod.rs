//! The server-to-server gRPC service: Raft RPCs, forwarded commands, announcements, greetings and sealing key
//! transfer.
//!
//! Membership decisions are in `membership`, authorization is in `access`.

mod agreement;
mod announce;
mod reverts;
pub mod whereabouts;

use proto::id::ServerId;
use proto::v1;
use proto::v1::servers_server::Servers;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

use crate::access::{CallContext, Caller, may_still};
use crate::errors::Answer;
use crate::pki::sealer::Sealer;
use crate::raft::{PeerError, PeerReceiver, RaftHandle};

pub use agreement::{Agreement, FENCED, fenced};
pub use announce::announce;
pub use whereabouts::Whereabouts;

#[derive(Debug, Clone)]
pub struct ServersService {
    raft: RaftHandle,
    receiver: PeerReceiver,
    agreement: Agreement,
    whereabouts: Whereabouts,
    sealer: Arc<Sealer>,
}

// === impl ServersDoor ===

impl ServersService {
    pub fn new(
        raft: RaftHandle,
        sealer: Arc<Sealer>,
        agreement: Agreement,
        whereabouts: Whereabouts,
    ) -> ServersService {
        let receiver = raft.receiver();
        ServersService { raft, receiver, agreement, whereabouts, sealer }
    }
}

fn refused(error: &PeerError) -> Status {
    match error {
        // Aborted, because Unavailable is also what a broken connection looks like.
        PeerError::Stopped(_) => Status::aborted(error.to_string()),
        PeerError::Wire(_) => Status::failed_precondition(error.to_string()),
        PeerError::Broken(_) => Status::data_loss(error.to_string()),
    }
}

#[tonic::async_trait]
impl Servers for ServersService {
    async fn append(&self, request: Request<v1::PeerMessage>) -> Answer<v1::PeerMessage> {
        self.receiver.take_append(request.get_ref()).await.map(Response::new).map_err(|e| refused(&e))
    }

    async fn vote(&self, request: Request<v1::PeerMessage>) -> Answer<v1::PeerMessage> {
        self.receiver.take_vote(request.get_ref()).await.map(Response::new).map_err(|e| refused(&e))
    }

    async fn install_snapshot(&self, request: Request<Streaming<v1::SnapshotPart>>) -> Answer<v1::PeerMessage> {
        self.receiver.take_snapshot(request.into_inner()).await.map(Response::new).map_err(|e| refused(&e))
    }

    async fn canvass(&self, request: Request<v1::PeerMessage>) -> Answer<v1::CanvassResponse> {
        let would_vote = self.receiver.take_canvass(request.get_ref()).await.map_err(|e| refused(&e))?;
        Ok(Response::new(v1::CanvassResponse { would_vote }))
    }

    async fn take_lead(&self, request: Request<v1::TakeLeadRequest>) -> Answer<v1::TakeLeadResponse> {
        if ServerId(request.get_ref().server) != self.receiver.id() {
            return Err(Status::failed_precondition(
                "the request to become leader reached the wrong server; check the servers' addresses with `ctl \
                 get servers`",
            ));
        }
        let call = CallContext::of(request.extensions())?;
        let Caller::Server(from) = call.caller() else {
            return Err(Status::internal("the call was not authenticated; this is a bug in the server"));
        };
        self.receiver.take_lead(*from).await.map_err(|e| Status::unavailable(e.to_string()))?;
        Ok(Response::new(v1::TakeLeadResponse {}))
    }

    async fn propose(&self, request: Request<v1::PeerMessage>) -> Answer<v1::PeerMessage> {
        self.raft.take_passed(request.get_ref(), may_still).await.map(Response::new).map_err(|e| refused(&e))
    }

    async fn announce(&self, request: Request<v1::AnnounceRequest>) -> Answer<v1::AnnounceResponse> {
        announce::take(&self.raft, &self.whereabouts, request).await.map(Response::new)
    }

    async fn greet(&self, request: Request<v1::GreetRequest>) -> Answer<v1::GreetResponse> {
        let call = CallContext::of(request.extensions())?;
        let Caller::Server(id) = call.caller() else {
            return Err(Status::internal("the call was not authenticated; this is a bug in the server"));
        };
        self.whereabouts.answer(*id, &call.asker().from, request.into_inner()).await.map(Response::new)
    }

    async fn exchange_state_hashes(&self, request: Request<v1::StateHashes>) -> Answer<v1::StateHashes> {
        if let Caller::Server(from) = CallContext::of(request.extensions())?.caller() {
            self.agreement.learn(*from, request.into_inner());
        }
        let log = Some(reverts::own_log(&self.raft, self.whereabouts.instance()));
        Ok(Response::new(v1::StateHashes { log, ..self.agreement.own() }))
    }

    async fn fetch_sealing_key(
        &self,
        request: Request<v1::FetchSealingKeyRequest>,
    ) -> Answer<v1::FetchSealingKeyResponse> {
        // Any member may fetch any key: a server that joined now would receive them all anyway.
        let found = self.sealer.key(&request.get_ref().id);
        let key =
            found.ok_or_else(|| Status::not_found("the server at this address does not have that sealing key"))?;
        Ok(Response::new(v1::FetchSealingKeyResponse { key: key.bytes().to_vec() }))
    }
}
