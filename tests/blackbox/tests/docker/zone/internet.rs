//! A DNS hierarchy on a cluster's switch: Knot has the root and `example.test`, and Unbound resolves from there.
//!
//! The hosts and the switch get Unbound in place of the machine's resolver. The switch has no route to anywhere else.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use hickory_proto::rr::RecordType;
use proto::dns_client::{Transport, nameservers};
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::daemon::Daemon;
use tests_blackbox::docker::dns::{addresses, exchange, query};
use tests_blackbox::docker::quorum::eventually;

use crate::gateway::pebble::{CURL, DIRECTORY, Pebble};

pub const KNOT: Ipv4Addr = Ipv4Addr::new(10, 88, 0, 250);
pub const UNBOUND: Ipv4Addr = Ipv4Addr::new(10, 88, 0, 253);

pub struct Internet {
    pub pebble: Pebble,
    pub dir: PathBuf,
    daemons: Vec<Daemon>,
}

impl Internet {
    pub fn start(cluster: &Cluster) -> Internet {
        let dir = cluster.hosts[0].engine.beside().join("dns");
        std::fs::create_dir_all(&dir).expect("writable");
        cluster.switch.sh(&format!("nft delete table ip offline; ip addr add {UNBOUND}/24 dev switch"));
        let resolvers = nameservers(&std::fs::read_to_string("/etc/resolv.conf").expect("the machine has a resolver"));
        let resolvers = Vec::from_iter(resolvers.iter().filter(|ip| ip.is_ipv4()).map(ToString::to_string)).join(", ");
        for net in cluster.hosts.iter().map(|host| &host.net).chain([&cluster.switch]) {
            net.sh(&format!(
                "echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet
                 ip route show default | grep -q . || ip route add default dev switch
                 nft 'table ip resolver {{
                   chain out {{ type nat hook output priority -110; ip daddr {{ {resolvers} }} meta l4proto {{ tcp, udp }} th dport 53 dnat to {UNBOUND}; }}
                   chain source {{ type nat hook postrouting priority 90; ip saddr 127.0.0.0/8 ip daddr {UNBOUND} masquerade; }}
                 }}'"
            ));
        }
        let mut internet =
            Internet { pebble: Pebble::with_resolver(cluster, &format!("{UNBOUND}:53")), dir, daemons: Vec::new() };
        let servers = format!("example.test. NS ns.example.test.\nns.example.test. A {KNOT}\n");
        let root = format!("@ NS ns.example.test.\n{servers}api.cloudflare.com. A {SWITCH}\n");
        internet.knot(cluster, KNOT, &[(".", &root), ("example.test", &servers)]);
        internet.write("hints", &format!(". 60 NS ns.example.test.\nns.example.test. 60 A {KNOT}\n"));
        let options = format!(
            "interface: {UNBOUND}\naccess-control: 0.0.0.0/0 allow\nroot-hints: hints\nlocal-zone: test. nodefault\n\
             module-config: iterator\ndo-ip6: no\nusername: \"\"\nchroot: \"\"\npidfile: \"\"\nuse-syslog: no\ndirectory: {}",
            internet.dir.display()
        );
        internet.write("unbound.conf", &format!("server:\n{options}\n"));
        internet.run(
            cluster,
            "unbound.log",
            &format!("/usr/sbin/unbound -d -c {}/unbound.conf", internet.dir.display()),
        );
        eventually("Unbound resolves (package unbound)", || {
            cluster.switch.enter(|| addresses(UNBOUND, "ns.example.test")).is_ok_and(|found| found == [KNOT])
        });
        internet
    }

    pub fn write(&self, file: &str, text: &str) {
        std::fs::write(self.dir.join(file), text).expect("writable");
    }

    pub fn run(&mut self, cluster: &Cluster, log: &str, line: &str) {
        self.daemons.push(Daemon::start(&cluster.switch, &self.dir, log, line));
    }

    /// Starts a Knot with these zones. Each gets a SOA record.
    pub fn knot(&mut self, cluster: &Cluster, address: Ipv4Addr, zones: &[(&str, &str)]) {
        let dir = self.dir.join(address.to_string());
        std::fs::create_dir_all(&dir).expect("writable");
        let mut config = format!(
            "server:\n  listen: {address}@53\n  rundir: {0}\n  udp-workers: 1\n  tcp-workers: 1\n  background-workers: 1\n\
             database:\n  storage: {0}\nacl:\n  - id: lab\n    address: 10.88.0.0/24\n    action: update\nzone:\n",
            dir.display()
        );
        for (number, (name, records)) in zones.iter().enumerate() {
            let file = dir.join(format!("{number}.zone"));
            let soa = "$TTL 5\n@ SOA ns.example.test. hostmaster.example.test. 1 3600 600 86400 1";
            std::fs::write(&file, format!("{soa}\n{records}")).expect("writable");
            config += &format!("  - domain: {name}\n    file: {}\n    acl: lab\n", file.display());
        }
        self.write(&format!("{address}.conf"), &config);
        cluster.switch.sh(&format!("ip addr add {address}/24 dev switch"));
        self.run(cluster, &format!("{address}.log"), &format!("/usr/sbin/knotd -c {address}.conf"));
        eventually("Knot answers (package knot)", || {
            zones.iter().all(|(name, _)| {
                let answer = cluster.switch.enter(|| exchange(address, &query(name, RecordType::SOA), Transport::Udp));
                answer.is_ok_and(|answer| answer.metadata.authoritative)
            })
        });
    }

    /// Changes `example.test`, as a user would at a DNS provider. Each line is one of `knsupdate`.
    #[track_caller]
    pub fn update(&self, cluster: &Cluster, lines: &str) {
        self.write("update", &format!("server {KNOT}\nzone example.test.\nttl 5\n{lines}\nsend\n"));
        cluster.switch.sh(&format!("knsupdate {}/update", self.dir.display()));
    }

    /// The gateway's settings for Pebble.
    pub fn acme(&self) -> String {
        format!("acme={DIRECTORY} acme-roots=@{}/tls.pem", self.pebble.dir)
    }

    /// The status of a visitor's request, with Pebble as the only trusted authority.
    pub fn visit(&self, cluster: &Cluster, words: &str) -> String {
        let root = format!("{}/root.pem", self.pebble.dir);
        cluster.switch.sh(&format!("{CURL} --cacert {root} -o /dev/null -w '%{{http_code}}' {words} 2>&1 || true"))
    }

    pub fn certificates_issued(&self) -> usize {
        self.pebble.read("log").matches("Issued certificate").count()
    }
}

impl Drop for Internet {
    fn drop(&mut self) {
        let files = std::fs::read_dir(&self.dir).into_iter().flatten().flatten().map(|file| file.path());
        for log in files.filter(|file| std::thread::panicking() && file.extension().is_some_and(|end| end == "log")) {
            eprintln!("{}:\n{}", log.display(), std::fs::read_to_string(&log).unwrap_or_default());
        }
    }
}

/// The lines for `Internet::update` that create the records which `ctl gateway settings` has not found.
pub fn delegation_in(printed: &str) -> Vec<String> {
    Vec::from_iter(printed.lines().filter_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
        [name, "A", address, _, "no"] => Some(format!("add {name}. A {address}")),
        [name, "NS", server, _, "no"] => Some(format!("add {name}. NS {server}.")),
        _ => None,
    }))
}
