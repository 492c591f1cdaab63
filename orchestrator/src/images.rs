//! Pins a service's image once its first task runs, by recording in the release which image the node used.
//!
//! Covers services whose image could not be resolved at apply time, or that older versions created. `engine::shipping::images`
//! selects the tasks to ask about. Active only on the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::id::ServiceKey;
use proto::v1;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::engine::shipping::images;
use crate::engine::{Command, Outcome};
use crate::raft::{Applied, RaftHandle};
use crate::switchboard::Switchboard;

/// Minimum interval between scans of State.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Delay before retrying a service whose image could not be pinned.
const AGAIN_AFTER: Duration = Duration::from_secs(60);
/// The same if its node could not be asked. An agent that was just upgraded must be asked before the next apply,
/// which would take the image for a new one and replace the containers.
const UNANSWERED_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Pins images until this server stops.
pub async fn run(raft: RaftHandle, switchboard: Switchboard, stop: CancellationToken) {
    let mut states = raft.state();
    let mut later: BTreeMap<ServiceKey, Instant> = BTreeMap::new();
    loop {
        let leads = raft.leadership().borrow().leading().is_some();
        let open = if leads { images::unsettled(&states.borrow_and_update().clone()) } else { Vec::new() };
        later.retain(|_, at| *at > Instant::now());
        for (service, task, node) in
            open.into_iter().filter(|(service, ..)| !later.contains_key(service)).collect::<Vec<_>>()
        {
            let image = states.borrow().service(&service).map(|s| s.spec.container.image.clone()).unwrap_or_default();
            let question = v1::ImageQuestion { image, task: Some(task.0), ..v1::ImageQuestion::default() };
            let answer = switchboard.ask_images(node, vec![question]).await.and_then(|mut answers| answers.pop());
            let delay = if answer.is_some() { AGAIN_AFTER } else { UNANSWERED_AGAIN_AFTER };
            let seen = answer.filter(|answer| !answer.id.is_empty());
            let settled = match seen {
                Some(answer) => {
                    let command = Command::SettleImage { task, id: answer.id, digest: answer.digest };
                    matches!(raft.propose(None, command).await, Ok(Applied { outcome: Outcome::Done { .. }, .. }))
                }
                None => false,
            };
            if !settled {
                later.insert(service, Instant::now() + delay);
            }
        }
        let retry = later.values().min().copied().unwrap_or_else(|| Instant::now() + AGAIN_AFTER);
        tokio::select! {
            () = stop.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
            () = tokio::time::sleep_until(retry) => {}
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
