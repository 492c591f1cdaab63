//! Protobuf conversions for exports.

use std::collections::BTreeSet;

use super::{ConvertError, enumerated_set, list_from, numbers};
use crate::export::{AwsSigning, Export, ExportStatus, Signal};
use crate::id::ServiceKey;
use crate::revision::Wall;
use crate::v1;

enumeration!(Signal { Logs, Events, Metrics, Traces });
mirror!(Export {
    receiver: digest,
    signals: via(numbers, enumerated_set),
    project: text_if,
    excluded: via(services_to, services_from),
    sample_ppm: same,
    multiline: same,
    widened: via(wall_to, wall_from),
    since: via(wall_to, wall_from),
});
mirror!(ExportStatus {
    since: via(wall_to, wall_from),
    problem: same,
    lost_records: same,
    gaps: same,
    last_loss: same,
    last_loss_at: via(wall_to, wall_from),
});
mirror!(AwsSigning { region: same, service: same, access_key_id: same, secret_access_key: same, session_token: same });

fn services_to(services: &BTreeSet<ServiceKey>) -> Vec<v1::ServiceKey> {
    services.iter().map(Into::into).collect()
}

fn services_from(field: &str, wire: Vec<v1::ServiceKey>) -> Result<BTreeSet<ServiceKey>, ConvertError> {
    list_from(field, wire).map(BTreeSet::from_iter)
}

fn wall_to(wall: &Wall) -> u64 {
    wall.0
}

fn wall_from(_field: &str, unix_ms: u64) -> Result<Wall, ConvertError> {
    Ok(Wall(unix_ms))
}
