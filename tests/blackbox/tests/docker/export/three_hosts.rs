//! Three hosts with different engines, and two exports: `all` for the cluster, and `shop` for one project, over TLS.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::private_engine::{ON_DISK, Options};
use tests_blackbox::docker::{amount, figures};

use super::receiver::Receiver;
use super::site::{apply, cluster, eventually, listed, service};

const TOKEN: &str = "t0ken-of-the-shop";
const SYSLOG_PORT: u16 = 514;
const ODD: &str = r"printf 'bad \377\n'; printf '%040000d\n' 0; echo oops >&2; exec sleep 1d";

#[test]
fn every_line_arrives_through_an_outage_or_is_counted() {
    // With its data on disk, an engine's files are linked into the spool. The others' are copied.
    let on_disk = Options { data_mb: ON_DISK, ..EngineKind::Classic.into() };
    let cluster = cluster(&[EngineKind::Containerd.into(), on_disk, EngineKind::Installed.into()]);
    let (host, mut all) = (&cluster.hosts[0], Receiver::start(&cluster.switch, (SWITCH, 4318), ""));
    host.ok(&format!("ctl export add all {} --exclude blog/secret", all.url));
    let shop = add_with_tls(&cluster);
    let _syslog = cluster.switch.enter(|| std::net::UdpSocket::bind((SWITCH, SYSLOG_PORT))).unwrap();
    start_blog(host);
    a_log_of_one_file_is_followed(&cluster, &all);
    numbered_lines_survive(&cluster, &mut all, &shop);
    odd_output_has_arrived_once(&all);
    metrics_and_events_have_arrived(&all);
    only_covered_data_has_arrived(&all, &shop);
    losses_are_counted(&cluster, &all, &shop);
    for host in &cluster.hosts {
        assert_eq!(host.sh(&format!("grep -rlF -D skip {TOKEN} w")).out, "");
    }
    host.ok("ctl export remove all");
    eventually("its positions are deleted", || cluster.hosts.iter().all(|host| host.ok("ls w/agent/export") == "shop"));
}

fn add_with_tls(cluster: &Cluster) -> Receiver {
    let (host, dir) = (&cluster.hosts[0], cluster.hosts[0].engine.beside().display());
    let new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
    host.ok(&format!(
        "{new} -subj /CN=ca -keyout ca.key -out ca.pem
         {new} -subj /CN=receiver -keyout tls.key -out tls.pem -CA ca.pem -CAkey ca.key \
            -addext subjectAltName=IP:{SWITCH} -addext basicConstraints=CA:FALSE"
    ));
    let shop =
        Receiver::start(&cluster.switch, (SWITCH, 443), &format!("--token {TOKEN} --tls {dir}/tls.pem {dir}/tls.key"));
    let add = format!("ctl export add shop https://{SWITCH}/otlp --project shop");
    host.refuses(&add, "certificate");
    host.refuses(&format!("{add} --ca ca.pem"), "401");
    host.ok(&format!("echo 'Authorization: Bearer {TOKEN}' | {add} --ca ca.pem --headers-from -"));
    shop
}

fn on_host(at: usize) -> Value {
    json!({"placement": {"constraints": [format!("node.hostname == {}", Cluster::node_name(at))]}})
}

fn start_blog(host: &Host) {
    let syslog = json!({"driver": "syslog", "options": {"syslog-address": format!("udp://{SWITCH}:{SYSLOG_PORT}")}});
    let twice = "if [ -e /tmp/ran ]; then echo second; exec sleep 1d; fi; mkdir -p /tmp/ran; printf first";
    let single = "lines 1 1; until [ -e /dev/shm/go ]; do sleep 0.5; done; lines 2 8000; exec sleep 1d";
    let one_file = json!({"driver": "json-file", "options": {"max-size": "1m", "max-file": "1"}});
    let services = json!({
        "single": service(single, json!({"deploy": {"mode": "global"}, "logging": one_file})),
        "json": service(ODD, json!({"deploy": on_host(1), "mem_limit": "64m"})),
        "local": service(ODD, json!({"deploy": on_host(2), "logging": {"driver": "local"}})),
        "syslog": service(ODD, json!({"deploy": on_host(0), "logging": syslog})),
        "tty": service(ODD, json!({"tty": true})),
        "twice": service(twice, json!({"restart": "always", "user": "0"})),
        "secret": service(ODD, json!({})),
    });
    let jobs = json!({"brief": service("echo done", json!({"triggers": {"manual": true}}))});
    host.write("blog.yaml", &json!({"name": "blog", "services": services, "jobs": jobs}).to_string());
    host.ok("ctl apply -f blog.yaml --no-wait; ctl run blog/brief; ctl run --rm --entrypoint echo blog/twice once");
}

