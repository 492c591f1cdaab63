//! State: the replicated tables of all cluster objects.
//!
//! The tables are visible in this crate for the sake of `apply`, which is their only writer; no other module takes a
//! `&mut State`. Cloning is cheap (persistent maps), so everyone else reads a snapshot through the accessors.

pub(crate) mod addresses;
mod audit;
mod calls;
pub(crate) mod clients;
mod clocks;
mod data;
mod deleted;
mod events;
mod guarded;
pub(crate) mod hash;
mod history;
pub mod invariant;
mod ownership;
mod policy;
mod pools;
mod predecessor;
mod previews;
pub(crate) mod requests;
mod schedules;
mod sealing;
mod shipping;
mod sources;
mod stored;
mod stranded;
mod sync;
mod variables;
mod volumes;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use proto_model::id::{BlobDigest, ClusterId, NodeId, ProjectName, ServerId, ServiceKey, ServiceName, Slot, TaskId};
use proto_model::identity::Subject;
use proto_model::inventory::Inventory;
use proto_model::revision::{Epoch, Revision, Time, Uid, Wall};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::sync::Arc;

use super::model::clocks::Clocks;
use super::model::copies::BackupTarget;
use super::model::deleted::DeletedVolume;
use super::model::export::StoredExport;
use super::model::gateway::GatewayState;
use super::model::images::ImageChecks;
use super::model::job::JobRecord;
use super::model::lineage::Lineage;
use super::model::preview::{Preview, PreviewPolicy};
use super::model::source::Source;
use super::model::{
    Alerts, Artifact, ArtifactKey, Authority, Blob, ClusterSettings, Event, Identity, Node, Project, ProjectSettings,
    Queue, Ranges, Recovery, Sealing, Server, Service, Task, Token, Usage, Volume, VolumeGrants, VolumeKey,
};
pub use audit::{Audit, AuditLoss};
use clients::Clients;
use history::History;
pub use policy::{ProjectPolicy, Rank};
pub use predecessor::Kept;
pub use proto_model::compat::versions::{
    ALERTS, CONTENTS, FAILOVER, FIRST_RELEASE, IMAGES, INVENTORIES, ISOLATION, NETWORK_CONDITIONS, NODE_REMOVAL,
    P256_KEYS, POOLS, PRESENT_WALL, SCHEDULES, SHIPPING, SHUTDOWNS, SLOT_VOLUMES, STATE_VERSION, WIREGUARD,
};

