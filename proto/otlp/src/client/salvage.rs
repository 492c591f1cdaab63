//! Handles a request that keeps getting the status 500: drops the records that cause it, and delivers the rest.
//!
//! The OpenTelemetry Collector answers 500 to permanent errors, and other receivers do while their storage is down.
//! A probe, which is a small valid request, tells the two apart. If probes succeed, the request is bisected to find the
//! bad records. Those are dropped only if one more probe succeeds afterwards.

use std::time::SystemTime;

use proto_model::export::Signal;

use super::Client;
use crate::outcome::Outcome;
use crate::{probe, split};

/// After this many 500s in a row, each further one is followed by a probe. A failed probe resets the count.
const PROBE_FROM: u32 = 4;
/// After this many 500s in a row, the request is bisected. With the callers' backoff, this takes 20 to 45 s.
pub(super) const SPLIT_FROM: u32 = 8;
/// How often the records of one resource are split. That isolates two bad records among 4 096.
pub(super) const SPLITS_MAX: u32 = 24;

impl Client {
    /// Called when `body` got a 500. `None` if it is to be sent again.
    pub(super) async fn salvage(&mut self, signal: Signal, body: &[u8]) -> Option<Outcome> {
        self.internal_errors = self.internal_errors.saturating_add(1);
        if self.internal_errors < PROBE_FROM {
            return None;
        }
        let receiver_is_up = self.probe(signal).await;
        if !receiver_is_up || self.internal_errors < SPLIT_FROM {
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
        // The receiver may have gone down meanwhile, and then the records are not at fault.
        if rejected > 0 && !self.probe(signal).await {
            return None;
        }
        Some(outcome)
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
            let (outcome, is_500) = self.send_once(signal, &part.request()).await;
            match outcome {
                Outcome::Accepted { rejected, .. } => refused += rejected.min(part.records()),
                Outcome::Retry { .. } if !is_500 => return None,
                _ if is_500 && part.records() > 1 && splits < SPLITS_MAX => {
                    splits += 1;
                    stack.extend(part.halves().into_iter().rev());
                }
                _ => refused += part.records(),
            }
        }
        Some(refused)
    }
}
