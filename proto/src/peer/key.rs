//! A private key, generated on the host that uses it and never sent anywhere.
//!
//! Servers and agents identify themselves with Ed25519. P-256 is for keys that other TLS libraries must accept.

use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING, ED25519, EcdsaKeyPair, Ed25519KeyPair, KeyPair,
    UnparsedPublicKey, VerificationAlgorithm,
};
use rustls::pki_types::PrivatePkcs8KeyDer;
use std::fmt;

use crate::id::ClusterId;

/// Domain separator, so that no other signature can pass as an enrolment proof.
const PURPOSE: &[u8] = b"wherry enrolment 1";
/// Bytes of a P-256 public key. An Ed25519 key has 32.
pub const P256_PUBLIC_BYTES: usize = 65;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error("cannot generate a key, because the system's random number generator failed")]
    Random,
    #[error("the private key for connecting to the cluster is not a valid Ed25519 or P-256 key")]
    NotAKey,
}

/// A private key, redacted in `Debug` output.
pub struct PrivateKey {
    pkcs8: Vec<u8>,
    pair: Pair,
}

enum Pair {
    Ed25519(Ed25519KeyPair),
    P256(Box<EcdsaKeyPair>),
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey")
    }
}

impl Drop for PrivateKey {
    fn drop(&mut self) {
        self.pkcs8.fill(0);
    }
}

// === impl PrivateKey ===

impl PrivateKey {
    /// A new Ed25519 key.
    pub fn generate() -> Result<PrivateKey, KeyError> {
        let random = SystemRandom::new();
        let document = Ed25519KeyPair::generate_pkcs8(&random).map_err(|_| KeyError::Random)?;
        PrivateKey::from_pkcs8(document.as_ref())
    }

    pub fn generate_p256() -> Result<PrivateKey, KeyError> {
        let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &SystemRandom::new());
        PrivateKey::from_pkcs8(document.map_err(|_| KeyError::Random)?.as_ref())
    }

    /// Loads a stored key.
    pub fn from_pkcs8(bytes: &[u8]) -> Result<PrivateKey, KeyError> {
        let p256 = || EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, bytes, &SystemRandom::new());
        let pair = match Ed25519KeyPair::from_pkcs8(bytes) {
            Ok(pair) => Pair::Ed25519(pair),
            Err(_) => Pair::P256(Box::new(p256().map_err(|_| KeyError::NotAKey)?)),
        };
        Ok(PrivateKey { pkcs8: bytes.to_vec(), pair })
    }

    /// The encoded key. Store it so that only its owner can read it.
    pub fn pkcs8(&self) -> &[u8] {
        &self.pkcs8
    }

    pub fn public(&self) -> Vec<u8> {
        match &self.pair {
            Pair::Ed25519(pair) => pair.public_key().as_ref().to_vec(),
            Pair::P256(pair) => pair.public_key().as_ref().to_vec(),
        }
    }

    /// The key in rustls' type.
    pub fn for_tls(&self) -> PrivatePkcs8KeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.pkcs8.clone())
    }
}

fn enrolment(cluster: ClusterId, token: u64, kind: &str, node: &str) -> Vec<u8> {
    let mut message = PURPOSE.to_vec();
    message.extend_from_slice(&cluster.0.to_be_bytes());
    message.extend_from_slice(&token.to_be_bytes());
    for text in [kind, node] {
        // Length-prefixed, so that the encoding is unambiguous.
        message.extend_from_slice(&(text.len() as u64).to_be_bytes());
        message.extend_from_slice(text.as_bytes());
    }
    message
}

/// Signs the enrolment request to prove possession of the private key.
pub fn enrolment_proof(key: &PrivateKey, cluster: ClusterId, token: u64, kind: &str, node: &str) -> Vec<u8> {
    let message = enrolment(cluster, token, kind, node);
    match &key.pair {
        Pair::Ed25519(pair) => pair.sign(&message).as_ref().to_vec(),
        // Fails only without random bytes; the server then refuses the empty proof.
        Pair::P256(pair) => pair.sign(&SystemRandom::new(), &message).map(|s| s.as_ref().to_vec()).unwrap_or_default(),
    }
}

/// Verifies a signature made by `enrolment_proof`.
pub fn proves_enrolment(public: &[u8], proof: &[u8], cluster: ClusterId, token: u64, kind: &str, node: &str) -> bool {
    let algorithm: &dyn VerificationAlgorithm =
        if public.len() == P256_PUBLIC_BYTES { &ECDSA_P256_SHA256_ASN1 } else { &ED25519 };
    UnparsedPublicKey::new(algorithm, public).verify(&enrolment(cluster, token, kind, node), proof).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_is_for_one_enrolment_by_one_key() {
        let (key, other) = (PrivateKey::generate().expect("a key"), PrivateKey::generate().expect("a key"));
        let again = PrivateKey::from_pkcs8(key.pkcs8()).expect("kept");
        assert_eq!(key.public(), again.public());
        let proof = enrolment_proof(&again, ClusterId(1), 2, "agent", "ab");
        assert!(proves_enrolment(&key.public(), &proof, ClusterId(1), 2, "agent", "ab"));
        assert!(!proves_enrolment(&other.public(), &proof, ClusterId(1), 2, "agent", "ab"));
        assert!(!proves_enrolment(&key.public(), &proof, ClusterId(2), 2, "agent", "ab"));
        assert!(!proves_enrolment(&key.public(), &proof, ClusterId(1), 3, "agent", "ab"));
        assert!(!proves_enrolment(&key.public(), &proof, ClusterId(1), 2, "agenta", "b"));
        assert!(!proves_enrolment(&[], &proof, ClusterId(1), 2, "agent", "ab"));
        assert_eq!(format!("{key:?}"), "PrivateKey");
        assert_eq!(PrivateKey::from_pkcs8(b"no").err(), Some(KeyError::NotAKey));
    }
}