/// The whole cluster state at one revision.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(into = "stored::StoredState", from = "stored::StoredState")]
pub struct State {
    pub(crate) version: u32,
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) ranges: Option<Ranges>,
    pub(crate) epoch: Epoch,
    pub(crate) revision: Revision,
    pub(crate) clock: Time,
    pub(crate) wall: Wall,
    pub(crate) projects: OrdMap<ProjectName, Arc<Project>>,
    pub(crate) services: OrdMap<ServiceKey, Arc<Service>>,
    pub(crate) tasks: OrdMap<TaskId, Arc<Task>>,
    pub(crate) nodes: OrdMap<NodeId, Arc<Node>>,
    pub(crate) volumes: OrdMap<VolumeKey, Arc<Volume>>,
    pub(crate) blobs: OrdMap<BlobDigest, Arc<Blob>>,
    /// When each released task address may be allocated again.
    pub(crate) address_cooldowns: OrdMap<IpAddr, Time>,
    pub(crate) clients: Clients,
    events: History<Event>,
    /// The total number of events ever recorded.
    events_made: u64,
    pub(crate) next_task: u64,
    pub(crate) authority: Option<Arc<Authority>>,
    pub(crate) tokens: OrdMap<u64, Arc<Token>>,
    pub(crate) identities: OrdMap<Subject, Arc<Identity>>,
    /// The nodes whose identity was revoked. They may enrol again with another key.
    pub(crate) revoked_nodes: OrdSet<NodeId>,
    pub(crate) audit: Audit,
    pub(crate) servers: OrdMap<ServerId, Arc<Server>>,
    /// The ids of removed servers, oldest first. They can never rejoin.
    pub(crate) removed_servers: Queue<ServerId>,
    /// Nodes that were removed and did not join again, oldest first.
    pub(crate) removed_nodes: Queue<NodeId>,
    pub(crate) recovery: Option<Arc<Recovery>>,
    pub(crate) lineage: Arc<Lineage>,
    pub(crate) sealing: Arc<Sealing>,
    pub(crate) gateway: Arc<GatewayState>,
    pub(crate) settings: ClusterSettings,
    /// What each node has last reported of its volumes and host paths.
    pub(crate) inventories: OrdMap<NodeId, Arc<Inventory>>,
    /// By the name of the data.
    pub(crate) volume_grants: OrdMap<String, Arc<VolumeGrants>>,
    pub(crate) artifacts: OrdMap<ArtifactKey, Arc<Artifact>>,
    /// Those of `None` are for all projects.
    pub(crate) project_settings: OrdMap<Option<ProjectName>, Arc<ProjectSettings>>,
    pub(crate) alerts: Alerts,
    pub(crate) jobs: OrdMap<ServiceKey, Arc<JobRecord>>,
    pub(crate) backup_targets: OrdMap<String, Arc<BackupTarget>>,
    pub(crate) exports: OrdMap<String, Arc<StoredExport>>,
    /// A source can exist before its project, and outlast it.
    pub(crate) sources: OrdMap<ProjectName, Arc<Source>>,
    /// By parent.
    pub(crate) preview_policies: OrdMap<ProjectName, Arc<PreviewPolicy>>,
    /// By their own projects.
    pub(crate) previews: OrdMap<ProjectName, Arc<Preview>>,
    /// Who has deleted a project, for as long as its deletion lasts or `kept_for` finds something of it. `None` once
    /// another caller has got that caller's name.
    pub(crate) deleted_by: OrdMap<ProjectName, Option<String>>,
    pub(crate) clocks: Clocks,
    pub(crate) image_checks: ImageChecks,
    pub(crate) network_settings: Arc<crate::model::calls::NetworkSettings>,
    /// By `DeletedVolume::kept_as`.
    pub(crate) deleted_volumes: OrdMap<(String, NodeId), Arc<DeletedVolume>>,
    // Indexes, derived from the tables above. The methods that insert and remove tasks and volumes keep them.
    by_service: OrdMap<(ServiceKey, Slot, TaskId), ()>,
    by_node: OrdMap<(NodeId, TaskId), ()>,
    by_address: OrdMap<IpAddr, TaskId>,
    usage: OrdMap<NodeId, Usage>,
    by_data_name: OrdMap<String, OrdSet<VolumeKey>>,
}

// === impl State ===

impl State {
    /// The State before the first command.
    pub fn empty() -> State {
        stored::StoredState::empty().into()
    }

    /// The State version, which determines the commands that are allowed.
    pub fn version(&self) -> u32 {
        self.version
    }
    /// The cluster's id, once bootstrapped.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }
    /// The address ranges, once bootstrapped.
    pub fn ranges(&self) -> Option<Ranges> {
        self.ranges
    }
    pub fn gateway(&self) -> &Arc<GatewayState> {
        &self.gateway
    }
    pub fn alerts(&self) -> &Alerts {
        &self.alerts
    }

    pub fn image_checks(&self) -> &ImageChecks {
        &self.image_checks
    }

    pub fn exports(&self) -> impl Iterator<Item = (&String, &Arc<StoredExport>)> {
        self.exports.iter()
    }

    pub fn export(&self, name: &str) -> Option<&Arc<StoredExport>> {
        self.exports.get(name)
    }
    pub fn settings(&self) -> ClusterSettings {
        self.settings
    }

    /// `None` if this State was never restored.
    pub fn recovery(&self) -> Option<&Recovery> {
        self.recovery.as_deref()
    }

    /// Whether it was restored and waits for adoption.
    pub fn is_paused(&self) -> bool {
        self.recovery().is_some_and(Recovery::is_paused)
    }

    /// Whether it is paused because a node has proved that the servers went back. Unlike after a restore, the nodes
    /// then keep their sessions.
    pub fn has_gone_back(&self) -> bool {
        self.recovery().is_some_and(|recovery| recovery.is_paused() && recovery.has_witnesses())
    }

