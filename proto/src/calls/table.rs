//! The table of all gRPC calls. Each row is also a constant, such as `control::ApplyProject`.

use std::time::Duration;

use super::about::About::{self, Filter, List, Nothing, One, PreviewsOf};
use super::about::{ScopedRequest, blob, log_targets, project, projects, question, service, subject};
use super::row::{CallRoute, Retry, Right, Row};
use crate::limits::{LOG_ENTRY_MAX_BYTES, MESSAGE_MAX_BYTES, PEER_MESSAGE_MAX_BYTES};
use crate::source::WEBHOOK_MAX_BYTES;

// The sizes of requests, in bytes. Whatever a request may hold, Raft refuses a command that does not fit a log entry.
const FULL: usize = MESSAGE_MAX_BYTES;
/// What gRPC libraries accept by default.
const USUAL: usize = 4 << 20;
const PEER: usize = PEER_MESSAGE_MAX_BYTES;
/// 128 KiB of a stream's data and their framing. It also bounds what is passed on to nodes, such as the command of `Run`.
pub const CHUNK: usize = 129 << 10;
/// The digests and sizes of an image with the most platforms and layers take about 320 KiB.
const MANIFEST: usize = 512 << 10;
/// The containers of the largest project.
const PROJECT: usize = LOG_ENTRY_MAX_BYTES;
/// Small, because the caller is unauthenticated.
const JOIN: usize = 16 << 10;
/// Text for a terminal. It also bounds a sign-in, whose caller is unauthenticated.
const CONSOLE: usize = 65 << 10;
/// A webhook with its signature. Its sender is unauthenticated.
const WEBHOOK: usize = WEBHOOK_MAX_BYTES + 4096;

/// For calls during which nodes save, copy or pull an image. The server ends one that makes no progress.
const TRANSFER: Duration = Duration::from_secs(4 * 3_600);
/// Longer than the server waits for the receiver of an alert, or for a Git repository.
const RECEIVER: Duration = Duration::from_secs(45);
/// Longer than the server waits for a backup repository, so that its message arrives.
const REPOSITORY: Duration = Duration::from_secs(90);

/// The request type of each call, under the call's name.
#[allow(dead_code)]
mod request_of {
    include!(concat!(env!("OUT_DIR"), "/request_of.rs"));
}

macro_rules! calls {
    ($($module:ident $service:literal, max $service_max:ident { $(
        $call:ident $server:ident $agent:ident $admin:ident $deployer:ident $viewer:ident $nobody:ident $route:ident
        $($retry:ident $(($deadline:ident))? $what:literal)? $(|$message:pat_param| $about:expr)? $(, max $max:ident)?;
    )* })*) => {
        /// All calls. A call that is not listed is denied.
        pub const TABLE: &[Row] = &[$($($module::$call,)*)*];

        $(#[allow(non_upper_case_globals)]
        pub mod $module {
            use super::*;
            $(pub const $call: Row = Row {
                server: Right::$server,
                agent: Right::$agent,
                admin: Right::$admin,
                deployer: Right::$deployer,
                viewer: Right::$viewer,
                nobody: Right::$nobody,
                request_max_bytes: [$($max,)? $service_max][0],
                $(retry: Retry::$retry $(($deadline))?, what: $what,)?
                ..Row::denied(concat!("/", $service, "/", stringify!($call)), CallRoute::$route)
            };)*
        })*

        $($($(impl ScopedRequest for request_of::$call {
            fn about(&mut self) -> About<'_> {
                let $message = self;
                $about
            }
        })?)*)*
    };
}

