//! A lock that keeps two new dev clusters from choosing the same address range. A range shows as used only once it has
//! a route, so the lock is held from the choice until then.
//!
//! The lock is an abstract unix socket: scoped to the network namespace like the routes, and freed on exit. All waits
//! time out. Called by `cluster`.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::PathBuf;
use std::time::Duration;

use proto::ranges::Cidr;
use tokio::time::{sleep, timeout};

use crate::client::Client;

const NAME: &str = "wherry-dev-ranges";
const POLL: Duration = Duration::from_millis(50);
/// Longest wait for the lock; after that the range is chosen without it.
const WAIT: Duration = Duration::from_secs(15);
/// Longest time the lock is held, so that a hung Docker does not block other clusters.
const HOLD: Duration = Duration::from_secs(10);

/// The lock guard.
#[derive(Debug)]
pub struct Turn {
    _socket: Option<UnixListener>,
}

// === impl Turn ===

impl Turn {
    /// Acquires the lock, or gives up after `WAIT`.
    pub async fn take() -> Turn {
        Turn::named(NAME).await
    }

    async fn named(name: &str) -> Turn {
        let taken = async {
            loop {
                match SocketAddr::from_abstract_name(name).and_then(|address| UnixListener::bind_addr(&address)) {
                    Ok(socket) => return Turn { _socket: Some(socket) },
                    Err(_) => sleep(POLL).await,
                }
            }
        };
        timeout(WAIT, taken).await.unwrap_or(Turn { _socket: None })
    }

    /// Releases the lock once the range of the cluster at `api_socket` has a route.
    pub fn pass_when_routed(self, api_socket: PathBuf) {
        tokio::spawn(async move {
            // Release the lock on timeout too.
            let _ = timeout(HOLD, routed(api_socket)).await;
            drop(self);
        });
    }
}

async fn routed(api_socket: PathBuf) {
    let range = async {
        let version = Client::connect(&api_socket).await.ok()?.version().await.ok()?;
        version.container_range.parse::<Cidr>().ok()
    };
    let Some(range) = range.await else { return };
    while !proto::host_routes::used().is_ok_and(|nets| nets.iter().any(|net| net.overlaps(range))) {
        sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_at_a_time() {
        let name = format!("wherry-test-turn-{}", std::process::id());
        let first = Turn::named(&name).await;
        let second = Turn::named(&name);
        tokio::pin!(second);
        assert!(timeout(POLL * 3, &mut second).await.is_err(), "it is taken");
        drop(first);
        let second = second.await;
        assert!(second._socket.is_some());
    }
}
