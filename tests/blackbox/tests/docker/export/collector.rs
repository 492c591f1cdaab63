//! One host exports to rotel, a real collector, and to a receiver that fails on some records as a collector does.

use serde_json::{Value, json};
use tests_blackbox::docker::cache;
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::daemon::Daemon;
use tests_blackbox::docker::engine_kind::EngineKind;

use super::receiver::Receiver;
use super::site::{apply, cluster, eventually, listed, service};

const TRACE: &str = "Traceback (most recent call last):\n  File app.py, line 3\nValueError: no";

/// It listens on the switch, and passes what it has decoded on to `store`.
fn rotel(cluster: &Cluster, store: &Receiver) -> Daemon {
    let program = cache().join("wherry-export-python/rotel/rotel-agent");
    assert!(program.is_file(), "there is no {}: run tests/export/prepare", program.display());
    let line = format!(
        "'{}' start --otlp-http-endpoint {SWITCH}:4318 --otlp-grpc-endpoint 127.0.0.1:4317 \
         --exporter otlp --otlp-exporter-protocol http --otlp-exporter-endpoint {}",
        program.display(),
        store.url
    );
    Daemon::start(&cluster.switch, cluster.hosts[0].engine.beside(), "rotel.log", &line)
}

/// A service that runs the script, and then answers at `NAME.test`.
fn site(name: &str, script: &str) -> Value {
    let route = json!({"host": format!("{name}.test"), "scheme": "http", "port": 8080});
    service(&format!("{script}; exec /shop hello"), json!({"x-wherry": {"http": route}}))
}

fn visit(cluster: &Cluster, name: &str) {
    cluster
        .switch
        .sh(&format!("curl -s -m 30 --noproxy '*' -H Host:{name}.test http://{}/ || true", Cluster::address(0)));
}

/// Whether a record of the service has arrived that has this text in that field.
fn has(store: &Receiver, kind: &str, service: &str, field: &str, text: &str) -> bool {
    let mut own = store.records(kind).into_iter().filter(|record| record["resource"]["service.name"] == service);
    own.any(|record| record[field].as_str().is_some_and(|value| value.contains(text)))
}

fn all_signals_of_web_arrive(cluster: &Cluster, store: &Receiver) {
    eventually("lines arrive", || store.numbered("web").iter().any(|it| (it.last, it.skipped) == (2_000, 0)));
    eventually("events arrive", || has(store, "logs", "wherry", "body", "shop/web"));
    eventually("metrics arrive", || has(store, "metrics", "web", "name", "container.cpu.time"));
    eventually("spans arrive", || {
        visit(cluster, "web");
        has(store, "spans", "wherry-gateway", "name", "GET shop/web")
    });
}

#[test]
fn a_real_collector_takes_every_signal() {
    let cluster = cluster(&[EngineKind::Installed.into()]);
    let (host, store) = (&cluster.hosts[0], Receiver::start(&cluster.switch, ([127, 0, 0, 1], 4319), ""));
    let add = format!("ctl export add otel http://{SWITCH}:4318 --sample 100 --multiline");
    host.ok(&format!("{add} --no-check"));
    apply(host, "shop", json!({"web": site("web", &format!("echo '{TRACE}' >&2; lines 1 2000"))}));
    let _collector = rotel(&cluster, &store);
    // This also starts the senders again, without their backoff.
    eventually("it passes the leader's test", || host.sh(&format!("{add} --replace")).err.contains("otel sends"));
    all_signals_of_web_arrive(&cluster, &store);
    eventually("a stack trace is one record", || has(&store, "logs", "web", "body", TRACE));
    let export = listed(host, "otel");
    assert!(export["lost_records"] == 0 && export["gaps"] == 0, "{export}");
}

#[test]
fn records_that_always_get_a_500_block_no_signal() {
    let cluster = cluster(&[EngineKind::Installed.into()]);
    let (host, store) = (&cluster.hosts[0], Receiver::start(&cluster.switch, (SWITCH, 4318), "--fail-on unwelcome"));
    host.ok(&format!("ctl export add otel {} --sample 100", store.url));
    apply(host, "blog", json!({"unwelcome": site("unwelcome", "echo hello")}));
    eventually("a span is refused", || {
        visit(&cluster, "unwelcome");
        has(&store, "spans", "wherry", "name", "probe")
    });
    apply(host, "shop", json!({"web": site("web", "lines 1 1000; echo unwelcome; lines 1001 2000")}));
    all_signals_of_web_arrive(&cluster, &store);
    eventually("the loss is reported", || listed(host, "otel")["last_loss"].to_string().contains("answered 500"));
}
