//! Works out what agents are sent, once for each change of State and for all sessions.

use proto::endpoint::EndpointTable;
use proto::revision::{Epoch, Revision};
use proto::sync::Mutex;
use proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

use super::{SharedSessions, addresses};
use crate::engine::{AssignmentProjection, EndpointProjection, State};

/// Pause after a new endpoint table, for each session. Changes in between travel together, so a server sends at most
/// 5 000 such messages a second.
const PAUSE_PER_SESSION: Duration = Duration::from_micros(200);

#[derive(Debug, Clone)]
pub(super) struct Projections {
    pub(super) sets: watch::Receiver<Arc<AssignmentProjection>>,
    pub(super) tables: watch::Receiver<Arc<SharedTable>>,
    /// The server addresses to advertise to agents.
    pub(super) servers: watch::Receiver<Vec<String>>,
}

/// An endpoint table with its differences to earlier ones: most sessions need the same.
#[derive(Debug, Default)]
pub(super) struct SharedTable {
    pub(super) table: EndpointTable,
    changes: Mutex<BTreeMap<(Epoch, Revision), v1::EndpointChanges>>,
}

impl Projections {
    /// Follows State in a task, which wakes the sessions whose assignment sets may have changed.
    pub(super) fn start(mut states: watch::Receiver<Arc<State>>, sessions: SharedSessions) -> Projections {
        let first = states.borrow_and_update().clone();
        let (mut assignments, mut endpoints) = (AssignmentProjection::new(&first), EndpointProjection::new(&first));
        let (set_sender, sets) = watch::channel(Arc::new(assignments.clone()));
        let (table_sender, tables) = watch::channel(SharedTable::of(&endpoints));
        let (server_sender, servers) = watch::channel(addresses(&first));
        tokio::spawn(async move {
            while states.changed().await.is_ok() && !table_sender.is_closed() {
                let state = states.borrow_and_update().clone();
                let affected = assignments.advance(&state);
                set_sender.send_replace(Arc::new(assignments.clone()));
                let mut pause = Duration::ZERO;
                for (node, line) in sessions.lock().all() {
                    pause += PAUSE_PER_SESSION;
                    if affected.has(node) {
                        line.news.notify_one();
                    }
                }
                server_sender.send_if_modified(|known| std::mem::replace(known, addresses(&state)) != *known);
                if endpoints.advance(&state) {
                    table_sender.send_replace(SharedTable::of(&endpoints));
                    tokio::time::sleep(pause).await;
                }
            }
        });
        Projections { sets, tables, servers }
    }
}

impl SharedTable {
    fn of(endpoints: &EndpointProjection) -> Arc<SharedTable> {
        Arc::new(SharedTable { table: endpoints.table().clone(), changes: Mutex::default() })
    }

    pub(super) fn changes_since(&self, old: &EndpointTable) -> v1::EndpointChanges {
        let mut known = self.changes.lock();
        known.entry((old.epoch, old.revision)).or_insert_with(|| (&self.table.changes_since(old)).into()).clone()
    }
}
