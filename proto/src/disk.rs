//! What takes the space on a node's disks: the kinds, their words and their sums, for agents, servers and ctl alike.

use std::cmp::Reverse;

use crate::v1;

/// BuildKit keeps what a running build uses, and images keep their own layers.
pub const PRUNE_BUILD_CACHE: &str = "docker builder prune --all --force";

pub const VOLUMES: &str = "volumes";
pub const HOST_PATHS: &str = "host-paths";
pub const IMAGES: &str = "images";
pub const BUILD_CACHE: &str = "build-cache";
pub const CONTAINERS: &str = "containers";
pub const LOGS: &str = "logs";
pub const COPIES: &str = "copies";
pub const WHERRY: &str = "wherry";
pub const OTHER: &str = "other";

impl v1::DiskPart {
    /// Its kind, for a sentence.
    pub fn title(&self) -> &str {
        match self.kind.as_str() {
            HOST_PATHS => "host paths",
            BUILD_CACHE => "build cache",
            CONTAINERS => "files in containers",
            COPIES => "standby and backup copies",
            WHERRY => "Wherry's own data",
            OTHER => "other files",
            kind => kind,
        }
    }
}

impl v1::NodeDisks {
    /// The free space and the size of the fullest disk. It is unknown unless all disks are known.
    pub fn free_and_size(&self) -> Option<(u64, u64)> {
        self.disks.first().and_then(|disk| disk.free_bytes.zip(disk.size_bytes))
    }
}

/// The sum is a lower bound if one of the two is unknown.
pub fn sum(one: Option<v1::DataSize>, other: Option<v1::DataSize>) -> Option<v1::DataSize> {
    match (one, other) {
        (Some(a), Some(b)) => {
            Some(v1::DataSize { bytes: a.bytes.saturating_add(b.bytes), partial: a.partial || b.partial })
        }
        _ => one.or(other).map(|known| v1::DataSize { partial: true, ..known }),
    }
}

/// Adds to the part of this kind, and keeps the largest part first.
pub fn add(parts: &mut Vec<v1::DiskPart>, kind: &str, size: Option<v1::DataSize>) {
    match parts.iter_mut().find(|part| part.kind == kind) {
        Some(part) => part.size = sum(part.size, size),
        None => parts.push(v1::DiskPart { kind: kind.to_owned(), size }),
    }
    parts.sort_by_key(|part| Reverse(part.size.map(|size| size.bytes)));
}
