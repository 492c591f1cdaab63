//! Volumes that are copied together, because a database may keep its data and its log apart.

use proto_model::command;
use proto_model::digest::sha256_hex;
use proto_model::id::{NodeId, ProjectName};
use proto_model::inventory::DataCheck;
use proto_model::node::FEATURE_COPIES;
use proto_model::revision::Uid;
use proto_model::spec::MAX_PAUSE_DEFAULT_MS;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::model::copies::{CopyKind, VolumeSet};
use crate::model::{Node, Service, Tie, Volume};
use crate::placement::filter::usable;
use crate::placement::holders::Reader;
use crate::placement::moves;
use crate::state::State;

/// One or more volumes of one project on one node, in the order of their names in Docker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group(Vec<Volume>);

/// The volumes with this kind of copy. Two are in one group if a service mounts both, and their backups are alike.
pub fn groups(state: &State, kind: CopyKind) -> Vec<Group> {
    let mut alike = BTreeMap::<_, Vec<&Volume>>::new();
    for volume in state.volumes() {
        let backup = match (kind, state.copy_policy(volume)) {
            (CopyKind::Standby, Some(policy)) if policy.standby.is_some() => None,
            (CopyKind::Backup, Some(policy)) if let Some(backup) = &policy.backup => {
                Some((&backup.target, &backup.schedule))
            }
            _ => continue,
        };
        // A follower keeps one volume.
        let own = (kind == CopyKind::Standby && state.wants_sync(volume)).then_some(&volume.docker_name);
        alike.entry((&volume.key.project, volume.key.node, backup, own)).or_default().push(volume);
    }
    alike.into_iter().flat_map(|((project, ..), volumes)| connected(state, project, &volumes)).collect()
}

fn connected(state: &State, project: &ProjectName, volumes: &[&Volume]) -> Vec<Group> {
    let index = BTreeMap::from_iter(volumes.iter().enumerate().map(|(at, volume)| (&volume.docker_name, at)));
    let mut labels = Vec::from_iter(0..volumes.len());
    let mounted = state.services_of(project).filter(|service| !service.is_one_off()).flat_map(|service| {
        let earlier = service.rollout.iter().filter(|r| !r.is_done() && r.back.is_none()).flat_map(|r| &r.from);
        let tasks = service.is_updating().then(|| state.tasks_of(&service.key)).into_iter().flatten();
        earlier.map(|from| &from.volumes).chain(tasks.map(|task| &task.volumes)).chain([&service.volumes])
    });
    for together in mounted.filter(|together| together.len() > 1) {
        let names = together.iter().map(|(key, volume)| volume.name_in_docker(project, key));
        let joined = BTreeSet::from_iter(names.filter_map(|name| Some(labels[*index.get(&name)?])));
        let Some(first) = joined.first() else { continue };
        labels.iter_mut().filter(|label| joined.contains(label)).for_each(|label| *label = *first);
    }
    let mut members = BTreeMap::<usize, Vec<&Volume>>::new();
    labels.into_iter().zip(volumes).for_each(|(label, volume)| members.entry(label).or_default().push(volume));
    members.into_values().filter_map(Group::of).collect()
}

/// Whether a node can be given a copy now.
pub fn takes_copies(node: &Node) -> bool {
    usable(node).is_ok()
        && node.info.features.contains(FEATURE_COPIES)
        && !node.draining
        && !node.is_shutting_down()
        && node.conditions.disk_problem.is_empty()
}

