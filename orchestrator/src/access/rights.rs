//! The table of all gRPC calls: who may make each, which server answers it, and which project its request targets.
//!
//! Pure. `Own` depends on the message: it must target the agent's own node, or a project in which the caller has that role.

use proto::identity::OperatorRole;
use proto::streams::Action;
use proto::v1;
use std::collections::BTreeSet;
use tonic::Status;

use super::{Caller, ProjectSet};
use crate::engine::State;

/// May a kind of caller make a call?
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    No,
    Own,
    Yes,
}

/// Where a call is answered, and how it gets there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallRoute {
    /// Answered by the server that received the call.
    Here,
    /// A unary call answered by the leader.
    Leader,
    /// A server-streaming call answered by the leader.
    LeaderWatch,
    /// A client-streaming or bidirectional call answered by the leader.
    LeaderStream,
    /// The receiving server forwards only the resulting command; if it cannot, the whole call goes to the leader.
    Command,
}

/// The projects that a request targets.
#[derive(Debug)]
pub enum About<'a> {
    Nothing,
    One(&'a str),
    Several(Vec<&'a str>),
    /// One project, or all if empty. An empty filter is narrowed to a restricted caller's own project; a caller
    /// with several must name one.
    Filter(&'a mut String),
    /// Like `Filter`, but it stays empty for a caller with several projects. The answer must be limited to
    /// `CallContext::projects`.
    List(&'a mut String),
    /// The previews of a project. A role for the project or for their group will do.
    PreviewsOf(&'a str),
}

/// An operator API request that can name the projects it targets.
pub trait ScopedRequest {
    fn about(&mut self) -> About<'_>;
}

use About::{Filter, List, Nothing, One, PreviewsOf, Several};
use Right::{No, Own, Yes};

#[derive(Debug, Clone, Copy)]
pub struct Row {
    pub call: &'static str,
    pub server: Right,
    pub agent: Right,
    pub admin: Right,
    pub deployer: Right,
    pub viewer: Right,
    pub nobody: Right,
    pub route: CallRoute,
}

macro_rules! calls {
    ($($service:literal { $(
        $call:ident $server:ident $agent:ident $admin:ident $deployer:ident $viewer:ident $nobody:ident $route:ident
        $($request:ident |$message:pat_param| $about:expr)?;
    )* })*) => {
        /// All calls. A call that is not listed is denied.
        pub const TABLE: &[Row] = &[$($(Row {
            call: concat!("/", $service, "/", stringify!($call)),
            server: $server,
            agent: $agent,
            admin: $admin,
            deployer: $deployer,
            viewer: $viewer,
            nobody: $nobody,
            route: CallRoute::$route,
        },)*)*];
        $($($(impl ScopedRequest for v1::$request {
            fn about(&mut self) -> About<'_> {
                let $message = self;
                $about
            }
        })?)*)*
    };
}

// Columns: permission for server, agent, admin, deployer, viewer, anonymous; route; request type; targeted project.
// PlanProject shares its request type with ApplyProject, WatchSnapshot with GetSnapshot, all of Tasks with Exec,
// ResetPreview and RemovePreview with OpenPreview. GetPreviews limits its answer itself.
calls! {
    "wherry.v1.Enrolment" {
        Enrol                No  No  No  No  No  Yes Leader;
        Renew                No  Own Own Own Own No  Leader;
    }
    "wherry.v1.Agents" {
        Session              No  Own No  No  No  No  LeaderStream;
        FetchBlob            No  Own No  No  No  No  Leader;
        FetchArtifact        No  Own No  No  No  No  Leader;
        FetchRegistryAccess  No  Own No  No  No  No  Leader;
        PushLog              No  Own No  No  No  No  LeaderStream;
        FindUnusedImages     No  Own No  No  No  No  Leader;
        ReportInventory      No  Own No  No  No  No  Leader;
    }
    "wherry.v1.Control" {
        GetVersion           No  No  Yes Yes Yes No  Leader       GetVersionRequest       |_| Nothing;
        PutBlob              No  No  Yes Yes No  No  Leader       PutBlobRequest          |r| if r.digest_only { Nothing } else { Filter(&mut r.project) };
        ApplyProject         No  No  Yes Own No  No  Command      ApplyProjectRequest     |r| project(r.project.as_ref());
        PlanProject          No  No  Yes Own No  No  Leader;
        ResolveImages        No  No  Yes Own No  No  Leader       ResolveImagesRequest    |r| project(r.project.as_ref());
        DeleteProject        No  No  Yes Own No  No  Command      DeleteProjectRequest    |r| One(&r.project);
        DeleteService        No  No  Yes Own No  No  Command      DeleteServiceRequest    |r| service(r.service.as_ref());
        ScaleService         No  No  Yes Own No  No  Command      ScaleServiceRequest     |r| service(r.service.as_ref());
        SteerRollout         No  No  Yes Own No  No  Leader       SteerRolloutRequest     |r| service(r.service.as_ref());
        UndoProject          No  No  Yes Own No  No  Leader       UndoProjectRequest      |r| One(&r.project);
        GetHistory           No  No  Yes Own Own No  Leader       GetHistoryRequest       |r| service(r.service.as_ref());
        GetSnapshot          No  No  Yes Own Own No  Leader       GetSnapshotRequest      |r| List(&mut r.project);
        WatchSnapshot        No  No  Yes Own Own No  LeaderWatch;
        WatchEvents          No  No  Yes Own Own No  LeaderWatch  WatchEventsRequest      |r| List(&mut r.project);
        Why                  No  No  Yes Own Own No  Leader       WhyRequest              |r| question(r);
        Logs                 No  No  Yes Own Own No  LeaderWatch  LogsRequest             |r| log_targets(r);
        CreateToken          No  No  Yes No  No  No  Leader       CreateTokenRequest      |_| Nothing;
        GetTokens            No  No  Yes No  No  No  Leader       GetTokensRequest        |_| Nothing;
        RevokeToken          No  No  Yes No  No  No  Leader       RevokeTokenRequest      |_| Nothing;
        GetAudit             No  No  Yes No  No  No  Leader       GetAuditRequest         |r| Filter(&mut r.project);
        GetIdentities        No  No  Yes No  No  No  Leader       GetIdentitiesRequest    |_| Nothing;
        RevokeIdentity       No  No  Yes No  No  No  Leader       RevokeIdentityRequest   |_| Nothing;
        PromoteServer        No  No  Yes No  No  No  Leader       PromoteServerRequest    |_| Nothing;
        RemoveServer         No  No  Yes No  No  No  Leader       RemoveServerRequest     |_| Nothing;
        RotateSealingKey     No  No  Yes No  No  No  Leader       RotateSealingKeyRequest |_| Nothing;
        LabelNode            No  No  Yes No  No  No  Command      LabelNodeRequest        |_| Nothing;
        RemoveNode           No  No  Yes No  No  No  Leader       RemoveNodeRequest       |_| Nothing;
        CheckNodeRemoval     No  No  Yes No  No  No  Leader       CheckNodeRemovalRequest |_| Nothing;
        DrainNode            No  No  Yes No  No  No  Leader       DrainNodeRequest        |_| Nothing;
        Rebalance            No  No  Yes No  No  No  Leader       RebalanceRequest        |_| Nothing;
        ConfirmLost          No  No  Yes No  No  No  Leader       ConfirmLostRequest      |_| Nothing;
        ConfigureCluster     No  No  Yes No  No  No  Leader       ConfigureClusterRequest |_| Nothing;
        ChangeVolume         No  No  Yes No  No  No  Leader       ChangeVolumeRequest     |_| Nothing;
        MakeChanges          No  No  Yes Own No  No  Here;
    }
    "wherry.v1.Tasks" {
        Exec                 No  No  Yes Own No  No  LeaderStream StreamOpen              |r| stream(r);
        Attach               No  No  Yes Own No  No  LeaderStream;
        CopyIn               No  No  Yes Own No  No  LeaderStream;
        CopyOut              No  No  Yes Own No  No  LeaderStream;
        CopyVolume           No  No  Yes No  No  No  LeaderStream;
        TakeOver             No  No  Yes No  No  No  LeaderStream;
        PortForward          No  No  Yes Own No  No  LeaderStream;
        PutArtifact          No  No  Yes Own No  No  LeaderStream;
        Build                No  No  Yes Own No  No  LeaderStream;
    }
    "wherry.v1.Projects" {
        GetSettings          No  No  Yes Own No  No  Leader       GetSettingsRequest      |r| List(&mut r.project);
        GetDeployment        No  No  Yes Own No  No  Leader       GetDeploymentRequest    |r| One(&r.project);
        CheckHostPaths       No  No  Yes Own No  No  Leader       CheckHostPathsRequest   |r| project(r.project.as_ref());
        SetPermissions       No  No  Yes No  No  No  Leader       SetPermissionsRequest   |r| One(&r.project);
        SetQuota             No  No  Yes No  No  No  Leader       SetQuotaRequest         |r| One(&r.project);
        SetPoolLimit         No  No  Yes No  No  No  Leader       SetPoolLimitRequest     |r| One(&r.project);
        PutLogin             No  No  Yes Own No  No  Leader       PutLoginRequest         |r| One(&r.project);
        RemoveLogin          No  No  Yes Own No  No  Leader       RemoveLoginRequest      |r| One(&r.project);
        RevealLogin          No  No  Yes Own No  No  Leader       RevealLoginRequest      |r| One(&r.project);
        PutSecret            No  No  Yes Own No  No  Leader       PutSecretRequest        |r| One(&r.project);
        RemoveSecret         No  No  Yes Own No  No  Leader       RemoveSecretRequest     |r| One(&r.project);
        ChangeVariables      No  No  Yes Own No  No  Leader       ChangeVariablesRequest  |r| One(&r.project);
        SealVariable         No  No  Yes Own No  No  Leader       SealVariableRequest     |r| One(&r.project);
        KeepArtifact         No  No  Yes Own No  No  Leader       KeepArtifactRequest     |r| One(&r.project);
        ImportBuild          No  No  Yes Own No  No  Leader       ImportBuildRequest      |r| One(&r.project);
        PullImage            No  No  Yes Own No  No  Leader       PullImageRequest        |r| One(&r.project);
    }
    "wherry.v1.Alerts" {
        GetAlerts            No  No  Yes Own Own No  Leader       GetAlertsRequest        |r| List(&mut r.project);
        GetChannels          No  No  Yes Own Own No  Leader       GetChannelsRequest      |r| List(&mut r.project);
        PutChannel           No  No  Yes No  No  No  Leader       PutChannelRequest       |_| Nothing;
        RemoveChannel        No  No  Yes No  No  No  Leader       RemoveChannelRequest    |_| Nothing;
        TestChannel          No  No  Yes No  No  No  Leader       TestChannelRequest      |_| Nothing;
        Silence              No  No  Yes Own No  No  Leader       SilenceRequest          |r| One(r.subject.split('/').next().unwrap_or_default());
    }
    "wherry.v1.Exports" {
        GetExports           No  No  Yes Own Own No  Leader       GetExportsRequest       |r| List(&mut r.project);
        PutExport            No  No  Yes No  No  No  Leader       PutExportRequest        |_| Nothing;
        RemoveExport         No  No  Yes No  No  No  Leader       RemoveExportRequest     |_| Nothing;
    }
    "wherry.v1.Sources" {
        GetSources           No  No  Yes Own Own No  Leader       GetSourcesRequest       |r| List(&mut r.project);
        PutSource            No  No  Yes No  No  No  Leader       PutSourceRequest        |r| One(&r.project);
        RemoveSource         No  No  Yes No  No  No  Leader       RemoveSourceRequest     |r| One(&r.project);
        SteerSource          No  No  Yes Own No  No  Leader       SteerSourceRequest      |r| One(&r.project);
        GetSourceLog         No  No  Yes Own No  No  Leader       GetSourceLogRequest     |r| One(&r.project);
        NotifySource         No  No  Yes Yes Yes Yes Leader       NotifySourceRequest     |_| Nothing;
    }
    "wherry.v1.Previews" {
        GetPreviews          No  No  Yes Own Own No  Leader       GetPreviewsRequest      |_| Nothing;
        EnablePreviews       No  No  Yes No  No  No  Leader       EnablePreviewsRequest   |r| One(&r.project);
        DisablePreviews      No  No  Yes No  No  No  Leader       DisablePreviewsRequest  |r| One(&r.project);
        OpenPreview          No  No  Yes Own No  No  Leader       PreviewRequest          |r| PreviewsOf(&r.project);
        ResetPreview         No  No  Yes Own No  No  Leader;
        RemovePreview        No  No  Yes Own No  No  Leader;
    }
    "wherry.v1.Copies" {
        MoveVolumes          No  No  Yes No  No  No  LeaderWatch  MoveVolumesRequest      |r| One(&r.project);
        PromoteVolume        No  No  Yes No  No  No  LeaderWatch  PromoteVolumeRequest    |r| One(&r.project);
        PutBackupTarget      No  No  Yes No  No  No  LeaderWatch  PutBackupTargetRequest  |_| Nothing;
        RemoveBackupTarget   No  No  Yes No  No  No  Leader       RemoveBackupTargetRequest |_| Nothing;
        GetBackupTargets     No  No  Yes No  No  No  Leader       GetBackupTargetsRequest |_| Nothing;
        ListBackups          No  No  Yes Own Own No  Leader       ListBackupsRequest      |r| List(&mut r.project);
        RunBackup            No  No  Yes Own No  No  LeaderWatch  RunBackupRequest        |r| List(&mut r.project);
        TestBackups          No  No  Yes Own No  No  LeaderWatch  TestBackupsRequest      |r| List(&mut r.project);
        RestoreBackup        No  No  Yes No  No  No  LeaderWatch  RestoreBackupRequest    |_| Nothing;
        VerifyBackups        No  No  Yes No  No  No  LeaderWatch  VerifyBackupsRequest    |_| Nothing;
        AdoptBackups         No  No  Yes No  No  No  Leader       AdoptBackupsRequest     |_| Nothing;
    }
    "wherry.v1.Services" {
        ChangeLifecycle      No  No  Yes Own No  No  Leader       ChangeLifecycleRequest  |r| One(&r.project);
        Run                  No  No  Yes Own No  No  Leader       RunRequest              |r| service(r.service.as_ref());
        GetGateway           No  No  Yes Own Own No  Leader       GetGatewayRequest       |r| List(&mut r.project);
        ConfigureGateway     No  No  Yes No  No  No  Leader       ConfigureGatewayRequest |_| Nothing;
        PutMiddlewares       No  No  Yes No  No  No  Leader       PutMiddlewaresRequest   |_| Nothing;
        RemoveMiddlewares    No  No  Yes No  No  No  Leader       RemoveMiddlewaresRequest |_| Nothing;
        GetContainer         No  No  Yes Own Own No  Leader       GetContainerRequest     |r| service(r.service.as_ref());
    }
    "wherry.v1.History" {
        GetUsage             No  No  Yes Own Own No  Leader       GetUsageRequest         |r| List(&mut r.project);
        GetPreviousLogs      No  No  Yes Own Own No  Leader       GetPreviousLogsRequest  |r| projects(&r.targets);
        ListVolumes          No  No  Yes Own Own No  Leader       ListVolumesRequest      |r| List(&mut r.project);
        CheckHosts           No  No  Yes No  No  No  Leader       CheckHostsRequest       |_| Nothing;
        PreviewUndo          No  No  Yes Own Own No  Leader       PreviewUndoRequest      |r| One(&r.project);
    }
    "wherry.v1.Console" {
        GetCaller            No  No  Yes Yes Yes No  Here         GetCallerRequest        |_| Nothing;
        GetReleases          No  No  Yes Own Own No  Leader       GetReleasesRequest      |r| List(&mut r.project);
        OpenTerminal         No  No  Yes Own No  No  LeaderWatch  OpenTerminalRequest     |r| service(r.service.as_ref());
        WriteTerminal        No  No  Yes Own No  No  Leader       WriteTerminalRequest    |_| Nothing;
        PlanPromotion        No  No  Yes No  No  No  Leader       PlanPromotionRequest    |r| One(&r.project);
        PlanRestore          No  No  Yes No  No  No  Leader       PlanRestoreRequest      |r| One(&r.project);
        RestoreBackups       No  No  Yes No  No  No  LeaderWatch  RestoreBackupsRequest   |_| Nothing;
        GetPublication       No  No  Yes No  No  No  Leader       GetPublicationRequest   |_| Nothing;
        Publish              No  No  Yes No  No  No  Leader       PublishRequest          |_| Nothing;
        CreateLink           No  No  Yes No  No  No  Leader       CreateLinkRequest       |_| Nothing;
        BeginSignIn          No  No  Yes Yes Yes Yes Leader       BeginSignInRequest      |_| Nothing;
        SignIn               No  No  Yes Yes Yes Yes Leader       SignInRequest           |_| Nothing;
        SignOut              No  No  Yes Yes Yes No  Leader       SignOutRequest          |_| Nothing;
    }
    "wherry.v1.Recovery" {
        Backup               No  No  Yes No  No  No  LeaderWatch  BackupRequest           |_| Nothing;
        GetAdoption          No  No  Yes No  No  No  Leader       GetAdoptionRequest      |_| Nothing;
        Adopt                No  No  Yes No  No  No  Leader       AdoptRequest            |_| Nothing;
    }
    "wherry.v1.AgentStreams" {
        Serve                No  Own No  No  No  No  LeaderStream;
    }
    "wherry.v1.Servers" {
        Append               Yes No  No  No  No  No  Here;
        Vote                 Yes No  No  No  No  No  Here;
        InstallSnapshot      Yes No  No  No  No  No  Here;
        Canvass              Yes No  No  No  No  No  Here;
        TakeLead             Yes No  No  No  No  No  Here;
        Propose              Yes No  No  No  No  No  Here;
        Announce             Yes No  No  No  No  No  Leader;
        FetchSealingKey      Yes No  No  No  No  No  Here;
        ExchangeStateHashes  Yes No  No  No  No  No  Here;
    }
    "grpc.health.v1.Health" {
        Check                No  No  Yes Yes Yes No  Here;
        Watch                No  No  Yes Yes Yes No  Here;
    }
    "grpc.reflection.v1alpha.ServerReflection" {
        ServerReflectionInfo No  No  Yes Yes Yes No  Here;
    }
    "grpc.reflection.v1.ServerReflection" {
        ServerReflectionInfo No  No  Yes Yes Yes No  Here;
    }
}

/// Paths below this are plain HTTP. They tell of all projects, so only programs that are held to none may read them.
pub const METRICS: &str = "/metrics/";
/// By prefix; the first that fits counts.
const METRICS_ROWS: &[Row] = &[
    page("/metrics/cluster", CallRoute::Leader),
    page("/metrics/node/", CallRoute::Leader),
    page(METRICS, CallRoute::Here),
];

const fn page(call: &'static str, route: CallRoute) -> Row {
    Row { call, server: No, agent: No, admin: No, deployer: No, viewer: No, nobody: No, route }
}

fn service(key: Option<&v1::ServiceKey>) -> About<'_> {
    One(key.map_or("", |key| key.project.as_str()))
}

/// The project that the action itself names, if it does, and that of any service beside it.
fn stream(open: &v1::StreamOpen) -> About<'_> {
    let with_service =
        |project| Several(open.service.iter().map(|key| key.project.as_str()).chain([project]).collect());
    match &open.action {
        Some(Action::PutArtifact(put)) => with_service(put.project.as_str()),
        Some(Action::Build(build)) => with_service(build.project.as_str()),
        _ => service(open.service.as_ref()),
    }
}

fn project(spec: Option<&v1::ProjectSpec>) -> About<'_> {
    One(spec.map_or("", |spec| spec.name.as_str()))
}

