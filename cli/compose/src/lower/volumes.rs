//! A service's mounts in short and long syntax: volumes, binds, images, tmpfs (Compose Specification, section 05).
//!
//! Does not check that host paths exist. Called by `service`.

use std::collections::BTreeMap;
use std::path::MAIN_SEPARATOR;

use proto_model::spec::{Mount, MountSource, Relabel};

use super::super::project::host_path;
use super::super::tree::{Mark, Value, shorten};
use super::super::words;
use super::{Declared, keys};
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;
use crate::windows_paths;

const TYPES: &str = "use `volume`, `bind`, `tmpfs` or `image`";

/// A service's mounts, with source positions. Rejects duplicate targets.
pub fn mounts(cx: &mut Context<'_>, service: &mut Fields<'_>, declared: &Declared<'_>) -> Vec<(Mount, Mark)> {
    let Some(field) = service.take("volumes") else { return Vec::new() };
    let mut mounts: Vec<(Mount, Mark)> = Vec::new();
    let mut targets: BTreeMap<String, Mark> = BTreeMap::new();
    for item in cx.list(&field).unwrap_or_default() {
        let mount = match item.node.value {
            Value::Map(_) => long(cx, &item, declared),
            _ => short(cx, &item, declared),
        };
        let Some(mount) = mount else { continue };
        if let Some(first) = targets.insert(comparable(&mount.target), item.at) {
            if mounts.iter().any(|(earlier, _)| *earlier == mount) {
                continue;
            }
            let (target, place) = (shorten(&mount.target), cx.elsewhere(first, item.at));
            let message = format!("`{target}` is mounted twice: {place} and on line {}", item.at.line);
            cx.problem(item.at, message, "remove one of the two mounts");
        }
        if mount.source == MountSource::Anonymous {
            let target = shorten(&mount.target);
            let text = format!(
                "`{target}` is an anonymous volume, which Wherry keeps across updates, so no change is \
                 needed. If you later replace it with a new named volume, its data is not copied"
            );
            cx.notice(NoticeKind::AnonymousVolume, item.at, text);
        }
        mounts.push((mount, item.at));
    }
    mounts
}

/// `use_api_socket` becomes a bind mount of Docker's socket, which the node must allow.
pub fn api_socket(cx: &mut Context<'_>, service: &mut Fields<'_>) -> Option<(Mount, Mark)> {
    let field = service.take("use_api_socket")?;
    if cx.boolean(&field) != Some(true) {
        return None;
    }
    let text = format!(
        "`{}` mounts the Docker socket, but the container gets no registry credentials. To use private \
         images, it must log in to the registry itself",
        field.path
    );
    cx.notice(NoticeKind::SocketWithoutLogins, field.at, text);
    let path = "/var/run/docker.sock".to_owned();
    let source = MountSource::Bind { path: path.clone(), create: false, propagation: None };
    Some((Mount { source, target: path, read_only: false, selinux: None }, field.at))
}

/// Parses `tmpfs` entries, `PATH[:OPTIONS]`. Rejects paths that are already mount targets.
pub fn memory(cx: &mut Context<'_>, service: &mut Fields<'_>, mounts: &[(Mount, Mark)]) -> BTreeMap<String, String> {
    let mut memory = BTreeMap::new();
    let Some(field) = service.take("tmpfs") else { return memory };
    for (text, at) in super::naming::text_or_list(cx, &field) {
        let (target, options) = text.split_once(':').unwrap_or((&text, ""));
        let item = Field { path: field.path.clone(), at, node: field.node };
        if !check_target(cx, &item, target) {
            continue;
        }
        if let Some(wrong) = options.split(',').find(|option| !option.is_empty() && !is_tmpfs_option(option)) {
            let message = format!("`{}`: `{}` is not a tmpfs option", field.path, shorten(wrong));
            cx.problem(at, message, "for example `size=64m,mode=1777,noexec`");
            continue;
        }
        let is_taken = mounts.iter().any(|(mount, _)| comparable(&mount.target) == comparable(target));
        if is_taken || memory.insert(target.to_owned(), options.to_owned()).is_some() {
            cx.problem(at, format!("`{}` is mounted twice", shorten(target)), "remove one of the two mounts");
        }
    }
    memory
}

