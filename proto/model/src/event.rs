//! The kinds of cluster events, each with its word on the wire, on disk and on screens.
//!
//! The words are released: add, never rename.

use serde::{Deserialize, Serialize, Serializer};
use std::fmt;

use crate::states::{AttemptState, CopyEvent, RunState, ServiceChange};

macro_rules! event_kinds {
    (words { $($variant:ident = $word:literal,)+ } prefixes { $($family:ident($state:ident) = $prefix:literal,)+ }) => {
        /// What an event reports.
        #[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
        #[serde(from = "String")]
        pub enum EventKind {
            $($variant,)+
            $($family($state),)+
            /// A word of another version, which is stored and shown unchanged.
            Unknown(String),
        }

        impl From<String> for EventKind {
            fn from(word: String) -> Self {
                match word.as_str() {
                    $($word => Self::$variant,)+
                    $(_ if let Some(rest) = word.strip_prefix($prefix).and_then($state::parse) => Self::$family(rest),)+
                    _ => Self::Unknown(word),
                }
            }
        }

        impl fmt::Display for EventKind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Self::$variant => f.write_str($word),)+
                    $(Self::$family(state) => write!(f, "{}{state}", $prefix),)+
                    Self::Unknown(word) => f.write_str(word),
                }
            }
        }
    };
}

event_kinds! {
    words {
        // Projects and services.
        ProjectApplied = "project-applied", ProjectDeleting = "project-deleting", ProjectRemoved = "project-removed",
        ServiceAdopted = "service-adopted", ServiceRemoving = "service-removing", ServiceStarted = "service-started",
        ServiceStopped = "service-stopped", DependencyMet = "gate-opened", PortProblem = "port-problem",
        FailoverChanged = "failover-changed", ErrorsBegan = "errors-began", ErrorsEnded = "errors-ended",
        // Scaling.
        ServiceScaled = "service-scaled", ServiceSleeping = "service-sleeping", ServiceWoken = "service-woken",
        ScaleLimited = "scale-limited", ScaleMetricUnreadable = "scale-metric-unreadable",
        // Tasks.
        TaskCreated = "task-created", TaskStarting = "task-starting", TaskRunning = "task-running",
        TaskHealthy = "task-healthy", TaskUnhealthy = "task-unhealthy", TaskRestarted = "task-restarted",
        TaskWarned = "task-warned", TaskOutOfMemory = "task-out-of-memory", TaskExited = "task-exited",
        TaskFailed = "task-failed", TaskStopping = "task-stopping", TaskStopped = "task-stopped",
        TaskKilled = "task-killed", TaskFenced = "task-fenced", MoveCancelled = "move-cancelled",
        // Rollouts.
        SlotFailed = "slot-failed", SlotHeld = "slot-held", RolloutPaused = "rollout-paused",
        RolloutResumed = "rollout-resumed", RolloutFailed = "rollout-failed", RolloutDone = "rollout-done",
        RollingBack = "rolling-back", RolledBack = "rolled-back", CanaryStep = "canary-step",
        CanaryPassed = "canary-passed", CanaryPromoted = "canary-promoted", CanaryRejected = "canary-rejected",
        ImageUpdated = "image-updated", ImageUpdateFailed = "image-update-failed", ImageRejected = "image-rejected",
        // Jobs, Git sources and previews.
        JobStarted = "job-started", JobOverdue = "job-overdue", JobClockChanged = "job-clock-changed",
        SourceUnreachable = "source-unreachable", PreviewOpened = "preview-opened", PreviewSeeded = "preview-seeded",
        PreviewSeedFailed = "preview-seed-failed", PreviewResetting = "preview-resetting",
        PreviewRemoving = "preview-removing", PreviewRemoved = "preview-removed",
        // Volumes.
        VolumeAbandoned = "volume-abandoned", VolumeAccess = "volume-access", VolumeChosen = "volume-chosen",
        VolumeForeignWriter = "volume-foreign-writer", VolumeForgotten = "volume-forgotten", VolumeKept = "volume-kept",
        VolumeLost = "volume-lost", VolumeMissing = "volume-missing", VolumeMoved = "volume-moved",
        VolumePromoted = "volume-promoted", VolumeRemoved = "volume-removed", VolumeRestored = "volume-restored",
        VolumeReused = "volume-reused", VolumeSetAside = "volume-set-aside", VolumeUnlocked = "volume-unlocked",
        VolumeReverted = "volume-reverted", VolumePurged = "volume-purged",
        // Nodes.
        NodeReverted = "node-reverted",
        NodeRegistered = "node-registered", NodeAdopted = "node-adopted", NodeLabelled = "node-labelled",
        NodeUp = "node-up", NodeDown = "node-down", NodeDraining = "node-draining", NodeActivated = "node-activated",
        NodeShuttingDown = "node-shutting-down", NodeRemoved = "node-removed", BrakeOn = "brake-on",
        BrakeOff = "brake-off", OrphanDecided = "stranger-judged", EngineProblem = "engine-problem",
        EngineUsable = "engine-usable", DiskFilling = "disk-filling", DiskProblem = "disk-problem",
        DiskUsable = "disk-usable", NetworkProblem = "network-problem", NetworkRepaired = "network-repaired",
        NetworkUsable = "network-usable", CertificateProblem = "certificate-problem",
        CertificateRenewed = "certificate-renewed", NodeCloned = "node-cloned",
        NodeMachineChanged = "node-machine-changed",
        // The gateway.
        GatewayProblem = "gateway-problem", CertificateIssued = "certificate-issued",
        CertificateFailed = "certificate-failed", ZoneDelegation = "zone-delegation",
        // Servers and identities.
        ServerJoined = "server-joined", ServerPromoted = "server-promoted", ServerRemoved = "server-removed",
        ServerCloned = "server-cloned", ServerReverted = "server-reverted",
        LeaderElected = "leader-elected", StateMismatch = "state-mismatch", ClusterRestored = "cluster-restored",
        KeyRotationBegun = "key-rotation-begun", KeyRotated = "key-rotated", Enrolled = "enrolled", Revoked = "revoked",
        // Clocks.
        ClockJumped = "clock-jumped", ClockGap = "clock-gap", ClockTrusted = "clock-trusted",
        ClockDiffers = "clock-differs", ClockAgrees = "clock-agrees",
        // Alerts and exports.
        AlertFired = "alert-fired", AlertResolved = "alert-resolved", AlertUndelivered = "alert-undelivered",
        AlertsDropped = "alerts-dropped", ExportTested = "export-tested",
    }
    // The word of a state follows, as in `job-failed`.
    prefixes {
        Service(ServiceChange) = "service-", Job(RunState) = "job-", Source(AttemptState) = "source-",
        Standby(CopyEvent) = "standby-", Backup(CopyEvent) = "backup-", RestoreTest(CopyEvent) = "restore-test-",
    }
}

impl Serialize for EventKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.to_string())
    }
}