    /// Whether it may be older than what runs, so that nothing may be started, stopped or deleted because of it.
    pub fn is_on_hold(&self) -> bool {
        self.is_paused() || self.lineage.awaits_nodes
    }

    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// Whether it was restored only for practice, while the original cluster runs.
    pub fn is_rehearsal(&self) -> bool {
        self.recovery().is_some_and(|recovery| recovery.is_rehearsal)
    }

    /// Raised by each restore.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }
    /// Grows with each applied command, and skips ahead when a leadership begins or a node is lost.
    pub fn revision(&self) -> Revision {
        self.revision
    }
    /// Cluster time of the last command.
    pub fn clock(&self) -> Time {
        self.clock
    }
    /// Wall time of the last command.
    pub fn wall(&self) -> Wall {
        self.wall
    }
    /// The number the next task gets.
    pub fn next_task(&self) -> TaskId {
        TaskId(self.next_task)
    }

    /// All projects in order of name.
    pub fn projects(&self) -> impl Iterator<Item = &Arc<Project>> {
        self.projects.values()
    }
    pub fn project(&self, name: &ProjectName) -> Option<&Arc<Project>> {
        self.projects.get(name)
    }
    /// All services in order of name.
    pub fn services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.services.values()
    }
    pub fn service(&self, key: &ServiceKey) -> Option<&Arc<Service>> {
        self.services.get(key)
    }
    /// The services of a project in order of name.
    pub fn services_of<'a>(&'a self, project: &'a ProjectName) -> impl Iterator<Item = &'a Arc<Service>> {
        let first = ServiceKey { project: project.clone(), service: lowest_service() };
        self.services.range(first..).map(|(_, s)| s).take_while(move |s| &s.key.project == project)
    }
    /// All tasks in order of id.
    pub fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.values()
    }
    pub fn task_count(&self) -> usize {
        self.tasks.len()
    }
    pub fn task(&self, id: TaskId) -> Option<&Arc<Task>> {
        self.tasks.get(&id)
    }
    /// The tasks of a service in order of slot, then id.
    pub fn tasks_of<'a>(&'a self, service: &'a ServiceKey) -> impl Iterator<Item = &'a Arc<Task>> {
        let first = (service.clone(), Slot(0), TaskId(0));
        self.by_service
            .range(first..)
            .take_while(move |((key, _, _), ())| key == service)
            .filter_map(|((_, _, id), ())| self.tasks.get(id))
    }
    /// The tasks of one slot in order of id.
    pub fn tasks_in<'a>(&'a self, service: &'a ServiceKey, slot: Slot) -> impl Iterator<Item = &'a Arc<Task>> {
        let first = (service.clone(), slot, TaskId(0));
        self.by_service
            .range(first..)
            .take_while(move |((key, s, _), ())| *s == slot && key == service)
            .filter_map(|((_, _, id), ())| self.tasks.get(id))
    }
    /// The tasks on a node in order of id.
    pub fn tasks_on(&self, node: NodeId) -> impl Iterator<Item = &Arc<Task>> {
        self.by_node
            .range((node, TaskId(0))..)
            .take_while(move |((n, _), ())| *n == node)
            .filter_map(|((_, id), ())| self.tasks.get(id))
    }
    /// Resource usage per node; a node without tasks may be absent.
    pub(crate) fn usage(&self) -> &OrdMap<NodeId, Usage> {
        &self.usage
    }
    /// All nodes in order of id.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.values()
    }
    pub fn node(&self, id: NodeId) -> Option<&Arc<Node>> {
        self.nodes.get(&id)
    }
    /// The node's name, or its id if it is unknown.
    pub fn node_name(&self, id: NodeId) -> String {
        self.node(id).map_or_else(|| id.to_string(), |node| node.info.hostname.clone())
    }

    pub fn is_node_up(&self, id: NodeId) -> bool {
        self.node(id).is_some_and(|node| node.is_up())
    }

    /// Whether a node is up, or was shut down in order and nobody has confirmed its loss. Its volumes are waited for.
    pub fn is_node_expected(&self, id: NodeId) -> bool {
        self.node(id).is_some_and(|node| {
            node.is_up() || node.is_shutting_down() && node.brake != crate::model::Brake::Overridden
        })
    }

    pub fn is_node_shutting_down(&self, id: NodeId) -> bool {
        self.node(id).is_some_and(|node| node.is_shutting_down())
    }

    pub fn is_node_revoked(&self, id: NodeId) -> bool {
        self.revoked_nodes.contains(&id)
    }

    /// The node on a server's host, recognised by its address.
    pub fn node_of_server(&self, server: &Server) -> Option<&Arc<Node>> {
        let address: IpAddr = server.info.peers.rsplit_once(':')?.0.parse().ok()?;
        self.nodes().filter(|node| node.info.addresses.contains(&address)).max_by_key(|node| node.uid.created)
    }

    /// A server is called as the node on its host is.
    pub fn server_name<'a>(&'a self, server: &'a Server) -> &'a str {
        self.node_of_server(server).map_or(&server.info.hostname, |node| &node.info.hostname)
    }

    /// All volumes in order of project, name and node.
    pub fn volumes(&self) -> impl Iterator<Item = &Arc<Volume>> {
        self.volumes.values()
    }
    /// The volumes of a project in order of name and node.
    pub fn volumes_in<'a>(&'a self, project: &'a ProjectName) -> impl Iterator<Item = &'a Arc<Volume>> {
        let first = VolumeKey { project: project.clone(), name: String::new(), node: NodeId(0) };
        self.volumes.range(first..).map(|(_, v)| v).take_while(move |v| v.key.project == *project)
    }
    /// The volumes of one name, node by node.
    pub fn volumes_named<'a>(
        &'a self,
        project: &'a ProjectName,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Arc<Volume>> {
        let first = VolumeKey { project: project.clone(), name: name.to_owned(), node: NodeId(0) };
        self.volumes.range(first..).map(|(_, v)| v).take_while(move |v| v.key.project == *project && v.key.name == name)
    }
    pub fn volume(&self, key: &VolumeKey) -> Option<&Arc<Volume>> {
        self.volumes.get(key)
    }
    /// All configs and secrets in order of digest.
    pub fn blobs(&self) -> impl Iterator<Item = &Arc<Blob>> {
        self.blobs.values()
    }
    pub fn blob(&self, digest: &BlobDigest) -> Option<&Arc<Blob>> {
        self.blobs.get(digest)
    }
    /// The cluster's CA, once it has been created.
    pub fn authority(&self) -> Option<&Arc<Authority>> {
        self.authority.as_ref()
    }
    /// All join tokens in order of id.
    pub fn tokens(&self) -> impl Iterator<Item = &Arc<Token>> {
        self.tokens.values()
    }
    pub fn token(&self, id: u64) -> Option<&Arc<Token>> {
        self.tokens.get(&id)
    }
    /// All enrolled identities in order of kind and name.
    pub fn identities(&self) -> impl Iterator<Item = &Arc<Identity>> {
        self.identities.values()
    }
    pub fn identity(&self, subject: &Subject) -> Option<&Arc<Identity>> {
        self.identities.get(subject)
    }
    /// All servers in order of id; empty until the first has announced itself.
    pub fn servers(&self) -> impl Iterator<Item = &Arc<Server>> {
        self.servers.values()
    }
    pub fn server(&self, id: ServerId) -> Option<&Arc<Server>> {
        self.servers.get(&id)
    }
    /// Whether the server is enrolled and not removed. True for any id until the first server has announced itself.
    pub fn is_member(&self, id: ServerId) -> bool {
        self.servers.is_empty() || self.servers.contains_key(&id) || self.identities.contains_key(&Subject::Server(id))
    }
    /// Whether the server was removed. Only the most recent removals are remembered.
    pub fn was_removed(&self, id: ServerId) -> bool {
        self.removed_servers.contains(&id)
    }
    /// Nodes that were removed and did not join again since, oldest first.
    pub fn removed_nodes(&self) -> impl Iterator<Item = &NodeId> {
        self.removed_nodes.iter()
    }
    /// Whether the node was removed and has not rejoined. Only the most recent removals are remembered.
    pub fn was_node_removed(&self, id: NodeId) -> bool {
        self.removed_nodes.contains(&id)
    }
    /// Whether both States authorize the same callers. Compares pointers, so it may be false for equal contents.
    pub fn authorizes_same_callers(&self, other: &State) -> bool {
        (self.cluster, self.epoch) == (other.cluster, other.epoch)
            && self.identities.ptr_eq(&other.identities)
            && self.tokens.ptr_eq(&other.tokens)
            && self.sources.ptr_eq(&other.sources)
            && self.servers.ptr_eq(&other.servers)
            && self.removed_servers == other.removed_servers
            && self.removed_nodes == other.removed_nodes
    }
    pub fn audit(&self) -> &Audit {
        &self.audit
    }

    /// The services that differ between two States, before and after.
    pub(super) fn services_changed<'a>(
        before: &'a State,
        after: &'a State,
    ) -> impl Iterator<Item = Changed<'a, Service>> {
        changed(&before.services, &after.services)
    }
    /// The projects that differ between two States.
    pub(super) fn projects_changed<'a>(
        before: &'a State,
        after: &'a State,
    ) -> impl Iterator<Item = Changed<'a, Project>> {
        changed(&before.projects, &after.projects)
    }
    /// The tasks that differ between two States.
    pub(super) fn tasks_changed<'a>(before: &'a State, after: &'a State) -> impl Iterator<Item = Changed<'a, Task>> {
        changed(&before.tasks, &after.tasks)
    }
    /// The nodes that differ between two States.
    pub(super) fn nodes_changed<'a>(before: &'a State, after: &'a State) -> impl Iterator<Item = Changed<'a, Node>> {
        changed(&before.nodes, &after.nodes)
    }
    /// The volumes that differ between two States.
    pub(super) fn volumes_changed<'a>(
        before: &'a State,
        after: &'a State,
    ) -> impl Iterator<Item = Changed<'a, Volume>> {
        changed(&before.volumes, &after.volumes)
    }

    pub(crate) fn uid(&self) -> Uid {
        Uid { epoch: self.epoch, created: self.revision }
    }

    pub(crate) fn insert_task(&mut self, task: Task) {
        self.by_service.insert((task.service.clone(), task.slot, task.id), ());
        self.by_node.insert((task.node, task.id), ());
        for address in &task.addresses {
            self.by_address.insert(*address, task.id);
        }
        self.usage.entry(task.node).or_default().hold(&task.reservations, &task.host_ports);
        self.tasks.insert(task.id, Arc::new(task));
    }

    pub(crate) fn remove_task(&mut self, id: TaskId) {
        let Some(task) = self.tasks.remove(&id) else { return };
        self.by_service.remove(&(task.service.clone(), task.slot, id));
        self.by_node.remove(&(task.node, id));
        // Drop the empty entry, so that the index equals one rebuilt from a snapshot.
        if let Some(usage) = self.usage.get_mut(&task.node) {
            usage.release(&task);
            if usage.tasks == 0 {
                self.usage.remove(&task.node);
            }
        }
        for address in &task.addresses {
            self.by_address.remove(address);
            self.address_cooldowns.insert(*address, self.clock.after_ms(proto_model::limits::ADDRESS_REST_MS));
        }
    }
}

/// An object before and after a change; one side is `None` if it was added or removed.
type Changed<'a, T> = [Option<&'a Arc<T>>; 2];

/// Diffs two persistent maps, skipping the subtrees they share.
fn changed<'a, K: Ord, T: PartialEq>(
    before: &'a OrdMap<K, Arc<T>>,
    after: &'a OrdMap<K, Arc<T>>,
) -> impl Iterator<Item = Changed<'a, T>> {
    before.diff(after).map(|difference| match difference {
        DiffItem::Add(_, new) => [None, Some(new)],
        DiffItem::Update { old, new } => [Some(old.1), Some(new.1)],
        DiffItem::Remove(_, old) => [Some(old), None],
    })
}

/// The lowest valid service name, for range scans.
fn lowest_service() -> ServiceName {
    "0".parse().expect("a digit is a valid name, and digits sort before letters")
}