/// Whether Docker accepts this tmpfs mount option.
fn is_tmpfs_option(option: &str) -> bool {
    const FLAGS: [&str; 18] = [
        "ro",
        "rw",
        "exec",
        "noexec",
        "suid",
        "nosuid",
        "dev",
        "nodev",
        "sync",
        "async",
        "dirsync",
        "atime",
        "noatime",
        "diratime",
        "nodiratime",
        "relatime",
        "norelatime",
        "strictatime",
    ];
    const VALUES: [&str; 7] = ["size", "mode", "uid", "gid", "nr_inodes", "nr_blocks", "mpol"];
    match option.split_once('=') {
        Some((name, value)) => VALUES.contains(&name) && !value.is_empty(),
        None => FLAGS.contains(&option),
    }
}

/// A mount target without trailing slashes, for comparison.
pub fn comparable(target: &str) -> String {
    target.trim_end_matches('/').to_owned()
}

/// Whether `target` is a valid mount path in the container.
pub fn is_target(target: &str) -> bool {
    let parts_good = !target.split('/').any(|part| part == "..") && !target.contains(['\0', '\n']);
    target.starts_with('/') && parts_good && !comparable(target).is_empty()
}

/// Like `is_target`, and reports an error if it is not.
pub fn check_target(cx: &mut Context<'_>, field: &Field<'_>, target: &str) -> bool {
    let is_good = is_target(target);
    if !is_good {
        let message =
            format!("`{}`: the target `{}` is not an absolute path inside the container", field.path, shorten(target));
        cx.problem(field.node.at, message, "begin the path with `/`, and do not use `..`");
    }
    is_good
}

fn short(cx: &mut Context<'_>, item: &Field<'_>, declared: &Declared<'_>) -> Option<Mount> {
    let text = cx.filled_text(item)?;
    let parts = windows_paths::split_mount(text, cfg!(windows));
    let (source, target, options) = match parts.as_slice() {
        [target] => (None, *target, ""),
        [source, target] => (Some(*source), *target, ""),
        [source, target, options] => (Some(*source), *target, *options),
        _ => {
            let message = format!("`{}`: `{}` has too many colons", item.path, shorten(text));
            cx.problem(item.node.at, message, "write [SOURCE:]TARGET[:ro], or use the long syntax");
            return None;
        }
    };
    let options = short_options(cx, item, options);
    if !check_target(cx, item, target) {
        return None;
    }
    let source = match source {
        None => MountSource::Anonymous,
        Some(path) if path.starts_with(['/', '.', '~']) || is_of_windows(path) => bind(cx, item, path, true)?,
        Some(name) => volume(cx, item, name, declared)?,
    };
    let source = options.on(cx, item, source)?;
    Some(Mount { source, target: target.to_owned(), read_only: options.read_only, selinux: options.selinux })
}

/// Mount options, from either syntax.
#[derive(Default)]
struct Options {
    read_only: bool,
    nocopy: bool,
    subpath: Option<String>,
    propagation: Option<String>,
    selinux: Option<Relabel>,
}

