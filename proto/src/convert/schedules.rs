//! Protobuf conversions for what happens on a schedule: jobs, standby copies, backups and image updates.

use super::ConvertError;
use crate::spec::{
    AutoUpdate, BackupHook, BackupPolicy, Concurrency, CopyPolicy, Cron, JobSchedule, JobSpec, RestoreTest, Retention,
    StandbyPolicy, SyncKind,
};
use crate::v1;

enumeration!(Concurrency { Forbid, Queue, Allow });
enumeration!(SyncKind { Postgres });

mirror!(Cron { expression: same, timezone: same });
mirror!(AutoUpdate { schedule: message, min_age_ms: same });
mirror!(JobSchedule { cron: message, concurrency: word_or_default, skips_missed: same });
mirror!(JobSpec { schedules: list, forbids_manual: same, timeout_ms: same, retries: same, every_node: same });
mirror!(CopyPolicy { standby: message_if, backup: message_if, max_pause_ms: same });
mirror!(StandbyPolicy { every_ms: same, max_age_ms: same, sync: word_if });
mirror!(BackupPolicy {
    schedule: message,
    target: same,
    keep: part,
    before: list,
    after: list,
    exclude: same,
    test: message_if,
    wal_keep_ms: same
});
mirror!(RestoreTest { schedule: message, check: message_if });
mirror!(Retention { last: same, hourly: same, daily: same, weekly: same, monthly: same, yearly: same });
mirror!(BackupHook { service: text, command: same, user: same, timeout_ms: same });
