//! The state of the shipping of a database's write-ahead log, for `ctl volume list`, `ctl why` and alerts.

use proto_model::revision::{Time, Wall};

use orchestrator_engine::copies::wal;
use orchestrator_engine::model::Volume;
use orchestrator_engine::state::State;
use orchestrator_engine::words::{ago, span};

/// Several passes may fail, as during a failover, or wait for another user of the repository.
const LATE_MS: u64 = 180_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WalStatus {
    pub target: String,
    /// The end of the present chain.
    pub until: Option<Wall>,
    pub late: Option<String>,
    pub gap: Option<String>,
    has_base: bool,
}

/// `None` if the manifest does not ask for the log to be shipped.
pub fn status(state: &State, volume: &Volume) -> Option<WalStatus> {
    let target = wal::destination(state, volume).filter(|_| !state.is_rehearsal())?.target;
    let (chain, now) = (wal::chain(state, volume), state.clock());
    // A database that is not ready may be starting, and has other alerts if it is not.
    let task = wal::task(state, volume).filter(|_| state.is_node_up(volume.key.node));
    let since = task.and_then(|task| Some(task.ready_since?.max(chain.map_or(Time(0), |chain| chain.last.began))));
    let late = since.filter(|since| now.since_ms(*since) > LATE_MS).map(|_| {
        let failure = volume.wal.failure.as_ref().map(|failure| failure.cause.clone());
        let slow = || format!("no upload has finished for more than {}", span(LATE_MS));
        wal::check(state, volume).err().or(failure).unwrap_or_else(slow)
    });
    let gap = wal::open_gap(state, volume, now).map(|gap| gap.cause.clone());
    let (until, has_base) = (chain.map(|chain| chain.last.until), chain.is_some_and(|chain| chain.has_base));
    Some(WalStatus { target, until, late, gap, has_base })
}

impl WalStatus {
    pub fn problem(&self) -> Option<String> {
        self.late.clone().or_else(|| self.gap.as_ref().map(|cause| format!("it has a gap: {cause}")))
    }

    pub(crate) fn age(&self, wall: Wall) -> String {
        match self.until {
            Some(until) if self.has_base => format!("the log was last shipped {}", ago(until, wall)),
            Some(_) => "the present data cannot be restored to a time until a backup has finished".to_owned(),
            None => "the log of the present data has not been shipped yet".to_owned(),
        }
    }
}
