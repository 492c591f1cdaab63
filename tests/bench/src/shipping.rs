//! What it costs to bring an image from a laptop to one of three hosts: a changed line, and a first upload of 1 GiB.
//!
//! The peer is `docker push`, `docker pull` and `docker run` through Debian's registry. Each side has a server of that
//! registry on its own loopback address, with one storage, so the peer's bytes cross no wire.

use std::process::Command;
use std::time::Instant;

use anyhow::Context;
use tests::docker::IMAGE;
use tests::docker::engine_kind::EngineKind;
use tests::docker::registry::{PASSWORD, REGISTRY, Registry};
use tests::docker::team::Team;

use crate::report::{Report, Values};

const ROUNDS: usize = 3;
const KEYS: &str = "stop_signal: KILL, deploy: {placement: {constraints: [node.hostname == pi-2]}}";
/// Runs apply, and prints ctl's peak of resident memory in KiB.
const APPLY: &str = "ctl apply >/dev/null & ctl=$!
    while now=$(awk '/^VmHWM/ { print $2 }' /proc/$ctl/status 2>/dev/null) && [[ $now ]]; do peak=$now; sleep 0.1; done
    wait $ctl; echo $peak";

pub fn run(report: &Report) -> anyhow::Result<()> {
    // `make bench` forces one kind of engine on the other parts. This one is about the kinds.
    if std::env::var_os("WHERRY_ENGINE").is_some() {
        let status = Command::new(std::env::current_exe()?).arg("shipping").env_remove("WHERRY_ENGINE").status()?;
        anyhow::ensure!(status.success(), "{status}");
        return Ok(());
    }
    for laptop in [EngineKind::Classic, EngineKind::Containerd] {
        report.part(&format!("shipping: from a laptop with the {laptop:?} store"));
        let team = Team::with_nodes(3, laptop);
        team.cluster.hosts.iter().for_each(|host| host.engine.resize(6_000));
        let usual_peak = one_line(report, &team)?;
        if laptop == EngineKind::Classic {
            first_upload(report, &team, usual_peak)?;
        }
    }
    Ok(())
}

/// Returns ctl's peak of memory.
fn one_line(report: &Report, team: &Team) -> anyhow::Result<f64> {
    team.write("compose.yaml", &format!("services:\n  web: {{build: ., {KEYS}}}\n"));
    team.write("Dockerfile", &format!("FROM {IMAGE}\nCOPY ballast /\nCOPY code /\nENTRYPOINT sleep 9000\n"));
    team.ok("head -c 100M /dev/urandom >ballast; echo first >code; ctl apply");
    let sent = || team.ok("ip -s -j link show wire | jq '.[0].stats64.tx.bytes'").parse::<f64>();
    let (mut bytes, mut delays, mut peak) = (Vec::new(), Vec::new(), 0.0);
    for round in 0..ROUNDS {
        team.write("code", &round.to_string());
        let before = sent()?;
        peak = team.ok(APPLY).parse()?;
        bytes.push((sent()? - before) / 1e3);
        let built = team.ok("date +%s.%N -d \"$(docker inspect -f '{{.Created}}' app-web)\"").parse::<f64>()?;
        let started = "date +%s.%N -d \"$(docker inspect -f '{{.State.StartedAt}}' $(docker ps -lq))\"";
        delays.push(team.cluster.hosts[1].ok(started).parse::<f64>()? - built);
    }
    report.alone("all that the laptop sends for a changed line in an image of 100 MiB", &Values::of(bytes), "KB");
    report.alone("from the build's last step until the new container has started", &Values::of(delays), "s");
    Ok(peak)
}

fn first_upload(report: &Report, team: &Team, usual_peak: f64) -> anyhow::Result<()> {
    let (hosts, image) = (&team.cluster.hosts, format!("{REGISTRY}/big"));
    let storage = team.laptop().engine.beside().join("registry").display().to_string();
    let _registries = [team.laptop(), &hosts[1]].map(|host| Registry::on(host, &storage));
    for host in [team.laptop(), &hosts[1]] {
        host.ok(&format!("echo '{PASSWORD}' | docker login {REGISTRY} -u ci --password-stdin"));
    }
    team.write("Dockerfile", &format!("FROM {IMAGE}\nCOPY noise /\nCOPY text /\nENTRYPOINT sleep 9000\n"));
    team.write("compose.yaml", &format!("services:\n  web: {{image: big, {KEYS}}}\n"));
    team.ok("head -c 512M /dev/urandom >noise; head -c 256M /dev/urandom | basenc --base16 -w0 >text");
    team.ok(&format!("docker build -q -t big -t {image} .; rm noise text; sync"));

    let begun = Instant::now();
    team.ok(&format!("docker push -q {image}"));
    hosts[1].ok(&format!("docker run -d --name peer --network none {image}"));
    let theirs = begun.elapsed();
    hosts[1].ok(&format!("docker rm -f peer; docker rmi {image}; sync"));

    let programs = [("server", hosts[0].process("orchestrator"))].into_iter();
    let programs = Vec::from_iter(programs.chain(hosts[..3].iter().map(|host| ("an agent", host.process("agent")))));
    let before = programs.iter().map(|(_, pid)| kib(pid.as_raw_pid(), "VmRSS:")).collect::<anyhow::Result<Vec<_>>>()?;
    for (_, pid) in &programs {
        // Starts the peak anew.
        std::fs::write(format!("/proc/{}/clear_refs", pid.as_raw_pid()), "5")?;
    }
    let begun = Instant::now();
    let peak: f64 = team.ok(APPLY).parse()?;
    let (ours, theirs) = (Values::ms(&[begun.elapsed()]), Values::ms(&[theirs]));
    report.against("a first upload of 1 GiB, until apply ends", &ours, "push, pull and run", &theirs, "ms");
    report.alone("memory that ctl takes more than for a line", &Values::of([(peak - usual_peak) / 1024.0]), "MiB");
    for ((name, pid), before) in programs.iter().zip(before) {
        let gained = (kib(pid.as_raw_pid(), "VmHWM:")? - before) / 1024.0;
        report.alone(&format!("memory that {name} takes more, at its peak"), &Values::of([gained]), "MiB");
    }
    Ok(())
}

fn kib(pid: i32, key: &str) -> anyhow::Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(key)).context("no such line in the status")?;
    Ok(line.trim().trim_end_matches(" kB").parse()?)
}
