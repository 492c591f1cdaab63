//! What ctl advises after a host was off for long, or came back at another address. Each hint is followed.

use tests_blackbox::docker::clock::DAY_S;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::{EngineKind, Engines};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::until;

/// The command between backticks that has these words.
#[track_caller]
fn command_in(text: &str, words: &str) -> String {
    let found = text.split('`').skip(1).step_by(2).find(|command| command.contains(words));
    let found = found.unwrap_or_else(|| panic!("no command has `{words}`:\n{text}"));
    Vec::from_iter(found.split_whitespace().filter(|word| *word != "sudo")).join(" ")
}

#[test]
fn a_host_whose_server_has_exited_is_led_to_its_start_and_a_context_follows_its_address() {
    let cluster = Cluster::of(1, Engines::Mixed);
    let host = &cluster.hosts[0];
    let on_laptop = |line: &str| host.sh(&format!("unset WHERRY_SOCKET; export XDG_CONFIG_HOME=$HOME/laptop; {line}"));
    host.ok("ctl token create operator --role admin --name ada >operator");
    on_laptop(&format!("ctl context add lab --server {} --token-file operator", Cluster::address(0))).expect(0);
    host.power_off();

    let hint = host.ctl(&["ps"]).err;
    assert!(!hint.contains("ctl dev"), "{hint}");
    let findings = host.sh(&command_in(&hint, "wherry doctor --local")).out;
    assert!(findings.contains("the server is not running"), "{findings}");

    let (old, new) = (Cluster::address(0), Cluster::address(9));
    host.net.sh(&format!("ip addr del {old}/24 dev wire; ip addr add {new}/24 dev wire"));
    host.power_on(&["init", "--listen", &new.to_string()]).expect(0);
    let add = command_in(&on_laptop("ctl get nodes").err, "ctl context add lab");
    on_laptop(&add.replace("HOST", &new.to_string())).expect(0);
    assert!(on_laptop("ctl get nodes").expect(0).out.contains("pi"));
}

#[test]
fn the_fix_for_an_expired_certificate_is_a_new_token() {
    let mut cluster = Cluster::wired(2, Engines::Mixed);
    let clocks = Vec::from_iter(cluster.hosts.iter_mut().map(Host::own_clock));
    let cluster = cluster.started();
    let (server, node) = (&cluster.hosts[0], &cluster.hosts[1]);
    server.power_off();
    clocks.iter().for_each(|clock| clock.set_offset(40 * DAY_S));
    cluster.power_on(0).expect(0);

    let findings = until("the doctor names the expiry", || {
        let findings = node.ctl(&["doctor", "--local", "--dir", &node.path("")]).out;
        findings.contains("--token-file").then_some(findings)
    });
    assert!(!findings.contains("port 7421"), "{findings}");
    node.write("fresh", &server.ok(&command_in(&findings, "token create")));
    node.ok(&command_in(&findings, "--token-file").replace("FILE", "fresh"));
    eventually("the node is back under its name", || cluster.node_state(1) == "ready");
}

#[test]
fn the_route_of_a_service_without_replicas_is_stopped_and_no_problem() {
    let host = Host::alone(EngineKind::Installed);
    let keys = "    deploy: {replicas: 0}\n    x-wherry: {http: {host: off.test, scheme: http, port: 8080}}\n";
    host.apply(&project("shop", &[service("web", "exec /shop hello", keys)]));
    assert_eq!(host.get("routes")[0]["state"], "stopped");
    assert_eq!(host.get("alerts").len(), 0);
}
