//! One run of `ctl plan` or `ctl apply` names every obstacle, before anything starts.

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::laptop::IDLE;
use tests_blackbox::docker::team::Team;
use tests_blackbox::docker::until;

#[track_caller]
fn assert_says(said: &str, all: &[&str]) {
    all.iter().for_each(|words| assert!(said.contains(words), "`{words}` is not in: {said}"));
}

#[test]
fn all_obstacles_are_named_at_once_and_a_copied_file_is_used_at_once() {
    let team = Team::with_nodes(1, EngineKind::Installed);
    let (node, port) = (team.server(), "    ports: ['8123:80']\n");
    let dir = node.ok("mkdir etc; realpath etc");
    let write = |mounts: &str, keys: &str, rest: &str| {
        let keys = format!("    volumes: ['{dir}/a.ini:/a.ini:ro', '{dir}/b.ini:/b.ini:ro'{mounts}]\n{keys}");
        team.write("compose.yaml", &(project("app", &[service("web", IDLE, &keys), service("bot", IDLE, "")]) + rest));
    };
    node.write("compose.yaml", &project("other", &[service("web", IDLE, port)]));
    node.ok("ctl apply --no-wait");
    let absent = ["a.ini`, which does not exist on", "b.ini`, which does not exist on"];

    write(", './here.ini:/c.ini:ro'", &format!("{port}    secrets: [pin]\n"), "secrets: {pin: {external: true}}\n");
    for command in ["ctl plan", "ctl apply"] {
        let said = team.sh(command).expect(1).err;
        println!("{said}");
        assert_says(&said, &["no secret `pin`", "./here.ini", "host-paths allows reading and writing", "8123"]);
        assert_says(&said, &absent);
    }

    write("", "", "");
    assert_says(&team.ok("ctl plan -o json"), &absent);
    assert_says(&team.sh("ctl apply --allow host-paths").expect(1).err, &absent);
    assert_eq!(node.get("projects").len(), 1, "nothing was applied");

    team.write("token", &node.ok("ctl token create operator --name dan --role deployer --project app"));
    team.ok(&format!("ctl context add dan --server {} --token-file token", Cluster::address(0)));
    let as_deployer = || team.says("WHERRY_CONTEXT=dan ctl plan --allow host-paths");
    let said = as_deployer();
    assert!(said.contains("ask an admin") && !said.contains("does not exist"), "{said}");
    node.ok("ctl permission grant host-paths -p app");
    assert_says(&as_deployer(), &absent);

    assert_says(&team.says("ctl apply --no-wait"), &absent);
    let has_failed = || node.ok("ctl get tasks -p app -o json").contains("bind mount source");
    until("the task has failed", || has_failed().then_some(()));
    team.ok("ctl apply --no-wait");
    assert_says(&node.ok("ctl get events -p app -o json"), &["a host path was missing"]);
    node.ok("echo a >etc/a.ini; echo b >etc/b.ini");
    team.ok("ctl apply");

    write(", 'cache:/cache'", "", "volumes: {cache: {}}\n");
    let said = team.says("ctl plan");
    assert!(said.contains("app/web.1") && !said.contains("no node can run it"), "{said}");
}
