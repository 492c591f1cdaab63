//! A container's special requirements: permissions that the node must grant, and Docker or agent features it needs.
//!
//! Pure. The scheduler checks them against a node's announced features, and the agent checks again before creating the
//! container, because the node has the final say. Paths are compared as text, without looking at the host.

mod deployer;
mod permission;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::command;
use crate::spec::{ContainerSpec, Hooks, Isolation, Mount, MountSource, Namespace, VolumeSpec};
pub use deployer::{asks_of_deployer, is_log_address, missing_grants, without_password};
pub use permission::{Grants, NodePolicy, Permission, words};

/// Docker's default capabilities minus NET_RAW, which would let a container spoof its neighbours.
pub const DEFAULT_CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// Lets a process write packets of any kind and sender, ARP too: dropped unless it is asked for and allowed.
pub const NET_RAW: &str = "NET_RAW";

/// Container runtime sockets. Access to one allows creating any container, including a privileged one.
const ENGINE_SOCKETS: [&str; 4] = [
    "/var/run/docker.sock",
    "/run/docker.sock",
    "/var/run/containerd/containerd.sock",
    "/run/containerd/containerd.sock",
];

/// File system types for `local` volumes that expose no host data.
const FOREIGN_FILE_SYSTEMS: [&str; 5] = ["nfs", "nfs4", "cifs", "smb3", "tmpfs"];

/// Mount options that make `device` a host path, regardless of `type`.
const HOST_PATH_OPTIONS: [&str; 4] = ["bind", "rbind", "move", "remount"];

/// Files of every host that any container may read: its time zone and its trusted certificates.
const PUBLIC_FILES: [&str; 4] =
    ["/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo", "/etc/ssl/certs/ca-certificates.crt"];

/// A feature that older agents or Docker versions lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ability {
    /// The agent supports the container fields added after the first version; an older one would ignore them.
    ContainerKeys,
    /// The agent supports the fields added in State version 10: hooks, device requests, volume drivers.
    LaterContainerKeys,
    /// The agent keeps shipped images, mounts uploads, fills volumes and expands placeholders.
    Artifacts,
    /// The agent fills references to sealed variables.
    SealedValues,
    /// The agent mounts a shipped image by its id.
    MountedBuilds,
    /// The engine mounts a part of a volume: Docker Engine 26.0 (API 1.45).
    VolumeSubpath,
    /// The engine passes annotations to its runtime: Docker Engine 24.0 (API 1.43).
    Annotations,
    /// The engine gives a container's interface its hardware address: Docker Engine 25.0 (API 1.44).
    MacAddress,
    /// The engine mounts the files of an image: Docker Engine 28.0 (API 1.48).
    ImageMounts,
}

/// Why a node cannot run a container. `Display` gives the reason and the remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lack {
    /// The missing permissions, each with the Compose setting that needs it.
    Permission(Vec<(Permission, String)>),
    /// The same on a node that leaves the decision to the cluster's admin.
    Grant(Vec<(Permission, String)>),
    /// The same on a node that has excepted them from that.
    Denied(Vec<(Permission, String)>),
    /// The node's Docker or agent is too old.
    Ability(Ability),
}

/// The project's volumes by the manifest's names.
pub type Volumes = BTreeMap<String, VolumeSpec>;

/// Why a node with these features cannot run the container of a project with these grants, if it cannot. `sockets` adds
/// to `ENGINE_SOCKETS`.
pub fn lack(
    container: &ContainerSpec,
    volumes: &Volumes,
    features: &BTreeSet<String>,
    granted: &Grants,
    sockets: &[&str],
) -> Option<Lack> {
    let policy = NodePolicy(features);
    let mut missing = asks(container, volumes, sockets);
    if !features.contains(Ability::Artifacts.feature()) {
        // An older agent makes no exception for these.
        let public = container.mounts.iter().filter_map(public_file);
        public.for_each(|path| host_path(path, sockets, &mut missing));
    }
    missing.retain(|(permission, _)| !policy.allows(*permission, granted));
    if missing.iter().any(|(permission, _)| policy.denies(*permission)) {
        missing.retain(|(permission, _)| policy.denies(*permission));
        return Some(Lack::Denied(missing));
    }
    if let Some((first, _)) = missing.first() {
        return Some(if policy.delegates(*first) { Lack::Grant(missing) } else { Lack::Permission(missing) });
    }
    abilities(container, volumes).into_iter().find(|ability| !features.contains(ability.feature())).map(Lack::Ability)
}

