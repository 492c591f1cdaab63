//! Compares where the containers of a deployed service have data with what a new file mounts there.

use proto_model::id::{ProjectName, ServiceKey, ServiceName};
use proto_model::inventory::{describe, is_path};
use proto_model::spec::{Mount, MountSource, ProjectSpec, ServiceSpec, VolumeSpec};
use std::collections::{BTreeMap, BTreeSet};

use crate::model::Service;
use crate::model::data::name_of;
use crate::state::State;

/// A volume or host path at a path of a container.
#[derive(Debug)]
struct Mounted<'a> {
    /// Its name in Docker, or the host path.
    name: String,
    target: &'a str,
    subpath: Option<&'a str>,
    writes: bool,
    is_anonymous: bool,
}

fn declared<'a>(
    project: &ProjectName,
    spec: &'a ServiceSpec,
    volumes: &BTreeMap<String, VolumeSpec>,
) -> Vec<Mounted<'a>> {
    let mounted = |mount: &'a Mount| {
        let name = name_of(project, mount, volumes)?;
        let subpath = if let MountSource::Volume { subpath, .. } = &mount.source { subpath.as_deref() } else { None };
        let writes = if is_path(&name) { mount.data_path().is_some() } else { !mount.read_only };
        Some(Mounted { name, target: mount.target.trim_end_matches('/'), subpath, writes, is_anonymous: false })
    };
    spec.container.mounts.iter().filter_map(mounted).collect()
}

fn anonymous<'a>(target: &'a str, name: &str) -> Mounted<'a> {
    Mounted { name: name.to_owned(), target, subpath: None, writes: true, is_anonymous: true }
}

/// The anonymous volumes that its replicas have had, also if the service is gone.
fn left_in_slots<'a>(state: &'a State, key: &ServiceKey) -> Vec<Mounted<'a>> {
    let records = state.anonymous_volumes(key).into_iter().filter(|(_, volume)| volume.is_live());
    records.map(|(path, volume)| anonymous(path, &volume.docker_name)).collect()
}

/// What the service writes to and the cluster has a record of.
fn held<'a>(state: &'a State, service: &'a Service) -> Vec<Mounted<'a>> {
    let key = &service.key;
    let unnamed = match state.tasks_of(key).any(|task| task.has_container()) {
        true => {
            let all = state.tasks_of(key).flat_map(|task| &task.status.volumes);
            let by_name = BTreeMap::from_iter(all.map(|(path, name)| (name, path.trim_end_matches('/'))));
            by_name.into_iter().map(|(name, path)| anonymous(path, name)).collect()
        }
        false => left_in_slots(state, key),
    };
    let mut all = declared(&key.project, &service.spec, &service.volumes);
    all.retain(|one| one.writes && !state.copies(&key.project, &one.name).is_empty());
    all.extend(unnamed.into_iter().filter(|one| !service.spec.container.covers(one.target)));
    all
}

/// By the name of the data, a service of the file that writes to it.
fn writers(spec: &ProjectSpec) -> BTreeMap<String, &ServiceName> {
    let of = |(name, wanted)| declared(&spec.name, wanted, &spec.volumes).into_iter().map(move |one| (one, name));
    spec.services.iter().flat_map(of).filter(|(one, _)| one.writes).map(|(one, name)| (one.name, name)).collect()
}

impl Mounted<'_> {
    fn is_same(&self, other: &Mounted<'_>) -> bool {
        (&self.name, self.target, self.subpath) == (&other.name, other.target, other.subpath)
    }
}

/// For each path at which a service of the file loses its data in a way that `other_data` does not report.
pub(crate) fn emptied_paths(state: &State, spec: &ProjectSpec) -> Vec<String> {
    let (mut notices, writers) = (Vec::new(), writers(spec));
    for (name, wanted) in &spec.services {
        let key = ServiceKey { project: spec.name.clone(), service: name.clone() };
        let present = state.service(&key).filter(|present| !present.removing);
        let new = declared(&spec.name, wanted, &spec.volumes);
        let gets_new_volume = |old: &Mounted<'_>| {
            new.iter().any(|one| one.target == old.target && state.copies(&spec.name, &one.name).is_empty())
        };
        let other_writer = |old: &Mounted<'_>| writers.get(&old.name).filter(|other| **other != name);
        let had = match present {
            Some(present) => held(state, present),
            None => {
                let left = left_in_slots(state, &key).into_iter();
                left.filter(|old| gets_new_volume(old) && other_writer(old).is_none()).collect()
            }
        };
        // Of several replicas' anonymous volumes at one path, the first stands for all.
        let mut told = BTreeSet::new();
        for old in had.iter().filter(|old| !new.iter().any(|one| one.is_same(old)) && told.insert(old.target)) {
            let why = match old.is_anonymous {
                true => lost_anonymous(present.map_or(wanted, |present| &present.spec), wanted, old).map(|why| {
                    other_writer(old).map_or(why, |other| format!("`{other}` takes its volume `{}`", old.name))
                }),
                false => moved(&new, old),
            };
            notices.extend(why.map(|why| format!("service `{name}` will find {} empty, because {why}", old.target)));
        }
    }
    notices
}

fn lost_anonymous(present: &ServiceSpec, wanted: &ServiceSpec, old: &Mounted<'_>) -> Option<String> {
    let mount = |spec: &ServiceSpec| {
        spec.container.mounts.iter().find(|mount| mount.target.trim_end_matches('/') == old.target).cloned()
    };
    let (name, new) = (&old.name, mount(wanted));
    let remedy = match new.as_ref().and_then(Mount::volume) {
        Some(key) => format!("set `name: {name}` in `volumes.{key}`"),
        // Otherwise the image declares it, and the next container gets it again.
        None if wanted.container.covers(old.target) || new.is_none() && mount(present).is_some() => {
            format!("mount a volume with `name: {name}` there")
        }
        None => return None,
    };
    Some(format!("the previous data is in Docker volume `{name}`; to keep using that data, {remedy}"))
}

