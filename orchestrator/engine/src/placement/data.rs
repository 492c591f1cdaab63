//! The scheduler's filter for data: a task runs where its volumes and host paths are, and never on an empty twin.

use proto_model::command;
use proto_model::compat::versions::COMPANIONS;
use proto_model::id::{NodeId, ProjectName, ServiceKey, ServiceName};
use proto_model::needs;
use proto_model::node::FEATURE_VOLUMES;
use std::fmt;
use std::sync::Arc;

use super::FreeCapacity;
use super::constraint::is_eligible;
use super::group::{self, Member};
use super::location::{Location, Nodes, ambiguity, is_open, locate, node_names};
use crate::model::data::copies_wanted;
use crate::model::{Need, Node, RolloutState, Service, Task, Tie};
use crate::state::State;

/// Why the data of a task keeps it off a node. The texts name the data as the manifest does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DataRefusal {
    Locked(String),
    Removing(String),
    /// The node's copy belongs to this other project.
    Closed(String, ProjectName),
    /// With the names of the nodes that have it, if they are known.
    Elsewhere(String, String),
    /// A node has not said yet whether it has the data.
    Unanswered(String, String),
    /// What is wrong and what to do.
    Ambiguous(String),
    /// A task of this service still writes to the data, although its manifest no longer says so.
    StillWritten(String, ServiceKey),
    /// Two things that it needs are on different nodes. The whole text.
    Apart(String),
    /// An external volume does not exist. With its name in Docker.
    Absent(String),
    /// A service that shares data with this one is on other nodes, or cannot run on this one.
    Partner(ServiceName, Option<String>),
}

/// What `check` needs to know of a service, worked out once for all nodes.
#[derive(Debug, Clone)]
pub struct DataRules {
    project: ProjectName,
    needs: Vec<(Need, Location)>,
    copies_wanted: usize,
    /// With several copies: the nodes that have a task of the service.
    occupied: Nodes,
    leaves_volumes: bool,
    /// Empty if the service's own data decides where it runs.
    partners: Vec<Member>,
    /// The nodes that the group has settled on, each set with the service that says so.
    anchors: Vec<(ServiceName, Nodes)>,
    /// Set if no node will do for now.
    hold: Option<DataRefusal>,
}

impl DataRules {
    pub fn of(state: &State, service: &Service) -> DataRules {
        let mut rules = DataRules {
            project: service.key.project.clone(),
            needs: Vec::new(),
            copies_wanted: copies_wanted(&service.spec),
            occupied: Nodes::new(),
            leaves_volumes: service.spec.failover.leaves_volumes(),
            partners: Vec::new(),
            anchors: Vec::new(),
            hold: None,
        };
        for need in state.needs(service) {
            let is_free = service.is_global() || !state.has_inventories();
            let location = if is_free { Location::Anywhere } else { rules.locate(state, service, &need) };
            rules.needs.push((need, location));
        }
        let is_settled = rules.needs.iter().any(|(need, at)| need.tie == Tie::Node && *at != Location::Anywhere);
        if rules.hold.is_none() && state.has_inventories() {
            rules.hold = rules.needs.iter().find_map(|(need, _)| {
                let task = former_writer(state, service, need)?;
                Some(DataRefusal::StillWritten(need.to_string(), task.service.clone()))
            });
        }
        if rules.hold.is_none() && state.has_inventories() {
            rules.hold = writer_of_anonymous_volume(state, service);
        }
        if rules.hold.is_none() && !is_settled && state.version() >= COMPANIONS {
            rules.hold = unanswered_of_companions(state, service);
        }
        if rules.needs.is_empty() || service.is_global() || !state.has_inventories() {
            return rules;
        }
        rules.put_data_before_configuration();
        if rules.hold.is_none() && rules.copies_wanted == 1 {
            rules.hold = apart(state, &rules.needs);
        }
        // A directory that is new to the service may be part of another service's.
        let is_new_path =
            |(need, at): &(Need, Location)| need.is_path() && need.tie == Tie::Node && *at == Location::Anywhere;
        let is_settled = is_settled && !rules.needs.iter().any(is_new_path);
        if rules.copies_wanted > 1 {
            rules.occupied = state.tasks_of(&service.key).map(|task| task.node).collect();
        } else if !is_settled {
            rules.follow_group(state, service);
        }
        rules
    }

