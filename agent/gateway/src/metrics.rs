//! Counts requests, under the names that Traefik's dashboards read.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use http::Method;

use crate::config::Entrypoint;
use crate::server::Shared;
use crate::workers::PerWorker;

/// In seconds. The dashboards' Apdex panel needs 0.3 and 1.2.
const BUCKETS: [f64; 6] = [0.005, 0.025, 0.1, 0.3, 1.2, 5.0];

/// One finished request.
#[derive(Debug, Default)]
pub struct Sample {
    pub code: u16,
    pub method: &'static str,
    pub protocol: &'static str,
    pub duration: Duration,
    pub received: u64,
    pub sent: u64,
}

/// By code, method and protocol.
#[derive(Debug, Default)]
pub struct RequestMetrics(PerWorker<BTreeMap<(u16, &'static str, &'static str), Totals>>);

#[derive(Debug, Default, Clone, Copy)]
struct Totals {
    count: u64,
    seconds: f64,
    received: u64,
    sent: u64,
    buckets: [u64; BUCKETS.len()],
}

/// Clients must not be able to invent series.
pub fn method(method: &Method) -> &'static str {
    let known = ["GET", "POST", "HEAD", "PUT", "DELETE", "PATCH", "OPTIONS"];
    known.into_iter().find(|name| method == name).unwrap_or("EXTENSION_METHOD")
}

impl Totals {
    fn add(&mut self, other: &Totals) {
        self.count += other.count;
        self.seconds += other.seconds;
        self.received += other.received;
        self.sent += other.sent;
        self.buckets.iter_mut().zip(other.buckets).for_each(|(sum, count)| *sum += count);
    }
}

impl RequestMetrics {
    pub fn record(&self, &Sample { code, method, protocol, duration, received, sent }: &Sample) {
        let seconds = duration.as_secs_f64();
        let one =
            Totals { count: 1, seconds, received, sent, buckets: BUCKETS.map(|limit| u64::from(seconds <= limit)) };
        self.0.own().entry((code, method, protocol)).or_default().add(&one);
    }
}

pub fn text(shared: &Shared) -> String {
    let (mut out, table) = (String::new(), shared.table.get());
    for (name, count) in [
        ("traefik_config_reloads_total", table.generation),
        ("wherry_gateway_refused_connections_total", shared.open.refused.load(Relaxed) as u64),
        ("wherry_gateway_dropped_log_lines_total", shared.access_log.dropped()),
    ] {
        let _ = writeln!(out, "# TYPE {name} counter\n{name} {count}");
    }
    out.push_str("# TYPE traefik_open_connections gauge\n");
    for (entrypoint, open) in Entrypoint::ALL.map(Entrypoint::name).iter().zip(&shared.open.by_entrypoint) {
        let _ = writeln!(
            out,
            "traefik_open_connections{{entrypoint=\"{entrypoint}\",protocol=\"TCP\"}} {}",
            open.load(Relaxed)
        );
    }
    families(&mut out, "entrypoint", Entrypoint::ALL.iter().map(|e| e.name().to_owned()).zip(&shared.requests));
    families(&mut out, "service", table.upstreams.values().map(|u| (format!("{}@wherry", u.name), &u.requests)));
    out
}

fn families<'a>(out: &mut String, kind: &str, sources: impl Iterator<Item = (String, &'a RequestMetrics)>) {
    let mut series: BTreeMap<String, Totals> = BTreeMap::new();
    for (name, metrics) in sources {
        for ((code, method, protocol), totals) in metrics.0.all().flat_map(|of_worker| of_worker.clone()) {
            let labels = format!("code=\"{code}\",method=\"{method}\",protocol=\"{protocol}\",{kind}=\"{name}\"");
            series.entry(labels).or_default().add(&totals);
        }
    }
    for (index, name) in ["requests", "requests_bytes", "responses_bytes"].iter().enumerate() {
        let _ = writeln!(out, "# TYPE traefik_{kind}_{name}_total counter");
        for (labels, totals) in &series {
            let _ = writeln!(
                out,
                "traefik_{kind}_{name}_total{{{labels}}} {}",
                [totals.count, totals.received, totals.sent][index]
            );
        }
    }
    let name = format!("traefik_{kind}_request_duration_seconds");
    let _ = writeln!(out, "# TYPE {name} histogram");
    for (labels, Totals { count, seconds, buckets, .. }) in &series {
        for (limit, count) in BUCKETS.iter().map(f64::to_string).zip(buckets).chain([("+Inf".to_owned(), count)]) {
            let _ = writeln!(out, "{name}_bucket{{{labels},le=\"{limit}\"}} {count}");
        }
        let _ = writeln!(out, "{name}_sum{{{labels}}} {seconds}\n{name}_count{{{labels}}} {count}");
    }
}
