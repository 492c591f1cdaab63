//! A listener's counters, and a summary of rejected connections that is logged at most every ten seconds.
//!
//! Pure. Updated by `connection_table`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::guard::Limit;

/// Least time between two lines about connections that were turned away: a flood must not fill the log.
const SAID_EVERY: Duration = Duration::from_secs(10);

/// Totals since the listener began.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counts {
    /// Successful `accept` calls.
    pub accepted: u64,
    /// Handshakes completed with a certificate.
    pub known: u64,
    /// Handshakes completed without a certificate.
    pub unauthenticated: u64,
    /// Connections closed because of a limit: the new one, or an older one that made room for it.
    pub refused: BTreeMap<Limit, u64>,
    /// Handshakes that ended by an error of the peer, of its certificate, or by a reset.
    pub handshakes_failed: u64,
    /// Handshakes not done at their deadline.
    pub handshakes_late: u64,
    /// Connections without a certificate that were closed by the idle timeout.
    pub idle_closed: u64,
    /// Connections closed because the process was out of descriptors.
    pub shed: u64,
    /// Failed `accept` calls.
    pub accept_errors: u64,
}

/// Rate limiter for the log summary: the counters and the time at the last one.
#[derive(Debug, Default)]
pub(super) struct SummaryThrottle {
    last: Counts,
    at: Option<Duration>,
}

// === impl Counts ===

impl Counts {
    /// Connections closed because of limits.
    #[must_use]
    pub fn refused_in_all(&self) -> u64 {
        self.refused.values().sum()
    }

    fn trouble(&self) -> u64 {
        self.refused_in_all() + self.handshakes_failed + self.handshakes_late
    }
}

// === impl SummaryThrottle ===

impl SummaryThrottle {
    /// Returns a summary of rejections since the last one, if there were any and the rate limit allows.
    pub(super) fn due(&mut self, counts: &Counts, now: Duration) -> Option<String> {
        let is_early = self.at.is_some_and(|at| now.saturating_sub(at) < SAID_EVERY);
        if is_early || counts.trouble() == self.last.trouble() {
            return None;
        }
        let mut parts = Vec::new();
        for (limit, count) in &counts.refused {
            let more = count - self.last.refused.get(limit).copied().unwrap_or_default();
            if more > 0 {
                parts.push(format!("{more} ({limit})"));
            }
        }
        let failed = counts.handshakes_failed - self.last.handshakes_failed;
        let late = counts.handshakes_late - self.last.handshakes_late;
        let refused = if parts.is_empty() { "none".to_owned() } else { parts.join(", ") };
        self.last = counts.clone();
        self.at = Some(now);
        Some(format!(
            "connections rejected by limits: {refused}; handshakes failed: {failed}, timed out: {late}; total \
             since startup: {}",
            counts.trouble()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_one_line_in_ten_seconds() {
        let (mut words, mut counts) = (SummaryThrottle::default(), Counts::default());
        assert_eq!(words.due(&counts, Duration::ZERO), None, "nothing happened");
        let mut said = Vec::new();
        for second in 0..=20 {
            counts.handshakes_late += 100;
            *counts.refused.entry(Limit::Unauthenticated).or_default() += 1;
            said.extend(words.due(&counts, Duration::from_secs(second)));
        }
        assert_eq!(
            said,
            [
                "connections rejected by limits: 1 (total connections without a client certificate); handshakes failed: 0, timed out: 100; total since startup: 101",
                "connections rejected by limits: 10 (total connections without a client certificate); handshakes failed: 0, timed out: 1000; total since startup: 1111",
                "connections rejected by limits: 10 (total connections without a client certificate); handshakes failed: 0, timed out: 1000; total since startup: 2121",
            ]
        );
        assert_eq!(words.due(&counts, Duration::from_secs(60)), None, "said before");
    }
}
