//! A bare clone deploys with stored variables, and their sealed values reach the containers and nothing else.

use rustix::process::Signal;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::laptop::IDLE;
use tests_blackbox::docker::{IMAGE, until_true};

const KEYS: &str = r#"    env_file: .env
    environment: {URL: "db://app:${PW:?}@db"}
    labels: {tag: "${TAG:?}"}
    healthcheck: {test: "echo ${PW} > /checked", interval: 1s}
    post_start: [{command: [/bin/sh, -c, "echo ${PW} > /hooked"]}]
"#;

fn deployed(keys: &str, rest: &str) -> Host {
    let host = Host::bare(EngineKind::Classic);
    host.init();
    host.write("compose.yaml", &(project("app", &[service("web", IDLE, &format!("{KEYS}{keys}"))]) + rest));
    host.write(".env", "PW=planted-one\nTAG=7\n");
    let said = host.ok("ctl env import .env 2>&1; rm .env");
    assert!(said.contains("(1 sealed)") && said.contains("kept plain: TAG (services.web.labels.tag)"), "{said}");
    host.ok("ctl check; ctl config -q; ctl build; ctl apply");
    host
}

#[track_caller]
fn assert_nowhere(host: &Host) {
    let shown = host.ok("exec 2>&1; ctl env list -o json; ctl config; ctl plan -o json; ctl describe web; ctl get audit -o json; ctl ps -o json");
    assert!(!shown.contains("planted-"), "{shown}");
    // The directory of that name is in memory.
    let found = host.sh(&format!("grep -rla -D skip --exclude-dir=secrets planted- {}", host.path("")));
    assert_eq!(found.out, "");
}

#[test]
fn a_release_keeps_its_sealed_values() {
    let files = "secrets: {s: {environment: PW}}\nconfigs: {c: {content: 'pass ${PW};'}}\n";
    let host = deployed("    secrets: [s]\n    configs: [c]\n", files);
    let assert_has = |password: &str| {
        let seen = host.ok("ctl exec web -- /bin/sh -c 'echo $PW $TAG $URL; busybox cat /hooked /c /run/secrets/s'");
        assert_eq!(seen, "X 7 db://app:X@db\nX\npass X;X".replace('X', password));
    };
    assert_has("planted-one");
    // Only its end is printed, because the agent keeps the container's log.
    assert_eq!(host.ok("ctl run --rm --entrypoint /bin/sh web -- -c 'echo ${URL#*-}'"), "one@db");

    host.write(".env", "PW=local\nTAG=dev\n");
    let said = host.ok("exec 2>&1; echo planted-one | ctl env set PW; ctl apply; PW=planted-two ctl plan");
    for words in
        ["no change to PW", "this file is ignored", "release 1: no change", "variable PW: from the shell, sealed"]
    {
        assert!(said.contains(words), "{words}: {said}");
    }
    host.ok("PW=planted-two ctl apply");
    assert_has("planted-two");
    assert!(host.ok("echo planted-two | ctl env set PW; ctl apply").contains("no change"));
    host.ok("ctl rollout undo app/web");
    assert_has("planted-one");
    assert_nowhere(&host);

    assert!(host.sh("ctl env set PW=typed").expect(2).err.contains("history"));
    host.refuses("echo 8 | ctl env set TAG; ctl apply", "ctl env set --plain TAG=VALUE -p app");
    host.refuses("ctl env unset TAG; ctl apply", "ctl env set TAG -p app");
}