fn log_targets(request: &v1::LogsRequest) -> About<'_> {
    match request.targets.as_slice() {
        [] => service(request.service.as_ref()),
        targets => projects(targets),
    }
}

fn projects(targets: &[v1::LogTarget]) -> About<'_> {
    Several(targets.iter().map(|target| target.project.as_str()).collect())
}

/// Every field that names something counts, whichever the answer is about. A node is in no project, and so is denied to
/// restricted callers: it runs tasks of all projects.
fn question(request: &v1::WhyRequest) -> About<'_> {
    let services = [&request.service, &request.reaches].into_iter().flatten().map(|key| key.project.as_str());
    let mut named = Vec::from_iter(services.chain(Some(request.project.as_str()).filter(|name| !name.is_empty())));
    if named.is_empty() || !request.node.is_empty() {
        named.push("");
    }
    Several(named)
}

/// The calls of these schemas that have no row, and rows without a call.
pub fn mismatches(descriptors: &[&[u8]]) -> Vec<String> {
    let calls: BTreeSet<String> = descriptors.iter().flat_map(|d| proto::methods(d)).collect();
    let rows: BTreeSet<String> = TABLE.iter().map(|row| row.call.to_owned()).collect();
    calls.symmetric_difference(&rows).cloned().collect()
}

