//! The listening sockets of the data plane by name, so that the next version can take them over without closing one.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, MutexGuard};

use proto::sync::Mutex;
use socket2::Socket;
use tokio_util::sync::CancellationToken;

pub type NamedSockets = BTreeMap<String, Vec<Socket>>;

#[derive(Debug, Clone, Default)]
pub struct Sockets {
    registry: Arc<Mutex<Registry>>,
    /// Cancelled when a successor serves the sockets: stop reading from them, and finish what is under way.
    pub handed_over: CancellationToken,
}

#[derive(Debug, Default)]
struct Registry {
    inherited: NamedSockets,
    in_use: NamedSockets,
}

/// Keeps sockets in the registry until it is dropped.
#[derive(Debug)]
pub struct Registration {
    sockets: Sockets,
    name: String,
}

impl Sockets {
    pub fn inheriting(inherited: NamedSockets) -> Sockets {
        let sockets = Sockets::default();
        sockets.lock().inherited = inherited;
        sockets
    }

    /// The predecessor's sockets of this name, or else those that `bind` makes.
    pub fn open(
        &self,
        name: String,
        bind: impl FnOnce() -> io::Result<Vec<Socket>>,
    ) -> io::Result<(Vec<Socket>, Registration)> {
        let mut registry = self.lock();
        let sockets = registry.inherited.remove(&name).map_or_else(bind, Ok)?;
        registry.in_use.insert(name.clone(), duplicates(&sockets)?);
        Ok((sockets, Registration { sockets: self.clone(), name }))
    }

    /// Closes the inherited sockets that nobody asked for.
    pub fn close_unclaimed(&self) {
        self.lock().inherited.clear();
    }

    pub fn for_successor(&self) -> io::Result<NamedSockets> {
        self.lock().in_use.iter().map(|(name, sockets)| Ok((name.clone(), duplicates(sockets)?))).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock()
    }
}

fn duplicates(sockets: &[Socket]) -> io::Result<Vec<Socket>> {
    sockets.iter().map(Socket::try_clone).collect()
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.sockets.lock().in_use.remove(&self.name);
    }
}
