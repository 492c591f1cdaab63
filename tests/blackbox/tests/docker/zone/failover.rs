//! The zone on three hosts that are all servers, as its guide describes it. One of them is behind NAT.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::time::Instant;

use hickory_proto::rr::RecordType;
use proto::dns_client::Transport;
use rustix::process::{Signal, kill_process};
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::figures;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{ctl, eventually, leader, three_servers, until_whole};
use tests_blackbox::gateway::site::assert_has;

use super::internet::{Internet, UNBOUND, delegation_in};
use super::visitor::{Visitor, request};
use super::{ZONE, app, beside_knot};
use tests_blackbox::docker::dns::{addresses, exchange, query};

const SHOP: &str = "web--shop.apps.example.test";
/// By host, and in order. The last is on no interface.
const PUBLIC: [Ipv4Addr; 3] =
    [Ipv4Addr::new(10, 88, 0, 1), Ipv4Addr::new(10, 88, 0, 2), Ipv4Addr::new(198, 51, 100, 3)];

struct Lab {
    internet: Internet,
    cluster: Cluster,
    /// The host on which ctl runs.
    operator: usize,
}

#[test]
fn visitors_follow_when_a_host_is_drained_or_lost() {
    let cluster = three_servers(Engines::Mixed);
    let mut lab = Lab { internet: Internet::start(&cluster), cluster, operator: 0 };
    // As systemd-resolved has them.
    let stub = || (UdpSocket::bind("127.0.0.53:53").expect("free"), TcpListener::bind("127.0.0.53:53").expect("free"));
    let _stubs = Vec::from_iter(lab.cluster.hosts.iter().map(|host| host.net.enter(stub)));
    lab.delegate();
    beside_knot::compare(&lab.cluster, &mut lab.internet, PUBLIC[2]);
    lab.first_apps();
    lab.names_outside_the_zone();

    let visitor = Visitor::start(&lab.cluster.switch, SHOP);
    lab.drain(&visitor);
    lab.agent_away(&visitor);
    let lost = lab.leader_lost(&visitor);
    lab.lost_node_removed(lost);
    drop(visitor);
    lab.without_a_quorum(lost);
}

fn all_but(left_out: usize) -> Vec<Ipv4Addr> {
    (0..3).filter(|at| *at != left_out).map(|at| PUBLIC[at]).collect()
}

impl Lab {
    fn host(&self) -> &Host {
        &self.cluster.hosts[self.operator]
    }

    #[track_caller]
    fn ctl(&self, line: &str) -> String {
        ctl(self.host(), line).expect(0).out
    }

    #[track_caller]
    fn until_says(&self, line: &str, part: &str) {
        eventually(&format!("`{line}` says {part}"), || ctl(self.host(), line).out.contains(part));
    }

    #[track_caller]
    fn until_served(&self, host: &str) {
        eventually(host, || self.internet.visit(&self.cluster, &format!("https://{host}/")) == "200");
    }

    /// Asks a host itself, without a resolver's cache.
    #[track_caller]
    fn until_lists(&self, at: usize, wanted: &[Ipv4Addr]) {
        eventually(&format!("host {at} lists {wanted:?}"), || {
            self.cluster.switch.enter(|| addresses(PUBLIC[at], SHOP)).is_ok_and(|found| found == wanted)
        });
    }

