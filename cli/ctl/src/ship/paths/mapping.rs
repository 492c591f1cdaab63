//! Finds what every relative path is mapped to: collects the facts for `decide`, and asks the user where it must.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use compose::Loaded;
use proto::command;
use proto::hint::CommandLine;
use proto::needs::Permission;
use proto::spec::DirectoryMode;

use super::decide::{Decision, Situation, decide};
use super::deployed;
use super::found::{self, Kind, RelativePath};
use crate::exit::{Failure, FailureKind};
use crate::notice::NoticeKind;
use crate::session::Session;
use crate::ship::cluster::Deployment;
use crate::ship::{Purpose, Shipment};

/// Each with its purpose.
pub const MODES: [(&str, &str); 3] = [
    ("send", "for configuration: upload it with every release; changes made by containers are lost"),
    ("fill", "for initial data: copy it into a new volume, once"),
    ("empty", "for local-only data: start with an empty volume"),
];

#[derive(Debug, Clone)]
pub struct Mapping {
    pub path: RelativePath,
    pub decision: Decision,
    /// With `Decision::Inside`: the key of the volume or host path that it lies in, and its path within that.
    pub inside: Option<(String, PathBuf)>,
}

impl Mapping {
    pub fn mode(&self) -> Option<DirectoryMode> {
        match &self.decision {
            Decision::Keep(known) => Some(known.mode),
            Decision::Becomes(mode) => Some(*mode),
            Decision::StartsEmpty | Decision::Ask => Some(DirectoryMode::Empty),
            Decision::ReadOnly | Decision::Inside => None,
        }
    }
}

/// A `Decision::Ask` is left where nobody has answered. `selected` are the paths of the services that are applied.
pub fn all(
    session: &mut Session,
    shipment: Shipment<'_>,
    loaded: &Loaded,
    selected: &BTreeSet<String>,
) -> Result<Vec<Mapping>, Failure> {
    let (cluster, paths) = (shipment.cluster, found::all(loaded));
    let answers = answers(session, shipment, loaded, &paths)?;
    let remembered = cluster.release.as_ref().map(|release| release.directories.clone()).unwrap_or_default();
    // A directory that is no longer mounted itself may still hold the data of one below it.
    let mut holders: BTreeMap<PathBuf, (String, DirectoryMode)> =
        remembered.iter().map(|(key, known)| (found::absolute(&loaded.dir, key), (key.clone(), known.mode))).collect();
    let (mut mappings, mut may_ask) = (Vec::new(), shipment.purpose == Purpose::Apply);
    for path in paths.into_iter().filter(|path| affects(path, selected)) {
        let above = path.absolute.ancestors().skip(1).find_map(|parent| {
            let (key, mode) = holders.get(parent).filter(|(_, mode)| *mode != DirectoryMode::Send)?;
            Some((key.clone(), *mode, path.absolute.strip_prefix(parent).ok()?.to_owned()))
        });
        let (answer, known) = (answers.get(&path.absolute).copied(), remembered.get(&path.key));
        let volume = deployed::volume(cluster, &path.key);
        let deployed = deployed::host_path(shipment, loaded, &path, &remembered, answer)?;
        let was_left = known.is_some_and(|known| !known.mode.is_volume());
        if let Some(volume) = volume.as_ref().filter(|_| was_left && answer == Some(DirectoryMode::Fill)) {
            return Err(deployed::refuse_to_fill(&path.key, volume));
        }
        let was_here = known.zip(cluster.here()).is_some_and(|(known, node)| known.node == node.name);
        let is_new = |key: &String| !remembered.contains_key(key) && deployed::volume(cluster, key).is_none();
        let host_path = known.filter(|known| known.mode == DirectoryMode::Host).map(|known| &*known.path).or(deployed);
        let situation = Situation {
            answer,
            remembered: known,
            deployed,
            volume: volume.as_ref(),
            inside: above.as_ref().map(|(_, mode, _)| *mode),
            is_inside_new: above.as_ref().is_some_and(|(key, mode, _)| mode.is_volume() && is_new(key)),
            has_moved: host_path.is_some_and(|old| {
                shipment.args.leaves(old) || was_here && matches!(Path::new(old).try_exists(), Ok(false))
            }),
            is_on_node: cluster.here().is_some(),
            is_written: path.is_written,
            keeps_files: shipment.take_over && may_mount_here(shipment),
        };
        let mut decision = decide(path.kind, &situation);
        if decision == Decision::Ask {
            let for_all =
                shipment.args.directories.iter().rev().find_map(|(path, mode)| path.is_none().then_some(*mode));
            let asked = || may_ask.then(|| ask(session, &path)).flatten();
            decision = for_all.or_else(asked).map_or(Decision::Ask, Decision::Becomes);
            may_ask &= decision != Decision::Ask;
        }
        let inside = above.filter(|_| decision == Decision::Inside).map(|(key, _, within)| (key, within));
        let mapping = Mapping { path, decision, inside };
        holders.extend(mapping.mode().map(|mode| (mapping.path.absolute.clone(), (mapping.path.key.clone(), mode))));
        mappings.push(mapping);
    }
    Ok(mappings)
}

/// Whether a path is selected, or may become a volume around or within one that is.
fn affects(path: &RelativePath, selected: &BTreeSet<String>) -> bool {
    selected.iter().map(Path::new).any(|own| {
        own == path.absolute || path.is_written && (own.starts_with(&path.absolute) || path.absolute.starts_with(own))
    })
}

