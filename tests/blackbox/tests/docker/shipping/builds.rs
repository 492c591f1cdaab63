//! Builds on this machine and on a node: an edit to a base image reaches its users in the same release, and steps get
//! what they need.

use std::time::Duration;

use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::private_engine::until_said;
use tests_blackbox::docker::{IMAGE, amount};

const WITHOUT_DOCKER: &str = "DOCKER_HOST=unix:///nonexistent";

/// By name, each service comes before its base.
const COMPOSE: &str = r#"name: site
services:
  app:
    build:
      dockerfile_inline: "ARG BASE\nFROM $$BASE\nCOPY --from=look /word /copied"
      args: {BASE: 'localhost:1/sdk'}
      additional_contexts: {look: 'service:theme'}
      pull: true
    entrypoint: [sleep, 1d]
    stop_signal: SIGKILL
    x-wherry: {drain: 0s}
  sdk:
    build: {dockerfile_inline: "FROM IMAGE\nCOPY word /"}
    image: localhost:1/sdk:latest
    scale: 0
  theme:
    build: {dockerfile_inline: "FROM scratch\nARG TARGETARCH\nENV FOR=$$TARGETARCH\nCOPY word /"}
    profiles: [parts]
  foreign:
    build: {dockerfile_inline: "FROM look\nCOPY word /again", additional_contexts: ['look=service:theme']}
    platform: linux/riscv64
    profiles: [foreign]
"#;

fn host_that_builds(kind: EngineKind) -> Host {
    let mut host = Host::bare(kind);
    host.allow = "build";
    host.init();
    host
}

fn edits_reach_all_images(kind: EngineKind) {
    let host = host_that_builds(kind);
    host.write("compose.yaml", &COMPOSE.replace("IMAGE", IMAGE));
    for (word, place) in [("one", WITHOUT_DOCKER), ("two", ""), ("six", WITHOUT_DOCKER)] {
        let said = host.ok(&format!("echo {word} >word; {place} ctl apply 2>&1"));
        assert_eq!(said.contains("building on a cluster node"), !place.is_empty(), "{said}");
        assert_eq!(host.ok("ctl exec site/app -- cat /word /copied"), format!("{word}\n{word}"), "{said}");
    }
    for flag in ["", "--no-build"] {
        let again = host.ok(&format!("{WITHOUT_DOCKER} ctl apply {flag} 2>&1"));
        assert!(again.contains("no change"), "{again}");
    }
    host.ok("ctl build --profile foreign foreign app");
    let built = host.ok("docker inspect -f '{{.Architecture}} {{.Config.Env}}' site-foreign");
    assert!(built.starts_with("riscv64") && built.contains("FOR=riscv64"), "{built}");
}

#[test]
fn bases_come_first_with_the_installed_docker() {
    edits_reach_all_images(EngineKind::Installed);
}

#[test]
fn bases_come_first_with_the_classic_store() {
    edits_reach_all_images(EngineKind::Classic);
}

#[test]
fn bases_come_first_with_the_containerd_store() {
    edits_reach_all_images(EngineKind::Containerd);
}

#[test]
fn a_step_may_be_silent_and_gets_the_proxies_only_on_this_machine() {
    let host = host_that_builds(EngineKind::Classic);
    let seconds = amount("WHERRY_SILENT_SECONDS", 0);
    host.write("compose.yaml", "name: site\nservices: {app: {build: {network: none}}}");
    host.write("Dockerfile", &format!("FROM {IMAGE}\nRUN sleep {seconds}; echo via $http_proxy.; false"));
    host.write("config.json", r#"{"proxies": {"default": {"httpProxy": "http://ada:hunter2@proxy.invalid"}}}"#);
    for (place, expect) in [("", "| via http://***@proxy.invalid."), (WITHOUT_DOCKER, "| via .")] {
        // In the background, because the harness ends a command that takes minutes.
        host.ok(&format!("rm -f said; (DOCKER_CONFIG=. {place} ctl build || mv log said) >log 2>&1 &"));
        let read = || std::fs::read_to_string(host.engine.beside().join("said")).unwrap_or_default();
        let said = until_said("the build fails", Duration::from_secs(seconds + 60), read, |said| !said.is_empty());
        assert!(said.contains(expect) && !said.contains("hunter2"), "{said}");
    }
}