// Columns: the rights of server, agent, admin, deployer, viewer and anonymous; the route; ctl's retry rule (`Never` if
// there is none) and its words for the call; the targeted project; the size of a request, if it is not the service's.
// PlanProject shares its request type with ApplyProject, WatchSnapshot with GetSnapshot, ResetPreview and RemovePreview
// with OpenPreview. All of Tasks begin with a `StreamOpen`. GetPreviews limits its answer itself.
calls! {
    enrolment "wherry.v1.Enrolment", max JOIN {
        Enrol                No  No  No  No  No  Yes Leader;
        Renew                No  Own Own Own Own No  Leader;
    }
    agents "wherry.v1.Agents", max FULL {
        Session              No  Own No  No  No  No  LeaderStream;
        FetchBlob            No  Own No  No  No  No  Leader;
        FetchArtifact        No  Own No  No  No  No  Leader;
        FetchRegistryAccess  No  Own No  No  No  No  Leader;
        PushLog              No  Own No  No  No  No  LeaderStream;
        FindUnusedImages     No  Own No  No  No  No  Leader;
        ReportInventory      No  Own No  No  No  No  Leader;
        ClaimNode            No  Own No  No  No  No  Leader;
    }
    control "wherry.v1.Control", max FULL {
        GetVersion           No  No  Yes Yes Yes No  Leader      Read   "requesting the server's version"   |_| Nothing;
        PutBlob              No  No  Yes Yes No  No  Leader      Change "uploading a file"                  |r| blob(r);
        ApplyProject         No  No  Yes Own No  No  Command     Change "applying the project"              |r| project(r.project.as_ref());
        PlanProject          No  No  Yes Own No  No  Leader      Read   "planning the project";
        ResolveImages        No  No  Yes Own No  No  Leader                                                 |r| project(r.project.as_ref());
        DeleteProject        No  No  Yes Own No  No  Command     Change "deleting the project"              |r| One(&r.project);
        DeleteService        No  No  Yes Own No  No  Command     Change "deleting the service"              |r| service(r.service.as_ref());
        ScaleService         No  No  Yes Own No  No  Command     Change "scaling the service"               |r| service(r.service.as_ref());
        SteerRollout         No  No  Yes Own No  No  Leader      Change "changing the rollout"              |r| service(r.service.as_ref());
        UndoProject          No  No  Yes Own No  No  Leader      Change "undoing the release"               |r| One(&r.project);
        GetHistory           No  No  Yes Own Own No  Leader      Read   "reading the history"               |r| service(r.service.as_ref());
        GetSnapshot          No  No  Yes Own Own No  Leader      Read   "reading the cluster's state"       |r| List(&mut r.project);
        WatchSnapshot        No  No  Yes Own Own No  LeaderWatch Read   "watching the cluster's state";
        WatchEvents          No  No  Yes Own Own No  LeaderWatch Read   "watching events"                   |r| List(&mut r.project);
        Why                  No  No  Yes Own Own No  Leader      Read   "requesting an explanation"         |r| question(r);
        Logs                 No  No  Yes Own Own No  LeaderWatch Read   "reading logs"                      |r| log_targets(r);
        CreateToken          No  No  Yes No  No  No  Leader      Read   "creating a token"                  |_| Nothing;
        GetTokens            No  No  Yes No  No  No  Leader      Read   "listing tokens"                    |_| Nothing;
        RevokeToken          No  No  Yes No  No  No  Leader      Change "revoking the token"                |_| Nothing;
        GetAudit             No  No  Yes No  No  No  Leader      Read   "reading the audit log"             |r| Filter(&mut r.project);
        GetIdentities        No  No  Yes No  No  No  Leader      Read   "listing identities"                |_| Nothing;
        RevokeIdentity       No  No  Yes No  No  No  Leader      Change "revoking"                          |_| Nothing;
        PromoteServer        No  No  Yes No  No  No  Leader      Change "promoting the server"              |_| Nothing;
        RemoveServer         No  No  Yes No  No  No  Leader      Change "removing the server"               |_| Nothing;
        RotateSealingKey     No  No  Yes No  No  No  Leader      Change "rotating the sealing key"          |_| Nothing;
        LabelNode            No  No  Yes No  No  No  Command     Change "labelling the node"                |_| Nothing;
        RemoveNode           No  No  Yes No  No  No  Leader      Change "removing the node"                 |_| Nothing;
        CheckNodeRemoval     No  No  Yes No  No  No  Leader      Read   "checking the node"                 |_| Nothing;
        DrainNode            No  No  Yes No  No  No  Leader      Change "changing the node"                 |_| Nothing;
        Rebalance            No  No  Yes No  No  No  Leader      Change "rebalancing"                       |_| Nothing;
        ConfirmLost          No  No  Yes No  No  No  Leader      Change "confirming that the node is lost"  |_| Nothing;
        ConfigureCluster     No  No  Yes No  No  No  Leader      Change "changing the settings"             |_| Nothing;
        ChangeVolume         No  No  Yes No  No  No  Leader      Change "changing the volume"               |_| Nothing;
        MakeChanges          No  No  Yes Own No  No  Here;
    }
    tasks "wherry.v1.Tasks", max CHUNK {
        Exec                 No  No  Yes Own No  No  LeaderStream;
        Attach               No  No  Yes Own No  No  LeaderStream;
        CopyIn               No  No  Yes Own No  No  LeaderStream;
        CopyOut              No  No  Yes Own No  No  LeaderStream;
        CopyVolume           No  No  Yes No  No  No  LeaderStream;
        TakeOver             No  No  Yes No  No  No  LeaderStream, max PROJECT;
        PortForward          No  No  Yes Own No  No  LeaderStream;
        PutArtifact          No  No  Yes Own No  No  LeaderStream, max MANIFEST;
        Build                No  No  Yes Own No  No  LeaderStream;
    }
    projects "wherry.v1.Projects", max FULL {
        GetSettings          No  No  Yes Own No  No  Leader      Read   "reading the settings"              |r| List(&mut r.project);
        GetDeployment        No  No  Yes Own No  No  Leader      Read   "reading the project's current deployment" |r| One(&r.project);
        CheckHostPaths       No  No  Yes Own No  No  Leader      Read   "checking the host paths"           |r| project(r.project.as_ref());
        SetPermissions       No  No  Yes No  No  No  Leader      Change "changing the permissions"          |r| One(&r.project);
        SetQuota             No  No  Yes No  No  No  Leader      Change "changing the quota"                |r| One(&r.project);
        SetPoolLimit         No  No  Yes No  No  No  Leader      Change "changing the limit"                |r| One(&r.project);
        PutLogin             No  No  Yes Own No  No  Leader      Change "storing the login"                 |r| One(&r.project);
        RemoveLogin          No  No  Yes Own No  No  Leader      Change "removing the login"                |r| One(&r.project);
        RevealLogin          No  No  Yes Own No  No  Leader      Read   "requesting a registry login"       |r| One(&r.project);
        PutSecret            No  No  Yes Own No  No  Leader      Change "storing the secret"                |r| One(&r.project);
        RemoveSecret         No  No  Yes Own No  No  Leader      Change "removing the secret"               |r| One(&r.project);
        ChangeVariables      No  No  Yes Own No  No  Leader      Change "changing the variables"            |r| One(&r.project);
        SealVariable         No  No  Yes Own No  No  Leader      Read   "sealing a variable"                |r| One(&r.project);
        KeepArtifact         No  No  Yes Own No  No  Leader      Slow(TRANSFER) "checking which nodes have an image or upload" |r| One(&r.project);
        ImportBuild          No  No  Yes Own No  No  Leader      Slow(TRANSFER) "storing the image"         |r| One(&r.project);
        PullImage            No  No  Yes Own No  No  Leader      Slow(TRANSFER) "pulling the image"         |r| One(&r.project);
        GetImages            No  No  Yes Own Own No  Leader      Read   "listing the images"                |r| List(&mut r.project);
        CheckImages          No  No  Yes Own No  No  Leader      Slow(TRANSFER) "checking the images"       |r| List(&mut r.project);
        UpdateImages         No  No  Yes Own No  No  Leader      Slow(TRANSFER) "updating the images"       |r| One(&r.project);
    }
    alerts "wherry.v1.Alerts", max FULL {
        GetAlerts            No  No  Yes Own Own No  Leader      Read   "reading the alerts"                |r| List(&mut r.project);
        GetChannels          No  No  Yes Own Own No  Leader      Read   "reading the channels"              |r| List(&mut r.project);
        PutChannel           No  No  Yes No  No  No  Leader      Change "adding the channel"                |_| Nothing;
        RemoveChannel        No  No  Yes No  No  No  Leader      Change "removing the channel"              |_| Nothing;
        TestChannel          No  No  Yes No  No  No  Leader      Slow(RECEIVER) "testing the channel"       |_| Nothing;
        Silence              No  No  Yes Own No  No  Leader      Change "silencing alerts"                  |r| subject(&r.subject);
    }
    exports "wherry.v1.Exports", max FULL {
        GetExports           No  No  Yes Own Own No  Leader      Read   "reading the exports"               |r| List(&mut r.project);
        PutExport            No  No  Yes No  No  No  Leader      Change "adding the export"                 |_| Nothing;
        RemoveExport         No  No  Yes No  No  No  Leader      Change "removing the export"               |_| Nothing;
    }
    sources "wherry.v1.Sources", max WEBHOOK {
        GetSources           No  No  Yes Own Own No  Leader      Read   "reading the sources"               |r| List(&mut r.project);
        PutSource            No  No  Yes No  No  No  Leader      Change "adding the source"                 |r| One(&r.project);
        InspectSource        No  No  Yes No  No  No  Leader      Slow(RECEIVER) "reading the repository"    |r| One(&r.project);
        RemoveSource         No  No  Yes No  No  No  Leader      Change "removing the source"               |r| One(&r.project);
        SteerSource          No  No  Yes Own No  No  Leader      Change "changing the source"               |r| One(&r.project);
        GetSourceLog         No  No  Yes Own No  No  Leader      Read   "reading the attempt's log"         |r| One(&r.project);
        GetBuildSecrets      No  No  Yes Own No  No  Leader      Read   "reading the build's secrets"       |r| One(&r.project);
        NotifySource         No  No  Yes Yes Yes Yes Leader                                                 |_| Nothing;
    }
    previews "wherry.v1.Previews", max FULL {
        GetPreviews          No  No  Yes Own Own No  Leader      Read   "reading the previews"              |_| Nothing;
        EnablePreviews       No  No  Yes No  No  No  Leader      Change "enabling previews"                 |r| One(&r.project);
        DisablePreviews      No  No  Yes No  No  No  Leader      Change "disabling previews"                |r| One(&r.project);
        OpenPreview          No  No  Yes Own No  No  Leader      Change "opening the preview"               |r| PreviewsOf(&r.project);
        ResetPreview         No  No  Yes Own No  No  Leader      Change "resetting the preview";
        RemovePreview        No  No  Yes Own No  No  Leader      Change "removing the preview";
    }
    copies "wherry.v1.Copies", max FULL {
        MoveVolumes          No  No  Yes No  No  No  LeaderWatch Never  "the move"                          |r| One(&r.project);
        PromoteVolume        No  No  Yes No  No  No  LeaderWatch Never  "the promotion"                     |r| One(&r.project);
        RecoverVolume        No  No  Yes No  No  No  LeaderWatch Never  "the recovery"                      |r| One(&r.project);
        PutBackupTarget      No  No  Yes No  No  No  LeaderWatch Never  "adding the target"                 |_| Nothing;
        RemoveBackupTarget   No  No  Yes No  No  No  Leader      Change "removing the target"               |_| Nothing;
        GetBackupTargets     No  No  Yes No  No  No  Leader      Read   "listing the backup targets"        |_| Nothing;
        ListBackups          No  No  Yes Own Own No  Leader      Slow(REPOSITORY) "listing the backups"     |r| List(&mut r.project);
        RunBackup            No  No  Yes Own No  No  LeaderWatch Never  "the backup"                        |r| List(&mut r.project);
        TestBackups          No  No  Yes Own No  No  LeaderWatch Never  "the restore test"                  |r| List(&mut r.project);
        RestoreBackup        No  No  Yes No  No  No  LeaderWatch Never  "the restore"                       |_| Nothing;
        VerifyBackups        No  No  Yes No  No  No  LeaderWatch Never  "the verification"                  |_| Nothing;
        AdoptBackups         No  No  Yes No  No  No  Leader      Change "adopting the backups"              |_| Nothing;
    }
    services "wherry.v1.Services", max CHUNK {
        ChangeLifecycle      No  No  Yes Own No  No  Leader      Change "changing the services"             |r| One(&r.project);
        Run                  No  No  Yes Own No  No  Leader      Change "creating the container"            |r| service(r.service.as_ref());
        GetGateway           No  No  Yes Own Own No  Leader      Read   "reading the routes"                |r| List(&mut r.project);
        ConfigureGateway     No  No  Yes No  No  No  Leader      Change "changing the settings"             |_| Nothing, max FULL;
        PutMiddlewares       No  No  Yes No  No  No  Leader      Change "defining middlewares"              |_| Nothing, max FULL;
        RemoveMiddlewares    No  No  Yes No  No  No  Leader      Change "removing middlewares"              |_| Nothing, max FULL;
        GetContainer         No  No  Yes Own Own No  Leader      Read   "reading the container's settings"  |r| service(r.service.as_ref());
    }
    history "wherry.v1.History", max CHUNK {
        GetUsage             No  No  Yes Own Own No  Leader      Read   "reading resource usage"            |r| List(&mut r.project);
        GetPreviousLogs      No  No  Yes Own Own No  Leader      Read   "reading previous logs"             |r| projects(&r.targets);
        ListVolumes          No  No  Yes Own Own No  Leader      Read   "listing the volumes"               |r| List(&mut r.project);
        CheckHosts           No  No  Yes No  No  No  Leader      Read   "checking the hosts"                |_| Nothing;
        PreviewUndo          No  No  Yes Own Own No  Leader      Read   "comparing the releases"            |r| One(&r.project);
        GetCalls             No  No  Yes Own Own No  Leader      Read   "reading the calls"                 |r| List(&mut r.project);
    }
    console "wherry.v1.Console", max CONSOLE {
        GetCaller            No  No  Yes Yes Yes No  Here        Read   "opening the console"               |_| Nothing;
        GetReleases          No  No  Yes Own Own No  Leader                                                 |r| List(&mut r.project);
        OpenTerminal         No  No  Yes Own No  No  LeaderWatch                                            |r| service(r.service.as_ref());
        WriteTerminal        No  No  Yes Own No  No  Leader                                                 |_| Nothing;
        PlanPromotion        No  No  Yes No  No  No  Leader                                                 |r| One(&r.project);
        PlanRestore          No  No  Yes No  No  No  Leader                                                 |r| One(&r.project);
        RestoreBackups       No  No  Yes No  No  No  LeaderWatch                                            |_| Nothing, max FULL;
        GetPublication       No  No  Yes No  No  No  Leader      Read   "reading the console's settings"    |_| Nothing;
        Publish              No  No  Yes No  No  No  Leader      Change "changing the console's settings"   |_| Nothing;
        CreateLink           No  No  Yes No  No  No  Leader      Read   "creating a sign-in link"           |_| Nothing;
        BeginSignIn          No  No  Yes Yes Yes Yes Leader                                                 |_| Nothing;
        SignIn               No  No  Yes Yes Yes Yes Leader                                                 |_| Nothing;
        SignOut              No  No  Yes Yes Yes No  Leader                                                 |_| Nothing;
    }
    recovery "wherry.v1.Recovery", max USUAL {
        Backup               No  No  Yes No  No  No  LeaderWatch Read   "creating a backup"                 |_| Nothing;
        GetAdoption          No  No  Yes No  No  No  Leader      Read   "reading the nodes' reports"        |_| Nothing;
        Adopt                No  No  Yes No  No  No  Leader      Change "adopting"                          |_| Nothing;
    }
    agent_streams "wherry.v1.AgentStreams", max USUAL {
        Serve                No  Own No  No  No  No  LeaderStream;
    }
    servers "wherry.v1.Servers", max PEER {
        Append               Yes No  No  No  No  No  Here;
        Vote                 Yes No  No  No  No  No  Here;
        InstallSnapshot      Yes No  No  No  No  No  Here;
        Canvass              Yes No  No  No  No  No  Here;
        TakeLead             Yes No  No  No  No  No  Here;
        Propose              Yes No  No  No  No  No  Here;
        Announce             Yes No  No  No  No  No  Leader;
        FetchSealingKey      Yes No  No  No  No  No  Here;
        ExchangeStateHashes  Yes No  No  No  No  No  Here;
        Greet                Yes No  No  No  No  No  Here;
    }
    health "grpc.health.v1.Health", max USUAL {
        Check                No  No  Yes Yes Yes No  Here;
        Watch                No  No  Yes Yes Yes No  Here;
    }
    reflection_v1alpha "grpc.reflection.v1alpha.ServerReflection", max USUAL {
        ServerReflectionInfo No  No  Yes Yes Yes No  Here;
    }
    reflection_v1 "grpc.reflection.v1.ServerReflection", max USUAL {
        ServerReflectionInfo No  No  Yes Yes Yes No  Here;
    }
}