/// The permissions that the container needs of its node, each with the Compose setting that needs it.
pub fn asks(container: &ContainerSpec, volumes: &Volumes, sockets: &[&str]) -> Vec<(Permission, String)> {
    let mut asks = Vec::new();
    if container.isolation != Isolation::default() {
        isolation(&container.isolation, &mut asks);
    }
    let mut hooks = container.hooks.post_start.iter().chain(&container.hooks.pre_stop);
    if !container.isolation.privileged && hooks.any(|hook| hook.privileged) {
        asks.push((Permission::Privileged, "a privileged hook".to_owned()));
    }
    for mount in container.mounts.iter().filter(|mount| public_file(mount).is_none()) {
        match &mount.source {
            MountSource::Bind { path, .. } => host_path(path, sockets, &mut asks),
            MountSource::Volume { name, .. } => {
                volumes.get(name).into_iter().for_each(|v| volume(name, v, sockets, &mut asks));
            }
            MountSource::Anonymous | MountSource::Image { .. } | MountSource::Tmpfs { .. } | MountSource::Upload(_) => {
            }
        }
    }
    asks
}

fn public_file(mount: &Mount) -> Option<&str> {
    let MountSource::Bind { path, propagation: None, .. } = &mount.source else { return None };
    (mount.read_only && mount.selinux.is_none() && PUBLIC_FILES.contains(&path.trim_end_matches('/'))).then_some(path)
}

fn host_path(path: &str, sockets: &[&str], asks: &mut Vec<(Permission, String)>) {
    if reaches_a_socket(path, sockets) {
        asks.push((
            Permission::EngineSocket,
            format!("the host path {path}, which gives control of the Docker Engine"),
        ));
    }
    // Mounting just the socket needs only `EngineSocket`, not `HostPaths`.
    if !is_a_socket(path, sockets) {
        asks.push((Permission::HostPaths, format!("the host path {path}")));
    }
}

/// A volume can be a host path in disguise. Anything not known to be safe (a block device, an overlay, another driver)
/// therefore needs `HostPaths`.
fn volume(name: &str, volume: &VolumeSpec, sockets: &[&str], asks: &mut Vec<(Permission, String)>) {
    if volume.external {
        return;
    }
    if let Some(driver) = volume.driver.as_deref().filter(|driver| *driver != "local") {
        asks.push((Permission::HostPaths, format!("volume `{name}` with the driver {driver}")));
        return;
    }
    let option = |key: &str| volume.driver_opts.get(key).map_or("", String::as_str);
    let (kind, device) = (option("type"), option("device"));
    if option("o").split(',').any(|o| HOST_PATH_OPTIONS.contains(&o.trim())) {
        host_path(device, sockets, asks);
    } else if !(kind.is_empty() && device.is_empty() || FOREIGN_FILE_SYSTEMS.contains(&kind)) {
        asks.push((Permission::HostPaths, format!("volume `{name}`, which mounts {device} from the host")));
    }
}

fn isolation(isolation: &Isolation, asks: &mut Vec<(Permission, String)>) {
    if isolation.host_network {
        asks.push((Permission::HostNetwork, "network_mode: host".to_owned()));
    }
    if isolation.privileged {
        asks.push((Permission::Privileged, "privileged".to_owned()));
    }
    let beyond: Vec<&str> =
        isolation.cap_add.iter().map(String::as_str).filter(|c| !DEFAULT_CAPABILITIES.contains(c)).collect();
    let (raw, beyond): (Vec<&str>, Vec<&str>) = beyond.into_iter().partition(|c| *c == NET_RAW);
    if !raw.is_empty() {
        asks.push((Permission::NetRaw, "cap_add NET_RAW".to_owned()));
    }
    if !beyond.is_empty() {
        asks.push((Permission::Capabilities, format!("cap_add {}", beyond.join(", "))));
    }
    for option in isolation.security_opt.iter().filter(|option| may_weaken(option)) {
        let shown = option.split_once("={").map_or_else(|| option.clone(), |(key, _)| format!("{key} with a profile"));
        asks.push((Permission::SecurityOpt, format!("security_opt {shown}")));
    }
    let devices = isolation.devices.iter().map(|d| format!("device {}", d.source));
    let rules = isolation.device_cgroup_rules.iter().map(|r| format!("device_cgroup_rules {r}"));
    let requests = isolation.device_requests.iter().map(|r| match r.capabilities.is_empty() {
        true => format!("devices {}", r.ids.join(", ")),
        false => format!("devices for {}", r.capabilities.join(", ")),
    });
    asks.extend(devices.chain(rules).chain(requests).map(|asked| (Permission::Devices, asked)));
    for (namespace, permission, key) in [
        (isolation.pid, Permission::HostPid, "pid: host"),
        (isolation.ipc, Permission::HostIpc, "ipc: host"),
        (isolation.uts, Permission::HostUts, "uts: host"),
        (isolation.userns, Permission::HostUserns, "userns_mode: host"),
        (isolation.cgroup, Permission::HostCgroup, "cgroup: host"),
    ] {
        if namespace == Namespace::Host {
            asks.push((permission, key.to_owned()));
        }
    }
}

