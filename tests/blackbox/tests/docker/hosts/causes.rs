//! When the database's host dies just after a release, Wherry names the database and offers no undo.

use std::time::{Duration, Instant};

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;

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
    let end = Instant::now() + PATIENCE;
    loop {
        let statuses = visit(host);
        let said = Vec::from_iter(host.ok(command).split_whitespace()).join(" ");
        assert!(!said.contains("rollout undo"), "{said}");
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
