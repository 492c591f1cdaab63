//! Writes the data plane's part of each load report to the agent: requests, new connections, and services to wake.
//!
//! It has no timer while all metered services sleep.

use std::io;
use std::sync::OnceLock;
use std::time::Duration;

use gateway::{Gateway, RequestLoad};
use proto::load::{LoadReport, REPORT_EVERY_MS, ServiceLoad};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, sleep_until};

use crate::demand::{Demand, LoadPolicies};
use crate::protocol::line;

const REPORT_EVERY: Duration = Duration::from_millis(REPORT_EVERY_MS);

pub(crate) async fn report(
    demand: &Demand,
    gateway: &OnceLock<Gateway>,
    mut agent: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let (mut policies, mut since) = (demand.policies.subscribe(), Instant::now());
    // What was counted while no agent asked belongs to no period.
    drop(gateway.get().map(Gateway::take_load));
    loop {
        let known = policies.borrow_and_update().clone();
        let is_busy = known.values().any(|policy| !policy.is_asleep) || !demand.to_wake(&known).is_empty();
        let is_due = tokio::select! {
            biased;
            () = sleep_until(since + REPORT_EVERY), if is_busy => true,
            () = demand.urgent.notified() => false,
            _ = policies.changed() => false,
        };
        let current = policies.borrow().clone();
        let services = if is_due { loads(demand, &current, gateway.get(), since.elapsed()) } else { Vec::new() };
        if is_due || !is_busy {
            since = Instant::now();
        }
        let report = LoadReport { services, wake: demand.to_wake(&current), ..LoadReport::default() };
        if report != LoadReport::default() {
            agent.write_all(&line(&report)?).await?;
        }
    }
}

fn loads(demand: &Demand, policies: &LoadPolicies, gateway: Option<&Gateway>, period: Duration) -> Vec<ServiceLoad> {
    let (mut requests, used) = (gateway.map(Gateway::take_load).unwrap_or_default(), demand.take_used(policies));
    let awake = policies.iter().filter(|(_, policy)| !policy.is_asleep);
    let loads = awake.map(|(key, policy)| {
        let RequestLoad { busy, round, answers: [old, new] } = requests.remove(&key.to_string()).unwrap_or_default();
        ServiceLoad {
            service: key.clone(),
            requests_millis: (busy.div_duration_f64(period) * 1000.0) as u64,
            is_used: !busy.is_zero() || used.contains(key),
            wake_problem: if policy.can_sleep { demand.problem.borrow().clone() } else { String::new() },
            tasks: Vec::new(),
            round,
            old,
            new,
        }
    });
    loads.collect()
}
