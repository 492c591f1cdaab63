//! The requests a second of a service that may sleep but is awake, beside one that never sleeps, in turns.

use tests::docker::dev::{project, service};
use tests::docker::engine_kind::EngineKind;
use tests::docker::host::Host;

use crate::report::{Report, Values};

const ROUNDS: usize = 9;
const SERVICES: [(&str, u16, &str); 2] = [("sleeps", 8_001, ", scale: {min: 0}"), ("plain", 8_002, "")];

pub fn run(report: &Report) {
    report.part("awake");
    let host = Host::alone(EngineKind::Installed);
    let [sleeps, plain] = SERVICES.map(|(name, port, scale)| {
        let route = format!("http: {{host: {name}.test, scheme: http, port: 8080}}");
        service(name, "exec /shop hello", &format!("    ports: ['{port}:8080']\n    x-wherry: {{{route}{scale}}}\n"))
    });
    host.apply(&project("p", &[sleeps, plain, service("client", "exec sleep 9000", "")]));
    let client = host.task("p-client-1").net;
    let address = |name| host.service_address(&format!("p/{name}"));
    for (way, from, targets) in [
        ("route", &host.net, SERVICES.map(|(name, ..)| format!("-H 'Host: {name}.test' http://127.0.0.1"))),
        ("published port", &host.net, SERVICES.map(|(_, port, _)| format!("http://127.0.0.1:{port}"))),
        ("address", &client, SERVICES.map(|(name, ..)| format!("http://{}:8080", address(name)))),
    ] {
        let rounds =
            [(); ROUNDS].map(|()| targets.each_ref().map(|to| rate(&from.sh(&format!("wrk -t 1 -c 16 -d 1 {to}/")))));
        let [ours, theirs] = [0, 1].map(|at| Values::of(rounds.map(|round| round[at])));
        report.against(&format!("requests to the {way} of an awake service"), &ours, "without `scale`", &theirs, "/s");
    }
}

fn rate(output: &str) -> f64 {
    assert!(!output.contains("Non-2xx"), "{output}");
    output.lines().find_map(|line| line.strip_prefix("Requests/sec:")?.trim().parse().ok()).expect("wrk prints a rate")
}
