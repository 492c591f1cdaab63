//! Extracts the identity and public key from a certificate of the cluster's CA.

use rustls::pki_types::{CertificateDer, UnixTime};
use std::time::Duration;

use crate::identity::CertificateName;

/// SubjectPublicKeyInfo of an Ed25519 key, up to its 32 bytes (RFC 8410).
const ED25519_SPKI: [u8; 12] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];
/// The same of a P-256 key, up to its 65 bytes (RFC 5480).
const P256_SPKI: [u8; 26] = [
    0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce,
    0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerCert {
    pub name: CertificateName,
    /// The public key, Ed25519 or P-256.
    pub key: Vec<u8>,
}

/// Parses a DER leaf certificate that TLS has verified; `None` if it does not have the form that the CA issues.
pub fn read(leaf: &[u8]) -> Option<PeerCert> {
    let der = CertificateDer::from(leaf);
    let certificate = webpki::EndEntityCert::try_from(&der).ok()?;
    let mut names = certificate.valid_uri_names();
    let name = names.next()?.parse().ok()?;
    if names.next().is_some() {
        return None;
    }
    let spki = certificate.subject_public_key_info();
    let key = spki.strip_prefix(&ED25519_SPKI).or_else(|| spki.strip_prefix(&P256_SPKI))?;
    Some(PeerCert { name, key: key.to_vec() })
}

/// Like `read`, but `None` also unless this CA signed it. It may have expired.
pub(super) fn verify(leaf: &[u8], authority: &[u8]) -> Option<PeerCert> {
    let parsed = read(leaf)?;
    let (leaf, authority) = (CertificateDer::from(leaf), CertificateDer::from(authority));
    let anchors = [webpki::anchor_from_trusted_cert(&authority).ok()?];
    let expiry = UnixTime::since_unix_epoch(Duration::from_millis(parsed.name.until.0));
    let (leaf, usage) = (webpki::EndEntityCert::try_from(&leaf).ok()?, webpki::KeyUsage::client_auth());
    leaf.verify_for_usage(webpki::ALL_VERIFICATION_ALGS, &anchors, &[], expiry, usage, None, None).ok()?;
    Some(parsed)
}
