//! The scheduler's filters: whether a node can run a task, and if not, why.

use proto_model::artifact::ArtifactOrigin;
use proto_model::compat::versions::GIVING_WAY;
use proto_model::id::{NodeId, ServiceKey, ServiceName};
use proto_model::needs::{self, Ability, Lack};
use proto_model::node::FEATURE_FENCE;
use proto_model::spec::{Constraint, PortSpec, ServiceSpec};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::affinity::{AffinityRefusal, AffinityRules};
use super::data::{DataRefusal, DataRules};
use super::{FreeCapacity, constraint};
use crate::model::{ArtifactKey, Node, Service, Task};
use crate::state::State;
use crate::state::addresses::has_free_address;

/// A node with so many tasks takes none of a preview. An address cannot be handed over at once, as CPU and memory can,
/// so half of a node's addresses are kept for other projects.
pub const PREVIEW_TASKS_MAX: u32 = 126;

/// Why a node cannot hold a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    Down,
    Draining,
    ShuttingDown,
    /// The text says which disk.
    DiskFull(String),
    /// Its agent cannot fence tasks.
    NoFence,
    /// Its agent does not answer discovery APIs.
    NoDiscovery,
    /// Its agent cannot restrict the egress of a preview.
    NoRestriction,
    /// Its Docker Engine cannot be used.
    Engine(String),
    /// The node does not satisfy a placement constraint.
    Constraint {
        constraint: Constraint,
        /// The node's value; empty when it has none.
        value: String,
    },
    /// The image is for another platform.
    Platform {
        /// The `platform` in the manifest.
        wanted: String,
        /// The node's `OS/ARCH`.
        node: String,
    },
    /// A shipped image was not built for the node's architecture.
    ImagePlatform {
        built: String,
        node: String,
    },
    /// The node has reached `max_replicas_per_node`.
    MaxPerNode(u32),
    /// Not enough unreserved CPU. All values are in millicores.
    Cpu {
        wanted: u64,
        free: u64,
        total: u64,
    },
    /// Not enough unreserved memory. All values are in bytes.
    Memory {
        wanted: u64,
        free: u64,
        total: u64,
    },
    /// A host port is taken.
    HostPort(u16),
    Data(DataRefusal),
    Affinity(AffinityRefusal),
    Addresses,
    /// It has `PREVIEW_TASKS_MAX` tasks, and this one is a preview's.
    Crowded,
    /// The node lacks a permission or feature that the container needs.
    Lacks(Lack),
    /// The task is being moved away from this node.
    Avoided,
    /// The service whose network namespace the task shares has no task on this node.
    NetworkOwnerElsewhere(ServiceName),
}

/// A task's scheduling requirements, computed once and checked against every node.
#[derive(Debug, Clone)]
pub struct TaskRequirements {
    key: ServiceKey,
    spec: Arc<ServiceSpec>,
    host_ports: Vec<PortSpec>,
    data: DataRules,
    affinity: AffinityRules,
    /// The specs of all named volumes; their driver options may need a node's permission.
    specs: needs::Volumes,
    /// A global service has one task, and a separate copy of each volume, per node.
    is_global: bool,
    /// Up-to-date tasks per node; empty unless `max_replicas_per_node` is set.
    present: BTreeMap<NodeId, u32>,
}

// === impl TaskRequirements ===

impl TaskRequirements {
    /// The service's requirements, valid for checking any node.
    pub fn of(state: &State, service: &Service) -> TaskRequirements {
        TaskRequirements::with(state, service, || count(service, state.tasks_of(&service.key)))
    }

    /// Cheaper than `of`, but valid only for checking `node`.
    pub fn on(state: &State, service: &Service, node: NodeId) -> TaskRequirements {
        TaskRequirements::with(state, service, || {
            count(service, state.tasks_on(node).filter(|t| t.service == service.key))
        })
    }

    fn with(state: &State, service: &Service, present: impl FnOnce() -> BTreeMap<NodeId, u32>) -> TaskRequirements {
        let present = if service.spec.placement.max_per_node > 0 { present() } else { BTreeMap::new() };
        let mut host_ports = service.host_ports();
        host_ports.retain(|p| p.published != 0);
        let is_global = service.is_global();
        TaskRequirements {
            key: service.key.clone(),
            spec: Arc::clone(&service.spec),
            host_ports,
            data: DataRules::of(state, service),
            affinity: AffinityRules::of(state, service),
            specs: service.volumes.clone(),
            is_global,
            present,
        }
    }

