//! Wherry, Docker Swarm and Nomad under the same faults, one after the other. All are observed through Docker's API.
//!
//! `WHERRY_LATEST_PROGRAM` names the program of the last release, which then is a peer too.

mod contender;
mod nomad;
mod swarm;
mod wherry;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tests::docker::cluster::Cluster;
use tests::docker::engine::post_at;
use tests::docker::host::Host;
use tests::docker::quorum::{eventually, running, try_cut_until_replaced};
use tests::docker::{IMAGE, amount};

use self::contender::{Contender, HOSTS, bare_hosts};
use crate::report::{Report, Values};
use crate::used::used;

const RELEASED: &str = "WHERRY_LATEST_PROGRAM";
const REPLICAS: usize = 30;
/// How long a cluster is left alone before its memory is read, or a fault is injected.
const QUIET: Duration = Duration::from_secs(5);
const IDLE_MEMORY: &str = "memory of an idle host";
const START: &str = "30 replicas run";
const RESTART: &str = "a killed container runs again";

/// The values of all rounds, by what was measured and its unit.
type Samples = BTreeMap<(&'static str, &'static str), Vec<f64>>;
type Measurement = fn(&mut Samples);

pub fn run(report: &mut Report) {
    report.part("peers: three hosts, each a server that also runs containers");
    let ours = samples_of(report, "Wherry", |samples| measure(&wherry::Wherry::start(), samples));
    let peers: [(&str, Measurement); 5] = [
        ("Docker alone", measure_engines),
        ("Docker alone, the same container", measure_engine_restart),
        ("Swarm, overlay network", |samples| measure(&swarm::Swarm::with_overlay(), samples)),
        ("Swarm, default bridge", |samples| measure(&swarm::Swarm::start(), samples)),
        ("Nomad", |samples| measure(&nomad::Nomad::start(), samples)),
    ];
    let released = std::env::var_os(RELEASED).map(|_| ("the last release", measure_release as Measurement));
    for (name, measure) in released.into_iter().chain(peers) {
        for (key @ (what, unit), theirs) in samples_of(report, name, measure) {
            match ours.get(&key) {
                Some(own) => report.against(what, &Values::of(own.clone()), name, &Values::of(theirs), unit),
                None => report.alone(&format!("{what}: {name}"), &Values::of(theirs), unit),
            }
        }
    }
}

/// A contender that fails, for example by never electing a leader again, keeps what was measured until then.
fn samples_of(report: &mut Report, name: &str, measure: Measurement) -> Samples {
    let mut samples = Samples::new();
    if catch_unwind(AssertUnwindSafe(|| measure(&mut samples))).is_err() {
        report.leave_out(&format!("the rest of {name}"), "it has failed; see above");
    }
    samples
}

fn measure_release(samples: &mut Samples) {
    let program = std::env::var_os(RELEASED).expect("it was set");
    measure(&wherry::Wherry::of_release(program.as_ref()), samples);
}

/// What no orchestrator can beat: containers that are created and started through Docker's API, on its default bridge.
fn measure_engines(samples: &mut Samples) {
    let cluster = bare_hosts();
    let mut note = |what, unit, value| samples.entry((what, unit)).or_default().push(value);
    note(IDLE_MEMORY, "MiB", memory_mib(&cluster));
    for _ in 0..amount("WHERRY_ROUNDS", 3) {
        note(START, "s", crate::replicas::on_default_bridge(&cluster.hosts, REPLICAS).as_secs_f64());
        std::thread::sleep(QUIET);
        note(RESTART, "s", crate::replicas::on_default_bridge(&cluster.hosts[..1], 1).as_secs_f64());
    }
}

/// Docker tears the container's network and mounts down before it starts the container again. A client that only waits
/// for the exit and calls `start` shows the least time for that, again on the default bridge.
fn measure_engine_restart(samples: &mut Samples) {
    let cluster = bare_hosts();
    let engine = &cluster.hosts[0].engine;
    engine.docker(&["run", "--detach", "--name", "web", "--entrypoint", "sleep", IMAGE, "9000"]);
    for _ in 0..amount("WHERRY_ROUNDS", 3) {
        let pid = engine.docker(&["inspect", "-f", "{{.State.Pid}}", "web"]);
        std::thread::sleep(QUIET);
        let took = crate::replicas::until_last_start(&cluster.hosts[..1], 1, || {
            kill(&pid);
            post_at(&engine.socket(), "/containers/web/wait", "");
            post_at(&engine.socket(), "/containers/web/start", "");
        });
        samples.entry((RESTART, "s")).or_default().push(took.as_secs_f64());
    }
}

fn kill(pid: &str) {
    kill_process(pid.parse().ok().and_then(Pid::from_raw).expect("a process id"), Signal::KILL).expect("it runs");
}

fn measure(contender: &dyn Contender, samples: &mut Samples) {
    let cluster = contender.cluster();
    let mut note = |what, unit, value| samples.entry((what, unit)).or_default().push(value);
    let rounds = amount("WHERRY_ROUNDS", 3) as usize;
    contender.settle();
    note(IDLE_MEMORY, "MiB", memory_mib(cluster));
    for _ in 0..rounds {
        note(START, "s", deploy(contender, REPLICAS).as_secs_f64());
        note("memory of a host with 10 containers", "MiB", memory_mib(cluster));
        note(RESTART, "s", kill_until_restarted(&cluster.hosts[0]).as_secs_f64());
        remove(contender);
    }
    // Once each, since they are mostly timers.
    for (what, replicas) in [("an update of 2 replicas", 2), ("an update of 10 replicas", 10)] {
        deploy(contender, replicas);
        std::thread::sleep(QUIET);
        let begun = Instant::now();
        contender.update(replicas);
        note(what, "s", begun.elapsed().as_secs_f64());
        remove(contender);
    }
    // These take most of the run's time.
    let cuts = amount("WHERRY_CUTS", rounds as u64) as usize;
    for round in 0..2 * cuts {
        deploy(contender, HOSTS);
        std::thread::sleep(QUIET);
        let (what, offset) = [("a follower's host is cut off", 1), ("the leader's host is cut off", 0)][round / cuts];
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
        kill(&pid);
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
