//! Promise: a service of four replicas is updated under load, again and again, and no request fails: through a published
//! port and through its name, with a connection for each request and with kept ones.
//!
//! The same holds for ten replicas whose updates overlap. An answer that takes long is given, too, by the container that began it.
//!
//! Short by default; `make update-load` sets `WHERRY_UPDATES` and `WHERRY_REQUESTS` for the long form.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::{Duration, Instant};

use tests_blackbox::docker::amount;
use tests_blackbox::docker::dev::{Dev, project, service};
use tests_blackbox::docker::load::{Clients, Way};
use tests_blackbox::docker::wire::free_port;
use tests_blackbox::docker::{IMAGE, figures, until_true};

const REPLICAS: usize = 4;

fn manifest(project: &str, port: u16, release: usize) -> String {
    format!(
        "name: {project}
services:
  web:
    image: {IMAGE}
    command: [\"hello\"]
    environment: {{GREETING: release-{release}}}
    ports: [\"{port}:8080\"]
    healthcheck: {{test: [CMD, /shop, check], interval: 2s, timeout: 5s, retries: 5, start_interval: 200ms}}
    deploy: {{replicas: {REPLICAS}, update_config: {{monitor: 1s}}}}
"
    )
}

#[test]
fn no_request_fails_while_four_replicas_are_updated() {
    let (updates, requests) = (amount("WHERRY_UPDATES", 2), amount("WHERRY_REQUESTS", 20_000));
    let mut dev = Dev::start("load");
    let (port, project) = (free_port(), format!("load-{}", dev.unique));
    let apply = |dev: &Dev, release: u64| {
        let path = dev.write("load.yaml", &manifest(&project, port, release as usize));
        let begun = Instant::now();
        dev.ctl(&["apply", "--timeout", "90s", "-f", &path]).expect(0);
        begun.elapsed()
    };
    apply(&dev, 0);
    let name = format!("web.{project}.svc.cluster.local");
    let ways = [Way::Port(port), Way::Name { resolver: dev.resolver(), name, port: 8080 }];
    let clients = Clients::on(&ways);
    let begun = Instant::now();
    let mut took = Vec::new();
    for release in 1..=updates {
        let before = dev.containers(&project);
        took.push(apply(&dev, release));
        // The last one drains a little longer than its successor is waited for.
        until_true("all were replaced", || {
            let after = dev.containers(&project);
            after.len() == REPLICAS && after.values().all(|c| before.values().all(|b| b.id != c.id))
        });
        // The load is spread evenly over the updates.
        while clients.answered() < requests * release / updates {
            std::thread::sleep(Duration::from_millis(10));
        }
    }
    let lasted = begun.elapsed();
    let tally = clients.stop();
    let (total, failed) = (tally.total(), tally.failed.len());
    let median = figures::median(&took);
    figures::note(&format!(
        "update under load: {updates} updates of {REPLICAS} replicas, {failed} failed of {total} requests in \
         {lasted:.1?} ({:?}), one update {median:.1?} in the median",
        tally.answered
    ));
    tally.assert_spotless();
    for release in 0..=updates {
        assert!(tally.releases.contains_key(&format!("release-{release}")), "{:?}", tally.releases);
    }
    dev.down();
}

/// In release 2, the last replica exits three seconds after its start.
fn without_update_config(project: &str, port: u16, release: usize) -> String {
    let script = "[ $GREETING.$SLOT != release-2.10 ] || { /shop hello & sleep 3; exit 7; }; exec /shop hello";
    let more = format!(
        "    environment: {{GREETING: release-{release}, SLOT: '{{{{.Task.Slot}}}}'}}\n    ports: ['{port}:8080']\n    \
         healthcheck: {{test: [CMD, /shop, check], interval: 2s, timeout: 5s, retries: 5, start_interval: 200ms}}\n    \
         deploy: {{replicas: 10, rollback_config: {{parallelism: 0, monitor: 1s}}}}\n"
    );
    self::project(project, &[service("web", script, &more)])
}

#[test]
fn replicas_are_monitored_at_the_same_time_and_a_late_crash_rolls_all_back() {
    let mut dev = Dev::start("overlap");
    let (port, project) = (free_port(), format!("overlap-{}", dev.unique));
    let apply = |release: usize, exit: i32| {
        let path = dev.write("overlap.yaml", &without_update_config(&project, port, release));
        dev.ctl(&["apply", "--timeout", "120s", "-f", &path]).expect(exit)
    };
    apply(0, 0);
    let (clients, begun) = (Clients::on(&[Way::Port(port)]), Instant::now());
    apply(1, 0);
    figures::note(&format!("an update of 10 replicas under load: {:.1?}", begun.elapsed()));
    let has_drained =
        || dev.json(&["get", "tasks", "-o", "json"])["items"].as_array().is_some_and(|all| all.len() == 10);
    until_true("the old tasks are gone", has_drained);
    clients.stop().assert_spotless();
    let tasks = dev.get("tasks");
    let created = |slot: usize| {
        let at = tasks[&format!("{project}/web.{slot}")]["created_at"].as_str().expect("a time");
        at.parse::<jiff::Timestamp>().expect("RFC 3339").as_millisecond()
    };
    assert!(created(2) >= created(1) + 4_900, "the first replica is monitored alone");
    assert!((2..10).any(|slot| created(slot + 1) < created(slot) + 4_900), "no other has waited for that");

    assert!(apply(2, 5).err.contains("web.10"));
    let answers =
        |task: &String| dev.ctl(&["exec", task, "--", "sh", "-c", "echo $GREETING"]).out.trim() == "release-1";
    until_true("all run the earlier release", || {
        (1..=10).map(|slot| format!("{project}/web.{slot}")).all(|t| answers(&t))
    });
    dev.down();
}

/// Its answer takes ten seconds.
fn slow(release: usize, port: u16) -> String {
    let script = "mkdir -p /www/cgi-bin; \
                  printf '#!/bin/sh\\nsleep 10\\nprintf \"Content-Type: text/plain\\\\r\\\\n\\\\r\\\\n$RELEASE\"\\n' >/www/cgi-bin/slow; \
                  chmod +x /www/cgi-bin/slow; exec httpd -f -p 8080 -h /www";
    let more = format!(
        "    init: true\n    environment: {{RELEASE: \"release-{release}\"}}\n    ports: [\"{port}:8080\"]\n    \
         deploy: {{update_config: {{monitor: 1s}}}}\n"
    );
    project("slow", &[service("web", script, &more).replace("stop_grace_period: 1s", "stop_grace_period: 15s")])
}

#[test]
fn a_request_that_began_before_an_update_gets_its_answer() {
    let mut dev = Dev::start("slow");
    let port = free_port();
    dev.apply(&slow(1, port)).expect(0);
    let old = dev.container("slow/web.1");
    let asked = std::thread::spawn(move || {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        stream.write_all(b"GET /cgi-bin/slow HTTP/1.0\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        std::io::Result::Ok((answer, Instant::now()))
    });
    std::thread::sleep(Duration::from_millis(500));
    dev.apply(&slow(2, port)).expect(0);
    assert!(!asked.is_finished(), "the update is over before the answer is there");
    let (answer, at) = asked.join().expect("the client does not panic").expect("an answer");
    assert!(answer.contains(" 200 ") && answer.ends_with("release-1"), "{answer:?}");
    until_true("the old container goes with its last client", || {
        dev.containers("slow").values().all(|container| container.id != old)
    });
    assert!(at.elapsed() < Duration::from_secs(5), "it waited for its grace: {:?}", at.elapsed());
    dev.down();
}
