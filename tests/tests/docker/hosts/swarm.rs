//! Docker Swarm on the installed engine, for comparison: three managers with their default settings.

use tests::docker::cluster::Cluster;
use tests::docker::engine_kind::EngineKind;
use tests::docker::{IMAGE, figures};

use crate::hosts::setup::{cut_until_replaced, eventually, running};

pub fn measure_cuts(cuts: usize) {
    let cluster = Cluster::wired_with(&[EngineKind::Installed; 3]);
    let docker = |at: usize, line: &str| cluster.hosts[at].engine.attempt(&line.split(' ').collect::<Vec<_>>());
    let must = |at, line: &str| docker(at, line).expect(line);
    must(0, &format!("swarm init --advertise-addr {}", Cluster::address(0)));
    let token = must(0, "swarm join-token -q manager");
    for at in [1, 2] {
        must(at, &format!("swarm join --token {token} {}", Cluster::address(0)));
    }
    // By id, so that no start asks a registry.
    let image = must(0, &format!("image inspect -f {{{{.Id}}}} {IMAGE}"));
    let options = "-d --name web --replicas 3 --network host --no-resolve-image --stop-signal KILL --entrypoint sleep";
    for round in 0..cuts {
        eventually("all hosts are ready and empty", || {
            let is_whole = |at| docker(at, "node ls").is_ok_and(|nodes| nodes.matches("Ready").count() == 3);
            (0..3).all(|at| is_whole(at) && running(&cluster.hosts[at]).is_empty())
        });
        must(0, &format!("service create {options} {image} 9000"));
        eventually("one runs on each host", || cluster.hosts.iter().all(|host| running(host).len() == 1));
        let leader = (0..3).find(|at| must(*at, "node inspect self -f {{.ManagerStatus.Leader}}") == "true");
        let at = (leader.expect("one leads") + round % 2) % 3;
        let took = cut_until_replaced(&cluster, at, 3, round);
        figures::note(&format!("Swarm, {} cut off: replaced after {took:.2?}", ["leader", "follower"][round % 2]));
        must((at + 1) % 3, "service rm web");
        cluster.reconnect(at);
    }
}
