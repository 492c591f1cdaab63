//! The gRPC service `Console`.

mod publication;
mod releases;
mod sign_in;
mod terminal;

use proto::calls::{Right, Row, TABLE};
use proto::identity::OperatorRole;
use proto::roles::Roles;
use proto::v1;
use proto::v1::console_server::Console;
use tonic::{Request, Response, Status};

use super::{Answer, Api, Flow, admit_and_call, changes};
use crate::access::rights::right;
use crate::access::{Caller, admit, admit_change};
use crate::engine::model::console::ConsoleChange;
pub(super) use terminal::Terminals;

#[tonic::async_trait]
impl Console for Api {
    type OpenTerminalStream = Flow<v1::TerminalFrame>;
    type RestoreBackupsStream = Flow<v1::CopyProgress>;

    admit_and_call! {
        open_terminal(v1::OpenTerminalRequest) -> Self::OpenTerminalStream = start_terminal;
        plan_restore(v1::PlanRestoreRequest) -> v1::PlanRestoreResponse = restore_plan;
        create_link(v1::CreateLinkRequest) -> v1::CreateLinkResponse = make_link;
        sign_in(v1::SignInRequest) -> v1::SignInResponse = open_session;
    }

    async fn get_caller(&self, request: Request<v1::GetCallerRequest>) -> Answer<v1::GetCallerResponse> {
        let (call, _) = admit_change(request)?;
        Ok(Response::new(caller_view(call.caller())))
    }

    async fn get_releases(&self, request: Request<v1::GetReleasesRequest>) -> Answer<v1::GetReleasesResponse> {
        let (call, request) = admit_change(request)?;
        let releases = releases::newest(&self.present(), &request, &call);
        Ok(Response::new(v1::GetReleasesResponse { releases, at_unix_ms: self.clock.wall().0 }))
    }

    async fn write_terminal(&self, request: Request<v1::WriteTerminalRequest>) -> Answer<v1::WriteTerminalResponse> {
        let (call, request) = admit_change(request)?;
        self.terminals.write(call.caller(), request).await?;
        Ok(Response::new(v1::WriteTerminalResponse {}))
    }

    async fn plan_promotion(&self, request: Request<v1::PlanPromotionRequest>) -> Answer<v1::Confirmation> {
        self.promotion_plan(admit(request)?).await.map(Response::new)
    }

    async fn restore_backups(&self, request: Request<v1::RestoreBackupsRequest>) -> Answer<Self::RestoreBackupsStream> {
        let (call, request) = admit_change(request)?;
        self.restore_all(&call, request.steps)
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

    async fn begin_sign_in(&self, request: Request<v1::BeginSignInRequest>) -> Answer<v1::BeginSignInResponse> {
        admit(request)?;
        self.sign_in_options().await.map(Response::new)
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

fn caller_view(caller: &Caller) -> v1::GetCallerResponse {
    let calls = |role: OperatorRole| -> Vec<String> {
        let is_allowed = |row: &&Row| {
            row.admin == Right::Yes && row.of_role(role) != Right::No && right(caller, row.call) != Right::No
        };
        TABLE
            .iter()
            .filter(is_allowed)
            .filter_map(|row| row.call.strip_prefix("/wherry.v1."))
            .map(str::to_owned)
            .collect()
    };
    let own = if *caller == Caller::Local { Roles::of(OperatorRole::Admin, None, &[]) } else { caller.roles().clone() };
    let roles = Vec::from_iter(own.0.iter().map(|one| v1::CallerRole {
        role: one.role.as_str().to_owned(),
        project: one.project_name().to_owned(),
        calls: calls(one.role),
    }));
    let v1::CallerRole { role, project, .. } = roles.first().cloned().unwrap_or_default();
    let calls = own.strongest().map(calls).unwrap_or_default();
    v1::GetCallerResponse { who: caller.to_string(), role, project, calls, roles }
}
