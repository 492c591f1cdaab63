//! What the tests of the network share: services for manifests, and a host outside the cluster.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use tests_blackbox::docker::dev::service;
use tests_blackbox::docker::host::{Host, RunningTask};
use tests_blackbox::docker::netns::Netns;
use tests_blackbox::docker::wire::lookup;

/// Where the tests' servers listen in containers.
pub const PORT: u16 = 7000;
/// The two ends of the link between a host and the outside.
pub const HOST: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);
pub const OUTSIDE: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 9);
pub const HOST_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);
pub const OUTSIDE_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 9);
pub const DOCKER_RESOLVER: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11));

/// A service that runs a script; `keys` are further keys, separated by ` | `.
pub fn running(name: &str, script: &str, keys: &str) -> String {
    service(name, script, &keys.split(" | ").map(|key| format!("    {key}\n")).collect::<String>())
}

/// A service that does nothing, and ends at once when it is told to.
pub fn idle(name: &str, keys: &str) -> String {
    running(name, "trap exit TERM; sleep 9000 & wait", keys)
}

/// A container with a server of the test's at `PORT`, which says the container's name.
#[track_caller]
pub fn serving(host: &Host, container: &str) -> RunningTask {
    let task = host.task(container);
    task.net.serve(container, (Ipv4Addr::UNSPECIFIED, PORT));
    task
}

/// Another machine that uses the host as its router, with a server at `PORT`.
pub fn outside(host: &Host) -> Netns {
    let outside = Netns::empty();
    let address =
        |v4, v6| format!("ip link set out up; ip addr add {v4}/24 dev out; ip addr add {v6}/64 dev out nodad");
    host.net.sh(&format!(
        "ip link add out type veth peer name out netns {}; {}",
        outside.path(),
        address(HOST, HOST_V6)
    ));
    outside.sh(&format!("{}; ip route add default via {HOST}", address(OUTSIDE, OUTSIDE_V6)));
    outside.serve("outside", (OUTSIDE, PORT));
    outside
}

/// What a container finds under a name, asking as nginx and HAProxy are told to.
pub fn resolve(task: &RunningTask, name: &str) -> Vec<IpAddr> {
    task.net.enter(|| lookup(DOCKER_RESOLVER, name).addresses)
}
