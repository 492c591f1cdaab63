//! Creates the cluster's CA if there is none, and renews this server's certificate well before it expires.

use proto::identity::{CertificateName, Subject};
use proto::peer::PrivateKey;
use proto::revision::Wall;
use rustls::ServerConfig;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use zeroize::Zeroizing;

use super::authority::{Authority, AuthorityError, server_config};
use super::seal::SealError;
use super::sealer::Sealer;
use crate::engine::Command;
use crate::raft::{Clock, PeerIdentity, Peers, ProposeError, RaftHandle};

/// Pause before a proposal that failed is made again.
const AGAIN: Duration = Duration::from_millis(200);

/// How often the wall clock is read while a renewal is awaited.
const CLOCK_CHECK: Duration = Duration::from_secs(10);

/// Provides the cluster's CA once this server has received and decrypted it.
#[derive(Debug, Clone)]
pub struct AuthorityWatch(watch::Receiver<Option<Arc<Authority>>>);

// === impl AuthorityWatch ===

impl AuthorityWatch {
    /// Loads the CA from State, or waits for it in the background. `may_be_given`: other servers may still supply a
    /// missing sealing key or a newer State; without that, failing to decrypt the CA is fatal.
    pub fn follow(
        raft: RaftHandle,
        sealer: Arc<Sealer>,
        clock: Arc<dyn Clock>,
        may_be_given: bool,
        stop: CancellationToken,
    ) -> Result<AuthorityWatch, AuthorityError> {
        let (sender, receiver) = watch::channel(None);
        let state = raft.state().borrow().clone();
        let opened = match (state.authority(), state.cluster()) {
            (Some(kept), Some(cluster)) => match Authority::open(kept, cluster, &sealer) {
                Err(AuthorityError::Seal(SealError::OtherKey { .. })) if may_be_given => None,
                opened => Some(Arc::new(opened?)),
            },
            _ => None,
        };
        if opened.is_some() {
            sender.send_replace(opened);
        } else {
            tokio::spawn(async move {
                tokio::select! {
                    found = authority(&raft, &sealer, &*clock) => match found {
                        Ok(authority) => drop(sender.send_replace(Some(authority))),
                        Err(error) => tracing::error!(%error, "cannot load the cluster's CA"),
                    },
                    () = stop.cancelled() => {}
                }
            });
        }
        Ok(AuthorityWatch(receiver))
    }

    /// The CA, or UNAVAILABLE if this server does not have it yet.
    pub fn now(&self) -> Result<Arc<Authority>, Status> {
        let known = self.0.borrow().clone();
        known.ok_or_else(|| Status::unavailable("this server has not received the cluster's CA yet; try again"))
    }

    /// Waits for the CA; `None` if loading it failed or the server stopped.
    pub async fn wait(&self) -> Option<Arc<Authority>> {
        let mut known = self.0.clone();
        let found = known.wait_for(Option::is_some).await.ok()?;
        found.clone()
    }
}

/// Waits for the cluster's CA, creating it if there is none and this server is the leader.
async fn authority(raft: &RaftHandle, sealer: &Sealer, clock: &dyn Clock) -> Result<Arc<Authority>, AuthorityError> {
    let mut states = raft.state();
    let mut leadership = raft.leadership();
    let mut held = sealer.held();
    let mut is_told = false;
    loop {
        held.borrow_and_update();
        let state = states.borrow_and_update().clone();
        let leads = leadership.borrow_and_update().leading().is_some();
        if let (Some(kept), Some(cluster)) = (state.authority(), state.cluster()) {
            match Authority::open(kept, cluster, sealer) {
                Err(AuthorityError::Seal(error @ SealError::OtherKey { .. })) => {
                    if !std::mem::replace(&mut is_told, true) {
                        tracing::warn!(
                            %error,
                            "cannot decrypt the cluster's CA key yet; this server cannot issue certificates \
                             until it has the right sealing key"
                        );
                    }
                }
                opened => return opened.map(Arc::new),
            }
        } else if let Some(cluster) = state.cluster().filter(|_| leads) {
            let authority = Authority::found(cluster, clock.wall(), sealer)?;
            let command = Command::FoundAuthority { authority };
            if command.version() <= state.version() {
                match raft.propose(None, command).await {
                    Ok(_) => {}
                    Err(error @ ProposeError::Stopped) => return Err(AuthorityError::Tls(error.to_string())),
                    Err(error) => {
                        tracing::warn!(%error, "cannot create the cluster's CA; retrying");
                        tokio::time::sleep(AGAIN).await;
                    }
                }
                continue;
            }
        }
        tokio::select! {
            changed = states.changed() => if changed.is_err() { break },
            changed = leadership.changed() => if changed.is_err() { break },
            changed = held.changed() => if changed.is_err() { break },
        }
    }
    Err(AuthorityError::Tls("the server is stopping".to_owned()))
}

/// Issues and renews this server's own certificate.
#[derive(Debug)]
pub struct CertificateRenewal {
    pub authority: AuthorityWatch,
    pub raft: RaftHandle,
    pub clock: Arc<dyn Clock>,
    pub life: Duration,
    /// The names and addresses under which clients reach this server.
    pub hosts: Vec<String>,
    /// Outgoing connections to other servers, which also present the certificate.
    pub peers: Arc<Peers>,
}

