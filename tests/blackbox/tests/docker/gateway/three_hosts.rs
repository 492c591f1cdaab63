//! The gateway of three hosts that are all servers, as its manual describes it. `make gateway` runs it at full length.

use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{gone, project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::netns::echo;
use tests_blackbox::docker::quorum::{ctl, eventually, leader, three_servers, until_whole};
use tests_blackbox::docker::{amount, figures};
use tests_blackbox::gateway::clients::{Clients, Tally, websocket};
use tests_blackbox::gateway::site::assert_has;

use crate::gateway::pebble::{BUSY_DIRECTORY, CURL, DIRECTORY, EAB_KEY, Pebble};

struct Lab {
    pebble: Pebble,
    cluster: Cluster,
}

fn shop(release: u64) -> String {
    let keys = format!(
        "    environment: {{GREETING: r{release}}}\n    deploy: {{replicas: 3, update_config: {{monitor: 500ms, parallelism: 3}}}}
    x-wherry: {{drain: 200ms, http: {{host: shop.test}}, health: {{http: {{port: 8080, path: /healthz}}}}}}\n"
    );
    project("shop", &[service("web", "exec /shop hello", &keys)])
}

#[test]
fn https_on_every_node_without_a_lost_request() {
    let cluster = three_servers(Engines::Mixed);
    let mut lab = Lab { pebble: Pebble::start(&cluster), cluster };
    lab.first_route();
    lab.other_project();
    lab.refused_orders();
    lab.first_order();

    let clients = lab.cluster.switch.enter(|| Clients::start(&[0, 1, 0, 1].map(Cluster::address), &lab.pebble.root));
    let socket = websocket(lab.cluster.switch.enter(|| TcpStream::connect("10.88.0.2:80")).expect("open"), "chat.test");
    let (tally, updates) = (Arc::clone(&clients.0), amount("WHERRY_UPDATES", 1));
    lab.renewal(&tally);
    lab.updates(&tally, updates);
    lab.leader_killed_in_an_order();
    let earlier = lab.upgrade();
    lab.host_lost(&tally);
    echo(&socket, 1_000).expect("the WebSocket has outlasted all of it");
    drop((socket, clients));
    eventually("the earlier gateway ends with its last connection", || gone(earlier));

    let (failures, certificates) =
        (tally.failures.lock().expect("no panic"), tally.certificates.lock().expect("no panic").len());
    figures::note(&format!(
        "gateway: {:?} requests answered, {} failed, {updates} updates, {certificates} certificates",
        tally.answered,
        failures.len()
    ));
    assert_eq!(*failures, [""; 0]);
    assert_eq!(tally.releases.lock().expect("no panic").len() as u64, updates + 1);
    lab.last_route();
}

impl Lab {
    fn first(&self) -> &Host {
        &self.cluster.hosts[0]
    }

    #[track_caller]
    fn ctl(&self, line: &str) -> String {
        ctl(self.first(), line).expect(0).out
    }

    /// Asks a host, trusting a file of Pebble's directory, until `part` is in the answer.
    #[track_caller]
    fn until_served(&self, at: usize, root: &str, words: &str, part: &str) {
        let line = format!(
            "{CURL} -i --cacert {}/{root} --connect-to ::{}: {words} 2>&1 || true",
            self.pebble.dir,
            Cluster::address(at)
        );
        eventually(&format!("{part} from {line}"), || self.cluster.switch.sh(&line).contains(part));
    }

    #[track_caller]
    fn until_explained(&self, host: &str, part: &str) {
        eventually(part, || ctl(self.first(), &format!("why {host}")).out.contains(part));
    }

    /// A service on the first host whose server is the test's.
    fn chat(&self, route: &str) -> String {
        let keys = format!(
            "    expose: [9000]\n    deploy: {{placement: {{constraints: [node.hostname == h0]}}}}
    x-wherry: {{http: [{{host: chat.test, scheme: http}}, {{{route}}}]}}\n"
        );
        let secrets = format!("secrets: {{tls: {{file: {0}/tls.pem}}, key: {{file: {0}/key.pem}}}}", self.pebble.dir);
        project("chat", &[service("chat", "trap exit TERM; sleep 9000 & wait", &keys)]) + &secrets
    }

    fn first_route(&self) {
        let other_proxy =
            self.cluster.hosts[2].net.enter(|| TcpListener::bind("0.0.0.0:80")).expect("no route, no port");
        assert_has(&self.first().apply(&shop(0)).err, &["local CA"]);
        let this_program = std::fs::read_to_string("/proc/self/comm").expect("a process has a name");
        self.until_explained("shop.test", &format!("on node h2, port 80 is used by {}", this_program.trim()));
        drop(other_proxy);
        eventually("a local authority", || ctl(self.first(), "gateway root").exit == 0);
        self.pebble.write("local.pem", &self.ctl("gateway root"));
        (0..3).for_each(|at| self.until_served(at, "local.pem", "https://shop.test/", "r0, "));
        assert_has(&ctl(self.first(), "why https://nonesuch.test/").expect(1).err, &["no route matches"]);
    }

    fn other_project(&self) {
        let refused = |manifest: &str| self.first().submit("apply", manifest).expect(1).err;
        assert_has(&refused(&self.chat("host: Shop.test, path: /chat")), &["host shop.test belongs to `shop/web`"]);
        assert_has(
            &refused(&project("q", &[service("q", "true", "    ports: ['443:443']\n")])),
            &["used by the gateway"],
        );
        self.first().apply(
            &self.chat("host: own.test, certificate: tls, key: key, forward_auth: {url: 'http://chat:9000/verify'}"),
        );
        tests_blackbox::gateway::backend::start(&self.first().task("chat-chat-1").net, "0.0.0.0:9000");
        self.until_served(1, "tls.pem", "https://own.test/", " 302");
        self.until_served(1, "tls.pem", "-b s=1 https://own.test/", "> x-real-ip: 10.88.0.254");
        self.first().apply(&self.chat("host: [own.test, www.own.test], certificate: tls, key: key"));
        self.until_explained("own.test", "secret `tls` is not valid for www.own.test");
        self.first().apply(&self.chat("host: own.test, scheme: http, forward_auth: {url: 'http://web:8080/'}"));
        self.until_explained("own.test", "forward-auth URL does not point to a service");

        let labels = "    labels: {caddy: shop.test, caddy.reverse_proxy: '{{upstreams}}'}\n    scale: 0\n";
        let labelled = project("q", &[service("q", "true", labels)]);
        assert_has(&refused(&labelled), &["belongs to `shop/web`"]);
        self.first().engine.docker(&["tag", tests_blackbox::docker::IMAGE, "traefik"]);
        self.first().apply("{name: edge, services: {proxy: {image: traefik, scale: 0}}}");
        assert_has(&self.first().submit("plan", &labelled).err, &["a service of another project is a proxy"]);
    }

    fn refused_orders(&self) {
        let dir = &self.pebble.dir;
        self.ctl(&format!("gateway settings acme={BUSY_DIRECTORY} acme-roots=@{dir}/tls.pem"));
        self.until_explained("shop.test", "is requested again in 4h5");
        self.until_explained("shop.test", "the certificate authority is busy");
        assert_has(
            &ctl(self.first(), "gateway settings acme-eab-kid=shop acme-eab-key=abcd").expect(2).err,
            &["@FILE"],
        );
        self.pebble.write("eab", &EAB_KEY.replace('c', "d"));
        self.ctl(&format!("gateway settings acme={DIRECTORY} acme-eab-kid=shop acme-eab-key=@{dir}/eab"));
        self.until_explained("shop.test", "xternal account binding");
    }

    fn first_order(&self) {
        self.cluster.hosts[1].net.sh("nft 'table ip closed { chain c { type filter hook input priority 0; tcp dport 80 reject with tcp reset; }; }'");
        self.pebble.write("eab", &format!("{EAB_KEY}\n"));
        let shown = self.ctl(&format!("gateway settings acme-eab-key=@{}/eab", self.pebble.dir))
            + &self.ctl("get audit -o json");
        assert_has(&shown, &["acme-eab-key=(hidden)", &format!("!{EAB_KEY}")]);
        eventually("the authority's words", || self.ctl("events").contains("connection refused"));
        self.cluster.hosts[1].net.sh("nft delete table ip closed");
        self.ctl("gateway retry");
        (0..3).for_each(|at| self.until_served(at, "root.pem", "https://shop.test/", "r0, "));
        assert_eq!(self.pebble.read("log").matches("Issued certificate").count(), 1, "one for all nodes");
        for host in &self.cluster.hosts {
            // How the PEM of every P-256 key begins.
            assert_eq!(
                host.net.sh(&format!("grep -rlsF -e MIGHAgEAMBMGByqGSM49 -e {EAB_KEY} {} || true", host.path(""))),
                "",
                "keys on disk"
            );
        }
    }

    fn renewal(&self, tally: &Tally) {
        eventually("clients are served", || tally.answered.load(Relaxed) > 0);
        self.pebble.hint_at_renewal(&self.cluster, "shop.test");
        self.ctl("gateway settings acme-challenge=tls-alpn-01");
        eventually("clients see a second certificate", || tally.certificates.lock().expect("no panic").len() > 1);
    }

    fn updates(&self, tally: &Tally, updates: u64) {
        let requests = amount("WHERRY_REQUESTS", 0);
        for release in 1..=updates {
            tally.rest_ms.store(if requests > 0 { 0 } else { 20 }, Relaxed);
            self.first().apply(&shop(release));
            for change in 0..5 {
                let host = format!("r{release}-{change}.test");
                assert_has(&self.first().apply(&self.chat(&format!("host: {host}, scheme: http"))).out, &["!replace"]);
                self.until_served(1, "root.pem", &format!("http://{host}/"), " 200");
            }
            while let so_far = tally.answered.load(Relaxed)
                && so_far < requests * release / updates
            {
                eventually("clients are served", || tally.answered.load(Relaxed) > so_far);
            }
        }
        tally.rest_ms.store(20, Relaxed);
    }

    /// The hook waits, so the leader dies after it has placed the order and before the name is checked.
    fn leader_killed_in_an_order(&self) {
        let hook = format!(
            r#"#!/bin/sh
cd {}; echo "$@" >>calls
while [ -e config ] && [ ! -e go ]; do sleep 0.1; done
[ $1 = cleanup ] || {CURL} -d '{{"host": "'$2'", "value": "'$3'"}}' http://10.88.0.254:8055/set-txt"#,
            self.pebble.dir
        );
        self.pebble.write("hook", &hook);
        for host in &self.cluster.hosts {
            host.net.sh(&format!("install {}/hook {}", self.pebble.dir, host.path("server/acme-dns-hook")));
        }
        // The next order is that of a new account, without a binding.
        self.ctl("gateway settings acme-email=ops@shop.test acme-eab-kid=off acme-eab-key=off");
        self.first().apply(&self.chat("host: '*.apps.test'"));
        eventually("the hook runs", || self.pebble.read("calls").contains("present _acme-challenge.apps.test. "));
        self.until_explained("a.apps.test", "is being ordered");
        let killed = leader(&self.cluster);
        self.cluster.hosts[killed].end("orchestrator", Signal::KILL);
        self.pebble.write("go", "");
        (0..3).for_each(|at| self.until_served(at, "root.pem", "https://a.apps.test/", " 200"));
        let calls = self.pebble.read("calls");
        let values = Vec::from_iter(calls.lines().map(|call| call.rsplit(' ').next()));
        assert!(values.len() >= 3 && values.iter().all(|v| *v == values[0]), "the same order went on: {calls}");
        self.start(killed);
        // Neither a host below the wildcard nor one with a secret gets a certificate of its own.
        self.first().apply(&self.chat(
            "host: ['*.apps.test', b.apps.test]}, {host: own.test, certificate: tls, key: key}, {host: own.test, path: /api",
        ));
        self.until_served(0, "root.pem", "https://b.apps.test/", " 200");
        self.until_served(0, "tls.pem", "https://own.test/api", " 200");
        assert_has(&self.ctl("get routes"), &["!pending"]);
    }

    fn start(&self, at: usize) {
        let words: &[&str] = if at == 0 { &["init"] } else { &["join", "10.88.0.1"] };
        self.cluster.hosts[at].cluster(words).expect(0);
        until_whole(&self.cluster);
    }

    fn upgrade(&mut self) -> rustix::process::Pid {
        let host = &mut self.cluster.hosts[1];
        let (earlier, copy) = (host.process("dataplane"), host.engine.beside().join("wherry"));
        host.net.sh(&format!("cp {} {}", host.program.display(), copy.display()));
        host.program = copy;
        self.start(1);
        eventually("another process serves", || self.cluster.hosts[1].process("dataplane") != earlier);
        earlier
    }

    /// A request with a body that goes to the lost host is lost with it, so there are none from here on.
    fn host_lost(&self, tally: &Tally) {
        let more_answers = || {
            let enough = tally.answered.load(Relaxed) + 100;
            eventually("clients are served", || tally.answered.load(Relaxed) > enough);
        };
        tally.only_repeatable.store(true, Relaxed);
        more_answers();
        self.ctl("rebalance --yes");
        assert_has(&self.cluster.hosts[2].running_containers(), &["shop-web"]);
        self.cluster.disconnect(2);
        eventually("it counts as lost", || ctl(self.first(), "get nodes").out.contains("down"));
        more_answers();
    }

    fn last_route(&self) {
        let (token, node) = (ctl(self.first(), "token create program").expect(0).out, self.first().get("nodes"));
        let id = node.iter().find(|node| node["name"] == "h0").and_then(|node| node["id"].as_str()).expect("an id");
        let page = format!("-k -H 'Authorization: Bearer {}' https://h0:7420/metrics/node/{id}", token.trim());
        self.until_served(0, "root.pem", &page, "service=\"shop/web:8080@wherry\"");
        self.ctl("stop shop/web --no-wait");
        self.until_served(0, "root.pem", "https://shop.test/", " 503");
        assert_has(&self.pebble.read("log"), &["shop.test", "!b.apps.test", "!own.test"]);
        self.until_explained("shop.test", "stays stopped until you run `ctl start shop/web`");
        ["shop", "chat"].iter().for_each(|name| _ = self.ctl(&format!("delete project {name} --yes --no-wait")));
        eventually("the ports are free", || self.first().net.sh("ss -Hltn 'sport = 80 or sport = 443'").is_empty());
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}\n{}", ctl(self.first(), "get routes -o wide").out, ctl(self.first(), "events -n 30").out);
        }
    }
}
