//! The metrics in Prometheus' text format, under the names that Traefik's dashboards read.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::atomic::Ordering::Relaxed;

use crate::clients::Traffic;
use crate::config::Entrypoint;
use crate::metrics::{BUCKETS, RequestMetrics, Totals};
use crate::table::RouteTable;

pub fn text(traffic: &Traffic, table: &RouteTable) -> String {
    let mut out = String::new();
    for (name, count) in [
        ("traefik_config_reloads_total", table.generation),
        ("wherry_gateway_refused_connections_total", traffic.open.refused.load(Relaxed) as u64),
        ("wherry_gateway_dropped_log_lines_total", traffic.access_log.dropped()),
    ] {
        let _ = writeln!(out, "# TYPE {name} counter\n{name} {count}");
    }
    out.push_str("# TYPE traefik_open_connections gauge\n");
    for (entrypoint, open) in Entrypoint::ALL.map(Entrypoint::name).iter().zip(&traffic.open.by_entrypoint) {
        let _ = writeln!(
            out,
            "traefik_open_connections{{entrypoint=\"{entrypoint}\",protocol=\"TCP\"}} {}",
            open.load(Relaxed)
        );
    }
    families(&mut out, "entrypoint", Entrypoint::ALL.iter().map(|e| e.name().to_owned()).zip(&traffic.requests));
    families(&mut out, "service", table.upstreams.values().map(|u| (format!("{}@wherry", u.name), &u.requests)));
    out
}

fn families<'a>(out: &mut String, kind: &str, sources: impl Iterator<Item = (String, &'a RequestMetrics)>) {
    let mut series: BTreeMap<String, Totals> = BTreeMap::new();
    for (name, metrics) in sources {
        for ((code, method, protocol), totals) in metrics.totals() {
            let labels = format!("code=\"{code}\",method=\"{method}\",protocol=\"{protocol}\",{kind}=\"{name}\"");
            series.insert(labels, totals);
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
