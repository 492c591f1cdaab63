//! Load balancing: local endpoints before remote ones; in each group round-robin, with recently failed ones last.
//!
//! Never connects. The forwarder calls it for each new TCP connection or UDP flow.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use proto::sync::Mutex;
use tokio::time::Instant;

/// How long a failed endpoint is tried last. By then the endpoint table has probably caught up.
pub(super) const AVOID_FOR: Duration = Duration::from_secs(3);

/// The round-robin counter and recent endpoint failures of one published port.
#[derive(Debug, Default)]
pub(super) struct Balance {
    turn: AtomicUsize,
    failed: Mutex<HashMap<IpAddr, Instant>>,
}

impl Balance {
    /// The ready endpoints, local (`near`) and remote (`far`), in the order to try them.
    pub(super) fn order(&self, [near, far]: [&[IpAddr]; 2]) -> Vec<IpAddr> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let failed = self.failed.lock();
        let mut order = Vec::with_capacity(near.len() + far.len());
        for ready in [near, far].into_iter().filter(|ready| !ready.is_empty()) {
            let (begin, first) = (order.len(), turn % ready.len());
            order.extend_from_slice(&ready[first..]);
            order.extend_from_slice(&ready[..first]);
            if !failed.is_empty() {
                // The sort is stable, so the round-robin order is otherwise preserved.
                order[begin..].sort_by_key(|address| is_avoided(&failed, address));
            }
        }
        order
    }

    /// Picks a single endpoint, for UDP: the first without a recent failure, or else the first.
    pub(super) fn one(&self, ready: [&[IpAddr]; 2]) -> Option<IpAddr> {
        let order = self.order(ready);
        let failed = self.failed.lock();
        order.iter().find(|address| !is_avoided(&failed, address)).or(order.first()).copied()
    }

    /// Records that connecting to `address` failed.
    pub(super) fn failed(&self, address: IpAddr) {
        let mut failed = self.failed.lock();
        failed.retain(|_, at| at.elapsed() < AVOID_FOR);
        failed.insert(address, Instant::now());
    }
}

fn is_avoided(failed: &HashMap<IpAddr, Instant>, address: &IpAddr) -> bool {
    failed.get(address).is_some_and(|at| at.elapsed() < AVOID_FOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_is_first_in_turn_and_a_failed_one_is_last_for_a_while() {
        let near: Vec<IpAddr> = (1..=3).map(|last| IpAddr::from([10, 210, 1, last])).collect();
        let [a, b, c] = [near[0], near[1], near[2]];
        let ready: [&[IpAddr]; 2] = [&near, &[]];
        let balance = Balance::default();
        assert_eq!(balance.order(ready), [a, b, c]);
        assert_eq!(balance.order(ready), [b, c, a]);
        balance.failed(c);
        assert_eq!(balance.order(ready), [a, b, c]);
        assert_eq!(balance.order(ready), [a, b, c]);
        assert_eq!(balance.order(ready), [b, a, c]);
        tokio::time::advance(AVOID_FOR).await;
        assert_eq!(balance.order(ready), [c, a, b]);
    }

    #[tokio::test(start_paused = true)]
    async fn those_on_other_nodes_are_tried_after_all_that_are_here() {
        let [a, b, c] = [1, 2, 3].map(|last| IpAddr::from([10, 210, 1, last]));
        let balance = Balance::default();
        assert!(balance.order([&[], &[]]).is_empty());
        assert_eq!([0; 3].map(|_| balance.order([&[a], &[b, c]])), [[a, c, b], [a, b, c], [a, c, b]]);
        balance.failed(a);
        assert_eq!(balance.order([&[a], &[b]]), [a, b], "it may answer again");
        assert_eq!(balance.one([&[a], &[b]]), Some(b), "a packet has one try");
        balance.failed(b);
        assert_eq!(balance.one([&[a], &[b]]), Some(a));
    }
}
