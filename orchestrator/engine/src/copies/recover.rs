//! Which volumes `ctl volume recover` brings back together, and which present data gives way to them.
//!
//! `apply` checks a recovery with `steps`, so a change to an answer needs a State version.

use proto_model::command;
use proto_model::hint;
use proto_model::id::{NodeId, ProjectName};
use proto_model::inventory::{is_generated_name, set_aside_from};
use proto_model::node::FEATURE_SET_ASIDE;
use std::collections::{BTreeMap, BTreeSet};

use super::group::Group;
use super::standby::would_be_wasted;
use crate::model::deleted::{DELETED_VOLUMES_MAX, DeletedPhase, DeletedVolume, FormerVolume};
use crate::model::{Service, Volume, VolumeKey};
use crate::placement::holders::Reader;
use crate::state::State;
use crate::words::first_few;
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// The name in Docker that has the data now. That of an abandoned copy is `to.docker_name` already.
    pub from: String,
    pub to: FormerVolume,
}

/// What changes in one go on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub node: NodeId,
    pub sources: Vec<Source>,
    /// The copies that services use now, on this node or another.
    pub replaced: Option<Group>,
}

/// A deletion returns whole or not at all, so that no service runs on data from two moments.
pub fn steps(state: &State, project: &ProjectName, name: &str, node: NodeId) -> Result<Vec<Step>, String> {
    if state.project(project).is_some_and(|project| project.deletion.is_some()) {
        return Err(format!("project {project} is still being deleted; try again when it is gone"));
    }
    let (sources, mut in_the_way) = (sources(state, project, name, node)?, Vec::new());
    let mut alike = BTreeMap::<_, (Vec<Source>, Vec<&Volume>)>::new();
    for source in &sources {
        let mut source = source.clone();
        let is_one_of_several =
            sources.iter().filter(|other| other.to.docker_name == source.to.docker_name).count() > 1;
        let place = |why| format!("cannot recover {} on {}: {why}", source.from, state.node_name(source.to.key.node));
        check(state, &source).map_err(place)?;
        match replaced(state, &mut source, is_one_of_several) {
            Some(present) if source.to.abandoned || present.key.slot().is_some() => in_the_way.push(present),
            present => {
                let step = alike.entry((source.to.key.node, present.map(|volume| volume.key.node))).or_default();
                step.0.push(source);
                step.1.extend(present);
            }
        }
    }
    if !in_the_way.is_empty() {
        return Err(how_to_clear(state, project, &in_the_way));
    }
    let step = |((node, _), (sources, present))| {
        let replaced = Group::of(present);
        replaced.iter().try_for_each(|group| can_replace(state, group, node))?;
        Ok(Step { node, sources, replaced })
    };
    alike.into_iter().map(step).collect()
}

/// Only a named volume can be locked and replaced, and only by a copy that was in use.
fn how_to_clear(state: &State, project: &ProjectName, volumes: &[&Volume]) -> String {
    let titles = first_few(volumes.iter().map(|volume| volume.key.title()), 3);
    let refusal = format!("nothing was changed, because {titles} cannot be replaced in place");
    let kept = state.deleted_volumes().filter(|one| one.project() == project && one.phase != DeletedPhase::Purging);
    let added = volumes.iter().filter(|volume| state.time_to_keep(volume).is_some()).count();
    if added > 0 && kept.count() + added > DELETED_VOLUMES_MAX {
        return format!(
            "{refusal}. Do not delete that present data yet: a project keeps {DELETED_VOLUMES_MAX} deleted volumes, so \
             its oldest would be purged. Purge others first, or run `ctl cluster settings --keep-deleted 0s` if the \
             present data may be destroyed. Then repeat this command"
        );
    }
    let users = volumes.iter().flat_map(|volume| state.tasks_using(volume)).map(|task| &task.service);
    let users = BTreeSet::from_iter(users);
    let each = |verb: &'static str| users.iter().map(move |user| command!("ctl {} {}", verb, user).to_string());
    let removals = volumes.iter().map(|volume| {
        command!("ctl volume remove {} --node {} --force", volume.key.title(), state.node_name(volume.key.node))
    });
    let first = Vec::from_iter(each("stop").chain(removals.map(|line| line.to_string()))).join(" && ");
    let last = Vec::from_iter(each("start")).join(" && ");
    let last = if last.is_empty() { last } else { format!(", and then `{last}`") };
    format!("{refusal}. To delete that present data first, run `{first}`. Then repeat this command{last}")
}

