//! Wherry, Docker Swarm and Nomad under the same faults, one after the other. All are observed through Docker's API.

mod contender;
mod nomad;
mod swarm;
mod wherry;

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tests::docker::amount;
use tests::docker::cluster::Cluster;
use tests::docker::host::Host;
use tests::docker::quorum::{eventually, running, try_cut_until_replaced};

use self::contender::{Contender, HOSTS, bare_hosts};
use crate::report::{Report, Values};
use crate::used::used;

const REPLICAS: usize = 30;
/// How long a cluster is left alone before its memory is read, or a fault is injected.
const QUIET: Duration = Duration::from_secs(5);

/// The values of all rounds, by what was measured and its unit.
type Samples = BTreeMap<(&'static str, &'static str), Vec<f64>>;

pub fn run(report: &Report) {
    report.part("peers: three hosts, each a server that also runs containers");
    report.alone("memory of a host with Docker alone", &Values::of([memory_mib(&bare_hosts())]), "MiB");
    let ours = measure(&wherry::Wherry::start());
    let compare = |name, theirs: Samples| {
        for (key @ (what, unit), values) in theirs {
            report.against(what, &Values::of(ours[&key].clone()), name, &Values::of(values), unit);
        }
    };
    compare("Docker Swarm", measure(&swarm::Swarm::start()));
    compare("Nomad", measure(&nomad::Nomad::start()));
}

fn measure(contender: &dyn Contender) -> Samples {
    let (cluster, mut samples) = (contender.cluster(), Samples::new());
    let mut note = |what, unit, value| samples.entry((what, unit)).or_default().push(value);
    let rounds = amount("WHERRY_ROUNDS", 3) as usize;
    contender.settle();
    note("memory of an idle host", "MiB", memory_mib(cluster));
    for _ in 0..rounds {
        note("30 replicas run", "s", deploy(contender, REPLICAS).as_secs_f64());
        note("memory of a host with 10 containers", "MiB", memory_mib(cluster));
        note("a killed container runs again", "s", kill_until_restarted(&cluster.hosts[0]).as_secs_f64());
        remove(contender);
    }
    for round in 0..2 * rounds {
        deploy(contender, HOSTS);
        std::thread::sleep(QUIET);
        let (what, offset) = [("a follower's host is cut off", 1), ("the leader's host is cut off", 0)][round / rounds];
        let at = (contender.settle() + offset) % HOSTS;
        assert_eq!(running(&cluster.hosts[at]).len(), 1, "the host that is cut off runs a replica");
        let Some(took) = try_cut_until_replaced(cluster, at, HOSTS, round) else {
            // A new leader of Nomad gives every node five minutes to report.
            note(what, "s", f64::INFINITY);
            break;
        };
        note(what, "s", took.as_secs_f64());
        cluster.reconnect(at);
        contender.settle();
        remove(contender);
    }
    samples
}

/// The time from the command until Docker has started the last replica.
fn deploy(contender: &dyn Contender, replicas: usize) -> Duration {
    let hosts = &contender.cluster().hosts;
    crate::replicas::until_last_start(hosts, replicas, || {
        contender.deploy(replicas);
        eventually("all replicas run", || hosts.iter().map(|host| running(host).len()).sum::<usize>() == replicas);
        // Docker lists a container as running shortly before it logs the event.
        std::thread::sleep(Duration::from_millis(500));
    })
}

fn remove(contender: &dyn Contender) {
    contender.remove();
    crate::replicas::until_empty(&contender.cluster().hosts);
}

/// Kills a container's process, as a crash would, and returns the time until Docker starts a container on that host.
fn kill_until_restarted(host: &Host) -> Duration {
    let before = running(host);
    let id = before.first().expect("the host runs a container").trim_matches('"');
    let state = || host.engine.attempt(&["inspect", "-f", "{{.State.Pid}}", id]);
    let pid = state().expect("the container exists");
    crate::replicas::until_last_start(std::slice::from_ref(host), 1, || {
        kill_process(pid.parse().ok().and_then(Pid::from_raw).expect("a process id"), Signal::KILL).expect("it runs");
        // Polling takes CPU time from a fast restart, so it begins late.
        std::thread::sleep(Duration::from_secs(2));
        eventually("it runs again", || state().as_ref() != Ok(&pid) && running(host).len() == before.len());
        std::thread::sleep(Duration::from_millis(500));
    })
}

/// The anonymous memory of an average host's processes, including Docker's, but not those inside containers. Program
/// files are left out, because the hosts share them.
fn memory_mib(cluster: &Cluster) -> f64 {
    std::thread::sleep(QUIET);
    let kib = |host: &Host| -> f64 {
        let listed = Command::new("ip").args(["netns", "pids", host.engine.namespace()]).output().expect("ip runs");
        let pids = String::from_utf8_lossy(&listed.stdout);
        pids.lines().filter_map(|pid| used(pid.parse().ok()?).ok()).map(|used| used.anonymous_kib).sum()
    };
    cluster.hosts.iter().map(kib).sum::<f64>() / 1024.0 / HOSTS as f64
}
