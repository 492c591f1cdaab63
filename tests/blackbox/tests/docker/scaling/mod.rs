//! On three hosts that are all servers, services grow and shrink with their load, sleep and wake, and releases are
//! tried on a few requests. `make scaling` prints how long each took.

mod autoscaling;
mod canary;
mod clients;
mod sleep;

use serde_json::Value;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::quorum::{ctl, eventually, start_servers};

/// Keys of `x-wherry` for the examples' `hello`.
const HEALTH: &str = "drain: 1s, health: {http: {port: 8080, path: /healthz}, interval: 500ms, retries: 20}";

#[test]
fn services_follow_their_load_and_sleep_without_it() {
    let cluster = start_servers(Cluster::wired(3, Engines::Mixed));
    let monitor = sleep::deploy(&cluster);
    autoscaling::by_requests(&cluster);
    sleep::a_monitor_lets_it_sleep(&cluster, monitor);
    sleep::each_way_wakes(&cluster);
    sleep::a_job_wakes_a_service_on_its_data(&cluster);
    let users = sleep::keep_using(&cluster);
    autoscaling::by_cpu_and_metric(&cluster);
    sleep::only_the_unused_sleep(&cluster, users);
}

#[test]
fn releases_are_tried_on_a_share_of_requests() {
    let cluster = start_servers(Cluster::wired(3, Engines::Mixed));
    canary::a_failing_release_is_rolled_back(&cluster);
    canary::a_good_release_outlives_its_leader(&cluster);
    canary::blue_green_switches_all_clients_and_back(&cluster);
}

fn route(host: &str) -> String {
    format!("http: {{host: {host}, scheme: http, port: 8080}}")
}

#[track_caller]
fn says(cluster: &Cluster, line: &str) -> String {
    ctl(&cluster.hosts[0], line).expect(0).out
}

fn status(cluster: &Cluster, name: &str) -> Value {
    cluster.hosts[0].get("services").into_iter().find(|service| service["name"] == name).expect("it exists")
}

#[track_caller]
fn until_ready(cluster: &Cluster, name: &str, count: u64) {
    eventually(&format!("{name} has {count} replicas, and no other task"), || {
        let (service, prefix) = (status(cluster, name), format!("{name}."));
        let is_own = |task: &Value| task["name"].as_str().is_some_and(|task| task.starts_with(&prefix));
        service["replicas"] == count
            && service["ready"] == count
            && cluster.hosts[0].get("tasks").into_iter().filter(is_own).count() as u64 == count
    });
}
