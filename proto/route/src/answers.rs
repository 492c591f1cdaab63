//! How one version of a service has answered: counted by gateways, and compared by the leader.

use serde::{Deserialize, Serialize};

/// The last one begins at about a minute, and has no end.
const BUCKETS: usize = 18;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Answers {
    /// Each attempt counts, also if a retry hid its failure from the client.
    pub total: u64,
    pub failed: u64,
    /// Those with a 4xx status. They are among those that did not fail. Since State version 12.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub client_errors: u64,
    /// Those that did not fail, by the time until the response began: entry `i` has the times below 2^i ms.
    pub by_latency: Vec<u64>,
}

impl Answers {
    pub fn count_failure(&mut self) {
        self.total += 1;
        self.failed += 1;
    }

    pub fn count_success(&mut self, latency_ms: u64) {
        self.total += 1;
        self.by_latency.resize(BUCKETS, 0);
        self.by_latency[((u64::BITS - latency_ms.leading_zeros()) as usize).min(BUCKETS - 1)] += 1;
    }

    pub fn add(&mut self, other: &Answers) {
        self.total = self.total.saturating_add(other.total);
        self.failed = self.failed.saturating_add(other.failed.min(other.total));
        self.client_errors = self.client_errors.saturating_add(other.client_errors.min(other.total));
        if !other.by_latency.is_empty() {
            self.by_latency.resize(BUCKETS, 0);
        }
        self.by_latency.iter_mut().zip(&other.by_latency).for_each(|(sum, count)| *sum = sum.saturating_add(*count));
    }

    /// How many took `ms` or longer, where `ms` is 0 or a power of two.
    pub fn at_least(&self, ms: u64) -> u64 {
        let buckets = self.by_latency.iter().skip((u64::BITS - ms.leading_zeros()) as usize);
        buckets.fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// The smallest power of two, in milliseconds, below which 95% of the times are.
    pub fn p95_ms(&self) -> u64 {
        (0..BUCKETS).map(|bucket| 1 << bucket).find(|ms| self.at_least(*ms) <= self.at_least(0) / 20).unwrap_or(1)
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}
