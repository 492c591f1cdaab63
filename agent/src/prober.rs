//! Runs the health checks of running containers and sends the results to the worker.
//!
//! `engine::health` evaluates them. A check that times out counts as failed. If Docker cannot run a check, no result is
//! sent, because that says nothing about the container. A check that fails while containers are paused for the copy of
//! a volume is repeated.

use proto::spec::{HealthCheck, Hook, Probe};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::engine::health::{CheckSchedule, Sample};
use crate::runtime::{ContainerRuntime, RuntimeError};

/// Bytes of an HTTP answer that are read: its status line is all that counts.
const HTTP_READ_MAX: usize = 1_024;
/// Characters of a check's output that are kept.
const OUTPUT_MAX: usize = 400;

/// A health check and the container to run it against.
#[derive(Debug, Clone)]
pub struct Target {
    pub check: HealthCheck,
    pub container: String,
    pub address: Option<IpAddr>,
    /// A check of this incarnation has passed before.
    pub passed: bool,
    /// Time since the container started.
    pub age_ms: u64,
}

/// Probes repeatedly until `deliver` returns false or the future is dropped.
pub async fn run(runtime: Arc<dyn ContainerRuntime>, target: Target, deliver: impl Fn(Sample) -> bool + Send) {
    let check = &target.check;
    let since = Instant::now();
    let age_ms = || target.age_ms + u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX / 2);
    let mut pace = CheckSchedule::begin(check, target.age_ms, target.passed);
    let mut ever_passed = target.passed;
    tokio::time::sleep(Duration::from_millis(CheckSchedule::first_ms(check, target.age_ms))).await;
    loop {
        let begun_ms = age_ms();
        let is_early = !ever_passed && pace.is_early(begun_ms);
        let attempt = || ask(&*runtime, &target, is_early);
        let asked = match runtime.access() {
            Some(access) => access.pauses().repeat(attempt, |asked| matches!(asked, Ok(Err(_)))).await,
            None => attempt().await,
        };
        match asked {
            Ok(answer) => {
                let passed = answer.is_ok();
                if let Some(counts) = pace.ended(check, begun_ms, age_ms(), passed) {
                    ever_passed |= passed;
                    let output = answer.err().map(|text| text.trim().chars().take(OUTPUT_MAX).collect());
                    if !deliver(Sample { passed, counts, output: output.unwrap_or_default() }) {
                        return;
                    }
                }
            }
            Err(error) => tracing::debug!(%error, container = target.container, "a health check could not be run"),
        }
        tokio::time::sleep(Duration::from_millis(pace.pause_ms(check, ever_passed, age_ms()))).await;
    }
}

/// Runs one check with its timeout. Inner `Err`: the check failed. Outer `Err`: Docker could not run it. `is_early`:
/// Docker itself would not probe yet, so the command must not leave files that obstruct the starting application.
pub async fn ask(
    runtime: &dyn ContainerRuntime,
    target: &Target,
    is_early: bool,
) -> Result<Result<(), String>, RuntimeError> {
    let limit_ms = target.check.timeout_ms.max(1);
    let limit = Duration::from_millis(limit_ms);
    let answer = match &target.check.probe {
        // The runtime enforces this timeout, counted from when the command actually starts.
        Probe::Exec { argv } => return exec(runtime, target, argv, limit_ms, is_early).await,
        Probe::Http { port, path } => timeout(limit, async { http(address(target, *port)?, path).await }).await,
        Probe::Grpc { port, service } => timeout(limit, async { grpc(address(target, *port)?, service).await }).await,
        Probe::Tcp { port } => timeout(limit, async { tcp(address(target, *port)?).await }).await,
    };
    Ok(answer.unwrap_or_else(|_| Err(format!("no answer within {limit_ms} ms"))))
}

fn address(target: &Target, port: u16) -> Result<SocketAddr, String> {
    target
        .address
        .map(|ip| SocketAddr::new(ip, port))
        .ok_or_else(|| "the task has no IP address to check; use a `healthcheck` command instead".into())
}

async fn grpc(address: SocketAddr, service: &str) -> Result<(), String> {
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{address}")).map_err(|e| e.to_string())?;
    let mut client = HealthClient::new(endpoint.connect_lazy()).max_decoding_message_size(HTTP_READ_MAX);
    let answer = client.check(HealthCheckRequest { service: service.to_owned() }).await;
    match answer.map(|answer| answer.into_inner().status()) {
        Ok(ServingStatus::Serving) => Ok(()),
        Ok(other) => Err(format!("the container's gRPC health status is {}", other.as_str_name())),
        Err(status) => Err(match status.code() {
            Code::NotFound => format!("the container's gRPC health service does not recognize the service `{service}`"),
            Code::Unimplemented => "the container does not serve grpc.health.v1.Health (gRPC health checks)".to_owned(),
            _ => format!("gRPC on port {}: {}", address.port(), proto::peer::explain_status(&status)),
        }),
    }
}

