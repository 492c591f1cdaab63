//! Translates volumes, bind mounts, tmpfs, configs and secrets to Docker mounts and volume requests.
//!
//! Pure; never checks whether a path exists. Called by `translate` and `docker`.

use bollard::models::{
    Mount as DockerMount, MountBindOptions, MountBindOptionsPropagationEnum, MountImageOptions, MountTmpfsOptions,
    MountType, MountVolumeOptions, MountVolumeOptionsDriverConfig, Volume, VolumeCreateRequest,
};
use proto::assignment::Assignment;
use proto::command;
use proto::label;
use proto::spec::{Mount, MountSource, Relabel, VolumeSpec};
use std::collections::HashMap;

use super::super::{CreateRequest, Identity, RuntimeError};
use super::kernel::some_map;
use super::{RESOLV_CONF, clamped};

/// An option that Docker's `local` driver does not know. Docker quotes it when it refuses a volume.
pub const MUST_EXIST_OPTION: &str = "wherry-volume-must-exist";

/// Keeps Docker from creating an empty volume for a mount whose volume has just been deleted. Docker reads a driver's
/// options only to create a volume, so it ignores this one if the volume exists, and refuses the container otherwise.
pub fn only_if_it_exists() -> MountVolumeOptionsDriverConfig {
    let options = HashMap::from([(MUST_EXIST_OPTION.to_owned(), String::new())]);
    MountVolumeOptionsDriverConfig { name: None, options: Some(options) }
}

/// Whether the node has had this volume, which must therefore not be created again.
pub fn must_exist(assignment: &Assignment, name: &str) -> bool {
    assignment.data_checks.iter().any(|check| check.must_exist && check.name == name)
}

/// All mounts of a container, split into Docker's `Binds` strings and its newer `Mounts` objects.
pub fn all(request: &CreateRequest) -> Result<(Vec<String>, Vec<DockerMount>), RuntimeError> {
    let (mut binds, mut mounts) = (Vec::new(), Vec::new());
    let written = &request.assignment.container.mounts;
    for mount in written.iter().filter(|mount| !matches!(mount.source, MountSource::Upload(_))) {
        match short_form(mount, &request.assignment)? {
            Some(bind) => binds.push(bind),
            None => mounts.push(docker_mount(mount, request)?),
        }
    }
    // The image's `VOLUME` paths that the manifest does not mount.
    let declared = request.volumes.iter().filter(|(path, _)| !written.iter().any(|m| is_same_path(&m.target, path)));
    mounts.extend(declared.map(|(path, name)| DockerMount {
        typ: Some(MountType::VOLUME),
        source: Some(name.clone()),
        target: Some(path.clone()),
        ..DockerMount::default()
    }));
    for (target, path) in files(request)? {
        // Only an upload and a follower's copy can be writable.
        let is_copy = request.assignment.sync.as_ref().is_some_and(|duty| duty.target == target);
        let read_only = written.iter().find(|mount| mount.target == target).map_or(!is_copy, |mount| mount.read_only);
        match label_for_containers(&target, &path, read_only) {
            Some(bind) => binds.push(bind),
            None => mounts.push(bind_mount(path, None, plain(&target, read_only))?),
        }
    }
    for mount in mounts.iter_mut().filter(|mount| mount.typ == Some(MountType::VOLUME)) {
        if mount.source.as_ref().is_some_and(|name| must_exist(&request.assignment, name)) {
            mount.volume_options.get_or_insert_default().driver_config = Some(only_if_it_exists());
        }
    }
    Ok((binds, mounts))
}

fn is_same_path(one: &str, other: &str) -> bool {
    one.trim_end_matches('/') == other.trim_end_matches('/')
}

/// The mount as a `Binds` string, if it needs one: only that form relabels for SELinux and (before API 1.42) creates a
/// missing host directory. It cannot express a path with a colon or a volume subpath.
fn short_form(mount: &Mount, assignment: &Assignment) -> Result<Option<String>, RuntimeError> {
    let mut options = vec![if mount.read_only { "ro" } else { "rw" }];
    let source = match &mount.source {
        MountSource::Bind { path, create, propagation } if *create || mount.selinux.is_some() => {
            options.extend(propagation.as_deref());
            path.clone()
        }
        MountSource::Volume { name, nocopy, subpath: None } if mount.selinux.is_some() => {
            options.extend(nocopy.then_some("nocopy"));
            volume_of(assignment, name)?.name_in_docker(&assignment.service.project, name)
        }
        _ => return Ok(None),
    };
    options.extend(mount.selinux.map(Relabel::as_str));
    let can_say = !source.contains(':') && !mount.target.contains(':');
    Ok(can_say.then(|| format!("{source}:{}:{}", mount.target, options.join(","))))
}

