//! Checks `on_lost` and `lost_after`.

use proto_model::id::ServiceName;
use proto_model::limits::{FENCE_LEASE_MIN_MS, LEASE_MS, LOST_AFTER_MAX_MS};
use proto_model::spec::{Failover, OnLost, ProjectSpec, ServiceMode, ServiceSpec};

use super::problem;
use crate::model::service::volumes_used;
use crate::outcome::FieldProblem;
use crate::words::span;

pub(super) fn admit(spec: &ProjectSpec, name: &ServiceName, service: &ServiceSpec) -> Option<FieldProblem> {
    let failover = Some(service.failover).filter(|failover| *failover != Failover::default())?;
    let at = format!("services.{name}.x-wherry");
    if service.mode == ServiceMode::Global {
        return Some(problem(&at, "the tasks of a global service never move", "remove `on_lost` and `lost_after`"));
    }
    if failover.on_lost == Some(OnLost::Wait) && failover.lost_after_ms.is_some() {
        return Some(problem(
            &at,
            "`lost_after` cannot be combined with `on_lost: wait`, which waits without a time limit",
            "remove either `lost_after` or `on_lost`",
        ));
    }
    let own = volumes_used(service, &spec.volumes);
    for (other, its) in spec.services.iter().filter(|(_, its)| failover.leaves_volumes() && its.failover != failover) {
        if let Some((volume, _)) = volumes_used(its, &own).iter().find(|(_, volume)| !volume.external) {
            let message = format!(
                "if the node is lost, this service would move without volume `{volume}`, while `{other}` waits for \
                 that volume"
            );
            return Some(problem(&at, &message, "give both services the same `on_lost` and `lost_after`"));
        }
    }
    let least_ms = if failover.lease_ms().is_some() { FENCE_LEASE_MIN_MS } else { LEASE_MS };
    lost_after(&format!("{at}.lost_after"), failover.lost_after_ms?, least_ms)
}

pub(crate) fn lost_after(field: &str, ms: u64, least_ms: u64) -> Option<FieldProblem> {
    let hint = format!("use a duration from {} to {}h", span(least_ms), LOST_AFTER_MAX_MS / 3_600_000);
    (!(least_ms..=LOST_AFTER_MAX_MS).contains(&ms))
        .then(|| problem(field, &format!("{} is out of range", span(ms)), &hint))
}
