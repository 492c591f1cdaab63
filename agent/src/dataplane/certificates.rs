//! In the agent: fetches the gateway's certificates with their keys. They are never written to this node's disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_dataplane::network::plan::Certificates;
use gateway::CertificatePem;
use proto::endpoint::EndpointTable;
use proto::gateway::CertificateSource;
use proto::id::BlobDigest;
use tokio::sync::watch;

use crate::files::BlobSource;

const AGAIN_AFTER: Duration = Duration::from_secs(1);

pub async fn fetch(
    mut tables: watch::Receiver<Arc<EndpointTable>>,
    server: Arc<dyn BlobSource>,
    certificates: watch::Sender<Certificates>,
) {
    let mut fetched: BTreeMap<String, Vec<String>> = BTreeMap::new();
    loop {
        let (wanted, mut has_failed) = (Arc::clone(&tables.borrow_and_update().gateway), false);
        for (name, _) in fetched.extract_if(.., |name, _| !wanted.has_certificate(name)) {
            certificates.send_modify(|all| _ = all.remove(&name));
        }
        for source in &wanted.certificates {
            if fetched.get(&source.name) == Some(&source.blobs) {
                continue;
            }
            match pem(&*server, source).await {
                Ok(pem) => {
                    certificates.send_modify(|all| _ = all.insert(source.name.clone(), pem));
                    fetched.insert(source.name.clone(), source.blobs.clone());
                }
                Err(error) => {
                    tracing::debug!(name = source.name, error, "cannot fetch a certificate");
                    has_failed = true;
                }
            }
        }
        if has_failed {
            tokio::time::sleep(AGAIN_AFTER).await;
        } else if tables.wait_for(|table| table.gateway != wanted).await.is_err() {
            return;
        }
    }
}

async fn pem(server: &dyn BlobSource, source: &CertificateSource) -> Result<CertificatePem, String> {
    let mut parts = Vec::new();
    for digest in &source.blobs {
        parts.push(server.fetch(&BlobDigest(digest.clone())).await?);
    }
    Ok(CertificatePem(String::from_utf8_lossy(&parts.join(&b'\n')).into()))
}
