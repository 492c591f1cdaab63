//! The gateway without a cluster, for `make gateway-bench`: `standalone ROUTES PEM_FILE [SAMPLE_PPM]`.
//!
//! Serves `r1.bench.test` and so on at 127.0.0.1:8080 and :8443, from a backend at 127.0.0.1:9000.
//! With `SAMPLE_PPM` it traces so many of a million requests. `standalone backend` is such a backend.
//! If `SKIP_PATHS` is set, it does not count requests by path.

use std::error::Error;
use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use gateway::{CertificatePem, Endpoints, Entrypoint, Gateway, GatewayConfig, RouteConfig, TraceExport};
use proto_route::{FALLBACK_CERTIFICATE, Route, RouteScheme};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

/// As in `wherry`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const EXPORT: &str = "bench";

fn main() -> Result<(), Box<dyn Error>> {
    match &Vec::from_iter(std::env::args().skip(1))[..] {
        [word] if word == "backend" => backend(),
        [count, pem] => proxy(count, pem, None),
        [count, pem, sample_ppm] => proxy(count, pem, Some(sample_ppm.parse()?)),
        _ => Err("usage: standalone ROUTES PEM_FILE [SAMPLE_PPM] | standalone backend".into()),
    }
}

fn proxy(count: &str, pem: &str, sample_ppm: Option<u32>) -> Result<(), Box<dyn Error>> {
    let routes = (1..=count.parse::<u32>()?).map(|number| {
        let (name, rule) = (format!("r{number}"), format!("Host(`r{number}.bench.test`)"));
        let route = Route { name: name.clone(), rule, scheme: RouteScheme::Both, port: 9000, ..Route::default() };
        RouteConfig { service: name, route, ..RouteConfig::default() }
    });
    let certificates = [(FALLBACK_CERTIFICATE.to_owned(), CertificatePem(std::fs::read_to_string(pem)?.into()))].into();
    let mut config = GatewayConfig { routes: routes.collect(), certificates, ..GatewayConfig::default() };
    if let Some(sample_ppm) = sample_ppm {
        let services = config.routes.iter().map(|route| route.service.clone()).collect();
        config.traces.insert(EXPORT.to_owned(), TraceExport { sample_ppm, services });
    }
    let gateway = Gateway::start("access.log".into())?;
    if std::env::var_os("SKIP_PATHS").is_some() {
        gateway.skip_paths();
    }
    let problems =
        gateway.update(&config, |_| Endpoints { ready: vec![Ipv4Addr::LOCALHOST.into()], ..Endpoints::default() });
    assert_eq!(problems, [""; 0]);
    let _http = gateway.listen(Entrypoint::Http, TcpListener::bind("127.0.0.1:8080")?)?;
    let _https = gateway.listen(Entrypoint::Https, TcpListener::bind("127.0.0.1:8443")?)?;
    loop {
        std::thread::sleep(Duration::from_millis(200));
        // What the data plane does for the agent is part of the cost.
        for reading in gateway.take_paths() {
            let (requests, paths) = (reading.traffic.total().requests, reading.traffic.paths.len());
            eprintln!("{requests} requests for {paths} paths in {} bytes", serde_json::to_vec(&reading)?.len());
        }
        let spans = gateway.take_spans(EXPORT);
        if !spans.is_empty() {
            eprintln!("{} spans in {} bytes", spans.len(), serde_json::to_vec(&spans)?.len());
        }
    }
}

/// Answers each request with 1 KiB. Requests must have no body.
#[tokio::main(flavor = "current_thread")]
async fn backend() -> Result<(), Box<dyn Error>> {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:9000").await?;
    loop {
        let mut stream = BufReader::new(listener.accept().await?.0);
        tokio::spawn(async move {
            let response = format!("HTTP/1.1 200 OK\r\nContent-Length: 1024\r\n\r\n{}", "x".repeat(1024));
            let mut line = Vec::new();
            while stream.read_until(b'\n', &mut line).await? > 0 {
                if line == b"\r\n" {
                    stream.write_all(response.as_bytes()).await?;
                }
                line.clear();
            }
            std::io::Result::Ok(())
        });
    }
}
