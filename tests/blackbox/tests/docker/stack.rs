//! Promise: the project that most people have, nginx before a web program with PostgreSQL, Redis, a worker and a migration,
//! answers under ctl as it does under docker-compose, from the same files; and no row is lost when the database is killed,
//! the web program is updated and everything is started anew.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tests_blackbox::docker::dev::Dev;
use tests_blackbox::docker::engine::get_at;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::private_engine::{Options, PrivateEngine};
use tests_blackbox::docker::wire::{Load, request};
use tests_blackbox::docker::{figures, until, until_true};

/// Not the example's default, so that its variable is tested too.
const PORT: u16 = 9000;

/// What runs the example.
trait Runner {
    fn name(&self) -> &'static str;
    /// Starts it, or changes it to this, and waits until it runs.
    fn up(&self, shop_name: &str);
    /// Removes its containers and keeps its data.
    fn down(&self);
    /// The id of a service's container.
    fn container(&self, service: &str) -> String;
}

struct Compose {
    file: String,
    docker_host: String,
}

struct Ctl {
    dev: Dev,
    file: String,
}

// === impl Compose ===

impl Compose {
    fn call(&self, arguments: &[&str], shop_name: &str) -> Result<String, String> {
        let mut command = Command::new("docker-compose");
        command.args(["--project-name", "composed", "--file", &self.file]).args(arguments);
        command.env("DOCKER_HOST", &self.docker_host);
        // Its own builder needs a plugin that Debian does not have.
        command.env("STACK_PORT", PORT.to_string()).env("SHOP_NAME", shop_name).env_remove("DOCKER_BUILDKIT");
        let output = command.output().map_err(|e| format!("{e}; tests/scripts/test installs docker-compose"))?;
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
            false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }

    #[track_caller]
    fn must(&self, arguments: &[&str], shop_name: &str) -> String {
        self.call(arguments, shop_name).unwrap_or_else(|why| panic!("docker-compose {arguments:?}: {why}"))
    }
}

impl Runner for Compose {
    fn name(&self) -> &'static str {
        "docker-compose"
    }

    fn up(&self, shop_name: &str) {
        self.must(&["up", "--detach"], shop_name);
    }

    fn down(&self) {
        self.must(&["down"], "");
    }

    fn container(&self, service: &str) -> String {
        self.must(&["ps", "--quiet", service], "")
    }
}

// === impl Ctl ===

impl Runner for Ctl {
    fn name(&self) -> &'static str {
        "ctl"
    }

    fn up(&self, shop_name: &str) {
        let port = PORT.to_string();
        let variables = [("STACK_PORT", port.as_str()), ("SHOP_NAME", shop_name)];
        self.dev.ctl_with(&["apply", "--project", "stack", "--file", &self.file], &variables).expect(0);
    }

    fn down(&self) {
        self.dev.ctl(&["delete", "project", "stack", "--yes"]).expect(0);
    }

    fn container(&self, service: &str) -> String {
        self.dev.container(&format!("stack/{service}.1"))
    }
}

/// Orders one after the other, until it is told to stop.
struct Orders {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<(BTreeMap<u64, String>, Vec<String>)>,
}

// === impl Orders ===

impl Orders {
    fn on(port: u16, what: &'static str) -> Orders {
        let stop = Arc::new(AtomicBool::new(false));
        let told = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let (mut taken, mut failed) = (BTreeMap::new(), Vec::new());
            for turn in 0.. {
                if told.load(Ordering::Relaxed) {
                    break;
                }
                let item = format!("{what}-{turn}");
                match request((Ipv4Addr::LOCALHOST, port), "POST", "/orders", &format!("item={item}")) {
                    Ok((201, body)) => {
                        let order: Value = serde_json::from_str(&body).expect("it answers in JSON");
                        taken.insert(order["order"].as_u64().expect("a number"), item);
                    }
                    other => failed.push(format!("{item}: {other:?}")),
                }
                std::thread::sleep(Duration::from_millis(20));
            }
            (taken, failed)
        });
        Orders { stop, thread }
    }

    /// The orders that were confirmed, and what the others came to.
    fn stop(self) -> (BTreeMap<u64, String>, Vec<String>) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().expect("it does not panic")
    }
}

/// What is answered to requests of every kind, with the worker's part.
fn conversation(port: u16) -> Vec<(u16, String)> {
    let ask = |method: &str, path: &str, form: &str| {
        request((Ipv4Addr::LOCALHOST, port), method, path, form).unwrap_or_else(|why| panic!("{why}"))
    };
    let mut answers = vec![ask("GET", "/", "")];
    answers.push(ask("POST", "/orders", "item=tea"));
    answers.push(ask("POST", "/orders", "item="));
    answers.push(until("the worker writes the invoice", || {
        Some(ask("GET", "/orders/1", "")).filter(|(_, body)| body.contains("\"invoiced\":true"))
    }));
    answers.extend([ask("GET", "/orders/2", ""), ask("GET", "/", ""), ask("GET", "/nowhere", "")]);
    answers
}

