//! The thread that answers, so that no request can delay the node's DNS or its published ports.
//!
//! # Handover
//! Two processes run for a moment, and only the one with the store's lock answers. The successor's connections wait
//! until the predecessor has closed, so it reads every registration that was acknowledged.

use std::fs::{File, TryLockError};
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use proto_model::discovery::{DiscoveryApi, Registrations};
use proto_model::id::ClusterId;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::connection::{Connection, Shared, refuse};
use crate::directory::Catalog;
use crate::dns;
use crate::state::State;
use crate::store::Store;

/// Connections that are being told why they are refused. Further ones are just closed.
const REFUSALS_MAX: usize = 64;
/// Four times the stack on which the tests parse the deepest XML. Only what is used takes memory.
const STACK_BYTES: usize = 8 << 20;
const LOCK_EVERY: Duration = Duration::from_millis(20);
/// Time for the requests under way at a close.
const FINISH_WITHIN: Duration = Duration::from_secs(1);

/// Closes when it is dropped.
#[derive(Debug)]
pub struct Server {
    shared: Arc<Shared>,
    runtime: Handle,
    connections: TaskTracker,
    refusals: Arc<Semaphore>,
    ended: CancellationToken,
}

impl Server {
    pub async fn start(thread_name: &str, store: Store, cluster: ClusterId, catalog: Catalog) -> io::Result<Server> {
        let shared = Arc::new(Shared::new(State::new(store, cluster, catalog)));
        let (connections, ended) = (TaskTracker::new(), CancellationToken::new());
        let (running, at_end) = (run(Arc::clone(&shared), connections.clone()), ended.clone().drop_guard());
        let (started, runtime) = tokio::sync::oneshot::channel();
        std::thread::Builder::new().name(thread_name.to_owned()).stack_size(STACK_BYTES).spawn(move || {
            let _at_end = at_end;
            match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => drop(started.send(Ok(runtime.handle().clone())).map(|()| runtime.block_on(running))),
                Err(error) => drop(started.send(Err(error))),
            }
        })?;
        let runtime = runtime.await.map_err(io::Error::other)??;
        Ok(Server { shared, runtime, connections, refusals: Arc::new(Semaphore::new(REFUSALS_MAX)), ended })
    }

    /// Every later answer is made from this catalog. Registrations of tasks that it lacks are removed.
    pub fn follow(&self, catalog: Catalog) {
        self.shared.state.follow(catalog);
    }

    /// Ends what has run out of time. To be called about once a second.
    pub fn tick(&self) {
        self.shared.state.end_loans();
    }

    pub fn registrations(&self) -> Registrations {
        self.shared.state.registrations()
    }

    /// What a name, in lowercase labels, means to this client; `None` if it is not one of discovery's for it.
    pub fn resolve(&self, client: Ipv4Addr, labels: &[&[u8]]) -> Option<dns::Found> {
        let caller = self.shared.state.directory.borrow().caller(client)?;
        dns::resolve(&caller, labels)
    }

    /// Takes a non-blocking connection, whose source address the kernel's rules have verified.
    pub fn accept(&self, stream: std::net::TcpStream, client: Ipv4Addr, api: DiscoveryApi) {
        let _entered = self.runtime.enter();
        let Ok(watched) = stream.try_clone().and_then(TcpStream::from_std) else { return };
        let Ok(stream) = TcpStream::from_std(stream) else { return };
        match Connection::admit(&self.shared, api, client, watched) {
            Ok(connection) => drop(self.connections.spawn(connection.serve(stream))),
            Err(refusal) => {
                let Ok(place) = Arc::clone(&self.refusals).try_acquire_owned() else { return };
                self.runtime.spawn(async move {
                    refuse(stream, api, refusal).await;
                    drop(place);
                });
            }
        }
    }

    /// Answers the blocking queries, and waits for the thread to end.
    pub async fn close(&self) {
        self.shared.closing.cancel();
        self.ended.cancelled().await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.shared.closing.cancel();
    }
}

async fn run(shared: Arc<Shared>, connections: TaskTracker) {
    let Some(_lock) = shared.closing.run_until_cancelled(lock(&shared.state.store)).await else { return };
    shared.state.take_over_store();
    shared.opened.cancel();
    shared.closing.cancelled().await;
    connections.close();
    // The rest ends with the runtime.
    let _ = timeout(FINISH_WITHIN, connections.wait()).await;
}

async fn lock(store: &Store) -> Option<File> {
    loop {
        match store.try_lock() {
            Ok(file) => return Some(file),
            Err(TryLockError::WouldBlock) => sleep(LOCK_EVERY).await,
            Err(TryLockError::Error(error)) => {
                tracing::warn!(%error, "cannot lock the file that stores service registrations; an upgrade could lose the most recent \
                 registrations");
                return None;
            }
        }
    }
}