    /// For a node that the owner of the task's network would follow it to.
    pub fn without_network_owner(mut self) -> TaskRequirements {
        Arc::make_mut(&mut Arc::make_mut(&mut self.spec).container).isolation.network_of = None;
        self
    }

    /// Whether these requirements were built from the service's current spec.
    pub fn is_of(&self, service: &Service) -> bool {
        Arc::ptr_eq(&self.spec, &service.spec) && self.key == service.key
    }

    pub fn spec(&self) -> &ServiceSpec {
        &self.spec
    }
}

/// Counts up-to-date tasks per node. Outdated ones are excluded so that their replacements can start next to them.
fn count<'a>(service: &Service, tasks: impl Iterator<Item = &'a Arc<Task>>) -> BTreeMap<NodeId, u32> {
    let mut present = BTreeMap::new();
    for task in tasks.filter(|t| t.spec_hash == service.spec_hash) {
        *present.entry(task.node).or_default() += 1;
    }
    present
}

/// Runs all filters on one node. Monotonic: adding tasks to a plan never turns a rejection into a pass.
pub fn check_node(
    state: &State,
    free_capacity: &FreeCapacity,
    wanted: &TaskRequirements,
    node: &Node,
) -> Result<(), Refusal> {
    let id = node.info.id;
    usable(node)?;
    if free_capacity.is_lost(id) {
        return Err(Refusal::Down);
    }
    // A drain leaves a service with its data, so a sleeping one must be able to wake there.
    let may_wake = || wanted.spec.can_sleep() && wanted.data.ties_to(id);
    if node.draining && !wanted.is_global && !may_wake() {
        return Err(Refusal::Draining);
    }
    if node.is_shutting_down() && !wanted.is_global {
        return Err(Refusal::ShuttingDown);
    }
    if !node.conditions.disk_problem.is_empty() {
        return Err(Refusal::DiskFull(node.conditions.disk_problem.clone()));
    }
    if !node.conditions.disk_warning.is_empty() && !state.policy(&wanted.key.project).may_use_filling_disk {
        return Err(Refusal::DiskFull(node.conditions.disk_warning.clone()));
    }
    if wanted.spec.failover.lease_ms().is_some() && !node.info.features.contains(FEATURE_FENCE) {
        return Err(Refusal::NoFence);
    }
    if !wanted.spec.discovery.is_empty() && !node.info.features.contains(proto_model::node::FEATURE_DISCOVERY) {
        return Err(Refusal::NoDiscovery);
    }
    if !node.info.features.contains(proto_model::node::FEATURE_CALLS)
        && state.is_restricted_preview(&wanted.key.project)
    {
        return Err(Refusal::NoRestriction);
    }
    check_eligible(&wanted.spec, node)?;
    shipped_image(state, wanted, node)?;
    let granted = state.granted(&wanted.key.project);
    if let Some(lack) = needs::lack(&wanted.spec.container, &wanted.specs, &node.info.features, granted, &[]) {
        return Err(Refusal::Lacks(lack));
    }
    network(state, wanted, node)?;
    wanted.affinity.check(state, free_capacity, id).map_err(Refusal::Affinity)?;
    capacity(free_capacity, &wanted.spec, node)?;
    if let Some(port) = wanted.host_ports.iter().find(|p| free_capacity.is_port_taken(id, p)) {
        return Err(Refusal::HostPort(port.published));
    }
    wanted.data.check(state, free_capacity, node).map_err(Refusal::Data)?;
    let most = wanted.spec.placement.max_per_node;
    if most > 0 {
        let here = wanted.present.get(&id).copied().unwrap_or(0) + free_capacity.placed_of(id, &wanted.key);
        if here >= most {
            return Err(Refusal::MaxPerNode(most));
        }
    }
    if free_capacity.tasks(id) >= PREVIEW_TASKS_MAX
        && state.version() >= GIVING_WAY
        && state.policy(&wanted.key.project).always_gives_way
    {
        return Err(Refusal::Crowded);
    }
    let (given, now) = free_capacity.placed(id);
    if !has_free_address(state, node, given, now) {
        return Err(Refusal::Addresses);
    }
    Ok(())
}

/// Checks that the node is up and its Docker works.
pub fn usable(node: &Node) -> Result<(), Refusal> {
    if !node.is_up() {
        return Err(Refusal::Down);
    }
    if !node.conditions.engine_problem.is_empty() {
        return Err(Refusal::Engine(node.conditions.engine_problem.clone()));
    }
    Ok(())
}

