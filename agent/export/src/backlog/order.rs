//! Keeps the containers of one replica in step while a backlog is sent.
//!
//! They are one stream in Loki, which rejects lines that are an hour older than the newest of their stream.

use std::collections::BTreeMap;

use super::Backlog;

/// How far a log may be ahead of the oldest unsent line of its replica.
const LEAD_MAX_NS: u64 = 30 * 60 * 1_000_000_000;

pub(super) enum Turn {
    Waits,
    Until(u64),
}

impl Backlog {
    /// By container id, for the logs that share their replica with another that has unsent lines.
    pub(super) fn turns(&mut self) -> BTreeMap<String, Turn> {
        let (mut replicas, mut turns) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for (id, log) in
            self.stored.logs.iter_mut().filter(|(_, log)| log.sent.is_some() && log.spooled_bytes != Some(0))
        {
            let origin = &log.origin;
            let name = origin.run_of.as_ref().unwrap_or(&origin.service.service);
            let replica = (origin.service.project.clone(), name.clone(), origin.slot);
            replicas.entry(replica).or_default().push((id, log));
        }
        for logs in replicas.into_values().filter(|logs| logs.len() > 1) {
            // A log that cannot be read holds up no other.
            let unsent = Vec::from_iter(logs.into_iter().filter_map(|(id, log)| {
                let spooled = log.spooled_bytes.map(|_| log.files.moved_to(&self.dir.join(id)));
                Some((log.cursor.next_at_ns(spooled.as_ref().unwrap_or(&log.files), log.since_ns).ok()??, id))
            }));
            let Some((oldest, _)) = unsent.iter().min().filter(|_| unsent.len() > 1) else { continue };
            let until = oldest.saturating_add(LEAD_MAX_NS);
            for (next, id) in unsent {
                turns.insert(id.clone(), if next > until { Turn::Waits } else { Turn::Until(until) });
            }
        }
        turns
    }
}
