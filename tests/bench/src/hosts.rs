//! Many hosts with real Docker Engines: how fast they join, what an idle one costs, and how they survive losses.
//!
//! Three of them are servers. The cluster grows in steps, so that the idle cost of one more peer can be told.
//! `WHERRY_HOSTS` names the steps, such as `6 12 24`.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tests::docker::cluster::Cluster;
use tests::docker::dev::{project, service};
use tests::docker::engine_kind::{EngineKind, Engines};
use tests::docker::host::Host;
use tests::docker::quorum::{eventually, join, running, three_servers};

use crate::report::{Report, Values};
use crate::used::used;

const SERVERS: usize = 3;
const PORT: u16 = 7000;
/// New tunnels get further probes for some seconds.
const SETTLE_FOR: Duration = Duration::from_secs(20);
const IDLE_FOR: Duration = Duration::from_secs(60);

pub fn run(report: &Report) -> anyhow::Result<()> {
    let sizes = std::env::var("WHERRY_HOSTS").unwrap_or_else(|_| "6 12 24".to_owned());
    let sizes = sizes.split_whitespace().map(str::parse).collect::<Result<Vec<usize>, _>>()?;
    ensure!(sizes.is_sorted_by(|a, b| a < b) && sizes.first() >= Some(&6), "WHERRY_HOSTS must rise, from 6 or more");
    report.part("hosts");
    let mut cluster = three_servers(Engines::Mixed);
    for &size in &sizes {
        let (joining, took) = (size - cluster.hosts.len(), grow(&mut cluster, size)?);
        report.alone(&format!("{joining} more hosts join, to {size}"), &Values::of([took.as_secs_f64()]), "s");
        let took = start_on_every_host(&cluster);
        report.alone(&format!("{size} hosts start a container at once"), &Values::of([took.as_secs_f64()]), "s");
        let pairs = call_every_pair(&cluster);
        report.alone(&format!("pairs of containers that talk, on {size} hosts"), &Values::of([pairs as f64]), "");
        for (what, shares) in ["agent", "data plane", "both"].into_iter().zip(idle_cpu(&cluster)?) {
            report.alone(&format!("CPU of an idle host among {size}: {what}"), &shares, "% of a core");
        }
        cluster.hosts[0].ok("ctl delete project everywhere --yes");
    }
    let took = lose_a_third(&cluster);
    report.alone("a third of the hosts is lost, until their containers run", &Values::of([took.as_secs_f64()]), "s");
    Ok(())
}

/// Returns how long the new hosts took to join, once their engines ran.
fn grow(cluster: &mut Cluster, size: usize) -> anyhow::Result<Duration> {
    let new = cluster.hosts.len()..size;
    for _ in new.clone() {
        let mut host = Host::bare(EngineKind::Classic);
        host.use_real_timeouts();
        cluster.plug(host);
    }
    let printed = cluster.hosts[0].ok(&format!("ctl token create agent --uses {}", new.len()));
    let token = printed.split_whitespace().next().context("no token")?;
    let (began, cluster) = (Instant::now(), &*cluster);
    std::thread::scope(|scope| new.for_each(|at| drop(scope.spawn(move || join(cluster, at, 0, token)))));
    eventually("all nodes are ready", || {
        let ready =
            cluster.hosts[0].sh("ctl get nodes -o json | jq '[.items[] | select(.state == \"ready\")] | length'");
        ready.out == size.to_string()
    });
    Ok(began.elapsed())
}

fn start_on_every_host(cluster: &Cluster) -> Duration {
    apply(&cluster.hosts[0], "everywhere", "mode: global")
}

fn apply(host: &Host, name: &str, deploy: &str) -> Duration {
    let keys = format!("    restart: always\n    deploy: {{{deploy}}}\n");
    host.write("project.yaml", &project(name, &[service("web", "trap exit TERM; sleep 1d & wait", &keys)]));
    let began = Instant::now();
    // In the background, because two cores may need longer than the harness gives a command.
    host.ok("rm -f ended; (ctl apply -f project.yaml --timeout 400s && touch passed; touch ended) &>apply.log &");
    let dir = host.engine.beside();
    while !dir.join("ended").exists() {
        assert!(began.elapsed() < Duration::from_secs(500), "ctl has ignored its timeout");
        std::thread::sleep(Duration::from_millis(100));
    }
    assert!(std::fs::remove_file(dir.join("passed")).is_ok(), "{}", host.ok("cat apply.log"));
    began.elapsed()
}

/// Each host's container calls that of every other host, and must be seen with its own address.
fn call_every_pair(cluster: &Cluster) -> usize {
    let tasks = Vec::from_iter(cluster.hosts.iter().map(|host| host.task(&host.ok("docker ps --format {{.Names}}"))));
    tasks.iter().for_each(|task| task.net.serve("web", (Ipv4Addr::UNSPECIFIED, PORT)));
    let pairs = tasks.iter().flat_map(|from| tasks.iter().map(move |to| (from, to)));
    let pairs = Vec::from_iter(pairs.filter(|(from, to)| from.address != to.address));
    for (from, to) in &pairs {
        assert_eq!(from.net.tcp((to.address, PORT)).client, from.address);
    }
    pairs.len()
}

/// Of the hosts that are no servers: the agent's share of a core, the data plane's, and their sum.
fn idle_cpu(cluster: &Cluster) -> anyhow::Result<[Values; 3]> {
    let pid = |host: &Host, role| host.process(role).as_raw_nonzero().get().unsigned_abs();
    let pids = Vec::from_iter(cluster.hosts[SERVERS..].iter().map(|it| [pid(it, "agent"), pid(it, "dataplane")]));
    let read = || -> anyhow::Result<Vec<[f64; 2]>> {
        pids.iter().map(|&[agent, dataplane]| Ok([used(agent)?.cpu_ms, used(dataplane)?.cpu_ms])).collect()
    };
    std::thread::sleep(SETTLE_FOR);
    let before = read()?;
    std::thread::sleep(IDLE_FOR);
    let shares = Vec::from_iter(read()?.into_iter().zip(before).map(|(after, before)| {
        let [agent, dataplane] = [0, 1].map(|at| (after[at] - before[at]) / (IDLE_FOR.as_secs_f64() * 10.0));
        [agent, dataplane, agent + dataplane]
    }));
    Ok([0, 1, 2].map(|at| Values::of(shares.iter().map(|of_host| of_host[at]))))
}

/// None of the lost hosts is a server.
fn lose_a_third(cluster: &Cluster) -> Duration {
    let size = cluster.hosts.len();
    apply(&cluster.hosts[0], "spread", &format!("replicas: {size}"));
    let (kept, began) = (size - size / 3, Instant::now());
    (kept..size).for_each(|at| cluster.disconnect(at));
    eventually("all are replaced", || cluster.hosts[..kept].iter().map(|it| running(it).len()).sum::<usize>() >= size);
    began.elapsed()
}
