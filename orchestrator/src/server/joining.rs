//! Joins a new server to an existing cluster with a join token, before its Raft log is opened.
//!
//! # Guarantees
//! The server's id and private key are saved before enrolling, so a retry after a lost response uses the same ones. The
//! sealing keys it receives are written only to the key file, outside the data directory.

use getrandom::u64 as random;
use proto::id::ServerId;
use proto::identity::Subject;
use proto::join_token::JoinToken;
use proto::peer::{EnrolError, IdentityFileError, KeyError, PrivateKey, StoredIdentity, enrol_server};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;
use zeroize::Zeroizing;

use crate::pki::key_file::keep_given;
use crate::pki::seal::SealError;
use crate::raft::PeerIdentity;
use crate::raft::disk;

/// File with the credentials received on joining.
const IDENTITY: &str = "identity";
/// File with the id and private key of a join in progress.
const JOINING: &str = "joining";
/// Retry delay after a transient enrolment error.
const AGAIN: Duration = Duration::from_secs(1);

/// How a server finds the cluster that it joins.
#[derive(Debug, Clone)]
pub struct Join {
    /// `HOST:PORT` of the cluster's port of each server that is known.
    pub servers: Vec<String>,
    pub token: JoinToken,
}

#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    #[error("cannot {verb} {path}: {source}")]
    File { verb: &'static str, path: PathBuf, source: std::io::Error },
    #[error(
        "the identity in {path} cannot be used: {source}. If the file is damaged, restore it from a backup. \
         Without a backup, remove the server from the cluster, empty its data directory and join again"
    )]
    StoredIdentity { path: PathBuf, source: IdentityFileError },
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error("cannot join: {0}")]
    Enrol(#[from] EnrolError),
    #[error(transparent)]
    Seal(#[from] SealError),
}

/// The result of a successful join.
#[derive(Debug)]
pub(super) struct Joined {
    pub(super) id: ServerId,
    /// The TLS credentials to use until this server has the CA and can issue its own.
    pub(super) identity: PeerIdentity,
    /// Servers to contact until the leader is known.
    pub(super) servers: Vec<String>,
}

/// Loads the credentials saved when this server joined, if any.
pub(super) fn earlier(data_dir: &Path) -> Result<Option<Joined>, JoinError> {
    let path = data_dir.join(IDENTITY);
    let Some(bytes) = read(&path)? else { return Ok(None) };
    let unusable = |source| JoinError::StoredIdentity { path: path.clone(), source };
    joined(&StoredIdentity::read(&bytes).map_err(unusable)?).map(Some).map_err(unusable)
}

/// Joins; tries again as long as no server answers.
pub(super) async fn join(data_dir: &Path, seal_key: &Path, join: &Join) -> Result<Joined, JoinError> {
    let (id, key) = drawn(data_dir)?;
    let mut last_problem = String::new();
    let (kept, sealing_keys) = loop {
        match enrol_server(join.servers.clone(), &join.token, &key, &id.to_string()).await {
            Ok(enrolled) => break enrolled,
            Err(error) if error.may_pass() => {
                if last_problem != error.to_string() {
                    tracing::warn!(%error, "cannot join the cluster yet; retrying");
                    last_problem = error.to_string();
                }
                tokio::time::sleep(AGAIN).await;
            }
            Err(error) => return Err(error.into()),
        }
    };
    keep_given(seal_key, &sealing_keys)?;
    write(data_dir, IDENTITY, &kept.write())?;
    let path = data_dir.join(JOINING);
    std::fs::remove_file(&path).map_err(|source| JoinError::File { verb: "remove", path, source })?;
    tracing::info!(server = %id, "joined the cluster");
    joined(&kept).map_err(|source| JoinError::StoredIdentity { path: data_dir.join(IDENTITY), source })
}

fn joined(kept: &StoredIdentity) -> Result<Joined, IdentityFileError> {
    let Subject::Server(id) = kept.subject()? else {
        return Err(IdentityFileError::Damaged("the identity does not belong to a server".to_owned()));
    };
    let mine = kept.credentials()?;
    let identity = PeerIdentity {
        cluster: kept.cluster()?,
        authority: kept.authority()?,
        key: Zeroizing::new(mine.key.pkcs8().to_vec()),
        certificate: mine.certificate,
    };
    Ok(Joined { id, identity, servers: kept.servers.clone() })
}

/// Loads the id and key of an interrupted join, or generates and saves new ones. Format: 8-byte id, then PKCS#8.
fn drawn(data_dir: &Path) -> Result<(ServerId, PrivateKey), JoinError> {
    let path = data_dir.join(JOINING);
    if let Some(bytes) = read(&path)?
        && let Some((id, key)) = bytes.split_first_chunk::<8>()
        && let Ok(key) = PrivateKey::from_pkcs8(key)
    {
        return Ok((ServerId(u64::from_be_bytes(*id)), key));
    }
    let id = random().map_err(|_| KeyError::Random)?.max(1);
    let key = PrivateKey::generate()?;
    let mut bytes = Zeroizing::new(id.to_be_bytes().to_vec());
    bytes.extend_from_slice(key.pkcs8());
    write(data_dir, JOINING, &bytes)?;
    Ok((ServerId(id), key))
}

fn read(path: &Path) -> Result<Option<Zeroizing<Vec<u8>>>, JoinError> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(Zeroizing::new(bytes))),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(source) => Err(JoinError::File { verb: "read", path: path.to_owned(), source }),
    }
}

/// Atomically writes a file that only its owner can read.
fn write(dir: &Path, name: &str, bytes: &[u8]) -> Result<(), JoinError> {
    let written = disk::write_whole(dir, name, bytes).map(drop);
    written.map_err(|source| JoinError::File { verb: "write", path: dir.join(name), source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_is_made_again_with_the_same_id_and_key() {
        let dir = tempfile::tempdir().expect("a directory");
        let (id, key) = drawn(dir.path()).expect("draws");
        let (again, same) = drawn(dir.path()).expect("reads");
        assert_eq!((again, same.public()), (id, key.public()));
        std::fs::write(dir.path().join(JOINING), b"cut").expect("writes");
        let (other, _) = drawn(dir.path()).expect("draws anew");
        assert_ne!(other, id);
        assert!(earlier(dir.path()).expect("reads").is_none());
    }
}