fn row(call: &str) -> Option<&'static Row> {
    TABLE.iter().find(|row| row.call == call).or_else(|| METRICS_ROWS.iter().find(|row| call.starts_with(row.call)))
}

pub fn route(call: &str) -> CallRoute {
    row(call).map_or(CallRoute::Here, |row| row.route)
}

impl Row {
    pub fn of_role(&self, role: OperatorRole) -> Right {
        match role {
            OperatorRole::Admin => self.admin,
            OperatorRole::Deployer => self.deployer,
            OperatorRole::Viewer => self.viewer,
        }
    }
}

/// The projects in which a caller may make a call that `allow` has let through. A role in a project also holds in the
/// group of its previews, and a role in either holds in each preview.
pub fn projects_for(caller: &Caller, call: &str, state: &State) -> ProjectSet {
    let mut names = match projects_of_roles(caller, call) {
        // A source deploys one project. Previews have no backups, and each name would cost a run of restic.
        ProjectSet::Only(names) if !matches!(caller, Caller::Source { .. }) && !call.contains(".Copies/") => names,
        all => return all,
    };
    let groups = state.preview_policies().filter(|(parent, _)| names.contains(parent.as_str()));
    let previews =
        state.previews().filter(|(_, it)| [&it.parent, &it.group].iter().any(|p| names.contains(p.as_str())));
    let more = groups.map(|(_, policy)| &policy.group).chain(previews.map(|(project, _)| project));
    names.extend(Vec::from_iter(more.map(ToString::to_string)));
    ProjectSet::Only(names)
}

