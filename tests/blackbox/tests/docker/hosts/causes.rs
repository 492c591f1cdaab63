//! Wherry names the service in which a failure begins: a database that is lost around a release, or the app behind a
//! proxy.

use std::time::{Duration, Instant};

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::{EngineKind, Engines};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

/// An incident begins after about 40 s of failures, and ends about as long after them.
const PATIENCE: Duration = Duration::from_secs(150);
const CAUSE: &str = "when its dependency `db` lost its host pi-2";
const DATABASE: &str = "mkdir /w; echo rows >/w/index.html; exec httpd -f -p 8080 -h /w";
/// Each page needs the database, and waits a second for it.
const SITE: &str = r#"mkdir -p /w/cgi-bin; cd /w/cgi-bin
printf '%s\n' '#!/bin/sh' \
  'busybox timeout 1 busybox wget -qO /dev/null http://db:8080/ || printf "Status: 500 Broken\r\n"' \
  'printf "Content-Type: text/plain\r\n\r\nshop"' >page
chmod +x page; exec httpd -f -p 8080 -h /w"#;

fn release(version: u32) -> String {
    let on =
        |at| format!("    deploy: {{placement: {{constraints: [node.hostname == {}]}}}}\n", Cluster::node_name(at));
    let site = "    depends_on: [db]\n    x-wherry: {http: {host: shop.test, scheme: http, port: 8080}}\n";
    let web = service("web", &format!("{SITE} # {version}"), &(on(0) + site));
    project("shop", &[service("db", DATABASE, &(on(1) + "    volumes: [data:/data]\n")), web]) + "volumes: {data: {}}\n"
}

/// Requests three pages, and returns their statuses.
fn visit(host: &Host) -> String {
    let url = format!("http://{}/cgi-bin/page", Cluster::address(0));
    host.ok(&format!(
        "for path in home cart search; do
           curl -s -m 4 -o /dev/null -w '%{{http_code}} ' -H 'Host: shop.test' {url}/$path || true
         done"
    ))
}

/// Visits the site until a command prints the words. Returns its output, on one line.
#[track_caller]
fn visit_until(host: &Host, command: &str, words: &str) -> String {
    visit_checking(host, command, words, |said| assert!(!said.contains("rollout undo"), "{said}"))
}

#[track_caller]
fn visit_checking(host: &Host, command: &str, words: &str, check: impl Fn(&str)) -> String {
    let end = Instant::now() + PATIENCE;
    loop {
        let statuses = visit(host);
        let said = Vec::from_iter(host.ok(command).split_whitespace()).join(" ");
        check(&said);
        if said.contains(words) {
            return said;
        }
        assert!(Instant::now() < end, "`{command}` never said `{words}`; requests get {statuses}: {said}");
        std::thread::sleep(Duration::from_millis(500));
    }
}

#[test]
fn a_lost_database_is_named_instead_of_the_release_before_it() {
    let cluster = Cluster::for_failover(2, Engines::Mixed).started();
    let host = &cluster.hosts[0];
    for version in 1..=2 {
        host.apply(&release(version));
        (0..3).for_each(|_| assert_eq!(visit(host), "200 200 200"));
    }
    cluster.disconnect(1);
    let nodes = host.get("nodes");
    let with_disks = nodes.iter().filter(|node| node["disk_free_bytes"].is_u64());
    assert_eq!(with_disks.count(), 1, "only the silent host lacks its disks: {nodes:#?}");
    let why = visit_until(host, "ctl why shop/web", "this began at");
    assert!(why.contains(CAUSE) && why.contains("first see `ctl why shop/db`"), "{why}");
    assert!(why.contains("only the timing points to release 2"), "{why}");
    assert!(host.ok("ctl why shop/db").contains("pi-2 cannot be reached"));

    let alerts = host.get("alerts");
    let [alert] = &alerts[..] else { panic!("one outage is one alert: {alerts:#?}") };
    assert_eq!((&alert["kind"], &alert["severity"]), (&"node-down".into(), &"critical".into()), "{alert}");
    let affected = alert["affected"].to_string();
    assert!(affected.contains("shop/db has no ready task") && affected.contains("shop/web fails"), "{alert}");

    cluster.reconnect(1);
    let past = visit_until(host, "ctl why shop/web --since 10m", "requests to shop/web failed for");
    assert!(past.contains(CAUSE), "{past}");
}

#[test]
fn an_apply_names_the_dependency_whose_outage_has_failed_it() {
    let host = Host::alone(EngineKind::Installed);
    let db = service("db", "exec sleep 999", "");
    let release = |script: &str| {
        let keys = "    restart: always\n    depends_on: [db]\n    deploy: {update_config: {monitor: 60s}}\n";
        project("shop", &[db.clone(), service("worker", script, keys)])
    };
    host.apply(&release("exec sleep 999"));
    std::thread::scope(|scope| {
        let apply = scope.spawn(|| host.submit("apply", &release("until [ -e /broken ]; do sleep 1; done; exit 1")));
        let new_worker = "for id in $(docker ps -q); do \
            docker inspect -f '{{.Args}}' $id | grep -q /broken && echo $id; done; true";
        eventually("the new worker runs", || !host.ok(new_worker).trim().is_empty());
        host.ok("ctl stop shop/db");
        eventually("the database is named", || host.ok("ctl why shop/worker").contains("dependency `db`"));
        host.ok(&format!("docker exec {} touch /broken", host.ok(new_worker).trim()));
        let said = Vec::from_iter(apply.join().expect("it ends").expect(5).err.split_whitespace()).join(" ");
        assert_has(&said, &["when its dependency `db` was stopped", "may not be at fault", "!fix the error above"]);
    });
}

#[test]
fn behind_a_proxy_the_past_shows_the_log_of_the_app() {
    let cluster = Cluster::for_failover(1, Engines::Mixed).started();
    let host = &cluster.hosts[0];
    let release = |app: &str| {
        let keys = "    depends_on: [app]\n    x-wherry: {http: {host: shop.test, scheme: http, port: 8080}}\n";
        let proxy = format!("while echo access; do sleep 0.2; done &\n{}", SITE.replace("db:", "app:"));
        project("shop", &[service("app", app, ""), service("proxy", &proxy, keys)])
    };
    host.apply(&release(DATABASE));
    host.apply(&release("while echo no such column; do sleep 1; done"));
    let past = visit_checking(host, "ctl why shop/proxy --since 10m", "requests to shop/proxy are failing", |_| ());
    assert_has(&past, &["shop/app.1 | no such column", "the report below shows", "!`ctl why shop/proxy --since"]);
    assert_has(&host.ok("ctl why shop/app --since 10m"), &["requests to shop/proxy are failing", "no such column"]);
}
