//! The end of a container breaks no connection to its successor.
//!
//! Docker then lists the container's conntrack entries, and deletes them by their addresses and ports. If entries of closed
//! connections to the service address are among them, it hits the clients that have reused those ports in the meantime.

use std::collections::VecDeque;

use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::netns::echo;
use tests_blackbox::docker::until_true;

use crate::network::setup::{PORT, idle, serving};

#[test]
fn connections_from_reused_ports_outlive_the_earlier_container() {
    let host = Host::alone(EngineKind::Classic);
    let manifest = |release: u64| {
        let keys = format!("environment: {{R: {release}}} | deploy: {{update_config: {{monitor: 1s}}}}");
        project("p", &[idle("client", ""), idle("web", &keys).replace("period: 1s", "period: 100s")])
    };
    host.apply(&manifest(1));
    let (client, old, vip) = (host.task("p-client-1"), serving(&host, "p-web-1"), host.service_address("p/web"));
    client.net.sh("sysctl -qw net.ipv4.tcp_max_tw_buckets=0 net.ipv4.ip_local_port_range='40000 47999'");
    // With one task to choose from, conntrack would pick a connection up again, and hide that it had lost it.
    host.net.sh("sysctl -qw net.netfilter.nf_conntrack_tcp_loose=0");
    let connect = || client.net.connect((vip, PORT)).expect("connects");
    let holds_the_old_one = connect();
    (0..3000).for_each(|_| drop(connect()));

    host.apply(&manifest(2));
    until_true("the next one has the name", || host.task("p-web-1").container != old.container);
    host.task("p-web-1").net.serve("next", ([0; 4], PORT));
    until_true("it gets all connections", || (0..20).all(|_| connect().1.server == "next"));
    // The shortest drain.
    std::thread::sleep(std::time::Duration::from_secs(2));
    drop(holds_the_old_one);
    let mut open = VecDeque::new();
    std::thread::scope(|scope| {
        let removal =
            scope.spawn(|| until_true("it is gone", || host.engine.attempt(&["inspect", &old.container]).is_err()));
        while !removal.is_finished() {
            open.push_back(connect().0);
            if open.len() > 300 {
                echo(&open.pop_front().expect("many"), 1).expect("a connection to the next one works");
            }
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
    });
    open.iter().for_each(|stream| echo(stream, 1).expect("a connection to the next one works"));
}
