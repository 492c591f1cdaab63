//! Fetches the receivers of exports from a server. They hold secrets, and are never written to this node's disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::endpoint::EndpointTable;
use proto::id::BlobDigest;
use proto_otlp::{Backoff, Client};
use tokio::sync::watch;

use crate::files::BlobSource;

pub const NOT_FETCHED: &str = "the agent has not received the export's settings from a server yet, and keeps trying";

pub type Clients = BTreeMap<BlobDigest, Result<Client, String>>;

pub async fn fetch(
    mut tables: watch::Receiver<Arc<EndpointTable>>,
    server: Arc<dyn BlobSource>,
    clients: watch::Sender<Clients>,
) {
    // A fetch is written to the servers' log, so a client that cannot be made yet is tried again from memory.
    let (mut backoff, mut fetched) = (Backoff::default(), BTreeMap::<_, Vec<u8>>::new());
    loop {
        let exports = Arc::clone(&tables.borrow_and_update().exports);
        let is_used = |digest: &BlobDigest| exports.values().any(|export| export.receiver == *digest);
        clients.send_modify(|all| all.retain(|digest, _| is_used(digest)));
        fetched.retain(|digest, _| is_used(digest));
        let is_missing = |digest: &BlobDigest| clients.borrow().get(digest).is_none_or(Result::is_err);
        for export in exports.values() {
            if !is_missing(&export.receiver) {
                continue;
            }
            let json = match fetched.remove(&export.receiver) {
                Some(json) => Ok(json),
                None => server.fetch(&export.receiver).await,
            };
            match json.map(|json| (client(&json), json)) {
                Ok((client, json)) => {
                    clients.send_modify(|all| _ = all.insert(export.receiver.clone(), client));
                    fetched.insert(export.receiver.clone(), json);
                }
                Err(error) => tracing::debug!(error, "cannot fetch the OTLP receiver settings of an export"),
            }
        }
        let has_failed = exports.values().any(|export| is_missing(&export.receiver));
        tokio::select! {
            Ok(_) = tables.wait_for(|table| table.exports != exports) => backoff.reset(),
            () = tokio::time::sleep(backoff.after_failure(None)), if has_failed => {}
            else => return,
        }
    }
}

fn client(json: &[u8]) -> Result<Client, String> {
    // The parser's error could quote a secret.
    Client::new(
        &serde_json::from_slice(json)
            .map_err(|_| "the agent cannot read the OTLP receiver's settings; upgrade the agent")?,
    )
}
