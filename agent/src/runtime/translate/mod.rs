//! Converts our specs to Docker API requests, and Docker's responses to our types.
//!
//! Pure: no Docker calls, files or clock. Called by `docker`.

pub mod abilities;
pub mod compose;
pub mod image;
pub mod inventory;
mod isolation;
mod kernel;
mod mounts;
pub mod neighbours;
pub mod seen;
pub mod timestamp;

pub use mounts::{
    MUST_EXIST_OPTION, WantedVolume, made_otherwise, must_exist, only_if_it_exists, slot_volume_body, volume_body,
    wanted_volumes,
};

use super::{CreateRequest, Identity, RuntimeError};
use bollard::models::{
    ContainerCreateBody, EndpointIpamConfig, EndpointSettings, ExecConfig, HealthConfig, HostConfig,
    HostConfigLogConfig, Ipam, IpamConfig, NetworkCreateRequest, NetworkingConfig, PortBinding, PortMap, RestartPolicy,
    RestartPolicyNameEnum,
};
use proto::assignment::{Assignment, NodeNetwork};
use proto::id::ProjectName;
use proto::image_name::repository;
use proto::spec::{ContainerSpec, Hook, HostEntry, Logging, Namespace};
use proto::template::TemplateValues;
use proto::{command, label};
use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;

/// Label of the one container that a task has today.
pub const MAIN_CONTAINER: &str = "main";
pub const RESOLV_CONF: &str = "/etc/resolv.conf";
/// Longest host name; the kernel takes 64, the engine checks for 63.
const HOSTNAME_MAX: usize = 63;

/// Facts about Docker and the image that `create_body` needs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Facts {
    /// Docker's CPU count, or 0 if unknown. CPU limits are clamped to it, because Docker rejects higher ones.
    pub cpus: u64,
    /// Needed only for `command: []`: Docker falls back to the image's command unless an entrypoint is given.
    pub image_entrypoint: Option<Vec<String>>,
    /// The node's capabilities and allowed privileges.
    pub features: BTreeSet<String>,
    /// Path of Docker's socket. Mounting it needs a permission.
    pub engine_socket: String,
    /// Docker's default log settings have no size limit.
    pub logs_without_end: bool,
}

/// Log rotation if neither the manifest nor Docker sets any: keeps ample history without filling the disk.
pub const LOG_FILES: [(&str, &str); 2] = [("max-size", "50m"), ("max-file", "3")];

/// Whether `Facts::image_entrypoint` is needed for this container.
pub fn needs_image_entrypoint(spec: &ContainerSpec) -> bool {
    spec.entrypoint.is_none() && spec.command.as_ref().is_some_and(Vec::is_empty)
}

/// The image to run: the id or digest pinned by the release, or else the name from the manifest.
pub fn image_reference(spec: &ContainerSpec) -> Cow<'_, str> {
    match (spec.image_id.as_str(), spec.image_digest.as_str()) {
        ("", "") => Cow::Borrowed(&spec.image),
        ("", digest) => Cow::Owned(format!("{}@{digest}", repository(&spec.image))),
        (id, _) => Cow::Borrowed(id),
    }
}

/// The references under which an engine may have the image, best first.
pub fn image_references(project: &ProjectName, spec: &ContainerSpec) -> Vec<String> {
    let pinned = image_reference(spec).into_owned();
    match (spec.image_id.is_empty(), spec.image_digest.is_empty()) {
        (false, _) => vec![proto::artifact::local_name(project, &spec.image_id), pinned],
        // The containerd store finds an image whose tag has moved only by its id, which is its digest.
        (true, false) => vec![pinned, spec.image_digest.clone()],
        (true, true) => vec![pinned],
    }
}

