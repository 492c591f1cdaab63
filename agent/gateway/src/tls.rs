//! TLS 1.2 and 1.3 towards clients, and the answer to TLS-ALPN-01 (RFC 8737).

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::crypto::ring::Ticketer;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::certificate::challenge_certificate;
use crate::table::CurrentTable;

pub const ACME_PROTOCOL: &[u8] = b"acme-tls/1";

pub fn server_config(table: &Arc<CurrentTable>) -> Result<Arc<ServerConfig>, rustls::Error> {
    let builder =
        ServerConfig::builder_with_provider(proto_tls::crypto_provider()).with_safe_default_protocol_versions()?;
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
