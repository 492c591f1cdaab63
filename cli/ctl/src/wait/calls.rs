//! Adds the calls that fail to the outcome of a wait. Nodes report them a moment after the task that made them exits.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::v1;

use super::WaitOutcome;
use crate::client::Client;
use crate::notice::NoticeKind;
use crate::output::Terminal;

const ASK_EVERY: Duration = Duration::from_millis(400);
const ASKS_MAX: usize = 5;

pub(super) async fn add(
    terminal: &mut Terminal,
    client: &Client,
    project: &str,
    latest: &v1::Snapshot,
    ended: &mut WaitOutcome,
) {
    let troubles = match ended {
        WaitOutcome::Failed(troubles) => &mut troubles[..],
        WaitOutcome::RolledBack(rollback) => std::slice::from_mut(&mut rollback.trouble),
        WaitOutcome::TimedOut(_) => &mut [],
        _ => return,
    };
    let mut calls = failing(latest);
    for _ in 0..if !troubles.is_empty() && may_come(latest) { ASKS_MAX } else { 0 } {
        tokio::time::sleep(ASK_EVERY).await;
        let Ok(snapshot) = client.snapshot(project, 0).await else { break };
        // The callee's node adds where it listens.
        if std::mem::replace(&mut calls, failing(&snapshot)) == calls && !calls.is_empty() {
            break;
        }
    }
    for trouble in troubles.iter_mut().filter(|trouble| !trouble.is_of_outage) {
        let service = trouble.subject.rsplit_once('.').filter(|(_, slot)| slot.parse::<u32>().is_ok());
        if let Some(call) = calls.remove(service.map_or(trouble.subject.as_str(), |(service, _)| service)) {
            trouble.reason = format!("{}; {call}", trouble.reason);
        }
    }
    // The call of another service may be that of an update that was rolled back long ago.
    let undone = latest.services.iter().filter(|one| one.rollout.as_ref().is_some_and(|it| it.failed_release > 0));
    undone.filter_map(|one| one.key.as_ref()).for_each(|key| drop(calls.remove(&crate::name::full(key))));
    if troubles.iter().all(|trouble| !trouble.is_of_outage) {
        terminal
            .notices(NoticeKind::NetworkProblem, calls.into_iter().map(|(service, call)| format!("{service}: {call}")));
    }
}

fn failing(snapshot: &v1::Snapshot) -> BTreeMap<String, String> {
    let services = snapshot.services.iter().filter(|service| !service.failing_call.is_empty());
    services.filter_map(|one| Some((crate::name::full(one.key.as_ref()?), one.failing_call.clone()))).collect()
}

fn may_come(snapshot: &v1::Snapshot) -> bool {
    let mut nodes = snapshot.nodes.iter().filter_map(|node| node.info.as_ref());
    nodes.any(|info| info.features.iter().any(|feature| feature == proto::node::FEATURE_CALLS))
}
