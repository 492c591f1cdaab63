//! examples/polyglot, unchanged: one trace from the gateway through Python, Node.js, a queue and Java.

use rustix::process::Signal;
use serde_json::{Value, json};
use tests_blackbox::docker::cache;
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;

use crate::export::receiver::Receiver;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/polyglot/compose.yaml");
const PUBLIC_IMAGES: [&str; 5] =
    ["python:3.11-slim", "node:22-alpine", "eclipse-temurin:17-jdk", "eclipse-temurin:17-jre", "redis:7-alpine"];

struct Lab {
    receiver: Receiver,
    cluster: Cluster,
}

#[test]
fn one_trace_passes_the_gateway_and_three_languages() {
    let mut cluster = Cluster::wired(1, Engines::ClassicStore);
    provide_images(&mut cluster.hosts[0]);
    let lab = Lab { receiver: Receiver::start(&cluster.switch, (SWITCH, 4318), ""), cluster: cluster.started() };
    let url = &lab.receiver.url;
    lab.host().ok(&format!("OTLP_URL={url} ctl apply -f '{EXAMPLE}'"));
    // After the route, so that a change of the exports alone must reach the gateway.
    lab.host().ok(&format!(
        "add() {{ ctl export add --signals traces \"$@\"; }}
        add down http://{SWITCH}:4319 --sample 100 --no-check
        add other {url}/other --sample 100 --exclude polyglot/orders
        add asked {url}/asked --sample 0
        add all {url}/all --sample 100 --project polyglot"
    ));
    eventually("the gateway traces", || lab.curl("", "/none").contains("detail") && !lab.spans_of("all").is_empty());

    lab.an_order_is_one_trace();
    lab.spans_wait_for_the_agent();
    assert_eq!((lab.spans_of("asked").len(), lab.spans_of("other").len()), (1, 0));
    eventually("the receiver that is down is reported", || {
        lab.host().ok("ctl export list -o json").contains("send traces")
    });
}

/// No registry is reachable, so one image from Debian's packages gets all the names. Only Redis keeps its command.
fn provide_images(host: &mut Host) {
    let base = cache().join("wherry-polyglot/base.tar");
    assert!(base.is_file(), "there is no {}: run tests/servers/prepare-traces", base.display());
    host.engine.resize(1_536);
    host.engine.add_default_bridge();
    let command = r#"CMD ["redis-server", "--protected-mode", "no"]"#;
    let image = host.engine.docker(&["import", "--change", command, &base.display().to_string()]);
    for name in PUBLIC_IMAGES {
        host.engine.docker(&["tag", &image, name]);
    }
}

/// The span of this name with its ancestors, the root first. `None` while one is missing.
fn chain<'a>(spans: &'a [Value], name: &str) -> Option<Vec<&'a Value>> {
    let mut chain = vec![spans.iter().find(|span| span["name"] == name)?];
    while chain[0]["parent_span_id"] != "" {
        chain.insert(0, spans.iter().find(|span| span["span_id"] == chain[0]["parent_span_id"])?);
    }
    Some(chain)
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

impl Lab {
    fn host(&self) -> &Host {
        &self.cluster.hosts[0]
    }

    fn curl(&self, options: &str, rest: &str) -> String {
        let url = format!("http://{}/orders{rest}", Cluster::address(0));
        self.cluster.switch.sh(&format!("curl -sS -m 60 --noproxy '*' -H Host:polyglot.localhost {options} '{url}'"))
    }

    fn spans_of(&self, export: &str) -> Vec<Value> {
        let path = format!("/{export}/v1/traces");
        self.receiver.records("spans").into_iter().filter(|span| span["path"] == path).collect()
    }

    fn an_order_is_one_trace(&self) {
        let answer = self.curl("-X POST", "?item=tea");
        let order: Value = serde_json::from_str(&answer)
            .unwrap_or_else(|_| panic!("{answer}\n{}", self.host().ok("ctl logs polyglot 2>&1")));
        eventually("the order is shipped", || self.curl("", &format!("/{}", text(&order["id"]))).contains("shipped"));
        let (last, mut spans) = ("PUT /shipments/{order_id}", Vec::new());
        eventually("the whole trace has arrived", || {
            spans = self.receiver.records("spans");
            spans.retain(|span| span["trace_id"] == order["trace"]);
            chain(&spans, last).is_some()
        });
        let chain = chain(&spans, last).expect("it is whole");
        // FastAPI adds internal spans, of kind 1.
        let steps = chain.iter().filter(|span| span["kind"] != 1);
        assert_eq!(
            Vec::from_iter(steps.map(|span| (text(&span["resource"]["service.name"]), text(&span["name"])))),
            [
                ("wherry-gateway", "POST polyglot/orders http-1"),
                ("orders", "POST /orders"),
                ("orders", "PUT"),
                ("stock", "PUT /reservations/{order}"),
                ("stock", "send shipments"),
                ("shipping", "process shipments"),
                ("shipping", "PUT"),
                ("orders", last),
            ]
        );
        let (gateway, orders) = (chain[0], chain[1]);
        assert!([&gateway["start"], &orders["start"], &gateway["end"]].map(Value::as_u64).is_sorted());
        assert_eq!([gateway, orders].map(|span| text(&span["resource"]["service.namespace"])), ["polyglot"; 2]);
        assert_eq!(json!([gateway["kind"], gateway["status"], gateway["resource"]["host.name"]]), json!([2, 0, "pi"]));
        let attributes = json!({
            "client.address": SWITCH,
            "http.request.body.size": 0,
            "http.request.method": "POST",
            "http.response.body.size": answer.len(),
            "http.response.status_code": 201,
            "network.protocol.version": "1.1",
            "server.address": "polyglot.localhost",
            "url.scheme": "http",
            "wherry.route": "http-1",
            "wherry.service": "polyglot/orders",
            "wherry.task.address": format!("{}:8000", self.host().task("polyglot-orders-1").address),
        });
        assert_eq!(gateway["attributes"], attributes);
    }

    /// The request fails, and its client asks for a trace.
    fn spans_wait_for_the_agent(&self) {
        let (trace, parent) = ("0af7651916cd43dd8448eb211c80319c", "00f067aa0ba902b7");
        self.host().end("agent", Signal::KILL);
        self.host().engine.docker(&["stop", "polyglot-broker-1"]);
        self.curl(&format!("-X POST -H traceparent:00-{trace}-{parent}-01"), "?item=tea");
        self.cluster.start(0);
        for export in ["all", "asked"] {
            let find = || self.spans_of(export).into_iter().find(|span| span["trace_id"] == trace);
            eventually("the span arrives", || find().is_some());
            let span = find().expect("it has arrived");
            assert_eq!(
                json!([span["parent_span_id"], span["status"], span["attributes"]["error.type"]]),
                json!([parent, 2, "500"])
            );
        }
    }
}
