//! The identity file: stored by agents in their data directory, and by ctl as a context.
//!
//! It contains a private key, so callers must make it readable only by its owner.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

use super::dial::{Credentials, Remote, Trust};
use super::key::{KeyError, PrivateKey};
use super::peer_cert;
use crate::id::ClusterId;
use crate::identity::Subject;

/// Version of the file format.
const VERSION: u32 = 1;

/// A private key, its certificate, and the cluster's CA and server addresses.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredIdentity {
    version: u32,
    /// `HOST:PORT` of each server, as the operator named them.
    pub servers: Vec<String>,
    /// The server addresses last reported by the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub learned: Vec<String>,
    cluster: String,
    subject: String,
    token: u64,
    key: String,
    certificate: String,
    authority: String,
    /// When the certificate was received, on this host's clock.
    pub from_unix_ms: u64,
    /// When the certificate expires, on this host's clock.
    pub until_unix_ms: u64,
}

impl std::fmt::Debug for StoredIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "IdentityFile({} of {})", self.subject, self.cluster)
    }
}

/// A newly issued certificate and its metadata.
#[derive(Debug, Clone)]
pub struct Issued {
    pub cluster: ClusterId,
    pub subject: Subject,
    /// The id of the join token used to enrol.
    pub token: u64,
    /// The certificate in DER.
    pub certificate: Vec<u8>,
    /// The CA certificate in DER.
    pub authority: Vec<u8>,
    /// Start of validity, on this host's clock.
    pub from_unix_ms: u64,
    /// Expiry, on this host's clock.
    pub until_unix_ms: u64,
}

/// Why an identity file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum IdentityFileError {
    #[error(
        "the identity file has format version {0}, but this program supports only versions up to {VERSION}; \
         upgrade the program"
    )]
    Newer(u32),
    #[error("the file is not a valid identity file ({0})")]
    Damaged(String),
}

impl From<KeyError> for IdentityFileError {
    fn from(error: KeyError) -> IdentityFileError {
        IdentityFileError::Damaged(error.to_string())
    }
}

// === impl StoredIdentity ===

impl StoredIdentity {
    pub fn new(servers: Vec<String>, key: &PrivateKey, issued: &Issued) -> StoredIdentity {
        StoredIdentity {
            version: VERSION,
            servers,
            learned: Vec::new(),
            cluster: issued.cluster.to_string(),
            subject: issued.subject.to_string(),
            token: issued.token,
            key: STANDARD.encode(key.pkcs8()),
            certificate: STANDARD.encode(&issued.certificate),
            authority: STANDARD.encode(&issued.authority),
            from_unix_ms: issued.from_unix_ms,
            until_unix_ms: issued.until_unix_ms,
        }
    }

    /// The same identity with a newer certificate.
    pub fn renewed(&self, issued: &Issued) -> StoredIdentity {
        StoredIdentity {
            certificate: STANDARD.encode(&issued.certificate),
            authority: STANDARD.encode(&issued.authority),
            from_unix_ms: issued.from_unix_ms,
            until_unix_ms: issued.until_unix_ms,
            ..self.clone()
        }
    }

    /// Parses the file's JSON and verifies the credentials in it.
    pub fn read(bytes: &[u8]) -> Result<StoredIdentity, IdentityFileError> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        let damaged = |e: serde_json::Error| IdentityFileError::Damaged(e.to_string());
        let Versioned { version } = serde_json::from_slice(bytes).map_err(damaged)?;
        if version > VERSION {
            return Err(IdentityFileError::Newer(version));
        }
        let identity: StoredIdentity = serde_json::from_slice(bytes).map_err(damaged)?;
        identity.verify()?;
        Ok(identity)
    }

    /// The file has no checksum; the CA's signature serves as one. Otherwise damage would show only in a handshake, and
    /// be blamed on the other side.
    fn verify(&self) -> Result<(), IdentityFileError> {
        let damaged = |cause: &str| Err(IdentityFileError::Damaged(cause.to_owned()));
        let Some(signed) = peer_cert::verify(&decoded(&self.certificate)?, &self.authority()?) else {
            return damaged("the identity's certificate or the CA certificate is damaged");
        };
        if signed.key != self.key()?.public() {
            return damaged("the private key does not match the certificate");
        }
        if (signed.name.cluster, signed.name.subject) != (self.cluster()?, self.subject()?) {
            return damaged("the cluster or identity named in the file does not match the certificate");
        }
        Ok(())
    }

    /// Serializes to the file's JSON.
    pub fn write(&self) -> Vec<u8> {
        let mut bytes = serde_json::to_vec_pretty(self).expect("texts and numbers have no failing serializer");
        bytes.push(b'\n');
        bytes
    }

    pub fn key(&self) -> Result<PrivateKey, IdentityFileError> {
        Ok(PrivateKey::from_pkcs8(&decoded(&self.key)?)?)
    }

    pub fn subject(&self) -> Result<Subject, IdentityFileError> {
        self.subject.parse().map_err(|e: crate::identity::NotAName| IdentityFileError::Damaged(e.to_string()))
    }

    pub fn cluster(&self) -> Result<ClusterId, IdentityFileError> {
        self.cluster.parse().map_err(|e: crate::id::IdError| IdentityFileError::Damaged(e.to_string()))
    }

    /// Whether both have the same cluster, subject and key; the certificates may differ.
    pub fn is_same_identity(&self, other: &StoredIdentity) -> bool {
        (&self.cluster, &self.subject, &self.key) == (&other.cluster, &other.subject, &other.key)
    }

    /// The id of the join token used to enrol.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// The cluster's CA certificate in DER.
    pub fn authority(&self) -> Result<Vec<u8>, IdentityFileError> {
        decoded(&self.authority)
    }

    /// The key and certificate for TLS client authentication.
    pub fn credentials(&self) -> Result<Credentials, IdentityFileError> {
        Ok(Credentials { key: self.key()?, certificate: decoded(&self.certificate)? })
    }

    /// A client for the cluster's servers that authenticates with this identity.
    pub fn remote(&self) -> Result<Arc<Remote>, IdentityFileError> {
        let trust = Trust::Authority(self.authority()?);
        let remote = Remote::new(self.servers.clone(), self.cluster()?, trust, Some(self.credentials()?));
        remote.learn(self.learned.clone());
        Ok(Arc::new(remote))
    }

    /// The pause after a failed renewal: a twentieth of the certificate's lifetime, at least half a second.
    pub fn retry_ms(&self) -> u64 {
        (self.until_unix_ms.saturating_sub(self.from_unix_ms) / 20).max(500)
    }

    /// Whether the certificate has expired.
    pub fn is_over(&self, now_unix_ms: u64) -> bool {
        now_unix_ms >= self.until_unix_ms
    }

    /// Whether this host's clock was ahead when it got the certificate, or is behind now. Either way, that clock does
    /// not tell when the certificate is due.
    pub fn is_from_future(&self, now_unix_ms: u64) -> bool {
        self.from_unix_ms >= now_unix_ms.saturating_add(crate::wall_clock::JUMP_MIN_MS)
    }

    /// The midpoint of the certificate's lifetime, after which it should be renewed.
    pub fn half_unix_ms(&self) -> u64 {
        self.from_unix_ms + self.until_unix_ms.saturating_sub(self.from_unix_ms) / 2
    }
}

fn decoded(text: &str) -> Result<Vec<u8>, IdentityFileError> {
    STANDARD.decode(text).map_err(|e| IdentityFileError::Damaged(e.to_string()))
}
