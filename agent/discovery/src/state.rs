//! The catalog and the registry behind one lock. Each change is saved and published before its call returns.

use std::time::{Instant, UNIX_EPOCH};

use proto_model::discovery::Registrations;
use proto_model::id::ClusterId;
use proto_model::sync::Mutex;
use tokio::sync::watch;

use crate::directory::{Caller, Catalog, Directory};
use crate::message::{Change, Refusal};
use crate::registry::Registry;
use crate::store::Store;

#[derive(Debug)]
pub struct State {
    pub directory: watch::Sender<Directory>,
    pub store: Store,
    cluster: ClusterId,
    sources: Mutex<Sources>,
}

#[derive(Debug)]
struct Sources {
    catalog: Catalog,
    registry: Registry,
    /// False while a predecessor may still write the file.
    owns_store: bool,
}

impl State {
    /// Removes nothing yet: after a crash, the first catalog may be older than the registry.
    pub fn new(store: Store, cluster: ClusterId, catalog: Catalog) -> State {
        let sources = Mutex::new(Sources { catalog, registry: store.load(cluster), owns_store: false });
        let state = State { directory: watch::Sender::default(), store, cluster, sources };
        state.publish(&state.sources.lock());
        state
    }

    /// Reads what a predecessor has accepted in its last moments.
    pub fn take_over_store(&self) {
        let mut sources = self.sources.lock();
        (sources.registry, sources.owns_store) = (self.store.load(self.cluster), true);
        self.publish(&sources);
    }

    pub fn follow(&self, catalog: Catalog) {
        let mut sources = self.sources.lock();
        if catalog.prune(&mut sources.registry) {
            self.save(&sources);
        }
        sources.catalog = catalog;
        self.publish(&sources);
    }

    pub fn change(&self, caller: &Caller, change: Change) -> Result<(), Refusal> {
        let mut sources = self.sources.lock();
        let Sources { catalog, registry, .. } = &mut *sources;
        if catalog.change(registry, caller, change, Instant::now())? {
            self.save(&sources);
            self.publish(&sources);
        }
        Ok(())
    }

    pub fn end_loans(&self) {
        let is_due = self.directory.borrow().succession.is_due(unix_ms());
        if is_due {
            self.publish(&self.sources.lock());
        }
    }

    pub fn registrations(&self) -> Registrations {
        let sources = self.sources.lock();
        sources.registry.all().into_iter().filter(|(task, _)| sources.catalog.tasks.contains_key(task)).collect()
    }

    /// A full disk does not fail the call, because many programs exit if they cannot register.
    fn save(&self, sources: &Sources) {
        if sources.owns_store
            && let Err(error) = self.store.save(self.cluster, &sources.registry)
        {
            tracing::error!(%error, "cannot save service registrations; a restart of the data plane would lose the most recent \
             registrations");
        }
    }

    fn publish(&self, sources: &Sources) {
        let next = self.directory.borrow().next(&sources.catalog, &sources.registry, unix_ms());
        self.directory.send_replace(next);
    }
}

fn unix_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}
