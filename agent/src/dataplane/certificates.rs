//! In the agent: fetches the gateway's certificates with their keys. They are never written to this node's disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_dataplane::network::plan::Certificates;
use gateway::CertificatePem;
use proto::endpoint::EndpointTable;
use proto::gateway::CertificateSource;
use proto::id::BlobDigest;
use tokio::sync::watch;

use crate::files::BlobSource;

const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// While many are fetched. For each change, the data plane builds its table of all routes anew.
const PUBLISH_EVERY: Duration = Duration::from_millis(500);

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
        let (mut new, mut published_at) = (Vec::new(), Instant::now());
        let publish = |new: &mut Vec<(String, CertificatePem)>| {
            certificates.send_if_modified(|all| {
                let is_changed = !new.is_empty();
                all.extend(new.drain(..));
                is_changed
            })
        };
        for source in &wanted.certificates {
            if fetched.get(&source.name) == Some(&source.blobs) {
                continue;
            }
            match pem(&*server, source).await {
                Ok(pem) => {
                    new.push((source.name.clone(), pem));
                    fetched.insert(source.name.clone(), source.blobs.clone());
                }
                Err(error) => {
                    tracing::debug!(name = source.name, error, "cannot fetch a certificate");
                    has_failed = true;
                }
            }
            if published_at.elapsed() >= PUBLISH_EVERY {
                publish(&mut new);
                published_at = Instant::now();
            }
        }
        publish(&mut new);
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
