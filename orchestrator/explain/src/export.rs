//! How an export fares, summed over its senders. `ctl export list`, the metrics and the alerts all ask here.

use proto_model::export::Signal;
use proto_model::node::{FEATURE_EXPORT, FEATURE_MULTILINE};
use proto_model::revision::Wall;
use std::collections::BTreeMap;

use orchestrator_engine::model::export::StoredExport;
use orchestrator_engine::state::State;

/// How many senders are named for one cause.
const SENDERS_NAMED: usize = 4;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct ExportHealth {
    /// A line for each cause.
    pub problems: Vec<String>,
    pub lost_records: u64,
    pub gaps: u64,
    pub last_loss: Option<(Wall, String)>,
}

pub fn health(state: &State, name: &str, export: &StoredExport) -> ExportHealth {
    let (mut health, mut causes) = (ExportHealth::default(), BTreeMap::<&str, Vec<&str>>::new());
    let nodes = || state.nodes().filter(|_| export.settings.signals.iter().any(|signal| *signal != Signal::Events));
    for node in nodes().filter(|node| node.is_up() && !node.info.features.contains(FEATURE_EXPORT)) {
        causes.entry("the agent is too old to export data; upgrade the agent").or_default().push(&node.info.hostname);
    }
    for node in
        nodes().filter(|n| export.settings.multiline && n.is_up() && !n.info.features.contains(FEATURE_MULTILINE))
    {
        causes.entry("the agent ignores --multiline; upgrade the agent").or_default().push(&node.info.hostname);
    }
    let reports =
        state.nodes().filter_map(|n| Some((n.info.hostname.as_str(), n.is_up(), n.conditions.exports.get(name)?)));
    let reports = reports.chain([("the leader", true, &export.events.status)]);
    for (sender, is_up, status) in reports.filter(|(.., status)| status.since == export.settings.since) {
        // What a node said before it went down is no present cause.
        if is_up && !status.problem.is_empty() {
            causes.entry(&status.problem).or_default().push(sender);
        }
        health.lost_records = health.lost_records.saturating_add(status.lost_records);
        health.gaps = health.gaps.saturating_add(status.gaps);
        if !status.last_loss.is_empty() {
            let loss = (status.last_loss_at, format!("on {sender}, {}", status.last_loss));
            health.last_loss = health.last_loss.max(Some(loss));
        }
    }
    for (cause, mut senders) in causes {
        senders.sort_unstable();
        health.problems.push(format!("{}: {cause}", orchestrator_engine::words::first_few(senders, SENDERS_NAMED)));
    }
    health
}
