//! Copies audit records to the process log, so that they can be shipped to where the cluster cannot alter them.
//!
//! Only reads State. Skips records created before the server started.

use std::fmt::{Display, Formatter, Result};
use std::sync::Arc;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::engine::State;
use crate::engine::model::AuditRecord;

/// Logs each new audit record once, until the server stops.
pub async fn follow(mut states: watch::Receiver<Arc<State>>, stop: CancellationToken) {
    let mut last = states.borrow_and_update().audit().made();
    loop {
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            () = stop.cancelled() => return,
        }
        let state = states.borrow_and_update().clone();
        for record in state.audit().after(last) {
            tracing::info!(target: "audit", "{}", AuditLine(record));
        }
        last = state.audit().made();
    }
}

/// Formats a record as one string instead of tracing fields, because a server may log thousands per second.
struct AuditLine<'a>(&'a AuditRecord);

impl Display for AuditLine<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let r = self.0;
        write!(f, "audit number={}", r.number)?;
        let fields = [
            ("who", &r.by.who),
            ("from", &r.by.from),
            ("call", &r.call),
            ("project", &r.project),
            ("object", &r.object),
            ("detail", &r.detail),
        ];
        for (name, value) in fields {
            field(f, name, value)?;
        }
        field(f, "outcome", r.outcome.as_str())
    }
}

/// Writes `name="value"`, escaped so that a value cannot forge another field.
fn field(f: &mut Formatter<'_>, name: &str, value: &str) -> Result {
    if value.bytes().all(|b| matches!(b, b' '..=b'~') && !matches!(b, b'"' | b'\\')) {
        for part in [" ", name, "=\"", value, "\""] {
            f.write_str(part)?;
        }
        return Ok(());
    }
    write!(f, " {name}={value:?}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::model::{Asker, AuditOutcome};
    use proto::revision::{Revision, Wall};

    #[test]
    fn a_record_is_one_line_that_cannot_be_forged() {
        let record = AuditRecord {
            number: 7,
            revision: Revision(9),
            at: Wall(0),
            by: Asker { who: "operator/ada".to_owned(), from: "192.0.2.7:40001".to_owned(), project: None },
            call: "ScaleService".to_owned(),
            project: "shop".to_owned(),
            object: "service/web".to_owned(),
            detail: "a\" outcome=\"done\n".to_owned(),
            outcome: AuditOutcome::Refused,
        };
        assert_eq!(
            AuditLine(&record).to_string(),
            "audit number=7 who=\"operator/ada\" from=\"192.0.2.7:40001\" call=\"ScaleService\" project=\"shop\" \
             object=\"service/web\" detail=\"a\\\" outcome=\\\"done\\n\" outcome=\"refused\""
        );
    }
}
