//! Certificates with their keys, as rustls takes them: read from PEM, or made for TLS-ALPN-01 (RFC 8737).

use rcgen::{CertificateParams, CustomExtension, KeyPair};
use ring::digest::{SHA256, digest};
use rustls::crypto::ring::sign::any_ecdsa_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use rustls::sign::CertifiedKey;

use crate::config::CertificatePem;

/// The error never quotes the PEM.
pub fn certified_key(CertificatePem(pem): &CertificatePem) -> Result<CertifiedKey, String> {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|_| "the certificate is not in PEM format")?;
    let key =
        PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| "the PEM data has no unencrypted private key")?;
    CertifiedKey::from_der(chain, key, &proto_tls::crypto_provider()).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => "the private key does not match the certificate".to_owned(),
        rustls::Error::NoCertificatesPresented => "the PEM data has only a key and no certificate".to_owned(),
        other => other.to_string(),
    })
}

pub fn challenge_certificate(host: &str, key_authorization: &str) -> Option<CertifiedKey> {
    let (key, mut params) = (KeyPair::generate().ok()?, CertificateParams::new([host.to_owned()]).ok()?);
    let proof = digest(&SHA256, key_authorization.as_bytes());
    params.custom_extensions.push(CustomExtension::new_acme_identifier(proof.as_ref()));
    let chain = vec![params.self_signed(&key).ok()?.der().clone()];
    Some(CertifiedKey::new(chain, any_ecdsa_type(&PrivateKeyDer::Pkcs8(key.serialize_der().into())).ok()?))
}
