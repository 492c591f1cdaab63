//! After the servers are restored from an old backup, what the nodes really have decides where data is, and nothing
//! that was replaced since comes back unasked.

use rustix::process::Signal;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::{EngineKind, Engines};
use tests_blackbox::gateway::backend;
use tests_blackbox::gateway::site::assert_has;

use super::setup::{database, hosts, mounting, one_host, put_row, row, until_says};

const ADA: &str = "'ada:$apr1$sample$DTA942pxBaHzHJqc0Bfy01'";
const BOB: &str = "'bob:$apr1$sample$2BYHFtfaB55EzUS0swuSb1'";

#[test]
fn a_stopped_service_that_no_backup_knows_finds_its_data() {
    let cluster = hosts(2, Engines::Mixed);
    let (first, second) = (&cluster.hosts[0], &cluster.hosts[1]);
    first.ok("ctl server backup backup; ctl node drain pi");
    for name in ["unknown", "moved"] {
        first.apply(&database(name, "data", "{}"));
        put_row(second, &format!("{name}-db-1"), "first");
    }
    first.ok("ctl node activate pi; ctl volume move moved/data --to pi --yes");
    put_row(first, "moved-db-1", "second");
    first.ok("ctl stop unknown/db moved/db");

    first.end("orchestrator", Signal::KILL);
    std::fs::remove_dir_all(first.path("server")).expect("it is there");
    first.ctl(&["server", "restore", "backup", "--dir", &first.path(""), "--listen", "10.88.0.1"]).expect(0);
    until_says(first, "ctl volume list | grep -c _data", "3");
    first.apply(&database("unknown", "data", "{}"));
    assert_eq!(row(second, "unknown-db-1").as_deref(), Some("first"));

    let refused = first.submit("apply", &database("moved", "data", "{}")).expect(1).err;
    assert!(refused.contains("ctl volume use moved/"), "{refused}");
    first.ok("ctl volume use moved/data --node pi --yes");
    first.apply(&database("moved", "data", "{}"));
    assert_eq!(row(first, "moved-db-1").as_deref(), Some("second"));
}

#[test]
fn a_restore_brings_back_no_old_password_volume_or_user() {
    let host = one_host(EngineKind::Classic);
    let import = |name: &str, users: &[&str]| {
        let users = users.join(", ");
        host.write("login.yaml", &format!("http: {{middlewares: {{{name}: {{basicAuth: {{users: [{users}]}}}}}}}}"));
        host.ok("ctl gateway middleware import login.yaml --replace 2>&1")
    };
    let until_answer = |login: &str, site: &str, status: &str| {
        let curl =
            format!("curl -so /dev/null -w '%{{http_code}}' --connect-to ::127.0.0.1: -u {login} http://{site}.test/");
        until_says(&host, &format!("{curl} || true"), status);
    };
    let routed = |name: &str| {
        let http = format!("{{host: {name}.test, scheme: http, port: 9000, middlewares: [{name}]}}");
        mounting(name, &[], &format!("x-wherry: {{http: {http}}}"))
    };
    let sites = ["same", "changed"];
    sites.iter().for_each(|name| _ = import(name, &[ADA, BOB]));
    let wiki = project("wiki", &sites.map(routed));
    host.apply(&wiki);
    for name in sites {
        backend::start(&host.task(&format!("wiki-{name}-1")).net, "0.0.0.0:9000");
    }
    let db = mounting("db", &["d:/data"], "environment: [PW]");
    host.write("compose.yaml", &(project("vars", &[db]) + "volumes: {d: {name: '${VOL}'}}\n"));
    let store = |password: &str, volume: &str| {
        host.ok(&format!("echo {password} | ctl env set PW -p vars; ctl env set --plain VOL={volume} -p vars"));
    };
    store("old-password", "pg16");
    host.ok("ctl apply; ctl server backup backup");
    store("new-password", "pg17");
    host.ok("ctl apply");
    import("changed", &[ADA]);
    until_answer("bob:b", "changed", "401");
    let containers = host.running_containers();

    let restore = || {
        host.end("orchestrator", Signal::KILL);
        let said =
            host.ctl(&["server", "restore", "backup", "--dir", &host.path(""), "--yes", "--keep-flags"]).expect(0);
        said.out + &said.err
    };
    assert_has(&restore(), &["these middlewares were changed or removed after the backup", "operator list"]);
    import("same", &[ADA]);
    until_answer("bob:b", "same", "401");
    until_answer("bob:b", "changed", "401");
    until_answer("ada:a", "changed", "200");
    assert_has(&host.ok("ctl why wiki"), &["changed: routes were detached"]);
    assert_has(&host.submit("apply", &wiki).expect(1).err, &["`changed` was changed or removed"]);
    assert_has(&import("changed", &[ADA]), &["routes of wiki/changed keep their earlier middlewares"]);
    host.apply(&wiki);
    assert!(!host.ok("ctl why wiki").contains("detached"));

    host.refuses("ctl apply", "(PW, VOL)");
    assert_has(
        &host.sh("ctl doctor").out.split_whitespace().collect::<Vec<_>>().join(" "),
        &["vars cannot be deployed"],
    );
    assert_has(&host.ok("exec 2>&1; ctl env list; ctl plan"), &["pg16 (unconfirmed)", "an apply would be refused"]);
    store("new-password", "pg17");
    host.ok("ctl apply");
    assert_eq!(host.running_containers(), containers);

    restore();
    host.refuses("ctl apply", "`ctl env confirm -p vars`");
    host.ok("ctl env confirm -p vars; ctl apply");
    assert_eq!(host.ok("ctl exec db -- /bin/sh -c 'echo $PW'"), "old-password");
}
