//! The unit of apply, rollback and naming.

use proto_model::id::{ProjectName, ServiceName};
use proto_model::release_source::ReleaseSource;
use proto_model::revision::{Revision, Uid, Wall};
use proto_model::spec::{ProjectSpec, VolumeSpec};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::images::{ImageRecord, UpdateBackup};
use super::is_default;
use super::service::volumes_used;

/// Different sources among the services of one release. The source of any further service is unknown.
pub const SOURCES_MAX: usize = 32;

/// Each source with the services that come from it. The one that was applied or restored last comes first.
pub type ServiceSources = Vec<(ReleaseSource, BTreeSet<ServiceName>)>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Project {
    pub name: ProjectName,
    pub uid: Uid,
    /// What nodes have recorded under this name before then is of a deleted project. 0 before State version 12.
    #[serde(default, skip_serializing_if = "is_default")]
    pub created_at: Wall,
    /// The same for tasks with a lower id, which needs no clock. 0 before State version 12.
    #[serde(default, skip_serializing_if = "is_default")]
    pub first_task: u64,
    /// Number of the present release.
    pub release: u64,
    /// The last releases, oldest first, at most `limits::RELEASES_KEPT`.
    pub releases: Vec<Release>,
    /// Set while the project is being deleted.
    pub deletion: Option<Deletion>,
    /// The latest release that a restricted deployer made, or 0. Since State version 11.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restricted_release: u64,
    /// Hashes of the notices that came with the last applied release, and need not be repeated. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub known_notices: BTreeSet<u64>,
    /// By the names of images in the kept releases. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub images: BTreeMap<String, Arc<ImageRecord>>,
    /// Oldest first. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub update_backups: Vec<Arc<UpdateBackup>>,
    /// When the present release was applied.
    pub applied_at: Wall,
    /// Last revision that changed it.
    pub modified: Revision,
}

/// One numbered version of a project, with its complete spec.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Release {
    /// Counted from 1.
    pub number: u64,
    pub at: Wall,
    pub spec: Arc<ProjectSpec>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub origin: Origin,
    /// The result of each finished rollout: a `ReleaseOutcome`, optionally followed by `: cause`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub outcomes: BTreeMap<ServiceName, String>,
    /// A rollback made it, and the same file has been applied since. That ends its alert. Since State version 11.
    #[serde(default, skip_serializing_if = "is_default")]
    pub accepted: bool,
    /// Who made it, as in the audit; empty if the cluster did. Since State version 11.
    #[serde(default, skip_serializing_if = "is_default")]
    pub author: String,
    /// What it was made from. Since State version 12.
    #[serde(default, skip_serializing_if = "is_default")]
    pub source: Option<ReleaseSource>,
    /// Unlike `source`, these follow a later apply of the same files. Since State version 12.
    #[serde(default, skip_serializing_if = "is_default")]
    pub service_sources: ServiceSources,
    /// It has the changes of the stored variables up to this revision. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub variables_revision: Revision,
    /// The services that a Git source has pruned with it. Its rollback brings them back. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pruned: BTreeSet<ServiceName>,
}

/// The operation that created a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// A manifest was applied.
    #[default]
    Applied,
    Scaled {
        service: ServiceName,
        replicas: u32,
    },
    ServiceDeleted {
        service: ServiceName,
    },
    // Since version 10.
    Restarted {
        services: Vec<ServiceName>,
    },
    /// Taken over from the nodes after a restore. Since version 10.
    Adopted,
    /// An operator restored a service's spec from an earlier release.
    Undone {
        service: ServiceName,
        /// The release that was restored.
        to: u64,
    },
    /// An operator restored all services from an earlier release. Since version 11.
    ProjectUndone {
        to: u64,
    },
    /// These image names got newer digests. Since version 13.
    ImagesUpdated {
        images: BTreeSet<String>,
    },
    /// A failed release was rolled back automatically.
    RolledBack {
        /// The release that failed.
        of: u64,
        /// The release that was restored.
        to: u64,
        cause: String,
    },
}

/// Options of a pending project deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Deletion {
    /// Also remove the project's volumes.
    pub volumes: bool,
}