    /// Locates some data, and holds the service back if there is a doubt.
    fn locate(&mut self, state: &State, service: &Service, need: &Need) -> Location {
        let location = locate(state, &self.project, &service.spec, need);
        let may_wait = is_open(state, &self.project, need) && (need.tie == Tie::Node || location == Location::Anywhere);
        if let Some(node) = may_wait.then(|| state.unanswered(&need.name).next()).flatten() {
            self.hold = Some(DataRefusal::Unanswered(need.to_string(), node.info.hostname.clone()));
        } else if let (Location::Ambiguous(nodes), None) = (&location, &self.hold) {
            let (problem, hint) = ambiguity(state, &self.project, need, nodes);
            self.hold = Some(DataRefusal::Ambiguous(format!("{problem}; {hint}")));
        }
        location
    }

    /// A node that has a service's configuration is only preferred, so that does not keep the service from its data.
    fn put_data_before_configuration(&mut self) {
        let mut tying = self.needs.iter().filter(|(need, _)| need.tie == Tie::Node);
        let Some(home) = tying.find_map(|(_, location)| match location {
            Location::Recorded(nodes) | Location::Found(nodes) => Some(nodes.clone()),
            _ => None,
        }) else {
            return;
        };
        for (_, location) in self.needs.iter_mut().filter(|(need, _)| need.tie == Tie::Preferred) {
            if matches!(location, Location::Found(nodes) if nodes.is_disjoint(&home)) {
                *location = Location::Anywhere;
            }
        }
    }

    fn follow_group(&mut self, state: &State, service: &Service) {
        let partners = group::partners(state, service);
        for (partner, needs) in &partners {
            for need in needs.iter().filter(|need| need.tie == Tie::Node) {
                if let Location::Recorded(nodes) | Location::Found(nodes) = self.locate(state, partner, need) {
                    self.anchors.push((partner.key.service.clone(), nodes));
                }
            }
        }
        for (partner, _) in partners.iter().filter(|_| self.anchors.is_empty()).collect::<Vec<_>>() {
            let tasks = state.tasks_of(&partner.key).filter(|task| task.is_wanted() && state.is_node_up(task.node));
            let nodes: Nodes = tasks.map(|task| task.node).collect();
            if !nodes.is_empty() && self.anchors.is_empty() {
                self.anchors.push((partner.key.service.clone(), nodes));
            }
        }
        self.partners = partners;
    }

    /// Whether the service has kept data on this node.
    pub fn ties_to(&self, node: NodeId) -> bool {
        self.needs.iter().any(|(_, location)| matches!(location, Location::Recorded(nodes) if nodes.contains(&node)))
    }

    /// What the service waits for, if that needs no operator: a node's inventory, or the end of an old task.
    pub fn brief_wait(&self, state: &State) -> Option<String> {
        let is_stuck = |key: &ServiceKey| {
            let rollout = state.service(key).filter(|service| !service.removing).and_then(|s| s.rollout.as_ref());
            rollout.is_some_and(|r| matches!(r.state, RolloutState::Paused { .. } | RolloutState::Failed { .. }))
        };
        match self.hold.as_ref()? {
            DataRefusal::Unanswered(..) => {
                Some("waiting for the nodes to report whether they have the service's data".to_owned())
            }
            hold @ DataRefusal::StillWritten(_, other) if !is_stuck(other) => Some(hold.to_string()),
            _ => None,
        }
    }

