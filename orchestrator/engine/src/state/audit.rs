//! The audit log in State. Changes, secret reads and denials have separate ring buffers, so they cannot evict each
//! other.
//!
//! Records are immutable and are dropped only when their ring is full. Dropped records are counted.

use proto_model::limits::{AUDIT_CHANGES_KEPT, AUDIT_READS_KEPT, AUDIT_REFUSALS_KEPT};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::sync::Arc;

use super::history::{Eviction, History, Record};
use crate::model::{AuditOutcome, AuditRecord};

/// All records that are kept.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Audit {
    made: u64,
    changes: RecordRing,
    reads: RecordRing,
    refusals: RecordRing,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct RecordRing {
    kept: History<AuditRecord>,
    lost: u64,
}

/// The number of records evicted from each ring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuditLoss {
    pub changes: u64,
    pub reads: u64,
    pub refusals: u64,
}

// === impl Audit ===

impl Audit {
    /// How many records there have ever been: the number of the newest.
    pub fn made(&self) -> u64 {
        self.made
    }

    /// The number of evicted records by kind.
    pub fn lost(&self) -> AuditLoss {
        AuditLoss { changes: self.changes.lost, reads: self.reads.lost, refusals: self.refusals.lost }
    }

    /// The records after a number, in order.
    pub fn after(&self, number: u64) -> impl Iterator<Item = &Arc<AuditRecord>> {
        let mut rings = [&self.changes, &self.reads, &self.refusals].map(|ring| ring.after(number).peekable());
        std::iter::from_fn(move || {
            let next = rings.iter_mut().filter_map(|r| r.peek().map(|record| record.number)).min()?;
            rings.iter_mut().find_map(|r| r.next_if(|record| record.number == next))
        })
    }

    /// Appends a record, which must have the next number.
    pub(crate) fn push(&mut self, record: AuditRecord, eviction: Eviction) {
        self.made += 1;
        debug_assert_eq!(record.number, self.made, "records are numbered without gaps");
        let (ring, kept) = match record.outcome {
            AuditOutcome::Done | AuditOutcome::Unchanged => (&mut self.changes, AUDIT_CHANGES_KEPT),
            AuditOutcome::Given => (&mut self.reads, AUDIT_READS_KEPT),
            AuditOutcome::Refused => (&mut self.refusals, AUDIT_REFUSALS_KEPT),
        };
        ring.lost += u64::from(ring.kept.push(record.number, record, kept, eviction));
    }

    /// Describes each violated invariant.
    pub(crate) fn violations(&self) -> Vec<String> {
        let rings = [
            (&self.changes, AUDIT_CHANGES_KEPT),
            (&self.reads, AUDIT_READS_KEPT),
            (&self.refusals, AUDIT_REFUSALS_KEPT),
        ];
        let mut found = Vec::new();
        for (ring, max) in rings {
            if ring.kept.len() > max {
                found.push(format!("a ring of the audit keeps {} records, at most {max}", ring.kept.len()));
            }
        }
        let all: u64 = rings.iter().map(|(ring, _)| ring.kept.len() as u64 + ring.lost).sum();
        if all != self.made {
            found.push(format!("the audit made {} records and knows of {all}", self.made));
        }
        // Check only the newest two; a full scan after every command would be too slow.
        for (ring, _) in rings {
            let newest: Vec<u64> = ring.kept.after(0).rev().take(2).map(|(_, record)| record.number).collect();
            if newest.first().is_some_and(|n| *n > self.made) || matches!(newest[..], [a, b] if a <= b) {
                found.push(format!("records of the audit are out of order: {newest:?} of {}", self.made));
            }
        }
        found
    }
}

// === impl RecordRing ===

impl RecordRing {
    fn after(&self, number: u64) -> impl Iterator<Item = &Arc<AuditRecord>> {
        self.kept.after(number).map(|(_, record)| record)
    }
}

impl Record for AuditRecord {
    /// A restricted caller can name any project in a call that is refused.
    fn holder(&self) -> &str {
        self.by.project.as_ref().map_or(&self.project, |own| own.as_str())
    }
}

/// As a list; each record has its number.
impl Serialize for History<AuditRecord> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Vec::from_iter(self.after(0).map(|(_, record)| record)).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for History<AuditRecord> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let records = Vec::<Arc<AuditRecord>>::deserialize(deserializer)?;
        Ok(records.into_iter().map(|record| (record.number, record)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Asker;
    use proto_model::revision::{Revision, Wall};

    fn record(number: u64, outcome: AuditOutcome) -> AuditRecord {
        AuditRecord {
            number,
            revision: Revision(number),
            at: Wall(number),
            by: Asker { who: "operator/ada".to_owned(), from: "192.0.2.1:9".to_owned(), project: None },
            call: "ScaleService".to_owned(),
            project: String::new(),
            object: String::new(),
            detail: String::new(),
            outcome,
        }
    }

    /// No number of denials or reads evicts a change record.
    #[test]
    fn each_kind_has_a_ring_of_its_own_and_what_it_loses_is_counted() {
        let mut audit = Audit::default();
        audit.push(record(1, AuditOutcome::Done), Eviction::ByShare);
        let (refusals, reads) = (AUDIT_REFUSALS_KEPT as u64 + 5, AUDIT_READS_KEPT as u64 + 7);
        for number in 2..2 + refusals {
            audit.push(record(number, AuditOutcome::Refused), Eviction::ByShare);
        }
        for number in 2 + refusals..2 + refusals + reads {
            audit.push(record(number, AuditOutcome::Given), Eviction::ByShare);
        }
        assert_eq!(audit.lost(), AuditLoss { changes: 0, reads: 7, refusals: 5 });
        assert_eq!(audit.after(0).next().map(|r| r.number), Some(1), "the change is kept");
        assert_eq!(audit.violations(), [""; 0]);
        let numbers: Vec<u64> = audit.after(0).map(|r| r.number).collect();
        assert!(numbers.is_sorted() && numbers.len() == 1 + AUDIT_REFUSALS_KEPT + AUDIT_READS_KEPT);
        assert_eq!(audit.after(audit.made() - 1).count(), 1);
        assert_eq!(audit.after(audit.made()).count(), 0);
    }

    #[test]
    fn records_of_all_rings_come_in_the_order_in_which_they_were_made() {
        let mut audit = Audit::default();
        let outcomes = [AuditOutcome::Given, AuditOutcome::Done, AuditOutcome::Refused, AuditOutcome::Unchanged];
        for (number, outcome) in (1..).zip(outcomes.into_iter().cycle().take(40)) {
            audit.push(record(number, outcome), Eviction::ByShare);
        }
        let numbers: Vec<u64> = audit.after(3).map(|r| r.number).collect();
        assert_eq!(numbers, (4..=40).collect::<Vec<u64>>());
    }
}