fn moved(new: &[Mounted<'_>], old: &Mounted<'_>) -> Option<String> {
    let what = describe(&old.name);
    match new.iter().find(|one| one.target == old.target) {
        Some(there) if there.name == old.name => {
            Some(format!("it gets another `subpath` of {what}; to keep using the data, restore the previous one"))
        }
        Some(_) => None,
        None => new.iter().find(|one| one.name == old.name).map(|moved| {
            format!("{what} is now mounted at {}; to keep using the data, mount it at {}", moved.target, old.target)
        }),
    }
}

/// An image's name without its tag and digest.
fn repository(image: &str) -> &str {
    let name = image.split('@').next().unwrap_or(image);
    name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(repository, _)| repository)
}

/// What an apply does to a service that its file lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Removed,
    /// It stays, and the file before may have had it.
    Dropped,
    /// It stays, and the file before lacked it too.
    StillAbsent,
}

/// For a service that the file no longer has: its data that would be left behind, or that its successor would miss.
///
/// Nothing says which new service succeeds it, so any might.
pub(crate) fn left_behind(state: &State, spec: &ProjectSpec, old: &Service, fate: Fate) -> Vec<String> {
    let (mut of_all, mut of_new, mut has_new, mut has_twin) = (Vec::new(), Vec::new(), false, false);
    for (name, wanted) in &spec.services {
        of_all.extend(declared(&spec.name, wanted, &spec.volumes));
        let key = ServiceKey { project: spec.name.clone(), service: name.clone() };
        if state.service(&key).is_none_or(|present| present.removing) {
            let is_twin = repository(&wanted.container.image) == repository(&old.spec.container.image);
            // As after the revert of a rename. Only the same image is sure to declare the same volumes.
            let inherited =
                || left_in_slots(state, &key).into_iter().filter(|one| is_twin && !wanted.container.covers(one.target));
            of_all.extend(inherited());
            of_new.extend(declared(&spec.name, wanted, &spec.volumes).into_iter().chain(inherited()));
            (has_new, has_twin) = (true, has_twin || is_twin);
        }
    }
    let is_missed = |data: &&Mounted<'_>| {
        let is_astray = |one: &Mounted<'_>| one.name == data.name || one.target == data.target;
        let writes_it = |one: &Mounted<'_>| one.writes && one.name == data.name && (!has_new || one.is_same(data));
        let needs_heir = fate == Fate::Removed || fate == Fate::Dropped && has_new || data.is_anonymous && has_twin;
        let is_orphaned = needs_heir && !of_all.iter().any(writes_it);
        is_orphaned || !of_new.iter().any(|one| one.is_same(data)) && of_new.iter().any(is_astray)
    };
    let notice = |data: &Mounted<'_>| {
        let (name, what, target) = (&old.key.service, describe(&data.name), data.target);
        let how = if is_path(&data.name) { String::new() } else { format!(", as a volume with `name: {}`", data.name) };
        let missing = if has_new { "no new service gets" } else { "no service takes over" };
        format!(
            "service `{name}` is not in the file any more, and {missing} its data at {target}; {what} is kept. To keep \
             using that data, mount it at {target}{how}"
        )
    };
    let mut told = BTreeSet::new();
    held(state, old).iter().filter(is_missed).filter(|data| told.insert(data.target)).map(notice).collect()
}

/// The services of the file that would begin to write beside one that has left it, each with the data's name.
pub(crate) fn new_writers<'a>(state: &State, spec: &'a ProjectSpec, old: &Service) -> Vec<(&'a ServiceName, String)> {
    let mut tasks = state.tasks_of(&old.key).peekable();
    let is_idle = match &old.spec.job {
        // Without a schedule, it writes only when a person runs it.
        Some(job) => job.schedules.is_empty(),
        None => tasks.peek().is_some() && tasks.all(|task| task.is_complete()),
    };
    if is_idle {
        return Vec::new();
    }
    let written =
        |needs: Vec<crate::model::Need>| needs.into_iter().filter(|need| need.is_exclusive()).map(|need| need.name);
    let anonymous = held(state, old).into_iter().filter(|one| one.is_anonymous).map(|one| one.name);
    let of_old = Vec::from_iter(written(state.needs(old)).chain(anonymous));
    let mut found = Vec::new();
    for (name, wanted) in spec.services.iter().filter(|_| !of_old.is_empty()) {
        let present = state.service(&ServiceKey { project: spec.name.clone(), service: name.clone() });
        let before = Vec::from_iter(present.filter(|s| !s.removing).into_iter().flat_map(|s| written(state.needs(s))));
        let mut now = written(state.needs_in(&spec.name, &wanted.container, &spec.volumes, wanted));
        found.extend(now.find(|data| of_old.contains(data) && !before.contains(data)).map(|data| (name, data)));
    }
    found
}

/// The services of the file that have, or would get back, an anonymous volume to which another one would write. Each comes
/// with that path and the other service.
pub(crate) fn beside_writers<'a>(
    state: &State,
    spec: &'a ProjectSpec,
) -> Vec<(&'a ServiceName, String, &'a ServiceName)> {
    let (writers, mut found) = (writers(spec), Vec::new());
    for (name, wanted) in &spec.services {
        let key = ServiceKey { project: spec.name.clone(), service: name.clone() };
        let mut left = left_in_slots(state, &key).into_iter().filter(|old| !wanted.container.covers(old.target));
        found.extend(left.find_map(|old| {
            Some((name, old.target.to_owned(), *writers.get(&old.name).filter(|other| **other != name)?))
        }));
    }
    found
}