/// The body of Docker's create request. Grants only the host access that the node allows, and leaves restarts to us.
///
/// # Errors
/// `Lacking` if the node lacks a permission or feature; `Precondition` if the request lacks a mounted volume or file.
pub fn create_body(request: &CreateRequest, facts: &Facts) -> Result<ContainerCreateBody, RuntimeError> {
    let assignment = &request.assignment;
    let spec = &*assignment.container;
    if let Some(lack) =
        proto::needs::lack(spec, &assignment.volumes, &facts.features, &assignment.granted, &[&facts.engine_socket])
    {
        return Err(RuntimeError::Lacking { lack });
    }
    let values = template_values(request);
    let entrypoint = match needs_image_entrypoint(spec) {
        // To Docker, `[""]` means no entrypoint and no fallback to the image's command.
        true => Some(facts.image_entrypoint.clone().unwrap_or_else(|| vec![String::new()])),
        false => spec.entrypoint.clone(),
    };
    Ok(ContainerCreateBody {
        image: Some(image_reference(spec).into_owned()),
        entrypoint,
        cmd: spec.command.clone(),
        env: Some(environment(spec, &values)),
        labels: Some(labels(request)),
        hostname: match spec.isolation.borrows_network() {
            true => spec.hostname.clone(),
            false => Some(hostname(assignment)),
        }
        .filter(|_| spec.isolation.uts != Namespace::Host)
        .map(|name| values.expand(&name).into_owned()),
        domainname: spec.naming.domain.clone(),
        tty: spec.tty.then_some(true),
        open_stdin: spec.stdin_open.then_some(true),
        stdin_once: spec.labels.contains_key(label::AWAITS_ATTACH).then_some(true),
        user: spec.user.clone(),
        working_dir: spec.working_dir.clone(),
        stop_signal: match &assignment.sync {
            // PostgreSQL's fast shutdown. A failover waits for it.
            Some(duty) if duty.role.is_follower() => Some("SIGINT".to_owned()),
            _ => spec.stop_signal.clone(),
        },
        stop_timeout: Some(spec.stop_grace_ms.div_ceil(1000) as i64),
        exposed_ports: spec.isolation.network_of.is_none().then(|| exposed_ports(assignment)),
        healthcheck: Some(HealthConfig { test: Some(vec!["NONE".to_owned()]), ..HealthConfig::default() }),
        host_config: Some(host_config(request, facts)?),
        networking_config: spec.isolation.is_on_bridge().then(|| networking(request)),
        ..ContainerCreateBody::default()
    })
}

/// The body of Docker's exec create request.
pub fn command(argv: &[String]) -> ExecConfig {
    ExecConfig {
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        cmd: Some(argv.to_vec()),
        ..ExecConfig::default()
    }
}

/// The exec create request for a lifecycle hook.
pub fn hook(hook: &Hook) -> ExecConfig {
    ExecConfig {
        user: hook.user.clone(),
        working_dir: hook.working_dir.clone(),
        env: kernel::some(hook.environment.iter().map(|(k, v)| format!("{k}={v}"))),
        privileged: hook.privileged.then_some(true),
        ..command(&hook.command)
    }
}

/// The `Env` list. An entry without `=` unsets a variable that the image defines.
fn environment(spec: &ContainerSpec, values: &TemplateValues) -> Vec<String> {
    let set = spec.environment.iter().map(|(name, value)| format!("{name}={}", values.expand(value)));
    set.chain(spec.unset_environment.iter().cloned()).collect()
}

fn template_values(request: &CreateRequest) -> TemplateValues {
    let Assignment { service, task, slot, node_name, .. } = &request.assignment;
    TemplateValues {
        node_id: request.identity.node.to_string(),
        node_name: node_name.clone(),
        service: format!("{}_{}", service.project, service.service),
        task_id: task.to_string(),
        slot: slot.0,
    }
}

/// The job or service of which a task is a single run.
pub(crate) fn run_of(task: &Assignment) -> Option<&String> {
    [label::RUN_OF, label::JOB].into_iter().find_map(|key| task.container.labels.get(key))
}

