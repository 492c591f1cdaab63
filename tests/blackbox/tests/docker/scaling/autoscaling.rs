//! The replica count follows requests in flight, CPU use and a number that the service reports.

use std::time::Instant;

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::figures;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use super::clients::{Clients, on_each_host};
use super::{HEALTH, route, says, status, until_ready};

pub fn by_requests(cluster: &Cluster) {
    let (first, outside) = (&cluster.hosts[0], &cluster.switch);
    let scale = "scale: {max: 4, requests: 10, shrink_after: 10s}";
    let keys = format!("    ports: ['8100:8080']\n    x-wherry: {{{scale}, {}, {HEALTH}}}\n", route("sale.test"));
    let manifest = project("sale", &[service("web", "exec /shop hello", &keys)]);
    says(cluster, "quota set sale --replicas 3 --priority 5");
    assert_has(&first.submit("apply", &manifest).expect(1).err, &["could use 4 replicas"]);
    says(cluster, "quota set sale --replicas 4");
    first.apply(&manifest);
    assert_has(&says(cluster, "quota list"), &["sale", " 5 ", "4 of 4"]);

    let eight = || Clients::start(outside, on_each_host(80), "sale.test/slow", 8, 0);
    let (usual, by_port) = (eight(), Clients::start(outside, on_each_host(8100), "any/", 1, 20));
    let (more, doubled) = (eight(), Instant::now());
    eventually("more replicas are ordered", || status(cluster, "sale/web")["replicas"] == 2);
    figures::note(&format!("scaling: replicas were ordered {:.1?} after the load doubled", doubled.elapsed()));
    until_ready(cluster, "sale/web", 2);
    first.apply(&manifest);
    assert_eq!(status(cluster, "sale/web")["replicas"], 2);
    assert_has(&says(cluster, "why sale/web"), &["scaled from 1 to 2", "requests in flight (target: 10"]);

    assert_eq!(more.failures(), []);
    until_ready(cluster, "sale/web", 1);
    assert_eq!([usual.failures(), by_port.failures()].concat(), []);
}

pub fn by_cpu_and_metric(cluster: &Cluster) {
    let queue = |port: u16| {
        let metric = format!("metric: {{port: {port}, path: /, name: jobs, target: 10}}");
        format!("    environment: {{GREETING: \"jobs 25\\n#\"}}\n    x-wherry: {{scale: {{max: 5, {metric}}}}}\n")
    };
    let services = [
        service("busy", "while :; do :; done", "    cpus: 0.05\n    x-wherry: {scale: {max: 2, cpu: 0.01}}\n"),
        service("queue", "exec /shop hello", &queue(8080)),
        service("deaf", "exec /shop hello", &queue(9)),
    ];
    cluster.hosts[0].apply(&project("work", &services));
    until_ready(cluster, "work/queue", 3);
    eventually("the cause is named", || says(cluster, "why work/deaf").contains("cannot be read: on port 9"));
    until_ready(cluster, "work/busy", 2);
    eventually("its limit is an alert", || says(cluster, "get alerts").contains("scale-limit"));
}
