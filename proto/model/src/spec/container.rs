//! The spec of one container: image, process, mounts, DNS and logging (Compose Specification, section 05).
//!
//! Replicas and placement belong to the service. Fields added after the first version are not serialized while they
//! have their default, so that existing spec hashes do not change.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;

use super::is_default;
use super::{Hooks, Isolation, Kernel, Upload};
use crate::id::BlobDigest;

/// The part of a service spec that cannot change without recreating the container. Compared by hash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct ContainerSpec {
    /// Image reference as written.
    pub image: String,
    /// Pins an image that was built or loaded locally by its id (`sha256:...`), so a rebuild counts as a change.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub image_id: String,
    /// The registry digest that `image` resolved to at apply time. If `image_id` is empty too, it is not pinned yet.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub image_digest: String,
    pub pull: PullPolicy,
    /// Arguments; `None` takes the image's.
    pub command: Option<Vec<String>>,
    /// Entry point; `None` takes the image's, an empty list clears it.
    pub entrypoint: Option<Vec<String>>,
    pub environment: BTreeMap<String, String>,
    /// The user's labels.
    pub labels: BTreeMap<String, String>,
    /// Host name inside; `None` takes `SERVICE-SLOT`.
    pub hostname: Option<String>,
    /// Container name asked for; honoured when there is one replica.
    pub container_name: Option<String>,
    /// `UID[:GID]` or names.
    pub user: Option<String>,
    pub working_dir: Option<String>,
    /// Time between the stop signal and SIGKILL, in milliseconds.
    pub stop_grace_ms: u64,
    /// Signal that asks it to stop; `None` takes the image's or SIGTERM.
    pub stop_signal: Option<String>,
    /// Run an init process as PID 1; false leaves it to Docker's default.
    pub init: bool,
    /// Mount the root file system read-only.
    pub read_only: bool,
    /// Volumes, host paths and tmpfs.
    pub mounts: Vec<Mount>,
    /// Configs and secrets as files.
    pub files: Vec<FileMount>,
    pub limits: Limits,
    /// The image platform as lower-case `OS[/ARCH[/VARIANT]]`; `None` uses the node's.
    #[serde(default, skip_serializing_if = "is_default")]
    pub platform: Option<String>,
    /// Give its process a terminal.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tty: bool,
    /// Keep its standard input open.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stdin_open: bool,
    /// Memory file systems by path, with the mount options as written (`size=64m,mode=1777`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub tmpfs: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub kernel: Kernel,
    #[serde(default, skip_serializing_if = "is_default")]
    pub isolation: Isolation,
    /// DNS settings and extra `/etc/hosts` entries.
    #[serde(default, skip_serializing_if = "is_default")]
    pub naming: Naming,
    #[serde(default, skip_serializing_if = "is_default")]
    pub logging: Logging,
    /// OCI runtime annotations.
    #[serde(default, skip_serializing_if = "is_default")]
    pub annotations: BTreeMap<String, String>,
    /// `post_start` and `pre_stop` commands.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hooks: Hooks,
    /// The MAC address; `None` derives one from the IP address.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mac_address: Option<String>,
    /// Environment variables from the image to unset.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unset_environment: BTreeSet<String>,
    /// No init process, even if the engine starts one by default. Excludes `init`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_init: bool,
    /// The sealed variables that its texts and files refer to. See `variable`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sealed: Vec<SealedValue>,
}

/// The value that a sealed variable has in one release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SealedValue {
    pub name: String,
    pub digest: BlobDigest,
}

/// A container's DNS settings. The cluster's own names always resolve first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Naming {
    /// Upstream DNS servers for names outside the cluster; empty uses the host's.
    #[serde(default, skip_serializing_if = "is_default")]
    pub servers: Vec<IpAddr>,
    /// Domains tried after the cluster's.
    #[serde(default, skip_serializing_if = "is_default")]
    pub search: Vec<String>,
    /// Options of its resolver (`timeout:3`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: Vec<String>,
    /// The container's domain name (`domainname`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub domain: Option<String>,
    /// Lines of its `/etc/hosts`: name and address, `host-gateway` for the node it is on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hosts: Vec<HostEntry>,
}

/// A line of `/etc/hosts`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HostEntry {
    pub name: String,
    /// `None` means the node's own address (`host-gateway`).
    pub address: Option<IpAddr>,
}