fn sources(state: &State, project: &ProjectName, name: &str, node: NodeId) -> Result<Vec<Source>, String> {
    let unknown = || format!("{project}/{name:.300} is not set aside on that node; `ctl volume list` shows what is");
    if let Some(asked) = state.deleted_volume(node, name) {
        if asked.project() != project || !asked.is_recoverable() {
            return Err(unknown());
        }
        return deleted_with(state, asked);
    }
    let record = state.record_on(project, name, node).filter(|volume| volume.key.project == *project);
    let is_used = state.services().any(|service| service.mounts(name));
    if let Some((original, _)) = set_aside_from(name).filter(|_| !is_used) {
        let found = state.found(node, name).filter(|found| found.project == project.as_str());
        found.filter(|_| record.is_none_or(|it| !it.removing && it.locked_until.is_none())).ok_or_else(unknown)?;
        let known = state.copies(project, original).into_iter().find(|copy| copy.key.project == *project);
        let key = known.map_or(VolumeKey::unnamed(project, original, node), |it| VolumeKey { node, ..it.key.clone() });
        if key.slot().is_some() || known.is_none() && is_generated_name(original) {
            return Err(format!(
                "{name} has the data of an anonymous volume, which cannot be given back to its replica. To use it, \
                 mount a named volume instead, and give that `name: {name}` in the Compose file"
            ));
        }
        let to =
            FormerVolume { key, docker_name: original.to_owned(), abandoned: false, is_primary: true, last_slot: None };
        return Ok(vec![Source { from: name.to_owned(), to }]);
    }
    let asked = record.filter(|volume| volume.abandoned).ok_or_else(unknown)?;
    if !can_switch_to(asked) {
        let choose = command!("ctl volume use {} --node {}", asked.key.title(), state.node_name(node));
        return Err(format!("{} is not a named volume of the project; choose it with `{choose}`", asked.key.title()));
    }
    // A service's volumes are on one node.
    let present = Group::of(state.copies(project, name).into_iter().filter(|copy| copy.is_live()).map(|copy| &**copy));
    let companions = present.map(|group| group.with_companions(state)).unwrap_or_else(|| Group::of_one(asked));
    let here = companions.volumes().iter().filter_map(|volume| state.record_on(project, &volume.docker_name, node));
    let source = |copy: &Volume| Source {
        from: copy.docker_name.clone(),
        to: FormerVolume { abandoned: false, is_primary: true, ..copy.into() },
    };
    let copies = Vec::from_iter(here.filter(|copy| copy.abandoned));
    match copies.iter().find(|copy| copy.is_new || state.is_missing(copy)) {
        Some(gone) => Err(format!("{} no longer has its copy of {}", state.node_name(node), gone.key.title())),
        None => Ok(copies.into_iter().map(|copy| source(copy)).collect()),
    }
}

/// Whether a recovery can switch to this abandoned copy. For the others, there is `ctl volume use`.
pub fn can_switch_to(copy: &Volume) -> bool {
    copy.is_own() && copy.key.slot().is_none()
}

/// A copy that was abandoned before its deletion returns only alone, and as an abandoned one.
fn deleted_with(state: &State, asked: &DeletedVolume) -> Result<Vec<Source>, String> {
    let is_with = |one: &DeletedVolume| one.whole().is_some() && one.whole() == asked.whole();
    let source = |one: &Arc<DeletedVolume>| {
        let (title, host) = (one.was.key.title(), state.node_name(one.node()));
        if one.is_pending() || !state.is_node_up(one.node()) {
            return Err(format!(
                "{title} is part of this deletion, and {host} is lost or has not set it aside yet. Wait for that \
                 node, or give it up with `{}`",
                command!("ctl node remove {}", host)
            ));
        }
        Ok(Source { from: one.kept_as.clone(), to: one.was.clone() })
    };
    state.deleted_volumes().filter(|one| ***one == *asked || is_with(one)).map(source).collect()
}

