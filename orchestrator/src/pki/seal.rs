//! A sealing key: encrypts secrets before they enter the Raft log, decrypts them, and computes their keyed digests.
//!
//! File I/O is in `key_file`. The raw key is exposed only for storing it or sending it to another server.

use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{Key, XChaCha20Poly1305, XNonce};
use proto::command;
use proto::digest::hex;
use proto::id::BlobDigest;
use sha2::{Digest, Sha256};
use std::path::PathBuf;
use zeroize::{Zeroize, Zeroizing};

use crate::engine::model::Content;

pub(super) const KEY_BYTES: usize = 32;
const NONCE_BYTES: usize = 24;

#[derive(Debug, thiserror::Error)]
pub enum SealError {
    #[error("the sealing key {path} cannot be {verb}: {source}")]
    File { path: PathBuf, verb: &'static str, source: std::io::Error },
    #[error(
        "the sealing key {path} is invalid: the file must contain either {KEY_BYTES} random bytes or the keys \
         written by a key rotation; restore the file from your backup"
    )]
    NotAKey { path: PathBuf },
    #[error(
        "the sealing key {path} can be read by other users (mode {mode:o}); run `{}`",
        command!("chmod 600 {}", path.display())
    )]
    Exposed { path: PathBuf, mode: u32 },
    /// The content was encrypted with a key that this server does not have.
    #[error(
        "secret data {digest} was encrypted with sealing key {key_id}, which this server does not have. Restore \
         the key file (--seal-key) from another server or from your backup, and keep a copy of the current file"
    )]
    OtherKey {
        digest: BlobDigest,
        /// The id of the missing key.
        key_id: String,
    },
    /// This server lacks the key that new content must be encrypted with.
    #[error(
        "the cluster encrypts secrets with sealing key {0}, which this server does not have yet. The server \
         fetches the key automatically, so try again in a moment"
    )]
    NotHeld(String),
    /// The key file already holds the maximum number of keys.
    #[error(
        "the sealing key file {path} already contains the maximum of {keys} keys. Wherry deletes old keys \
         automatically once they are unused"
    )]
    TooMany { path: PathBuf, keys: usize },
    #[error(
        "secret data {digest} failed its integrity check and cannot be used: it was modified after it was \
         encrypted. Check this server's disk for errors"
    )]
    Broken { digest: BlobDigest },
    /// A joining server received no sealing key.
    #[error(
        "the cluster did not send the key that encrypts secrets, because its servers run an older version than \
         this server; upgrade those servers first"
    )]
    NotGiven,
    /// A joining server's key file already holds a different key.
    #[error(
        "{path} contains a sealing key that does not belong to this cluster. Move that file elsewhere, then \
         join again"
    )]
    AnotherIsThere { path: PathBuf },
    #[error("cannot get random bytes from the operating system: {0}")]
    Random(String),
}

pub struct SealingKey {
    key: Zeroizing<[u8; KEY_BYTES]>,
    id: String,
}

impl std::fmt::Debug for SealingKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SealingKey({})", self.id)
    }
}

// === impl SealingKey ===

impl SealingKey {
    pub fn draw() -> Result<SealingKey, SealError> {
        let mut key = [0_u8; KEY_BYTES];
        getrandom::fill(&mut key).map_err(|e| SealError::Random(e.to_string()))?;
        Ok(SealingKey::of(key))
    }

    /// Builds a key from raw bytes; `None` if the length is wrong or all bytes are equal.
    pub fn read(bytes: &[u8]) -> Option<SealingKey> {
        let key: [u8; KEY_BYTES] = bytes.try_into().ok()?;
        (!key.iter().all(|b| *b == key[0])).then(|| SealingKey::of(key))
    }

    fn of(mut key: [u8; KEY_BYTES]) -> SealingKey {
        let mut hash = Sha256::new();
        hash.update(b"wherry key id");
        hash.update(key);
        let id = hex(&hash.finalize()[..8]);
        let read = SealingKey { key: Zeroizing::new(key), id };
        key.zeroize();
        read
    }

    /// A hash of the key that is safe to log and to store in State.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The raw key, for the key file or for another server.
    pub fn bytes(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(self.key.to_vec())
    }

    /// A secret's content address. The hash is keyed, so it cannot be used to confirm a guessed secret.
    pub fn digest(&self, content: &[u8]) -> BlobDigest {
        self.digest_as(b"wherry secret digest, inner", content)
    }

    /// No secret has this digest, so only who may set the project's variables can compute that of a guess.
    pub fn variable_digest(&self, project: &str, name: &str, value: &str) -> BlobDigest {
        self.digest_as(b"wherry variable digest, inner", Zeroizing::new([project, name, value].join("\0")).as_bytes())
    }

    fn digest_as(&self, purpose: &[u8], content: &[u8]) -> BlobDigest {
        let mut inner = Sha256::new();
        inner.update(purpose);
        inner.update(self.key.as_slice());
        inner.update(content);
        let mut outer = Sha256::new();
        outer.update(b"wherry secret digest, outer");
        outer.update(self.key.as_slice());
        outer.update(inner.finalize());
        BlobDigest(hex(&outer.finalize()))
    }

    /// Encrypts `content` with `label` as associated data; decryption needs the same label.
    pub fn seal(&self, label: &BlobDigest, content: &[u8]) -> Result<Content, SealError> {
        let mut nonce = [0_u8; NONCE_BYTES];
        getrandom::fill(&mut nonce).map_err(|e| SealError::Random(e.to_string()))?;
        let payload = Payload { msg: content, aad: label.0.as_bytes() };
        let sealed = self.cipher().encrypt(&XNonce::from(nonce), payload);
        let bytes = sealed.map_err(|_| SealError::Broken { digest: label.clone() })?;
        Ok(Content::Sealed { key_id: self.id.clone(), nonce: nonce.to_vec(), bytes })
    }

    /// Decrypts and authenticates content encrypted with this key.
    pub fn open(&self, label: &BlobDigest, nonce: &[u8], bytes: &[u8]) -> Result<Zeroizing<Vec<u8>>, SealError> {
        let broken = || SealError::Broken { digest: label.clone() };
        let nonce = XNonce::try_from(nonce).map_err(|_| broken())?;
        let payload = Payload { msg: bytes, aad: label.0.as_bytes() };
        self.cipher().decrypt(&nonce, payload).map(Zeroizing::new).map_err(|_| broken())
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new(<&Key>::from(&*self.key))
    }
}
