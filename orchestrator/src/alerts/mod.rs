//! Sends alerts while this server leads. `explain/alerts` says what is wrong, and when to tell.
//!
//! # Flow
//! The leader evaluates the conditions at most once a second, and proposes the steps. Applying them fills the queue of
//! each channel in State. `delivery` has one task for each channel, which empties that queue.
//!
//! # Guarantees
//! Delivery is at least once, and in order. A channel that is slow or down delays no other, and nothing else.
//! Without a channel, nothing is evaluated or written.

mod attempts;
mod delivery;
mod email;
mod formats;
mod receiver;
#[cfg(test)]
mod refusal_tests;
#[cfg(test)]
mod tests;
mod text;
mod undelivered;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::id::BlobDigest;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::engine::model::AlertChange;
use crate::engine::{Command, State};
use crate::explain::alerts::{Moment, conditions, steps};
use crate::leading;
use crate::membership::{self, ANSWERED_WITHIN};
use crate::pki::sealer::Sealer;
use crate::raft::{Clock, RaftHandle};
pub use receiver::Receiver;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// While State does not change and nothing is wrong, only the date can make a difference.
const IDLE_EVALUATION_EVERY: Duration = Duration::from_secs(60);
/// In a large cluster, evaluating takes at most this share of the time.
const PAUSE_PER_WORK: u32 = 20;

#[derive(Debug, Clone)]
pub struct Alerting {
    pub raft: RaftHandle,
    pub sealer: Arc<Sealer>,
    pub clock: Arc<dyn Clock>,
}

impl Alerting {
    pub async fn run(self, stop: CancellationToken) {
        leading::in_each_term(&self.raft, stop, || self.lead()).await;
    }

    pub fn moment(&self, state: &State) -> Moment {
        let leads = self.raft.leadership().borrow().leading().is_some();
        let members = if leads { membership::view(&self.raft, state).members } else { Vec::new() };
        Moment {
            now: self.raft.now().unwrap_or(state.clock()),
            wall: self.clock.wall(),
            silent_servers: members.iter().filter(|member| member.silent.is_some()).map(|member| member.id).collect(),
        }
    }

    async fn lead(&self) {
        let (mut states, began) = (self.raft.state(), Instant::now());
        let mut senders: BTreeMap<(String, BlobDigest), AbortOnDropHandle<()>> = BTreeMap::new();
        let mut evaluated = None;
        loop {
            let state = states.borrow_and_update().clone();
            let mut before = std::mem::take(&mut senders);
            for (name, channel) in &state.alerts().channels {
                let start = || AbortOnDropHandle::new(tokio::spawn(self.clone().deliver(name.clone())));
                let key = (name.clone(), channel.url.clone());
                senders.insert(key.clone(), before.remove(&key).unwrap_or_else(start));
            }
            drop(before);
            if senders.is_empty() {
                if states.changed().await.is_err() {
                    return;
                }
                continue;
            }
            let (moment, at) = (self.moment(&state), Instant::now());
            let is_quiet = state.alerts().tracked.is_empty() && moment.silent_servers.is_empty();
            let is_known = evaluated.is_some_and(|(revision, at): (_, Instant)| {
                revision == state.revision() && at.elapsed() < IDLE_EVALUATION_EVERY
            });
            let mut pause = LOOK_EVERY;
            // A new leader cannot tell yet which servers are silent.
            if !(is_quiet && is_known) && began.elapsed() > ANSWERED_WITHIN {
                evaluated = Some((state.revision(), at));
                let due = tokio::task::spawn_blocking(move || steps(&state, &conditions(&state, &moment), &moment));
                let due = due.await.unwrap_or_default();
                pause = pause.max(at.elapsed() * PAUSE_PER_WORK);
                if !due.is_empty() && !self.record(AlertChange::Track(due)).await {
                    evaluated = None;
                }
            }
            sleep(pause).await;
        }
    }

    /// Returns whether it was committed. State shows it by then.
    async fn record(&self, change: AlertChange) -> bool {
        leading::commit(&self.raft, Command::ChangeAlerts { change }).await.is_ok()
    }
}