    pub fn check(&self, state: &State, free_capacity: &FreeCapacity, node: &Node) -> Result<(), DataRefusal> {
        if !state.has_inventories() {
            return self.check_by_key(state, free_capacity, node.info.id);
        }
        self.hold.clone().map_or(Ok(()), Err)?;
        for (need, location) in &self.needs {
            match state.record_on(&self.project, &need.name, node.info.id) {
                Some(volume) if state.is_closed_to(&self.project, volume) => {
                    return Err(DataRefusal::Closed(need.to_string(), volume.key.project.clone()));
                }
                Some(volume) if volume.removing => return Err(DataRefusal::Removing(need.to_string())),
                Some(volume) if volume.locked_until.is_some() => return Err(DataRefusal::Locked(need.to_string())),
                _ if self.copies_wanted == usize::MAX => {}
                _ => self.check_need(state, free_capacity, need, location, node)?,
            }
        }
        self.check_group(state, free_capacity, node)
    }

    fn check_need(
        &self,
        state: &State,
        free_capacity: &FreeCapacity,
        need: &Need,
        location: &Location,
        node: &Node,
    ) -> Result<(), DataRefusal> {
        let id = node.info.id;
        let reports = node.info.features.contains(FEATURE_VOLUMES);
        let none = Nodes::new();
        let planned = free_capacity.planned_data_nodes(&need.name).filter(|_| need.tie == Tie::Node).unwrap_or(&none);
        let nodes = match location {
            Location::Found(_) if need.tie != Tie::Node && !reports => return Ok(()),
            Location::Found(nodes) if self.copies_wanted == 1 && !planned.is_disjoint(nodes) => &(planned & nodes),
            Location::Recorded(nodes) | Location::Found(nodes) | Location::Ambiguous(nodes) => nodes,
            Location::Anywhere if need.external && reports && state.found(id, &need.name).is_none() => {
                return Err(DataRefusal::Absent(need.name.clone()));
            }
            Location::Anywhere => planned,
        };
        // Replicas that were spread before State 11 have a primary copy each.
        let is_spread = || state.records_of(&need.name).filter(|copy| copy.is_primary).count() > 1;
        let nodes = match free_capacity.planned_primary(&need.name).filter(|primary| nodes.contains(primary)) {
            Some(primary) if self.copies_wanted == 1 && need.tie == Tie::Node && !is_spread() => {
                &Nodes::from([primary])
            }
            _ => nodes,
        };
        // A service with several copies gets one more only when each that exists has its task.
        let may_add = || {
            let existing = if *location == Location::Anywhere { &none } else { nodes };
            let is_due = (nodes | planned).len() < self.copies_wanted && existing.is_subset(&self.occupied);
            need.tie == Tie::Node && !need.external && (is_due || self.copies_wanted > 1 && planned.contains(&id))
        };
        if nodes.is_empty() || nodes.contains(&id) || may_add() {
            return Ok(());
        }
        Err(DataRefusal::Elsewhere(need.to_string(), node_names(state, nodes)))
    }

    fn check_group(&self, state: &State, free_capacity: &FreeCapacity, node: &Node) -> Result<(), DataRefusal> {
        let id = node.info.id;
        let elsewhere =
            |partner: &ServiceName, nodes| DataRefusal::Partner(partner.clone(), Some(node_names(state, nodes)));
        if let Some((partner, nodes)) = self.anchors.iter().find(|(_, nodes)| !nodes.contains(&id)) {
            return Err(elsewhere(partner, nodes));
        }
        // Data that is found empty on several nodes leaves a choice, which the first planned task makes.
        let is_chosen = self.anchors.iter().any(|(_, nodes)| nodes.len() == 1);
        for (partner, _) in self.partners.iter().filter(|_| !is_chosen) {
            let planned = free_capacity.planned_nodes(&partner.key);
            if !planned.is_empty() && !planned.contains(&id) {
                return Err(DataRefusal::Partner(partner.key.service.clone(), Some(node_names(state, &planned))));
            }
            if self.anchors.is_empty() && !can_run(state, partner, node) {
                return Err(DataRefusal::Partner(partner.key.service.clone(), None));
            }
        }
        Ok(())
    }

