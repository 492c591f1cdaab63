//! Typed access to the states that messages carry as text. Decide by the method; print the field, which keeps unknown words.

use crate::event::EventKind;
use crate::{states, v1};

macro_rules! accessors {
    ($($message:ident.$field:ident: $state:ident,)+) => {$(
        impl v1::$message {
            pub fn $field(&self) -> Option<states::$state> {
                states::$state::parse(&self.$field)
            }
        }
    )+};
}

accessors! {
    Project.state: ServiceState,
    Service.state: ServiceState,
    Task.state: TaskState,
    JobRun.state: RunState,
    Node.state: NodeState,
    Rollout.state: RolloutStatus,
    RolloutSlot.state: SlotState,
    Server.state: ServerState,
    RouteStatus.state: RouteState,
    Publication.state: RouteState,
    CertificateStatus.issuer: CertificateIssuer,
    PreviewSummary.state: PreviewState,
    Volume.state: VolumeState,
    Server.role: ServerRole,
    CreateTokenRequest.kind: TokenKind,
    EnrolRequest.kind: TokenKind,
    Token.kind: TokenKind,
    Identity.kind: TokenKind,
    AuditLoss.kind: AuditCategory,
    RotateSealingKeyResponse.phase: RotationState,
    ServiceChange.change: ServiceChange,
}

impl v1::Event {
    pub fn kind(&self) -> EventKind {
        self.kind.clone().into()
    }
}

impl v1::Service {
    /// Whether its tasks are in the desired state, even if its requests fail or it has just crashed.
    pub fn runs(&self) -> bool {
        self.only_requests_fail || !self.degraded_by.is_empty() || self.state() == Some(states::ServiceState::Running)
    }
}

impl v1::Task {
    /// False once it was told to stop.
    pub fn is_wanted(&self) -> bool {
        self.desired != "stop"
    }
}
