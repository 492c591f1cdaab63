//! Wraps `Guard` with a clock, counters and a mutex; shared by the accept loop, handshakes and connections.
//!
//! Carries out the guard's evictions by dropping the connection's `End` outside the lock.

use std::net::IpAddr;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use proto::sync::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::guard::{Admitted, Due, Evicted, Guard, Limit, Open, Ticket};
use super::limits::Limits;
use super::meter::{Counts, SummaryThrottle};

/// Held by the guard. Sending on it or dropping it closes the connection.
pub(super) type End = oneshot::Sender<()>;
/// Held by the connection; resolves when it must close.
pub(super) type CloseSignal = oneshot::Receiver<()>;

/// All connections of one listener.
#[derive(Debug)]
pub(super) struct ConnectionTable {
    begun: Instant,
    limits: Limits,
    state: Mutex<TableState>,
    /// Wakes the accept loop when a new deadline may be the earliest.
    pub(super) changed: Notify,
}

/// Read-only access to a listener's counters.
#[derive(Debug, Clone)]
pub struct ListenerMeter(Arc<ConnectionTable>);

#[derive(Debug)]
struct TableState {
    guard: Guard<End>,
    counts: Counts,
    words: SummaryThrottle,
}

// === impl ConnectionTable ===

impl ConnectionTable {
    pub(super) fn new(limits: Limits) -> ConnectionTable {
        let state =
            TableState { guard: Guard::new(limits), counts: Counts::default(), words: SummaryThrottle::default() };
        ConnectionTable { begun: Instant::now(), limits, state: Mutex::new(state), changed: Notify::new() }
    }

    pub(super) fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Registers a newly accepted socket. Returns `None` if a limit forbids its handshake.
    pub(super) fn arrive(&self, address: IpAddr) -> Option<(Ticket, CloseSignal)> {
        let (end, ended) = oneshot::channel();
        let now = self.now();
        let mut state = self.lock();
        state.counts.accepted += 1;
        let arrived = state.guard.arrive(address.into(), end, now);
        let (ticket, evicted) = match arrived {
            Ok((ticket, evicted)) => (Some(ticket), evicted),
            Err(limit) => {
                state.refused(limit);
                (None, None)
            }
        };
        if let Some(evicted) = &evicted {
            state.refused(evicted.limit);
        }
        self.unlock(state);
        drop(evicted);
        ticket.map(|ticket| (ticket, ended))
    }

    /// Registers a completed handshake. Returns false if the connection must be closed.
    pub(super) fn finish_handshake(&self, ticket: Ticket, is_known: bool) -> bool {
        let now = self.now();
        let mut state = self.lock();
        let admitted = state.guard.finish_handshake(ticket, is_known, now);
        match &admitted {
            Admitted::Stays(evicted) => {
                state.counts.known += u64::from(is_known);
                state.counts.unauthenticated += u64::from(!is_known);
                if let Some(Evicted { limit, .. }) = evicted {
                    state.refused(*limit);
                }
            }
            Admitted::Refused(limit) => state.refused(*limit),
            Admitted::Gone => {}
        }
        self.unlock(state);
        if !is_known {
            self.changed.notify_one();
        }
        matches!(admitted, Admitted::Stays(_))
    }

    /// Resets an anonymous connection's idle timer.
    pub(super) fn heard(&self, ticket: Ticket) {
        let now = self.now();
        self.lock().guard.heard(ticket, now);
    }

    pub(super) fn leave(&self, ticket: Ticket) {
        let end = self.lock().guard.leave(ticket);
        drop(end);
    }

    /// Counts a failed handshake.
    pub(super) fn failed(&self) {
        let mut state = self.lock();
        state.counts.handshakes_failed += 1;
        self.unlock(state);
    }

    /// Counts a failed `accept`.
    pub(super) fn not_accepted(&self) {
        self.lock().counts.accept_errors += 1;
    }

    /// Closes connections whose handshake or idle timeout has expired.
    pub(super) fn end_due(&self) {
        let now = self.now();
        let mut state = self.lock();
        let mut ended = Vec::new();
        while let Some((end, due)) = state.guard.due(now) {
            match due {
                Due::Handshake => state.counts.handshakes_late += 1,
                Due::Idle => state.counts.idle_closed += 1,
            }
            ended.push(end);
        }
        self.unlock(state);
        drop(ended);
    }

    /// When the next handshake or idle timeout expires.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.lock().guard.next_deadline().map(|at| self.begun + at)
    }

    /// Closes up to `count` connections: pending handshakes first, then anonymous ones.
    pub(super) fn shed(&self, count: usize) {
        let mut state = self.lock();
        let shed: Vec<End> = std::iter::from_fn(|| state.guard.shed()).take(count).collect();
        state.counts.shed += shed.len() as u64;
        drop(state);
    }

    pub(super) fn end_handshakes(&self) {
        let ended = self.lock().guard.end_handshakes();
        drop(ended);
    }

    pub(super) fn counts(&self) -> (Counts, Open) {
        let state = self.lock();
        (state.counts.clone(), state.guard.open())
    }

    fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    fn lock(&self) -> MutexGuard<'_, TableState> {
        self.state.lock()
    }

    /// Releases the lock, then logs the rate-limited summary of rejected connections if one is due.
    fn unlock(&self, mut state: MutexGuard<'_, TableState>) {
        let TableState { counts, words, .. } = &mut *state;
        let said = words.due(counts, self.now());
        drop(state);
        if let Some(said) = said {
            tracing::warn!("some clients could not connect; act only if your agents or users are affected ({said})");
        }
    }
}

// === impl Meter ===

impl ListenerMeter {
    pub(super) fn new(table: Arc<ConnectionTable>) -> ListenerMeter {
        ListenerMeter(table)
    }

    #[must_use]
    pub fn counts(&self) -> Counts {
        self.0.counts().0
    }

    #[must_use]
    pub fn open(&self) -> Open {
        self.0.counts().1
    }
}

// === impl TableState ===

impl TableState {
    fn refused(&mut self, limit: Limit) {
        *self.counts.refused.entry(limit).or_default() += 1;
    }
}
