//! A registration lasts as long as its task, whatever happens to the programs of its node.

use std::io::Write;
use std::net::TcpStream;

use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::gone;
use tests_blackbox::docker::host::RunningTask;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::until;

use super::setup::{consul, listed, register, resolve};

/// `observer` runs on another host.
pub fn outlive_the_nodes_programs(cluster: &Cluster, observer: &RunningTask) {
    let probe = cluster.hosts[1].task("shop-probe-1");
    let announce = |name| {
        register(&probe, name);
        eventually("another node lists it", || listed(observer, name) == [probe.address]);
    };
    announce("lasting");

    // On a busy machine the node may count as lost meanwhile, which also takes its other tasks off the lists.
    eventually("the agent restarts within its lease", || {
        let watches = ["lasting", "consul.other.svc"].map(|name| watch(observer, name));
        cluster.hosts[1].end("agent", Signal::KILL);
        cluster.start(1);
        announce("reported");
        let [was_missing, was_lost] = watches.map(|stream| stream.peek(&mut [0]).is_ok());
        assert!(was_lost || !was_missing, "the new agent has withdrawn the registration for a moment");
        consul(&probe, "PUT", "/v1/agent/service/deregister/reported", "");
        eventually("it is deregistered", || listed(observer, "reported").is_empty());
        !was_lost
    });

    // As a service manager would after a crash, and with only the capabilities of its unit.
    let host = &cluster.hosts[1];
    let next = host.engine.beside().join("wherry");
    std::fs::copy(&host.program, &next).expect("a writable directory");
    let crashed = host.process("dataplane");
    host.end("agent", Signal::KILL);
    host.end("dataplane", Signal::KILL);
    let limited = "setpriv --no-new-privs --bounding-set=-all,+net_bind_service,+net_admin,+net_raw,+kill";
    host.net.sh(&format!("{limited} {} dataplane --data-dir {} >/dev/null 2>&1 &", next.display(), host.path("agent")));
    eventually("a data plane runs", || host.process("dataplane") != crashed);
    assert_eq!(listed(&probe, "lasting"), [probe.address]);

    // The agent runs another file, so the data plane hands over.
    let replaced = host.process("dataplane");
    cluster.start(1);
    eventually("the earlier data plane has ended", || gone(replaced));
    announce("afterwards");
    assert_eq!(listed(observer, "lasting"), [probe.address]);
}

pub fn end_with_their_task(cluster: &Cluster, observer: &RunningTask) {
    register(&cluster.hosts[1].task("shop-probe-1"), "brief");
    eventually("another node lists it", || !listed(observer, "brief").is_empty());
    let saved =
        || std::fs::read_to_string(cluster.hosts[1].path("agent/dataplane/registrations.json")).expect("a file");
    assert!(saved().contains("brief"));
    cluster.hosts[0].ok("ctl scale shop/probe=0");
    eventually("it is gone", || listed(observer, "brief").is_empty() && !saved().contains("brief"));
}

/// A blocking query, which is answered at the first change of that name.
fn watch(task: &RunningTask, name: &str) -> TcpStream {
    let api = resolve(task, "consul")[0];
    let ask = |index: &str| {
        let mut stream = task.net.enter(|| TcpStream::connect((api, 8500))).expect("connects");
        write!(stream, "GET /v1/catalog/service/{name}?index={index} HTTP/1.1\r\n\r\n").expect("is sent");
        stream
    };
    let index = || {
        let answer = std::io::read_to_string(ask("0")).expect("an answer");
        answer.lines().find_map(|line| line.strip_prefix("X-Consul-Index: ")).expect("an index").to_owned()
    };
    let stream = until("the index rests", || {
        let before = index();
        let stream = ask(&before);
        (index() == before).then_some(stream)
    });
    stream.set_nonblocking(true).expect("a socket");
    stream
}
