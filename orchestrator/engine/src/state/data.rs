//! Looks data up by its identity: a volume's name in Docker, or a host path. Joins records with what nodes report.

use proto_model::id::{NodeId, ProjectName, ServiceKey};
use proto_model::inventory::{Found, Inventory, is_path};
use proto_model::node::FEATURE_VOLUMES;
use proto_model::spec::{ContainerSpec, ServiceSpec, VolumeSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::State;
use crate::model::{Need, Node, Service, Task, Tie, Volume, VolumeGrants, VolumeKey, data};
use proto_model::compat::versions::{COMPANIONS, INVENTORIES};

impl State {
    /// Whether the rules of `INVENTORIES` apply.
    pub fn has_inventories(&self) -> bool {
        self.version >= INVENTORIES
    }

    /// The last inventory of a node, which counts also while the node is lost.
    pub fn inventory(&self, node: NodeId) -> Option<&Arc<Inventory>> {
        self.inventories.get(&node)
    }

    pub fn inventories(&self) -> impl Iterator<Item = (NodeId, &Inventory)> {
        self.inventories.iter().map(|(node, inventory)| (*node, &**inventory))
    }

    pub fn found(&self, node: NodeId, name: &str) -> Option<&Found> {
        self.inventory(node)?.found.get(name)
    }

    /// The nodes that have data of this name.
    pub fn found_on<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (NodeId, &'a Found)> {
        self.inventories().filter_map(move |(node, inventory)| Some((node, inventory.found.get(name)?)))
    }

    /// The nodes that can say whether they have this name, and have not yet.
    pub fn unanswered<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Arc<Node>> {
        self.nodes().filter(move |node| {
            let can_answer = node.is_up() && node.conditions.engine_problem.is_empty();
            let has_answered = self.inventory(node.info.id).is_some_and(|inventory| inventory.asked.contains(name));
            can_answer && node.info.features.contains(FEATURE_VOLUMES) && !has_answered
        })
    }

    /// The records of a name in all projects and on all nodes.
    pub fn records_of<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        self.by_data_name.get(name).into_iter().flatten().filter_map(|key| self.volumes.get(key))
    }

    /// The copies that a project means by a name: its own; else the anonymous volume that it has given a name, or the
    /// volume that another project shares with it. Host paths are never another project's.
    pub fn copies(&self, project: &ProjectName, name: &str) -> Vec<&Arc<Volume>> {
        let rank = |volume: &Volume| (volume.key.project != *project, volume.key.slot().is_some());
        let is_meant =
            |volume: &Volume| volume.key.project == *project || !is_path(name) && !self.is_closed_to(project, volume);
        let candidates = || self.records_of(name).filter(|volume| is_meant(volume));
        // When the copy of a shared volume was abandoned, either project may have made the next one.
        let counts = |volume: &&Arc<Volume>| volume.is_live() && self.takes_part_in_sharing(project, name);
        let best = candidates().filter(counts).map(|volume| rank(volume)).min();
        let best = best.or_else(|| candidates().map(|volume| rank(volume)).min());
        candidates().filter(|volume| Some(rank(volume)) == best).collect()
    }

    /// The record of what a project's container finds under a name on a node.
    pub fn record_on(&self, project: &ProjectName, name: &str, node: NodeId) -> Option<&Arc<Volume>> {
        let here = self.records_of(name).filter(|volume| volume.key.node == node);
        here.filter(|volume| volume.key.project == *project || !is_path(name))
            .min_by_key(|volume| (volume.key.project != *project, volume.key.slot().is_some()))
    }

    /// Whether there are other current copies, and a service that has only one keeps to this one.
    pub fn is_primary_among_others(&self, volume: &Volume) -> bool {
        let name = &volume.docker_name;
        volume.is_primary
            && self.records_of(name).any(|other| other.is_live() && other.key.node != volume.key.node)
            && self.services_of(&volume.key.project).any(|s| s.uses_primary_copy() && s.mounts(name))
    }

    /// Whether the node has had this copy, and reports that it is gone or was created again by something else.
    pub fn is_missing(&self, volume: &Volume) -> bool {
        let Some(inventory) = self.inventory(volume.key.node).filter(|_| !volume.is_new) else { return false };
        let is_another = |f: &Found| volume.labelled && !f.labelled || f.is_empty_in_place_of(volume.directory_id);
        inventory.found.get(&volume.docker_name).is_some_and(is_another) || inventory.lacks(&volume.docker_name)
    }

    pub fn grants(&self, name: &str) -> Option<&VolumeGrants> {
        self.volume_grants.get(name).map(|grants| &**grants)
    }

    /// A foreign container that writes to data on a node, although no admin has allowed it.
    pub fn foreign_writer(&self, node: NodeId, name: &str) -> Option<&str> {
        let none = BTreeSet::new();
        self.found(node, name)?.foreign_writer(self.grants(name).map_or(&none, |grants| &grants.writers))
    }

    /// What a container of a service with this spec needs.
    pub fn needs_in(
        &self,
        project: &ProjectName,
        container: &ContainerSpec,
        volumes: &BTreeMap<String, VolumeSpec>,
        spec: &ServiceSpec,
    ) -> Vec<Need> {
        let mut needs = data::needs(project, container, volumes, spec);
        for need in needs.iter_mut().filter(|need| need.external && need.tie == Tie::Node) {
            let mut found = self.found_on(&need.name).peekable();
            if found.peek().is_some() && found.all(|(_, found)| found.is_remote) {
                need.tie = Tie::Portable;
            }
        }
        // Such a job works on each node's own directory.
        for need in needs.iter_mut().filter(|need| need.is_path() && need.tie == Tie::Node) {
            if self.runs_on_every_node(project, spec) {
                need.tie = Tie::Portable;
            }
        }
        needs
    }

    /// Whether the spec is that of a job with `every_node`, or of one of its runs.
    pub(crate) fn runs_on_every_node(&self, project: &ProjectName, spec: &ServiceSpec) -> bool {
        let name = spec.container.labels.get(proto_model::label::JOB).and_then(|name| name.parse().ok());
        let job = name.and_then(|service| self.service(&ServiceKey { project: project.clone(), service }));
        self.version >= COMPANIONS && job.map_or(spec, |job| &job.spec).job.as_ref().is_some_and(|job| job.every_node)
    }

    /// The copies of the volumes and host paths that tie the service to a node, whether or not it has a task.
    pub(crate) fn local_copies(&self, service: &Service) -> Vec<&Arc<Volume>> {
        let mut all = Vec::new();
        for need in self.needs(service).iter().filter(|need| need.tie == Tie::Node) {
            let copies = self.copies(&service.key.project, &need.name);
            let has_primary = copies.iter().any(|copy| copy.is_live() && copy.is_primary);
            let own = copies.iter().filter(|copy| copy.is_live() && (copy.is_primary || !has_primary));
            all.extend(own.filter_map(|copy| self.volumes.get(&copy.key)));
        }
        all
    }

    pub fn needs(&self, service: &Service) -> Vec<Need> {
        self.needs_in(&service.key.project, &service.spec.container, &service.volumes, &service.spec)
    }

    /// What a task's own container needs, which may be older than its service's.
    pub fn needs_of_task(&self, task: &Task) -> Vec<Need> {
        let of = |service: &Arc<Service>| {
            self.needs_in(&task.service.project, &task.container, &task.volumes, &service.spec)
        };
        self.service(&task.service).map(of).unwrap_or_default()
    }

    /// A service, of any project, whose manifest mounts this copy's data, or will again if its update is rolled back.
    pub fn service_naming(&self, volume: &Volume) -> Option<&Arc<Service>> {
        let name = &volume.docker_name;
        let keeps_slot = |service: &Service| {
            volume.key.slot().is_some_and(|(key, slot, path)| {
                let is_filled = service.is_global() || slot.0 <= service.spec.replicas_max();
                key == service.key && is_filled && !service.spec.container.covers(path)
            })
        };
        self.services()
            .filter(|s| !s.removing && (!volume.is_path() || s.key.project == volume.key.project))
            .find(|service| service.mounts(name) || service.would_mount_after_rollback(name) || keeps_slot(service))
    }

    /// Whether `ctl delete project --volumes` leaves this copy alone, whoever uses it.
    pub fn outlives_deletion(&self, volume: &Volume) -> bool {
        // The standby copy would go with the record, and only the volume itself can be set aside.
        let needs_standby = self.is_volume_lost(volume) && volume.standby.present_mirror().is_some();
        volume.external || volume.key.data_name().is_some() || needs_standby && self.time_to_keep(volume).is_some()
    }

    /// Whether deleting its project with its volumes removes this copy.
    pub fn goes_with_project(&self, volume: &Volume) -> bool {
        if !self.has_inventories() {
            return !volume.external;
        }
        let refuses = |node: &Arc<Node>| node.conditions.kept_volumes.contains(&volume.docker_name);
        let is_refused = volume.removal_refused || self.node(volume.key.node).is_some_and(refuses);
        let is_needed = || self.is_volume_used(volume) || self.service_naming(volume).is_some();
        volume.removing || !(self.outlives_deletion(volume) || is_refused || is_needed())
    }

    /// The name of the data that an operator means: by a key of the manifest, the name in Docker, or a path.
    pub fn data_called(&self, project: &ProjectName, typed: &str) -> String {
        let typed = typed.trim_end_matches('/');
        let recorded = self.volumes_named(project, typed).next().map(|volume| volume.docker_name.clone());
        let declared = || Some(self.project(project)?.volumes().get(typed)?.name_in_docker(project, typed));
        let by_default = || Some(format!("{project}_{typed}")).filter(|name| self.found_on(name).next().is_some());
        let literal = || typed.strip_prefix('@').unwrap_or(typed).to_owned();
        recorded.or_else(declared).or_else(by_default).unwrap_or_else(literal)
    }

    /// The key of the copy that an operator means, which may not have a record yet.
    pub fn key_called(&self, project: &ProjectName, typed: &str, node: NodeId) -> VolumeKey {
        let key = VolumeKey { project: project.clone(), name: typed.to_owned(), node };
        if !self.has_inventories() || self.volumes.contains_key(&key) {
            return key;
        }
        let name = self.data_called(project, typed);
        let own = self.record_on(project, &name, node).filter(|volume| volume.key.project == *project);
        own.map_or_else(|| VolumeKey::unnamed(project, &name, node), |volume| volume.key.clone())
    }

    pub(crate) fn insert_volume(&mut self, volume: Volume) {
        self.remove_volume(&volume.key);
        self.by_data_name.entry(volume.docker_name.clone()).or_default().insert(volume.key.clone());
        self.volumes.insert(volume.key.clone(), Arc::new(volume));
    }

    pub(crate) fn remove_volume(&mut self, key: &VolumeKey) -> Option<Arc<Volume>> {
        let volume = self.volumes.remove(key)?;
        let others = self.by_data_name.remove(&volume.docker_name).unwrap_or_default().without(key);
        // No empty entry stays, so that the index equals one rebuilt from a snapshot.
        if !others.is_empty() {
            self.by_data_name.insert(volume.docker_name.clone(), others);
        }
        Some(volume)
    }
}
