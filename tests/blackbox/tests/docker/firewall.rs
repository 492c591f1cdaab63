//! Promise: where a firewall keeps containers from the node's resolver, the cluster says so, with the command that lets them ask.
//!
//! In a network of the test's own, with an engine of its own: the machine's rules are not touched.

use std::process::Command;

use tests_blackbox::docker::dev::{Dev, project, service};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::private_engine::PrivateEngine;
use tests_blackbox::docker::until;

/// Runs a shell's line in the engine's network.
#[track_caller]
fn there(engine: &PrivateEngine, line: &str) {
    let output = engine.there(|| Command::new("sh").args(["-c", line]).output().expect("sh can be started"));
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_firewall_before_the_resolver_is_told_with_its_remedy() {
    let engine = PrivateEngine::start(EngineKind::Containerd);
    // As ufw has it: in comes what answers, and what the host says to itself.
    there(
        &engine,
        "iptables -A INPUT -i lo -j ACCEPT && iptables -A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT && \
         iptables -P INPUT DROP",
    );
    let mut dev = Dev::within("firewall", &engine, &engine.host());
    dev.begin();
    dev.apply(&project("walled", &[service("web", "exec sleep 1000", "")])).expect(0);
    let problem = || {
        let nodes = dev.json(&["get", "nodes", "-o", "json"]);
        let reason = nodes["items"][0]["reason"].as_str().unwrap_or_default().to_owned();
        reason.contains("cannot resolve names").then_some(reason)
    };
    let told = until("the node says that its containers cannot resolve names", problem);
    let command = told.split('`').nth(1).unwrap_or_else(|| panic!("no command: {told}"));
    assert!(command.starts_with("iptables -I INPUT ") || command.starts_with("ufw allow "), "{command}");
    let again = dev.apply(&project("walled", &[service("web", "exec sleep 1001", "")])).expect(0);
    assert!(again.err.contains(command), "{}", again.err);
    there(&engine, command);
    until("it is forgotten once they do", || problem().is_none().then_some(()));
    dev.down();
}