/// Docker's logging configuration for a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Logging {
    /// The engine's log driver; `None`: the engine's default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub driver: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: BTreeMap<String, String>,
}

impl ContainerSpec {
    /// Whether the image is pinned by id or digest, so that moving its tag has no effect.
    pub fn has_fixed_image(&self) -> bool {
        !self.image_id.is_empty() || !self.image_digest.is_empty() || self.image.contains('@')
    }

    /// The images of its `type: image` mounts.
    pub fn mounted_images(&self) -> impl Iterator<Item = &String> {
        self.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Image { reference, image_id, .. } if image_id.is_empty() => Some(reference),
            _ => None,
        })
    }

    /// The id and the name of each build that it mounts. `mounted_images` has the other images.
    pub fn mounted_builds(&self) -> impl Iterator<Item = (&str, &str)> {
        self.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Image { reference, image_id, .. } if !image_id.is_empty() => Some((&**image_id, &**reference)),
            _ => None,
        })
    }
}

/// When an image is pulled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum PullPolicy {
    /// When it is absent on the node.
    #[default]
    Missing,
    /// Before every create.
    Always,
    Never,
}

/// Something mounted into a container.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mount {
    pub source: MountSource,
    /// Absolute path in the container.
    pub target: String,
    pub read_only: bool,
    /// SELinux relabelling of the mount, if any.
    #[serde(default, skip_serializing_if = "is_default")]
    pub selinux: Option<Relabel>,
}

/// Extensions that suggest a path is a file rather than a directory.
const FILE_ENDINGS: [&str; 50] = [
    "bash",
    "cer",
    "cert",
    "cfg",
    "cnf",
    "conf",
    "config",
    "crt",
    "css",
    "csv",
    "db",
    "env",
    "gz",
    "htaccess",
    "htm",
    "html",
    "htpasswd",
    "ini",
    "j2",
    "jar",
    "js",
    "json",
    "key",
    "lock",
    "log",
    "lua",
    "md",
    "mjs",
    "p12",
    "pem",
    "pfx",
    "php",
    "pid",
    "properties",
    "pub",
    "py",
    "rb",
    "sh",
    "sock",
    "sql",
    "sqlite",
    "sqlite3",
    "tgz",
    "toml",
    "ts",
    "txt",
    "xml",
    "yaml",
    "yml",
    "zip",
];
/// Host directories that belong to the system, with everything below them.
const SYSTEM_TREES: [&str; 9] = [
    "/dev",
    "/proc",
    "/sys",
    "/run",
    "/var/run",
    "/tmp/.X11-unix",
    "/lib/modules",
    "/var/lib/docker",
    "/etc/ssl/certs",
];
/// Host paths that belong to the system, although a directory below one may hold data. The first is `/`.
const SYSTEM_DIRECTORIES: [&str; 6] = ["", "/etc", "/tmp", "/var/log", "/etc/localtime", "/etc/timezone"];
/// Directories that well-known images only read. Others below `/etc` may be written, such as `/etc/letsencrypt`.
const CONFIGURATION_TARGETS: [&str; 16] = [
    "/docker-entrypoint-initdb.d",
    "/docker-entrypoint.d",
    "/etc/apache2",
    "/etc/caddy",
    "/etc/grafana",
    "/etc/haproxy",
    "/etc/mysql",
    "/etc/nginx",
    "/etc/postgresql",
    "/etc/prometheus",
    "/etc/ssl",
    "/usr/local/etc",
    "/usr/share/caddy",
    "/usr/share/fonts",
    "/usr/share/nginx",
    "/usr/share/zoneinfo",
];
/// Extensions of database files.
const DATA_ENDINGS: [&str; 3] = [".db", ".sqlite", ".sqlite3"];
/// Commonly mounted files that have no extension.
const FILES: [&str; 9] =
    ["Caddyfile", "Dockerfile", "crontab", "group", "hostname", "hosts", "localtime", "passwd", "timezone"];

impl Mount {
    /// The manifest's name of the volume that is mounted, if it has one.
    pub fn volume(&self) -> Option<&str> {
        match &self.source {
            MountSource::Volume { name, .. } => Some(name),
            _ => None,
        }
    }

    /// The source of a bind mount without a final slash, unless every host has it: devices, sockets and the like.
    pub fn host_path(&self) -> Option<&str> {
        let MountSource::Bind { path, .. } = &self.source else { return None };
        Mount::name_of_path(path)
    }

