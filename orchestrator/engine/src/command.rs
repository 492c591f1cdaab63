//! The commands in the Raft log. A new variant or field may be proposed only after `State.version` is raised.

use proto_model::id::{
    BlobDigest, ClusterId, NodeId, ProjectName, RequestId, ServerId, ServiceKey, ServiceName, TaskId,
};
use proto_model::identity::Subject;
use proto_model::inventory::Inventory;
use proto_model::node::{NodeConditions, NodeInfo};
use proto_model::release_source::ReleaseSource;
use proto_model::revision::{Revision, Time, Wall};
use proto_model::route::{NODE_SETTINGS_SINCE_STATE_11, SERVER_SETTINGS_SINCE_STATE_11};
use proto_model::spec::{BlobKind, ProjectSpec};
use proto_model::task_state::TaskStatus;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

use super::model::console::ConsoleChange;
use super::model::copies::CopyChange;
use super::model::deleted::SetAsideChange;
use super::model::export::ExportChange;
use super::model::gateway::GatewayChange;
use super::model::images::ImageChange;
use super::model::job::JobStep;
use super::model::preview::PreviewChange;
use super::model::source::SourceChange;
use super::model::{
    AlertChange, ArtifactChange, Asker, AuditNote, Authority, Content, Grant, Grantee, LifecycleAction, LoadStep,
    Ranges, RecoveryStep, RunOptions, SealedPart, ServerInfo, SettingsChange, Token, VolumeKey, as_bytes, is_default,
};
use super::plan::Plan;
use proto_model::compat::versions::{
    ALERTS, BUILD_INPUTS, CLIENT_ERRORS, COMPLETIONS, CONTENTS, DNS_ZONE, EXPORTS, FAILOVER, FIRST_RELEASE,
    FIRST_VERSION, GATEWAY, IMAGES, INCIDENTS, INVENTORIES, ISOLATION, ISSUERS, LIFECYCLE, MULTILINE, NODE_REMOVAL,
    POOLS, PROGRAM_TOKENS, RECOVERY, RELEASE_SOURCES, SCALING, SCHEDULES, SEVERAL_ROLES, SHIPPING, SHUTDOWNS,
    SLOT_VOLUMES, SOURCES, UNATTENDED, UNDO_TO_SERVED, UNREADABLE_METRICS, VARIABLES, WIREGUARD,
};

/// What an apply does with the services that its spec lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Omitted {
    /// They have left the file, and stay with a notice.
    Kept,
    Pruned,
    /// They were not selected, and nothing about them may change.
    Untouched,
}

impl Omitted {
    pub fn of_prune(prune: bool) -> Omitted {
        if prune { Omitted::Pruned } else { Omitted::Kept }
    }
}

/// What an apply knows besides its spec. Since State version 13.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApplyContext {
    /// That of the stored variables when ctl read them; `None` if it did not say.
    pub variables_revision: Option<Revision>,
    /// With `Omitted::Untouched`: the services that the whole file lacks.
    pub leftovers: BTreeSet<ServiceName>,
    /// Present if a Git source applies: the warnings that ctl and the API have found.
    pub source_warnings: Option<Vec<String>>,
    /// Hashes of the notices of ctl and the API that need not be repeated.
    #[serde(default, skip_serializing_if = "is_default")]
    pub known_notices: BTreeSet<u64>,
    /// A notice that would stop a Git source refuses this apply too.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stops_in_doubt: bool,
}

/// A command with the time it was accepted at.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stamped {
    /// Cluster time: never goes back, and counts at most 2 s of a time without a leader.
    pub at: Time,
    /// Wall time, for display and expiry.
    pub wall: Wall,
    /// The client's request id. A retry with the same id gets the first outcome.
    pub request: Option<RequestId>,
    /// The caller, if the command is to be audited. The audit record is written atomically with the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<Asker>,
    pub command: Command,
}

