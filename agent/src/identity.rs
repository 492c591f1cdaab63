//! The node's TLS identity: joins with a token, stores key and certificate, and renews the certificate.
//!
//! # Guarantees
//! The key is generated here and never leaves the data directory. It is persisted before first use, so a join whose
//! response was lost is retried with the same key. After the first join, startup never waits for a server: an expired
//! certificate is replaced in the background, given a fresh token.

use proto::id::NodeId;
use proto::join_token::{JoinToken, TokenError, TokenKind};
use proto::limits::JOIN_TOKEN_MAX_BYTES;
use proto::peer::{
    EnrolError, IdentityFileError, KeyError, PrivateKey, Remote, StoredIdentity, enrol, enrol_copy, now_ms, renew,
    sleep_until,
};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

use crate::ledger::{Ledger, LedgerError};
use crate::link::{Host, Link};

pub use crate::link::Join;

/// Environment variable with the join token, used if there is no `--token-file`.
const TOKEN_VARIABLE: &str = "WHERRY_TOKEN";
/// Longest pause before renewing is tried again.
const AGAIN_MAX: Duration = Duration::from_secs(60);
/// The pause before joining is tried again.
const JOIN_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// The private key could not be generated or parsed.
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(
        "this node has not joined a cluster yet and has no join token: pass a token file with --token-file, or \
         set {TOKEN_VARIABLE}; `ctl token create agent` creates a token"
    )]
    NoToken,
    #[error("this node has not joined a cluster yet: specify the cluster's servers with --join HOST:PORT")]
    NoServers,
    #[error("the join token in {path} cannot be read: {cause}")]
    TokenFile { path: PathBuf, cause: std::io::Error },
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error("cannot join: {0}")]
    Enrol(#[from] EnrolError),
    /// The identity file on disk is unusable.
    #[error(
        "the node's identity in {dir} cannot be used: {cause}. To repair it, start the agent with a new join \
        token"
    )]
    StoredIdentity { dir: PathBuf, cause: IdentityFileError },
    /// A newer version wrote the identity file, so a join token would not help.
    #[error("the node's identity in {dir} cannot be used: {cause}")]
    NewerIdentity { dir: PathBuf, cause: IdentityFileError },
    #[error("the agent was stopped before it joined the cluster")]
    Stopped,
}

/// The credentials of a node that has joined, and what is needed to renew them.
#[derive(Debug)]
pub struct NodeIdentity {
    stored: StoredIdentity,
    remote: Arc<Remote>,
    join: Join,
    node: NodeId,
    ledger: Arc<Ledger>,
}

/// Loads the node's identity. If there is none, joins, retrying until a server accepts or refuses.
pub async fn establish(
    join: &Join,
    ledger: &Arc<Ledger>,
    node: NodeId,
    stop: &CancellationToken,
) -> Result<NodeIdentity, IdentityError> {
    let unusable = |cause| IdentityError::StoredIdentity { dir: ledger.dir().to_owned(), cause };
    let stored = match ledger.identity()? {
        Some(bytes) => match StoredIdentity::read(&bytes) {
            Ok(stored) => Some(stored),
            Err(cause @ IdentityFileError::Newer(_)) => {
                return Err(IdentityError::NewerIdentity { dir: ledger.dir().to_owned(), cause });
            }
            Err(cause) => {
                tracing::error!(%cause, "the node's identity file is damaged; the agent needs a join token to rejoin");
                None
            }
        },
        None => None,
    };
    let stored = match stored {
        Some(mut stored) => {
            if !join.servers.is_empty() {
                stored.servers.clone_from(&join.servers);
            }
            stored
        }
        None => join_cluster(join, ledger, node, stop).await?,
    };
    let remote = stored.remote().map_err(unusable)?;
    remote.learn(ledger.servers()?);
    Ok(NodeIdentity { stored, remote, join: join.clone(), node, ledger: Arc::clone(ledger) })
}

/// Whether the node has a stored certificate that has not expired.
pub fn is_known(ledger: &Ledger) -> bool {
    let stored = ledger.identity().ok().flatten().and_then(|bytes| StoredIdentity::read(&bytes).ok());
    stored.is_some_and(|stored| !stored.is_over(now_ms()))
}

/// For an agent on a server's host: gets a certificate with the token that the local server offers, so that it can fail
/// over to the other servers. Keeps it renewed until `stop`.
pub async fn join_others(host: Arc<Host>, ledger: Arc<Ledger>, node: NodeId, stop: CancellationToken) {
    let mut offers = host.offers();
    let mut join = Join { servers: Vec::new(), token_file: Some(ledger.offered_token()) };
    let mut known = if is_known(&ledger) { establish(&join, &ledger, node, &stop).await.ok() } else { None };
    loop {
        if let Some(known) = known.take() {
            host.joined(Arc::clone(&known.remote));
            tokio::select! {
                () = known.keep(stop.clone()) => return,
                // A new token is offered when the certificate has expired.
                changed = offers.changed() => if changed.is_err() { return },
            }
        } else {
            tokio::select! {
                () = stop.cancelled() => return,
                changed = offers.changed() => if changed.is_err() { return },
            }
        }
        let Some(offer) = offers.borrow_and_update().clone() else { continue };
        join.servers = offer.servers;
        known = match join_by_token(&join, &offer.token, &ledger, node, &stop).await {
            Ok(known) => Some(known),
            Err(error) => {
                tracing::warn!(%error, "cannot get a certificate for connecting to the other servers, so this agent \
                    cannot fail over if the server on its own host stops; check that this host can reach the servers");
                None
            }
        };
    }
}