    /// The rule before `INVENTORIES`, with which logs are replayed: named volumes only, and by their keys.
    fn check_by_key(&self, state: &State, free_capacity: &FreeCapacity, node: NodeId) -> Result<(), DataRefusal> {
        for (need, _) in self.needs.iter().filter(|(need, _)| !need.is_path() && !need.external) {
            let planned = free_capacity.planned_data_nodes(&need.name);
            let mut here = planned.is_some_and(|nodes| nodes.contains(&node));
            let mut elsewhere = planned.is_some() && !here;
            for copy in state.volumes_named(&self.project, &need.key) {
                if copy.key.node != node {
                    elsewhere |= !copy.abandoned && (!self.leaves_volumes || state.is_node_expected(copy.key.node));
                } else if copy.removing {
                    return Err(DataRefusal::Removing(need.to_string()));
                } else if copy.locked_until.is_some() {
                    return Err(DataRefusal::Locked(need.to_string()));
                } else {
                    here |= !copy.abandoned;
                }
            }
            if elsewhere && !here && self.copies_wanted != usize::MAX {
                return Err(DataRefusal::Elsewhere(need.to_string(), "another node".to_owned()));
            }
        }
        Ok(())
    }
}

/// A task that writes to the data for a service that was removed or renamed, or has lost the mount. No manifest declares
/// it together with a new writer, unless the two services share the data already.
fn former_writer<'a>(state: &'a State, service: &Service, need: &Need) -> Option<&'a Arc<Task>> {
    let writes = |needs: Vec<Need>| needs.iter().any(|other| other.name == need.name && other.is_exclusive());
    let is_former = |task: &&Arc<Task>| {
        let present = state.service(&task.service).filter(|present| !present.removing);
        let is_declared = present.is_some_and(|p| p.spec_hash == task.spec_hash || writes(state.needs(p)));
        // An anonymous volume that the file has since given a name.
        let has_it_unnamed = task.status.volumes.values().any(|name| *name == need.name);
        let is_writer = has_it_unnamed || !is_declared && writes(state.needs_of_task(task));
        task.service != service.key && !task.is_complete() && is_writer
    };
    let shares_already =
        |node: NodeId| state.tasks_of(&service.key).any(|own| own.node == node && writes(state.needs_of_task(own)));
    let nodes = state.records_of(&need.name).filter(|_| need.is_exclusive()).map(|record| record.key.node);
    let tasks = nodes.filter(|node| state.is_node_up(*node)).flat_map(|node| state.tasks_on(node));
    tasks.filter(is_former).find(|task| !shares_already(task.node))
}

/// Another service may have taken the anonymous volume of this one by its name, as before a rollback of a rename.
fn writer_of_anonymous_volume(state: &State, service: &Service) -> Option<DataRefusal> {
    let is_named_too = |name: &str| state.records_of(name).any(|record| record.key.slot().is_none());
    let mut volumes = state.anonymous_volumes(&service.key);
    volumes.retain(|(path, volume)| !service.spec.container.covers(path) && is_named_too(&volume.docker_name));
    volumes.into_iter().filter(|(_, volume)| state.is_node_up(volume.key.node)).find_map(|(_, volume)| {
        let is_it = |need: &Need| need.name == volume.docker_name && need.is_exclusive();
        let mut others = state.tasks_using(volume).filter(|task| task.service != service.key && !task.is_complete());
        let (need, task) = others.find_map(|task| Some((state.needs_of_task(task).into_iter().find(is_it)?, task)))?;
        Some(DataRefusal::StillWritten(need.to_string(), task.service.clone()))
    })
}

