//! Docker stops on one host. Its tasks leave the balancing at once and run elsewhere, and `ctl` says so.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::quorum::{eventually, running, web};
use tests_blackbox::docker::wire::get_within;
use tests_blackbox::docker::{amount, figures};

/// When each request through the first two hosts began that has failed, and how many there were in all.
fn requests(cluster_switch: &tests_blackbox::docker::netns::Netns, stop: &AtomicBool) -> (Vec<Instant>, usize) {
    cluster_switch.enter(|| {
        let (mut failed, mut count) = (Vec::new(), 0);
        while !stop.load(Ordering::Relaxed) {
            let began = Instant::now();
            failed.extend(
                get_within((Cluster::address(count % 2), 8000), "/", Duration::from_secs(10)).err().map(|_| began),
            );
            count += 1;
            std::thread::sleep(Duration::from_millis(5));
        }
        (failed, count)
    })
}

#[test]
fn tasks_leave_the_balancing_and_run_elsewhere() {
    let Cluster { mut hosts, switch } = Cluster::for_failover(3, Engines::Mixed).started();
    let on_third = "    deploy: {placement: {constraints: [node.hostname == pi-3]}}\n";
    let db = service("db", "exec /shop hello", &format!("    volumes: ['data:/data']\n{on_third}"));
    hosts[0].apply(&(project("p", &[web("web", 8000, 4), db]) + "volumes: {data: {}}"));
    let elsewhere = |hosts: &[tests_blackbox::docker::host::Host]| running(&hosts[0]).len() + running(&hosts[1]).len();
    for _ in 0..amount("WHERRY_ENGINE_STOPS", 1) {
        assert!(elsewhere(&hosts) < 4, "the third host has a replica");
        let pids = hosts[2].ok("docker inspect -f '{{.State.Pid}}' $(docker ps -q)");
        let stop = AtomicBool::new(false);
        let (ended, moved, (failed, count)) = std::thread::scope(|scope| {
            let load = scope.spawn(|| requests(&switch, &stop));
            let (others, third) = hosts.split_at_mut(2);
            let stopping = scope.spawn(|| third[0].engine.stop());
            let begun = Instant::now();
            while pids.lines().any(|pid| std::path::Path::new(&format!("/proc/{pid}/ns/net")).exists())
                && begun.elapsed().as_secs() < 60
            {
                std::thread::sleep(Duration::from_millis(5));
            }
            let ended = Instant::now();
            while elsewhere(others) < 4 && ended.elapsed().as_secs() < 60 {
                std::thread::sleep(Duration::from_millis(50));
            }
            let moved = ended.elapsed();
            std::thread::sleep(Duration::from_secs(2));
            stop.store(true, Ordering::Relaxed);
            stopping.join().expect("the engine stops");
            (ended, moved, load.join().expect("the client works"))
        });
        let last = failed.iter().max().map_or(Duration::ZERO, |began| began.saturating_duration_since(ended));
        let lost = failed.len();
        figures::note(&format!(
            "Docker stopped: {lost} of {count} requests failed, the last {last:.1?} after the exit; replaced after {moved:.1?}"
        ));
        assert!(
            last < moved && elsewhere(&hosts) == 4,
            "requests failed until {last:?}, and tasks moved after {moved:?}"
        );

        let why = hosts[0].ok("ctl why p/db");
        assert!(why.contains("is lost on pi-3") && why.contains("systemctl restart docker"), "{why}");
        let alerts = hosts[0].get("alerts");
        assert!(alerts.len() == 1 && alerts[0]["kind"] == "engine-down", "{alerts:?}");
        assert_eq!(alerts[0]["affected"][0], "p/db has no ready task");

        hosts[2].engine.begin();
        let is_whole = || {
            let tasks = hosts[0].get("tasks");
            tasks.len() == 5 && tasks.iter().all(|task| task["state"] == "ready")
        };
        eventually("the database is back, and no replica is surplus", is_whole);
        assert!(hosts[0].get("alerts").is_empty());
        if amount("WHERRY_ENGINE_STOPS", 1) > 1 {
            hosts[0].ok("ctl rebalance");
            eventually("the tasks are spread", is_whole);
        }
    }
}