async fn join_by_token(
    join: &Join,
    token: &str,
    ledger: &Arc<Ledger>,
    node: NodeId,
    stop: &CancellationToken,
) -> Result<NodeIdentity, IdentityError> {
    ledger.keep_offered_token(token)?;
    let stored = join_cluster(join, ledger, node, stop).await?;
    let unusable = |cause| IdentityError::StoredIdentity { dir: ledger.dir().to_owned(), cause };
    let remote = stored.remote().map_err(unusable)?;
    Ok(NodeIdentity { stored, remote, join: join.clone(), node, ledger: Arc::clone(ledger) })
}

async fn join_cluster(
    join: &Join,
    ledger: &Ledger,
    node: NodeId,
    stop: &CancellationToken,
) -> Result<StoredIdentity, IdentityError> {
    let token = token(join)?.ok_or(IdentityError::NoToken)?;
    if join.servers.is_empty() {
        return Err(IdentityError::NoServers);
    }
    loop {
        let joined = tokio::select! {
            joined = enrol_node(join.servers.clone(), &token, ledger, node) => joined,
            () = stop.cancelled() => return Err(IdentityError::Stopped),
        };
        match joined {
            Err(IdentityError::Enrol(error)) if error.may_pass() => {
                tracing::warn!(%error, "cannot join the cluster yet; retrying");
                tokio::time::sleep(JOIN_PAUSE).await;
            }
            other => return other,
        }
    }
}

/// Requests a certificate for the stored private key, generating one first if needed.
async fn enrol_node(
    servers: Vec<String>,
    token: &JoinToken,
    ledger: &Ledger,
    node: NodeId,
) -> Result<StoredIdentity, IdentityError> {
    let key = match ledger.key()? {
        Some(bytes) => PrivateKey::from_pkcs8(&bytes)?,
        None => {
            let key = PrivateKey::generate()?;
            ledger.keep_key(key.pkcs8())?;
            key
        }
    };
    let stored = match proto::machine_file::is_in_doubt(ledger.dir()) {
        true => enrol_copy(servers, token, &key, &node.to_string()).await?,
        false => enrol(servers, token, &key, &node.to_string()).await?,
    };
    ledger.keep_identity(&stored.write())?;
    tracing::info!(%node, "joined");
    Ok(stored)
}

/// The join token, if any, from the token file or the environment.
fn token(join: &Join) -> Result<Option<JoinToken>, IdentityError> {
    let text = match &join.token_file {
        Some(path) => read_token_file(path).map_err(|cause| IdentityError::TokenFile { path: path.clone(), cause })?,
        None => match std::env::var(TOKEN_VARIABLE) {
            Ok(text) => text,
            Err(_) => return Ok(None),
        },
    };
    Ok(Some(JoinToken::read(&text, TokenKind::Agent)?))
}

/// Reads at most a token's length, in case the path names some large file.
fn read_token_file(path: &Path) -> io::Result<String> {
    proto::saved_text::read(File::open(path)?, JOIN_TOKEN_MAX_BYTES)
}

// === impl NodeIdentity ===

impl NodeIdentity {
    pub fn link(&self) -> Link {
        Link::Remote(Arc::clone(&self.remote))
    }

    /// Renews the certificate before it expires, until `stop`.
    pub async fn keep(mut self, stop: CancellationToken) {
        let mut due = self.due();
        loop {
            tokio::select! {
                () = sleep_until(due) => {}
                () = stop.cancelled() => return,
            }
            let again = tokio::select! {
                again = self.renew_certificate() => again,
                () = stop.cancelled() => return,
            };
            due = match again {
                Ok(()) => self.due(),
                Err(error) => {
                    tracing::error!(%error, "cannot renew this node's certificate; containers keep running \
                        while the agent retries");
                    now_ms() + self.stored.retry_ms().min(AGAIN_MAX.as_secs() * 1000)
                }
            };
        }
    }

    /// The next renewal time in Unix milliseconds; 0 if the certificate has expired or a new token was supplied.
    fn due(&self) -> u64 {
        if self.stored.is_over(now_ms()) || self.fresh_token().is_some() {
            return 0;
        } else if self.stored.is_from_future(now_ms()) {
            return now_ms() + self.stored.retry_ms().min(AGAIN_MAX.as_secs() * 1000);
        }
        // Renew at about half the lifetime, with jitter so that nodes do not all renew at once.
        let life = self.stored.until_unix_ms.saturating_sub(self.stored.from_unix_ms);
        let spread = u64::from(getrandom::u32().unwrap_or(u32::MAX / 2)) * (life / 5) / u64::from(u32::MAX);
        self.stored.half_unix_ms() - life / 10 + spread
    }

    /// A token other than the one used to join. Supplying one is how an operator makes the node rejoin.
    fn fresh_token(&self) -> Option<JoinToken> {
        token(&self.join).ok().flatten().filter(|token| token.id != self.stored.token())
    }

    async fn renew_certificate(&mut self) -> Result<(), IdentityError> {
        let dir = self.ledger.dir().to_owned();
        let unusable = |cause| IdentityError::StoredIdentity { dir, cause };
        let renewed = match self.fresh_token() {
            Some(token) => enrol_node(self.remote.addresses(), &token, &self.ledger, self.node).await?,
            None => {
                let renewed = renew(&self.stored, &self.remote).await?;
                self.ledger.keep_identity(&renewed.write())?;
                renewed
            }
        };
        self.remote.show(renewed.credentials().map_err(unusable)?);
        self.stored = renewed;
        tracing::info!("this node's certificate was renewed");
        Ok(())
    }
}
