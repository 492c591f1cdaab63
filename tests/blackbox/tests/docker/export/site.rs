//! The hosts and services of these tests.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::private_engine::Options;

/// Outlasts a backoff, the pace of a node's reports, and the long form's backlog.
const PATIENCE: Duration = Duration::from_secs(120);
/// A shell function: `lines FIRST LAST` prints numbered lines of about 100 bytes.
const LINES: &str = r#"lines() { seq $1 $2 | awk '{ print "line", $1, "level=info method=GET path=/api/orders/" $1 * 7 \
    " status=200 agent=\"Mozilla/5.0\" took=" rand() }'; }"#;

pub fn cluster(engines: &[Options]) -> Cluster {
    Cluster::wired_with(engines).started()
}

/// Adds the image and a script to the keys of a service.
pub fn service(script: &str, mut keys: Value) -> Value {
    keys["entrypoint"] = json!(["sh", "-c", format!("{LINES}; {script}").replace('$', "$$")]);
    (keys["image"], keys["init"], keys["healthcheck"]) = (json!(IMAGE), json!(true), json!({"disable": true}));
    keys
}

pub fn apply(host: &Host, project: &str, services: Value) {
    host.apply(&json!({"name": project, "services": services}).to_string());
}

/// Its item in `ctl export list`.
pub fn listed(host: &Host, export: &str) -> Value {
    let list: Value = serde_json::from_str(&host.ok("ctl export list -o json")).expect("JSON");
    list["items"].as_array().expect("a list").iter().find(|item| item["name"] == export).expect("it exists").clone()
}

#[track_caller]
pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < PATIENCE, "not within {PATIENCE:?}: {what}");
        std::thread::sleep(Duration::from_millis(200));
    }
    println!("after {:.1?}: {what}", begun.elapsed());
}
