//! What `cp`, `port-forward` and 100 `exec` at once do to other calls, and to the memory of server and agent.
//!
//! ctl is on a third machine, the container on the host without a server. The other call is `GetSnapshot` on the server's
//! socket. The server and that caller get a processor to themselves, as on a host of their own; all else shares another.

use std::time::{Duration, Instant};

use agent::session::Link;
use proto::v1::GetSnapshotRequest;
use proto::v1::control_client::ControlClient;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use super::report::{Report, Values};
use super::used::used;
use crate::docker::laptop::{Laptop, far};

const ROUNDS: usize = 3;
const LOADS: [(&str, &str); 4] = [
    ("1 GiB by cp in", "ctl cp big web:/big"),
    ("1 GiB by cp out", "ctl cp web:/big - >/dev/null"),
    ("1 GiB by port-forward", "curl -fsS -o /dev/null 127.0.0.1:8080/big"),
    ("100 exec at once", "seq 100 | xargs -P100 -I. ctl exec web -- sleep 5"),
];

pub fn run(report: &Report) -> anyhow::Result<()> {
    report.part("streams: other calls beside cp, port-forward and exec");
    let processors = sched_getaffinity(None)?;
    pin_thread(1)?;
    let laptop = Laptop::beside_two_hosts();
    let hosts = &laptop.cluster.hosts;
    let pids =
        [hosts[0].process("orchestrator"), hosts[1].process("agent")].map(|pid| pid.as_raw_pid().cast_unsigned());
    hosts[1].engine.resize(3_000);
    laptop.apply(&[far("web", "exec busybox httpd -f -h /", "user: '0'")]);
    laptop.ok(&format!("truncate -s 1G big; ip link set lo up; taskset -apc 0 {}", pids[0]));
    let _forward = laptop.start("ctl port-forward web 8080:80");
    let before = [used(pids[0])?.rss_kib, used(pids[1])?.rss_kib];
    for (what, script) in LOADS {
        let (mut idle, mut busy, mut took) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            idle.push(p99_during(&laptop, "sleep 3")?);
            let begun = Instant::now();
            busy.push(p99_during(&laptop, script)?);
            took.push(begun.elapsed());
        }
        report.alone(what, &Values::ms(&took), "ms");
        report.against("other calls, 99th percentile", &Values::ms(&busy), "idle", &Values::ms(&idle), "ms");
    }
    for (at, program) in ["server", "agent"].iter().enumerate() {
        let gained = (used(pids[at])?.rss_kib - before[at]) / 1024.0;
        report.alone(&format!("memory that the {program} has gained"), &Values::of([gained]), "MiB");
    }
    Ok(sched_setaffinity(None, &processors)?)
}

/// Threads and programs that it starts inherit that.
fn pin_thread(processor: usize) -> rustix::io::Result<()> {
    let mut set = CpuSet::new();
    set.set(processor);
    sched_setaffinity(None, &set)
}

fn p99_during(laptop: &Laptop, script: &str) -> anyhow::Result<Duration> {
    let socket = Link::Unix(laptop.cluster.hosts[0].path("run/api.sock").into());
    std::thread::scope(|scope| {
        let load = scope.spawn(|| pin_thread(1).map(|()| laptop.ok(script)));
        pin_thread(0)?;
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let (mut control, mut times) = (ControlClient::new(socket.channel()), Vec::new());
            while !load.is_finished() {
                let begun = Instant::now();
                control.get_snapshot(GetSnapshotRequest::default()).await?;
                times.push(begun.elapsed());
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            times.sort();
            Ok(times[times.len() * 99 / 100])
        })
    })
}
