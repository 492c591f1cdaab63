//! `MakeChanges`: many changes over one stream, each handled like its unary call but without the per-call overhead.
//!
//! Delegates to the unary handlers. A change that only the leader can answer is forwarded as a full call.

use futures_util::{StreamExt, stream};
use proto::calls::control::{ApplyProject, DeleteProject, DeleteService, LabelNode, ScaleService};
use proto::v1;
use proto::v1::change::Change;
use proto::v1::change_answer::Answer;
use proto::v1::control_client::ControlClient;
use proto::v1::control_server::ControlServer;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};
use tower::Layer;

use super::{Api, Flow};
use crate::access::{CallContext, admit_part};
use crate::not_leader::is_for_another;
use crate::size_limit::SizeLimited;

/// Maximum in-flight changes per stream; further ones wait.
const UNDER_WAY: usize = 64;

// === impl Api ===

impl Api {
    /// Answers each change in order. An undecodable message ends the stream. On shutdown, stops reading, answers the
    /// in-flight changes, and ends with UNAVAILABLE.
    pub(super) fn make_many(&self, request: Request<Streaming<v1::Change>>) -> Result<Flow<v1::ChangeAnswer>, Status> {
        let (api, stream_call) = (Arc::new(self.clone()), CallContext::of(request.extensions())?);
        let (stopping, stopped) = (self.stop.clone().cancelled_owned(), self.stop.clone());
        let answers = request.into_inner().take_until(stopping).map(move |change| {
            let (api, stream_call) = (api.clone(), stream_call.clone());
            async move {
                let answer = match change?.change {
                    Some(change) => api.make(&stream_call, change).await,
                    None => Err(Status::invalid_argument(
                        "this server does not support this kind of change; upgrade the server",
                    )),
                };
                Ok(v1::ChangeAnswer {
                    answer: Some(answer.unwrap_or_else(|why| Answer::Refused(crate::errors::to_message(&why)))),
                })
            }
        });
        let farewell = stream::once(async move {
            stopped.is_cancelled().then(|| Err(Status::unavailable("this server is shutting down; try another server")))
        });
        Ok(Box::pin(answers.buffered(UNDER_WAY).chain(farewell.filter_map(std::future::ready))))
    }

    async fn make(&self, stream_call: &CallContext, change: Change) -> Result<Answer, Status> {
        let kept = change.clone();
        match self.make_here(stream_call, change).await {
            Err(why) if is_for_another(&why) => Box::pin(self.make_elsewhere(stream_call, kept)).await,
            answered => answered,
        }
    }

    /// Handles the change on this server; a follower forwards the resulting command to the leader.
    async fn make_here(&self, stream_call: &CallContext, change: Change) -> Result<Answer, Status> {
        match change {
            Change::ApplyProject(request) => {
                let (call, request) = admit_part(stream_call, ApplyProject.call, request)?;
                self.apply(&call, request).await.map(Answer::Applied)
            }
            Change::DeleteProject(request) => {
                let (call, request) = admit_part(stream_call, DeleteProject.call, request)?;
                self.remove_project(&call, request).await.map(Answer::Changed)
            }
            Change::DeleteService(request) => {
                let (call, request) = admit_part(stream_call, DeleteService.call, request)?;
                self.remove_service(&call, request).await.map(Answer::Changed)
            }
            Change::ScaleService(request) => {
                let (call, request) = admit_part(stream_call, ScaleService.call, request)?;
                self.scale(&call, request).await.map(Answer::Changed)
            }
            Change::LabelNode(request) => {
                let (call, request) = admit_part(stream_call, LabelNode.call, request)?;
                self.label(&call, request).await.map(Answer::Changed)
            }
        }
    }

    /// Sends the change as a unary call through the forwarding layer, which waits for a leader.
    async fn make_elsewhere(&self, stream_call: &CallContext, change: Change) -> Result<Answer, Status> {
        let control = ControlServer::new(self.clone());
        let control = SizeLimited::new(control, ControlServer::max_decoding_message_size);
        let mut leader = ControlClient::new(self.forward.layer(control));
        match change {
            Change::ApplyProject(request) => {
                let answer = leader.apply_project(stream_call.request(ApplyProject.call, request)).await;
                answer.map(Response::into_inner).map(Answer::Applied)
            }
            Change::DeleteProject(request) => {
                changed(leader.delete_project(stream_call.request(DeleteProject.call, request)).await)
            }
            Change::DeleteService(request) => {
                changed(leader.delete_service(stream_call.request(DeleteService.call, request)).await)
            }
            Change::ScaleService(request) => {
                changed(leader.scale_service(stream_call.request(ScaleService.call, request)).await)
            }
            Change::LabelNode(request) => {
                changed(leader.label_node(stream_call.request(LabelNode.call, request)).await)
            }
        }
    }
}

fn changed(answer: Result<Response<v1::ChangeResponse>, Status>) -> Result<Answer, Status> {
    answer.map(Response::into_inner).map(Answer::Changed)
}
