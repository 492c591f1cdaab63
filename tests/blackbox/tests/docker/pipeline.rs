//! Promise: the workflow of docs/guides/ci.md deploys a commit, and fails if the release is rolled back.
//!
//! act runs it on the laptop, as a self-hosted runner would. It copies the repository in place of `actions/checkout`,
//! and the laptop has no way out, so no action is fetched.

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::laptop::{IDLE, Laptop};
use tests_blackbox::gateway::site::assert_has;

const SERVERS: &str = "10.0.0.1,10.0.0.2,10.0.0.3";

#[test]
fn the_guides_workflow_deploys_with_the_guides_token() {
    let guide = std::fs::read_to_string(format!("{}/../docs/guides/ci.md", tests_blackbox::TESTS_DIR)).expect("a page");
    let create_token = guide.lines().find(|line| line.trim().starts_with("ctl token create")).expect("a command");
    let workflow = guide.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next()).expect("a workflow");
    assert!(workflow.contains(SERVERS), "{workflow}");

    let laptop = Laptop::beside_two_hosts(Engines::Mixed);
    laptop.ok(&format!("{create_token}; echo WHERRY_API_TOKEN=$(cat token) >secrets"));
    laptop.ok("git init -qb main shop; mkdir -p runner shop/.github/workflows");
    laptop.write("shop/.github/workflows/deploy.yml", &workflow.replace(SERVERS, &Cluster::address(0).to_string()));
    let act = tests_blackbox::docker::cache().join("wherry-act/act");
    let push = |script: &str| {
        laptop.write("shop/compose.yaml", &project("shop", &[service("web", script, "    restart: always\n")]));
        // The runner has no context, only the secret.
        laptop.sh(&format!(
            "cd shop; git add .; git -c user.name=Ada -c user.email=ada@example.test commit -qm Change
             env -u WHERRY_CONTEXT HOME=$HOME/runner ACT_DISABLE_VERSION_CHECK=1 {} push --secret-file ../secrets \
               --platform self-hosted=-self-hosted --action-offline-mode --no-cache-server 2>&1",
            act.display()
        ))
    };

    let log = push(IDLE).expect(0).out;
    assert!(!log.contains(&laptop.ok("cat token")), "{log}");
    let commit = laptop.ok("git -C shop rev-parse --short=7 HEAD");
    assert_has(&laptop.ok("ctl rollout history shop/web"), &[&commit]);
    assert_has(&push("echo broken; exit 3").expect(1).out, &["was rolled back", "broken", "exit status 5"]);
    assert_eq!(laptop.json("ctl get services -p shop")["items"][0]["state"], "running");
}
