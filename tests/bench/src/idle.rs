//! Memory and CPU use of the idle server, agent and data plane of a host that runs three containers, and their
//! memory after other projects have come and gone.

use std::time::{Duration, Instant};

use tests::docker::IMAGE;
use tests::docker::dev::project;
use tests::docker::engine_kind::EngineKind;
use tests::docker::host::Host;
use tests::docker::quorum::web;

use crate::report::{Report, Values};
use crate::used::used;

const PROJECTS: usize = 10;

/// Measures after so many minutes.
///
/// # Errors
/// When one of the programs exits.
pub fn run(report: &Report, minutes: u64) -> anyhow::Result<()> {
    report.part(&format!("idle: after {minutes} minutes"));
    let host = Host::alone(EngineKind::Classic);
    host.apply(&project("p", &[web("web", 8001, 3)]));
    let roles = ["orchestrator", "agent", "dataplane"];
    let read = |role| used(host.process(role).as_raw_nonzero().get().unsigned_abs());
    // The CPU time of the start does not count.
    std::thread::sleep(Duration::from_secs(10));
    let (begun, before) = (Instant::now(), roles.map(read));
    std::thread::sleep(Duration::from_secs(minutes * 60));
    for (role, before) in roles.into_iter().zip(before) {
        let now = read(role)?;
        for (what, kib) in [("RSS", now.rss_kib), ("PSS", now.pss_kib), ("anonymous memory", now.anonymous_kib)] {
            report.alone(&format!("{role}, idle: {what}"), &Values::of([kib / 1024.0]), "MiB");
        }
        let share = (now.cpu_ms - before?.cpu_ms) / (begun.elapsed().as_secs_f64() * 10.0);
        report.alone(&format!("{role}, idle: CPU"), &Values::of([share]), "% of a core");
    }
    come_and_go(&host);
    std::thread::sleep(Duration::from_secs(60));
    for role in roles {
        let mib = Values::of([read(role)?.anonymous_kib / 1024.0]);
        report.alone(&format!("{role}, a minute after {PROJECTS} projects: anonymous memory"), &mib, "MiB");
    }
    Ok(())
}

/// Their image is in no registry, so the cluster keeps a copy for each.
fn come_and_go(host: &Host) {
    host.ok(&format!(
        "mkdir image; head -c 20M /dev/urandom | base64 >image/data; printf 'FROM {IMAGE}\\nCOPY data /' >image/Dockerfile"
    ));
    let web = "  web: {build: image, entrypoint: [sleep, 1d], healthcheck: {disable: true}, stop_signal: SIGKILL}\n";
    for number in 0..PROJECTS {
        host.apply(&project(&format!("p{number}"), &[web.to_owned()]));
        host.ok(&format!("ctl delete project p{number} --yes"));
    }
}
