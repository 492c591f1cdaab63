//! Promise: `ctl why` and the events name the cause as it was.

use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;

#[test]
fn a_killed_child_a_closed_port_and_a_long_line_are_told_as_they_are() {
    let host = Host::alone(Engines::Mixed.kind(0));
    let worker = "until [ -f /eat ]; do sleep 0.2; done; rm /eat; tail /dev/zero; until [ -f /go ]; do sleep 0.2; done; rm /go; exit 3";
    let long = "head -c 100000 /dev/zero | tr '\\0' a; echo END; exec /shop hello";
    let keys = "    x-wherry: {http: {host: web.localhost, port: 81}}\n    deploy: {labels: {a: \"x\\e]0;title\\a\\e[2Jy\"}}\n";
    let services = [service("worker", worker, "    mem_limit: 16m\n    restart: always\n"), service("web", long, keys)];
    host.apply(&project("p", &services));
    let says = |script: &str, words: &str| eventually(words, || host.sh(script).out.contains(words));

    host.ok("ctl exec p/worker touch /eat");
    says("ctl get events -o json", "task-out-of-memory");
    host.sh("ctl exec p/worker touch /go");
    says("ctl why p/worker", "exit code 3");
    let why = host.ok("ctl why p/worker");
    assert!(!why.contains(", out of memory") && why.contains("has killed a child process"), "{why}");

    for subject in ["p/web", "web.localhost"] {
        says(
            &format!("ctl why {subject}"),
            "nothing listens on port 81, which the route forwards to; the service listens on 8080",
        );
    }
    assert_eq!(host.ok("ctl logs p/web | awk '/END$/ { print length }'"), "100003");
    assert!(host.ok("NO_COLOR= CLICOLOR_FORCE=1 ctl describe p/web").contains("a=xy\n"));
}
