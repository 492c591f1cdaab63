//! Protobuf conversions for the duties and reports of synchronous standby copies.

use std::collections::BTreeMap;

use super::{ConvertError, blob_digest, collect_all, required};
use crate::id::{BlobDigest, TaskId};
use crate::replication::{SyncDuty, SyncReport, SyncRole, SyncStage};
use crate::v1;

enumeration!(SyncRole { Alone, Feed, Wait, Follow });
enumeration!(SyncStage { Pending, Prepared, Streaming, InSync, Stalled, Released, Broken, Following });

mirror!(SyncDuty {
    role: word,
    volume: same,
    target: same,
    archive: same,
    follower: same,
    round: same,
    password: via(password_to, password_from),
    mirror: same,
    generation: same,
    primary: text_if,
    port: port_or_zero,
    data_directory: same,
});
mirror!(SyncReport {
    round: same,
    stage: word,
    port: port_or_zero,
    data_directory: same,
    problem: same,
    warnings: same
});

fn password_to(digest: &Option<BlobDigest>) -> Option<String> {
    digest.as_ref().map(ToString::to_string)
}

fn password_from(field: &str, wire: Option<String>) -> Result<Option<BlobDigest>, ConvertError> {
    wire.map(|text| blob_digest(field, text)).transpose()
}

pub(super) fn reports_to(reports: &BTreeMap<TaskId, SyncReport>) -> BTreeMap<u64, v1::SyncReport> {
    reports.iter().map(|(task, report)| (task.0, report.into())).collect()
}

pub(super) fn reports_from(
    field: &str,
    wire: BTreeMap<u64, v1::SyncReport>,
) -> Result<BTreeMap<TaskId, SyncReport>, ConvertError> {
    collect_all(wire.into_iter().map(|(task, report)| Ok((TaskId(task), required(field, Some(report))?))))
}