impl Options {
    /// Applies the options to `source`, rejecting those that do not fit its mount type.
    fn on(&self, cx: &mut Context<'_>, item: &Field<'_>, source: MountSource) -> Option<MountSource> {
        let of_volume = self.nocopy || self.subpath.is_some();
        let (nocopy, subpath, propagation) = (self.nocopy, self.subpath.clone(), self.propagation.clone());
        match source {
            MountSource::Volume { name, .. } if propagation.is_none() => {
                Some(MountSource::Volume { name, nocopy, subpath })
            }
            MountSource::Bind { path, create, .. } if !of_volume => {
                Some(MountSource::Bind { path, create, propagation })
            }
            other if !of_volume && propagation.is_none() => Some(other),
            other => {
                let rule = if of_volume && !matches!(other, MountSource::Volume { .. }) {
                    "`nocopy` and `subpath` apply only to named volumes"
                } else {
                    "a propagation mode, such as `rslave`, applies only to host paths"
                };
                cx.problem(item.at, format!("`{}`: {rule}", item.path), "remove the option from this mount");
                None
            }
        }
    }
}

/// Bind mount propagation modes.
const PROPAGATIONS: [&str; 6] = ["private", "rprivate", "shared", "rshared", "slave", "rslave"];

fn short_options(cx: &mut Context<'_>, item: &Field<'_>, written: &str) -> Options {
    let mut options = Options::default();
    for option in written.split(',').filter(|o| !o.is_empty()) {
        match option {
            "ro" => options.read_only = true,
            "rw" => {}
            "nocopy" => options.nocopy = true,
            word if PROPAGATIONS.contains(&word) => options.propagation = Some(word.to_owned()),
            "z" | "Z" => options.selinux = Relabel::of(option),
            "roz" | "roZ" | "rwz" | "rwZ" | "zro" | "Zro" | "zrw" | "Zrw" => {
                let (access, label) = (option.trim_matches(['z', 'Z']), option.trim_matches(['r', 'o', 'w']));
                options.read_only |= access == "ro";
                options.selinux = Relabel::of(label);
                let theirs = "Docker Compose ignores it without the comma, and lets the container write";
                let text = format!("`{option}` in `{}` is read as `{access},{label}`. {theirs}", item.path);
                cx.notice(NoticeKind::Reinterpreted, item.at, text);
            }
            "consistent" | "cached" | "delegated" => {
                let message = format!("`{option}` in `{}` has no effect: it applies only to Docker Desktop", item.path);
                cx.notice(NoticeKind::NoEffect, item.at, message);
            }
            // Compose ignores it. It may be a mistyped `ro`, and ignoring that would let the container write.
            other => {
                let message = format!("`{}`: `{}` is not a valid mount option", item.path, shorten(other));
                let hint =
                    "use ro, rw, z, Z, nocopy or a propagation mode such as rslave, with commas between them: `ro,z`";
                cx.problem(item.node.at, message, hint);
            }
        }
    }
    options
}

fn is_of_windows(path: &str) -> bool {
    cfg!(windows) && windows_paths::is_absolute(path)
}

fn bind(cx: &mut Context<'_>, field: &Field<'_>, path: &str, create: bool) -> Option<MountSource> {
    if cfg!(windows) && path.starts_with('/') {
        return Some(MountSource::Bind { path: windows_paths::of_node(path), create, propagation: None });
    }
    match host_path(cx, field.node.at, path) {
        Ok(absolute) => {
            // `${PWD}/data` means this machine, too.
            let dir = cx.dir(field.node.at);
            let is_substituted = matches!(&field.node.value, Value::Scalar(scalar) if scalar.substituted);
            let is_by_pwd = is_substituted && absolute.starts_with(dir) && dir.parent().is_some();
            if is_of_windows(path) && !is_by_pwd || cfg!(windows) && path.starts_with('~') {
                let message = format!("`{}`: `{}` is a Windows path, but nodes run Linux", field.path, shorten(path));
                cx.problem(field.node.at, message, windows_paths::HINT);
                return None;
            }
            let absolute = absolute.to_string_lossy().replace(MAIN_SEPARATOR, "/");
            if path.starts_with('~') {
                let message = format!(
                    "`{}` is mounted from {absolute} on the node that runs the container. Your local files are not \
                     uploaded, because the path begins with `~`",
                    shorten(path)
                );
                cx.notice(NoticeKind::HomePathOnNode, field.node.at, message);
            } else if is_by_pwd || !path.starts_with('/') {
                cx.note_mounted_env_file(field.node.at, absolute.as_ref());
                cx.relative_paths.insert(absolute.clone());
            }
            Some(MountSource::Bind { path: absolute, create, propagation: None })
        }
        Err(why) => {
            cx.problem(field.node.at, format!("`{}`: {why}", field.path), "");
            None
        }
    }
}

