//! Lets one audit record cover all sealed variables of a container.
//!
//! A node fetches each value by itself. With a record for each, a frequent job would push all others out of its
//! project's share of the audit.

use proto::id::TaskId;
use proto::sync::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::Instant;

const COVERED_FOR: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct VariableAudit(Mutex<BTreeMap<TaskId, (Instant, AuditedFlag)>>);

/// It is set once the record has been committed.
pub(super) type AuditedFlag = Arc<OnceCell<()>>;

impl VariableAudit {
    pub(super) fn audited_flag(&self, task: TaskId, now: Instant) -> AuditedFlag {
        let mut recent = self.0.lock();
        recent.retain(|_, (at, _)| now < *at + COVERED_FOR);
        Arc::clone(&recent.entry(task).or_insert_with(|| (now, AuditedFlag::default())).1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_covers_one_task_for_a_while() {
        let (audit, now) = (VariableAudit::default(), Instant::now());
        audit.audited_flag(TaskId(1), now).set(()).unwrap();
        let is_covered = |task, after| audit.audited_flag(TaskId(task), now + after).initialized();
        assert!(is_covered(1, COVERED_FOR / 2) && !is_covered(2, COVERED_FOR / 2) && !is_covered(1, COVERED_FOR));
    }
}
