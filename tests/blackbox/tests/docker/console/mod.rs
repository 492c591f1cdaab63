//! Promise: in a real browser, the web console shows what is wrong, lets people do what their role allows, and no more.
//!
//! This only makes the clusters; the tests are in `tests/console`. With `WHERRY_CONSOLE_FIGURES`, it measures instead.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::Arc;

use proto::id::NodeId;
use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::registry::{PASSWORD, REGISTRY, Registry};
use tests_blackbox::docker::{IMAGE, postgres};

/// They have addresses for 5 000 tasks, and may all join from one address at once.
const SIMULATED_NODES: u64 = 24;

#[test]
fn a_browser_shows_and_steers_three_hosts() {
    if std::env::var_os("WHERRY_CONSOLE_FIGURES").is_none() {
        return on_three_hosts("--ignore=figures --ignore=sources --ignore=verdicts --ignore=databases --ignore=calls");
    }
    on_three_hosts("figures/test_real_hosts.py");
    on_simulated_hosts("figures/test_many_tasks.py");
}

#[test]
fn ctl_and_the_overview_name_real_problems_and_no_others() {
    on_three_hosts("verdicts");
}

#[test]
fn the_map_has_the_shops_calls_and_ctl_and_the_browser_name_those_that_fail() {
    on_these_hosts(Cluster::for_failover(3, Engines::Mixed), "calls", &[]);
}

#[test]
fn a_browser_shows_a_follower_and_the_times_that_can_be_restored() {
    let (mut cluster, image) = (Cluster::wired(3, Engines::Mixed), postgres::image(15));
    for host in &mut cluster.hosts[..2] {
        host.engine.resize(2048);
        host.engine.load_image(&image);
    }
    on_these_hosts(cluster, "databases", &[("POSTGRES_IMAGE", image)]);
}

fn on_three_hosts(selection: &str) {
    on_these_hosts(Cluster::wired(3, Engines::Mixed), selection, &[]);
}

/// The browser runs on the hosts' switch, and so reaches nothing else.
fn on_these_hosts(mut cluster: Cluster, selection: &str, more: &[(&str, String)]) {
    // The backup target is a directory on this host.
    cluster.hosts[0].allow = "host-paths";
    let cluster = cluster.started();
    let server = &cluster.hosts[0];
    let storage = server.engine.beside().join("registry").display().to_string();
    let _registries = Vec::from_iter(cluster.hosts.iter().map(|host| Registry::on(host, &storage)));
    let variables = [
        ("SERVER_SOCKET", server.path("run/api.sock")),
        ("SERVER_ADDRESS", Cluster::address(0).to_string()),
        ("BACKUP_DIRECTORY", server.path("repository")),
        ("SERVER_PID", server.process("orchestrator").as_raw_nonzero().to_string()),
        ("IMAGE", IMAGE.to_owned()),
        ("SERVER_ENGINE", server.engine.host()),
        ("REGISTRY", REGISTRY.to_owned()),
        ("REGISTRY_PASSWORD", PASSWORD.to_owned()),
    ];
    cluster.switch.enter(|| pytest(selection, &[&variables, more].concat()));
}

/// A real server, and the benchmarks' agents, which only say that they run their tasks.
fn on_simulated_hosts(selection: &str) {
    let host = Host::bare(Engines::Mixed.kind(0));
    let joining = host.cluster(&["init", "--listen", "127.0.0.1", "--uses", "99", "--name", "pi"]).expect(0).out;
    let token = joining.split(['=', ' ']).nth(1).expect("WHERRY_TOKEN=...");
    // Its own node would start real containers.
    host.end("agent", Signal::TERM);
    let variables = [
        ("SERVER_SOCKET", host.path("run/api.sock")),
        ("SERVER_ADDRESS", "127.0.0.1".to_owned()),
        ("NODES", SIMULATED_NODES.to_string()),
        ("IMAGE", IMAGE.to_owned()),
    ];
    host.net.enter(|| {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        for node in (1..=SIMULATED_NODES).map(NodeId) {
            let session =
                tests_blackbox::bare_session::run(node, "127.0.0.1:7421".to_owned(), token.to_owned(), Arc::default());
            runtime.spawn(async move { Box::pin(session).await.inspect_err(|error| eprintln!("{node}: {error:#}")) });
        }
        pytest(selection, &variables);
    });
}

pub fn pytest(selection: &str, variables: &[(&str, String)]) {
    let target = tests_blackbox::programs::profile_directory().parent().expect("the target directory").to_owned();
    let packages = target.join("console-python");
    assert!(packages.exists(), "the Python packages are missing: `make test` installs them");
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut python = Command::new("python3");
    python.args(["-m", "pytest"]).args(selection.split(' '));
    python.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../console"));
    python.env("PYTHONPATH", packages).env("PYTHONPYCACHEPREFIX", target.join("python-cache"));
    python.env("WHERRY_PROGRAM", tests_blackbox::programs::path("wherry")).env("TMPDIR", scratch.path());
    python.envs(variables.iter().cloned());
    let mut python = python.stdout(Stdio::piped()).spawn().expect("python3 runs");
    let output = BufReader::new(python.stdout.take().expect("a pipe")).split(b'\n');
    let output = output.map(|line| String::from_utf8_lossy(&line.expect("a line")).into_owned());
    let output = Vec::from_iter(output.inspect(|line| println!("{line}")));
    // The report is repeated, because the end of a long log shows only the message of a panic.
    let report = output.into_iter().skip_while(|line| !line.contains("= FAILURES =") && !line.contains("= ERRORS ="));
    assert!(
        python.wait().expect("python3 exits").success(),
        "pytest has failed:\n{}",
        Vec::from_iter(report).join("\n")
    );
}
