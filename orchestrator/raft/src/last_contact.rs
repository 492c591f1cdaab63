//! Tracks when this server last heard from a leader (or granted a vote), and when each peer last responded.
//!
//! Updated by `peer_receiver` and `network`, read by `pre_vote` and `members`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::sync::Mutex;
use tokio::time::Instant;

/// When this server last heard from a leader or granted a vote. Clones share the value.
#[derive(Debug, Clone)]
pub(super) struct LastContact(Arc<Mutex<Instant>>);

// === impl LastContact ===

impl LastContact {
    pub(super) fn now() -> LastContact {
        LastContact(Arc::new(Mutex::new(Instant::now())))
    }

    /// Resets the election timer.
    pub(super) fn touch(&self) {
        *self.0.lock() = Instant::now();
    }

    /// Lets the election timer run out so much sooner.
    pub(super) fn backdate(&self, by: Duration) {
        let mut last = self.0.lock();
        *last = last.checked_sub(by).unwrap_or(*last);
    }

    /// Time since the last contact.
    pub(super) fn silence(&self) -> Duration {
        self.0.lock().elapsed()
    }
}

/// When each other server answered last.
#[derive(Debug, Clone)]
pub(super) struct Answers {
    since: Instant,
    last: Arc<Mutex<BTreeMap<u64, Instant>>>,
}

// === impl Answers ===

impl Answers {
    pub(super) fn none() -> Answers {
        Answers { since: Instant::now(), last: Arc::default() }
    }

    /// Records a response from server `id`.
    pub(super) fn touch(&self, id: u64) {
        self.last.lock().insert(id, Instant::now());
    }

    /// Time since server `id` last responded, or since startup if it never has.
    pub(super) fn silence(&self, id: u64) -> Duration {
        self.last.lock().get(&id).unwrap_or(&self.since).elapsed()
    }
}
