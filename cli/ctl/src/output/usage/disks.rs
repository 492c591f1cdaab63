//! A node's disks as a cell, as lines and as JSON. Pure.

use proto::size::{bytes, with_unit};
use proto::v1;
use serde::Serialize;

use crate::output::style;
use crate::output::table::Cell;
use crate::time::age;

pub const UNKNOWN: &str = "unknown";

/// Older servers tell nothing about disks.
pub fn of<'a>(usage: &'a v1::GetUsageResponse, node_id: &str) -> Option<&'a v1::NodeDisks> {
    usage.disks.iter().find(|disks| disks.node == node_id)
}

/// The fields that an item of a node gets. A figure that is unknown is absent.
#[derive(Debug, Default, Serialize)]
pub struct DiskFields {
    /// Of the fullest disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_free_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_size_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    disks: Vec<Disk>,
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_parts_age_ms: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    disk_advice: Vec<Advice>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    disk_problems: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Disk {
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    free_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    size_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    parts: Vec<Part>,
}

#[derive(Debug, Serialize)]
pub struct Part {
    kind: String,
    /// A lower bound if `size_is_partial`.
    #[serde(skip_serializing_if = "Option::is_none")]
    size_bytes: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    size_is_partial: bool,
}

#[derive(Debug, Serialize)]
struct Advice {
    what: String,
    bytes: u64,
    command: String,
    safe: bool,
}

impl Part {
    pub fn new(part: &v1::DiskPart) -> Part {
        let size_is_partial = part.size.is_some_and(|size| size.partial);
        Part { kind: part.kind.clone(), size_bytes: part.size.map(|size| size.bytes), size_is_partial }
    }
}

impl DiskFields {
    pub fn new(node: Option<&v1::NodeDisks>) -> DiskFields {
        let Some(node) = node else { return DiskFields::default() };
        let disk = |disk: &v1::Disk| Disk {
            path: disk.path.clone(),
            free_bytes: disk.free_bytes,
            size_bytes: disk.size_bytes,
            parts: disk.parts.iter().map(Part::new).collect(),
        };
        let advice = |v1::DiskAdvice { what, bytes, command, safe }| Advice { what, bytes, command, safe };
        let (disk_free_bytes, disk_size_bytes) = node.free_and_size().unzip();
        DiskFields {
            disk_free_bytes,
            disk_size_bytes,
            disks: node.disks.iter().map(disk).collect(),
            disk_parts_age_ms: node.parts_age_ms,
            disk_advice: node.advice.iter().cloned().map(advice).collect(),
            disk_problems: node.problems.clone(),
        }
    }

    /// For the column DISK FREE.
    pub fn cell(&self) -> Cell {
        let Some((free, size)) = self.disk_free_bytes.zip(self.disk_size_bytes) else { return UNKNOWN.into() };
        Cell::styled(
            format!("{}/{}", bytes(free), bytes(size)),
            if free < size / 10 { style::BAD } else { style::PLAIN },
        )
    }
}

/// `>` marks a lower bound, as in `ctl volume list`.
pub fn size(size: Option<v1::DataSize>) -> String {
    size.map_or(UNKNOWN.to_owned(), |size| format!("{}{}", if size.partial { ">" } else { "" }, bytes(size.bytes)))
}

/// Each disk with its parts, then what can be deleted, then why something is unknown.
pub fn lines(node: Option<&v1::NodeDisks>) -> Vec<String> {
    let Some(node) = node else { return vec![format!("the free space is {UNKNOWN}: the servers did not tell it")] };
    if node.disks.is_empty() {
        return vec![format!("the free space is {UNKNOWN}: {}", node.problems.join("; "))];
    }
    let mut lines = Vec::new();
    for disk in &node.disks {
        let at = if disk.path.is_empty() { String::new() } else { format!(" at {}", disk.path) };
        lines.push(match disk.free_bytes.zip(disk.size_bytes) {
            Some((free, size)) => format!("{} of {} free{at}", with_unit(free), with_unit(size)),
            None => format!("the free space of one disk is {UNKNOWN}"),
        });
        let parts = disk.parts.iter().filter(|part| part.size != Some(v1::DataSize::default()));
        lines.extend(parts.map(|part| format!("  {:<26}{}", part.title(), size(part.size))));
    }
    let is_old = |age_ms: &u64| *age_ms >= 10_000;
    lines.extend(node.parts_age_ms.filter(is_old).map(|ms| format!("the parts were measured {} ago", age(ms))));
    for advice in &node.advice {
        let (what, size) = (&advice.what, with_unit(advice.bytes));
        lines.push(match advice.safe {
            true => format!("it is safe to delete {what} (about {size}); on that host, run:"),
            false => {
                format!("unless a build or somebody else needs them, delete {what} (about {size}); on that host, run:")
            }
        });
        lines.push(format!("  {}", advice.command));
    }
    lines.extend_from_slice(&node.problems);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::json::to_yaml;

    #[test]
    fn what_is_unknown_is_no_zero() {
        let part = |kind: &str, size: Option<(u64, bool)>| v1::DiskPart {
            kind: kind.to_owned(),
            size: size.map(|(bytes, partial)| v1::DataSize { bytes, partial }),
        };
        let parts =
            vec![part("volumes", Some((2048, true))), part("logs", Some((0, false))), part("build-cache", None)];
        let known = v1::Disk { path: "/d".to_owned(), size_bytes: Some(4096), free_bytes: Some(0), parts };
        let mut node = v1::NodeDisks { disks: vec![known], ..Default::default() };
        let told =
            Vec::from_iter(lines(Some(&node)).iter().map(|line| Vec::from_iter(line.split_whitespace()).join(" ")));
        assert_eq!(told, ["0 bytes of 4.0KiB free at /d", "volumes >2.0KiB", "build cache unknown"]);
        assert_eq!(DiskFields::new(Some(&node)).cell(), Cell::styled("0/4.0KiB", style::BAD));

        node.disks.insert(0, v1::Disk::default());
        for fields in [DiskFields::new(Some(&node)), DiskFields::new(None)] {
            assert_eq!(fields.cell(), Cell::from(UNKNOWN));
            assert!(!to_yaml(&fields).contains("disk_free_bytes"));
        }
    }
}