/// One change of State.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Command {
    /// The first command of a cluster.
    Bootstrap {
        /// A random id chosen by the first server.
        cluster: ClusterId,
        ranges: Ranges,
    },
    /// Content of a config or secret.
    PutBlob {
        digest: BlobDigest,
        kind: BlobKind,
        /// Plaintext for a config, ciphertext for a secret.
        content: Content,
    },
    /// Creates or changes a project.
    PutProject {
        spec: Box<ProjectSpec>,
        /// Optimistic locking: reject unless this is the current release.
        expected_release: Option<u64>,
        /// Remove services that the spec does not name.
        prune: bool,
    },
    /// `PutProject` with a source, for only some services, or for a preview. Since State version 12.
    PutRelease {
        spec: Box<ProjectSpec>,
        expected_release: Option<u64>,
        omitted: Omitted,
        source: Option<ReleaseSource>,
        /// The id of the preview that it is meant for.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        preview: Option<Revision>,
        #[serde(default, skip_serializing_if = "is_default")]
        context: Box<ApplyContext>,
    },
    /// Stops all services of a project, then removes it.
    DeleteProject {
        project: ProjectName,
        /// Also remove the project's volumes.
        volumes: bool,
        /// Reject unless this is the current release.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        expected_release: Option<u64>,
    },
    /// Removes one service from its project, as a new release.
    DeleteService { service: ServiceKey },
    /// Sets the number of replicas.
    ScaleService { service: ServiceKey, replicas: u32 },
    /// Stops, starts or restarts services; all of the project if none is named.
    ChangeLifecycle {
        project: ProjectName,
        services: BTreeSet<ServiceName>,
        action: LifecycleAction,
        /// For a stop: the maintenance message, or an empty text to remove it. Since State version 13.
        #[serde(default, skip_serializing_if = "is_default")]
        message: Option<String>,
    },
    /// Makes the one-off service `name` from `service`.
    Run { service: ServiceKey, name: ServiceName, options: Box<RunOptions> },
    /// Raises the State version once all servers support it, enabling the commands that need it.
    RaiseVersion { to: u32 },
    /// Pauses, resumes or undoes a service's rollout.
    SteerRollout { service: ServiceKey, how: Steer },
    /// Restores a project's services from an earlier release; `None` picks the latest other one that has served.
    UndoProject { project: ProjectName, to: Option<u64> },
    /// Registers a new node, or updates the details of a known one.
    RegisterNode { info: NodeInfo },
    /// Records that a machine has asked to act as a node, and the answer. Since State version 13.
    NoteClaim {
        node: NodeId,
        machine: Option<proto_model::machine::Machine>,
        address: Option<std::net::IpAddr>,
        verdict: crate::model::ClaimVerdict,
    },
    /// Task statuses reported by a node's agent.
    ReportStatuses { node: NodeId, reports: Vec<(TaskId, TaskStatus)> },
    /// Pins a service's image to the one that a running task uses, unless it is already pinned.
    SettleImage {
        task: TaskId,
        /// Docker's id of the image.
        id: String,
        /// The registry digest; empty for an image that was not pulled.
        digest: String,
    },
    /// Node conditions reported by its agent.
    ReportConditions { node: NodeId, conditions: NodeConditions },
    /// Records that a node has older assignments, or a lower mark, than it had confirmed. Since State version 13.
    NoteNodeRevert { node: NodeId },
    /// Keeps a node's mark for later leaders. Since State version 13.
    NoteNodeMark { node: NodeId, mark: u64 },
    /// Applies a plan computed by `reconcile`.
    ApplyPlan { plan: Plan },
    /// Stores the cluster's CA, which the leader generates. Accepted only once.
    FoundAuthority { authority: Authority },
    /// Stores a new join token or program token.
    PutToken {
        /// It has only the hash of its secret.
        token: Token,
    },
    /// Deletes a token of any kind, and the console links and sessions that were made with it.
    RevokeToken { id: u64 },
    /// Records that a program or a console session has shown its token. Since State version 13.
    NoteTokenUse { id: u64 },
    /// Enrols an agent, operator or server with a join token.
    Enrol {
        token: u64,
        /// SHA-256 of the token secret that the caller presented.
        hash: String,
        who: Enrolling,
        /// The public key. The enrolment service has verified that the caller holds the private key.
        #[serde(with = "as_bytes")]
        key: Vec<u8>,
    },
    /// Revokes the identity of an agent or operator, and the console links and sessions that go back to it.
    RevokeIdentity { subject: Subject },
    /// Only writes an audit record, for a secret access or a denied call.
    NoteAccess { note: AuditNote },
    /// Records a server's announced addresses, version and key ids.
    PutServer { info: ServerInfo },
    /// Records that an operator promoted a server. The voter set itself is Raft membership, not State.
    PromoteServer { id: ServerId },
    /// A server is removed for good.
    RemoveServer { id: ServerId },
    /// Starts a sealing key rotation to key `to`, or changes its target while the new key is not yet in use.
    BeginKeyRotation { to: String },
    /// Switches encryption to the new sealing key, once every server has it.
    UseNewKey {
        to: String,
        /// The key for secrets' digests, encrypted with the new sealing key.
        digest_key: Content,
    },
    /// Replaces one ciphertext with its re-encryption under the new key.
    Reseal {
        part: SealedPart,
        /// The old key. The command does nothing unless the part is still encrypted with it.
        from: String,
        /// The same content, sealed with the new key.
        content: Content,
    },
    /// Ends the rotation and retires the old key, once nothing is encrypted with it.
    FinishKeyRotation {
        /// The id of the new key.
        to: String,
    },
    /// An operator labels a node.
    LabelNode {
        node: NodeId,
        /// Labels to add or overwrite.
        set: BTreeMap<String, String>,
        /// Keys of the labels to remove.
        remove: BTreeSet<String>,
        /// Optimistic locking: reject unless the node's operator labels last changed at this revision.
        expected: Option<Revision>,
    },
    /// Removes a node that is down or has no tasks.
    RemoveNode { node: NodeId },
    /// Begins or ends the drain of a node.
    DrainNode { node: NodeId, draining: bool },
    /// Has each task replaced on the given node.
    Rebalance { moves: Vec<(TaskId, NodeId)> },
    /// An operator says that a lost node will not be back soon.
    ConfirmLost { node: NodeId },
    /// Changes the settings that are given.
    ConfigureCluster { lost_after_ms: Option<u64>, auto_rebalance: Option<bool> },
    /// Changes the gateway's settings, certificates or named middlewares.
    ChangeGateway { change: GatewayChange },
    /// Renews the leases of a node's fenced tasks.
    RenewLeases { node: NodeId },
    /// Only records the event that a server has become the leader.
    NoteLeader { id: ServerId },
    /// Only records the event that a server's State differs from the others' after this log entry.
    NoteMismatch { id: ServerId, index: u64 },
    /// Records that a second process with this server's identity was found at `address`.
    NoteServerClone { id: ServerId, address: String },
    /// Only records the event that a server's log has lost entries that it had acknowledged. Since State version 13.
    NoteServerRevert { id: ServerId },
    /// Records a jump forward that the leader has seen its clock make, and the nodes whose clocks differ from it. Like
    /// any command, it also shows State the leader's time. Since State version 13.
    NoteClocks { jumped_ms: Option<i64>, differences: BTreeMap<NodeId, i64> },
    /// A step on the way from a backup to a working cluster.
    Recover { step: RecoveryStep },
    /// An operator acts on a volume.
    ChangeVolume { volume: VolumeKey, action: VolumeAction },
    /// The volumes and host paths that a node has, reported by its agent.
    ReportInventory { node: NodeId, inventory: Box<Inventory> },
    /// An admin allows another project, or a foreign writer, to use the data of this name, or no longer.
    GrantVolume { project: ProjectName, name: String, grantee: Grantee, granted: bool },
    /// Records which nodes have a shipped image or an uploaded directory.
    ChangeArtifact { project: ProjectName, change: ArtifactChange },
    /// Changes the permissions, logins or stored secrets of a project, or of all.
    ChangeSettings { project: Option<ProjectName>, change: SettingsChange },
    /// Changes alert channels and silences, or records alerts and their delivery.
    ChangeAlerts { change: AlertChange },
    /// Starts the jobs whose time has come, and records what has become of their runs.
    StepJobs { steps: Vec<(ServiceKey, JobStep)> },
    /// Changes backup targets, or records and switches copies of volumes.
    ChangeCopies { change: Box<CopyChange> },
    /// Publishes the console, or changes its links and sessions.
    ChangeConsole { change: Box<ConsoleChange> },
    /// Scales services and advances canary updates, by the load that nodes have reported.
    StepLoad { steps: Vec<(ServiceKey, LoadStep)> },
    /// Adds or removes an export, or records how far its events were sent.
    ChangeExport { name: String, change: Box<ExportChange> },
    /// Changes a project's Git source, or records its polls and attempts.
    ChangeSource { project: ProjectName, change: Box<SourceChange> },
    /// Changes a project's policy for previews, or one of its previews.
    ChangePreview { parent: ProjectName, change: Box<PreviewChange> },
    /// Records what a registry has answered, or installs newer images. Since State version 13.
    ChangeImages { change: Box<ImageChange> },
    /// Sets how long deleted volumes are kept, or begins a recovery. Since State version 13.
    ChangeSetAside { change: SetAsideChange },
    /// Sets whether calls are counted, and where previews and builds may connect. Since State version 13.
    ConfigureNetwork { change: Box<crate::model::calls::NetworkChange> },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeAction {
    /// Its node is lost: its services go on without it.
    Abandon,
    /// Delete it with its data.
    Remove,
    /// Keep tasks away from it for a while, or for longer.
    Lock,
    Unlock,
    /// It was copied to this node while it was locked: tasks use the copy.
    MoveTo(NodeId),
    /// The same, if the copy is known to be of this volume, and not of some archive.
    MoveUnchangedTo(NodeId),
    /// Tasks use this copy from now on, and all others are abandoned.
    Use,
    /// The same for a copy that does not exist: it is created empty.
    UseEmpty,
    /// Delete it although a service without tasks still names it.
    ForceRemove,
}

