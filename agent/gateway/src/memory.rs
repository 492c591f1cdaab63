//! Keeps the process within its memory budget, by closing the connections of the clients that hold the most.
//!
//! What a request holds depends on hyper, TLS and both peers, so it is measured instead of estimated: whatever can make
//! memory grow is counted, and every few megabytes the kernel is asked.

use std::cell::Cell;
use std::collections::HashMap;
use std::fs::File;
use std::net::IpAddr;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, Mutex};

use tokio::task::AbortHandle;

use crate::lock::locked;

/// What a new connection or request counts as.
pub const START_BYTES: usize = 64 << 10;
const MEASURE_EVERY_MIN: u64 = 1 << 20;
/// A load of this weight, two busy HTTP/2 connections, is never cut: it cannot be what has used the memory up.
const WEIGHT_MIN: u64 = 260;
/// Freed memory stays resident for a while, so after a cut only this much growth leads to another.
const GROWTH_BYTES: u64 = 8 << 20;

thread_local!(static UNTIL_MEASURED: Cell<u64> = const { Cell::new(0) });

#[derive(Debug, Default)]
pub struct MemoryBudget {
    /// 0 until the gateway has settings.
    pub limit_bytes: AtomicU64,
    /// How many connections it has closed.
    pub closed: AtomicU64,
    next_id: AtomicU64,
    connections: Mutex<HashMap<u64, Arc<Load>>>,
    pressure: Mutex<Option<Pressure>>,
}

/// One connection.
#[derive(Debug)]
struct Load {
    /// Its client, or the connection alone if that is a proxy for many.
    owner: (IpAddr, Option<u64>),
    /// 1, and one for each HTTP/2 stream whose data it may hold.
    weight: AtomicU64,
    tasks: Mutex<Vec<AbortHandle>>,
}

/// A connection's place in the budget, until it is dropped.
#[derive(Debug)]
pub struct Share {
    budget: Arc<MemoryBudget>,
    id: u64,
    load: Arc<Load>,
}

/// What is known while the process is over its budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Pressure {
    /// The least that was resident since the last cut.
    resident: u64,
    allowed_weight: u64,
}

impl Pressure {
    fn after(before: Option<Pressure>, resident: u64, weight: u64) -> Pressure {
        match before.filter(|before| resident < before.resident + GROWTH_BYTES) {
            Some(before) => Pressure { resident: resident.min(before.resident), ..before },
            None => {
                let held = before.map_or(weight, |before| before.allowed_weight.min(weight));
                Pressure { resident, allowed_weight: (held / 4 * 3).max(WEIGHT_MIN) }
            }
        }
    }
}

impl MemoryBudget {
    pub fn share(self: &Arc<Self>, client: IpAddr, is_proxy: bool) -> Share {
        let id = self.next_id.fetch_add(1, Relaxed);
        let load =
            Arc::new(Load { owner: (client, is_proxy.then_some(id)), weight: 1.into(), tasks: Mutex::default() });
        locked(&self.connections).insert(id, Arc::clone(&load));
        Share { budget: Arc::clone(self), id, load }
    }

    /// Returns after how many more bytes this thread should measure again.
    fn measure(&self) -> u64 {
        let (limit, resident) = (self.limit_bytes.load(Relaxed), resident_bytes().unwrap_or(0));
        let mut pressure = locked(&self.pressure);
        if limit == 0 || resident <= limit {
            *pressure = None;
            return (limit.saturating_sub(resident) / 32).max(MEASURE_EVERY_MIN);
        }
        let mut connections = locked(&self.connections);
        let weight = connections.values().map(|load| load.weight.load(Relaxed)).sum();
        let was_pressed = pressure.is_some();
        let now = Pressure::after(*pressure, resident, weight);
        *pressure = Some(now);
        let closed = heaviest(&connections, weight.saturating_sub(now.allowed_weight));
        let closed = Vec::from_iter(closed.iter().filter_map(|id| connections.remove(id)));
        drop((connections, pressure));
        closed.iter().for_each(|load| locked(&load.tasks).iter().for_each(AbortHandle::abort));
        self.closed.fetch_add(closed.len() as u64, Relaxed);
        if let Some(first) = closed.first().filter(|_| !was_pressed) {
            let (client, mib) = (first.owner.0, resident >> 20);
            tracing::warn!(%client, mib, "the gateway has exceeded its memory limit and is closing the \
                connections of the busiest clients; raise the limit with `ctl gateway settings \
                memory=SIZE`");
        }
        MEASURE_EVERY_MIN
    }
}

