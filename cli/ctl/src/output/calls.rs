//! The rows of `ctl top calls`. Pure.

use proto::duration::age;
use proto::service_calls::{CalleeKind, Destination};
use proto::v1;
use serde::Serialize;

use super::table::{Cell, Table};
use super::{size, style};
use crate::name::full;

/// Two readings.
const IDLE_AFTER_MS: u64 = 10_000;

/// An item of a `CallList`.
#[derive(Debug, Serialize)]
pub struct CallRow {
    caller: String,
    pub destination: String,
    kind: &'static str,
    opened: u64,
    answered: u64,
    refused: u64,
    sent_bytes: u64,
    received_bytes: u64,
    idle_ms: u64,
    problem: String,
    cause: String,
    next: String,
}

impl CallRow {
    pub fn new(edge: v1::CallEdge) -> Option<CallRow> {
        let (destination, counts) = (Destination::try_from(edge.destination?).ok()?, edge.counts.unwrap_or_default());
        Some(CallRow {
            caller: full(&edge.caller?),
            destination: destination.to_string(),
            kind: destination.kind.as_str(),
            opened: counts.opened,
            answered: counts.answered,
            refused: counts.refused,
            sent_bytes: counts.sent_bytes,
            received_bytes: counts.received_bytes,
            idle_ms: edge.idle_ms,
            problem: edge.problem,
            cause: edge.cause,
            next: edge.next,
        })
    }

    /// The line that tells why it fails.
    pub fn failure(&self) -> Option<String> {
        (!self.problem.is_empty()).then(|| format!("{}: {}", self.caller, self.cause))
    }

    fn status(&self) -> Cell {
        match self.problem.as_str() {
            "" if self.idle_ms > IDLE_AFTER_MS => format!("idle for {}", age(self.idle_ms)).into(),
            "" if self.kind == CalleeKind::Unresolved.as_str() => "does not resolve".into(),
            "" if self.received_bytes == 0 && self.refused > 0 => "not accepted".into(),
            "" if self.received_bytes == 0 => "no reply".into(),
            "" => "active".into(),
            problem => Cell::styled(problem.to_owned(), style::BAD),
        }
    }
}

pub fn table(rows: &[CallRow]) -> Table {
    let mut table =
        Table::new(&["CALLER", "DESTINATION", "OPENED", "ANSWERED", "REFUSED", "SENT", "RECEIVED", "STATUS"]);
    for row in rows {
        table.row(vec![
            row.caller.as_str().into(),
            row.destination.as_str().into(),
            row.opened.to_string().into(),
            row.answered.to_string().into(),
            row.refused.to_string().into(),
            size::bytes(row.sent_bytes).into(),
            size::bytes(row.received_bytes).into(),
            row.status(),
        ]);
    }
    table
}

/// What the table does not show.
pub fn notes(answer: &v1::GetCallsResponse) -> Vec<String> {
    if !answer.is_counted {
        return vec!["calls are not counted; an admin can run `ctl cluster settings --count-calls true`".to_owned()];
    }
    let which = if answer.calls.is_empty() { "no calls were seen in" } else { "the counts are for" };
    let period = format!(
        "{which} the last {}; idle connections and errors inside a connection are not seen",
        age(answer.period_ms)
    );
    let crowded = answer.crowded.iter().map(|key| format!("{} has more destinations than are counted", full(key)));
    let old = answer.uncounted_nodes.iter().map(|node| format!("the agent of {node} is too old to count calls"));
    [period].into_iter().chain(crowded).chain(old).collect()
}

/// Why calls may be missing although they should be counted.
pub fn problems(answer: &v1::GetCallsResponse) -> Vec<String> {
    let line = |node| format!("{node} cannot count calls; the log of its agent has the reason");
    answer.failing_nodes.iter().map(line).collect()
}
