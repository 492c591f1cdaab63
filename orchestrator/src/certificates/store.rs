//! Reads and writes certificates and keys through the log. A key is sealed before it is proposed.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use proto::gateway::GatewayTable;
use proto::id::BlobDigest;
use proto::spec::BlobKind;
use rcgen::KeyPair;
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::Failure;
use crate::dispatcher::Dispatcher;
use crate::engine::model::gateway::{GatewayChange, ManagedCertificate};
use crate::engine::{Command, Outcome, State};
use crate::pki::sealer::Sealer;
use crate::raft::{Clock, RaftHandle};

/// One node that hangs must not stop all orders.
const SPREAD_WITHIN: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub struct CertificateStore {
    pub raft: RaftHandle,
    pub sealer: Arc<Sealer>,
    pub clock: Arc<dyn Clock>,
    /// Knows which nodes have a challenge.
    pub dispatcher: Dispatcher,
    /// Where the DNS hook is looked for.
    pub data_dir: PathBuf,
}

impl CertificateStore {
    pub(super) fn state(&self) -> Arc<State> {
        self.raft.state().borrow().clone()
    }

    /// Returns once `state` shows the change.
    async fn propose(&self, command: Command) -> Result<(), Failure> {
        match Box::pin(self.raft.propose(None, command)).await?.outcome {
            Outcome::Done { revision, .. } => {
                Ok(self.raft.state().wait_for(|s| s.revision() >= revision).await.map(drop)?)
            }
            Outcome::Rejected(why) => Err(why.into()),
            other => Err(format!("unexpected outcome {other:?}").into()),
        }
    }

    pub(super) async fn change(&self, change: GatewayChange) -> Result<(), Failure> {
        self.propose(Command::ChangeGateway { change }).await
    }

    pub(super) fn get(&self, name: &str) -> Result<ManagedCertificate, Failure> {
        Ok(self.state().gateway().certificates.get(name).cloned().ok_or("the certificate was removed")?)
    }

    pub(super) async fn set(&self, name: &str, certificate: Option<ManagedCertificate>) -> Result<(), Failure> {
        self.change(GatewayChange::SetCertificate { name: name.to_owned(), certificate: certificate.map(Box::new) })
            .await
    }

    pub(super) async fn update(&self, name: &str, change: impl FnOnce(&mut ManagedCertificate)) -> Result<(), Failure> {
        let mut certificate = self.get(name)?;
        change(&mut certificate);
        self.set(name, Some(certificate)).await
    }

    /// Waits until the nodes that are up have loaded a table with a challenge. The authority may ask any of them.
    pub(super) async fn until_nodes_have(&self, has_challenge: impl Fn(&GatewayTable) -> bool) {
        let (deadline, nodes, mut first) = (Instant::now() + SPREAD_WITHIN, &self.dispatcher, None);
        while Instant::now() < deadline && !first.is_some_and(|revision| nodes.all_have_loaded(revision)) {
            sleep(Duration::from_millis(50)).await;
            let table = nodes.table();
            first = first.or(has_challenge(&table.gateway).then_some(table.revision));
        }
    }

    pub(super) async fn put_blob(&self, kind: BlobKind, text: String) -> Result<BlobDigest, Failure> {
        let (state, text) = (self.state(), Zeroizing::new(text));
        let digest = self.sealer.digest(&state, kind, text.as_bytes())?;
        let content = self.sealer.seal(state.key_in_use(), kind, &digest, text.as_bytes())?;
        self.propose(Command::PutBlob { digest: digest.clone(), kind, content }).await.map(|()| digest)
    }

    pub(super) fn blob(&self, digest: &BlobDigest) -> Result<Zeroizing<Vec<u8>>, Failure> {
        Ok(self.sealer.unseal(self.state().blob(digest).ok_or("a stored key or certificate is missing")?)?)
    }

    /// ECDSA on P-256.
    pub(super) async fn new_key(&self) -> Result<BlobDigest, Failure> {
        let pem = KeyPair::generate()?.serialize_pem();
        self.put_blob(BlobKind::Secret, pem).await
    }

    pub(super) fn key(&self, digest: &BlobDigest) -> Result<KeyPair, Failure> {
        Ok(KeyPair::from_pem(str::from_utf8(&self.blob(digest)?)?)?)
    }
}