/// It rotates once. Docker 20.10 then renames the file, and later versions delete it.
fn a_log_of_one_file_is_followed(cluster: &Cluster, all: &Receiver) {
    eventually("each agent has the file open", || all.numbered("single").len() == 3);
    for host in &cluster.hosts {
        host.ok("docker exec $(docker ps -qf name=blog-single) touch /dev/shm/go");
    }
    eventually("both files arrive", || all.numbered("single").iter().all(|it| (it.last, it.skipped) == (8000, 0)));
}

/// Six containers write their lines in a hundred steps each, and all that are left when they are stopped.
fn numbered_lines_survive(cluster: &Cluster, all: &mut Receiver, shop: &Receiver) {
    let (step, outage) = (amount("WHERRY_LINES", 60_000).div_ceil(600), amount("WHERRY_OUTAGE_SECONDS", 0));
    let (host, pause) = (&cluster.hosts[0], 0.3 + outage as f64 / 200.0);
    let script = format!(
        "n=0; trap stop=1 TERM; until [ $stop ]; do
            [ $n = 99 ] || {{ lines $((n * {step} + 1)) $((n * {step} + {step})); n=$((n + 1)); }}; sleep {pause}
         done; lines $((n * {step} + 1)) {step}00"
    );
    // The logs rotate several times, but no file is deleted.
    let deploy = |driver: &str| {
        let logging = json!({"driver": driver, "options": {"max-size": (step * 4000).to_string(), "max-file": "9"}});
        let deploy = json!({"mode": "global", "update_config": {"parallelism": 0, "monitor": "0s"}});
        let keys = json!({"deploy": deploy, "logging": logging, "stop_grace_period": "60s"});
        apply(host, "shop", json!({"web": service(&script, keys)}));
    };
    let whole = |receiver: &Receiver| receiver.numbered("web").iter().filter(|it| it.last == step * 100).count();
    let restart_agent = |at: usize, signal| {
        cluster.hosts[at].end("agent", signal);
        cluster.start(at);
    };
    deploy("json-file");
    eventually("lines arrive from each host", || all.numbered("web").len() == 3 && bodies(all, "twice").len() == 3);

    all.stop();
    let end = Instant::now() + Duration::from_secs(outage);
    std::thread::sleep(Duration::from_secs(outage / 2));
    deploy("local");
    let spooled = |host: &Host| host.ok("find w/agent/export/all -mindepth 2");
    eventually("the old containers are removed, and their logs spooled", || {
        let is_updated = |host: &Host| host.ok("docker ps -aqf name=shop-web").lines().count() == 1;
        cluster.hosts.iter().all(|host| is_updated(host) && !spooled(host).is_empty())
    });
    eventually("the other export is not held up", || whole(shop) == 3);
    eventually("the outage is reported", || listed(host, "all")["problems"].to_string().contains("cannot send logs"));
    assert!(host.sh("ctl doctor").out.contains("export all is failing on"));
    restart_agent(1, Signal::KILL);
    restart_agent(2, Signal::TERM);
    std::thread::sleep(end.saturating_duration_since(Instant::now()));
    all.resume(&cluster.switch);
    eventually("a task's usage arrives", || !shop.records("metrics").is_empty());
    host.ok("ctl delete project shop --yes");

    for (name, receiver) in [("all", &*all), ("shop", shop)] {
        eventually("the last lines arrive", || whole(receiver) == 6);
        let (tallies, export) = (receiver.numbered("web"), listed(host, name));
        assert!(tallies.iter().all(|tally| tally.skipped == 0), "{tallies:?}");
        assert!(export["gaps"] == 0 && export["lost_records"] == 0, "{export}");
        let repeated: u64 = tallies.iter().map(|tally| tally.repeated).sum();
        figures::note(&format!("export {name}: all {} lines in order, {repeated} of them twice", step * 600));
    }
    eventually("the spools are deleted", || {
        cluster.hosts.iter().all(|host| host.sh("ls -d w/agent/export/*/*/").out.is_empty())
    });
}

fn of_service(receiver: &Receiver, kind: &str, service: &str) -> Vec<Value> {
    receiver.records(kind).into_iter().filter(|record| record["resource"]["service.name"] == service).collect()
}

/// Sorted, because Docker reads stdout and stderr side by side.
fn bodies(receiver: &Receiver, service: &str) -> Vec<String> {
    let records = of_service(receiver, "logs", service);
    let mut bodies = Vec::from_iter(records.iter().map(|record| record["body"].as_str().expect("text").to_owned()));
    bodies.sort();
    bodies
}

