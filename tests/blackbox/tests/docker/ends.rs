//! Promise: a service has the time that its start takes, what is done stays done, what was stopped starts again, and who had to
//! be killed is told.

use std::net::TcpListener;

use tests_blackbox::docker::dev::Dev;
use tests_blackbox::docker::engine::docker;
use tests_blackbox::docker::wire::free_port;
use tests_blackbox::docker::{IMAGE, until_true};

fn restarts(dev: &Dev, task: &str) -> u64 {
    dev.get("tasks")[task]["restarts"].as_u64().expect("a number")
}

#[test]
fn starts_and_ends_are_taken_for_what_they_are() {
    let mut dev = Dev::start("ends");
    let project = format!("ends-{}", dev.unique);
    let port = free_port();
    // Docker would call `slow` unhealthy after 4 s, and healthy after 8.
    let manifest = |published: u16, job: &str| {
        format!(
            "name: {project}
services:
  slow:
    image: {IMAGE}
    init: true
    entrypoint: [/bin/sh, -c, 'sleep 8; touch /up; exec sleep 1000']
    healthcheck: {{test: [CMD, /bin/sh, -c, 'test -f /up'], interval: 2s, retries: 2}}
  seed:
    image: {IMAGE}
    entrypoint: [/bin/sh, -c, 'sleep 1; echo filled']
  polite:
    image: {IMAGE}
    entrypoint: [/bin/sh, -c, 'trap \"exit 0\" TERM; while :; do sleep 0.1; done']
  deaf:
    image: {IMAGE}
    ports: ['{published}:8080']
    stop_grace_period: 1s
    entrypoint: [/bin/sh, -c, 'while :; do sleep 1; done']
{job}"
        )
    };
    dev.apply(&manifest(port, "")).expect(0);
    let task = |service: &str| format!("{project}/{service}.1");
    assert_eq!(dev.get("tasks")[&task("seed")]["state"], "complete");
    assert_eq!((restarts(&dev, &task("seed")), restarts(&dev, &task("slow"))), (0, 0));

    docker(&["stop", &dev.container(&task("polite"))]);
    until_true("what somebody stopped starts again", || restarts(&dev, &task("polite")) == 1);

    let migrate = format!(
        "  migrate:\n    image: {IMAGE}\n    restart: 'no'\n    entrypoint: [/bin/sh, -c, 'sleep 4; exit 3']\n"
    );
    let said = dev.apply(&manifest(port, &migrate)).expect(1);
    assert!(said.err.contains("exit code 3"), "how it ended is told: {}", said.err);

    let taken = TcpListener::bind("0.0.0.0:0").expect("a port");
    let number = taken.local_addr().expect("an address").port();
    let said = dev.apply(&manifest(number, "")).expect(1);
    assert!(said.err.contains(&format!("port {number} cannot be published")), "{}", said.err);
    let listed = dev.ctl(&["ps"]).expect(0);
    assert!(listed.out.contains(&format!("port {number} cannot be published")), "{}", listed.out);

    let said = dev.ctl(&["delete", "project", &project, "--yes"]).expect(0);
    let told: Vec<&str> = said.err.lines().filter(|line| line.contains("had to be killed")).collect();
    assert_eq!(told.len(), 1, "{}", said.err);
    assert!(
        told[0].starts_with(&format!("{} had to be killed: the container had not exited 1s", task("deaf")))
            && told[0].contains("init: true"),
        "{told:?}"
    );
    dev.down();
}
