//! The condition of the gateway's certificates from ACME. They usually fail for one reason, so a project has one alert.

use proto_model::command;
use proto_model::id::ProjectName;
use proto_model::revision::Wall;
use proto_model::route::wildcard_of;
use proto_model::states::AlertKind::Certificate;
use proto_model::states::Severity::{Critical, Warning};
use std::collections::{BTreeMap, BTreeSet};

use super::{Condition, Conditions, Words};
use orchestrator_engine::networking::certificates::wanted;
use orchestrator_engine::networking::routes::routes;
use orchestrator_engine::state::State;

const DAY_MS: u64 = 86_400_000;
const WARN_WITHIN_MS: u64 = 14 * DAY_MS;
const CRITICAL_WITHIN_MS: u64 = 3 * DAY_MS;
/// Three more orders are tried in this time.
const DELAY_MS: u64 = 900_000;

pub(super) fn find(state: &State, now: Wall, found: &mut Conditions) {
    let all = &state.gateway().certificates;
    if all.values().all(|certificate| certificate.failure.is_none()) {
        return;
    }
    let mut projects: BTreeMap<String, BTreeSet<&ProjectName>> = BTreeMap::new();
    for (key, route) in routes(state) {
        route
            .certificate_names()
            .into_iter()
            .for_each(|name| _ = projects.entry(name).or_default().insert(&key.project));
    }
    // The zone's wildcard belongs to no project. It matters once a host has no other certificate.
    let shared = state.gateway().zone_wildcard().filter(|wildcard| {
        projects.keys().any(|name| !all.contains_key(name) && wildcard_of(name).as_ref() == Some(wildcard))
    });
    for name in wanted(state) {
        let Some((certificate, failure)) = all.get(&name).and_then(|c| Some((c, c.failure.as_ref()?))) else {
            continue;
        };
        let left_ms = certificate.expires_at.0.saturating_sub(now.0);
        let (severity, summary) = match certificate.directory {
            None => (Critical, format!("{name} has no certificate that browsers trust")),
            Some(_) if left_ms > WARN_WITHIN_MS => continue,
            Some(_) => (
                if left_ms > CRITICAL_WITHIN_MS { Warning } else { Critical },
                format!(
                    "the certificate for {name} expires within {}d, and has not been renewed",
                    left_ms.div_ceil(DAY_MS)
                ),
            ),
        };
        let words = Words {
            summary,
            cause: format!("the certificate order failed: {}", failure.message),
            next: "the certificate is requested again later; to retry now, run `ctl gateway retry`".to_owned(),
            command: "ctl get routes".to_owned(),
        };
        if shared.as_ref() == Some(&name) {
            found.insert(
                "certificates".to_owned(),
                Condition::new((Certificate, severity, DELAY_MS), name, None, words),
            );
            continue;
        }
        let Some(project) = projects.get(&name).and_then(|projects| projects.first()) else { continue };
        let words = Words { command: command!("ctl get routes -p {}", project).into(), ..words };
        let condition = Condition::new((Certificate, severity, DELAY_MS), name, Some(project), words);
        let first = found.entry(format!("certificates/{project}"));
        first.and_modify(|first| first.absorb(project, &condition)).or_insert(condition);
    }
}