async fn exec(
    runtime: &dyn ContainerRuntime,
    target: &Target,
    argv: &[String],
    limit_ms: u64,
    is_early: bool,
) -> Result<Result<(), String>, RuntimeError> {
    let user = if is_early { runtime.server_user(&target.container).await } else { None };
    let ran = match user {
        Some(user) => {
            let hook = Hook { command: argv.to_vec(), user: Some(user), ..Hook::default() };
            runtime.run_hook(&target.container, &hook, limit_ms).await
        }
        None => runtime.exec(&target.container, argv, limit_ms).await,
    };
    match ran {
        Ok(outcome) if outcome.exit_code == 0 => Ok(Ok(())),
        Ok(outcome) if outcome.output.trim().is_empty() => Ok(Err(format!("exit code {}", outcome.exit_code))),
        Ok(outcome) => Ok(Err(format!("exit code {}: {}", outcome.exit_code, outcome.output))),
        Err(RuntimeError::CommandTimeout { output, .. }) => {
            Ok(Err(format!("no answer within {limit_ms} ms: {output}").trim_end_matches(": ").to_owned()))
        }
        Err(error) => Err(error),
    }
}

async fn tcp(address: SocketAddr) -> Result<(), String> {
    TcpStream::connect(address).await.map(drop).map_err(|e| format!("{address}: {e}"))
}

async fn http(address: SocketAddr, path: &str) -> Result<(), String> {
    let said = |e: std::io::Error| format!("{address}: {e}");
    let mut stream = TcpStream::connect(address).await.map_err(said)?;
    let request =
        format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nUser-Agent: wherry-health\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.map_err(said)?;
    let mut answer = Vec::with_capacity(HTTP_READ_MAX);
    while answer.len() < HTTP_READ_MAX && !answer.contains(&b'\n') {
        if stream.read_buf(&mut answer).await.map_err(said)? == 0 {
            break;
        }
    }
    let line =
        String::from_utf8_lossy(answer.split(|b| *b == b'\r' || *b == b'\n').next().unwrap_or_default()).into_owned();
    match status_code(&line) {
        Some(200..=399) => Ok(()),
        Some(_) => Err(format!("GET {path} returned {line}")),
        None => Err(format!("GET {path} did not return an HTTP response: {line}")),
    }
}

fn status_code(line: &str) -> Option<u16> {
    let mut words = line.split(' ');
    words.next().filter(|version| version.starts_with("HTTP/1."))?;
    words.next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::fake::{CallKind, FakeRuntime, Fault};
    use tokio::net::TcpListener;

    async fn answering(answer: &'static [u8]) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 512];
                let _ = stream.read(&mut request).await;
                let _ = stream.write_all(answer).await;
            }
        });
        address
    }

    #[tokio::test]
    async fn only_200_to_399_is_healthy() {
        let table: [(&[u8], bool); 5] = [
            (b"HTTP/1.1 200 OK\r\n\r\n", true),
            (b"HTTP/1.0 399 Odd\r\n\r\n", true),
            (b"HTTP/1.1 404 Not Found\r\n\r\n", false),
            (b"SSH-2.0-OpenSSH\r\n", false),
            (b"", false),
        ];
        for (answer, healthy) in table {
            let result = http(answering(answer).await, "/health").await;
            assert_eq!(result.is_ok(), healthy, "{:?}: {result:?}", String::from_utf8_lossy(answer));
        }
    }

    fn target(timeout_ms: u64) -> Target {
        let check = HealthCheck {
            probe: Probe::Exec { argv: vec!["check".to_owned()] },
            interval_ms: 2_000,
            timeout_ms,
            retries: 1,
            start_period_ms: 0,
            start_interval_ms: 1_000,
        };
        Target { check, container: "c".to_owned(), address: None, passed: true, age_ms: 60_000 }
    }

    /// An engine that fails, hangs or comes back late says nothing about the container.
    #[tokio::test(start_paused = true)]
    async fn an_engines_error_is_no_sample() {
        let runtime = FakeRuntime::new();
        for error in [
            RuntimeError::Unreachable { endpoint: "sock".to_owned(), cause: "gone".to_owned() },
            RuntimeError::Deadline { call: "run a command in a container", after_ms: 5_000 },
            RuntimeError::Refused { call: "run a command in a container", cause: "restarting".to_owned() },
        ] {
            runtime.fault(CallKind::Exec, Fault::Fails(error));
        }
        // Whoever is asked after the engine is back says that its container is not there.
        let (sender, mut samples) = tokio::sync::mpsc::unbounded_channel();
        let running = run(Arc::new(runtime.clone()), target(1_000), move |sample| sender.send(sample).is_ok());
        let _ = timeout(Duration::from_secs(20), running).await;
        assert_eq!(runtime.faults_left(), 0);
        assert!(runtime.count(CallKind::Exec) > 5, "it goes on asking");
        assert_eq!(samples.try_recv().ok(), None);
    }

    #[tokio::test]
    async fn an_endless_line_is_not_read_to_its_end() {
        static ENDLESS: [u8; 1 << 16] = [b'x'; 1 << 16];
        assert!(http(answering(&ENDLESS).await, "/").await.is_err());
    }
}
