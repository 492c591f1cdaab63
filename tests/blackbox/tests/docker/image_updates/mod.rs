//! Promise: a team learns that a tag points to a newer image. With `auto_update`, that image is installed after a
//! waiting time and a backup, and is rolled back if it fails.

mod backups;
mod failover;
mod lookups;
mod platforms;
mod rollout;
mod source;
mod withdrawn;

use std::collections::BTreeSet;

use serde_json::Value;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::publisher::{Manifest, Publisher, Request};
use tests_blackbox::docker::quorum::eventually;

/// Scripts for images. The first one answers with its image's version.
const WORKS: &str = "exec /shop hello";
const CRASHES: &str = "exit 7";

/// Project `app`, whose service `web` is updated as soon as a digest has that age; without an age, only on request.
fn app(publisher: &Publisher, min_age: Option<&str>) -> String {
    let auto_update = min_age.map_or("false".to_owned(), |age| format!("{{schedule: '@every 1s', min_age: {age}}}"));
    format!(
        "name: app
services:
  web:
    image: {}
    ports: ['8080:8080']
    stop_grace_period: 2s
    deploy: {{update_config: {{monitor: 500ms}}}}
    x-wherry:
      drain: 500ms
      health: {{http: {{port: 8080, path: /healthz}}}}
      auto_update: {auto_update}
",
        publisher.image
    )
}

/// The items of `ctl get images OPTIONS`.
#[track_caller]
fn images(host: &Host, options: &str) -> Vec<Value> {
    let list: Value = serde_json::from_str(&host.ok(&format!("ctl get images {options} -o json"))).expect("JSON");
    list["items"].as_array().expect("a list").clone()
}

/// Asks the registry now, and returns the status of the image of `app`.
#[track_caller]
fn check(host: &Host) -> Value {
    images(host, "-p app --check").remove(0)
}

/// Waits until the image of `app` is in this state with the tag at `latest`. It causes no lookup.
#[track_caller]
fn until_state(host: &Host, state: &str, latest: &Manifest) -> Value {
    let (mut status, mut shown) = (Value::Null, String::new());
    eventually(&format!("the image is {state}"), || {
        // There is no answer during an election.
        let list = host.ctl(&["get", "images", "-p", "app", "-o", "json"]).out;
        status = serde_json::from_str::<Value>(&list).unwrap_or_default()["items"][0].clone();
        let now = format!("{}: {}", status["state"], status["detail"]);
        if std::mem::replace(&mut shown, now) != shown {
            println!("{shown}");
        }
        status["state"] == state && status["latest_digest"] == latest.digest
    });
    status
}

/// Waits until the registry gets a request for a layer or a configuration.
#[track_caller]
fn until_download(publisher: &Publisher) {
    eventually("a node pulls", || publisher.take_requests().iter().any(Request::is_download));
}

/// The number of the newest release of `app`.
#[track_caller]
fn release(host: &Host) -> u64 {
    let projects = host.get("projects");
    projects.iter().find(|project| project["name"] == "app").and_then(|app| app["release"].as_u64()).expect("a number")
}

/// The version that answers at the published port.
#[track_caller]
fn served(host: &Host) -> String {
    host.engine.get(8080).expect("it answers").split(',').next().unwrap_or_default().to_owned()
}

/// The versions from which the host's engine has ever created a container.
#[track_caller]
fn versions_created(host: &Host) -> Vec<String> {
    let events = "docker events --since 1 --until $(date +%s.%N) -f type=container -f event=create -f label=version";
    let versions = host.ok(&format!("{events} --format '{{{{.Actor.Attributes.version}}}}'"));
    BTreeSet::from_iter(versions.lines().map(str::to_owned)).into_iter().collect()
}

#[track_caller]
fn time_ms(time: &Value) -> i64 {
    time.as_str().and_then(|text| text.parse::<jiff::Timestamp>().ok()).expect("a time").as_millisecond()
}
