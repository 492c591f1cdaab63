//! Hands this node's tasks over to other nodes when the host shuts down. A restart of the agent alone does not.
//!
//! The agent reports the condition `shutting_down` and keeps working. The leader moves what can move, and says in each
//! answer to a heartbeat how many tasks are left. systemd stops Docker and the data plane only after the agent has
//! exited, so an entry node of the delegated zone also waits until resolvers have forgotten its address.

use std::process::Stdio;
use std::time::Duration;

use proto::zone::WITHDRAWAL_MS;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// The longest that a shutdown is delayed.
pub const HAND_OVER_WITHIN: Duration = Duration::from_secs(60);
/// Without an answer by then there is no leader, or it is of an earlier release. Long enough for an election.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// For other nodes to load the last endpoint table, and for requests under way to tasks that stay.
const LINGER: Duration = Duration::from_secs(3);
const WITHDRAWAL: Duration = Duration::from_millis(WITHDRAWAL_MS);
const SYSTEMD_ANSWERS_WITHIN: Duration = Duration::from_secs(10);

/// Shared by the program, which begins a shutdown, and the node, which reports it.
#[derive(Debug, Clone, Default)]
pub struct Shutdown {
    pub(crate) begun: watch::Sender<bool>,
    /// The leader's last count; `None` until it has recorded the shutdown.
    pub(crate) tasks_left: watch::Sender<Option<u32>>,
    listing: watch::Sender<Listing>,
}

/// Whether the delegated zone sends visitors to this node, while it has another for them.
#[derive(Debug, Clone, Copy, Default)]
enum Listing {
    #[default]
    Never,
    Now,
    Until(Instant),
}

impl Shutdown {
    pub(crate) fn set_in_dns(&self, is_in_dns: bool) {
        self.listing.send_modify(|listing| match listing {
            _ if is_in_dns => *listing = Listing::Now,
            Listing::Now => *listing = Listing::Until(Instant::now()),
            Listing::Never | Listing::Until(_) => {}
        });
    }

    /// Returns when the agent may exit.
    pub async fn hand_over(&self) {
        tracing::info!("the host is shutting down; moving its tasks to other nodes");
        let cached_for = match *self.listing.borrow() {
            Listing::Never => Duration::ZERO,
            Listing::Now => WITHDRAWAL,
            Listing::Until(withdrawn) => WITHDRAWAL.saturating_sub(withdrawn.elapsed()),
        };
        self.begun.send_replace(true);
        let withdrawal = async {
            if !cached_for.is_zero() {
                tracing::info!("waiting until resolvers have dropped this host's address from the cluster's DNS zone");
                sleep(cached_for).await;
            }
        };
        tokio::join!(self.move_tasks(), withdrawal);
    }

    async fn move_tasks(&self) {
        let mut left = self.tasks_left.subscribe();
        if timeout(ANSWER_WITHIN, left.wait_for(Option::is_some)).await.is_err() {
            return tracing::warn!("no server has confirmed the shutdown; the cluster will treat this node as lost");
        }
        let moved = async {
            // Between the stop of one task and the creation of its replacement, the count may be 0 for a moment.
            while left.wait_for(|left| *left == Some(0)).await.is_ok() {
                sleep(LINGER).await;
                if *left.borrow() == Some(0) {
                    return;
                }
            }
        };
        match timeout(HAND_OVER_WITHIN, moved).await {
            Ok(()) => tracing::info!("all tasks that can run on other nodes have been moved"),
            Err(_) => tracing::warn!(
                left = *self.tasks_left.borrow(),
                "some tasks were not moved to other nodes in time for the shutdown, and will stop with this host"
            ),
        }
    }
}

/// Whether systemd is stopping the whole host, and not only this unit.
pub async fn is_host_stopping() -> bool {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return false;
    }
    let mut systemctl = tokio::process::Command::new("systemctl");
    systemctl.arg("is-system-running").env_remove("NOTIFY_SOCKET").stdin(Stdio::null()).kill_on_drop(true);
    let answer = timeout(SYSTEMD_ANSWERS_WITHIN, systemctl.output()).await;
    matches!(answer, Ok(Ok(output)) if output.stdout.trim_ascii() == b"stopping")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many seconds a hand-over takes if the leader says these counts, one a second.
    async fn seconds(counts: &'static [u32]) -> u64 {
        let (shutdown, begun) = (Shutdown::default(), Instant::now());
        let left = shutdown.tasks_left.clone();
        tokio::spawn(async move {
            for count in counts {
                left.send_replace(Some(*count));
                sleep(Duration::from_millis(1_001)).await;
            }
        });
        shutdown.hand_over().await;
        begun.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_shutdown_waits_for_tasks_but_not_for_ever() {
        assert_eq!(seconds(&[]).await, 10, "no leader");
        assert_eq!(seconds(&[0]).await, 3);
        assert_eq!(seconds(&[1, 0, 1, 1, 1, 1, 0]).await, 9, "a replacement is created after the old task has gone");
        assert_eq!(seconds(&[2, 1]).await, 60, "a replacement never gets ready");
    }

    #[tokio::test(start_paused = true)]
    async fn an_entry_node_waits_for_resolvers_even_without_a_leader() {
        for drained_for in [Duration::ZERO, WITHDRAWAL / 2] {
            let (shutdown, begun) = (Shutdown::default(), Instant::now());
            [true, drained_for.is_zero()].into_iter().for_each(|is_in_dns| shutdown.set_in_dns(is_in_dns));
            sleep(drained_for).await;
            shutdown.hand_over().await;
            assert_eq!(begun.elapsed(), WITHDRAWAL);
        }
    }
}