fn labels(request: &CreateRequest) -> HashMap<String, String> {
    let a = &request.assignment;
    let ours = [
        (label::LABELS, label::VERSION.to_owned()),
        (label::CLUSTER, request.identity.cluster.to_string()),
        (label::EPOCH, request.identity.epoch.0.to_string()),
        (label::NODE, request.identity.node.to_string()),
        (label::PROJECT, a.service.project.to_string()),
        (label::SERVICE, a.service.service.to_string()),
        (label::SLOT, a.slot.to_string()),
        (label::TASK, a.task.to_string()),
        (label::GENERATION, a.generation.to_string()),
        (label::CONTAINER, MAIN_CONTAINER.to_owned()),
        (label::SPEC_HASH, a.spec_hash.clone()),
    ];
    let theirs = a.container.labels.iter().filter(|(k, _)| !k.starts_with("wherry."));
    let theirs = theirs.map(|(k, v)| (k.clone(), v.clone()));
    let image = Some((label::IMAGE, request.image_id.clone())).filter(|(_, id)| !id.is_empty());
    let address = a.own_address().map(|address| (label::ADDRESS, address.to_string()));
    let for_tools = compose::grouping_labels(&a.service).map(|(k, v)| (k.to_owned(), v));
    let run_of = run_of(a).map(|name| (label::RUN_OF, name.clone()));
    let sealed = a.container.labels.get(label::SEALED).map(|names| (label::SEALED, names.clone()));
    let ours = ours.into_iter().chain(image).chain(address).chain(run_of).chain(sealed).map(|(k, v)| (k.to_owned(), v));
    // Later entries win.
    for_tools.into_iter().chain(theirs).chain(ours).collect()
}

/// The manifest's `hostname`, or else `SERVICE-SLOT` with the service name truncated to fit.
fn hostname(assignment: &Assignment) -> String {
    if let Some(name) = &assignment.container.hostname {
        return name.clone();
    }
    let slot = format!("-{}", assignment.slot);
    let service = assignment.service.service.as_str().replace('.', "-");
    let service: String = service.chars().take(HOSTNAME_MAX - slot.len()).collect();
    format!("{}{slot}", service.trim_end_matches(['-', '_']))
}

fn exposed_ports(assignment: &Assignment) -> Vec<String> {
    let expose = assignment.expose.iter().map(|p| format!("{}/{}", p.port, p.protocol.as_str()));
    let bound = assignment.host_ports.iter().map(|p| format!("{}/{}", p.target, p.protocol.as_str()));
    expose.chain(bound).collect::<BTreeSet<_>>().into_iter().collect()
}

fn host_config(request: &CreateRequest, facts: &Facts) -> Result<HostConfig, RuntimeError> {
    let spec = &*request.assignment.container;
    let (binds, mounts) = mounts::all(request)?;
    let mut host = HostConfig {
        binds: (!binds.is_empty()).then_some(binds),
        mounts: Some(mounts),
        network_mode: Some(network_mode(request)?),
        // Until the agent has redirected 127.0.0.11 in the new container, Docker's resolver there asks the node's.
        dns: spec.isolation.is_on_bridge().then(|| vec![request.network.gateway.to_string()]),
        port_bindings: Some(port_bindings(&request.assignment)),
        restart_policy: Some(RestartPolicy { name: Some(RestartPolicyNameEnum::NO), maximum_retry_count: None }),
        auto_remove: Some(false),
        init: (spec.init || spec.no_init).then_some(spec.init),
        readonly_rootfs: Some(spec.read_only),
        nano_cpus: spec.limits.cpu_millis.map(|millis| nano_cpus(millis, facts.cpus)),
        memory: spec.limits.memory_bytes.map(clamped),
        pids_limit: spec.limits.pids,
        tmpfs: kernel::some_map(&spec.tmpfs),
        extra_hosts: kernel::some(spec.naming.hosts.iter().map(|h| host_line(h, request))),
        log_config: log_config(&spec.logging, facts),
        annotations: kernel::some_map(&spec.annotations),
        ..HostConfig::default()
    };
    kernel::fill(&spec.kernel, &mut host);
    isolation::fill(&spec.isolation, &mut host);
    Ok(host)
}

fn network_mode(request: &CreateRequest) -> Result<String, RuntimeError> {
    let isolation = &request.assignment.container.isolation;
    match (&isolation.network_of, &request.network_container) {
        (Some(_), Some(container)) => Ok(format!("container:{container}")),
        (Some(owner), None) => Err(RuntimeError::Precondition {
            cause: format!(
                "this service uses the network of `{owner}`, which is not running on this node; see `{}`",
                command!("ctl why {}/{}", request.assignment.service.project, owner)
            ),
        }),
        (None, _) if isolation.no_network => Ok("none".to_owned()),
        (None, _) if isolation.host_network => Ok("host".to_owned()),
        (None, _) => Ok(request.identity.network_name()),
    }
}

