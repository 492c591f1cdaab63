//! Tells a request that always gets the status 500 from an outage, and delivers as much of it as the receiver takes.
//!
//! The OpenTelemetry Collector answers 500 to permanent errors, and other receivers do while their storage is down.
//! So records are given up only if the receiver accepts probes before and after it refuses them.

use std::time::SystemTime;

use proto_model::export::Signal;

use super::Client;
use crate::outcome::Outcome;
use crate::{probe, split};

/// From this many answers of 500 in a row, a probe follows each. One that fails starts the count again.
const PROBE_FROM: u32 = 4;
/// With the callers' backoff, this takes 20 to 45 s.
pub(super) const SPLIT_FROM: u32 = 8;
/// For each resource of a request. That isolates two bad records among 4 096.
pub(super) const SPLITS_MAX: u32 = 24;

impl Client {
    /// Called when `body` got a 500. `None` if it is to be sent again.
    pub(super) async fn salvage(&mut self, signal: Signal, body: &[u8]) -> Option<Outcome> {
        self.internal_errors = self.internal_errors.saturating_add(1);
        if self.internal_errors < PROBE_FROM || !self.probe(signal).await || self.internal_errors < SPLIT_FROM {
            return None;
        }
        let (mut records, mut rejected) = (0, 0);
        for part in split::by_resource(body)? {
            records += part.records();
            rejected += self.send_in_halves(signal, part).await?;
        }
        // A receiver that takes nothing but probes may be partly down. After a rejection, the callers slow down.
        let outcome = if rejected > 0 && rejected == records {
            let problem = "the receiver answered 500 Internal Server Error to all records but a probe".to_owned();
            Outcome::Rejected { problem }
        } else {
            let reason = "it answered 500 Internal Server Error to them, while it accepted other records".to_owned();
            Outcome::Accepted { rejected, reason }
        };
        (rejected == 0 || self.probe(signal).await).then_some(outcome)
    }

    async fn probe(&mut self, signal: Signal) -> bool {
        let (outcome, _) = self.send_once(signal, &probe::request(signal, SystemTime::now())).await;
        let works = matches!(outcome, Outcome::Accepted { .. });
        if !works {
            self.internal_errors = 0;
        }
        works
    }

    /// Keeps the records' order. Returns how many were refused, or `None` if the receiver has become unavailable.
    async fn send_in_halves(&mut self, signal: Signal, whole: split::Part) -> Option<u64> {
        let (mut stack, mut splits, mut refused) = (vec![whole], 0, 0);
        while let Some(part) = stack.pop() {
            match self.send_once(signal, &part.request()).await {
                (Outcome::Accepted { rejected, .. }, _) => refused += rejected.min(part.records()),
                (Outcome::Retry { .. }, false) => return None,
                (_, true) if part.records() > 1 && splits < SPLITS_MAX => {
                    splits += 1;
                    stack.extend(part.halves().into_iter().rev());
                }
                _ => refused += part.records(),
            }
        }
        Some(refused)
    }
}
