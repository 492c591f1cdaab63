//! The gRPC service `Console`.

mod publication;
mod releases;
mod sign_in;
mod terminal;

use proto::identity::OperatorRole;
use proto::v1;
use proto::v1::console_server::Console;
use tonic::{Request, Response, Status};

use super::{Answer, Api, Flow, changes};
use crate::access::rights::{Right, TABLE, right};
use crate::access::{Caller, admit, admit_change};
use crate::engine::model::console::ConsoleChange;
pub(super) use terminal::Terminals;

#[tonic::async_trait]
impl Console for Api {
    type OpenTerminalStream = Flow<v1::TerminalFrame>;

    async fn get_caller(&self, request: Request<v1::GetCallerRequest>) -> Answer<v1::GetCallerResponse> {
        let (call, _) = admit_change(request)?;
        let caller = call.caller();
        let allowed = TABLE.iter().filter(|row| row.admin == Right::Yes && right(caller, row.call) != Right::No);
        Ok(Response::new(v1::GetCallerResponse {
            who: caller.to_string(),
            // Of the callers without a role, only a local one gets here.
            role: caller.role().unwrap_or(OperatorRole::Admin).as_str().to_owned(),
            project: caller.project().map(ToString::to_string).unwrap_or_default(),
            calls: allowed.filter_map(|row| row.call.strip_prefix("/wherry.v1.")).map(str::to_owned).collect(),
        }))
    }

    async fn get_releases(&self, request: Request<v1::GetReleasesRequest>) -> Answer<v1::GetReleasesResponse> {
        let (call, request) = admit_change(request)?;
        let is_viewer = call.caller().role() == Some(OperatorRole::Viewer);
        let releases = releases::newest(&self.present(), &request, is_viewer);
        Ok(Response::new(v1::GetReleasesResponse { releases, at_unix_ms: self.clock.wall().0 }))
    }

    async fn open_terminal(&self, request: Request<v1::OpenTerminalRequest>) -> Answer<Self::OpenTerminalStream> {
        let (call, request) = admit_change(request)?;
        self.start_terminal(&call, request).await.map(Response::new)
    }

    async fn write_terminal(&self, request: Request<v1::WriteTerminalRequest>) -> Answer<v1::WriteTerminalResponse> {
        let (call, request) = admit_change(request)?;
        self.terminals.write(call.caller(), request).await?;
        Ok(Response::new(v1::WriteTerminalResponse {}))
    }

    async fn get_publication(&self, request: Request<v1::GetPublicationRequest>) -> Answer<v1::Publication> {
        admit(request)?;
        Ok(Response::new(self.publication()))
    }

    async fn publish(&self, request: Request<v1::PublishRequest>) -> Answer<v1::Publication> {
        let (call, request) = admit_change(request)?;
        self.publish_console(&call, request).await?;
        Ok(Response::new(self.publication()))
    }

    async fn create_link(&self, request: Request<v1::CreateLinkRequest>) -> Answer<v1::CreateLinkResponse> {
        let (call, request) = admit_change(request)?;
        self.make_link(&call, request).await.map(Response::new)
    }

    async fn begin_sign_in(&self, request: Request<v1::BeginSignInRequest>) -> Answer<v1::BeginSignInResponse> {
        admit(request)?;
        self.sign_in_options().await.map(Response::new)
    }

    async fn sign_in(&self, request: Request<v1::SignInRequest>) -> Answer<v1::SignInResponse> {
        let (call, request) = admit_change(request)?;
        self.open_session(&call, request).await.map(Response::new)
    }

    async fn sign_out(&self, request: Request<v1::SignOutRequest>) -> Answer<v1::ChangeResponse> {
        let (call, _) = admit_change(request)?;
        let Caller::Console { token, .. } = call.caller() else {
            return Err(Status::failed_precondition("cannot sign out: you are not signed in to the published console"));
        };
        let outcome = self.change(&call, None, ConsoleChange::SignOut { session: *token }.into()).await?;
        changes::changed(&outcome).map(Response::new)
    }
}