    fn delegate(&self) {
        let (nat, behind) = (PUBLIC[2], Cluster::address(2));
        for net in [&self.cluster.switch, &self.cluster.hosts[0].net, &self.cluster.hosts[1].net] {
            net.sh(&format!("ip route add {nat} via {behind}"));
        }
        let chain =
            |hook| format!("chain {hook} {{ type nat hook {hook} priority -120; ip daddr {nat} dnat to {behind}; }};");
        self.cluster.hosts[2].net.sh(&format!(
            "nft 'table ip provider {{ {} {} }}'",
            chain("prerouting"),
            chain("output")
        ));

        assert_has(&ctl(self.host(), &format!("gateway settings zone={ZONE}")).expect(0).err, &["private addresses"]);
        assert_has(&ctl(self.host(), "node label h2 wherry.public-ip=nat").err, &["use an IPv4 address"]);
        for (at, address) in PUBLIC.iter().enumerate() {
            self.ctl(&format!("node label h{at} wherry.public-ip={address}"));
        }
        self.until_says("doctor", &format!("{ZONE} is not delegated"));
        let printed = self.ctl("gateway settings");
        let records = delegation_in(&printed);
        assert_eq!(records.len(), 6, "{printed}");
        self.internet.update(&self.cluster, &records.join("\n"));
        self.until_says("doctor -o wide", &format!("{ZONE} is delegated to"));
        self.until_says("doctor -o wide", &format!("h2 answers for {ZONE} on {nat}"));
        assert_has(&ctl(self.host(), "gateway settings").expect(0).err, &["!create the records"]);
        (0..3).for_each(|at| self.until_lists(at, &PUBLIC));
    }

    fn first_apps(&self) {
        self.ctl(&format!("gateway settings {}", self.internet.acme()));
        eventually("the wildcard is issued", || self.ctl("events").contains(&format!("*.{ZONE}: valid for")));
        assert_has(
            &self.host().apply(&app("shop", 3, "{port: 8080, scheme: both}")).out,
            &[&format!("https://{SHOP}")],
        );
        self.until_served(SHOP);
        assert_eq!(self.internet.certificates_issued(), 1, "the app needed no order");
        let claim = self.host().submit("apply", &app("wiki", 1, &format!("{{port: 8080, host: api--shop.{ZONE}}}")));
        assert_has(&claim.expect(1).err, &["is reserved for the automatic names of another project"]);
        (0..3).for_each(|at| self.until_lists(at, &PUBLIC));
    }