/// The kind of identity being enrolled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Enrolling {
    /// An agent, with the node id it generated.
    Agent(NodeId),
    /// An operator, whose name comes from the token.
    Operator,
    /// A server, with the id it generated.
    Server(ServerId),
}

impl From<ConsoleChange> for Command {
    fn from(change: ConsoleChange) -> Command {
        Command::ChangeConsole { change: Box::new(change) }
    }
}

impl From<ImageChange> for Command {
    fn from(change: ImageChange) -> Command {
        Command::ChangeImages { change: Box::new(change) }
    }
}

impl Command {
    /// Builds `ReportStatuses`, dropping anonymous volumes if this State version does not support them.
    pub fn report_statuses(node: NodeId, mut reports: Vec<(TaskId, TaskStatus)>, version: u32) -> Command {
        if version < SLOT_VOLUMES {
            reports.iter_mut().for_each(|(_, status)| status.volumes.clear());
        }
        Command::ReportStatuses { node, reports }
    }

    /// The minimum State version that supports this command.
    ///
    /// It depends on the content, so that commands written by older versions still replay as they did.
    pub fn version(&self) -> u32 {
        match self {
            Command::RaiseVersion { to } => *to,
            // A new server takes calls once it has an authority, so no call comes before the first raise.
            Command::FoundAuthority { .. } => FIRST_RELEASE,
            Command::PutToken { token } if !is_default(&token.history) => ISSUERS,
            Command::NoteTokenUse { .. } => ISSUERS,
            Command::NoteClocks { .. } => proto_model::compat::versions::CLOCK_JUMPS,
            Command::NoteClaim { .. } => proto_model::compat::versions::MACHINES,
            Command::RemoveNode { .. } | Command::PutToken { token: Token { grant: Grant::Node(_), .. } } => {
                NODE_REMOVAL
            }
            Command::ChangeLifecycle { message: Some(_), .. } => proto_model::compat::versions::MAINTENANCE,
            Command::ChangeLifecycle { .. } | Command::Run { .. } => LIFECYCLE,
            Command::PutToken { token } if token.grant.has_several_roles() => SEVERAL_ROLES,
            Command::PutToken { token: Token { grant: Grant::Program { .. }, .. } } => PROGRAM_TOKENS,
            Command::SettleImage { .. } => IMAGES,
            // It leaves one server, and so raises the version itself.
            Command::Recover { step: RecoveryStep::Restore { .. } } => FIRST_VERSION,
            Command::Recover { step: RecoveryStep::Rehearse } => CONTENTS,
            Command::Recover {
                step:
                    RecoveryStep::BeginLeadership { .. }
                    | RecoveryStep::EndWait
                    | RecoveryStep::SkipIds
                    | RecoveryStep::ReportRevision { .. },
            } => proto_model::compat::versions::LINEAGE,
            Command::Recover { .. } | Command::NoteMismatch { .. } => RECOVERY,
            Command::NoteServerClone { .. } | Command::NoteServerRevert { .. } => {
                proto_model::compat::versions::SERVER_CLONES
            }
            Command::UndoProject { .. } => UNDO_TO_SERVED,
            Command::ChangeArtifact { change: ArtifactChange::AddHolder { manifest, .. }, .. }
                if manifest.inputs.is_some() =>
            {
                BUILD_INPUTS
            }
            Command::ChangeArtifact { change: ArtifactChange::AddHolder { sizes, .. }, .. } if !sizes.is_empty() => {
                POOLS
            }
            Command::NoteNodeRevert { .. } | Command::NoteNodeMark { .. } => {
                proto_model::compat::versions::REVERTED_NODES
            }
            Command::ReportConditions { conditions, .. } if conditions.is_reverted => {
                proto_model::compat::versions::REVERTED_NODES
            }
            Command::ReportConditions { conditions, .. } if conditions.out_of_memory => {
                proto_model::compat::versions::MEMORY_STALLS
            }
            Command::ReportConditions { conditions, .. } if !conditions.sync.is_empty() => {
                proto_model::compat::versions::SYNC_STANDBY
            }
            Command::ReportConditions { conditions, .. } if !conditions.unlisted_tasks.is_empty() => POOLS,
            Command::ChangeConsole { change } => change.version(),
            Command::ConfigureNetwork { .. } => proto_model::compat::versions::CALLS,
            Command::StepLoad { steps } if steps.iter().any(|(_, step)| matches!(step, LoadStep::Calls(_))) => {
                proto_model::compat::versions::CALLS
            }
            Command::StepLoad { steps }
                if steps.iter().any(|(_, step)| matches!(step, LoadStep::Errors(of) if of.has_kind_of_failure())) =>
            {
                proto_model::compat::versions::BROKEN_PATHS
            }
            Command::StepLoad { steps } if steps.iter().any(|(_, step)| matches!(step, LoadStep::Errors(_))) => {
                INCIDENTS
            }
            Command::StepLoad { steps } if steps.iter().any(|(_, step)| step.has_client_errors()) => CLIENT_ERRORS,
            Command::StepLoad { steps } if steps.iter().any(|(_, step)| step.has_unreadable_metric()) => {
                UNREADABLE_METRICS
            }
            Command::StepLoad { .. } | Command::SteerRollout { how: Steer::Promote { .. } | Steer::Abort, .. } => {
                SCALING
            }
            Command::ChangeAlerts { .. } => ALERTS,
            Command::ChangeSource { change, .. } if change.needs_state_13() => UNATTENDED,
            Command::ChangeSource { .. } => SOURCES,
            Command::ChangePreview { change, .. } => change.version(),
            Command::ChangeSetAside { .. } => proto_model::compat::versions::DELETED_VOLUMES,
            Command::ChangeImages { .. } => proto_model::compat::versions::IMAGE_UPDATES,
            Command::ChangeExport { change, .. } if change.is_multiline() => MULTILINE,
            Command::ChangeExport { .. } => EXPORTS,
            Command::ReportConditions { conditions, .. }
                if !conditions.exports.is_empty() || !conditions.registrations.is_empty() =>
            {
                EXPORTS
            }
            Command::StepJobs { .. } => SCHEDULES,
            Command::ChangeCopies { change } => change.version(),
            Command::ChangeVolume { action: VolumeAction::MoveUnchangedTo(_), .. } => COMPLETIONS,
            Command::ChangeGateway { change } if change.needs_state_12() => DNS_ZONE,
            Command::ChangeGateway { change: GatewayChange::Configure(set) } if set.contains_key("health-port") => {
                ALERTS
            }
            Command::ReportConditions { conditions, .. }
                if !conditions.disk_warning.is_empty()
                    || !conditions.closed_ports.is_empty()
                    || conditions.dataplane_failed =>
            {
                ALERTS
            }
            Command::ChangeGateway { change: GatewayChange::Configure(set) }
                if NODE_SETTINGS_SINCE_STATE_11
                    .iter()
                    .chain(&SERVER_SETTINGS_SINCE_STATE_11)
                    .any(|name| set.contains_key(*name)) =>
            {
                ISOLATION
            }
            Command::ChangeGateway {
                change: GatewayChange::PutMiddlewares { .. } | GatewayChange::RemoveMiddlewares(_),
            } => ISOLATION,
            Command::ChangeGateway { .. } => GATEWAY,
            Command::ReportInventory { .. }
            | Command::GrantVolume { .. }
            | Command::DeleteProject { expected_release: Some(_), .. }
            | Command::ChangeVolume {
                action: VolumeAction::Use | VolumeAction::UseEmpty | VolumeAction::ForceRemove,
                ..
            } => INVENTORIES,
            Command::ReportConditions { conditions, .. } if !conditions.kept_volumes.is_empty() => INVENTORIES,
            Command::ReportConditions { conditions, .. } if conditions.shutting_down => SHUTDOWNS,
            Command::ChangeSettings { change: SettingsChange::ConfirmVariables, .. } => {
                proto_model::compat::versions::ADOPTED_REFERENCES
            }
            Command::ChangeSettings { change: SettingsChange::Limit { .. }, .. } => POOLS,
            Command::ChangeSettings { change: SettingsChange::Variables(_), .. } => VARIABLES,
            Command::ChangeArtifact { .. } | Command::ChangeSettings { .. } => SHIPPING,
            Command::RegisterNode { info } if !info.other_addresses.is_empty() => ISOLATION,
            Command::RegisterNode { info } if !info.routes.is_empty() => SHIPPING,
            Command::RegisterNode { info } if info.wireguard.is_some() => WIREGUARD,
            Command::ReportStatuses { reports, .. } if reports.iter().any(|(_, s)| !s.volumes.is_empty()) => {
                SLOT_VOLUMES
            }
            Command::DrainNode { .. }
            | Command::Rebalance { .. }
            | Command::ConfirmLost { .. }
            | Command::ConfigureCluster { .. }
            | Command::RenewLeases { .. }
            | Command::NoteLeader { .. }
            | Command::ChangeVolume { .. } => FAILOVER,
            Command::PutProject { spec, .. } => spec.version().unwrap_or(FIRST_VERSION),
            Command::PutRelease { context, .. } if !is_default(context) => UNATTENDED,
            Command::PutRelease { spec, .. } => spec.version().unwrap_or_default().max(RELEASE_SOURCES),
            Command::ApplyPlan { plan } => plan.version(),
            Command::Bootstrap { .. }
            | Command::PutBlob { .. }
            | Command::DeleteProject { .. }
            | Command::DeleteService { .. }
            | Command::ScaleService { .. }
            | Command::RegisterNode { .. }
            | Command::ReportStatuses { .. }
            | Command::ReportConditions { .. }
            | Command::SteerRollout { .. }
            | Command::LabelNode { .. }
            | Command::PutToken { .. }
            | Command::RevokeToken { .. }
            | Command::Enrol { .. }
            | Command::RevokeIdentity { .. }
            | Command::NoteAccess { .. }
            | Command::PutServer { .. }
            | Command::PromoteServer { .. }
            | Command::RemoveServer { .. }
            | Command::BeginKeyRotation { .. }
            | Command::UseNewKey { .. }
            | Command::Reseal { .. }
            | Command::FinishKeyRotation { .. } => FIRST_VERSION,
        }
    }
}

/// What an operator does to a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Steer {
    /// Stop updating further slots.
    Pause,
    /// Continue, and reset the failure count.
    Resume,
    /// End the present canary step; with `full`, all of them.
    Promote { full: bool },
    /// Roll back the release of a canary update.
    Abort,
    /// Restore the service's spec from an earlier release, as a new release.
    Undo {
        /// The release to restore; `None` picks the latest in which the service's spec was different and has served.
        to: Option<u64>,
    },
}
