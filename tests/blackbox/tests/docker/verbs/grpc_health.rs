//! `x-wherry: health: grpc`, against a gRPC server in the container's network namespace.

use tests_blackbox::docker::dev::project;
use tokio_stream::wrappers::TcpListenerStream;
use tonic_health::ServingStatus;

use tests_blackbox::docker::laptop::{IDLE, Laptop, far};

pub fn follows_the_serving_status(laptop: &Laptop) {
    let check = "x-wherry: {health: {grpc: {port: 7000, service: prices}, interval: 200ms, retries: 1}}";
    laptop.write("grpc.yaml", &project("g", &[far("api", IDLE, check)]));
    laptop.ok(&format!("ctl check {}/../examples/grpc/compose.yaml", tests_blackbox::TESTS_DIR));
    laptop.ok("ctl apply -f grpc.yaml --no-wait");
    let listener = laptop.cluster.hosts[1].task("g-api-1").net.enter(|| std::net::TcpListener::bind("0.0.0.0:7000"));
    let listener = listener.and_then(|listener| listener.set_nonblocking(true).map(|()| listener)).expect("free");
    let (runtime, (reporter, health)) =
        (tokio::runtime::Runtime::new().expect("a runtime"), tonic_health::server::health_reporter());
    runtime.block_on(async {
        reporter.set_service_status("prices", ServingStatus::NotServing).await;
        let clients = TcpListenerStream::new(listener.try_into().expect("a listener"));
        tokio::spawn(tonic::transport::Server::builder().add_service(health).serve_with_incoming(clients));
    });
    laptop.until("ctl ps g/api | grep NOT_SERVING");
    runtime.block_on(reporter.set_service_status("prices", ServingStatus::Serving));
    laptop.until("ctl ps g/api | grep -w ready");
}
