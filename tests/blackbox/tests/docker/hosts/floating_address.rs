//! The manual's configuration for keepalived moves an address away from a host that drains, and from one that is lost.

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::daemon::Daemon;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{eventually, web};
use tests_blackbox::docker::wire::{get, request};

const FLOATING: [u8; 4] = [10, 88, 0, 100];
const CONFIGURATION: &str = include_str!("../../../../../packaging/keepalived/keepalived.conf");

fn keepalived(host: &Host) -> Daemon {
    host.write("keepalived.conf", &CONFIGURATION.replace("eth0", "wire").replace("192.0.2.100", "10.88.0.100"));
    let dir = host.engine.beside();
    let line =
        format!("/usr/sbin/keepalived -nlPG -f {0}/keepalived.conf -p {0}/main.pid -r {0}/vrrp.pid", dir.display());
    Daemon::start(&host.net, dir, "keepalived.log", &line)
}

#[test]
fn the_address_follows_the_health_url() {
    let cluster = Cluster::for_failover(2, Engines::Mixed).started();
    let first = &cluster.hosts[0];
    first.apply(&project("p", &[web("web", 8000, 2)]));
    first.ok("ctl gateway settings health-port=7480");
    let health = |at| cluster.switch.enter(|| request((Cluster::address(at), 7480), "GET", "/", "")).ok();
    eventually("both are healthy", || (0..2).all(|at| health(at) == Some((200, "ok\n".to_owned()))));
    let _daemons = Vec::from_iter(cluster.hosts.iter().map(keepalived));
    let holds = |at: usize| cluster.hosts[at].net.sh("ip address").contains("10.88.0.100");
    let is_served_by = |at: usize| holds(at) && cluster.switch.enter(|| get((FLOATING, 8000), "/").is_ok());
    eventually("one has the address", || holds(0) != holds(1));

    for (at, name) in [(1, "pi-2"), (0, "pi")] {
        first.ok(&format!("ctl node drain {name}"));
        eventually("the other has it", || is_served_by(1 - at) && !holds(at));
        assert_eq!(health(at), Some((503, "draining\n".to_owned())));
        first.ok(&format!("ctl node activate {name}"));
    }
    cluster.disconnect(1);
    eventually("the first has it", || is_served_by(0));
    first.ok("ctl gateway settings health-port=off");
    eventually("the port is closed", || health(0).is_none());
}