/// An `ExtraHosts` entry. Resolves `host-gateway` to our bridge's gateway; Docker would use its default bridge, which
/// our containers are not on.
fn host_line(entry: &HostEntry, request: &CreateRequest) -> String {
    format!("{}:{}", entry.name, entry.address.unwrap_or(IpAddr::V4(request.network.gateway)))
}

fn log_config(logging: &Logging, facts: &Facts) -> Option<HostConfigLogConfig> {
    if *logging == Logging::default() && facts.logs_without_end {
        let config = LOG_FILES.map(|(option, value)| (option.to_owned(), value.to_owned())).into();
        return Some(HostConfigLogConfig { typ: Some("json-file".to_owned()), config: Some(config) });
    }
    (*logging != Logging::default()).then(|| HostConfigLogConfig {
        // Empty: the engine's own default driver.
        typ: Some(logging.driver.clone().unwrap_or_default()),
        config: kernel::some_map(&logging.options),
    })
}

fn clamped(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

/// Converts millicores, clamped to what Docker accepts: from 0.01 CPU to the host's CPU count.
fn nano_cpus(millis: u64, cpus: u64) -> i64 {
    let most = if cpus == 0 { u64::MAX } else { cpus.saturating_mul(1000) };
    clamped(millis.max(10).min(most).saturating_mul(1_000_000))
}

fn port_bindings(assignment: &Assignment) -> PortMap {
    let mut map = PortMap::new();
    for port in &assignment.host_ports {
        let host_ip = port.host_ip.map(|ip| ip.to_string());
        let host_port = match (port.published, port.among) {
            (0, Some(among)) => format!("{}-{}", among.first, among.last),
            (0, None) => String::new(),
            (published, _) => published.to_string(),
        };
        let host_port = Some(host_port);
        let key = format!("{}/{}", port.target, port.protocol.as_str());
        map.entry(key).or_default().get_or_insert_default().push(PortBinding { host_ip, host_port });
    }
    map
}

fn networking(request: &CreateRequest) -> NetworkingConfig {
    let addresses = &request.assignment.addresses;
    let v4 = addresses.iter().find(|a| a.is_ipv4()).map(IpAddr::to_string);
    let v6 = addresses.iter().find(|a| a.is_ipv6()).map(IpAddr::to_string);
    let ipam_config = (!addresses.is_empty()).then_some(EndpointIpamConfig {
        ipv4_address: v4,
        ipv6_address: v6,
        link_local_ips: None,
    });
    let mac_address = request.assignment.container.mac_address.clone();
    let endpoint = EndpointSettings { ipam_config, mac_address, ..EndpointSettings::default() };
    NetworkingConfig { endpoints_config: Some(HashMap::from([(request.identity.network_name(), endpoint)])) }
}

/// The engine's option that names a bridge's interface.
pub const BRIDGE_NAME_OPTION: &str = "com.docker.network.bridge.name";

/// The request that creates the node's network: a bridge with masquerading and inter-container traffic.
pub fn network_body(identity: &Identity, network: &NodeNetwork) -> NetworkCreateRequest {
    let options = [
        (BRIDGE_NAME_OPTION, identity.bridge_name()),
        ("com.docker.network.bridge.enable_ip_masquerade", "true".to_owned()),
        ("com.docker.network.bridge.enable_icc", "true".to_owned()),
    ];
    let labels = [
        (label::LABELS, label::VERSION.to_owned()),
        (label::CLUSTER, identity.cluster.to_string()),
        (label::NODE, identity.node.to_string()),
    ];
    let owned = |pairs: [(&str, String); 3]| pairs.into_iter().map(|(k, v)| (k.to_owned(), v)).collect();
    let config = IpamConfig {
        subnet: Some(format!("{}/{}", network.subnet, network.prefix)),
        gateway: Some(network.gateway.to_string()),
        ..IpamConfig::default()
    };
    NetworkCreateRequest {
        name: identity.network_name(),
        driver: Some("bridge".to_owned()),
        ipam: Some(Ipam { driver: Some("default".to_owned()), config: Some(vec![config]), options: None }),
        options: Some(owned(options)),
        labels: Some(owned(labels)),
        ..NetworkCreateRequest::default()
    }
}

#[cfg(test)]
mod tests;
