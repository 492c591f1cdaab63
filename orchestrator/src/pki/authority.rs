//! The cluster's certificate authority (CA). Created once; its private key is stored encrypted in State.
//!
//! A certificate's contents come only from this module and State, never from the requester.

use proto::id::{BlobDigest, ClusterId};
use proto::identity::{CertificateName, Subject, server_name};
use proto::peer::{P256_PUBLIC_BYTES, PrivateKey};
use proto::revision::Wall;
use proto::spec::BlobKind;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PKCS_ED25519, PublicKeyData, SanType, SignatureAlgorithm,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{RootCertStore, ServerConfig};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;

use super::seal::SealError;
use super::sealer::Sealer;
use crate::engine::model::{self, Content};
use crate::raft::PeerIdentity;

/// The CA certificate is valid for 20 years. CA rotation is not implemented.
const AUTHORITY_DAYS: u64 = 20 * 365;
/// The CAs and the cluster's own certificates are valid from 2020 on. One that a clock had dated next year would lock
/// its holder out, who needs it to get another.
const VALID_FROM: Wall = Wall(1_577_836_800_000);

#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// The CA's private key cannot be decrypted.
    #[error("the cluster's CA cannot be used: {0}")]
    Seal(#[from] SealError),
    #[error("the cluster's CA cannot issue a certificate: {0}")]
    Issue(#[from] rcgen::Error),
    #[error("the cluster's CA cannot be used for TLS: {0}")]
    Tls(String),
    #[error(transparent)]
    Key(#[from] proto::peer::KeyError),
}

/// The CA with its private key decrypted, ready to issue certificates.
pub struct Authority {
    certificate: Vec<u8>,
    issuer: Issuer<'static, KeyPair>,
    cluster: ClusterId,
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Authority({})", self.cluster)
    }
}

/// A bare public key, as rcgen takes it.
struct PublicKey<'a>(&'a [u8]);

impl PublicKeyData for PublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }
    fn algorithm(&self) -> &'static SignatureAlgorithm {
        if self.0.len() == P256_PUBLIC_BYTES { &PKCS_ECDSA_P256_SHA256 } else { &PKCS_ED25519 }
    }
}

// === impl Authority ===

impl Authority {
    /// Creates a new CA in the form stored in the Raft log, with its key encrypted.
    pub fn found(cluster: ClusterId, now: Wall, sealer: &Sealer) -> Result<model::Authority, AuthorityError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = own_params(cluster, now).self_signed(&key)?.der().to_vec();
        let label = label(&certificate);
        let key = sealer.seal(None, BlobKind::Secret, &label, key.serialized_der())?;
        Ok(model::Authority { certificate, key })
    }

    /// Decrypts the CA stored in State.
    pub fn open(kept: &model::Authority, cluster: ClusterId, sealer: &Sealer) -> Result<Authority, AuthorityError> {
        let pkcs8 = sealer.open_sealed(&label(&kept.certificate), &kept.key)?;
        let der = PrivateKeyDer::try_from(pkcs8.as_slice()).map_err(|e| AuthorityError::Tls(e.to_owned()))?;
        // P-256, or Ed25519 in a cluster that the first release founded.
        let key = KeyPair::try_from(&der)?;
        // Signing needs only the CA's name and key, so the validity dates do not matter here.
        let issuer = Issuer::new(own_params(cluster, Wall(0)), key);
        Ok(Authority { certificate: kept.certificate.clone(), issuer, cluster })
    }

    /// Re-encrypts the CA's private key with the sealing key `to`.
    pub fn reseal(kept: &model::Authority, sealer: &Sealer, to: &str) -> Result<Content, SealError> {
        sealer.reseal(&label(&kept.certificate), &kept.key, to)
    }

    /// The CA certificate in DER.
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// SHA-256 of the CA certificate, which join tokens carry to pin the CA.
    pub fn pin(&self) -> [u8; 32] {
        Sha256::digest(&self.certificate).into()
    }

    /// A certificate for a public key, DER.
    pub fn issue(&self, name: &CertificateName, key: &[u8], now: Wall) -> Result<Vec<u8>, AuthorityError> {
        self.issue_for_hosts(name, &[], key, now)
    }

    /// The same, also valid for these DNS names and IP addresses.
    pub fn issue_for_hosts(
        &self,
        name: &CertificateName,
        hosts: &[String],
        key: &[u8],
        now: Wall,
    ) -> Result<Vec<u8>, AuthorityError> {
        let mut params = CertificateParams::new(hosts)?;
        params.distinguished_name = named(&name.subject.to_string());
        params.not_before = at(now.min(VALID_FROM));
        params.not_after = at(name.until);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        params.subject_alt_names.push(SanType::URI(name.to_string().try_into()?));
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if matches!(name.subject, Subject::Server(_)) {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
            params.subject_alt_names.push(SanType::DnsName(server_name(self.cluster).try_into()?));
        }
        Ok(params.signed_by(&PublicKey(key), &self.issuer)?.der().to_vec())
    }
}

/// The TLS configuration for this server's listeners: presents its certificate and requests the client's.
pub fn server_config(own: &PeerIdentity) -> Result<ServerConfig, AuthorityError> {
    let tls = |e: &dyn std::fmt::Display| AuthorityError::Tls(e.to_string());
    let key = PrivateKey::from_pkcs8(&own.key)?;
    let provider = proto::peer::crypto_provider();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from(own.authority.clone())).map_err(|e| tls(&e))?;
    // Clients need no certificate to enrol or to show a token; `access` decides.
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone())
        .allow_unauthenticated()
        .build()
        .map_err(|e| tls(&e))?;
    // Send the CA certificate too: a joining client knows only its hash.
    let chain = vec![CertificateDer::from(own.certificate.clone()), CertificateDer::from(own.authority.clone())];
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|e| tls(&e))?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, PrivateKeyDer::Pkcs8(key.for_tls()))
        .map_err(|e| tls(&e))?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    // Disable session resumption, which would skip verifying the client certificate.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

pub(crate) fn own_params(cluster: ClusterId, now: Wall) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = named(&format!("wherry {cluster}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.not_before = at(now.min(VALID_FROM));
    params.not_after = at(now.max(VALID_FROM)) + Duration::from_secs(AUTHORITY_DAYS * 86_400);
    params
}

pub(crate) fn named(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

/// The associated data for encrypting the CA key, which binds the ciphertext to this certificate.
fn label(certificate: &[u8]) -> BlobDigest {
    BlobDigest(format!("authority {}", proto::digest::sha256_hex(certificate)))
}

/// Converts wall time to an X.509 timestamp, in whole seconds.
pub(crate) fn at(wall: Wall) -> time::OffsetDateTime {
    rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(wall.0 / 1_000)
}
