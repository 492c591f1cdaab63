//! One host that no CA can reach gets wildcards through a mock of Cloudflare's API. The real service is not tried.

use std::net::UdpSocket;

use hickory_proto::rr::RecordType;
use proto::dns_client::Transport;
use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::figures;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{ctl, eventually};
use tests_blackbox::gateway::site::assert_has;

use super::internet::{Internet, KNOT};
use super::{ZONE, app};
use tests_blackbox::docker::dns::{addresses, exchange, query};

const TOKEN: &str = "token-of-the-mock-of-cloudflare";

struct Lab {
    internet: Internet,
    cluster: Cluster,
}

#[test]
fn a_private_cluster_gets_wildcards_and_leaves_no_record_behind() {
    let lab = Lab::start();
    lab.refused_orders();
    lab.leader_killed_in_an_order();
    lab.without_a_zone();
    lab.zone_of_the_local_network();
}

impl Lab {
    fn start() -> Lab {
        let mut cluster = Cluster::wired(1, Engines::Mixed);
        let mut internet = Internet::start(&cluster);
        let api = rcgen::generate_simple_self_signed(["api.cloudflare.com".to_owned()]).expect("a certificate");
        internet.write("api.pem", &api.cert.pem());
        internet.write("api.key", &api.signing_key.serialize_pem());
        internet.write("token", &format!("{TOKEN}\n"));
        internet.write("cloudflare.py", include_str!("cloudflare.py"));
        internet.run(&cluster, "api.log", &format!("/usr/bin/python3 cloudflare.py {KNOT}"));
        cluster.hosts[0].variables.push(("SSL_CERT_FILE", internet.dir.join("api.pem").display().to_string()));
        let lab = Lab { internet, cluster: cluster.started() };
        eventually("the mock listens", || lab.calls().contains("listening"));
        lab
    }

    fn host(&self) -> &Host {
        &self.cluster.hosts[0]
    }

    #[track_caller]
    fn ctl(&self, line: &str) -> String {
        ctl(self.host(), line).expect(0).out
    }

    fn calls(&self) -> String {
        std::fs::read_to_string(self.internet.dir.join("api.log")).unwrap_or_default()
    }

    #[track_caller]
    fn until_says(&self, line: &str, part: &str) {
        eventually(&format!("`{line}` says {part}"), || ctl(self.host(), line).out.contains(part));
    }

    #[track_caller]
    fn until_served(&self, host: &str) {
        let words = format!("--connect-to ::{}: https://{host}/", Cluster::address(0));
        eventually(host, || self.internet.visit(&self.cluster, &words) == "200");
    }

    /// In order.
    fn challenges(&self, domain: &str) -> Vec<String> {
        let question = query(&format!("_acme-challenge.{domain}"), RecordType::TXT);
        let answer = self.cluster.switch.enter(|| exchange(KNOT, &question, Transport::Udp)).expect("an answer");
        let mut values = Vec::from_iter(answer.answers.iter().map(|record| record.data.to_string()));
        values.sort();
        values
    }

    fn refused_orders(&self) {
        self.ctl(&format!("gateway settings {}", self.internet.acme()));
        self.host().apply(&app(
            "shop",
            1,
            "[{port: 8080, host: '*.example.test'}, {port: 8080, host: '*.other.test'}]",
        ));
        self.until_says("why a.example.test", "set `acme-cloudflare-token` if Cloudflare hosts the domain");
        assert_has(
            &ctl(self.host(), &format!("gateway settings acme-cloudflare-token={TOKEN}")).expect(2).err,
            &["@FILE"],
        );
        self.internet.write("wrong", "expired");
        self.ctl("gateway settings acme-cloudflare-token=@dns/wrong");
        self.until_says("why a.example.test", "Invalid access token (code 9109); `acme-cloudflare-token` needs");
        let shown = self.ctl("gateway settings acme-cloudflare-token=@dns/token") + &self.ctl("get audit -o json");
        assert_has(&shown, &["acme-cloudflare-token=(hidden)", &format!("!{TOKEN}")]);
        eventually("the rate limit is reported", || self.ctl("events").contains("429 Too Many Requests: Please wait"));
        self.until_says("why a.other.test", "give `acme-cloudflare-token` access to the domain");
    }

    fn leader_killed_in_an_order(&self) {
        eventually("the record is created", || self.calls().contains("POST 200"));
        self.host().end("orchestrator", Signal::KILL);
        assert_eq!((self.challenges("example.test").len(), self.internet.certificates_issued()), (4, 0));
        self.cluster.start(0);
        self.until_served("a.example.test");
        eventually("only our record is deleted", || self.challenges("example.test") == ["one", "three", "two"]);
        assert_has(&self.calls(), &["POST 400", "DELETE 502"]);
        assert_eq!(self.host().net.sh(&format!("grep -rlsF {TOKEN} {} || true", self.host().path(""))), "");
    }

    fn listens(&self) -> bool {
        !self.host().net.sh(&format!("ss -Hlntu 'sport = 53 and not src {}'", self.host().gateway())).is_empty()
    }

    fn dataplane_heap(&self) -> String {
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", self.host().process("dataplane").as_raw_nonzero()));
        status
            .expect("it runs")
            .lines()
            .find_map(|line| line.strip_prefix("RssAnon:"))
            .expect("Linux")
            .trim()
            .to_owned()
    }

    fn without_a_zone(&self) {
        assert!(!self.listens());
        let unnamed = self.host().submit("apply", &app("wiki", 1, "{port: 8080}"));
        assert_has(&unnamed.expect(1).err, &["project.yaml:", "the cluster has no DNS zone"]);
    }

    /// The parent does not delegate it, so its challenge goes to Cloudflare too.
    fn zone_of_the_local_network(&self) {
        let (address, before) = (Cluster::address(0), self.dataplane_heap());
        let other_server = self.host().net.enter(|| UdpSocket::bind((address, 53))).expect("free");
        self.ctl(&format!("gateway settings zone={ZONE}"));
        self.until_says("doctor", &format!("another program listens on {address}:53"));
        drop(other_server);
        eventually("it answers", || {
            self.cluster.switch.enter(|| addresses(address, ZONE)).is_ok_and(|found| found == [address])
        });
        figures::note(&format!(
            "zone: the data plane's heap is {before} without one, and {} with",
            self.dataplane_heap()
        ));
        let resolver = project("hole", &[service("dns", "true", "    ports: ['53:53/udp']\n")]);
        assert_has(&self.host().submit("apply", &resolver).expect(1).err, &["used by the name servers"]);
        let twins = ["a-b", "a_b"].map(|name| service(name, "true", "    x-wherry: {http: {port: 80}}\n"));
        assert_has(&self.host().submit("apply", &project("p", &twins)).expect(1).err, &["has the same automatic name"]);
        self.host().apply(&app("wiki", 1, "{port: 8080}"));
        self.until_served(&format!("web--wiki.{ZONE}"));
        eventually("its record is deleted", || self.challenges(ZONE).is_empty());
        assert_has(
            &ctl(self.host(), "gateway settings zone=off").expect(0).err,
            &["delete its NS records", "keep their names"],
        );
        eventually("the port is closed", || !self.listens());
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}\n{}", ctl(self.host(), "get routes -o wide").out, ctl(self.host(), "events -n 30").out);
        }
    }
}