/// Checks platform and placement constraints, ignoring free capacity.
pub fn check_eligible(spec: &ServiceSpec, node: &Node) -> Result<(), Refusal> {
    if let Some(wanted) = spec.container.platform.as_deref().filter(|p| !constraint::is_for(p, node)) {
        let node = format!("{}/{}", node.info.os, node.info.arch);
        return Err(Refusal::Platform { wanted: wanted.to_owned(), node });
    }
    let mut constraints = spec.placement.constraints.iter();
    match constraints.find(|c| !constraint::holds(c, node)) {
        None => Ok(()),
        Some(broken) => Err(Refusal::Constraint {
            constraint: broken.clone(),
            value: constraint::value_of(node, &broken.attribute).into_owned(),
        }),
    }
}

/// An image that ctl has shipped is in no registry, and was built for certain platforms.
fn shipped_image(state: &State, wanted: &TaskRequirements, node: &Node) -> Result<(), Refusal> {
    let container = &wanted.spec.container;
    let ids = container.mounted_builds().map(|(id, _)| id).chain([container.image_id.as_str()]);
    ids.filter(|id| !id.is_empty())
        .try_for_each(|id| has_platform(state, &ArtifactKey::of(&wanted.key.project, id), node))
}

fn has_platform(state: &State, key: &ArtifactKey, node: &Node) -> Result<(), Refusal> {
    let artifact = state.artifact(key);
    let Some(manifest) = artifact.map(|a| &a.manifest).filter(|m| m.origin != ArtifactOrigin::Imported) else {
        return Ok(());
    };
    if !node.info.features.contains(Ability::Artifacts.feature()) {
        return Err(Refusal::Lacks(Lack::Ability(Ability::Artifacts)));
    }
    let platforms = || Vec::from_iter(manifest.images.iter().map(|image| image.platform.as_str())).join(", ");
    let refusal = || Refusal::ImagePlatform { built: platforms(), node: node.info.arch.clone() };
    manifest.image_for(&node.info.arch).map(drop).ok_or_else(refusal)
}

fn network(state: &State, wanted: &TaskRequirements, node: &Node) -> Result<(), Refusal> {
    // An agent of the first release would ignore `internal`.
    let is_binding = wanted.spec.connectivity.as_ref().is_some_and(|connectivity| connectivity.is_binding());
    if is_binding && !node.info.features.contains(Ability::LaterContainerKeys.feature()) {
        return Err(Refusal::Lacks(Lack::Ability(Ability::LaterContainerKeys)));
    }
    let Some(service) = wanted.spec.container.isolation.network_of.clone() else { return Ok(()) };
    let owner = ServiceKey { project: wanted.key.project.clone(), service };
    let is_here = state.tasks_of(&owner).any(|task| task.node == node.info.id && task.is_wanted());
    if is_here { Ok(()) } else { Err(Refusal::NetworkOwnerElsewhere(owner.service)) }
}

fn capacity(free_capacity: &FreeCapacity, spec: &ServiceSpec, node: &Node) -> Result<(), Refusal> {
    let wanted = spec.reservations;
    if wanted.cpu_millis == 0 && wanted.memory_bytes == 0 {
        return Ok(());
    }
    let reserved = free_capacity.reserved(node.info.id);
    let free_cpu = node.info.cpu_millis.saturating_sub(reserved.cpu_millis);
    if wanted.cpu_millis > free_cpu {
        return Err(Refusal::Cpu { wanted: wanted.cpu_millis, free: free_cpu, total: node.info.cpu_millis });
    }
    let free_memory = node.info.memory_bytes.saturating_sub(reserved.memory_bytes);
    if wanted.memory_bytes > free_memory {
        return Err(Refusal::Memory { wanted: wanted.memory_bytes, free: free_memory, total: node.info.memory_bytes });
    }
    Ok(())
}

// === impl Refusal ===

impl Refusal {
    pub(crate) const CPU: &str = "cpu";
    pub(crate) const MEMORY: &str = "memory";

