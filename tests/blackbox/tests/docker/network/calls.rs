//! Wherry sees which service calls which without any help from them, and names the call behind a failure.

use std::io::Write;
use std::net::{Ipv4Addr, UdpSocket};
use std::process::{Command, Stdio};

use serde_json::Value;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use super::setup::{OUTSIDE, PORT, idle, outside, resolve, running, serving};

/// The rows of `ctl top calls` for a destination.
fn calls_to(host: &Host, destination: &str) -> Vec<Value> {
    let listed: Value = serde_json::from_str(&host.ok("ctl top calls -o json")).expect("JSON");
    let all = listed["items"].as_array().into_iter().flatten();
    all.filter(|row| row["destination"] == destination).cloned().collect()
}

fn on_one_line(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

#[test]
fn a_failed_apply_names_the_wrong_port_or_name_that_only_its_release_calls() {
    let host = Host::alone(EngineKind::Classic);
    let release = |url: &str| {
        let web = running("web", &format!("wget -qO- {url} && exec sleep 1d"), "restart: always | depends_on: [redis]");
        project("p", &[running("redis", "exec /shop hello", "restart: always"), web])
    };
    host.apply(&release("redis:8080").replace("wget", "sleep 1; wget"));
    for (url, cause) in [
        ("redis:8081", "called `redis:8081`, where nothing listens; `redis` listens on 8080"),
        ("redsi:8080", "asked for `redsi`, but there is no such service; did you mean `redis`?"),
    ] {
        assert_has(&on_one_line(&host.submit("apply", &release(url)).expect(5).err), &[cause]);
        eventually("the rollback is over", || host.get("services").iter().all(|service| service["state"] == "running"));
        assert_has(&on_one_line(&host.ok("ctl why p/web")), &[cause]);
    }
}

#[test]
fn connections_are_counted_exactly_also_beside_a_crawler_and_not_when_that_is_off() {
    let host = Host::alone(EngineKind::Classic);
    let _outside = outside(&host);
    host.apply(&project("p", &[idle("db", "restart: always"), idle("web", "restart: always")]));
    host.apply(&project("q", &[idle("secret", "restart: always")]));
    let (_db, web, secret) = (serving(&host, "p-db-1"), host.task("p-web-1"), serving(&host, "q-secret-1"));
    let (db, to_db) = ((resolve(&web, "db")[0], PORT), format!("db:{PORT}"));
    let is_counted = |to: &str, column: &str, count: u64| calls_to(&host, to).iter().any(|row| row[column] == count);

    (0..100).for_each(|_| drop(web.net.tcp(db)));
    web.net.udp((OUTSIDE, PORT));
    assert!(web.net.connect((db.0, 0)).is_err(), "as a client does whose setting is empty");
    assert!(web.net.connect((db.0, 1)).is_err() && web.net.connect((secret.address, PORT)).is_err());
    eventually("all are counted", || is_counted(&to_db, "answered", 100) && is_counted("db:1", "refused", 1));
    assert!(is_counted(&to_db, "opened", 100) && is_counted(&format!("{OUTSIDE}:{PORT}/udp"), "opened", 1));
    eventually("another project's task has no name", || is_counted(&format!("{}:{PORT}", secret.address), "opened", 1));

    // The host drops these, so they never leave its namespace.
    host.net.sh("ip route add blackhole 198.18.0.0/15");
    web.net.enter(|| {
        let socket = UdpSocket::bind("0.0.0.0:0").expect("a socket");
        let first = Ipv4Addr::new(198, 18, 0, 0).to_bits();
        (0..100_000).for_each(|n| drop(socket.send_to(b"?", (Ipv4Addr::from(first + n), 9))));
    });
    host.net.sh("ip route del blackhole 198.18.0.0/15");
    drop(web.net.tcp(db));
    eventually("the database is still seen", || is_counted(&to_db, "answered", 101));
    let listed = host.sh("ctl top calls").expect(0);
    assert!(listed.out.lines().count() < 50 && listed.err.contains("p/web has more destinations"), "{}", listed.out);
    assert!(!host.ok("ctl get events -o json").contains("network-repaired"));

    // A port scan fills the sets for calls inside the cluster, but only those of its own service.
    let scanned = host.service_address("q/secret");
    (2..700).for_each(|port| drop(secret.net.connect((scanned, port))));
    drop(web.net.tcp(db));
    eventually("the scan is too large", || host.sh("ctl top calls").err.contains("q/secret has more destinations"));
    eventually("the other project is still counted", || is_counted(&to_db, "answered", 102));

    host.net.sh("nft flush ruleset");
    let has_table = || host.net.sh("nft list tables").contains("wherry_calls");
    eventually("the table is back", has_table);

    // Another program holds a table of that name, so the node can neither read nor replace it.
    let table = host.net.sh("nft list tables | grep wherry_calls");
    let mut owner = host.net.enter(|| Command::new("nft").arg("-i").stdin(Stdio::piped()).spawn().expect("nft"));
    let commands = owner.stdin.as_mut().expect("a pipe");
    writeln!(commands, "delete {0}; add {0} {{ flags owner; }}", table.trim()).expect("nft reads");
    eventually("the failure is reported", || host.sh("ctl top calls").err.contains("cannot count calls"));
    host.sh("ctl top calls").expect(1);
    // This closes its input, and the table goes with the process.
    owner.wait().expect("nft exits");
    eventually("the node counts again", || !host.sh("ctl top calls").err.contains("cannot count calls"));

    host.ok("ctl cluster settings --count-calls false");
    eventually("the table is gone", || !has_table());
    assert!(calls_to(&host, &to_db).is_empty());
}