/// Whether a security option may weaken isolation. Custom profiles are not parsed, so they are assumed to.
fn may_weaken(option: &str) -> bool {
    let (key, value) = option.split_once(['=', ':']).unwrap_or((option, ""));
    match key {
        "no-new-privileges" => false,
        "seccomp" => value != "builtin",
        "apparmor" => value != "docker-default",
        "label" => !value.starts_with("level:"),
        _ => true,
    }
}

/// Whether the path is that of an engine's socket.
fn is_a_socket(path: &str, sockets: &[&str]) -> bool {
    let path = plain(path);
    ENGINE_SOCKETS.iter().chain(sockets).any(|socket| *socket == path)
}

/// Whether a socket of an engine is at the path or below it.
fn reaches_a_socket(path: &str, sockets: &[&str]) -> bool {
    let path = plain(path);
    ENGINE_SOCKETS.iter().chain(sockets).any(|socket| {
        let rest = socket.strip_prefix(path.trim_end_matches('/'));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    })
}

/// An absolute path without `.`, `..` and doubled slashes.
fn plain(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/').filter(|part| !part.is_empty() && *part != ".") {
        if part == ".." {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    format!("/{}", parts.join("/"))
}

fn abilities(container: &ContainerSpec, volumes: &Volumes) -> Vec<Ability> {
    let mut abilities = Vec::new();
    if has_later_keys(container) {
        abilities.push(Ability::ContainerKeys);
    }
    if has_latest_keys(container, volumes) {
        abilities.push(Ability::LaterContainerKeys);
    }
    let is_seeded = |mount: &Mount| mount.volume().and_then(|name| volumes.get(name)).is_some_and(|v| v.seed.is_some());
    let has_placeholder = container.hostname.as_deref().is_some_and(crate::template::has_placeholder);
    if has_placeholder || container.uploads().next().is_some() || container.mounts.iter().any(is_seeded) {
        abilities.push(Ability::Artifacts);
    }
    if !container.sealed.is_empty() {
        abilities.push(Ability::SealedValues);
    }
    if container.mac_address.is_some() {
        abilities.push(Ability::MacAddress);
    }
    if container.mounts.iter().any(|mount| matches!(mount.source, MountSource::Image { .. })) {
        abilities.push(Ability::ImageMounts);
    }
    if container.mounted_builds().next().is_some() {
        abilities.push(Ability::MountedBuilds);
    }
    if container.mounts.iter().any(|m| matches!(&m.source, MountSource::Volume { subpath: Some(_), .. })) {
        abilities.push(Ability::VolumeSubpath);
    }
    if !container.annotations.is_empty() {
        abilities.push(Ability::Annotations);
    }
    abilities
}

/// Whether the container or its volumes use a field added in State version 10.
fn has_latest_keys(c: &ContainerSpec, volumes: &Volumes) -> bool {
    let in_mount = |mount: &Mount| match &mount.source {
        MountSource::Volume { name, .. } => {
            volumes.get(name).is_some_and(|v| v.driver.is_some() || !v.driver_opts.is_empty())
        }
        MountSource::Image { .. } => true,
        MountSource::Anonymous | MountSource::Bind { .. } | MountSource::Tmpfs { .. } | MountSource::Upload(_) => false,
    };
    c.hooks != Hooks::default()
        || c.mac_address.is_some()
        || c.isolation.borrows_network()
        || !c.isolation.device_requests.is_empty()
        || c.mounts.iter().any(in_mount)
}

/// Whether the container uses a field added after the first version.
fn has_later_keys(c: &ContainerSpec) -> bool {
    let in_mount = |mount: &Mount| match &mount.source {
        MountSource::Volume { nocopy, subpath, .. } => *nocopy || subpath.is_some(),
        MountSource::Bind { propagation, .. } => propagation.is_some(),
        MountSource::Anonymous | MountSource::Image { .. } | MountSource::Tmpfs { .. } | MountSource::Upload(_) => {
            false
        }
    };
    let plain = ContainerSpec::default();
    c.platform.is_some()
        || c.tty
        || c.stdin_open
        || !c.tmpfs.is_empty()
        || c.kernel != plain.kernel
        || c.isolation != plain.isolation
        || c.naming != plain.naming
        || c.logging != plain.logging
        || !c.annotations.is_empty()
        || c.mounts.iter().any(in_mount)
}

// === impl Ability ===

impl Ability {
    /// The feature that a node announces when it has this ability.
    pub fn feature(self) -> &'static str {
        match self {
            Ability::ContainerKeys => "container-keys",
            Ability::LaterContainerKeys => "container-keys-10",
            Ability::Artifacts => "artifacts",
            Ability::SealedValues => "sealed-values",
            Ability::MountedBuilds => "mounted-builds",
            Ability::VolumeSubpath => "volume-subpath",
            Ability::Annotations => "annotations",
            Ability::MacAddress => "mac-address",
            Ability::ImageMounts => "image-mounts",
        }
    }
}