    /// A stable name for grouping rejections; each constraint is its own group.
    pub fn kind(&self) -> Cow<'static, str> {
        Cow::Borrowed(match self {
            Refusal::Down => "down",
            Refusal::Draining => "drained",
            Refusal::ShuttingDown => "shutting down",
            Refusal::DiskFull(_) => "disk",
            Refusal::NoFence => "fence",
            Refusal::NoDiscovery => "discovery",
            Refusal::NoRestriction => "egress",
            Refusal::Engine(_) => "engine",
            Refusal::Constraint { constraint, .. } => return Cow::Owned(Written(constraint).to_string()),
            Refusal::Platform { .. } | Refusal::ImagePlatform { .. } => "platform",
            Refusal::MaxPerNode(_) => "max-per-node",
            Refusal::Cpu { .. } => Refusal::CPU,
            Refusal::Memory { .. } => Refusal::MEMORY,
            Refusal::HostPort(_) => "host-port",
            Refusal::Data(refusal) => refusal.kind(),
            Refusal::Affinity(AffinityRefusal::Without(_)) => "beside",
            Refusal::Affinity(AffinityRefusal::With(_)) => "away-from",
            Refusal::Addresses | Refusal::Crowded => "addresses",
            Refusal::Lacks(Lack::Permission(_) | Lack::Grant(_) | Lack::Denied(_)) => "policy",
            Refusal::Lacks(Lack::Ability(_)) => "feature",
            Refusal::NetworkOwnerElsewhere(_) => "network-mode",
            Refusal::Avoided => "avoided",
        })
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Down => write!(f, "the node is lost"),
            Refusal::Draining => write!(f, "the node is drained; run `ctl node activate NODE` to use it again"),
            Refusal::ShuttingDown => write!(f, "the host is shutting down"),
            Refusal::DiskFull(problem) => write!(f, "{problem}"),
            Refusal::NoDiscovery => {
                write!(f, "the node's agent is too old for `x-wherry.discovery`; upgrade the agent")
            }
            Refusal::NoRestriction => write!(f, "the node's agent is too old to restrict a preview; upgrade the agent"),
            Refusal::NoFence => write!(f, "the node's agent is too old for `on_lost: fence`; upgrade the agent"),
            Refusal::Engine(problem) => write!(f, "the node's Docker Engine cannot be used: {problem}"),
            Refusal::Constraint { constraint, value } if value.is_empty() => {
                write!(f, "`{}` is required, but the node has no such label", Written(constraint))
            }
            Refusal::Constraint { constraint, value } => {
                write!(f, "`{}` is required, but the node has `{value}`", Written(constraint))
            }
            Refusal::Platform { wanted, node } => write!(f, "`platform: {wanted}` is required, but the node is {node}"),
            Refusal::ImagePlatform { built, node } => {
                write!(f, "the image is for {built}, but the node is {node}; `ctl apply` builds it for every node")
            }
            Refusal::MaxPerNode(most) => {
                write!(f, "the node already has the service's maximum number of replicas per node ({most})")
            }
            Refusal::Cpu { wanted, free, total } => write!(
                f,
                "the service reserves {} CPUs, but only {} of {} are free",
                Cpus(*wanted),
                Cpus(*free),
                Cpus(*total)
            ),
            Refusal::Memory { wanted, free, total } => write!(
                f,
                "the service reserves {} of memory, but only {} of {} are free",
                Bytes(*wanted),
                Bytes(*free),
                Bytes(*total)
            ),
            Refusal::HostPort(port) => write!(f, "host port {port} is in use by another task"),
            Refusal::Data(refusal) => refusal.fmt(f),
            Refusal::Affinity(refusal) => refusal.fmt(f),
            Refusal::Addresses => write!(f, "the node's subnet has no free address"),
            Refusal::Crowded => {
                write!(
                    f,
                    "the node has {PREVIEW_TASKS_MAX} tasks, and keeps its other addresses for projects that are not previews"
                )
            }
            Refusal::NetworkOwnerElsewhere(owner) => {
                write!(f, "`{owner}`, whose network the service uses, does not run there")
            }
            Refusal::Lacks(lack) => lack.fmt(f),
            Refusal::Avoided => write!(f, "the task is being moved away from this node"),
        }
    }
}

/// Displays a constraint in manifest syntax.
struct Written<'a>(&'a Constraint);

impl fmt::Display for Written<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operator = if self.0.equal { "==" } else { "!=" };
        write!(f, "{}{operator}{}", self.0.attribute, self.0.value)
    }
}

/// Displays millicores as CPUs, such as `1.5`.
#[derive(Debug)]
pub struct Cpus(pub u64);

impl fmt::Display for Cpus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (whole, rest) = (self.0 / 1000, self.0 % 1000);
        match rest {
            0 => write!(f, "{whole}"),
            _ => write!(f, "{whole}.{}", format!("{rest:03}").trim_end_matches('0')),
        }
    }
}

/// Displays a size with a binary unit, such as `2.0 GiB`.
#[derive(Debug)]
pub struct Bytes(pub u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
        for (unit, size) in UNITS {
            if self.0 >= size {
                let tenths = self.0.saturating_mul(10) / size;
                return write!(f, "{}.{} {unit}", tenths / 10, tenths % 10);
            }
        }
        write!(f, "{} B", self.0)
    }
}