/// The orders in the database that have their invoice.
fn invoiced(engine: &PrivateEngine, runner: &dyn Runner) -> BTreeMap<u64, String> {
    let query = "SELECT id, item FROM orders JOIN invoices ON order_id = id";
    let psql = ["exec", &runner.container("db"), "psql", "-U", "shop", "--no-align", "--tuples-only", "-c", query];
    let rows = engine.docker(&psql);
    let row = |line: &str| {
        let (id, item) = line.split_once('|')?;
        Some((id.parse::<u64>().ok()?, item.to_owned()))
    };
    rows.lines().map(|line| row(line).unwrap_or_else(|| panic!("{line}"))).collect()
}

/// Kills the database's process as the kernel does when memory is short: the engine takes it for a crash.
fn kill_database(engine: &PrivateEngine, runner: &dyn Runner) {
    let container = runner.container("db");
    let state = || get_at(&engine.socket(), &format!("/containers/{container}/json"))["State"].clone();
    let before = state();
    let pid = before["Pid"].as_i64().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?)).expect("it runs");
    kill_process(pid, Signal::KILL).expect("it runs until it is killed");
    until_true("the database is started again", || {
        state()["Running"] == true && state()["StartedAt"] != before["StartedAt"]
    });
}

/// The same life under either; returns what was answered at its beginning, and what failed at nginx during the update.
fn live(engine: &PrivateEngine, runner: &dyn Runner, port: u16) -> (Vec<(u16, String)>, Vec<String>) {
    runner.up("Corner shop");
    let answers = conversation(port);

    let (pages, orders) = (Load::on(port, "/healthz"), Orders::on(port, "killed"));
    std::thread::sleep(Duration::from_secs(1));
    kill_database(engine, runner);
    until_true("orders are taken again", || {
        request((Ipv4Addr::LOCALHOST, port), "GET", "/", "").is_ok_and(|a| a.0 == 200)
    });
    std::thread::sleep(Duration::from_secs(1));
    let ((mut taken, lost), (pages, unanswered)) = (orders.stop(), pages.stop());
    assert_eq!(
        unanswered,
        [] as [String; 0],
        "under {}, of {pages}: nginx and web do not need the database",
        runner.name()
    );
    figures::note(&format!("{}: database killed: {} orders taken, {} failed", runner.name(), taken.len(), lost.len()));

    let (pages, orders) = (Load::on(port, "/healthz"), Orders::on(port, "updated"));
    let before = runner.container("web");
    runner.up("Corner shop, new");
    assert_ne!(runner.container("web"), before, "web was updated");
    until_true("the new one answers", || {
        request((Ipv4Addr::LOCALHOST, port), "GET", "/", "").is_ok_and(|(_, body)| body.contains("Corner shop, new"))
    });
    // The old one drains a little longer than ctl waits for the new one.
    std::thread::sleep(Duration::from_secs(4));
    let ((more, lost), (pages, mut unanswered)) = (orders.stop(), pages.stop());
    figures::note(&format!(
        "{}: web updated: {} orders taken, {} failed; {pages} pages, {} failed",
        runner.name(),
        more.len(),
        lost.len(),
        unanswered.len()
    ));
    taken.extend(more);
    unanswered.extend(lost);

    runner.down();
    runner.up("Corner shop, new");
    assert!(taken.len() > 20, "too few orders to prove anything: {}", taken.len());
    let mut missing = taken.clone();
    until_true("every order is there, with its invoice", || {
        let rows = invoiced(engine, runner);
        missing.retain(|id, item| rows.get(id) != Some(&*item));
        missing.is_empty()
    });
    (answers, unanswered)
}

#[test]
fn the_stack_answers_as_under_docker_compose_and_loses_no_row() {
    let mut engine = PrivateEngine::start(Options { data_mb: 2048, ..EngineKind::Installed.into() });
    // For the Dockerfile's `RUN`.
    engine.add_default_bridge();
    for image in ["postgres:15", "redis:7", "nginx:1.25", "python:3.11-slim"] {
        engine.load_server(image);
    }
    let file = Path::new(tests_blackbox::TESTS_DIR).join("../examples/stack/compose.yaml").canonicalize();
    let file = file.expect("the example is there").display().to_string();
    let compose = Compose { docker_host: engine.host(), file: file.clone() };
    let (expected, _) = engine.there(|| live(&engine, &compose, PORT));
    // Its images stay: ctl need not build their layers again.
    compose.down();

    let mut ctl = Ctl { dev: Dev::within("stack", &engine, &engine.host()), file };
    ctl.dev.begin();
    let (answers, unanswered) = engine.there(|| live(&engine, &ctl, PORT));
    assert_eq!(answers, expected, "as under docker-compose");
    if let [first, ..] = &unanswered[..] {
        let events = ctl.dev.ctl(&["events"]).out;
        panic!("{} requests failed while web was updated, the first with {first}\n{events}", unanswered.len());
    }
    ctl.dev.down();
}
