//! A task that is killed, unhealthy, drained or on a lost host leaves the answers of every node, which are never empty.
//!
//! Prints how late the last dead answer came. The task is never on the server's host, so news of it take the longest way.

use std::collections::BTreeMap;
use std::net::{IpAddr, TcpListener};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::address_in;
use tests_blackbox::docker::netns::Netns;
use tests_blackbox::docker::wire::lookup;
use tests_blackbox::docker::{amount, figures, until, until_true};

use crate::network::setup::{PORT, idle};

const PAUSE: Duration = Duration::from_millis(10);
/// A host is lost in one of so many rounds.
const ROUNDS_PER_LOSS: u64 = 20;

/// What one node has answered.
#[derive(Default)]
struct Answers {
    latest: Vec<IpAddr>,
    last_seen: BTreeMap<IpAddr, Instant>,
    count: u64,
    empty: u64,
}

/// One start of a task's container. It is healthy while `listener` is there.
struct Replica {
    host: usize,
    pid: i32,
    address: IpAddr,
    listener: Option<Arc<TcpListener>>,
}

/// Calls `step` again and again in a namespace, until the result is dropped.
fn repeat<T: Send + Sync + 'static>(net: &Netns, value: T, step: impl Fn(&T) + Send + 'static) -> Arc<T> {
    let value = Arc::new(value);
    let weak = Arc::downgrade(&value);
    net.enter(|| {
        std::thread::spawn(move || {
            while weak.upgrade().map(|value| step(&value)).is_some() {
                std::thread::sleep(PAUSE);
            }
        })
    });
    value
}

fn watch(cluster: &Cluster, at: u8) -> Arc<Mutex<Answers>> {
    let (net, ask) = (&cluster.hosts[usize::from(at)].net, move || {
        lookup([10, 210, at, 1].into(), "web.p.svc.cluster.local").addresses
    });
    until_true("the name is known", || !net.enter(ask).is_empty());
    repeat(net, Mutex::<Answers>::default(), move |answers| {
        let latest = ask();
        let mut answers = answers.lock().expect("not poisoned");
        answers.last_seen.extend(latest.iter().map(|address| (*address, Instant::now())));
        answers.count += 1;
        answers.empty += u64::from(latest.is_empty());
        answers.latest = latest;
    })
}

/// Waits until a slot runs with a process other than `earlier`.
fn started(cluster: &Cluster, slot: u32, earlier: i32) -> Replica {
    until("the task runs", || {
        std::thread::sleep(PAUSE * 10);
        let tasks = cluster.hosts[0].get("tasks");
        let task = tasks.iter().find(|task| task["slot"] == slot && task["phase"] == "running")?;
        let host = (0..3).find(|at| task["node"] == Cluster::node_name(*at))?;
        let pid =
            cluster.hosts[host].engine.attempt(&["inspect", "-f", "{{.State.Pid}}", task["container_id"].as_str()?]);
        let pid = pid.ok()?.parse().ok().filter(|pid| ![0, earlier].contains(pid))?;
        Some(Replica { host, pid, address: address_in(&task["addresses"][0]), listener: None })
    })
}

impl Replica {
    fn make_healthy(&mut self) {
        let net = Netns::of_process(self.pid.into());
        let listener = net.enter(|| TcpListener::bind(("0.0.0.0", PORT))).expect("free");
        listener.set_nonblocking(true).expect("an option");
        self.listener = Some(repeat(&net, listener, |listener| drop(listener.accept())));
    }
}

#[test]
fn a_dead_task_leaves_the_answers_of_every_node() {
    let cluster = Cluster::for_failover(3, Engines::Mixed).started();
    let server = &cluster.hosts[0];
    let keys = "restart: always | x-wherry: {drain: 1s, health: {tcp: {port: 7000}, interval: 100ms, start_interval: 100ms, timeout: 60s, retries: 1}} \
        | deploy: {endpoint_mode: dnsrr, placement: {max_replicas_per_node: 1, constraints: [node.hostname != pi]}}";
    std::fs::write(server.path("p.yaml"), project("p", &[idle("web", keys)])).expect("writable");
    server.ctl(&["apply", "--no-wait", "-f", &server.path("p.yaml")]).expect(0);
    let scale = |replicas: u32| drop(server.ctl(&["scale", "--no-wait", &format!("p/web={replicas}")]).expect(0));
    let mut survivor = started(&cluster, 1, 0);
    survivor.make_healthy();
    let nodes = [0, 1, 2].map(|at| watch(&cluster, at));
    let answers = |at: usize| nodes[at].lock().expect("not poisoned");
    let mut delays = BTreeMap::<&str, Vec<Duration>>::new();

    // Makes the second slot healthy, injects the fault, and notes the delay.
    let mut measure = |fault, earlier, inject: &dyn Fn(&mut Replica)| {
        let mut victim = started(&cluster, 2, earlier);
        victim.make_healthy();
        until_true("every node answers both", || (0..3).all(|at| answers(at).latest.len() == 2));
        let asked: Vec<usize> = (0..3).filter(|at| fault != "on a lost host" || *at != victim.host).collect();
        let start = Instant::now();
        inject(&mut victim);
        // For a while, so that an address that comes back counts.
        until_true(&format!("a task that is {fault} is answered nowhere"), || {
            asked
                .iter()
                .map(|at| answers(*at))
                .all(|node| node.latest == [survivor.address] && node.last_seen[&victim.address].elapsed() > PAUSE * 30)
        });
        let last = asked.iter().map(|at| answers(*at).last_seen[&victim.address]).max().expect("two nodes");
        delays.entry(fault).or_default().push(last.saturating_duration_since(start));
        victim
    };
    let until_removed = || {
        until_true("one task is left", || {
            std::thread::sleep(PAUSE * 10);
            server.get("tasks").iter().all(|task| task["slot"] == 1 || task["phase"] != "running")
        });
    };
    let rounds = amount("WHERRY_FAULTS", 1);
    for _ in 0..rounds {
        scale(2);
        // The listener stays, so that the exit has to be noticed, and not a failed check.
        let kill = |victim: &mut Replica| {
            kill_process(Pid::from_raw(victim.pid).expect("not 0"), Signal::KILL).expect("it runs");
        };
        let pid = measure("killed", 0, &kill).pid;
        let pid = measure("unhealthy", pid, &|victim| victim.listener = None).pid;
        let _healthy = measure("drained", pid, &|_| scale(1));
        until_removed();
    }
    for _ in 0..rounds.div_ceil(ROUNDS_PER_LOSS) {
        scale(2);
        let victim = measure("on a lost host", 0, &|victim| cluster.disconnect(victim.host));
        scale(1);
        cluster.reconnect(victim.host);
        until_true("the host is back", || cluster.node_state(victim.host) == "ready");
        until_removed();
    }

    for (fault, delays) in &delays {
        let (median, longest) = (figures::median(delays), delays.iter().max().expect("one round"));
        let (times, late) = (delays.len(), delays.iter().filter(|delay| delay.as_secs() >= 1).count());
        figures::note(&format!(
            "last dead answer, {fault}, {times} times: {median:.2?} median, {longest:.2?} longest, {late} over 1 s"
        ));
    }
    figures::note(&format!("{} answers", (0..3).map(|at| answers(at).count).sum::<u64>()));
    assert_eq!([0, 1, 2].map(|at| answers(at).empty), [0; 3], "empty answers of each node");
}
