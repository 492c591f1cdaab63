//! What `cp`, `port-forward` and 100 `exec` at once do to other calls, and to the memory of server and agent.
//!
//! ctl is on a third machine, the container on the host without a server. The other call is `GetSnapshot` on the server's
//! socket. The server and that caller get a processor to themselves, as on a host of their own; all else shares another.
//! The caller stands for another machine, so it has real-time priority and does not wait for the server's time slice.

use std::time::{Duration, Instant};

use agent::link::Link;
use proto::v1::GetSnapshotRequest;
use proto::v1::control_client::ControlClient;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use tests::docker::engine_kind::Engines;
use tests::docker::laptop::{Laptop, far};

use crate::report::{Report, Values};
use crate::used::used;

const ROUNDS: usize = 3;
/// Each through the server, and past it: on one machine the load delays a call even then.
const LOADS: [[&str; 3]; 4] = [
    ["1 GiB by cp in", "ctl cp big web:/big", "docker cp big p-web-1:/big"],
    ["1 GiB by cp out", "ctl cp web:/big - >/dev/null", "docker cp p-web-1:/big - >/dev/null"],
    ["1 GiB by port-forward", "curl -fsS -o /dev/null 127.0.0.1:8080/big", "docker exec p-web-1 cat /big >/dev/null"],
    [
        "100 exec at once",
        "seq 100 | xargs -P100 -I. ctl exec web -- sleep 5",
        "seq 100 | xargs -P100 -I. docker exec p-web-1 sleep 5",
    ],
];

pub fn run(report: &Report) -> anyhow::Result<()> {
    report.part("streams: other calls beside cp, port-forward and exec");
    let processors = sched_getaffinity(None)?;
    pin_thread(1)?;
    let laptop = Laptop::beside_two_hosts(Engines::ClassicStore);
    let hosts = &laptop.cluster.hosts;
    let pids =
        [hosts[0].process("orchestrator"), hosts[1].process("agent")].map(|pid| pid.as_raw_pid().cast_unsigned());
    hosts[1].engine.resize(3_000);
    laptop.apply(&[far("web", "exec busybox httpd -f -h /", "user: '0'")]);
    laptop.ok(&format!("truncate -s 1G big; ip link set lo up; taskset -apc 0 {}", pids[0]));
    let _forward = laptop.start("ctl port-forward web 8080:80");
    let before = [used(pids[0])?.rss_kib, used(pids[1])?.rss_kib];
    let caller = rustix::thread::gettid().as_raw_pid();
    laptop.ok(&format!("chrt --fifo --reset-on-fork --pid 1 {caller}"));
    for [what, script, by_docker] in LOADS {
        let [mut idle, mut busy, mut past, mut took] = <[Vec<Duration>; 4]>::default();
        for _ in 0..ROUNDS {
            idle.push(p99_during(&laptop, "sleep 3")?);
            let begun = Instant::now();
            busy.push(p99_during(&laptop, script)?);
            took.push(begun.elapsed());
            past.push(p99_during(&laptop, &format!("export DOCKER_HOST={}; {by_docker}", hosts[1].engine.host()))?);
        }
        report.alone(what, &Values::ms(&took), "ms");
        report.against("other calls, 99th percentile", &Values::ms(&busy), "idle", &Values::ms(&idle), "ms");
        report.against("the same", &Values::ms(&busy), "with the load past the server", &Values::ms(&past), "ms");
    }
    for (at, program) in ["server", "agent"].iter().enumerate() {
        let gained = (used(pids[at])?.rss_kib - before[at]) / 1024.0;
        report.alone(&format!("memory that the {program} has gained"), &Values::of([gained]), "MiB");
    }
    laptop.ok(&format!("chrt --other --pid 0 {caller}"));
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
