//! `ctl apply` does not take a container for ready on the word of an agent that is no longer connected.

use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::quorum::running;

#[test]
fn an_apply_waits_for_the_node_of_a_container_that_died_while_its_agent_was_away() {
    let cluster = Cluster::of(2, Engines::Mixed);
    let (server, node) = (&cluster.hosts[0], &cluster.hosts[1]);
    let keys = "    restart: always\n    deploy: {placement: {constraints: [node.hostname == pi-2]}}\n";
    let file = project("p", &[service("web", "exec sleep 1d", keys)]);
    server.apply(&file);

    node.end("agent", Signal::KILL);
    node.ok("docker kill p-web-1");
    server.write("again.yaml", &file);
    let said = server.ctl(&["apply", "-f", "again.yaml", "--timeout", "5s"]).expect(4);
    assert!(said.err.contains("waiting for node pi-2 to report"), "{said:?}");

    cluster.start(1);
    server.apply(&file);
    assert_eq!(running(node).len(), 1);
}
