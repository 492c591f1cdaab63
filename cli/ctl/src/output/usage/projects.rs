//! The rows of `ctl top projects`. Pure.

use proto::disk::{HOST_PATHS, LOGS, VOLUMES};
use proto::v1::{self, DataSize};
use serde::{Serialize, Serializer};

use super::disks::{Part, UNKNOWN, size};
use crate::output::table::Table;

/// An item of a `ProjectUsageList`.
#[derive(Debug)]
pub struct ProjectRow(pub v1::ProjectUsage);

/// A figure that is unknown is absent.
#[derive(Serialize)]
struct Item<'a> {
    name: &'a str,
    tasks: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    cpu_millis: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_bytes: Option<u64>,
    /// CPU and memory are lower bounds.
    is_partial: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_bytes: Option<u64>,
    disk_is_partial: bool,
    disk_parts: Vec<Part>,
}

impl Serialize for ProjectRow {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let usage = &self.0;
        let item = Item {
            name: &usage.project,
            tasks: usage.tasks,
            cpu_millis: usage.cpu_millis,
            memory_bytes: usage.memory_bytes,
            is_partial: usage.partial,
            disk_bytes: usage.disk.map(|disk| disk.bytes),
            disk_is_partial: usage.disk.is_some_and(|disk| disk.partial),
            disk_parts: usage.parts.iter().map(Part::new).collect(),
        };
        item.serialize(serializer)
    }
}

pub fn table(rows: &[ProjectRow]) -> Table {
    let mut table = Table::new(&["NAME", "TASKS", "CPU", "MEMORY", "DISK", "VOLUMES", "HOST PATHS", "LOGS"]);
    for ProjectRow(usage) in rows {
        let over = if usage.partial { ">" } else { "" };
        let part =
            |kind: &str| usage.parts.iter().find(|it| it.kind == kind).map(|it| size(it.size)).unwrap_or_default();
        table.row(vec![
            usage.project.as_str().into(),
            usage.tasks.to_string().into(),
            usage.cpu_millis.map_or(UNKNOWN.to_owned(), |millis| format!("{over}{:.1}%", millis as f64 / 10.0)).into(),
            size(usage.memory_bytes.map(|bytes| DataSize { bytes, partial: usage.partial })).into(),
            size(usage.disk).into(),
            part(VOLUMES).into(),
            part(HOST_PATHS).into(),
            part(LOGS).into(),
        ]);
    }
    table
}
