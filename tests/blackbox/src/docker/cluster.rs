//! Several hosts on a switch of their own, with addresses from 10.88.0.1 on. The first is the server.

use std::net::Ipv4Addr;

use super::engine_kind::Engines;
use super::host::Host;
use super::netns::Netns;
use super::private_engine::Options;
use super::until_true;

/// The switch's own address: the hosts' default gateway, and a client outside the cluster.
pub const SWITCH: Ipv4Addr = Ipv4Addr::new(10, 88, 0, 254);

#[derive(Debug)]
pub struct Cluster {
    pub hosts: Vec<Host>,
    /// Its port to the host at index N is `portN`.
    pub switch: Netns,
}

impl Cluster {
    /// Hosts on which nothing of Wherry runs yet.
    pub fn wired(count: usize, engines: Engines) -> Cluster {
        Cluster::wired_with(&Vec::from_iter((0..count).map(|at| engines.kind(at))))
    }

    /// The same with one host of each of these kinds.
    pub fn wired_with(kinds: &[impl Into<Options> + Clone + Sync]) -> Cluster {
        let switch = Netns::empty();
        switch.sh(&format!(
            "ip link add switch up address 02:00:00:00:00:fe type bridge; ip addr add {SWITCH}/24 dev switch"
        ));
        let hosts: Vec<Host> = std::thread::scope(|scope| {
            let starting: Vec<_> = kinds.iter().map(|kind| scope.spawn(|| Host::bare(kind.clone()))).collect();
            starting.into_iter().map(|host| host.join().expect("its engine starts")).collect()
        });
        // Else each `apply` waits for a registry's name to time out.
        switch.sh("echo 0 >/proc/sys/net/ipv4/icmp_ratemask
             nft 'table ip offline { chain c { type filter hook prerouting priority 0; udp dport 53 reject; }; }'");
        let mut cluster = Cluster { hosts: Vec::new(), switch };
        hosts.into_iter().for_each(|host| cluster.plug(host));
        cluster
    }

    /// Like `wired`, with the timeouts that users have, for tests whose subject is the loss of a host.
    pub fn for_failover(count: usize, engines: Engines) -> Cluster {
        let mut cluster = Cluster::wired(count, engines);
        cluster.hosts.iter_mut().for_each(Host::use_real_timeouts);
        cluster
    }

    /// Connects one more host to the switch.
    pub fn plug(&mut self, host: Host) {
        let (at, address) = (self.hosts.len(), Cluster::address(self.hosts.len()));
        self.switch
            .sh(&format!("ip link add port{at} up master switch type veth peer name wire netns {}", host.net.path()));
        host.net
            .sh(&format!("ip link set wire up; ip addr add {address}/24 dev wire; ip route add default via {SWITCH}"));
        self.hosts.push(host);
    }

    /// All ask for the name `pi`, and so are `pi`, `pi-2`, `pi-3`. Returns when each has its tunnels.
    pub fn of(count: usize, engines: Engines) -> Cluster {
        Cluster::wired(count, engines).started()
    }

    /// Starts all hosts of a cluster that is only wired.
    pub fn started(self) -> Cluster {
        let (count, cluster) = (self.hosts.len(), self);
        for at in 0..count {
            cluster.start(at);
            until_true("the node is ready", || {
                cluster.hosts[0]
                    .get("nodes")
                    .iter()
                    .filter(|node| node["state"] == "ready" && node["engine_version"] != "")
                    .count()
                    > at
            });
        }
        until_true("all have their tunnels", || {
            cluster.hosts.iter().all(|host| host.net.sh("ip route").matches("onlink").count() == count - 1)
        });
        cluster
    }

    /// Starts the programs of a host that do not run.
    #[track_caller]
    pub fn start(&self, at: usize) {
        let (server, token) = (Cluster::address(0).to_string(), self.hosts[0].path("token"));
        if at == 0 {
            let line =
                self.hosts[0].cluster(&["init", "--listen", &server, "--uses", "9", "--name", "pi"]).expect(0).out;
            std::fs::write(&token, line.split(['=', ' ']).nth(1).expect("WHERRY_TOKEN=...")).expect("writable");
        } else {
            self.hosts[at].cluster(&["join", &server, "--token-file", &token, "--name", "pi"]).expect(0);
        }
    }

    /// Drops all packets from and to a host. Its link stays up, so nobody is told.
    #[track_caller]
    pub fn disconnect(&self, at: usize) {
        self.switch.sh(&format!("ip link set port{at} nomaster"));
    }

    #[track_caller]
    pub fn reconnect(&self, at: usize) {
        self.switch.sh(&format!("ip link set port{at} master switch"));
    }

    /// The state of a host's node, as the first host reports it.
    #[track_caller]
    pub fn node_state(&self, at: usize) -> String {
        let nodes = self.hosts[0].get("nodes");
        let node = nodes.iter().find(|node| node["name"] == Cluster::node_name(at)).expect("it has joined");
        node["state"].as_str().expect("a state").to_owned()
    }

    pub fn node_name(at: usize) -> String {
        if at == 0 { "pi".to_owned() } else { format!("pi-{}", at + 1) }
    }

    pub fn address(at: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 88, 0, u8::try_from(at + 1).expect("a few hosts"))
    }
}