/// The first task of a service must not choose a node before it is known where its companions' data is.
fn unanswered_of_companions(state: &State, service: &Service) -> Option<DataRefusal> {
    if state.tasks_of(&service.key).next().is_some() {
        return None;
    }
    let needs = group::companions(state, service).into_iter().flat_map(|(_, needs)| needs);
    needs.filter(|need| need.tie != Tie::Shared && is_open(state, &service.key.project, need)).find_map(|need| {
        let node = state.unanswered(&need.name).next()?;
        Some(DataRefusal::Unanswered(need.to_string(), node.info.hostname.clone()))
    })
}

fn apart(state: &State, needs: &[(Need, Location)]) -> Option<DataRefusal> {
    let mut located = needs.iter().filter_map(|(need, location)| match location {
        Location::Recorded(nodes) | Location::Found(nodes) if need.tie == Tie::Node => Some((need, nodes)),
        _ => None,
    });
    let (one, here) = located.next()?;
    let (other, there) = located.find(|(_, nodes)| nodes.is_disjoint(here))?;
    let hint = match here.iter().chain(there).all(|node| state.is_node_up(*node)) {
        true => {
            "the service needs both on one node. Move one with `ctl volume move VOLUME --to NODE`. If that node \
             already has a current copy, select it instead with `ctl volume use VOLUME --node NODE`"
        }
        false => {
            "the service needs both on one node. Restore the lost node's data with `ctl backup restore \
             PROJECT/VOLUME --to NODE` (from a file: `ctl volume restore VOLUME FILE --to NODE`). If you have no \
             backup, start without that data with `ctl volume abandon VOLUME`"
        }
    };
    let (here, there) = (node_names(state, here), node_names(state, there));
    Some(DataRefusal::Apart(format!("{one} is on {here}, but {other} is on {there}; {hint}")))
}

pub(super) fn can_run(state: &State, service: &Service, node: &Node) -> bool {
    let granted = state.granted(&service.key.project);
    let lacks = needs::lack(&service.spec.container, &service.volumes, &node.info.features, granted, &[]);
    service.spec.replicas == 0 && service.spec.job.is_none() || is_eligible(&service.spec, node) && lacks.is_none()
}

impl DataRefusal {
    /// A stable name for grouping rejections.
    pub fn kind(&self) -> &'static str {
        match self {
            DataRefusal::Locked(_) => "volume-locked",
            DataRefusal::Removing(_) => "volume-going",
            DataRefusal::Closed(..) => "volume-of-other-project",
            DataRefusal::Elsewhere(..) => "volume-elsewhere",
            DataRefusal::Unanswered(..) => "volume-unanswered",
            DataRefusal::Ambiguous(_) => "volume-ambiguous",
            DataRefusal::StillWritten(..) => "volume-still-written",
            DataRefusal::Apart(_) => "volume-apart",
            DataRefusal::Absent(_) => "volume-absent",
            DataRefusal::Partner(..) => "volume-shared",
        }
    }
}

impl fmt::Display for DataRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DataRefusal::Locked(what) => write!(f, "{what} is being copied"),
            DataRefusal::Removing(what) => write!(f, "{what} is being removed"),
            DataRefusal::Closed(what, owner) => write!(f, "the node's copy of {what} belongs to project {owner}"),
            DataRefusal::Elsewhere(what, nodes) => write!(f, "{what} is on {nodes}"),
            DataRefusal::Unanswered(what, node) => write!(f, "{node} has not reported yet whether it has {what}"),
            DataRefusal::Ambiguous(text) | DataRefusal::Apart(text) => f.write_str(text),
            DataRefusal::StillWritten(what, other) => write!(f, "an old task of {other} still writes to {what}"),
            DataRefusal::Absent(name) => write!(
                f,
                "external volume `{name}` does not exist; create it with `{}` on one node, or remove `external: true`",
                command!("docker volume create {}", name)
            ),
            DataRefusal::Partner(other, Some(nodes)) => {
                write!(f, "the service shares data with `{other}`, which is on {nodes}")
            }
            DataRefusal::Partner(other, None) => {
                write!(f, "the service shares data with `{other}`, and both must be able to run on the same node")
            }
        }
    }
}