/// Those of them that its roles name.
pub fn projects_of_roles(caller: &Caller, call: &str) -> ProjectSet {
    let (roles, row) = (caller.roles(), row(call));
    let suffices = |role: OperatorRole| row.is_some_and(|row| row.of_role(role) != No);
    if roles.0.is_empty() || roles.in_all_projects().is_some_and(suffices) {
        return ProjectSet::All;
    }
    ProjectSet::Only(roles.0.iter().filter(|one| suffices(one.role)).map(|one| one.project_name().to_owned()).collect())
}

/// Looks up the caller's permission for a call, in the project where the caller may do most.
pub fn right(caller: &Caller, call: &str) -> Right {
    let Some(row) = row(call) else { return No };
    match caller {
        // File permissions protect the socket. Local callers need no enrolment, and are never other servers.
        Caller::Local if row.nobody == Yes || row.server == Yes => No,
        Caller::Local => Yes,
        Caller::Server(_) => row.server,
        Caller::Agent(_) => row.agent,
        Caller::Program { roles, .. }
            if call.starts_with(METRICS) && (roles.0.is_empty() || roles.in_all_projects().is_some()) =>
        {
            Yes
        }
        Caller::Operator { .. } | Caller::Program { .. } | Caller::Console { .. } | Caller::Source { .. } => {
            caller.roles().strongest().map_or(No, |role| row.of_role(role))
        }
        Caller::Nobody => row.nobody,
    }
}