#[test]
fn env_files_do_not_change_values_unnoticed() {
    let host = Host::bare(EngineKind::Classic);
    host.init();
    let keys = "    env_file: web.env\n    labels: {tag: '${TAG}'}\n    volumes: ['./.env:/env:ro']\n";
    host.write("compose.yaml", &project("app", &[service("web", IDLE, keys)]));
    host.write(".env", "PW=one\nTAG=7\n");
    host.ok("ctl env import .env");
    let import = |lines: &str| format!("printf '{lines}' | ctl env import - --for web.env");
    for line in ["URL=app:${PW}@db", "PW"] {
        host.refuses(&import(line), "needs the sealed variable `PW`");
    }
    for line in ["PW=two", "TAG=8"] {
        host.refuses(&import(line), "is stored with another value");
    }
    host.ok(&import("PW=one\\nVERSION=v${TAG:-dev}"));
    assert!(host.ok("echo v7 | ctl env set VERSION 2>&1").contains("no change"));
    assert!(host.ok("echo PW=two | ctl env import - 2>&1").contains("new value: PW, also for web.env"));
    assert!(host.ok("ctl config -q 2>&1").contains("containers still get your local copy"));

    host.write("label.yaml", &project("app", &[service("web", IDLE, "    labels: {a: '${DB_PASSWORD}'}\n")]));
    let said = host.ok("echo DB_PASSWORD=x | ctl env import - -f label.yaml 2>&1");
    assert!(said.contains("stored DB_PASSWORD (sealed)") && said.contains("in services.web.labels.a"), "{said}");

    host.write("nested.yaml", &project("app", &[service("web", IDLE, "    env_file: ../.env\n")]));
    host.refuses("mkdir deploy; mv nested.yaml deploy; ctl plan -f deploy/nested.yaml", "ignores this file");
}

#[test]
fn the_first_stored_variables_change_no_other_value() {
    let host = Host::bare(EngineKind::Classic);
    host.init();
    let keys = "    env_file: web.env\n    environment: {DATA: '${DIR:-dev}', LOGIN: '${ROLE:-admin}'}\n";
    host.write("compose.yaml", &project("app", &[service("web", IDLE, keys)]));
    host.write(".env", "DIR=live\n");
    host.write("web.env", "ROLE=reader\n");
    host.ok("ctl apply");
    for command in ["ctl env set --plain TAG=2", "ctl env import web.env", "echo A=1 | ctl env import -"] {
        host.refuses(command, "the next apply would lack DIR");
    }
    host.refuses("ctl env set --plain TAG=2", "`ctl env import .env -p app`");
    host.ok("ctl env import .env -p app; ctl env set --plain TAG=2");
    host.refuses("ctl env import web.env", "also uses ROLE outside `web.env`");
    host.ok("echo reader | ctl env set ROLE -p app; ctl env import web.env; ctl apply");
    assert_eq!(host.ok("ctl exec web -- /bin/sh -c 'echo $DATA $LOGIN $ROLE'"), "live reader reader");
    assert_eq!(host.ok("ctl get audit -o json").matches("variables/web").count(), 1, "one record covers both values");
}

#[test]
fn failures_do_not_quote_sealed_values() {
    let host = deployed("", "");
    let reads = "echo bad $$(busybox cat /run/secrets/s); exit 1";
    let services = [
        service("web", IDLE, "    healthcheck: {test: 'echo bad ${PW}; exit 1', interval: 1s, retries: 1}\n"),
        service("hook", IDLE, "    post_start: [{command: [/bin/sh, -c, 'echo bad ${PW}; exit 1']}]\n"),
        service(
            "file",
            IDLE,
            &format!("    secrets: [s]\n    healthcheck: {{test: '{reads}', interval: 1s, retries: 1}}\n"),
        ),
        format!("  start:\n    image: {IMAGE}\n    entrypoint: ['bad ${{PW}}']\n"),
    ];
    host.write("compose.yaml", &(project("other", &services) + "secrets: {s: {environment: PW}}\n"));
    host.ok("echo planted-one | ctl env set PW; ctl apply --no-wait");
    for name in ["web", "hook", "file", "start"] {
        until_true(name, || host.sh(&format!("ctl why other/{name}")).out.contains("bad (sealed)"));
    }
    assert_nowhere(&host);
}

#[test]
fn a_container_and_its_check_start_again_without_a_server() {
    let host = deployed("", "");
    let container = host.ok("docker ps -q --filter label=wherry.service=web");
    let agent = host.process("agent").as_raw_nonzero();
    host.ok(&format!("cat /proc/{agent}/cmdline > agent.words"));
    host.end("orchestrator", Signal::KILL);
    host.end("agent", Signal::KILL);
    host.ok(&format!("docker kill {container}; echo stale > checked; docker cp checked {container}:/checked"));
    host.ok(
        "mapfile -d '' words < agent.words; \"${words[@]}\" < /dev/null > agent.out 2>&1 & echo $! > w/run/agent.pid",
    );
    until_true("the check has the value", || {
        host.sh(&format!("docker exec {container} busybox cat /checked")).out == "planted-one"
    });
}
