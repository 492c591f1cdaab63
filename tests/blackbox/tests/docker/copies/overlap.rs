//! With `update.overlap`, a web app with an uploads volume answers every request, in a good update and in a broken one.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use super::setup::{NEVER, with_local_target};
use crate::network::setup::running;

const UPLOADS: &str = "data/volumes/p_a/_data";

/// Each version notes in the volume that it has begun, and listens only when the test lets it.
fn manifest(version: &str, overlap: bool) -> String {
    let script = "touch /a/began-$GREETING; until test -e /a/go-$GREETING; do sleep 0.1; done; \
                  test $GREETING != broken && exec /shop hello";
    let keys = format!(
        "user: '0' | environment: {{GREETING: {version}}} | volumes: ['a:/a'] | \
         deploy: {{update_config: {{monitor: 1s}}}} | \
         x-wherry: {{http: {{host: up.test, port: 8080}}, health: {{tcp: {{port: 8080}}}}, update: {{overlap: {overlap}}}}}"
    );
    project("p", &[running("web", script, &keys)])
        + &format!("volumes: {{a: {{x-wherry: {{backup: {{schedule: '{NEVER}', to: far}}}}}}}}\n")
}

#[test]
fn no_request_fails_while_two_versions_write_to_one_volume() {
    let host = &with_local_target(Engines::Mixed.kind(0), |_| {});
    let ask = |seconds: u32| {
        host.net.sh(&format!("curl -sSk -m {seconds} --connect-to ::127.0.0.1: https://up.test/ 2>&1 || true"))
    };
    let deploy = |version: &str, overlap: bool, meanwhile: &dyn Fn()| {
        std::thread::scope(|scope| {
            let applied = scope.spawn(|| host.submit("apply", &manifest(version, overlap)));
            eventually("the new container has begun", || {
                host.sh(&format!("test -e {UPLOADS}/began-{version}")).exit == 0
            });
            meanwhile();
            host.ok(&format!("touch {UPLOADS}/go-{version}"));
            applied.join().expect("ctl has run")
        })
    };
    assert_has(&deploy("v1", false, &|| {}).expect(0).err, &["local CA", "`restart`", "!unchanged since"]);
    eventually("v1 answers", || ask(5).starts_with("v1,"));
    let stopped = deploy("v2", false, &|| assert!(!ask(1).starts_with("v1,"), "the old container has stopped first"));
    assert_has(&stopped.expect(0).err, &["stops first", "{overlap: true}", "!local CA", "2 notes are unchanged"]);
    eventually("v2 answers", || ask(5).starts_with("v2,"));
    let start_first = manifest("v3", false).replace("monitor: 1s", "order: start-first");
    assert_has(&host.submit("plan", &start_first).expect(0).err, &["is ignored", "{overlap: true}", "!stops first"]);

    let done = AtomicBool::new(false);
    let answers = std::thread::scope(|scope| {
        let visitor = scope.spawn(|| {
            let mut answers = Vec::new();
            while !done.load(Ordering::Relaxed) {
                answers.push(ask(10));
                std::thread::sleep(Duration::from_millis(20));
            }
            answers
        });
        let updates = scope.spawn(|| {
            let good = deploy("v3", true, &|| {
                assert_has(&ask(10), &["v2,"]);
                assert_eq!(host.ok("ctl backup run p -o json | jq -r .state"), "done");
            });
            assert_has(&good.expect(0).err, &["web: updating 0/1", "!stops first"]);
            let broken = deploy("broken", true, &|| assert_has(&ask(10), &["v3,"]));
            assert!(broken.exit != 0 && broken.err.contains("rolled back"), "{broken:?}");
        });
        let updated = updates.join();
        done.store(true, Ordering::Relaxed);
        updated.expect("the updates end as they should");
        visitor.join().expect("curl has run")
    });
    let failed = Vec::from_iter(answers.iter().filter(|body| !body.starts_with("v2,") && !body.starts_with("v3,")));
    assert!(answers.len() >= 10 && failed.is_empty(), "of {} requests, these failed: {failed:?}", answers.len());

    host.write("project.yaml", &manifest("v3", true));
    assert_has(&host.sh("ctl apply -f project.yaml --notes").expect(0).err, &["local CA", "`restart`"]);
    assert_has(&host.ok("ctl apply -f project.yaml -o json | jq .notices"), &["local CA"]);
    assert_has(&host.sh("ctl restart p/web --no-wait").expect(0).err, &["!local CA"]);
    assert_has(&host.ok("ctl gateway settings local-dns=off"), &["local-dns", "!acme"]);
}