/// Whether the project can mount paths of this node, or its admin grants that with `--allow`.
fn may_mount_here(shipment: Shipment<'_>) -> bool {
    let (cluster, needed) = (shipment.cluster, Permission::HostPaths);
    let is_given = cluster.is_admin && shipment.args.allow.contains(&needed);
    let policy = cluster.here().map(|node| node.policy());
    policy.is_some_and(|policy| policy.allows(needed, &cluster.granted) || is_given && policy.delegates(needed))
}

fn answers(
    session: &mut Session,
    shipment: Shipment<'_>,
    loaded: &Loaded,
    paths: &[RelativePath],
) -> Result<BTreeMap<PathBuf, DirectoryMode>, Failure> {
    let named = shipment.args.directories.iter().filter_map(|(path, mode)| Some((path.as_ref()?, *mode)));
    let is_mounted = |written: &str| paths.iter().any(|path| path.absolute == found::absolute(&loaded.dir, written));
    // A commit may drop a mount, which the source's options cannot follow. Its hints repeat those options.
    let was_mounted = |written: &str| {
        let mut known = shipment.cluster.release.iter().flat_map(|release| release.directories.keys());
        known.any(|key| found::absolute(&loaded.dir, key) == found::absolute(&loaded.dir, written))
    };
    let (stale, named): (Vec<_>, Vec<_>) =
        named.partition(|(written, _)| !is_mounted(written) && (shipment.policy.is_unattended || was_mounted(written)));
    for (written, _) in stale {
        let remedy =
            if shipment.policy.is_unattended { "; an admin can change that with `ctl source set`" } else { "" };
        let text = format!("there is a mode for {written}, but no service mounts that path{remedy}");
        session.terminal.notice(NoticeKind::FlagIgnored, text);
    }
    let checked = named.into_iter().map(|(written, mode)| {
        let absolute = found::absolute(&loaded.dir, written);
        if paths.iter().any(|path| path.absolute == absolute) {
            return Ok((absolute, mode));
        }
        let known = Vec::from_iter(paths.iter().map(|path| path.key.as_str())).join(", ");
        let failure = Failure::usage(format!("--directory {written}: no service mounts that path"));
        if known.is_empty() {
            let hint = "the Compose file has no relative paths, so omit --directory";
            return Err(failure.of_kind(FailureKind::DirectoryMode).hint(hint));
        }
        Err(failure.hint(format!("the Compose file mounts {known}")))
    });
    checked.collect()
}

/// The paths for which an apply from a machine that is no node would need a mode, beyond those `given`.
pub fn undecided(
    cluster: &Deployment,
    loaded: &Loaded,
    given: &[(Option<String>, DirectoryMode)],
) -> Vec<RelativePath> {
    let remembered = cluster.release.iter().flat_map(|release| &release.directories);
    let is_open = |path: &RelativePath| {
        let is_this = |key: &str| found::absolute(&loaded.dir, key) == path.absolute;
        let holds_it = |key: &str| path.absolute.starts_with(found::absolute(&loaded.dir, key));
        decide(path.kind, &Situation { is_written: path.is_written, ..Situation::default() }) == Decision::Ask
            && given.iter().all(|(named, _)| named.as_deref().is_some_and(|named| !is_this(named)))
            && !remembered
                .clone()
                .any(|(key, known)| is_this(key) || known.mode != DirectoryMode::Send && holds_it(key))
            && deployed::volume(cluster, &path.key).is_none()
    };
    found::all(loaded).into_iter().filter(is_open).collect()
}

/// The modes that work for a path with content, from a machine that is no node.
pub fn modes(path: &RelativePath) -> &'static [&'static str] {
    match path.kind {
        Kind::File | Kind::DataFile => &["send", "fill"],
        _ if path.leads_to.is_some() || std::fs::read_dir(&path.absolute).is_err() => &["empty"],
        _ => &["send", "fill", "empty"],
    }
}

/// A line for each mode that works for one of the paths.
fn choices(paths: &[&RelativePath]) -> Vec<String> {
    let line = |(mode, purpose): (&str, &str)| {
        let unfit = Vec::from_iter(paths.iter().filter(|path| !modes(path).contains(&mode)).map(|path| &*path.key));
        let except = if unfit.is_empty() { String::new() } else { format!(" (not for {})", unfit.join(", ")) };
        (unfit.len() < paths.len()).then(|| format!("{mode:6} {purpose}{except}"))
    };
    MODES.into_iter().filter_map(line).collect()
}

fn ask(session: &mut Session, path: &RelativePath) -> Option<DirectoryMode> {
    session.terminal.can_ask.then(|| {
        session
            .terminal
            .say(&format!("{} has content, and containers can write to it. How should it be deployed?", path.key))
    })?;
    choices(&[path]).iter().for_each(|choice| session.terminal.say(&format!("  {choice}")));
    loop {
        let answer = session.ask("The cluster remembers your answer:")?;
        if let Some(word) = modes(path).iter().find(|word| !answer.is_empty() && word.starts_with(&answer)) {
            return word.parse().ok();
        }
    }
}

/// The refusal of the paths that have no mode yet, if there are any.
pub fn unanswered(mappings: &[Mapping]) -> Option<Failure> {
    let open = Vec::from_iter(mappings.iter().filter(|one| one.decision == Decision::Ask).map(|one| &one.path));
    if open.is_empty() {
        return None;
    }
    let keys = Vec::from_iter(open.iter().map(|path| path.key.as_str()));
    let flags = CommandLine::from_iter(keys.iter().map(|key| command!("--directory {}=MODE", key)));
    let message =
        format!("you must choose how to deploy the content of {}, which containers can write to", keys.join(", "));
    Some(Failure::refused(message).of_kind(FailureKind::DirectoryMode).lines(choices(&open)).hint(format!(
        "add {flags}, where MODE is one of the listed modes; the cluster remembers your choice. \
             Nothing was applied"
    )))
}
