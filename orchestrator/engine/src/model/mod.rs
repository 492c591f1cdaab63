//! The object types in State. Plain data: `apply` changes them and `explain` describes them.

pub mod alert;
mod artifact;
pub mod audit;
pub mod blob;
pub mod console;
pub mod copies;
pub mod data;
pub mod event;
pub mod export;
pub mod gateway;
pub mod identity;
pub mod incident;
pub mod issuer;
pub mod job;
mod lifecycle;
pub mod network;
pub mod node;
pub mod preview;
pub mod project;
mod project_settings;
mod queue;
mod recovery;
pub mod rollout;
mod scaling;
pub mod sealing;
pub mod server;
pub mod service;
pub mod settings;
pub mod source;
pub mod task;
pub mod usage;
pub mod volume;

pub use alert::{Alert, AlertChange, AlertChannel, AlertStep, Alerts, Notification, TrackedAlert};
pub use artifact::{Artifact, ArtifactChange, ArtifactKey};
pub use audit::{Asker, AuditNote, AuditOutcome, AuditRecord};
pub(crate) use blob::as_bytes;
pub use blob::{Blob, Content};
pub use data::{Need, Tie};
pub use event::Event;
pub(crate) use event::EventSubject;
pub use identity::{Authority, ConsoleUser, Grant, Identity, Token};
pub use incident::{ErrorStep, FailedRequests, Incident};
pub use lifecycle::{Lifecycle, LifecycleAction, RunOptions};
pub use network::Ranges;
pub use node::{Brake, Node, Reachability};
pub use project::{Deletion, Origin, Project, Release};
pub use project_settings::{
    ProjectSettings, Quota, SettingsChange, StoredLogin, StoredSecret, UnconfirmedVariables, VariablesChange,
    fingerprint_of,
};
pub use proto_model::event::EventKind;
pub(crate) use proto_model::spec::is_default;
pub use queue::Queue;
pub use recovery::{FoundGateway, FoundNode, FoundTask, Loss, Recovery, RecoveryStep};
pub use rollout::{Back, Earlier, Rollout, RolloutState, SlotFailure};
pub use scaling::{Canary, CanaryPhase, CanaryStep, LoadStep, ScaleLimit, Scaling};
pub use sealing::{KeyRotation, RotationPhase, SealedPart, Sealing};
pub use server::{Server, ServerInfo};
pub use service::{Service, StopFirst};
pub use settings::ClusterSettings;
pub use task::{Setback, Task};
pub use usage::Usage;
pub use volume::{Grantee, Volume, VolumeGrants, VolumeKey};