// === impl CertificateRenewal ===

impl CertificateRenewal {
    /// Returns the listeners' TLS configuration, updated with a new key and certificate at about half of each lifetime.
    /// `given` is the initial certificate of a joining server, which does not have the CA yet.
    pub async fn tls(
        self,
        given: Option<PeerIdentity>,
        stop: CancellationToken,
    ) -> Result<watch::Receiver<Arc<ServerConfig>>, AuthorityError> {
        let is_given = given.is_some();
        let first = match given {
            Some(given) => {
                let config = server_config(&given)?;
                self.peers.show(given)?;
                config
            }
            None => self.renew().await?,
        };
        let (sender, receiver) = watch::channel(Arc::new(first));
        tokio::spawn(async move {
            // Replace the certificate from enrolment as soon as possible: its expiry is not known here.
            let mut pause = if is_given { Duration::ZERO } else { renewal(self.life) };
            loop {
                tokio::select! {
                    () = sleep_by_wall_clock(&*self.clock, pause) => {}
                    () = stop.cancelled() => return,
                    () = sender.closed() => return,
                }
                let renewed = tokio::select! {
                    renewed = self.renew() => renewed,
                    () = stop.cancelled() => return,
                };
                match renewed {
                    Ok(config) => drop(sender.send_replace(Arc::new(config))),
                    Err(error) => tracing::error!(%error, "cannot renew this server's certificate"),
                }
                pause = renewal(self.life);
            }
        });
        Ok(receiver)
    }

    /// Issues two certificates: Ed25519 for calling other servers, the only kind that the first release reads, and
    /// P-256 for the listeners, which every TLS library accepts.
    async fn renew(&self) -> Result<ServerConfig, AuthorityError> {
        self.peers.show(self.certify(PrivateKey::generate()?, &[]).await?)?;
        server_config(&self.certify(PrivateKey::generate_p256()?, &self.hosts).await?)
    }

    async fn certify(&self, key: PrivateKey, hosts: &[String]) -> Result<PeerIdentity, AuthorityError> {
        let unknown =
            || AuthorityError::Tls("the cluster has not been initialized yet; try again in a moment".to_owned());
        let authority = self.authority.wait().await.ok_or_else(unknown)?;
        let state = self.raft.state().borrow().clone();
        let cluster = state.cluster().ok_or_else(unknown)?;
        let now = state.latest(self.clock.wall());
        let subject = Subject::Server(self.raft.id());
        let name = CertificateName { cluster, subject, epoch: state.epoch(), until: ends(now, self.life) };
        Ok(PeerIdentity {
            cluster,
            authority: authority.certificate().to_vec(),
            certificate: authority.issue_for_hosts(&name, hosts, &key.public(), now)?,
            key: Zeroizing::new(key.pkcs8().to_vec()),
        })
    }
}

/// The expiry of a certificate issued now, rounded down to whole seconds as in X.509.
pub fn ends(now: Wall, life: Duration) -> Wall {
    let ms = u64::try_from(life.as_millis()).unwrap_or(u64::MAX);
    Wall(now.0.saturating_add(ms) / 1_000 * 1_000)
}

/// The delay until renewal: a random 40 to 60 % of the lifetime, so that servers do not all renew at once.
fn renewal(life: Duration) -> Duration {
    let random = getrandom::u32().unwrap_or(u32::MAX / 2);
    life.mul_f64(0.4 + 0.2 * f64::from(random) / f64::from(u32::MAX))
}

/// A certificate also ages while the host is suspended, when timers stand still. Ends early if the clock is set back,
/// since the certificate may then be due much earlier than that clock will say.
async fn sleep_by_wall_clock(clock: &dyn Clock, pause: Duration) {
    let begun = clock.wall();
    while let Some(passed) = clock.wall().0.checked_sub(begun.0).map(Duration::from_millis)
        && passed < pause
    {
        tokio::time::sleep((pause - passed).min(CLOCK_CHECK)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};
    use tokio::time::timeout;

    #[derive(Debug)]
    struct WallClock(AtomicU64);

    impl Clock for WallClock {
        fn monotonic_ms(&self) -> u64 {
            0
        }

        fn wall(&self) -> Wall {
            Wall(self.0.load(Ordering::Relaxed))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_is_due_after_a_suspend_and_after_the_clock_is_set_back() {
        const DAY_MS: u64 = 86_400_000;
        for day in [116, 99] {
            let clock = WallClock(AtomicU64::new(100 * DAY_MS));
            let mut due = std::pin::pin!(sleep_by_wall_clock(&clock, Duration::from_millis(15 * DAY_MS)));
            assert!(timeout(2 * CLOCK_CHECK, &mut due).await.is_err());
            clock.0.store(day * DAY_MS, Ordering::Relaxed);
            assert!(timeout(2 * CLOCK_CHECK, due).await.is_ok(), "on day {day}");
        }
    }
}