    fn names_outside_the_zone(&self) {
        self.internet.update(
            &self.cluster,
            &format!(
                "add www.example.test. CNAME {ZONE}.\nadd *.team.example.test. CNAME {ZONE}.
                 add _acme-challenge.team.example.test. CNAME _acme-challenge.{ZONE}.
                 add one.example.test. A {}\nadd away.example.test. A 10.88.0.77",
                PUBLIC[1]
            ),
        );
        let routes = "[{port: 8080, host: [www.example.test, '*.team.example.test']},
              {port: 8080, scheme: http, host: [one.example.test, away.example.test, none.example.test]}]";
        self.host().apply(&app("wiki", 1, routes));
        ["www.example.test", "a.team.example.test"].into_iter().for_each(|host| self.until_served(host));
        self.until_says("why one.example.test", "leads only to h1");
        self.until_says("why away.example.test", "leads to none of the cluster's hosts");
        self.until_says("why none.example.test", &format!("make none.example.test a CNAME for {ZONE}"));
        self.until_says("why www.example.test", "10.88.0.1 (h0), 10.88.0.2 (h1), 198.51.100.3 (h2)");
    }

    fn drain(&self, visitor: &Visitor) {
        visitor.until_served_by(&PUBLIC);
        assert_has(&ctl(self.host(), "node drain h1").expect(0).err, &["until resolvers have dropped h1's address"]);
        let drained = &self.cluster.hosts[1].net;
        drained.sh(
            "nft 'table ip off { chain c { type filter hook input priority 0; tcp flags syn tcp dport 80 reject; }; }'",
        );
        visitor.until_served_by(&all_but(1));
        drained.sh("nft delete table ip off");
        self.ctl("node activate h1");
        visitor.until_served_by(&PUBLIC);
        assert_eq!(visitor.failures(), []);
    }

    /// The node's data plane serves on, but learns of no change.
    fn agent_away(&self, visitor: &Visitor) {
        let agent = self.cluster.hosts[2].process("agent");
        kill_process(agent, Signal::STOP).expect("it runs");
        (0..3).for_each(|at| self.until_lists(at, &all_but(2)));
        kill_process(agent, Signal::CONT).expect("it runs");
        (0..3).for_each(|at| self.until_lists(at, &PUBLIC));
        until_whole(&self.cluster);
        visitor.until_served_by(&PUBLIC);
    }

    /// The next leader finds a hint at renewal, and so renews the wildcard while a name server is dead.
    fn leader_lost(&mut self, visitor: &Visitor) -> usize {
        let (lost, issued) = (leader(&self.cluster), self.internet.certificates_issued());
        self.internet
            .update(&self.cluster, &format!("del one.example.test. A\nadd one.example.test. A {}", PUBLIC[lost]));
        self.internet.pebble.hint_at_renewal(&self.cluster, SHOP);
        self.operator = (lost + 1) % 3;
        // The worst moment: Unbound will ask again just before the other nodes notice.
        eventually("the cached answer is about to expire", || {
            let question = query(SHOP, RecordType::A);
            let answer = self.cluster.switch.enter(|| exchange(UNBOUND, &question, Transport::Udp));
            answer.is_ok_and(|answer| answer.answers.iter().any(|record| record.ttl == 1))
        });
        self.cluster.disconnect(lost);
        let cut = Instant::now();
        // The visitor need not see a failure: it may only be kept waiting, until the other nodes have noticed the loss.
        self.cluster.switch.enter(|| request(PUBLIC[lost], SHOP)).expect_err("the host is cut off");
        visitor.until_served_by(&all_but(lost));
        let (failures, served) = (visitor.failures(), visitor.served_since(&all_but(lost)));
        figures::note(&format!(
            "zone: a visitor is served again {:.1?} after the leader's host is cut off",
            served - cut
        ));

        eventually("the wildcard is renewed", || self.internet.certificates_issued() > issued);
        eventually("it is in use", || self.ctl("events").matches(&format!("*.{ZONE}: valid for")).count() == 2);
        self.until_served(SHOP);
        assert_eq!(visitor.failures(), failures);
        lost
    }

    fn lost_node_removed(&self, lost: usize) {
        self.until_says("why one.example.test", &format!("leads to h{lost}, which is down"));
        let warning = format!("which leads to h{lost} ({}). Delete that NS record", PUBLIC[lost]);
        assert_has(&ctl(self.host(), &format!("node remove h{lost} --yes")).expect(0).err, &[&warning]);
        self.until_says("doctor", &format!("({}), which is no node of this cluster", PUBLIC[lost]));
        self.until_says("get alerts", "foreign-name-server");
        self.cluster.reconnect(lost);
        let name_server = format!("ss -Hlnu 'src {}:53'", Cluster::address(lost));
        eventually("the removed node stops answering", || self.cluster.hosts[lost].net.sh(&name_server).is_empty());
    }

    /// The pings tell of a data plane that has ended although its host answers, and of a shutdown.
    fn without_a_quorum(&self, lost: usize) {
        let (staying, leaving) = (self.operator, (lost + 2) % 3);
        self.cluster.hosts[staying].end("orchestrator", Signal::KILL);
        let [agent, dataplane] = ["agent", "dataplane"].map(|role| self.cluster.hosts[leaving].process(role));
        kill_process(dataplane, Signal::STOP).expect("it runs");
        self.until_lists(staying, &[PUBLIC[staying]]);
        kill_process(dataplane, Signal::CONT).expect("it runs");
        self.until_lists(staying, &all_but(lost));
        kill_process(agent, Signal::USR1).expect("it runs");
        [staying, leaving].into_iter().for_each(|at| self.until_lists(at, &[PUBLIC[staying]]));
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for line in ["get routes -o wide", "events -n 30", "doctor -o wide"] {
                eprintln!("{}", ctl(self.host(), line).out);
            }
        }
    }
}