impl fmt::Display for Lack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let said = |asked: &[(Permission, String)]| {
            let what = Vec::from_iter(asked.iter().map(|(_, what)| what.as_str())).join(" and ");
            (what, words(&asked.iter().map(|(permission, _)| *permission).collect()))
        };
        match self {
            Lack::Permission(asked) => {
                let (what, words) = said(asked);
                write!(f, "the service requires {what}, which the node does not allow; ")?;
                write!(f, "start the node's agent, or `ctl dev`, with {}", command!("--allow {}", words))
            }
            Lack::Grant(asked) => {
                let (what, words) = said(asked);
                write!(
                    f,
                    "the service requires {what}. The project has no permission for that; an admin can apply the \
                     project with {}",
                    command!("--allow {}", words)
                )
            }
            Lack::Denied(asked) => {
                let (what, words) = said(asked);
                write!(
                    f,
                    "the service requires {what}. The node's agent forbids that with {}",
                    command!("--deny {}", words)
                )
            }
            Lack::Ability(Ability::ContainerKeys | Ability::LaterContainerKeys | Ability::Artifacts) => {
                write!(
                    f,
                    "the node's agent is too old and would ignore some of the container's settings; upgrade \
                     the agent"
                )
            }
            Lack::Ability(Ability::SealedValues) => {
                write!(f, "the node's agent is too old for sealed variables; upgrade the agent")
            }
            Lack::Ability(Ability::MountedBuilds) => {
                write!(f, "the node's agent is too old to mount an image that the project builds; upgrade the agent")
            }
            Lack::Ability(Ability::VolumeSubpath) => {
                write!(
                    f,
                    "the node's Docker Engine is too old to mount part of a volume (`subpath`); upgrade to \
                     Docker Engine 26.0 or later"
                )
            }
            Lack::Ability(Ability::MacAddress) => {
                write!(
                    f,
                    "the node's Docker Engine is too old to set a container's `mac_address`; upgrade to \
                     Docker Engine 25.0 or later"
                )
            }
            Lack::Ability(Ability::ImageMounts) => {
                write!(
                    f,
                    "the node's Docker Engine is too old to mount an image (`type: image`); upgrade to Docker \
                     Engine 28.0 or later"
                )
            }
            Lack::Ability(Ability::Annotations) => {
                write!(
                    f,
                    "the node's Docker Engine is too old to support `annotations`; upgrade to Docker Engine \
                     24.0 or later"
                )
            }
        }
    }
}

#[cfg(test)]
mod tests;