impl Group {
    /// `None` if there are no volumes, or they are of several nodes or projects.
    pub fn of<'a>(volumes: impl IntoIterator<Item = &'a Volume>) -> Option<Group> {
        let by_name =
            BTreeMap::from_iter(volumes.into_iter().map(|volume| ((&volume.docker_name, volume.key.node), volume)));
        let places = BTreeSet::from_iter(by_name.values().map(|volume| (&volume.key.project, volume.key.node)));
        (places.len() == 1).then(|| Group(by_name.into_values().cloned().collect()))
    }

    pub fn of_one(volume: &Volume) -> Group {
        Group(vec![volume.clone()])
    }

    /// Adds the named volumes that services connect with these.
    pub fn with_companions(&self, state: &State) -> Group {
        let here = state.volumes_in(self.project()).filter(|v| v.key.node == self.node() && v.is_live());
        let named =
            Vec::from_iter(here.filter(|v| !v.is_path() && !v.external && v.key.slot().is_none()).map(|v| &**v));
        let all = connected(state, self.project(), &named);
        let touched = all.iter().filter(|other| other.0.iter().any(|volume| self.contains(&volume.docker_name)));
        Group::of(touched.flat_map(|other| &other.0).chain(&self.0)).unwrap_or_else(|| self.clone())
    }

    /// The same volumes in a later State; `None` if one was removed.
    pub fn in_state(&self, state: &State) -> Option<Group> {
        Group::of(state.volumes_of_set(&self.set())?.into_iter().map(|volume| &**volume))
    }

    pub fn volumes(&self) -> &[Volume] {
        &self.0
    }

    pub fn first(&self) -> &Volume {
        &self.0[0]
    }

    pub fn project(&self) -> &ProjectName {
        &self.first().key.project
    }

    pub fn node(&self) -> NodeId {
        self.first().key.node
    }

    pub fn contains(&self, docker_name: &str) -> bool {
        self.0.iter().any(|volume| volume.docker_name == docker_name)
    }

    /// Whether the last copy of this kind holds, for some volume, content that has been replaced since.
    pub fn is_outdated(&self, kind: CopyKind) -> bool {
        self.0.iter().any(|volume| volume.is_outdated(kind))
    }

    pub fn title(&self) -> String {
        Vec::from_iter(self.0.iter().map(|volume| volume.key.title())).join(", ")
    }

    pub fn set(&self) -> VolumeSet {
        let volumes = self.0.iter().map(|volume| (volume.docker_name.clone(), volume.uid)).collect();
        let replaced = self.0.iter().filter(|volume| volume.content != Uid::default());
        let contents = replaced.map(|volume| (volume.docker_name.clone(), volume.content)).collect();
        VolumeSet { project: self.project().clone(), node: self.node(), volumes, contents }
    }

    /// Stays the same through moves, and changes if a volume is created anew. So the copies of an empty successor never
    /// take the place of those with the data.
    pub fn lineage(&self) -> String {
        let names = String::from_iter(self.0.iter().map(|volume| format!(" {} {}", volume.docker_name, volume.uid)));
        format!("{:.24}", sha256_hex(format!("{}{names}", self.project()).as_bytes()))
    }

    pub fn mirror_name(&self, purpose: &str) -> String {
        format!("{purpose}-{}-{:.8}", self.lineage(), self.node().to_string())
    }

    /// The shortest that is written for any of the volumes.
    pub fn max_pause_ms(&self, state: &State) -> u64 {
        self.0.iter().filter_map(|volume| state.copy_policy(volume)?.max_pause_ms).min().unwrap_or(MAX_PAUSE_DEFAULT_MS)
    }

    pub fn data_checks(&self) -> Vec<DataCheck> {
        let check = |volume: &Volume| DataCheck {
            name: volume.docker_name.clone(),
            title: volume.key.title(),
            must_exist: true,
            labelled: volume.labelled,
            has_standby: volume.standby.present_mirror().is_some(),
            ..DataCheck::default()
        };
        self.0.iter().map(check).collect()
    }

    /// The services of all projects that mount one of the volumes.
    pub fn services<'a>(&'a self, state: &'a State) -> impl Iterator<Item = &'a Arc<Service>> {
        state.services().filter(|s| !s.removing && !s.is_one_off() && self.0.iter().any(|v| s.mounts(&v.docker_name)))
    }

    pub fn check_readable(&self, state: &State) -> Result<(), String> {
        let host = state.node_name(self.node());
        let node = state.node(self.node()).filter(|node| node.is_up()).ok_or(format!("{host} cannot be reached"))?;
        usable(node).map_err(|why| format!("{host}: {why}"))?;
        if !node.info.features.contains(FEATURE_COPIES) {
            return Err(format!("the agent of {host} is too old to copy volumes; upgrade the agent"));
        }
        self.0.iter().try_for_each(|volume| {
            let why = match () {
                () if volume.is_path() || volume.external => {
                    "is a host path or an external volume, which Wherry does not copy"
                }
                () if state.is_missing(volume) => "is missing",
                () if volume.is_reverted => &format!(
                    "{} older data than it had before; `{}` shows how to choose its data",
                    if volume.is_in_doubt { "may have" } else { "has" },
                    command!("ctl why project {}", volume.key.project)
                ),
                () if volume.is_new => "has not been created yet",
                () if volume.locked_until.is_some() => "is being copied already",
                () => return Ok(()),
            };
            Err(format!("volume {} {why}", volume.key.title()))
        })
    }

    pub fn check_stoppable(&self, state: &State) -> Result<(), String> {
        if state.is_engine_down(self.node()) && !self.0.iter().all(|volume| state.is_volume_at_rest(volume)) {
            let (title, host) = (self.title(), state.node_name(self.node()));
            return Err(format!(
                "a container is still using {title}, and Docker on {host} does not respond; restart Docker there \
                 and try again. If Docker does not recover, power that host off"
            ));
        }
        Ok(())
    }

    pub fn can_follow(&self, state: &State, to: NodeId, reader: Reader) -> Result<(), String> {
        self.0.iter().try_for_each(|volume| moves::can_follow(state, volume, to, reader))
    }

    /// Everything that can be known to fail before a move stops a task. Only an admin moves volumes.
    pub fn check_move(&self, state: &State, to: NodeId) -> Result<(), String> {
        if to == self.node() || !state.is_node_up(to) {
            return Err(format!(
                "{} can only move to another node that is up; `ctl volume list` shows its current node, and `ctl \
                 get nodes` shows which are up",
                self.title()
            ));
        }
        for volume in &self.0 {
            let (title, name) = (volume.key.title(), &volume.docker_name);
            let mut users =
                [self.node(), to].into_iter().filter_map(|node| state.found(node, name)).flat_map(|found| &found.users);
            if volume.key.slot().is_some() {
                return Err(format!(
                    "volume {title} is anonymous, so it cannot be moved. In the Compose file, mount it as a named \
                     volume with `name: {name}`, which keeps its data"
                ));
            } else if volume.abandoned && state.copies(self.project(), name).iter().any(|copy| copy.is_live()) {
                return Err(format!(
                    "this copy of volume {title} is abandoned; `ctl volume list` shows the current copy"
                ));
            } else if let Some(user) = users.find(|user| user.running) {
                return Err(format!(
                    "the container `{}` is using Docker volume `{name}`; stop that container first",
                    user.name
                ));
            }
        }
        self.can_follow(state, to, Reader::OfCluster)?;
        self.check_readable(state)?;
        self.left_behind(state)
            .map_or(Ok(()), |what| Err(format!("{what}; list both volumes in one `ctl volume move` command")))
    }

    /// A service of these volumes, with other data that keeps it on their node.
    pub fn left_behind(&self, state: &State) -> Option<String> {
        self.services(state).filter(|service| !service.is_global()).find_map(|service| {
            let needs = state.needs(service).into_iter().filter(|need| need.tie == Tie::Node);
            let named = needs.filter_map(|need| state.record_on(&service.key.project, &need.name, self.node()));
            let mut all = named.chain(state.tasks_of(&service.key).flat_map(|task| state.tying_volumes(task)));
            let other = all.find(|v| v.is_live() && v.key.node == self.node() && !self.contains(&v.docker_name))?;
            Some(format!("{} also needs {}", service.key, other.key.title()))
        })
    }
}
