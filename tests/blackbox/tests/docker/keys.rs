//! Keys that only a real engine shows: commands beside the container's own, volumes made of a path of the host, and
//! dependants that are replaced together with what they depend on.

use std::fs;

use tests_blackbox::docker::dev::{Dev, project, service};
use tests_blackbox::docker::engine::docker;

const SLEEP: &str = "exec sleep 1000";

#[test]
fn hooks_run_at_their_moment_in_a_volume_of_the_host_and_dependants_follow() {
    let mut dev = Dev::start("keys");
    let data = dev.dir.join("data");
    fs::create_dir(&data).expect("a directory");
    let hook =
        |words: &str| format!("{{command: [/bin/sh, -c, \"{words} >>/data/log\"], environment: {{WORD: warm}}}}");
    let more = |generation: u32| {
        format!(
            "    environment: {{GENERATION: \"{generation}\"}}\n    volumes: [\"data:/data\"]\n    post_start: [{}]\n    pre_stop: [{}]\n",
            hook("echo $$GENERATION $$WORD"),
            hook("echo before"),
        )
    };
    let script = "trap 'echo signal >>/data/log; exit 0' TERM; while :; do sleep 0.1; done";
    let manifest = |generation| {
        let follows = "    depends_on:\n      db: {condition: service_started, restart: true}\n";
        let stays = "    depends_on: [db]\n";
        let services =
            [service("db", script, &more(generation)), service("web", SLEEP, follows), service("other", SLEEP, stays)];
        let options = "{type: none, o: bind, device: ./data}";
        project("keys", &services)
            + &format!("volumes:\n  data:\n    labels: {{keep: \"no\"}}\n    driver_opts: {options}\n")
    };
    dev.apply(&manifest(1)).expect(0);
    let log = || fs::read_to_string(data.join("log")).unwrap_or_default();
    assert_eq!(log(), "1 warm\n", "once ready, its hook has run, and the volume is the directory");
    assert_eq!(docker(&["volume", "inspect", "-f", "{{.Options.type}} {{.Labels.keep}}", "keys_data"]), "none no");

    let before = ["keys/web.1", "keys/other.1"].map(|task| dev.container(task));
    dev.apply(&manifest(2)).expect(0);
    assert_eq!(log(), "1 warm\nbefore\nsignal\n2 warm\n");
    let after = ["keys/web.1", "keys/other.1"].map(|task| dev.container(task));
    assert_ne!(before[0], after[0], "`restart: true`: replaced with the database");
    assert_eq!(before[1], after[1], "the other one has nothing to do with it");

    let wrong = "    post_start: [{command: [/bin/sh, -c, \"echo no till; exit 3\"]}]\n";
    let failed = dev.apply(&project("wrong", &[service("web", SLEEP, wrong)])).expect(1);
    assert!(failed.err.contains("exited with code 3: no till"), "{}", failed.err);
    assert_eq!(dev.containers("wrong").len(), 1, "it runs on");
    dev.down();
}
