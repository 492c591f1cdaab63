//! The serialized form of State in snapshots. Indexes are left out and rebuilt on load.

use imbl::{OrdMap, OrdSet};
use proto_model::compat::versions::FIRST_VERSION;
use proto_model::id::{BlobDigest, ClusterId, NodeId, ProjectName, ServerId, ServiceKey, TaskId};
use proto_model::identity::Subject;
use proto_model::inventory::Inventory;
use proto_model::revision::{Epoch, Revision, Time, Wall};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::sync::Arc;

use super::State;
use super::audit::Audit;
use super::clients::Clients;
use super::events;
use crate::model::clocks::Clocks;
use crate::model::copies::BackupTarget;
use crate::model::deleted::DeletedVolume;
use crate::model::export::StoredExport;
use crate::model::gateway::GatewayState;
use crate::model::images::ImageChecks;
use crate::model::job::JobRecord;
use crate::model::lineage::Lineage;
use crate::model::preview::{Preview, PreviewPolicy};
use crate::model::source::Source;
use crate::model::{Alerts, Artifact, ArtifactKey, ProjectSettings, Queue};
use crate::model::{
    Authority, Blob, ClusterSettings, Event, Identity, Node, Project, Ranges, Recovery, Sealing, Server, Service, Task,
    Token, Usage, Volume, VolumeGrants, VolumeKey, is_default,
};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct StoredState {
    version: u32,
    cluster: Option<ClusterId>,
    ranges: Option<Ranges>,
    epoch: Epoch,
    revision: Revision,
    clock: Time,
    wall: Wall,
    projects: OrdMap<ProjectName, Arc<Project>>,
    services: OrdMap<ServiceKey, Arc<Service>>,
    tasks: OrdMap<TaskId, Arc<Task>>,
    nodes: OrdMap<NodeId, Arc<Node>>,
    volumes: OrdMap<VolumeKey, Arc<Volume>>,
    blobs: OrdMap<BlobDigest, Arc<Blob>>,
    #[serde(rename = "resting")]
    address_cooldowns: OrdMap<IpAddr, Time>,
    clients: Clients,
    events: Vec<Arc<Event>>,
    #[serde(default, skip_serializing_if = "is_default")]
    events_made: u64,
    next_task: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    authority: Option<Arc<Authority>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    tokens: OrdMap<u64, Arc<Token>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    identities: OrdMap<Subject, Arc<Identity>>,
    #[serde(rename = "pardoned", default, skip_serializing_if = "OrdSet::is_empty")]
    revoked_nodes: OrdSet<NodeId>,
    #[serde(default, skip_serializing_if = "is_default")]
    audit: Audit,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    servers: OrdMap<ServerId, Arc<Server>>,
    #[serde(default, skip_serializing_if = "Queue::is_empty")]
    removed_servers: Queue<ServerId>,
    #[serde(default, skip_serializing_if = "is_default")]
    sealing: Arc<Sealing>,
    // Since version 10.
    #[serde(default, skip_serializing_if = "Queue::is_empty")]
    removed_nodes: Queue<NodeId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recovery: Option<Arc<Recovery>>,
    #[serde(default, skip_serializing_if = "is_default")]
    settings: ClusterSettings,
    #[serde(default, skip_serializing_if = "is_default")]
    gateway: Arc<GatewayState>,
    // Since version 11.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    inventories: OrdMap<NodeId, Arc<Inventory>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    volume_grants: OrdMap<String, Arc<VolumeGrants>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    artifacts: OrdMap<ArtifactKey, Arc<Artifact>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    project_settings: OrdMap<Option<ProjectName>, Arc<ProjectSettings>>,
    #[serde(default, skip_serializing_if = "is_default")]
    alerts: Alerts,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    jobs: OrdMap<ServiceKey, Arc<JobRecord>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    backup_targets: OrdMap<String, Arc<BackupTarget>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    exports: OrdMap<String, Arc<StoredExport>>,
    // Since version 12.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    sources: OrdMap<ProjectName, Arc<Source>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    event_numbers: Vec<u64>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    preview_policies: OrdMap<ProjectName, Arc<PreviewPolicy>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    previews: OrdMap<ProjectName, Arc<Preview>>,
    // Since version 13.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    deleted_by: OrdMap<ProjectName, Option<String>>,
    #[serde(default, skip_serializing_if = "is_default")]
    lineage: Arc<Lineage>,
    #[serde(default, skip_serializing_if = "is_default")]
    clocks: Clocks,
    #[serde(default, skip_serializing_if = "is_default")]
    image_checks: ImageChecks,
    #[serde(default, skip_serializing_if = "is_default")]
    deleted_volumes: OrdMap<(String, NodeId), Arc<DeletedVolume>>,
    #[serde(default, skip_serializing_if = "is_default")]
    network_settings: Arc<crate::model::calls::NetworkSettings>,
}

impl StoredState {
    pub(super) fn empty() -> StoredState {
        StoredState { version: FIRST_VERSION, epoch: Epoch(1), next_task: 1, ..StoredState::default() }
    }
}

/// A struct literal with the given fields, and with those that State and its stored form share, taken from `$from`.
macro_rules! with_shared_fields {
    ($from:ident, $to:ident { $($own:ident),+ }) => {
        with_shared_fields!($from, $to { $($own),+ },
            version, cluster, ranges, epoch, revision, clock, wall, projects, services, tasks, nodes, volumes, blobs,
            address_cooldowns, clients, next_task, authority, tokens, identities, revoked_nodes, recovery, audit,
            servers, removed_servers, sealing, gateway, settings, removed_nodes, inventories, volume_grants,
            artifacts, project_settings, alerts, jobs, backup_targets, exports, sources, preview_policies, previews,
            clocks, lineage, deleted_by, image_checks, deleted_volumes, network_settings)
    };
    ($from:ident, $to:ident { $($own:ident),+ }, $($shared:ident),+) => {
        $to { $($own,)+ $($shared: $from.$shared),+ }
    };
}

impl From<State> for StoredState {
    fn from(s: State) -> StoredState {
        let events_made = s.events_made;
        let (events, event_numbers) = events::to_stored(&s.events, events_made);
        with_shared_fields!(s, StoredState { events, event_numbers, events_made })
    }
}

impl From<StoredState> for State {
    fn from(s: StoredState) -> State {
        let mut by_service = OrdMap::new();
        let mut by_node = OrdMap::new();
        let mut by_address = OrdMap::new();
        let mut usage: OrdMap<NodeId, Usage> = OrdMap::new();
        for task in s.tasks.values() {
            by_service.insert((task.service.clone(), task.slot, task.id), ());
            by_node.insert((task.node, task.id), ());
            usage.entry(task.node).or_default().hold(&task.reservations, &task.host_ports);
            for address in &task.addresses {
                by_address.insert(*address, task.id);
            }
        }
        let mut by_data_name: OrdMap<String, OrdSet<VolumeKey>> = OrdMap::new();
        for volume in s.volumes.values() {
            by_data_name.entry(volume.docker_name.clone()).or_default().insert(volume.key.clone());
        }
        let events_made = s.events_made.max(s.events.len() as u64);
        let events = events::from_stored(s.events, s.event_numbers, s.events_made);
        with_shared_fields!(s, State { events, events_made, by_service, by_node, by_address, by_data_name, usage })
    }
}
