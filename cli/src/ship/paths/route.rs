//! Finds the route of every relative path: collects the facts for `decide`, and asks the user where it must.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use compose::Loaded;
use proto::spec::{Directory, DirectoryMode, MountSource};

use super::decide::{Decision, Situation, decide};
use super::found::{self, Kind, RelativePath};
use crate::exit::Failure;
use crate::session::Session;
use crate::ship::cluster::Deployment;
use crate::ship::{Purpose, Shipment};

#[derive(Debug, Clone)]
pub struct Route {
    pub path: RelativePath,
    pub decision: Decision,
    /// With `Decision::Inside`: the key of the volume or host path that it lies in, and its path within that.
    pub inside: Option<(String, PathBuf)>,
    /// From `--directory PATH=MODE`.
    pub answer: Option<DirectoryMode>,
}

impl Route {
    pub fn mode(&self) -> Option<DirectoryMode> {
        match &self.decision {
            Decision::Keep(known) => Some(known.mode),
            Decision::Becomes(mode) => Some(*mode),
            Decision::StartsEmpty | Decision::Ask => Some(DirectoryMode::Empty),
            Decision::ReadOnly | Decision::Inside => None,
        }
    }
}

/// Only a plan leaves a `Decision::Ask`.
pub fn all(session: &mut Session, shipment: Shipment<'_>, loaded: &Loaded) -> Result<Vec<Route>, Failure> {
    let (cluster, paths) = (shipment.cluster, found::all(loaded));
    let answers = answers(shipment, loaded, &paths)?;
    let remembered = cluster.release.as_ref().map(|release| release.directories.clone()).unwrap_or_default();
    // A directory that is no longer mounted itself may still hold the data of one below it.
    let mut holders: BTreeMap<PathBuf, (String, DirectoryMode)> =
        remembered.iter().map(|(key, known)| (found::absolute(&loaded.dir, key), (key.clone(), known.mode))).collect();
    let (mut routes, mut open) = (Vec::new(), Vec::new());
    for path in paths {
        let above = path.absolute.ancestors().skip(1).find_map(|parent| {
            let (key, mode) = holders.get(parent).filter(|(_, mode)| *mode != DirectoryMode::Send)?;
            Some((key.clone(), *mode, path.absolute.strip_prefix(parent).ok()?.to_owned()))
        });
        let (answer, known) = (answers.get(&path.absolute).copied(), remembered.get(&path.key));
        let volume = existing_volume(cluster, &path.key);
        let deployed = deployed(shipment, loaded, &path, &remembered).or_else(|| kept(cluster, loaded, &path));
        let is_new = |key: &String| !remembered.contains_key(key) && existing_volume(cluster, key).is_none();
        let host_path = known.filter(|known| known.mode == DirectoryMode::Host).map(|known| &*known.path).or(deployed);
        let situation = Situation {
            answer,
            remembered: known,
            deployed,
            volume: volume.as_ref(),
            inside: above.as_ref().map(|(_, mode, _)| *mode),
            is_inside_new: above.as_ref().is_some_and(|(key, mode, _)| mode.is_volume() && is_new(key)),
            has_moved: host_path.is_some_and(|old| Path::new(old) == path.absolute || !Path::new(old).exists()),
            is_on_node: cluster.here().is_some(),
            is_written: path.is_written,
        };
        let mut decision = decide(path.kind, &situation);
        if let Some(old) = deployed.filter(|_| volume.is_some()) {
            two_copies(cluster, &path.key, old, answer, known)?;
        }
        if decision == Decision::Ask {
            let for_all =
                shipment.args.directories.iter().rev().find_map(|(path, mode)| path.is_none().then_some(*mode));
            let asked =
                || (shipment.purpose == Purpose::Apply && open.is_empty()).then(|| ask(session, &path)).flatten();
            decision = for_all.or_else(asked).map_or(Decision::Ask, Decision::Becomes);
            open.extend((decision == Decision::Ask).then(|| path.key.clone()));
        }
        let inside = above.filter(|_| decision == Decision::Inside).map(|(key, _, within)| (key, within));
        let route = Route { path, decision, inside, answer };
        holders.extend(route.mode().map(|mode| (route.path.absolute.clone(), (route.path.key.clone(), mode))));
        routes.push(route);
    }
    if open.is_empty() || shipment.purpose == Purpose::Plan { Ok(routes) } else { Err(unanswered(&open)) }
}

/// What is known of a path by its volume alone.
fn existing_volume(cluster: &Deployment, key: &str) -> Option<Directory> {
    let name = key.rsplit('/').next().unwrap_or_default().to_owned();
    let both = [Directory::of(DirectoryMode::Empty), Directory { path: name, ..Directory::of(DirectoryMode::Fill) }];
    both.into_iter().find(|directory| cluster.volumes.contains(&directory.volume(key)))
}