/// Connections of at least this weight together: the newest of the heaviest clients first.
fn heaviest(connections: &HashMap<u64, Arc<Load>>, mut excess: u64) -> Vec<u64> {
    if excess == 0 {
        return Vec::new();
    }
    let mut all = Vec::from_iter(connections.iter().map(|(id, load)| (*id, load.owner, load.weight.load(Relaxed))));
    all.sort_unstable();
    // Each is ranked by what its client held once it was open.
    let mut held = HashMap::<_, u64>::new();
    let rank =
        |(id, owner, weight)| (*held.entry(owner).and_modify(|sum| *sum += weight).or_insert(weight), id, weight);
    let mut ranked = Vec::from_iter(all.into_iter().map(rank));
    ranked.sort_unstable();
    let mut closed = Vec::new();
    while let Some((_, id, weight)) = ranked.pop().filter(|_| excess > 0) {
        excess = excess.saturating_sub(weight);
        closed.push(id);
    }
    closed
}

fn resident_bytes() -> Option<u64> {
    // It stays open, so that it takes one system call, and works when a flood has used up the file descriptors.
    static STATUS: LazyLock<Option<File>> = LazyLock::new(|| File::open("/proc/self/status").ok());
    let mut bytes = [0; 16 << 10];
    let length = STATUS.as_ref()?.read_at(&mut bytes, 0).ok()?;
    let status = String::from_utf8_lossy(&bytes[..length]);
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.trim().strip_suffix(" kB")?;
    Some(kib.parse::<u64>().ok()? << 10)
}

impl Share {
    /// Names a task that holds the connection's socket.
    pub fn add_holder(&self, task: AbortHandle) {
        locked(&self.load.tasks).push(task);
    }

    /// A stream's response can stay in the connection's buffers after it has ended, so the weight never falls.
    pub fn add_stream(&self, streams_max: u32) {
        if self.load.weight.load(Relaxed) <= streams_max.into() {
            self.load.weight.fetch_add(1, Relaxed);
        }
    }

    /// Counts bytes that may stay in memory.
    pub fn charge(&self, bytes: usize) {
        UNTIL_MEASURED.set(UNTIL_MEASURED.get().checked_sub(bytes as u64).unwrap_or_else(|| self.budget.measure()));
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        locked(&self.budget.connections).remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_growth_leads_to_another_cut() {
        let first = Pressure::after(None, 200 << 20, 4_000);
        assert_eq!(first.allowed_weight, 3_000);
        assert_eq!(Pressure::after(Some(first), 201 << 20, 3_500), first);
        assert_eq!(Pressure::after(Some(first), 208 << 20, 3_500).allowed_weight, 2_250);
        assert_eq!(Pressure::after(None, 900 << 20, 10).allowed_weight, WEIGHT_MIN);
    }

    #[test]
    fn the_client_that_holds_most_loses_first_and_a_proxy_is_many_clients() {
        let budget = Arc::<MemoryBudget>::default();
        let open = |last, is_proxy| budget.share([192, 0, 2, last].into(), is_proxy);
        let greedy = [open(1, false), open(1, false), open(1, false)];
        let _others = [open(2, false), open(3, true), open(3, true), open(3, true), open(3, true)];
        assert_eq!(heaviest(&locked(&budget.connections), 2), [greedy[2].id, greedy[1].id]);
        (0..9).for_each(|_| greedy[2].add_stream(4));
        assert_eq!(heaviest(&locked(&budget.connections), 5), [greedy[2].id]);
        assert_eq!(heaviest(&locked(&budget.connections), 6).len(), 2);
    }
}
