//! TLS 1.2 and 1.3 towards clients, and the answer to TLS-ALPN-01 (RFC 8737).

use std::sync::Arc;

use rcgen::{CertificateParams, CustomExtension, KeyPair};
use ring::digest::{SHA256, digest};
use rustls::ServerConfig;
use rustls::crypto::ring::{Ticketer, default_provider, sign::any_ecdsa_type};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::config::CertificatePem;
use crate::server::CurrentTable;

pub const ACME_PROTOCOL: &[u8] = b"acme-tls/1";

pub fn server_config(table: &Arc<CurrentTable>) -> Result<Arc<ServerConfig>, rustls::Error> {
    let builder =
        ServerConfig::builder_with_provider(Arc::new(default_provider())).with_safe_default_protocol_versions()?;
    let mut config = builder.with_no_client_auth().with_cert_resolver(table.clone());
    config.alpn_protocols = [ACME_PROTOCOL, b"h2", b"http/1.1", b"http/1.0"].map(<[u8]>::to_vec).into();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.ticketer = Ticketer::new()?;
    config.send_tls13_tickets = 1;
    Ok(Arc::new(config))
}

impl ResolvesServerCert for CurrentTable {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let (table, host) = (self.get(), hello.server_name().unwrap_or_default().trim_end_matches('.'));
        if hello.alpn().is_some_and(|mut offered| offered.any(|protocol| protocol == ACME_PROTOCOL)) {
            let challenge = table.config.challenges.iter().find(|challenge| challenge.host == host)?;
            return challenge_certificate(host, &challenge.key_authorization).map(Arc::new);
        }
        if host.is_empty() { table.certificate_without_name() } else { table.certificate(host) }
    }
}

fn challenge_certificate(host: &str, key_authorization: &str) -> Option<CertifiedKey> {
    let (key, mut params) = (KeyPair::generate().ok()?, CertificateParams::new([host.to_owned()]).ok()?);
    let proof = digest(&SHA256, key_authorization.as_bytes());
    params.custom_extensions.push(CustomExtension::new_acme_identifier(proof.as_ref()));
    let chain = vec![params.self_signed(&key).ok()?.der().clone()];
    Some(CertifiedKey::new(chain, any_ecdsa_type(&PrivateKeyDer::Pkcs8(key.serialize_der().into())).ok()?))
}

/// The error never quotes the PEM.
pub fn certified_key(CertificatePem(pem): &CertificatePem) -> Result<CertifiedKey, String> {
    let chain: Vec<_> =
        CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().map_err(|_| "it is not PEM")?;
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| "it has no unencrypted private key")?;
    CertifiedKey::from_der(chain, key, &default_provider()).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => "the key belongs to another certificate".to_owned(),
        rustls::Error::NoCertificatesPresented => "it has only a key".to_owned(),
        other => other.to_string(),
    })
}