/// After a rollback or a deletion, a path may have data on a node and in a volume. Only the user knows which is newer.
fn two_copies(
    cluster: &Deployment,
    key: &str,
    host_path: &str,
    answer: Option<DirectoryMode>,
    known: Option<&Directory>,
) -> Result<(), Failure> {
    let was_settled = cluster.release.is_some() && known.is_none_or(|known| known.mode == DirectoryMode::Host);
    if answer.map_or(was_settled, |mode| mode != DirectoryMode::Fill) {
        return Ok(());
    }
    let volume = existing_volume(cluster, key).map(|directory| directory.volume(key)).unwrap_or_default();
    Err(Failure::refused(format!("{key} has data both in {host_path} and in the volume {volume}; nothing was applied"))
        .hint(format!(
            "--directory {key}=host goes on with the first, --directory {key}=empty with the volume as it is"
        )))
}

/// The host path that a deleted project has left behind in place of this one.
fn kept<'a>(cluster: &'a Deployment, loaded: &Loaded, path: &RelativePath) -> Option<&'a str> {
    let left = || cluster.volumes.iter().filter(|name| cluster.release.is_none() && name.starts_with('/'));
    let ending = ending(&path.key);
    let is_alike = |name: &&String| Path::new(name).ends_with(&ending) && !is_still_written(loaded, name);
    match Vec::from_iter(left().filter(is_alike))[..] {
        [only] if ending.iter().next().is_some() => Some(only),
        _ => left().find(|name| Path::new(name) == path.absolute).map(String::as_str),
    }
}

/// What all checkouts have in common.
fn ending(key: &str) -> PathBuf {
    Path::new(key).iter().filter(|part| *part != "." && *part != "..").collect()
}

/// Whether the Compose file has this as an absolute path.
fn is_still_written(loaded: &Loaded, text: &str) -> bool {
    let mut mounts = loaded.spec.services.values().flat_map(|service| &service.container.mounts);
    !loaded.relative_paths.contains(text) && mounts.any(|mount| mount.host_path() == Some(text))
}

fn answers(
    shipment: Shipment<'_>,
    loaded: &Loaded,
    paths: &[RelativePath],
) -> Result<BTreeMap<PathBuf, DirectoryMode>, Failure> {
    let named = shipment.args.directories.iter().filter_map(|(path, mode)| Some((path.as_ref()?, *mode)));
    let checked = named.map(|(written, mode)| {
        let absolute = found::absolute(&loaded.dir, written);
        if paths.iter().any(|path| path.absolute == absolute) {
            return Ok((absolute, mode));
        }
        let known = Vec::from_iter(paths.iter().map(|path| path.key.as_str())).join(", ");
        let hint = if known.is_empty() {
            "the file has no relative paths".to_owned()
        } else {
            format!("the file has {known}")
        };
        Err(Failure::usage(format!("--directory {written}: no service mounts that path")).hint(hint))
    });
    checked.collect()
}

/// The host path that the present release mounts in place of this one. Another checkout has the project in another
/// directory, so only the end of the path need be the same.
fn deployed<'a>(
    shipment: Shipment<'a>,
    loaded: &Loaded,
    path: &RelativePath,
    remembered: &BTreeMap<String, Directory>,
) -> Option<&'a str> {
    let ending = ending(&path.key);
    let is_ours = |source: &MountSource| matches!(source, MountSource::Bind { path: text, .. } if Path::new(text) == path.absolute);
    let mounts = loaded.spec.services.values().flat_map(|service| &service.container.mounts);
    let targets = Vec::from_iter(mounts.filter(|mount| is_ours(&mount.source)).map(|mount| &mount.target));
    let present = shipment.cluster.release.iter().flat_map(|release| release.services.values());
    present.flat_map(|service| &service.container.mounts).find_map(|mount| {
        let MountSource::Bind { path: text, .. } = &mount.source else { return None };
        let is_known = remembered
            .values()
            .any(|known| known.mode == DirectoryMode::Host && Path::new(text).starts_with(&known.path));
        let is_alike =
            targets.contains(&&mount.target) && Path::new(text).ends_with(&ending) && !is_still_written(loaded, text);
        (!is_known && (is_ours(&mount.source) || is_alike)).then_some(text.as_str())
    })
}

const CHOICES: [&str; 3] = [
    "send   it is configuration: upload it with every release; what containers write there is lost",
    "fill   it is first data: copy it into a new volume, once",
    "empty  it is only for this machine: start with an empty volume",
];

fn ask(session: &mut Session, path: &RelativePath) -> Option<DirectoryMode> {
    let choices = &CHOICES[..if path.kind == Kind::DataFile { 2 } else { 3 }];
    session.terminal.can_ask.then(|| {
        session.terminal.say(&format!("{} has content, and containers may write to it. What is it?", path.key))
    })?;
    choices.iter().for_each(|choice| session.terminal.say(&format!("  {choice}")));
    loop {
        let answer = session.ask("The cluster remembers your answer:")?;
        let chosen = choices
            .iter()
            .filter_map(|choice| choice.split(' ').next())
            .find(|word| !answer.is_empty() && word.starts_with(&answer));
        if let Some(word) = chosen {
            return word.parse().ok();
        }
    }
}

fn unanswered(keys: &[String]) -> Failure {
    let flags = Vec::from_iter(keys.iter().map(|key| format!("--directory {key}=MODE"))).join(" ");
    let message =
        format!("ctl cannot know what to do with the content of {}, which containers may write to", keys.join(", "));
    Failure::refused(message)
        .lines(CHOICES.map(str::to_owned))
        .hint(format!("add {flags}, with one of those words; the cluster remembers it. Nothing was applied"))
}
