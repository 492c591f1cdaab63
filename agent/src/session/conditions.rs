//! Combines the states of the worker, the port forwarder and the DNS server into the node's conditions.

use proto::node::{ForwardStatus, NodeConditions};
use tokio::sync::watch;

use crate::worker::View;

/// Republishes `conditions` whenever an input changes, until an input channel closes.
pub(crate) async fn keep(
    mut view: watch::Receiver<View>,
    mut forwards: watch::Receiver<Vec<ForwardStatus>>,
    [mut names_problem, mut firewall_problem]: [watch::Receiver<String>; 2],
    conditions: watch::Sender<NodeConditions>,
) {
    loop {
        let mut now = view.borrow_and_update().conditions.clone();
        now.forwards.clone_from(&forwards.borrow_and_update());
        let problem = names_problem.borrow_and_update().clone();
        if now.engine_problem.is_empty() {
            now.engine_problem = problem;
        }
        now.names_problem.clone_from(&firewall_problem.borrow_and_update());
        conditions.send_if_modified(|before| {
            let changed = *before != now;
            *before = now;
            changed
        });
        let more = tokio::select! {
            changed = view.changed() => changed,
            changed = forwards.changed() => changed,
            changed = names_problem.changed() => changed,
            changed = firewall_problem.changed() => changed,
        };
        if more.is_err() {
            return;
        }
    }
}