/// A `Binds` string that relabels an agent-written file, which containers could not read under SELinux otherwise.
fn label_for_containers(target: &str, path: &str, read_only: bool) -> Option<String> {
    let can_say = !path.contains(':') && !target.contains(':');
    can_say.then(|| format!("{path}:{target}:{},{}", if read_only { "ro" } else { "rw" }, Relabel::Shared.as_str()))
}

fn plain(target: &str, read_only: bool) -> DockerMount {
    DockerMount { target: Some(target.to_owned()), read_only: Some(read_only), ..DockerMount::default() }
}

fn docker_mount(mount: &Mount, request: &CreateRequest) -> Result<DockerMount, RuntimeError> {
    let assignment = &request.assignment;
    let plain = plain(&mount.target, mount.read_only);
    Ok(match &mount.source {
        MountSource::Volume { name, nocopy, subpath } => {
            let volume = volume_of(assignment, name)?;
            let source = Some(volume.name_in_docker(&assignment.service.project, name));
            let options = (*nocopy || subpath.is_some()).then(|| MountVolumeOptions {
                no_copy: nocopy.then_some(true),
                subpath: subpath.clone(),
                ..MountVolumeOptions::default()
            });
            DockerMount { typ: Some(MountType::VOLUME), source, volume_options: options, ..plain }
        }
        MountSource::Anonymous => {
            let given = request.volumes.iter().find(|(path, _)| is_same_path(path, &mount.target));
            DockerMount { typ: Some(MountType::VOLUME), source: given.map(|(_, name)| name.clone()), ..plain }
        }
        MountSource::Bind { path, propagation, .. } => bind_mount(path.clone(), propagation.as_deref(), plain)?,
        MountSource::Image { reference, subpath, image_id } => {
            let options = subpath.clone().map(|subpath| MountImageOptions { subpath: Some(subpath) });
            let source = Some(match image_id.is_empty() {
                true => reference.clone(),
                false => proto::artifact::local_name(&request.assignment.service.project, image_id),
            });
            DockerMount { typ: Some(MountType::IMAGE), source, image_options: options, ..plain }
        }
        MountSource::Upload(upload) => return Err(not_here(&upload.name, &mount.target)),
        MountSource::Tmpfs { size_bytes, mode } => {
            let options = MountTmpfsOptions {
                size_bytes: size_bytes.map(clamped),
                mode: mode.map(i64::from),
                ..MountTmpfsOptions::default()
            };
            DockerMount { typ: Some(MountType::TMPFS), tmpfs_options: Some(options), ..plain }
        }
    })
}

fn bind_mount(path: String, propagation: Option<&str>, plain: DockerMount) -> Result<DockerMount, RuntimeError> {
    let known = |word: &str| {
        word.parse::<MountBindOptionsPropagationEnum>().map_err(|_| RuntimeError::Precondition {
            cause: format!("the mount of {path} has the unknown propagation `{word}`; correct the Compose file"),
        })
    };
    let options = MountBindOptions { propagation: propagation.map(known).transpose()?, ..MountBindOptions::default() };
    Ok(DockerMount { typ: Some(MountType::BIND), source: Some(path), bind_options: Some(options), ..plain })
}

fn volume_of<'a>(assignment: &'a Assignment, name: &str) -> Result<&'a VolumeSpec, RuntimeError> {
    assignment.volumes.get(name).ok_or_else(|| RuntimeError::Precondition {
        cause: format!(
            "task {} mounts volume `{name}`, but the server did not send the volume's definition; report this bug",
            assignment.task
        ),
    })
}

fn not_here(name: &str, target: &str) -> RuntimeError {
    RuntimeError::Precondition {
        cause: format!(
            "`{name}`, to be mounted at {target}, is not on this node yet; if this persists, run `ctl \
            apply` again"
        ),
    }
}

