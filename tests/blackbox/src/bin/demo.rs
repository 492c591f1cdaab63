//! `make demo`: three hosts on this machine run the shop, one is cut off, and a client counts what that costs.
//!
//! The hosts are those of the tests, and are removed however it ends. Exits with 0 only if the shop recovered.

use std::io::{IsTerminal, Write};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::Value;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::wire::get_within;
use tokio::signal::unix::{SignalKind, signal};

const SHOP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/shop/compose.yaml");
const HOSTS: usize = 3;
const TASKS: usize = 6;
const REQUESTS_PER_SECOND: u32 = 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The shop counts as working after so many answers in a row.
const STREAK: usize = 20;
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

/// Set by a signal, and at the end.
static STOPPING: AtomicBool = AtomicBool::new(false);

struct Request {
    sent: Instant,
    /// `None` while it is under way.
    succeeded: Option<bool>,
}

struct Demo {
    cluster: Cluster,
    /// In the order of sending.
    requests: Mutex<Vec<Request>>,
}

#[tokio::main(worker_threads = 1)]
async fn main() -> Result<ExitCode> {
    for kind in [SignalKind::interrupt(), SignalKind::terminate()] {
        let mut signals = signal(kind)?;
        tokio::spawn(async move {
            signals.recv().await;
            STOPPING.store(true, Ordering::Relaxed);
        });
    }
    print("==> starting three hosts, each a network namespace with its own Docker Engine");
    let demo =
        Demo { cluster: Cluster::for_failover(HOSTS, Engines::ClassicStore).started(), requests: Mutex::default() };
    let outcome = demo.run().inspect_err(|error| print(&format!("{error}")));
    print("==> removing the hosts");
    Ok(if outcome.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

// === impl Demo ===

impl Demo {
    fn run(&self) -> Result<()> {
        print("==> ctl apply -f examples/shop/compose.yaml");
        self.cluster.hosts[0].ctl(&["apply", "--no-wait", "-f", SHOP]).expect(0);
        let tasks = self.watch(|tasks| ready_on(tasks, 0..HOSTS) == TASKS)?;
        ensure!((0..HOSTS).all(|at| ready_on(&tasks, [at]) > 0), "the shop is not spread over all hosts");
        // The first host has the only server.
        let victim = (1..HOSTS).max_by_key(|at| ready_on(&tasks, [*at])).expect("several hosts");
        let others: Vec<usize> = (0..HOSTS).filter(|at| *at != victim).collect();
        std::thread::scope(|scope| {
            scope.spawn(|| self.cluster.switch.enter(|| self.send_requests(&others)));
            let outcome = scope.spawn(|| self.cut_off(victim, &others)).join();
            STOPPING.store(true, Ordering::Relaxed);
            outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn cut_off(&self, victim: usize, others: &[usize]) -> Result<()> {
        let (name, start) = (Cluster::node_name(victim), Instant::now());
        let entries = others.iter().map(|at| Cluster::node_name(*at)).collect::<Vec<_>>().join(" and ");
        print(&format!("==> {REQUESTS_PER_SECOND} requests a second to {entries}; each needs all five services"));
        self.watch(|_| self.works_since(start))?;

        print(&format!("==> cutting {name} off"));
        self.cluster.disconnect(victim);
        let (cut, mut replaced) = (Instant::now(), None);
        self.watch(|tasks| {
            ready_on(tasks, others.iter().copied()) == TASKS
                && self.works_since(*replaced.get_or_insert_with(Instant::now))
        })?;
        let seconds = replaced.map_or(0.0, |at| (at - cut).as_secs_f64());
        print(&format!("    its tasks were ready elsewhere after {seconds:.1} s"));

        print(&format!("==> connecting {name} again"));
        self.cluster.reconnect(victim);
        let mut settled = None;
        self.watch(|tasks| {
            self.cluster.node_state(victim) == "ready"
                && [tasks.len(), ready_on(tasks, 0..HOSTS)] == [TASKS; 2]
                && self.works_since(*settled.get_or_insert_with(Instant::now))
        })?;
        Ok(())
    }

    /// Shows the table until `is_done` with the tasks. On a terminal it is redrawn; elsewhere only the last is printed.
    fn watch(&self, mut is_done: impl FnMut(&[Value]) -> bool) -> Result<Vec<Value>> {
        let (start, mut back) = (Instant::now(), String::new());
        loop {
            ensure!(!STOPPING.load(Ordering::Relaxed), "interrupted");
            let mut tasks = self.cluster.hosts[0].get("tasks");
            tasks.retain(|task| task["finished_at"].is_null());
            let (done, late) = (is_done(&tasks), start.elapsed() > STEP_TIMEOUT);
            if std::io::stdout().is_terminal() {
                let table = self.table(&tasks, start);
                // Without wrapping, so that a row is one line.
                print(&format!("{back}\x1b[?7l{table}\x1b[?7h"));
                back = format!("\x1b[{}F\x1b[J", table.lines().count());
            } else if done || late {
                print(&self.table(&tasks, start));
            }
            if done {
                return Ok(tasks);
            }
            ensure!(!late, "giving up:\n{}", self.cluster.hosts[0].ctl(&["why", "shop"]).out);
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    fn table(&self, tasks: &[Value], start: Instant) -> String {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut table = String::new();
        for node in self.cluster.hosts[0].get("nodes") {
            let cells = tasks.iter().filter(|task| task["node"] == node["name"]).map(|task| {
                let state =
                    if task["state"] == "ready" { String::new() } else { format!(" ({})", text(&task["state"])) };
                format!("  {}.{}{state}", text(&task["service"]), task["slot"])
            });
            table +=
                &format!("    {:5} {:5}{}\n", text(&node["name"]), text(&node["state"]), cells.collect::<String>());
        }
        table += &format!("    {:.1} s", start.elapsed().as_secs_f64());
        let outcomes = self.outcomes();
        if !outcomes.is_empty() {
            table += &format!(
                "; requests so far: {} of {} failed",
                outcomes.iter().filter(|ok| !**ok).count(),
                outcomes.len()
            );
        }
        table
    }

    /// Keeps its pace while requests hang, as separate users would. Nothing is retried.
    fn send_requests(&self, hosts: &[usize]) {
        std::thread::scope(|scope| {
            for (index, at) in hosts.iter().cycle().enumerate().take_while(|_| !STOPPING.load(Ordering::Relaxed)) {
                self.requests.lock().expect("not poisoned").push(Request { sent: Instant::now(), succeeded: None });
                scope.spawn(move || {
                    let answer =
                        get_within(SocketAddr::from((Cluster::address(*at), 8080)), "/api/all", REQUEST_TIMEOUT);
                    self.requests.lock().expect("not poisoned")[index].succeeded = Some(answer.is_ok());
                });
                std::thread::sleep(Duration::from_secs(1) / REQUESTS_PER_SECOND);
            }
        });
    }

    /// Up to the first request that is still under way.
    fn outcomes(&self) -> Vec<bool> {
        let requests = self.requests.lock().expect("not poisoned");
        requests.iter().map_while(|request| request.succeeded).collect()
    }

    fn works_since(&self, start: Instant) -> bool {
        let earlier = self.requests.lock().expect("not poisoned").partition_point(|request| request.sent < start);
        self.outcomes().get(earlier..).is_some_and(|since| since.ends_with(&[true; STREAK]))
    }
}

fn ready_on(tasks: &[Value], hosts: impl IntoIterator<Item = usize>) -> usize {
    let on =
        |at| tasks.iter().filter(|task| task["node"] == Cluster::node_name(at) && task["state"] == "ready").count();
    hosts.into_iter().map(on).sum()
}

/// A closed terminal must not keep the hosts from being removed.
fn print(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}
