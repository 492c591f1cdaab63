//! The settings that every node accepts, but that only an admin may introduce into a project without a grant.

use std::collections::BTreeSet;

use super::permission::{Grants, Permission};
use crate::id::ServiceName;
use crate::spec::{ContainerSpec, ProjectSpec};

/// Log drivers that write only to the container's own log or to the host's, unless they are given an address.
const LOCAL_LOG_DRIVERS: [&str; 5] = ["none", "local", "json-file", "journald", "syslog"];

/// The grants that a deployer needs for the container, each with its setting.
pub fn asks_of_deployer(container: &ContainerSpec) -> Vec<(Permission, String)> {
    let (logging, isolation) = (&container.logging, &container.isolation);
    // The engine makes these connections, from the host's own network.
    let addresses = logging.options.iter().filter(|(key, _)| is_log_address(key)).map(|(_, to)| without_password(to));
    let driver = logging.driver.as_deref().filter(|driver| !LOCAL_LOG_DRIVERS.contains(driver));
    let remote = match Vec::from_iter(addresses)[..] {
        [] => driver.map(|driver| format!("the logging driver {driver}")),
        ref addresses => Some(format!("logging to {}", addresses.join(", "))),
    };
    let runtime = isolation.runtime.as_ref().filter(|runtime| *runtime != "runc");
    let asks = [
        (Permission::RemoteLogging, remote),
        (Permission::Runtime, runtime.map(|runtime| format!("runtime {runtime}"))),
        (Permission::CgroupParent, isolation.cgroup_parent.as_ref().map(|parent| format!("cgroup_parent {parent}"))),
    ];
    asks.into_iter().filter_map(|(permission, asked)| Some((permission, asked?))).collect()
}

/// What `wanted` asks for that is neither granted nor in the project's `present` release already.
pub fn missing_grants<'a>(
    wanted: &'a ProjectSpec,
    present: Option<&ProjectSpec>,
    granted: &Grants,
) -> Vec<(&'a ServiceName, Permission, String)> {
    let services = present.iter().flat_map(|spec| spec.services.values());
    let had: BTreeSet<_> = services.flat_map(|service| asks_of_deployer(&service.container)).collect();
    let mut missing = Vec::new();
    for (name, service) in &wanted.services {
        let asks = asks_of_deployer(&service.container).into_iter();
        let new = asks.filter(|ask| !granted.contains(&ask.0) && !had.contains(ask));
        missing.extend(new.map(|(permission, what)| (name, permission, what)));
    }
    missing
}

pub fn is_log_address(option: &str) -> bool {
    ["address", "url", "endpoint"].iter().any(|ending| option.ends_with(ending))
}

/// An address without the `SCHEME://USER:PASSWORD@` that it may begin with.
pub fn without_password(address: &str) -> &str {
    let start = address.find("://").map_or(0, |at| at + 3);
    let authority = address[start..].split(['/', '?', '#']).next().unwrap_or_default();
    authority.rfind('@').map_or(address, |at| &address[start + at + 1..])
}
