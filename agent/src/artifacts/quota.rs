//! Counts the layers that a node stores for a project as they arrive, and stops them at the limits that the server
//! has sent. The count of a project includes all its uploads in progress, and what earlier ones have left.

use proto::id::ProjectName;
use proto::sync::WeakMap;
use proto::v1::ArtifactRoom;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The bytes of each project that has an upload in progress.
#[derive(Debug, Clone, Default)]
pub struct Quotas(Arc<WeakMap<ProjectName, AtomicU64>>);

/// What is left for one artifact. Clones count together.
#[derive(Debug, Clone)]
pub struct Quota {
    limits: Arc<ArtifactRoom>,
    of_artifact: Arc<AtomicU64>,
    of_project: Arc<AtomicU64>,
}

/// Counts the bytes of one layer, and takes them back unless the layer is kept.
#[derive(Debug)]
pub struct Meter<'a> {
    quota: &'a Quota,
    bytes: u64,
}

impl Quotas {
    /// There is no limit if the server has sent none. `stored` measures what the node has of the project.
    pub fn open(&self, project: &ProjectName, limits: Option<ArtifactRoom>, stored: impl FnOnce() -> u64) -> Quota {
        let Some(limits) = limits.filter(|limits| limits.artifact_bytes < u64::MAX) else { return Quota::unlimited() };
        let of_project = self.0.get_or_create(project.clone(), || AtomicU64::new(stored()));
        Quota { limits: Arc::new(limits), of_artifact: Arc::default(), of_project }
    }
}

impl Quota {
    pub fn unlimited() -> Quota {
        let limits = ArtifactRoom { artifact_bytes: u64::MAX, refusal: String::new(), project_bytes: u64::MAX };
        Quota { limits: Arc::new(limits), of_artifact: Arc::default(), of_project: Arc::default() }
    }

    /// Counts layers of the artifact that the node has already.
    pub fn count_present(&self, bytes: u64) {
        self.of_artifact.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn meter(&self) -> Meter<'_> {
        Meter { quota: self, bytes: 0 }
    }
}

impl Meter<'_> {
    pub fn spend(&mut self, bytes: u64) -> io::Result<()> {
        let Quota { limits, of_artifact, of_project } = self.quota;
        self.bytes += bytes;
        let [of_artifact, of_project] =
            [of_artifact, of_project].map(|sum| sum.fetch_add(bytes, Ordering::Relaxed) + bytes);
        let why = if of_artifact > limits.artifact_bytes {
            limits.refusal.as_str()
        } else if of_project > limits.project_bytes {
            "the project's unfinished uploads and unused images take too much of the node's disk; try again in two \
             hours, when they have been removed"
        } else {
            return Ok(());
        };
        Err(io::Error::new(io::ErrorKind::QuotaExceeded, why))
    }

    pub fn keep(mut self) {
        self.bytes = 0;
    }
}

impl Drop for Meter<'_> {
    fn drop(&mut self) {
        self.quota.of_artifact.fetch_sub(self.bytes, Ordering::Relaxed);
        self.quota.of_project.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
