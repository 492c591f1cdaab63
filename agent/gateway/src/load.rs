//! Measures the requests to a service that is autoscaled or in a canary update. Other services pay nothing for it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Response;
use proto_route::answers::Answers;

use crate::workers::PerWorker;

/// A request without an answer counts as slow after this, so that a version that hangs does not look idle.
const OVERDUE: Duration = Duration::from_secs(9);
/// Unknown, internal, unavailable and data loss.
const GRPC_FAILURES: [&str; 4] = ["2", "13", "14", "15"];

/// What has happened since the last reading.
#[derive(Debug, Clone, Default)]
pub struct RequestLoad {
    /// The sum of the times for which requests were in flight.
    pub busy: Duration,
    /// The `Split::round` of the answers.
    pub round: u64,
    /// Of the old and of the new version.
    pub answers: [Answers; 2],
}

#[derive(Debug, Default)]
pub struct LoadCounters(PerWorker<Counters>);

#[derive(Debug, Default)]
struct Counters {
    in_flight: u32,
    changed_at: Option<Instant>,
    load: RequestLoad,
}

/// Counts a request until it is dropped, which happens on the worker that began it.
#[derive(Debug)]
pub struct InFlight(Arc<LoadCounters>);

/// One try of a request at one task, while traffic is split. If its client leaves, it counts with the time until then.
#[derive(Debug)]
pub struct Attempt<'a> {
    counters: &'a LoadCounters,
    is_new: bool,
    /// `None` once its time is counted, or is not to be.
    began: Option<Instant>,
}

impl Counters {
    fn catch_up(&mut self) -> &mut Counters {
        let now = Instant::now();
        self.load.busy += self.changed_at.replace(now).map_or(Duration::ZERO, |then| (now - then) * self.in_flight);
        self
    }
}

impl LoadCounters {
    pub fn begin_request(self: &Arc<Self>) -> InFlight {
        self.0.own().catch_up().in_flight += 1;
        InFlight(Arc::clone(self))
    }

    pub fn begin_attempt(&self, is_new: bool) -> Attempt<'_> {
        Attempt { counters: self, is_new, began: Some(Instant::now()) }
    }

    pub fn begin_round(&self, round: u64) {
        for mut counters in self.0.all().filter(|counters| counters.load.round != round) {
            (counters.load.round, counters.load.answers) = (round, Default::default());
        }
    }

    pub fn drain_into(&self, sum: &mut RequestLoad) {
        for mut counters in self.0.all() {
            let load = &mut counters.catch_up().load;
            sum.busy += std::mem::take(&mut load.busy);
            sum.round = load.round;
            sum.answers.iter_mut().zip(std::mem::take(&mut load.answers)).for_each(|(sum, own)| sum.add(&own));
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut counters = self.0.0.own();
        counters.in_flight = counters.catch_up().in_flight.saturating_sub(1);
    }
}

impl Attempt<'_> {
    pub fn answered<B>(mut self, response: &Response<B>) {
        let grpc = response.headers().get("grpc-status");
        if response.status().is_server_error() || grpc.is_some_and(|code| GRPC_FAILURES.iter().any(|bad| code == bad)) {
            self.failed();
        } else {
            self.count(response.status().is_client_error());
        }
    }

    pub fn failed(self) {
        self.counters.0.own().load.answers[usize::from(self.is_new)].count_failure();
        self.discard();
    }

    /// For an outcome that says nothing about the task.
    pub fn discard(mut self) {
        self.began = None;
    }

    pub fn still_waits(&mut self) {
        if self.began.is_some_and(|began| began.elapsed() >= OVERDUE) {
            self.count(false);
        }
    }

    fn count(&mut self, is_client_error: bool) {
        if let Some(began) = self.began.take() {
            let answers = &mut self.counters.0.own().load.answers[usize::from(self.is_new)];
            answers.count_success(began.elapsed().as_millis() as u64);
            answers.client_errors += u64::from(is_client_error);
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.count(false);
    }
}
