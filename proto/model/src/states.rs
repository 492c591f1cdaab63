//! The states that the API reports, each with its word on the wire, in JSON and on screens.
//!
//! The words are released: add, never rename. `convert/states` reads them from messages.

/// Declares enums with a word for each variant. The word is also what serde stores.
macro_rules! states {
    ($($(#[$doc:meta])* $name:ident { $($(#[$attribute:meta])* $variant:ident = $word:literal),+ $(,)? })+) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        pub enum $name { $($(#[$attribute])* #[serde(rename = $word)] $variant),+ }

        impl $name {
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $word),+ }
            }

            /// `None` for an unknown word, which a newer server may send.
            pub fn parse(word: &str) -> Option<Self> {
                match word { $($word => Some(Self::$variant),)+ _ => None }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }
    )+};
}
pub(crate) use states;

states! {
    /// What an alert is about.
    AlertKind {
        NodeDown = "node-down", EngineDown = "engine-down", ServerDown = "server-down", DiskFull = "disk-full",
        DiskFilling = "disk-filling", Certificate = "certificate-not-renewed", RolledBack = "rolled-back",
        RolloutStuck = "rollout-stuck", OutOfMemory = "out-of-memory", CrashLoop = "crash-loop",
        NoReadyTask = "no-ready-task", ReplicasMissing = "replicas-missing", PortClosed = "port-closed",
        PortTaken = "port-taken", Test = "test", JobFailed = "job-failed", JobSkipped = "job-skipped",
        JobOverdue = "job-overdue", StandbyStale = "standby-stale", BackupFailed = "backup-failed", RestoreTestFailed = "restore-test-failed",
        VolumeReverted = "volume-reverted", WalLate = "wal-late", WalGap = "wal-gap",
        StandbyNotInSync = "standby-not-in-sync", StandbyBypassed = "standby-bypassed", CommitsWaiting = "commits-waiting",
        ScaleLimit = "scale-limit", ExportFailing = "export-failing", ExportLostData = "export-lost-data",
        AlertsDropped = "alerts-dropped", RequestsFailing = "requests-failing", ScaleMetric = "scale-metric-unreadable",
        RestoreIncomplete = "restore-incomplete", StateWentBack = "state-went-back",
        NodeCloned = "node-cloned",
        ForeignNameServer = "foreign-name-server", SourceFailed = "source-failed", SourceStalled = "source-stalled",
        ClockJumped = "clock-jumped", ClockDiffers = "clock-differs",
        TokenExpiring = "token-expiring", ImageSummary = "image-summary",
        PurgedEarly = "volumes-purged-early"
    }
    /// Of an image name in a project. `Rejected`: the tag's image was rolled back or undone. `Skipped`: the image does not
    /// follow a tag in a registry.
    ImageState {
        Current = "current", Behind = "behind", Rejected = "rejected", Updating = "updating", Unknown = "unknown",
        Skipped = "skipped"
    }
    /// Of a project's Git source. `Overridden`: a person has changed the project since its newest commit was seen.
    SourceState {
        UpToDate = "up-to-date", Waiting = "waiting", Building = "building", RollingOut = "rolling-out",
        Failed = "failed", Overridden = "overridden", Unreachable = "unreachable", Paused = "paused"
    }
    /// Of one try to deploy a commit. Only an `Interrupted` one is repeated by itself.
    AttemptState {
        Building = "building", RollingOut = "rolling-out", Deployed = "deployed", Failed = "failed",
        Superseded = "superseded", Cancelled = "cancelled", Interrupted = "interrupted"
    }
    /// The service that hosts a Git repository. Forgejo has Gitea's API.
    ForgeKind { GitHub = "github", GitLab = "gitlab", Gitea = "gitea" }
    /// Of one run of a job. `Skipped`: an earlier run was active. `Missed`: no server led at its time. `Lost`: its node
    /// was lost, so its outcome is unknown.
    RunState {
        Waiting = "waiting", Starting = "starting", Running = "running", Succeeded = "succeeded", Failed = "failed",
        TimedOut = "timed-out", Cancelled = "cancelled", Skipped = "skipped", Missed = "missed", Lost = "lost"
    }
    /// `Critical` means that users are not served, or soon will not be.
    Severity { Warning = "warning", Critical = "critical" }
    /// `Pending` while its delay runs; `Ending` while it is gone, but not for long enough.
    AlertState { Pending = "pending", Firing = "firing", Silenced = "silenced", Ending = "ending" }
    /// The protocol of an alert channel.
    ChannelType {
        Webhook = "webhook", Slack = "slack", Discord = "discord", Ntfy = "ntfy", Telegram = "telegram",
        PagerDuty = "pagerduty", Alertmanager = "alertmanager", Email = "email", Heartbeat = "heartbeat"
    }
    /// Of a service or a project. Ordered from worst to best.
    ServiceState {
        Failed = "failed", Degraded = "degraded", Paused = "paused", RollingBack = "rolling-back",
        Deleting = "deleting", Updating = "updating", Waiting = "waiting", Starting = "starting",
        Stopping = "stopping", Running = "running", Sleeping = "sleeping", Stopped = "stopped", Complete = "complete"
    }
    /// A task's phase, health and node, summed up.
    TaskState {
        Pending = "pending", Preparing = "preparing", Prepared = "prepared", Starting = "starting", Ready = "ready",
        Unhealthy = "unhealthy", BackingOff = "backing-off", Complete = "complete", Failed = "failed",
        Stopping = "stopping", Lost = "lost"
    }
    /// `Degraded`: the agent answers, but its Docker Engine does not, or its disk is full.
    NodeState { Ready = "ready", Degraded = "degraded", Down = "down", Draining = "draining", Drained = "drained" }
    /// Of a service's latest rollout.
    RolloutStatus {
        Running = "running", Paused = "paused", Failed = "failed", Done = "done", RollingBack = "rolling-back",
        RolledBack = "rolled-back"
    }
    /// How a service's rollout has ended, as its release records it.
    ReleaseOutcome { Done = "done", Failed = "failed", RolledBack = "rolled-back", Superseded = "superseded" }
    /// What a release did to a service.
    ReleaseChange { Created = "created", Changed = "changed", Restarted = "restarted", Removed = "removed" }
    /// Of one slot in a rollout. `Ready` becomes `Done` after the monitor period.
    SlotState { Waits = "waits", Begun = "begun", Ready = "ready", Done = "done", Failed = "failed" }
    /// `Idle`: no task mounts it. `Abandoned`: its service went on without it. `Locked`: it is being copied.
    /// `Missing`: its node no longer has it. `Unmanaged`: a node has it, and no project has used it.
    VolumeState {
        InUse = "in-use", Idle = "idle", Removing = "removing", Abandoned = "abandoned", Locked = "locked",
        Missing = "missing", Unmanaged = "unmanaged", Reverted = "reverted", Deleted = "deleted"
    }
    /// Why data is set aside.
    SetAsideKind { Replaced = "replaced", Abandoned = "abandoned", Deleted = "deleted" }
    /// Of a route of the gateway. `Inactive`: the gateway may not serve it. `Refused`: it rejects all requests.
    /// `Stopped`: its service was stopped on purpose.
    RouteState {
        Ready = "ready", Pending = "pending", Degraded = "degraded", Unavailable = "unavailable", Inactive = "inactive",
        Refused = "refused", Stopped = "stopped"
    }
    /// Where a route's certificate comes from.
    CertificateIssuer { Acme = "acme", Local = "local", Secret = "secret", NotYet = "none" }
    /// The states that only a preview has. Otherwise it reports a `SourceState` or a `ServiceState`.
    PreviewState { Seeding = "seeding", Resetting = "resetting", Removing = "removing" }
    /// What an event says of a standby copy, a backup or a restore test.
    CopyEvent {
        Ready = "ready", Saved = "saved", Passed = "passed", Warned = "warned", Failed = "failed", Missing = "missing",
        Empty = "empty"
    }
    /// A server's role in Raft.
    ServerRole { Leader = "leader", Follower = "follower", Learner = "learner" }
    /// As the leader sees it. Other servers answer `Unknown`.
    ServerState { Ready = "ready", Behind = "behind", Silent = "silent", Joining = "joining", Unknown = "unknown" }
    /// Of a sealing key rotation. `Forgetting`: the servers delete the old key.
    RotationState { Spreading = "spreading", Resealing = "resealing", Forgetting = "forgetting", Done = "done" }
    /// The kind of identity that a token can enrol. `Program` enrols nobody: a program shows it with each request.
    TokenKind { Agent = "agent", Operator = "operator", Server = "server", Program = "program" }
    /// The kinds of the console's tokens, which `ctl token list` shows beside those.
    ConsoleTokenKind { Link = "console-link", Session = "console-session" }
    /// Each has its own limit in the audit log.
    AuditCategory { Changes = "changes", Reads = "reads", Refusals = "refusals" }
    /// Of a join token.
    TokenState { Valid = "valid", Expired = "expired", UsedUp = "used-up" }
    /// What an apply does to a service. `Replaced` makes new containers, `Updated` does not.
    ServiceChange {
        Created = "created", Replaced = "replaced", Updated = "updated", Unchanged = "unchanged", Removed = "removed"
    }
}

impl RunState {
    pub fn is_active(self) -> bool {
        matches!(self, RunState::Waiting | RunState::Starting | RunState::Running)
    }
}