fn volume(cx: &mut Context<'_>, field: &Field<'_>, name: &str, declared: &Declared<'_>) -> Option<MountSource> {
    if declared.volumes.contains(name) {
        return Some(MountSource::Volume { name: name.to_owned(), nocopy: false, subpath: None });
    }
    let declare = "declare the volume under the top-level `volumes:`, or begin a host path with `./`";
    cx.undefined(field.node.at, "volume", name, declare, declared.volumes.iter().copied());
    None
}

fn long(cx: &mut Context<'_>, item: &Field<'_>, declared: &Declared<'_>) -> Option<Mount> {
    let mut keys = cx.map(item)?;
    let (kind, source, target) = (keys.take("type"), keys.take("source"), keys.take("target"));
    let read_only = keys.take("read_only").and_then(|f| cx.boolean(&f)).unwrap_or_default();
    let mut options = Options { read_only, ..Options::default() };
    let create = bind_options(cx, &mut keys, &mut options);
    volume_options(cx, &mut keys, &mut options);
    if let Some(field) = keys.take("consistency") {
        cx.no_effect(NoticeKind::NoEffect, &field, "it applies only to Docker Desktop");
    }
    let tmpfs = tmpfs(cx, &mut keys);
    let image_subpath = image_subpath(cx, &mut keys);
    keys.finish(cx, keys::MOUNT);
    let Some(kind) = kind else {
        cx.problem(item.at, format!("`{}` has no `type`", item.path), TYPES);
        return None;
    };
    let source = match source {
        None => long_without_source(cx, item, &kind, tmpfs)?,
        Some(source) => long_source(cx, &source, &kind, create, declared)?,
    };
    let source = match source {
        MountSource::Image { reference, image_id, .. } => {
            MountSource::Image { reference, subpath: image_subpath, image_id }
        }
        other => other,
    };
    let Some(target) = target else {
        cx.problem(
            item.at,
            format!("`{}` has no `target`", item.path),
            "set `target` to the path inside the container",
        );
        return None;
    };
    let path = cx.filled_text(&target)?;
    if !check_target(cx, &target, path) {
        return None;
    }
    let source = options.on(cx, item, source)?;
    Some(Mount { source, target: path.to_owned(), read_only, selinux: options.selinux })
}

fn long_without_source(
    cx: &mut Context<'_>,
    item: &Field<'_>,
    kind: &Field<'_>,
    tmpfs: MountSource,
) -> Option<MountSource> {
    match cx.text(kind)? {
        "tmpfs" => Some(tmpfs),
        "volume" => Some(MountSource::Anonymous),
        "bind" | "image" => {
            cx.problem(
                item.at,
                format!("`{}` has no `source`", item.path),
                "set `source` to the host path or the image name",
            );
            None
        }
        other => unknown_type(cx, kind, other),
    }
}

fn long_source(
    cx: &mut Context<'_>,
    source: &Field<'_>,
    kind: &Field<'_>,
    create: bool,
    declared: &Declared<'_>,
) -> Option<MountSource> {
    let text = cx.filled_text(source)?;
    match cx.text(kind)? {
        "volume" => volume(cx, source, text, declared),
        "bind" => bind(cx, source, text, create),
        "image" => Some(MountSource::Image { reference: text.to_owned(), subpath: None, image_id: String::new() }),
        "tmpfs" => {
            cx.problem(source.at, format!("`{}`: a tmpfs mount cannot have a source", source.path), "remove this key");
            None
        }
        other => unknown_type(cx, kind, other),
    }
}