    /// `host_path` for any container's bind mount.
    pub fn name_of_path(path: &str) -> Option<&str> {
        let path = path.trim_end_matches('/');
        let is_system = is_below(path, &SYSTEM_TREES) || SYSTEM_DIRECTORIES.contains(&path) || path.ends_with(".sock");
        (!is_system).then_some(path)
    }

    /// The host path of a writable bind mount that may hold data. This is the one rule for it: such a path ties a task
    /// to its node, and two containers of a slot never have it at once. Typical configuration is not data.
    pub fn data_path(&self) -> Option<&str> {
        self.host_path().filter(|_| !self.read_only && !is_configuration(&self.target))
    }

    /// The bind source that must already exist on the host. Only directories with `create` are created automatically.
    pub fn needed_on_host(&self) -> Option<&str> {
        match &self.source {
            MountSource::Bind { path, create, .. } if !create || is_file(path) || is_file(&self.target) => Some(path),
            _ => None,
        }
    }
}

/// Whether a path in a container is one that typically has configuration.
pub fn is_configuration(target: &str) -> bool {
    is_below(target, &CONFIGURATION_TARGETS)
        || is_file(target) && !DATA_ENDINGS.iter().any(|ending| target.ends_with(ending))
}

fn is_below(path: &str, directories: &[&str]) -> bool {
    directories.iter().any(|directory| Path::new(path).starts_with(directory))
}

/// Guesses whether a path is a file. If it is missing, Docker would create a directory there and break the program.
pub fn is_file(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or_default();
    let ending = name.rsplit_once('.').map(|(_, ending)| ending.to_ascii_lowercase());
    FILES.contains(&name) || ending.is_some_and(|ending| FILE_ENDINGS.contains(&ending.as_str()))
}

/// The SELinux relabel mode of a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Relabel {
    /// For every container: `z`.
    Shared,
    /// For this one alone: `Z`.
    Private,
}

impl Relabel {
    /// Docker's mount option, `z` or `Z`.
    pub fn as_str(self) -> &'static str {
        match self {
            Relabel::Shared => "z",
            Relabel::Private => "Z",
        }
    }

    /// Parses Docker's mount option, `z` or `Z`.
    pub fn of(word: &str) -> Option<Relabel> {
        [Relabel::Shared, Relabel::Private].into_iter().find(|relabel| relabel.as_str() == word)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MountSource {
    /// A named volume of the project, by the manifest's name.
    Volume {
        /// Key under `volumes:`.
        name: String,
        /// Leave an empty volume empty: the image's files at the target are not copied into it.
        #[serde(default, skip_serializing_if = "is_default")]
        nocopy: bool,
        /// A relative path within the volume to mount instead of its root.
        #[serde(default, skip_serializing_if = "is_default")]
        subpath: Option<String>,
    },
    /// An anonymous volume. Successive containers of a slot reuse it.
    Anonymous,
    /// A host path, absolute.
    Bind {
        /// Path on the host.
        path: String,
        /// Make the directory when it is absent (Compose's short form does).
        create: bool,
        /// Mount propagation mode, such as `rslave`.
        #[serde(default, skip_serializing_if = "is_default")]
        propagation: Option<String>,
    },
    /// The files of an image, read-only.
    Image {
        /// Image reference as written.
        reference: String,
        /// A relative path within the image to mount instead of its root.
        #[serde(default, skip_serializing_if = "is_default")]
        subpath: Option<String>,
        /// The id of the project's build that `reference` names, if it names one. Since State version 13.
        #[serde(default, skip_serializing_if = "is_default")]
        image_id: String,
    },
    /// A file or directory that ctl has uploaded. Each task has a copy of its own, which ends with it.
    Upload(Upload),
    Tmpfs {
        /// Limit in bytes; `None`: half of memory.
        size_bytes: Option<u64>,
        /// Permission bits.
        mode: Option<u32>,
    },
}

/// A config or secret as a file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileMount {
    pub kind: BlobKind,
    /// Key under `configs:` or `secrets:`.
    pub name: String,
    pub digest: BlobDigest,
    /// Absolute path in the container.
    pub target: String,
    pub uid: u32,
    pub gid: u32,
    /// Permission bits; 0444 by default.
    pub mode: u32,
}

/// Unlike configs, secrets are encrypted in State and kept only in tmpfs on nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BlobKind {
    Config,
    Secret,
}

