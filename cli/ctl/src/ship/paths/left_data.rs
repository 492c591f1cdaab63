//! Stops an apply that would take a service away from its data because of how a relative path was decided. Pure.
//!
//! A path has another key when it is spelt differently or the Compose file moves, and a rollback restores mounts but not
//! what the project remembers. Whatever the cause, only `--leave-data` with the name of that data lets such a change
//! through. `--directory` does not, because a pipeline passes it with every apply.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use compose::Loaded;
use proto::command;
use proto::hint::CommandLine;
use proto::id::ServiceName;
use proto::spec::{Directory, DirectoryMode, Mount, MountSource, ProjectSpec};

use super::decide::Decision;
use super::deployed::{self, ending};
use super::found::{self, Kind};
use super::mapping::Mapping;
use crate::exit::{Failure, FailureKind};
use crate::ship::Shipment;
use crate::ship::cluster::{Deployment, place};

/// A volume or host path with data, and what the user can do to continue with it.
type Left = (String, String);

/// What the apply does to one relative path.
struct Change<'a> {
    cluster: &'a Deployment,
    loaded: &'a Loaded,
    rewritten: &'a ProjectSpec,
    mapping: &'a Mapping,
}

/// `rewritten` is what the mappings make of the Compose file's spec.
pub fn refuse(
    shipment: Shipment<'_>,
    mappings: &[Mapping],
    loaded: &Loaded,
    rewritten: &ProjectSpec,
) -> Result<(), Failure> {
    for mapping in mappings {
        let change = Change { cluster: shipment.cluster, loaded, rewritten, mapping };
        let all = [change.dropped(), change.hidden(), change.replaced()].into_iter().flatten();
        let left = BTreeMap::from_iter(all.filter(|(name, _)| !shipment.args.leaves(name)));
        if left.is_empty() {
            continue;
        }
        let named = |name: &String| if name.starts_with('/') { name.clone() } else { format!("the volume {name}") };
        let places = Vec::from_iter(left.keys().map(named)).join(" and ");
        let flags = CommandLine::from_iter(left.keys().map(|name| command!("--leave-data {}", name)));
        let failure = Failure::refused(format!(
            "{} would no longer use the data in {places}; nothing was applied",
            mapping.path.key
        ))
        .of_kind(FailureKind::LeavesData);
        return Err(left
            .iter()
            .fold(failure, |failure, (name, how)| failure.hint(format!("to keep using {}, {how}", named(name))))
            .hint(format!(
                "to continue without the data, or if you have moved it yourself, add {flags}; nothing is deleted"
            )));
    }
    Ok(())
}