fn unknown_type(cx: &mut Context<'_>, kind: &Field<'_>, written: &str) -> Option<MountSource> {
    let why = match written {
        "cluster" => "Wherry has no equivalent of Swarm's cluster (CSI) volumes",
        "npipe" => "this mount type applies only to Windows containers",
        _ => "",
    };
    if !why.is_empty() {
        cx.problem(kind.node.at, format!("`{}: {written}` is not supported: {why}", kind.path), TYPES);
    } else {
        let message = format!("`{}`: `{}` is not a valid mount type", kind.path, shorten(written));
        cx.problem(kind.node.at, message, TYPES);
    }
    None
}

/// Parses a mount's `bind` options. Returns `create_host_path`, which defaults to true.
fn bind_options(cx: &mut Context<'_>, mount: &mut Fields<'_>, options: &mut Options) -> bool {
    let Some(field) = mount.take("bind") else { return true };
    let Some(mut keys) = cx.map(&field) else { return true };
    let create = keys.take("create_host_path").and_then(|f| cx.boolean(&f));
    if let Some(field) = keys.take("selinux")
        && let Some(word) = cx.text(&field)
    {
        options.selinux = Relabel::of(word);
        if options.selinux.is_none() {
            cx.mismatch(&field, "z or Z");
        }
    }
    if let Some(field) = keys.take("propagation")
        && let Some(word) = cx.text(&field)
    {
        match PROPAGATIONS.contains(&word) {
            true => options.propagation = Some(word.to_owned()),
            false => cx.mismatch(&field, "one of private, rprivate, shared, rshared, slave and rslave"),
        }
    }
    keys.finish(cx, keys::MOUNT_BIND);
    create.unwrap_or(true)
}

/// Parses a mount's `volume` options: `nocopy` and `subpath`.
fn volume_options(cx: &mut Context<'_>, mount: &mut Fields<'_>, options: &mut Options) {
    let Some(field) = mount.take("volume") else { return };
    let Some(mut keys) = cx.map(&field) else { return };
    options.nocopy = keys.take("nocopy").and_then(|f| cx.boolean(&f)).unwrap_or_default();
    options.subpath = keys.take("subpath").and_then(|f| subpath(cx, &f));
    if let Some(field) = keys.take("labels") {
        cx.no_effect(NoticeKind::IgnoredSetting, &field, "set a volume's labels under the top-level `volumes`");
    }
    keys.finish(cx, keys::MOUNT_VOLUME);
}

/// Parses a mount's `image.subpath`.
fn image_subpath(cx: &mut Context<'_>, mount: &mut Fields<'_>) -> Option<String> {
    let field = mount.take("image")?;
    let mut keys = cx.map(&field)?;
    let path = keys.take("subpath").and_then(|f| subpath(cx, &f));
    keys.finish(cx, &[]);
    path
}

fn subpath(cx: &mut Context<'_>, field: &Field<'_>) -> Option<String> {
    let path = cx.filled_text(field)?;
    if path.starts_with('/') || path.split('/').any(|part| part == "..") {
        let message = format!("`{}`: `{}` is not a valid subpath", field.path, shorten(path));
        cx.problem(field.node.at, message, "write a relative path without `..`");
        return None;
    }
    Some(path.to_owned())
}

fn tmpfs(cx: &mut Context<'_>, mount: &mut Fields<'_>) -> MountSource {
    let (mut size_bytes, mut mode) = (None, None);
    if let Some(field) = mount.take("tmpfs")
        && let Some(mut keys) = cx.map(&field)
    {
        size_bytes = keys.take("size").and_then(|f| cx.word(&f, "a number of bytes", |s| words::bytes(&s.text)));
        mode = keys.take("mode").and_then(|f| cx.permission_bits(&f));
        keys.finish(cx, &[]);
    }
    MountSource::Tmpfs { size_bytes, mode }
}