/// Upper limits enforced by the kernel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Limits {
    /// CPU limit in millicores.
    pub cpu_millis: Option<u64>,
    pub memory_bytes: Option<u64>,
    /// Processes and threads.
    pub pids: Option<i64>,
}

impl ContainerSpec {
    /// Describes the first writable persistent mount (a volume or a `Mount::data_path`), for messages.
    pub fn written(&self) -> Option<String> {
        self.mounts.iter().filter(|m| !m.read_only).find_map(|m| match &m.source {
            MountSource::Volume { name, .. } => Some(format!("volume `{name}`")),
            MountSource::Anonymous => Some(format!("the volume at `{}`", m.target)),
            MountSource::Bind { .. } => m.data_path().map(|path| format!("`{path}` on its host")),
            MountSource::Tmpfs { .. } | MountSource::Image { .. } | MountSource::Upload(_) => None,
        })
    }

    /// Its configs, secrets and sealed values, with their names.
    pub fn contents(&self) -> impl Iterator<Item = (BlobKind, &str, &BlobDigest)> {
        let sealed = self.sealed.iter().map(|value| (BlobKind::Secret, value.name.as_str(), &value.digest));
        self.files.iter().map(|file| (file.kind, file.name.as_str(), &file.digest)).chain(sealed)
    }

    pub fn uploads(&self) -> impl Iterator<Item = &Upload> {
        self.mounts.iter().filter_map(|m| if let MountSource::Upload(upload) = &m.source { Some(upload) } else { None })
    }

    /// Whether its host name or environment has one of Swarm's placeholders.
    pub fn has_placeholders(&self) -> bool {
        self.hostname.iter().chain(self.environment.values()).any(|text| crate::template::has_placeholder(text))
    }

    /// 16 hexadecimal digits that differ when a new container is needed.
    pub fn hash(&self) -> String {
        crate::digest::short_hash(self)
    }

    /// Whether the manifest mounts something at `path`, which overrides an anonymous volume declared by the image.
    pub fn covers(&self, path: &str) -> bool {
        let is_there = |target: &str| target.trim_end_matches('/') == path.trim_end_matches('/');
        self.mounts.iter().any(|m| m.source != MountSource::Anonymous && is_there(&m.target))
            || self.tmpfs.keys().any(|target| is_there(target))
            || self.files.iter().any(|file| is_there(&file.target))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_what_may_be_data_counts_as_data() {
        let data = |path: &str, target: &str, read_only| {
            let source = MountSource::Bind { path: path.to_owned(), create: true, propagation: None };
            Mount { source, target: target.to_owned(), read_only, selinux: None }.data_path().is_some()
        };
        assert!(data("/srv/db", "/var/lib/postgresql/data", false));
        assert!(data("/srv/app.sqlite3", "/app/app.sqlite3", false));
        assert!(data("/srv/es", "/usr/share/elasticsearch/data", false));
        assert!(data("/etc/letsencrypt", "/etc/letsencrypt", false));
        for (path, target, read_only) in [
            ("/srv/db", "/data", true),
            ("/", "/host", false),
            ("/var/run/docker.sock", "/var/run/docker.sock", false),
            ("/srv/conf.d", "/etc/nginx/conf.d", false),
            ("/srv/init", "/docker-entrypoint-initdb.d", false),
            ("/srv/Caddyfile", "/srv/Caddyfile", false),
        ] {
            assert!(!data(path, target, read_only), "{path}:{target}");
        }
    }

    use super::*;

    #[test]
    fn a_host_has_to_have_files_and_what_is_not_to_be_made() {
        let needed = |path: &str, target: &str, create| {
            let source = MountSource::Bind { path: path.to_owned(), create, propagation: None };
            Mount { source, target: target.to_owned(), read_only: false, selinux: None }.needed_on_host().is_some()
        };
        for (path, target, expect) in [
            ("/srv/conf/app.ini", "/etc/app", true),
            ("/srv/conf", "/etc/app.INI", true),
            ("/srv/.env", "/app/.env", true),
            ("/etc/timezone", "/etc/timezone", true),
            ("/srv/data", "/data", false),
            ("/srv/conf.d", "/etc/nginx/conf.d", false),
            ("/srv/example.com", "/www/example.com/", false),
            ("/srv/v1.2", "/app", false),
        ] {
            assert_eq!(needed(path, target, true), expect, "{path}:{target}");
            assert!(needed(path, target, false));
        }
    }
}
