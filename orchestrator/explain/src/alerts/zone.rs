//! The condition of the delegated DNS zone: its parent names a server that is not the cluster's.

use proto_model::states::AlertKind::ForeignNameServer;
use proto_model::states::Severity::Critical;

use super::{Condition, Conditions, PATIENT_MS, Words};
use crate::zone::foreign_name_server;
use orchestrator_engine::state::State;

pub(super) fn find(state: &State, found: &mut Conditions) {
    let Some((zone, finding)) = state.gateway().settings.zone.as_ref().zip(foreign_name_server(state)) else { return };
    let words = Words {
        summary: format!("{zone} has a name server outside the cluster"),
        cause: finding.message,
        next: finding.remedy,
        command: "ctl doctor".to_owned(),
    };
    found.insert(
        "zone".to_owned(),
        Condition::new((ForeignNameServer, Critical, PATIENT_MS), zone.clone(), None, words),
    );
}
