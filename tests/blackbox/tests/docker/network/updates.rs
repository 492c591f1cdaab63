//! A client that looked a name up once loses nothing in updates, also when the old container must stop first.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::netns::{SILENCE, echo, exchange};
use tests_blackbox::docker::wire::get_within;
use tests_blackbox::docker::{PATIENCE, amount, until_true};

use crate::network::setup::{PORT, idle, resolve, running, serving};

#[test]
fn no_request_to_the_service_address_fails_though_the_program_is_slow_to_listen() {
    let host = Host::alone(EngineKind::Classic);
    let manifest = |release: u64| {
        let web = |name, order, port| {
            let keys = format!(
                "environment: {{GREETING: r{release}}} | ports: ['{port}:8080'] | deploy: {{update_config: {{order: {order}, monitor: 1s}}}}"
            );
            running(name, "sleep 1.5; exec /shop hello", &keys)
        };
        project("p", &[idle("client", ""), web("a", "start-first", 8001), web("b", "stop-first", 8002)])
    };
    host.apply(&manifest(0));
    let (client, gateway) = (host.task("p-client-1"), host.gateway());
    let targets =
        [(resolve(&client, "a")[0], 8080), (resolve(&client, "b")[0], 8080), (gateway, 8001), (gateway, 8002)];
    let ask = |target| client.net.enter(|| get_within(target, "/", PATIENCE));
    until_true("all listen", || targets.iter().all(|to| ask(*to).is_ok_and(|body| body.starts_with("r0,"))));
    let (done, answers) = (AtomicBool::new(false), targets.map(|_| Mutex::new(String::new())));
    let all_have = |release: &str| answers.iter().all(|last| last.lock().expect("a lock").starts_with(release));
    std::thread::scope(|scope| {
        for (target, last) in targets.into_iter().zip(&answers) {
            let done = &done;
            scope.spawn(move || {
                while !done.load(Ordering::Relaxed) {
                    let answer = ask(target).expect("every request is answered");
                    *last.lock().expect("a lock") = answer;
                    std::thread::sleep(Duration::from_millis(5));
                }
            });
        }
        let updates = scope.spawn(|| {
            for release in 1..=amount("WHERRY_UPDATES", 2) {
                host.apply(&manifest(release));
                // A client waits for its next SYN. If updates followed each other sooner, each SYN could meet one.
                until_true("the new release has answered each client", || all_have(&format!("r{release},")));
            }
        });
        let updated = updates.join();
        done.store(true, Ordering::Relaxed);
        updated.expect("the updates succeed");
    });
}

#[test]
fn udp_moves_to_the_next_container_and_tcp_drains() {
    let host = Host::alone(EngineKind::Containerd);
    let manifest = |release: u64| {
        let web = idle("web", &format!("environment: {{R: {release}}} | deploy: {{update_config: {{monitor: 1s}}}}"));
        project("p", &[idle("client", ""), web.replace("period: 1s", "period: 100s")])
    };
    host.apply(&manifest(1));
    let (client, old, vip) = (host.task("p-client-1"), serving(&host, "p-web-1"), host.service_address("p/web"));
    let (open, _) = client.net.connect((vip, PORT)).expect("connects");
    let flow = client.net.udp_socket((vip, PORT).into(), SILENCE);
    until_true("the flow has begun", || exchange(&flow, 1).is_ok());
    host.apply(&manifest(2));
    until_true("the next one has the name", || host.task("p-web-1").container != old.container);
    host.task("p-web-1").net.serve("next", ([0; 4], PORT));
    until_true("the same socket reaches it", || exchange(&flow, 1).is_ok_and(|greeting| greeting.server == "next"));
    // Longer than a task without clients drains.
    std::thread::sleep(Duration::from_secs(3));
    echo(&open, 1).expect("the old container waits for its client");
    drop(open);
    until_true("and goes with it", || host.engine.attempt(&["inspect", &old.container]).is_err());
}