fn check(state: &State, Source { from, to }: &Source) -> Result<(), String> {
    let (project, name, node) = (&to.key.project, &to.docker_name, to.key.node);
    let host = state.node(node).filter(|node| node.is_up()).ok_or("the node is lost")?;
    let owner = state.recorded_owner(name).cloned().or_else(|| state.labelled_owner(name));
    let users = state.found(node, name).into_iter().flat_map(|found| &found.users);
    let is_of_stranger =
        |service: &&Arc<Service>| owner.is_none() && service.key.project != *project && service.mounts(name);
    let creators = state.found_on(name).map(|(_, found)| &found.compose_project);
    let creator =
        creators.filter(|_| state.recorded_owner(name).is_none()).find(|it| !["", project.as_str()].contains(&&***it));
    Err(match () {
        () if !host.info.features.contains(FEATURE_SET_ASIDE) => "upgrade the node's agent first".to_owned(),
        () if let Some(owner) = owner.as_ref().filter(|owner| *owner != project) => {
            format!("the name `{name}` now belongs to project {owner}, which must give that volume up first")
        }
        () if let Some(other) = state.services().find(is_of_stranger) => {
            format!("{} now mounts a volume named `{name}`, and must give that up first", other.key)
        }
        () if let Some(creator) = creator => {
            format!("Docker Compose has created a volume `{name}` for project {creator}, which must give it up first")
        }
        () if let Some(user) = state.found(node, from).filter(|_| from != name).and_then(|it| it.users.first()) => {
            format!("the container `{}` mounts it; remove that container first", user.name)
        }
        () if state.records_of(name).any(|volume| volume.external || volume.removing) => {
            format!("volume `{name}` is external now, or is being removed")
        }
        () if let Some(user) = users.into_iter().find(|user| user.running) => {
            format!("the container `{}` uses `{name}`; stop that container first", user.name)
        }
        () => return Ok(()),
    })
}

/// The copy in use that the source replaces. Also settles the key and the state that the source gets.
fn replaced<'a>(state: &'a State, source: &mut Source, is_one_of_several: bool) -> Option<&'a Volume> {
    let to = &mut source.to;
    let (project, node) = (to.key.project.clone(), to.key.node);
    let mut live = state.copies(&project, &to.docker_name);
    // An anonymous volume is known by its replica.
    let of_slot = state.volumes_named(&project, &to.key.name).filter(|_| to.key.slot().is_some() && !is_one_of_several);
    live.extend(of_slot.filter_map(|volume| state.volume(&volume.key)));
    live.retain(|copy| copy.is_live());
    live.sort_by_key(|copy| (copy.key.node != node, copy.key.clone()));
    live.dedup();
    if state.volume(&to.key).is_some_and(|other| other.docker_name != to.docker_name) && to.key.slot().is_none() {
        to.key = VolumeKey::unnamed(&project, &to.docker_name, node);
    }
    let present = live.first()?;
    if present.key.node != node && (to.abandoned || is_one_of_several || live.len() > 1) {
        // A service with a copy on each node takes it into use by itself.
        (to.abandoned, to.is_primary) = (true, false);
        return None;
    }
    Some(present)
}

fn can_replace(state: &State, group: &Group, node: NodeId) -> Result<(), String> {
    for volume in group.volumes().iter().filter(|volume| state.is_volume_lost(volume)) {
        would_be_wasted(state, volume).map_or(Ok(()), |why| Err(format!("volume {} {why}", volume.key.title())))?;
    }
    group.check_stoppable(state)?;
    if group.node() == node {
        return Ok(());
    }
    let together = group.with_companions(state);
    let titles = together.volumes().iter().map(|volume| volume.key.title());
    match group.left_behind(state) {
        Some(what) => Err(format!(
            "{what} on {}. First move all volumes of that service with `{}`",
            state.node_name(group.node()),
            command!("ctl volume move {} --to {}", hint::list(titles), state.node_name(node))
        )),
        None => group.can_follow(state, node, Reader::OfCluster),
    }
}
