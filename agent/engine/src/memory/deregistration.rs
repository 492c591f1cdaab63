//! Holds a task's drain back until every node has taken the task out of its load balancing.

use proto_model::assignment::AssignmentSet;
use proto_model::compat::causes::{Cause, STILL_REGISTERED};
use proto_model::endpoint::Deregistrations;
use proto_model::limits::DEREGISTRATION_MAX_MS;
use proto_model::revision::Time;

use super::{Memory, Stopping, TaskMemory};

/// A shorter wait is ordinary, and not worth an entry in the log.
const REPORTED_AFTER_MS: u64 = 1_000;

impl Memory {
    /// Call after `fold`. `told` is `None` with a server that does not keep track: drains then begin at once.
    pub fn follow_deregistrations(&mut self, set: &AssignmentSet, told: Option<&Deregistrations>, now: Time) {
        for (id, task) in &mut self.tasks {
            let Some(Stopping { drains_since: Some(since), is_registered: None | Some(true) }) = task.stopping else {
                continue;
            };
            let (waited_ms, waits_for) = (now.since_ms(since), told.and_then(|told| told.get(id)));
            let drains = task.status.is_ready() && set.tasks.get(id).is_some_and(|task| task.drain_ms > 0);
            let waits =
                drains && told.is_some() && !waits_for.is_some_and(Vec::is_empty) && waited_ms < DEREGISTRATION_MAX_MS;
            task.stopping =
                Some(Stopping { drains_since: Some(if waits { since } else { now }), is_registered: Some(waits) });
            task.change(|status| match waits_for.filter(|_| waits && waited_ms >= REPORTED_AFTER_MS) {
                Some(nodes) => status.message = format!("{STILL_REGISTERED}{}", nodes.join(", ")),
                None if status.cause() == Cause::StillRegistered => status.message.clear(),
                None => {}
            });
        }
    }
}

impl TaskMemory {
    /// Whether its drain waits for other nodes.
    pub fn is_registered(&self) -> bool {
        self.stopping.is_some_and(|stopping| stopping.is_registered == Some(true))
    }
}
