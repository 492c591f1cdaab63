//! Finds where the cluster has data for a relative path already: in its volume, in a host path, or in both. Pure.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use compose::Loaded;
use proto::command;
use proto::spec::{Directory, DirectoryMode, MountSource};

use super::found::{self, RelativePath};
use crate::exit::{Failure, FailureKind};
use crate::ship::Shipment;
use crate::ship::cluster::Deployment;

/// What is known of a path by its volume alone.
pub fn volume(cluster: &Deployment, key: &str) -> Option<Directory> {
    let name = key.rsplit('/').next().unwrap_or_default().to_owned();
    let both = [Directory::of(DirectoryMode::Empty), Directory { path: name, ..Directory::of(DirectoryMode::Fill) }];
    both.into_iter().find(|directory| cluster.volumes.contains(&directory.volume(key)))
}

/// A volume that was left for a host path or an upload has old data, and `fill` would go on with that.
pub fn refuse_to_fill(key: &str, volume: &Directory) -> Failure {
    let (volume, flag) = (volume.volume(key), command!("--directory {}=empty", key));
    Failure::refused(format!(
        "cannot copy {key} into the volume {volume}, which already contains data; nothing was applied"
    ))
    .of_kind(FailureKind::DirectoryMode)
    .hint(format!("to keep the volume's data, use {flag} (here, `empty` means: copy nothing)"))
    .hint("to fill the volume again, first back it up and remove it; see `ctl volume --help`")
}

/// The host path that the project has, or has left behind, in place of this one. Refuses where that would be a guess.
pub fn host_path<'a>(
    shipment: Shipment<'a>,
    loaded: &Loaded,
    path: &RelativePath,
    remembered: &BTreeMap<String, Directory>,
    answer: Option<DirectoryMode>,
) -> Result<Option<&'a str>, Failure> {
    let (cluster, key) = (shipment.cluster, &path.key);
    let Some(old) = mounted(shipment, loaded, path, remembered).or_else(|| kept(cluster, loaded, path)) else {
        return Ok(None);
    };
    let (leaves, is_deleted) = (|name: &str| shipment.args.leaves(name), cluster.release.is_none());
    let flag = |mode: &str| command!("--directory {}={}", key, mode);
    let leave = |name: &str| command!("--leave-data {}", name);
    let Some(volume) = volume(cluster, key).map(|directory| directory.volume(key)) else {
        // Without a release, only the end of its name speaks for a host path in another directory.
        return match answer {
            _ if !is_deleted => Ok(Some(old)),
            Some(DirectoryMode::Host) => Ok(Some(old)),
            _ if leaves(old) => Ok(None),
            None if Path::new(old) == path.absolute => Ok(Some(old)),
            _ => Err(Failure::refused(format!(
                "host path {old} may contain data that an earlier deployment wrote to {key}; nothing was applied"
            ))
            .of_kind(FailureKind::LeavesData)
            .hint(format!("to keep using the existing data, add {}", flag("host")))
            .hint(format!(
                "to continue without the data, or if you have moved it yourself, add {}; nothing is deleted",
                leave(old)
            ))),
        };
    };
    // After a rollback or a deletion, only the user knows which of the two is newer.
    let is_settled = match answer {
        None => !is_deleted && remembered.get(key).is_none_or(|known| known.mode == DirectoryMode::Host),
        Some(DirectoryMode::Host) => !is_deleted || leaves(&volume),
        Some(DirectoryMode::Empty | DirectoryMode::Send) => leaves(old),
        // An existing volume is not filled.
        Some(DirectoryMode::Fill) => false,
    };
    if is_settled {
        return Ok(Some(old));
    }
    let on_host = if is_deleted { command!("{} {}", flag("host"), leave(&volume)) } else { flag("host") };
    Err(Failure::refused(format!("{key} has data both in {old} and in the volume {volume}; nothing was applied"))
        .of_kind(FailureKind::LeavesData)
        .hint(format!("to keep using the host path, use {on_host}"))
        .hint(format!(
            "to keep the volume's data, use {} {} (here, `empty` means: copy nothing)",
            flag("empty"),
            leave(old)
        )))
}

/// The host path that the present release mounts in place of this one. Another checkout has the project in another
/// directory, so only the end of the path need be the same.
fn mounted<'a>(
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

/// The host path that a deleted project has left behind in place of this one.
fn kept<'a>(cluster: &'a Deployment, loaded: &Loaded, path: &RelativePath) -> Option<&'a str> {
    let left = || cluster.volumes.iter().filter(|name| cluster.release.is_none() && name.starts_with('/'));
    let own = ending(&path.key);
    // `./db/data` has a better claim to /srv/shop/db/data than `./data`.
    let others =
        Vec::from_iter(loaded.relative_paths.iter().map(|text| ending(&found::key(&loaded.dir, text.as_ref()))));
    let is_claimed = |name: &Path| others.iter().any(|other| name.ends_with(other) && !own.ends_with(other));
    let is_alike = |name: &&String| {
        Path::new(name).ends_with(&own) && !is_claimed(name.as_ref()) && !is_still_written(loaded, name)
    };
    match Vec::from_iter(left().filter(is_alike))[..] {
        [only] if own.iter().next().is_some() => Some(only),
        _ => left().find(|name| Path::new(name) == path.absolute).map(String::as_str),
    }
}

/// What all checkouts have in common.
pub fn ending(key: &str) -> PathBuf {
    Path::new(key).iter().filter(|part| *part != "." && *part != "..").collect()
}

/// Whether the Compose file has this as an absolute path.
fn is_still_written(loaded: &Loaded, text: &str) -> bool {
    let mut mounts = loaded.spec.services.values().flat_map(|service| &service.container.mounts);
    !loaded.relative_paths.contains(text) && mounts.any(|mount| mount.host_path() == Some(text))
}