pub fn allow(caller: &Caller, call: &str) -> Result<(), Status> {
    if right(caller, call) != No {
        return Ok(());
    }
    let name = call.rsplit('/').next().unwrap_or(call);
    Err(match caller {
        _ if row(call).is_none() => Status::unimplemented(format!("this server has no method {call}")),
        Caller::Nobody => Status::unauthenticated(format!(
            "{name} needs a certificate or a bearer token, and the request has neither; see `ctl token create --help`"
        )),
        _ if call.starts_with(METRICS) => {
            Status::permission_denied("reading metrics requires a program token that was created without --project")
        }
        Caller::Program { roles, .. } if roles.0.is_empty() => Status::permission_denied(format!(
            "{caller} may only read the metrics; for other requests, create a token with --role"
        )),
        _ if let Some(role) = caller.roles().strongest() => {
            let role = role.as_str();
            Status::permission_denied(format!(
                "{caller} is a {role}, and a {role} may not call {name} in the API; ask an admin for a role \
                 that allows this"
            ))
        }
        other => Status::permission_denied(format!("{other} may not call {name}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    /// The streaming routes must match the schema's streaming calls, so that a new call gets the right route.
    #[test]
    fn every_stream_of_the_schema_is_passed_on_as_one() {
        let set = prost_types::FileDescriptorSet::decode(v1::DESCRIPTOR).expect("a schema");
        for file in &set.file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let found = route(&path);
                    let wanted = match (method.client_streaming(), method.server_streaming()) {
                        _ if service.name() == "Servers" && method.name() != "Announce" => CallRoute::Here,
                        _ if ["MakeChanges", "GetCaller"].contains(&method.name()) => CallRoute::Here,
                        (true, _) => CallRoute::LeaderStream,
                        (false, true) => CallRoute::LeaderWatch,
                        (false, false) if found == CallRoute::Command => found,
                        (false, false) => CallRoute::Leader,
                    };
                    assert_eq!(found, wanted, "{path}");
                }
            }
        }
        assert_eq!(route("/grpc.health.v1.Health/Check"), CallRoute::Here);
    }
}
