//! What the counting of calls costs: the same host with the setting on and off, in alternating rounds.
//!
//! For connections and round trips, one thread is both client and server, so that the figures are the kernel's work and
//! not its scheduling.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::Context;
use tests::docker::dev::{project, service};
use tests::docker::engine_kind::EngineKind;
use tests::docker::host::{Host, RunningTask};
use tests::docker::until_true;

use crate::report::{Report, Values};

const ROUNDS: usize = 181;
const EACH: Duration = Duration::from_millis(300);
const IDLE_SERVICES: usize = 8;
const IDLE_FOR: Duration = Duration::from_secs(30);
const IDLE_ROUNDS: usize = 3;
const PROGRAMS: [&str; 3] = ["orchestrator", "agent", "dataplane"];

pub fn run(report: &Report) -> anyhow::Result<()> {
    report.part("calls");
    let host = Host::alone(EngineKind::Installed);
    let names = ["web", "db"].map(str::to_owned).into_iter().chain((0..IDLE_SERVICES).map(|n| format!("s{n}")));
    host.apply(&project("p", &Vec::from_iter(names.map(|name| service(&name, "exec sleep 1d", "")))));
    let (web, db) = (host.task("p-web-1"), host.task("p-db-1"));

    let idle = alternating(&host, IDLE_ROUNDS, || {
        std::thread::sleep(Duration::from_secs(1));
        let before = cpu_seconds(&host)?;
        std::thread::sleep(IDLE_FOR);
        Ok([(cpu_seconds(&host)? - before) * 100.0 / IDLE_FOR.as_secs_f64()])
    })?;
    report.against(
        "CPU of an idle agent with 10 services, counting",
        &idle[0][0],
        "not counting",
        &idle[0][1],
        "% of a core",
    );

    let listener = db.net.enter(|| TcpListener::bind("0.0.0.0:0"))?;
    let to = SocketAddr::new(host.service_address("p/db"), listener.local_addr()?.port());
    let busy = alternating(&host, ROUNDS, || web.net.enter(|| rates(&listener, to)))?;
    for (what, unit, [on, off]) in [
        ("new connections", "/s", &busy[0]),
        ("round trips of 64 bytes", "/s", &busy[1]),
        ("throughput", "MB/s", &busy[2]),
    ] {
        report.against(&format!("{what} to a service on the same host, counting"), on, "not counting", off, unit);
    }

    set_counting(&host, true);
    host.net.sh("ip route add blackhole 198.18.0.0/15");
    let memory = [0, 1].map(|round| crawl(&web, round).and_then(|()| resident_mib(&host)));
    let [first, second] = memory.map(|mib| mib.map(|mib| Values::of([mib])));
    report.against("memory after a crawler's second 100 000 destinations", &second?, "after its first", &first?, "MiB");
    Ok(())
}

/// For each figure, its values with the counting on and off.
fn alternating<const N: usize>(
    host: &Host,
    rounds: usize,
    measure: impl Fn() -> anyhow::Result<[f64; N]>,
) -> anyhow::Result<[[Values; 2]; N]> {
    let mut all = [Vec::new(), Vec::new()];
    for round in 0..rounds {
        for is_off in [round % 2, 1 - round % 2] {
            set_counting(host, is_off == 0);
            all[is_off].push(measure()?);
        }
    }
    Ok(std::array::from_fn(|at| all.each_ref().map(|rounds| Values::of(rounds.iter().map(|round| round[at])))))
}

fn set_counting(host: &Host, is_on: bool) {
    host.ok(&format!("ctl cluster settings --count-calls {is_on}"));
    until_true("the node follows", || host.net.sh("nft list tables").contains("wherry_calls") == is_on);
}

fn rates(listener: &TcpListener, to: SocketAddr) -> anyhow::Result<[f64; 3]> {
    let connect = || std::io::Result::Ok((TcpStream::connect(to)?, listener.accept()?.0));
    // A reset leaves no socket waiting, so the ports do not run out.
    let connections = per_second(|| socket2::SockRef::from(&connect()?.0).set_linger(Some(Duration::ZERO)))?;
    let (mut client, mut server) = connect()?;
    [&client, &server].into_iter().try_for_each(|stream| stream.set_nodelay(true))?;
    let pass =
        |from: &mut TcpStream, to: &mut TcpStream| from.write_all(&[0; 64]).and_then(|()| to.read_exact(&mut [0; 64]));
    let round_trips = per_second(|| pass(&mut client, &mut server).and_then(|()| pass(&mut server, &mut client)))?;
    let megabytes = std::thread::scope(|scope| {
        scope.spawn(move || {
            let mut sink = vec![0; 1 << 20];
            while server.read(&mut sink).is_ok_and(|bytes| bytes > 0) {}
        });
        let (megabyte, mut client) = (vec![0; 1_000_000], client);
        per_second(|| client.write_all(&megabyte))
    })?;
    Ok([connections, round_trips, megabytes])
}

fn per_second(mut once: impl FnMut() -> std::io::Result<()>) -> std::io::Result<f64> {
    let (began, mut count) = (Instant::now(), 0.0);
    while began.elapsed() < EACH {
        once()?;
        count += 1.0;
    }
    Ok(count / began.elapsed().as_secs_f64())
}

/// The host drops the datagrams. They are spread over a few readings.
fn crawl(task: &RunningTask, round: u16) -> anyhow::Result<()> {
    let socket = task.net.enter(|| UdpSocket::bind("0.0.0.0:0"))?;
    for n in 0..100_000 {
        socket.send_to(b"?", (Ipv4Addr::from(Ipv4Addr::new(198, 18, 0, 0).to_bits() + n), 9 + round))?;
        std::thread::sleep(Duration::from_micros(100));
    }
    Ok(())
}

fn directory(host: &Host, program: &str) -> String {
    format!("/proc/{}", host.process(program).as_raw_nonzero())
}

/// The agent's, which does all the counting. The process's own figure also has the threads that have ended.
fn cpu_seconds(host: &Host) -> anyhow::Result<f64> {
    let stat = std::fs::read_to_string(format!("{}/stat", directory(host, "agent")))?;
    let ticks = stat.rsplit_once(") ").context("no name")?.1.split(' ').skip(11).take(4);
    ticks.map(|ticks| Ok(ticks.parse::<f64>()? / 100.0)).sum()
}

fn resident_mib(host: &Host) -> anyhow::Result<f64> {
    let of_program = |program: &&str| {
        let status = std::fs::read_to_string(format!("{}/status", directory(host, program)))?;
        let own = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).context("no size")?;
        Ok(own.trim().trim_end_matches(" kB").parse::<f64>()? / 1_024.0)
    };
    PROGRAMS.iter().map(of_program).sum()
}
