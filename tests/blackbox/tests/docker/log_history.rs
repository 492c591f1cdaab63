//! Promise: `ctl logs --since` finds each line of a period once, after rotations, updates and a crash of the agent, and
//! says what is missing.

use rustix::process::Signal;
use tests_blackbox::docker::dev::service;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::laptop::{Laptop, far};

/// More lines follow the error than `--previous` keeps.
fn failing(release: u32) -> String {
    format!("echo ERROR v{release}; seq 1200; exec sleep 9999")
}

#[test]
fn logs_outlive_rotations_and_containers_but_not_their_project() {
    let laptop = Laptop::beside_two_hosts(Engines::Mixed);
    let near = "    init: true\n    deploy: {placement: {constraints: [node.hostname == pi]}}\n";
    let rotating = |name: &str, driver: &str, files: u32| {
        let logging = format!("{{driver: {driver}, options: {{max-size: 20k, max-file: '{files}'}}}}");
        far(name, "exec sleep 9999", &format!("init: true | logging: {logging}"))
    };
    let silent = far("silent", "echo ERROR unseen; exec sleep 9999", "init: true | logging: {driver: none}");
    laptop.apply(&[
        far("web", &failing(1), "init: true"),
        rotating("one", "json-file", 1),
        rotating("two", "local", 2),
        silent,
    ]);
    for round in 0..12 {
        for name in ["one", "two"] {
            let (first, last) = (round * 150 + 1, round * 150 + 150);
            laptop.ok(&format!("ctl exec {name} -- sh -c 'seq {first} {last} >/proc/1/fd/1'"));
            laptop.until(&format!("ctl logs {name} --since 1h | diff - <(seq {last})"));
        }
    }
    assert!(["one", "two"].iter().all(|name| !laptop.ok(&format!("ctl logs {name}")).starts_with("1\n")));

    laptop.apply(&[service("web", &failing(2), near)]);
    laptop.ok("ctl apply --prune");
    laptop.until("ctl logs --previous web --grep '^1200$' | grep 1200");
    assert!(laptop.ok("ctl logs --previous web --grep ERROR 2>&1").contains("to search all the logs"));
    let following = laptop.start("ctl logs web -f --since 1h --grep ERROR --no-log-prefix >followed");
    laptop.until("grep v2 followed");
    laptop.apply(&[service("web", &failing(3), near)]);
    let (errors, all) = ("ctl logs --since 3d --grep ERROR --no-log-prefix", "ERROR v1\nERROR v2\nERROR v3");
    assert_eq!(laptop.until("grep -q v3 followed; cat followed"), all);
    drop(following);
    laptop.until("test \"$(ctl logs --grep 'ERROR|1200')\" = $'ERROR v3\\n1200'");
    assert_eq!(laptop.ok(errors), all);
    let said = laptop.sh(&format!("{errors} web")).expect(0);
    assert_eq!((said.out.as_str(), said.err.as_str()), (all, ""));
    assert_eq!(laptop.ok("ctl logs web --since 1h --grep v1"), "ERROR v1", "a program gets no prefix for one replica");
    let screen = laptop.ok("script -qefc 'ctl logs web --since 1h --grep v1 --no-color' /dev/null");
    assert!(screen.contains("web.1 t"), "it is told from today's web.1: {screen}");
    assert_eq!(laptop.ok("ctl logs web --since 1h --tail 1 --no-log-prefix"), "1200\n1200\n1200");
    let second = laptop.json("ctl logs web --since 1h --grep v2");
    assert_eq!(laptop.ok(&format!("{errors} --until {}", second["at"])), "ERROR v1\nERROR v2");
    assert_eq!(laptop.sh("ctl logs wbe --since 1h").err, laptop.sh("ctl logs wbe").err);

    laptop.cluster.hosts[1].end("agent", Signal::KILL);
    let said = laptop.sh(errors).expect(0);
    assert!(said.out == "ERROR v2\nERROR v3" && said.err.contains("node pi-2: "), "{said:?}");
    laptop.cluster.start(1);
    laptop.until("ctl logs one --since 1h | diff - <(seq 1800); ctl logs two --since 1h | diff - <(seq 1800)");

    laptop.ok("ctl delete project p --yes");
    laptop.apply(&[service("web", &failing(4), near)]);
    assert_eq!(laptop.until(&format!("{errors} | grep ERROR")), "ERROR v4");
}
