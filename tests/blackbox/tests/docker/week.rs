//! Promise: a team's week with migrations, staging and an upgrade of PostgreSQL goes as the guides say, and leaves no
//! password behind. This makes three hosts, two laptops and S3; `tests/week/week.py` plays the week on them.

use std::process::Command;

use serde_json::{Value, json};
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::quorum::start_servers;

use crate::copies::backups::{SECRET, start_s3};

const NAMES: [&str; 5] = ["h0", "h1", "h2", "ada", "bob"];
const HOSTS: usize = 3;

/// The fields of `Machine` in `tests/week/office.py`.
fn machine(cluster: &Cluster, at: usize) -> Value {
    let host = &cluster.hosts[at];
    let programs = host.program.parent().expect("a directory").display();
    let path = format!("{programs}:{}", std::env::var("PATH").unwrap_or_default());
    let mut variables = json!({"PATH": path, "DOCKER_HOST": host.engine.host()});
    if at < HOSTS {
        variables["WHERRY_SOCKET"] = json!(host.path("run/api.sock"));
    }
    json!({
        "name": NAMES[at], "address": Cluster::address(at), "home": host.engine.beside(),
        "nsenter": host.engine.nsenter(), "variables": variables,
    })
}

#[test]
fn two_people_follow_the_guides_and_the_password_stays_sealed() {
    let tests = tests_blackbox::TESTS_DIR;
    // No other test needs this image, which takes a minute the first time.
    let built = Command::new(format!("{tests}/servers/build")).arg("postgres-17").status();
    assert!(built.expect("the script runs").success());

    let mut cluster = Cluster::wired(NAMES.len(), Engines::Mixed);
    for (at, host) in cluster.hosts.iter().enumerate() {
        host.engine.resize(3072);
        let images: &[&str] = if at < HOSTS { &["postgres:15", "postgres:17"] } else { &["python:3.11-slim"] };
        images.iter().for_each(|image| host.engine.load_server(image));
    }
    let mut machines = Vec::from_iter((0..NAMES.len()).map(|at| machine(&cluster, at)));
    machines.push(json!({
        "name": "switch", "address": SWITCH, "home": machines[0]["home"],
        "nsenter": format!("--net={}", cluster.switch.path()), "variables": {"PATH": machines[0]["variables"]["PATH"]},
    }));
    let laptops = cluster.hosts.split_off(HOSTS);
    laptops[0].write("keys", &format!("AWS_ACCESS_KEY_ID=tester\nAWS_SECRET_ACCESS_KEY={SECRET}\n"));
    let cluster = start_servers(cluster);
    let bucket = tempfile::tempdir().expect("a temporary directory");
    let _s3 = start_s3(&cluster, bucket.path());

    let mut week = Command::new("python3");
    week.arg("-B").arg(format!("{tests}/week/week.py")).env("WHERRY_MACHINES", json!(machines).to_string());
    week.env("WHERRY_BUCKET", format!("s3:http://{SWITCH}:9000/backups"));
    assert!(week.status().expect("python3 runs").success(), "the week has failed; its output is above");
}
