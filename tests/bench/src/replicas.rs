//! 30 replicas on three hosts from the call to all running, against the engines alone making the like of them, in turns.
//!
//! Both sides: the same image and process, a static address on a bridge network of its own, a read-only file mounted.
//! Both end at the last container's event `start`. One more side uses Docker's default bridge, which has no names and
//! no static addresses.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::json;
use tests::docker::IMAGE;
use tests::docker::cluster::Cluster;
use tests::docker::dev::{project, service};
use tests::docker::engine::{post_at, wall_ns};
use tests::docker::engine_kind::Engines;
use tests::docker::host::Host;
use tests::docker::quorum::eventually;

use crate::report::{Report, Values};

const REPLICAS: usize = 30;
const HOSTS: usize = 3;
const ROUNDS: usize = 5;
/// How many containers each engine alone is asked for at once. The best is what we are measured by.
const WIDTHS: [usize; 3] = [2, 4, 8];
const SCRIPT: &str = "exec sleep 1000000";

pub fn run(report: &Report) {
    report.part("replicas: 30 on three hosts, from the call to running");
    let (cluster, mut plain) =
        (Cluster::of(HOSTS, Engines::ClassicStore), Cluster::wired(HOSTS, Engines::ClassicStore));
    for host in &mut plain.hosts {
        host.engine.add_default_bridge();
        host.engine.docker(&["network", "create", "--subnet", "10.254.77.0/24", "plain"]);
    }
    let round = |()| {
        let [a, b, c] = WIDTHS.map(|width| alone(&plain.hosts, REPLICAS, width, "plain"));
        (ours(&cluster.hosts), [a, b, c, on_default_bridge(&plain.hosts, REPLICAS)])
    };
    let rounds = [(); ROUNDS].map(round);
    let mine = Values::ms(&rounds.map(|round| round.0));
    let sides = WIDTHS.map(|width| format!("the engines alone, {width} at once"));
    for (at, side) in sides.iter().map(String::as_str).chain(["the engines on their default bridge"]).enumerate() {
        let theirs = Values::ms(&rounds.map(|round| round.1[at]));
        report.against(&format!("{REPLICAS} replicas, call to running"), &mine, side, &theirs, "ms");
    }
}

pub fn until_empty(hosts: &[Host]) {
    eventually("the containers are gone", || hosts.iter().all(|host| host.engine.docker(&["ps", "-aq"]).is_empty()));
}

fn ours(hosts: &[Host]) -> Duration {
    let web = service("web", SCRIPT, &format!("    scale: {REPLICAS}\n    stop_signal: SIGKILL\n"));
    let took = until_last_start(hosts, REPLICAS, || drop(hosts[0].apply(&project("p", &[web]))));
    hosts[0].ctl(&["delete", "project", "p", "--yes"]).expect(0);
    until_empty(hosts);
    took
}

pub fn on_default_bridge(hosts: &[Host], containers: usize) -> Duration {
    alone(hosts, containers, WIDTHS[1], "bridge")
}

fn alone(hosts: &[Host], containers: usize, width: usize, network: &str) -> Duration {
    hosts.iter().for_each(|host| host.write("resolv.conf", "nameserver 10.254.77.1\n"));
    let counters = [const { AtomicUsize::new(0) }; HOSTS];
    let took = until_last_start(hosts, containers, || {
        std::thread::scope(|scope| {
            for (host, made) in hosts.iter().zip(&counters).cycle().take(hosts.len() * width) {
                let numbers = std::iter::repeat_with(|| made.fetch_add(1, Ordering::Relaxed));
                scope.spawn(move || {
                    numbers
                        .take_while(|n| *n < containers / hosts.len())
                        .for_each(|n| create_and_start(host, n, network))
                });
            }
        });
    });
    for host in hosts {
        let ids = host.engine.docker(&["ps", "-aq"]);
        host.engine.docker(&["rm", "--force"].into_iter().chain(ids.lines()).collect::<Vec<_>>());
    }
    took
}

fn create_and_start(host: &Host, number: usize, network: &str) {
    let mount = format!("{}/resolv.conf:/etc/resolv.conf:ro", host.engine.beside().display());
    let endpoint = json!({ "IPAMConfig": { "IPv4Address": format!("10.254.77.{}", number + 10) } });
    let endpoints = if network == "bridge" { json!({}) } else { json!({ network: endpoint }) };
    let body = json!({
        "Image": IMAGE,
        "Hostname": format!("web-{number}"),
        "Entrypoint": ["/bin/sh", "-c", SCRIPT],
        "HostConfig": { "NetworkMode": network, "Binds": [mount] },
        "NetworkingConfig": { "EndpointsConfig": endpoints },
    });
    post_at(&host.engine.socket(), &format!("/containers/create?name=web-{number}"), &body.to_string());
    post_at(&host.engine.socket(), &format!("/containers/web-{number}/start"), "");
}

/// The time from calling `start_all` until the last of the containers that Docker starts during that call.
pub fn until_last_start(hosts: &[Host], containers: usize, start_all: impl FnOnce()) -> Duration {
    let seconds = |ns: u128| format!("{}.{:09}", ns / 1_000_000_000, ns % 1_000_000_000);
    let begun = wall_ns();
    start_all();
    let (since, until) = (seconds(begun), seconds(wall_ns()));
    let ask = ["events", "--since", &since, "--until", &until, "--filter", "event=start", "--format", "{{.TimeNano}}"];
    let events: Vec<String> = hosts.iter().map(|host| host.engine.docker(&ask)).collect();
    let starts: Vec<u128> = events.iter().flat_map(|text| text.lines()).map(|at| at.parse().expect("a time")).collect();
    assert_eq!(starts.len(), containers, "each was started once");
    Duration::from_nanos_u128(starts.iter().max().expect("there are some") - begun)
}