impl Change<'_> {
    /// Data that a service has now at or below the place where it mounts this path, and would no longer have there.
    fn replaced(&self) -> Vec<Left> {
        let is_replaced = |(service, old): &(&ServiceName, &Mount)| {
            let Some(written) = covering(&self.loaded.spec, service, &old.target).filter(|m| self.is_ours(m)) else {
                return false;
            };
            // Below it, Compose too would show other files, unless the old path lies within this one.
            let is_within = |path: String| self.absolute(&path).starts_with(&self.mapping.path.absolute);
            let new = covering(self.rewritten, service, &old.target);
            (is_same(&written.target, &old.target) || self.written_as(old).is_some_and(is_within))
                && location(old, &old.target) != new.and_then(|new| location(new, &old.target))
        };
        self.present().filter(is_replaced).filter_map(|(service, old)| self.left(service, old)).collect()
    }

    /// The volume or host path above, if this path has been a part of it and now gets a place of its own.
    fn hidden(&self) -> Vec<Left> {
        let (path, Decision::Becomes(mode)) = (&self.mapping.path, &self.mapping.decision) else { return Vec::new() };
        if matches!(path.kind, Kind::File | Kind::MissingFile) || self.remembered().any(|(key, _)| *key == path.key) {
            return Vec::new();
        }
        let above = self.remembered().filter(|(key, _)| path.absolute.starts_with(self.absolute(key)));
        let places = above.filter_map(|(key, known)| match known.mode {
            DirectoryMode::Host => (*mode != DirectoryMode::Host).then(|| known.path.clone()),
            _ => Some(known.volume(key)),
        });
        let used = places.filter(|name| self.cluster.volumes.contains(name) && self.cluster.is_mounted(name));
        let how = format!("omit --directory for {}, and copy any new content in with `ctl cp`", path.key);
        used.map(|name| (name, how.clone())).collect()
    }

    /// Data that is no longer mounted, if this path gets new data and may be meant in its place.
    fn dropped(&self) -> Vec<Left> {
        let written = mounts(&self.loaded.spec).filter(|(_, mount)| self.is_ours(mount));
        let ours = Vec::from_iter(written.map(|(service, mount)| (service, &mount.target)));
        let stays = |name: &str| mounts(self.rewritten).any(|(_, mount)| place(mount) == Some(name));
        if self.mapping.mode().is_none_or(|mode| mode == DirectoryMode::Send) {
            let key = &self.mapping.path.key;
            let own = deployed::volume(self.cluster, key).map(|known| known.volume(key));
            let left = own.filter(|name| self.cluster.release.is_none() && !stays(name));
            return Vec::from_iter(left.map(|name| (name, keep_the_volume(key))));
        }
        if self.cluster.release.is_none() {
            let is_new = !matches!(self.mapping.decision, Decision::Keep(_));
            let left = self.cluster.volumes.iter().filter(|name| is_new && self.is_of_a_path(name) && !stays(name));
            return left
                .map(|name| (name.clone(), "change the path in the Compose file back to what it was".to_owned()))
                .collect();
        }
        let mut places = ours.iter().filter_map(|(service, target)| place(covering(self.rewritten, service, target)?));
        if places.any(|name| self.cluster.is_mounted(name)) {
            return Vec::new();
        }
        let is_alike = |(service, old): &(&ServiceName, &Mount)| {
            ours.iter().any(|(user, target)| user == service || is_same(target, &old.target))
        };
        let left = self.present().filter(is_alike).filter_map(|(service, old)| self.left(service, old));
        left.filter(|(name, _)| !stays(name)).collect()
    }

    /// The data behind a mount of the present release, if it is that of a path.
    fn left(&self, service: &ServiceName, old: &Mount) -> Option<Left> {
        let name = place(old).filter(|name| self.cluster.volumes.contains(*name) && self.is_of_a_path(name))?;
        let (key, is_on_host) = (&self.mapping.path.key, name.starts_with('/'));
        let path = self.written_as(old).unwrap_or_else(|| name.to_owned());
        let is_this_path = path == *key || path == name && is_on_host && Path::new(name).ends_with(ending(key));
        let how = match (is_this_path, is_on_host) {
            (true, true) if self.mapping.mode() == Some(DirectoryMode::Host) => {
                "move the project's directory back, so that the relative path points there again".to_owned()
            }
            (true, true) => format!("use {}", command!("--directory {}=host", key)),
            (true, false) => keep_the_volume(key),
            _ if !self.loaded.spec.services.contains_key(service) => {
                format!("mount {path} at {}, as {service} did", old.target)
            }
            (false, _) => format!("mount {path} in {service} at {}", old.target),
        };
        Some((name.to_owned(), how))
    }

    /// The relative path that a mount of the present release was made from.
    fn written_as(&self, mount: &Mount) -> Option<String> {
        let location = location(mount, &mount.target)?;
        self.remembered().find_map(|(key, known)| {
            if place(mount) == Some(&Directory::volume_key(key, true)) {
                return Some(key.clone());
            }
            let on_host = location.strip_prefix(&known.path).ok().filter(|_| known.mode == DirectoryMode::Host);
            let within = on_host.or_else(|| location.strip_prefix(Directory::volume_key(key, false)).ok())?;
            Some(if within.as_os_str().is_empty() { key.clone() } else { format!("{key}/{}", within.display()) })
        })
    }

    fn present(&self) -> impl Iterator<Item = (&ServiceName, &Mount)> {
        self.cluster.release.iter().flat_map(mounts)
    }

    fn remembered(&self) -> impl Iterator<Item = (&String, &Directory)> {
        self.cluster.release.iter().flat_map(|release| &release.directories)
    }

    fn absolute(&self, key: &str) -> PathBuf {
        found::absolute(&self.loaded.dir, key)
    }

    fn is_ours(&self, written: &Mount) -> bool {
        written.host_path().is_some_and(|path| Path::new(path) == self.mapping.path.absolute)
    }

    fn is_of_a_path(&self, name: &str) -> bool {
        ["/", "dir-", "file-"].iter().any(|start| name.starts_with(start))
            && !self.loaded.spec.volumes.contains_key(name)
    }
}

fn keep_the_volume(key: &str) -> String {
    format!("use {}; an existing volume is never emptied", command!("--directory {}=empty", key))
}

fn mounts(spec: &ProjectSpec) -> impl Iterator<Item = (&ServiceName, &Mount)> {
    spec.services.iter().flat_map(|(name, service)| service.container.mounts.iter().map(move |mount| (name, mount)))
}

/// The mount that a service sees at `target`.
fn covering<'a>(spec: &'a ProjectSpec, service: &ServiceName, target: &str) -> Option<&'a Mount> {
    let mounts = spec.services.get(service)?.container.mounts.iter();
    mounts.filter(|mount| Path::new(target).starts_with(&mount.target)).max_by_key(|mount| mount.target.len())
}

fn is_same(one: &str, other: &str) -> bool {
    Path::new(one) == Path::new(other)
}

/// What a mount shows at `target`: a host path, or a volume's name followed by a path within it.
fn location(mount: &Mount, target: &str) -> Option<PathBuf> {
    let subpath = match &mount.source {
        MountSource::Volume { subpath, .. } => subpath.as_deref(),
        _ => None,
    };
    let below = Path::new(target).strip_prefix(&mount.target).ok()?;
    Some(Path::new(place(mount)?).join(subpath.unwrap_or_default()).join(below).components().collect())
}