fn odd_output_has_arrived_once(all: &Receiver) {
    for service in ["json", "local", "syslog", "tty"] {
        let got = bodies(all, service);
        let lengths = Vec::from_iter(got.iter().map(String::len));
        assert!(got == [&"0".repeat(40_000), "bad \u{fffd}", "oops"], "{service}: lines of {lengths:?} bytes");
    }
    assert_eq!(bodies(all, "twice"), ["first", "once", "second"]);
    assert_eq!(bodies(all, "brief"), ["done"]);
    let oops =
        of_service(all, "logs", "local").into_iter().find(|record| record["body"] == "oops").expect("it is there");
    let names = ["service.namespace", "service.instance.id", "host.name"].map(|key| &oops["resource"][key]);
    assert_eq!(json!([names, oops["attributes"]]), json!([["blog", "local.1", "pi-3"], {"log.iostream": "stderr"}]));
}

fn metrics_and_events_have_arrived(all: &Receiver) {
    let point = |service, name: &str| of_service(all, "metrics", service).into_iter().find(|it| it["name"] == name);
    eventually("a container's usage arrives", || point("json", "container.cpu.time").is_some());
    let cpu = point("json", "container.cpu.time").expect("it has arrived");
    let [start, time, value] = ["start", "time", "value"].map(|key| cpu[key].as_f64().expect("a number"));
    assert!(cpu["counter"] == true && start > 0.0 && value > 0.0 && value < (time - start) / 1e9 + 1.0, "{cpu}");
    assert_eq!(point("json", "container.memory.limit").expect("a limit")["value"], f64::from(64 << 20));
    assert!(point("wherry", "system.memory.usage").is_some());

    let events = || of_service(all, "logs", "wherry");
    eventually("events arrive", || events().iter().any(|event| event["body"].to_string().contains("shop/web")));
    let mut by_uid = BTreeMap::new();
    for event in events() {
        assert!(event["attributes"]["event.name"].is_string(), "{event}");
        assert_eq!(*by_uid.entry(event["attributes"]["log.record.uid"].to_string()).or_insert(event.clone()), event);
    }
}

fn only_covered_data_has_arrived(all: &Receiver, shop: &Receiver) {
    for (kind, services) in [("logs", ["\"wherry\""]), ("metrics", ["\"web\""])] {
        assert_eq!(of_service(all, kind, "secret"), [] as [Value; 0]);
        let records = shop.records(kind);
        let names = BTreeSet::from_iter(records.iter().map(|record| record["resource"]["service.name"].to_string()));
        assert_eq!(Vec::from_iter(names), services);
        assert!(records.iter().all(|it| it["path"] == format!("/otlp/v1/{kind}") && !it.to_string().contains("blog")));
    }
}

/// Docker rotates a log while one receiver refuses the credentials, and the other the content.
fn losses_are_counted(cluster: &Cluster, all: &Receiver, shop: &Receiver) {
    let (host, worker) = (&cluster.hosts[0], &cluster.hosts[1]);
    all.answer(Some(401));
    shop.answer(Some(400));
    let logging = json!({"driver": "json-file", "options": {"max-size": "50k", "max-file": "2"}});
    let burst = service("lines 1 9000; exec sleep 1d", json!({"logging": logging, "deploy": on_host(1)}));
    apply(
        host,
        "shop",
        json!({"burst": burst, "calm": service("lines 1 200; exec sleep 1d", json!({"deploy": on_host(2)}))}),
    );
    eventually("all is written", || worker.ok("docker logs --tail 1 shop-burst-1").starts_with("line 9000 "));
    eventually("rejected lines are counted", || listed(host, "shop")["lost_records"].as_u64() >= Some(200));
    host.ok(&format!("ctl export add all {}/new --replace --no-check", all.url));
    host.ok("ctl run --rm --name fix --entrypoint echo blog/secret hush");
    all.answer(None);
    eventually("what is left arrives", || all.numbered("burst").iter().any(|it| it.last == 9000 && it.skipped > 0));
    eventually("the gap is counted", || listed(host, "all")["gaps"] != 0);
    let export = listed(host, "all");
    assert!(
        export["last_loss"].to_string().contains("rotated the log of shop/burst.1") && export["lost_records"] == 0,
        "{export}"
    );
    eventually("it is an alert", || host.sh("ctl get alerts -o json").out.contains("export all may have lost data"));
    assert_eq!(bodies(all, "json").len(), 3, "a replacement keeps the positions");
    assert_eq!(export["excluded"], json!(["blog/secret"]));

    host.ok(&format!("ctl export add all {} --replace --exclude ''", all.url));
    host.ok("ctl run --rm --entrypoint echo blog/secret shown");
    eventually("a service that is no longer excluded is sent", || !bodies(all, "secret").is_empty());
    assert_eq!([bodies(all, "secret"), bodies(all, "fix")].concat(), ["shown"]);
}
