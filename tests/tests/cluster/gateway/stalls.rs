//! The gateway counts the requests that a task keeps waiting, but not those whose client is impatient or slow.

use std::collections::BTreeMap;

use tests::docker::quorum::eventually;
use tests::gateway::site::Site;

#[test]
fn a_request_stalls_when_its_client_gives_up_late_or_goes_on_waiting() {
    let hosts = ["patient", "late", "hasty", "upload"].map(|name| format!("host: {name}.test, scheme: http"));
    let site = Site::new(&hosts.each_ref().map(String::as_str));
    site.tasks(&[2], &[]);
    let _upload = site.send("POST /hang HTTP/1.1\r\nHost: upload.test\r\nContent-Length: 100\r\n\r\nsome");
    site.curl("-m 1 hasty.test/hang");
    site.curl("-m 4 late.test/hang");
    let _patient = site.send("GET /hang HTTP/1.1\r\nHost: patient.test\r\n\r\n");

    // For each route: the requests that have ended, those that have stalled, and the clients that were kept waiting.
    let mut seen = BTreeMap::<String, (u64, u64, u32)>::new();
    eventually("the patient client's request has stalled", || {
        for reading in site.gateway.take_paths() {
            let (total, sum) = (reading.traffic.total(), seen.entry(reading.route).or_default());
            *sum = (sum.0 + total.requests, sum.1 + total.stalled, sum.2.max(total.waiting_clients.count()));
        }
        seen.get("http-1").is_some_and(|patient| patient.1 > 0)
    });
    let seen = Vec::from_iter(seen.iter().map(|(route, sum)| (route.as_str(), *sum)));
    assert_eq!(seen, [("http-1", (0, 1, 1)), ("http-2", (1, 1, 1)), ("http-3", (1, 0, 0))]);
}
