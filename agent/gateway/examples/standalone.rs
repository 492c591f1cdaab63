//! The gateway without a cluster, for `make gateway-bench`: `standalone ROUTES PEM_FILE`.
//!
//! Serves `r1.bench.test` and so on at 127.0.0.1:8080 and :8443, from a backend at 127.0.0.1:9000.

use std::net::{Ipv4Addr, TcpListener};

use gateway::{CertificatePem, Endpoints, Entrypoint, Gateway, GatewayConfig, RouteConfig};
use proto_route::{FALLBACK_CERTIFICATE, Route, RouteScheme};

/// As in `wherry`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, count, pem] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: standalone ROUTES PEM_FILE".into());
    };
    let routes = (1..=count.parse::<u32>()?).map(|number| {
        let (name, rule) = (format!("r{number}"), format!("Host(`r{number}.bench.test`)"));
        let route = Route { name: name.clone(), rule, scheme: RouteScheme::Both, port: 9000, ..Route::default() };
        RouteConfig { service: name, route, ..RouteConfig::default() }
    });
    let certificates = [(FALLBACK_CERTIFICATE.to_owned(), CertificatePem(std::fs::read_to_string(pem)?.into()))].into();
    let config = GatewayConfig { routes: routes.collect(), certificates, ..GatewayConfig::default() };
    let gateway = Gateway::start("access.log".into())?;
    let problems =
        gateway.update(&config, |_| Endpoints { ready: vec![Ipv4Addr::LOCALHOST.into()], ..Endpoints::default() });
    assert_eq!(problems, [""; 0]);
    let _http = gateway.listen(Entrypoint::Http, TcpListener::bind("127.0.0.1:8080")?)?;
    let _https = gateway.listen(Entrypoint::Https, TcpListener::bind("127.0.0.1:8443")?)?;
    loop {
        std::thread::park();
    }
}
