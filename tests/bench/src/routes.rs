//! What routes and hostile clients cost a node's data plane: its CPU time for 500 HTTPS routes beside 50, and its memory
//! under the worst input that the limits allow.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::Context;
use socket2::{Domain, Socket, Type};
use tests::docker::dev::{project, service};
use tests::docker::engine_kind::EngineKind;
use tests::docker::host::Host;
use tests::docker::netns::Netns;
use tests::docker::until_true;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::report::{Report, Values};

const ROUNDS: usize = 3;
const IDLE: &str = "trap exit TERM; sleep 9000 & wait";
/// As many as one client may open.
const CONNECTIONS: usize = 1_024;

pub fn run(report: &Report) -> anyhow::Result<()> {
    report.part("routes");
    proto::open_files::raise_limit();
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        rounds.push([cpu_ms_for(500)?, cpu_ms_for(50)?]);
    }
    let [many, few] = [0, 1].map(|at| Values::of(rounds.iter().map(|round| round[at])));
    report.against("the data plane's CPU time until 500 new HTTPS routes are served", &many, "50 routes", &few, "ms");
    worst_input(report)
}

/// From the apply until the last name has its certificate. The five services run before that.
fn cpu_ms_for(routes: usize) -> anyhow::Result<f64> {
    let host = Host::alone(EngineKind::Installed);
    let manifest = |each: usize| {
        let one = |number: usize| {
            let routes = Vec::from_iter((0..each).map(|n| format!("{{host: r{number}-{n:03}.test, port: 80}}")));
            service(&format!("s{number}"), IDLE, &format!("    x-wherry: {{http: [{}]}}\n", routes.join(", ")))
        };
        project("p", &Vec::from_iter((0..5).map(one)))
    };
    host.apply(&manifest(0));
    let before = cpu_ms(&host)?;
    host.apply(&manifest(routes / 5));
    // Certificates are issued and fetched in the order of their names.
    let last = format!("r4-{:03}.test", routes / 5 - 1);
    let ask = format!("openssl s_client -connect 127.0.0.1:443 -servername {last} </dev/null 2>&1 || true");
    until_true("the last name has its certificate", || host.net.sh(&ask).contains(&last));
    Ok(cpu_ms(&host)? - before)
}

fn dataplane(host: &Host) -> String {
    format!("/proc/{}", host.process("dataplane").as_raw_nonzero())
}

/// By the scheduler's count, because the usual one moves in steps of 10 ms.
fn cpu_ms(host: &Host) -> anyhow::Result<f64> {
    let mut nanoseconds = 0.0;
    for thread in std::fs::read_dir(format!("{}/task", dataplane(host)))? {
        let counts = std::fs::read_to_string(thread?.path().join("schedstat"))?;
        nanoseconds += counts.split(' ').next().context("no count")?.parse::<f64>()?;
    }
    Ok(nanoseconds / 1e6)
}

/// Three projects with as many patterns as they may have, and then two floods, each at the limits on connections.
fn worst_input(report: &Report) -> anyhow::Result<()> {
    let host = Host::alone(EngineKind::Installed);
    host.apply(&project(
        "p",
        &[service("web", IDLE, "    x-wherry: {http: {host: a.test, scheme: http, port: 80}}\n")],
    ));
    serve_large_answers(&host.task("p-web-1").net)?;
    for name in ["q", "r", "s"] {
        let rule = format!("Host(`{name}.test`) && PathRegexp({})", ["`a{900}`"; 38].join(","));
        let labels = format!("    labels: {{traefik.enable: 'true', traefik.http.routers.r.rule: '{rule}'}}\n");
        host.apply(&project(name, &[service("web", IDLE, &format!("{labels}    expose: [80]\n"))]));
        // A thread sets up its scratch space for a pattern when it first uses it.
        host.net.sh(&format!("curl -sZ --noproxy '*' -H 'Host: {name}.test' 'http://127.0.0.1/aaa[1-64]' >/dev/null"));
    }
    let long_head = format!("GET / HTTP/1.1\r\nHost: a.test\r\nCookie: {}", "x".repeat(60 << 10));
    let floods = [
        ("16 384 unfinished heads of 60 KiB", 16, long_head.into_bytes()),
        ("131 072 unread HTTP/2 streams", 1, unread_streams()),
    ];
    for (what, clients, bytes) in floods {
        let held = host.net.enter(|| flood(clients, &bytes))?;
        std::thread::sleep(Duration::from_secs(5));
        drop(held);
        let status = std::fs::read_to_string(format!("{}/status", dataplane(&host)))?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no peak")?;
        let mib = peak.trim().trim_end_matches(" kB").parse::<f64>()? / 1_024.0;
        report.alone(&format!("the data plane's peak memory, up to and with {what}"), &Values::of([mib]), "MiB");
    }
    until_true("it serves again", || host.net.sh("curl -sI -m 2 -H 'Host: a.test' 127.0.0.1 || true").contains(" 200"));
    Ok(())
}

/// A connection that the gateway closes is not opened again.
fn flood(clients: u8, bytes: &[u8]) -> std::io::Result<Vec<TcpStream>> {
    let mut held = Vec::new();
    for client in (1..=clients).flat_map(|client| [client; CONNECTIONS]) {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.bind(&SocketAddr::from(([127, 0, 1, client], 0)).into())?;
        socket.connect_timeout(&SocketAddr::from(([127, 0, 0, 1], 80)).into(), Duration::from_secs(30))?;
        let mut stream = TcpStream::from(socket);
        stream.set_write_timeout(Some(Duration::from_secs(1)))?;
        held.extend(stream.write_all(bytes).ok().map(|()| stream));
    }
    Ok(held)
}

/// HTTP/2's preface, a window of one byte, and 128 requests for http://a.test/.
fn unread_streams() -> Vec<u8> {
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags], &stream.to_be_bytes()[..], payload].concat()
    };
    let start = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(4, 0, 0, &[0, 4, 0, 0, 0, 1])];
    let requests = (0..128).map(|number| frame(1, 5, 2 * number + 1, b"\x82\x86\x84\x01\x06a.test"));
    start.into_iter().chain(requests).flatten().collect()
}

/// Answers every request with 256 KiB, until the benchmark ends.
fn serve_large_answers(net: &Netns) -> anyhow::Result<()> {
    static BODY: [u8; 256 << 10] = [0; 256 << 10];
    let listener = net.enter(|| std::net::TcpListener::bind("0.0.0.0:80"))?;
    listener.set_nonblocking(true)?;
    let answer = async |mut stream: tokio::net::TcpStream| {
        let _ = stream.read(&mut [0; 1_024]).await?;
        let head = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", BODY.len());
        stream.write_all(head.as_bytes()).await?;
        stream.write_all(&BODY).await
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::spawn(move || {
        runtime.block_on(async {
            let Ok(listener) = tokio::net::TcpListener::from_std(listener) else { return };
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream));
            }
        });
    });
    Ok(())
}