impl Release {
    /// The stored word for the result of a service's rollout, and the cause, which may be empty.
    pub fn outcome_of(&self, service: &ServiceName) -> Option<(&str, &str)> {
        self.outcomes.get(service).map(|noted| noted.split_once(": ").unwrap_or((noted, "")))
    }

    /// The release that failed, if this one is its automatic rollback.
    pub fn rollback_of(&self) -> Option<u64> {
        if let Origin::RolledBack { of, .. } = self.origin { Some(of) } else { None }
    }

    pub fn source_of(&self, service: &ServiceName) -> Option<&ReleaseSource> {
        self.service_sources.iter().find(|(_, services)| services.contains(service)).map(|(source, _)| source)
    }

    pub fn main_source(&self) -> Option<&ReleaseSource> {
        self.service_sources.first().map(|(source, _)| source)
    }

    /// Whether some services do not come from the main source.
    pub fn has_mixed_sources(&self) -> bool {
        self.service_sources.first().is_some_and(|(_, services)| services.len() < self.spec.services.len())
    }
}

impl Project {
    /// The present release's spec.
    pub fn spec(&self) -> &Arc<ProjectSpec> {
        &self.releases.last().expect("a project is made with its first release").spec
    }

    /// A release, if it is still kept.
    pub fn numbered(&self, number: u64) -> Option<&Release> {
        self.releases.iter().find(|release| release.number == number)
    }

    /// `release 7`, or `release 7 (3f2a1bc on main, "Fix the cart")`.
    pub fn release_in_words(&self, number: u64) -> String {
        match self.numbered(number).and_then(|release| release.source.as_ref()) {
            Some(source) => format!("release {number} ({source})"),
            None => format!("release {number}"),
        }
    }

    /// What a service of the present release comes from.
    pub fn source_of(&self, service: &ServiceName) -> Option<&ReleaseSource> {
        self.releases.last()?.source_of(service)
    }

    /// The release before the present one, if that has this number and a Git source has removed services with it.
    pub fn before_pruning(&self, number: u64) -> Option<&Release> {
        let [.., earlier, present] = &self.releases[..] else { return None };
        (present.number == number && !present.pruned.is_empty()).then_some(earlier)
    }

    /// The backups that may be needed after a return from release `of` to release `to`, newest first: that from before
    /// the first image update that it takes away, and those of the failed attempts before it, which may have done damage.
    pub fn backups_before_updates(&self, to: u64, of: u64) -> Vec<&UpdateBackup> {
        let all = self.update_backups.iter().map(|backup| &**backup);
        let Some(first) = all.clone().find(|it| to < it.release && it.release <= of) else { return Vec::new() };
        let earlier = all.rev().filter(|it| it.release < first.release && !it.images.is_disjoint(&first.images));
        [first].into_iter().chain(earlier.take_while(|it| it.is_reverted)).collect()
    }

    /// The present release's volumes.
    pub fn volumes(&self) -> &BTreeMap<String, VolumeSpec> {
        &self.spec().volumes
    }

    /// The newest spec in which a service has mounted this Docker volume, and the volume's key there.
    pub fn last_mounting(&self, service: &ServiceName, docker_name: &str) -> Option<(&ProjectSpec, String)> {
        self.releases.iter().rev().find_map(|release| {
            let (key, _) = mounted_volumes(&release.spec, service).into_iter().find(|(_, name)| name == docker_name)?;
            Some((&*release.spec, key))
        })
    }
}

/// From the key of each volume that a service mounts to its name in Docker.
pub fn mounted_volumes(spec: &ProjectSpec, service: &ServiceName) -> BTreeMap<String, String> {
    let mounts = spec.services.get(service).into_iter().flat_map(|service| &service.container.mounts);
    let named = |key: &str| Some((key.to_owned(), spec.volumes.get(key)?.name_in_docker(&spec.name, key)));
    mounts.filter_map(|mount| named(mount.volume()?)).collect()
}

/// Gives a service the definition and the volumes that it has in `earlier`, if it is there.
pub fn restore_service(spec: &mut ProjectSpec, earlier: &ProjectSpec, name: &ServiceName) {
    let Some(before) = earlier.services.get(name) else { return };
    spec.volumes.extend(volumes_used(before, &earlier.volumes));
    spec.networks.extend(before.networks.iter().cloned());
    spec.services.insert(name.clone(), before.clone());
}
