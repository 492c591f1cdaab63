//! `network_mode: host` and `service:NAME`, with names and health checks.

use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::until_true;
use tests_blackbox::docker::wire::{get, get_local};

use crate::network::setup::{idle, resolve, running};

#[test]
fn services_on_the_network_of_the_host_and_of_another_service_are_found_and_checked() {
    let host = Host::alone(EngineKind::Installed);
    let manifest = |release: u32| {
        let quick = "deploy: {update_config: {monitor: 1s}}";
        let hello = |name: &str, mode: &str| {
            let check = "x-wherry: {health: {http: {port: 8080, path: /healthz}}}";
            running(
                name,
                "exec /shop hello",
                &format!("network_mode: '{mode}' | environment: {{GREETING: {name}}} | {check} | {quick}"),
            )
        };
        let vpn = idle("vpn", &format!("ports: ['8000:8080'] | environment: {{R: {release}}} | {quick}"));
        project("p", &[idle("client", ""), hello("exporter", "host"), vpn, hello("inside", "service:vpn")])
    };
    host.apply(&manifest(1));
    assert_eq!(host.get("tasks").iter().filter(|task| task["health"] == "healthy").count(), 2);
    let client = host.task("p-client-1");
    let answers = |name: &str, as_whom: &str| {
        let address = resolve(&client, name)[0];
        client.net.enter(|| get((address, 8080), "/")).is_ok_and(|body| body.starts_with(as_whom))
    };
    assert!(answers("exporter", "exporter"));
    for asker in ["p-exporter-1", "p-inside-1"] {
        host.engine.docker(&["exec", asker, "/shop", "check", "http://vpn:8080/healthz"]);
    }
    let is_reached =
        || answers("vpn", "inside") && answers("inside", "inside") && host.net.enter(|| get_local(8000, "/")).is_ok();
    assert!(is_reached());

    let first = host.task("p-vpn-1").container;
    host.engine.docker(&["kill", &first]);
    until_true("it follows a restart of the owner", is_reached);
    host.apply(&manifest(2));
    until_true("the earlier owner is gone", || host.engine.attempt(&["inspect", &first]).is_err());
    until_true("it follows an update of the owner", is_reached);
}