/// Configs, secrets, uploads and resolv.conf, as (container path, host path). A user's mount on `/etc/resolv.conf` wins.
fn files(request: &CreateRequest) -> Result<Vec<(String, String)>, RuntimeError> {
    let spec = &*request.assignment.container;
    let uploads = spec.mounts.iter().filter(|mount| matches!(mount.source, MountSource::Upload(_)));
    let mut wanted = spec
        .files
        .iter()
        .map(|f| (&f.name, &f.target))
        .chain(spec.uploads().map(|u| &u.name).zip(uploads.map(|m| &m.target)));
    if let Some((name, target)) = wanted.find(|(_, target)| !request.files.contains_key(*target)) {
        return Err(not_here(name, target));
    }
    let taken = request.files.contains_key(RESOLV_CONF) || spec.mounts.iter().any(|m| m.target == RESOLV_CONF);
    let resolver = (!taken).then_some((RESOLV_CONF, &request.resolv_conf));
    let files = request.files.iter().map(|(target, path)| (target.as_str(), path));
    Ok(files.chain(resolver).map(|(target, path)| (target.to_owned(), path.to_string_lossy().into_owned())).collect())
}

/// A named volume that must exist before the container is created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WantedVolume {
    pub name: String,
    /// The volume must already exist; we never create it.
    pub external: bool,
    /// The volume's key in the manifest; `name` is its name in Docker.
    pub key: String,
}

/// The named volumes a container mounts, each once.
///
/// # Errors
/// `Refused` when the assignment does not carry one of them.
pub fn wanted_volumes(assignment: &Assignment) -> Result<Vec<WantedVolume>, RuntimeError> {
    let mut wanted: Vec<WantedVolume> = Vec::new();
    for mount in &assignment.container.mounts {
        let MountSource::Volume { name: key, .. } = &mount.source else { continue };
        let volume = volume_of(assignment, key)?;
        let name = volume.name_in_docker(&assignment.service.project, key);
        if wanted.iter().all(|w| w.name != name) {
            wanted.push(WantedVolume { name, external: volume.external, key: key.clone() });
        }
    }
    Ok(wanted)
}

/// The request that creates a named volume, with the manifest's driver, options and labels, plus our labels.
pub fn volume_body(identity: &Identity, assignment: &Assignment, wanted: &WantedVolume) -> VolumeCreateRequest {
    let volume = assignment.volumes.get(&wanted.key).cloned().unwrap_or_default();
    let mut labels: HashMap<String, String> =
        volume.labels.into_iter().filter(|(k, _)| !k.starts_with("wherry.")).collect();
    labels.insert(label::LABELS.to_owned(), label::VERSION.to_owned());
    labels.insert(label::CLUSTER.to_owned(), identity.cluster.to_string());
    labels.insert(label::PROJECT.to_owned(), assignment.service.project.to_string());
    VolumeCreateRequest {
        name: Some(wanted.name.clone()),
        driver: volume.driver,
        driver_opts: some_map(&volume.driver_opts),
        labels: Some(labels),
        ..VolumeCreateRequest::default()
    }
}

/// A warning if the existing volume's driver or options differ from the manifest.
pub fn made_otherwise(assignment: &Assignment, wanted: &WantedVolume, found: &Volume) -> Option<String> {
    let volume = assignment.volumes.get(&wanted.key)?;
    let same_driver = found.driver == volume.driver.as_deref().unwrap_or("local");
    let options = some_map(&volume.driver_opts).unwrap_or_default();
    (!same_driver || found.options != options).then(|| {
        let name = &wanted.name;
        format!(
            "Docker volume `{name}` was created with another driver or other options, and is left unchanged; to \
             recreate it, run `{}` when no container uses it (this deletes its data)",
            command!("docker volume rm {}", name)
        )
    })
}

/// The request that creates an anonymous volume, labelled with the slot that owns it.
pub fn slot_volume_body(request: &CreateRequest, path: &str, name: &str) -> VolumeCreateRequest {
    let service = &request.assignment.service;
    let labels = [
        (label::LABELS, label::VERSION.to_owned()),
        (label::CLUSTER, request.identity.cluster.to_string()),
        (label::PROJECT, service.project.to_string()),
        (label::SERVICE, service.service.to_string()),
        (label::SLOT, request.assignment.slot.to_string()),
        (label::PATH, path.to_owned()),
    ];
    let labels = labels.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    VolumeCreateRequest { name: Some(name.to_owned()), labels: Some(labels), ..VolumeCreateRequest::default() }
}
