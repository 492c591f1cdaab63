//! Many previews cost nothing while nobody looks.

use std::time::Instant;

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::figures;
use tests_blackbox::docker::quorum::eventually;

use super::{previews, visit};

const COUNT: usize = 20;

#[test]
fn twenty_sleeping_previews_run_no_container_and_a_request_wakes_one() {
    let cluster = Cluster::of(3, Engines::Mixed);
    let host = &cluster.hosts[0];
    let keys = "    environment: {GREETING: '${WHERRY_PREVIEW}'}
    x-wherry: {http: {host: shop.test, port: 8080}, health: {http: {port: 8080, path: /healthz}}}\n";
    host.write("compose.yaml", &project("shop", &[service("web", "exec /shop hello", keys)]));
    host.ok(&format!(
        "ctl preview enable shop --domain apps.test --max {COUNT} --sleep-after 10s
         for n in $(seq {COUNT}); do ctl apply --preview pr-$n --no-wait; done"
    ));
    let running = || cluster.hosts.iter().map(|host| host.ok("docker ps -q")).collect::<String>();
    let asleep = || previews(host).iter().filter(|preview| preview["state"] == "sleeping").count();
    eventually("all sleep, and no container runs", || asleep() == COUNT && running().is_empty());

    let mut times = Vec::new();
    for (at, number) in [3, 11, 20].into_iter().enumerate() {
        let asked = Instant::now();
        let answer = visit(&cluster, at, &format!("https://web--shop-pr-{number}.apps.test"));
        assert!(answer.starts_with(&format!("pr-{number},")), "{answer}");
        times.push(asked.elapsed());
        assert!(at > 0 || asleep() == COUNT - 1, "only that one wakes");
    }
    figures::note(&format!("previews: of {COUNT} that sleep, three answered their first request after {times:.2?}"));
}
