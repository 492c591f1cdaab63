//! Canary and blue-green updates under load.

use std::time::Instant;

use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::figures;
use tests_blackbox::docker::quorum::{eventually, leader, running, start_again, until_whole};
use tests_blackbox::gateway::site::assert_has;

use super::clients::{Clients, on_each_host};
use super::{HEALTH, route, says, status, until_ready};

/// The role `frontend` passes its health check, and answers 502 without its backend.
fn shop(role: &str, version: &str, update: &str) -> String {
    let keys = format!(
        "    environment: {{GREETING: {version}, LISTEN: '0.0.0.0:8080', BACKEND_URL: 'http://127.0.0.1:1'}}
    ports: ['8300:8080']\n    deploy: {{replicas: 2, update_config: {{monitor: 500ms}}}}
    x-wherry: {{update: {{{update}}}, lost_after: 1m, {}, {HEALTH}}}\n",
        route("shop.test")
    );
    project("shop", &[service("web", &format!("exec /shop {role}"), &keys)])
}

/// Through the gateways, and through the published ports.
fn clients(cluster: &Cluster, rest_ms: u64) -> [Clients; 2] {
    [80, 8300].map(|port| Clients::start(&cluster.switch, on_each_host(port), "shop.test/", 1, rest_ms))
}

pub fn a_failing_release_is_rolled_back(cluster: &Cluster) {
    let (first, steps) = (&cluster.hosts[0], "canary: {steps: [10%, 50%], each: 1m}");
    first.apply(&shop("hello", "v1", steps));
    let containers = || Vec::from_iter(cluster.hosts.iter().flat_map(running));
    let (before, [routed, published], applied) = (containers(), clients(cluster, 98), Instant::now());
    let said = first.submit("apply", &shop("frontend", "bad", steps)).expect(5).err;
    assert_has(&said, &["canary step 1 of 2 (10%) was rejected", "failed on the new version, and 0 of"]);
    eventually("only the old containers run", || containers() == before);
    assert_eq!(published.failures(), []);
    let failures = routed.failures();
    let last = failures.last().expect("the canary got requests").0 - applied;
    figures::note(&format!(
        "canary: {} requests failed at 10 a second, the last {last:.1?} after apply",
        failures.len()
    ));
}

pub fn a_good_release_outlives_its_leader(cluster: &Cluster) {
    let [routed, published] = clients(cluster, 10);
    let said =
        cluster.hosts[0].apply(&shop("hello", "v2", "canary: {steps: [20%, 50%], each: 3s, promote: manual}")).err;
    assert_has(
        &said,
        &[
            "canary step 1 of 2 (20%)",
            "step 1 of 2 (20%) passed",
            "is waiting for you to run `ctl rollout promote shop/web`",
        ],
    );
    eventually("a fifth of the requests", || (30..=50).contains(&routed.share("v2", 200)));
    assert_eq!(published.share("v1", 30), 30);

    let leader = leader(cluster);
    says(cluster, "rollout promote shop/web");
    cluster.hosts[leader].end("orchestrator", Signal::KILL);
    start_again(cluster, leader);
    until_whole(cluster);
    eventually("the second step passes", || says(cluster, "why shop/web").contains("(50%) has passed"));
    eventually("half of the requests", || (40..=60).contains(&routed.share("v2", 100)));
    says(cluster, "rollout promote shop/web");
    eventually("it is done", || status(cluster, "shop/web")["rollout"]["state"] == "done");
    until_ready(cluster, "shop/web", 2);
    assert_eq!([routed.share("v2", 30), published.share("v2", 30)], [30, 30]);
    assert_eq!([routed.failures(), published.failures()].concat(), []);
}

pub fn blue_green_switches_all_clients_and_back(cluster: &Cluster) {
    let all = clients(cluster, 10);
    let get_only = |version| all.iter().all(|clients| clients.share(version, 30) == 30);
    cluster.hosts[0].write("green.yaml", &shop("hello", "v3", "blue_green: {each: 10m}"));
    cluster.hosts[0].ok("ctl apply --no-wait -f green.yaml");
    eventually("a full new set", || says(cluster, "rollout status shop/web").contains("(0%) is being observed"));
    assert!(status(cluster, "shop/web")["ready"] == 4 && get_only("v2"));
    says(cluster, "rollout promote shop/web");
    eventually("all clients get the new version", || get_only("v3"));
    says(cluster, "rollout abort shop/web");
    until_ready(cluster, "shop/web", 2);
    assert!(get_only("v2"));
    assert_eq!(all.map(Clients::failures).concat(), []);
}
