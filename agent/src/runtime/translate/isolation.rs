//! Translates isolation settings (privileges, capabilities, devices, namespaces) to Docker's `HostConfig`.
//!
//! Pure; `create_body` has already checked permissions. Unset options keep Docker's defaults, except that `NET_RAW` is
//! dropped and `no-new-privileges` is set unless the manifest says otherwise.

use bollard::models::{DeviceMapping, DeviceRequest, HostConfig, HostConfigCgroupnsModeEnum};
use proto::needs::NET_RAW;
use proto::spec::{Isolation, Namespace};
use std::collections::BTreeSet;

use super::kernel::{some, some_map};

/// Not an API option: the Docker CLI turns it into empty `MaskedPaths` and `ReadonlyPaths`, and so do we.
const UNMASKED: &str = "systempaths=unconfined";

/// Keeps setuid binaries from gaining privileges.
const NO_NEW_PRIVILEGES: &str = "no-new-privileges";

pub fn fill(isolation: &Isolation, host: &mut HostConfig) {
    host.privileged = Some(isolation.privileged);
    host.cap_add = some(isolation.cap_add.iter().cloned());
    let raw = (!keeps_raw_packets(isolation)).then(|| NET_RAW.to_owned());
    host.cap_drop = some(isolation.cap_drop.iter().cloned().chain(raw));
    let kept = isolation.security_opt.iter().filter(|o| *o != UNMASKED).cloned();
    let stays = (!may_gain_privileges(isolation)).then(|| NO_NEW_PRIVILEGES.to_owned());
    host.security_opt = some(kept.chain(stays));
    if isolation.security_opt.iter().any(|o| o == UNMASKED) {
        host.masked_paths = Some(Vec::new());
        host.readonly_paths = Some(Vec::new());
    }
    host.devices = some(isolation.devices.iter().map(|d| DeviceMapping {
        path_on_host: Some(d.source.clone()),
        path_in_container: Some(d.target.clone()),
        cgroup_permissions: Some(d.permissions.clone()),
    }));
    host.device_requests = some(isolation.device_requests.iter().map(|r| DeviceRequest {
        driver: r.driver.clone(),
        count: Some(r.count),
        device_ids: some(r.ids.iter().cloned()),
        // Docker takes an OR of AND lists; we send a single AND list.
        capabilities: (!r.capabilities.is_empty()).then(|| vec![r.capabilities.clone()]),
        options: some_map(&r.options),
    }));
    host.device_cgroup_rules = some(isolation.device_cgroup_rules.iter().cloned());
    host.group_add = some(isolation.group_add.iter().cloned());
    host.pid_mode = mode(isolation.pid);
    host.ipc_mode = mode(isolation.ipc);
    host.uts_mode = mode(isolation.uts);
    host.userns_mode = mode(isolation.userns);
    host.cgroupns_mode = match isolation.cgroup {
        Namespace::Host => Some(HostConfigCgroupnsModeEnum::HOST),
        Namespace::Private => Some(HostConfigCgroupnsModeEnum::PRIVATE),
        Namespace::Default | Namespace::Shareable | Namespace::Absent => None,
    };
    host.cgroup_parent.clone_from(&isolation.cgroup_parent);
    host.runtime.clone_from(&isolation.runtime);
}

/// Whether to skip our default of dropping `NET_RAW`. Docker grants it, but it lets a container spoof its neighbours on
/// the bridge, and `ping` works without it.
fn keeps_raw_packets(isolation: &Isolation) -> bool {
    let named = |list: &BTreeSet<String>| list.iter().any(|c| c == NET_RAW || c == "ALL");
    isolation.privileged || named(&isolation.cap_add) || named(&isolation.cap_drop)
}

/// Whether to skip our default of `no-new-privileges`: the manifest sets it itself, or the container is privileged.
fn may_gain_privileges(isolation: &Isolation) -> bool {
    isolation.privileged || isolation.security_opt.iter().any(|option| option.starts_with(NO_NEW_PRIVILEGES))
}

fn mode(namespace: Namespace) -> Option<String> {
    let word = match namespace {
        Namespace::Default => return None,
        Namespace::Private => "private",
        Namespace::Shareable => "shareable",
        Namespace::Absent => "none",
        Namespace::Host => "host",
    };
    Some(word.to_owned())
}
