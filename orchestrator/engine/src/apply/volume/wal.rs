//! Records how far a database's write-ahead log has been shipped.

use proto_model::states::CopyEvent;

use super::edit::update;
use crate::copies::wal::{self, QUIET_FAILURES, TRIM_AFTER_PASSES, WINDOW_BYTES, WINDOW_MS};
use crate::model::wal::{Chain, Fault, Shipment, WalChange, WalLog};
use crate::model::{EventKind, Volume};
use crate::state::State;

pub(super) fn change(state: &mut State, volume: &Volume, change: &WalChange) {
    let (mut log, now) = ((*volume.wal).clone(), state.clock);
    let (mut gap, mut warning) = (None, None);
    match change {
        WalChange::Shipped { shipment, broken } => {
            log.chain = Some(extended(volume, shipment));
            (log.failure, log.untrimmed) = (None, log.untrimmed.saturating_add(1));
            // A gap that is over must not come back because a later chain has no base yet.
            log.gap = wal::open_gap(state, volume, now).cloned();
            gap.clone_from(broken);
        }
        WalChange::Failed { cause } => {
            let in_a_row = log.failure.map_or(1, |failure| failure.in_a_row.saturating_add(1));
            log.failure = Some(Fault { cause: cause.clone(), at: now, in_a_row });
            warning = (in_a_row == QUIET_FAILURES).then(|| format!("cannot ship the write-ahead log: {cause}"));
        }
        WalChange::Based { chain: id } => {
            if let Some(chain) = log.chain.as_mut().filter(|chain| chain.last.chain == *id) {
                (chain.has_base, log.untrimmed) = (true, TRIM_AFTER_PASSES);
            }
        }
        WalChange::Trimmed { problem, baseless } => {
            log.untrimmed = 0;
            warning = problem.as_ref().map(|why| format!("cannot remove old parts of the write-ahead log: {why}"));
            if let Some(chain) = log.chain.as_mut().filter(|chain| Some(&chain.last.chain) == baseless.as_ref()) {
                chain.has_base = false;
                gap = Some("the backup target has lost a snapshot that a restore needs".to_owned());
            }
        }
        WalChange::Stopped if wal::keep_ms(state, volume).is_some() => {}
        WalChange::Stopped => log = WalLog::default(),
    }
    if let Some(cause) = gap {
        warning = Some(format!("the write-ahead log has a gap: {cause}"));
        let in_a_row = wal::open_gap(state, volume, now).map_or(1, |gap| gap.in_a_row.saturating_add(1));
        log.gap = Some(Fault { cause, at: now, in_a_row });
    }
    update(state, &volume.key, |volume| *volume.wal = log);
    if let Some(message) = warning {
        state.record(&volume.key, EventKind::Backup(CopyEvent::Warned), message);
    }
}

fn extended(volume: &Volume, shipment: &Shipment) -> Chain {
    let before = volume.wal.chain.as_ref().filter(|chain| chain.last.chain == shipment.chain);
    let began = before.map_or(shipment.began, |chain| chain.window_began);
    let is_full = shipment.began.since_ms(began) >= WINDOW_MS
        || shipment.end.lsn.saturating_sub(shipment.from_lsn) >= WINDOW_BYTES;
    let (window_lsn, window_began) =
        if is_full { (shipment.end.lsn, shipment.began) } else { (shipment.from_lsn, began) };
    let has_base = before.is_some_and(|chain| chain.has_base);
    Chain { last: shipment.clone(), content: volume.content_id(), window_lsn, window_began, has_base }
}
