//! Promise: `ctl apply` accepts what `ctl check` accepts, unless check has said that the cluster decides.

use cli_ctl::args::{Args, Target};
use cli_ctl::output::{Buffer, Terminal};
use cli_ctl::paths::Places;
use cli_ctl::session::Session;
use proptest::prelude::*;
use proptest::sample::subsequence;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use tests::docker::amount;
use tests::site::{LONG, Site, until};

/// Keys of a service. Some are wrong alone, and some only beside others, or in two services.
const KEYS: &[&str] = &[
    "ports: ['8080:80']",
    "ports: ['8080:80', '8080:81']",
    "ports: ['127.0.0.1:8080:80']",
    "ports: [{target: 80, published: 8080, mode: host}]",
    "ports: ['80']",
    "deploy: {replicas: 3}",
    "deploy: {mode: global}",
    "deploy: {replicas: 100000}",
    "deploy: {placement: {constraints: [node.role == manager]}}",
    "deploy: {placement: {constraints: [node.colour == red]}}",
    "deploy: {update_config: {order: start-first}}",
    "deploy: {resources: {limits: {memory: 10M}, reservations: {memory: 20M}}}",
    "volumes: ['data:/data']",
    "volumes: ['data:/data', 'data:/data:ro']",
    "volumes: ['./conf:/conf:ro']",
    "volumes: ['./conf:/conf']",
    "volumes: ['./new:/new']",
    "volumes: ['./absent.conf:/a.conf:ro']",
    "volumes: ['/srv:/srv']",
    "volumes: ['/etc/localtime:/etc/localtime:ro']",
    "volumes_from: [a]",
    "networks: {back: {aliases: [same]}}",
    "networks: {back: {aliases: [a]}}",
    "networks: {back: {ipv4_address: 172.28.5.10}}",
    "network_mode: host",
    "network_mode: none",
    "network_mode: 'service:a'",
    "container_name: one",
    "hostname: '{{.Node.Hostname}}'",
    "hostname: '{{.Node.Colour}}'",
    "depends_on: [a]",
    "depends_on: {a: {condition: service_healthy}}",
    "depends_on: {a: {condition: service_completed_successfully}}",
    "links: ['a:other']",
    "restart: always",
    "healthcheck: {disable: true}",
    "privileged: true",
    "secrets: [stored]",
    "labels: {wherry.project: other}",
    "logging: {driver: syslog, options: {syslog-address: 'tcp://logs.invalid:514'}}",
];
/// No other project is in this cluster, so these conditions hold.
const MET: [&str; 3] = ["ports", "routes", "volumes"];

fn manifest() -> impl Strategy<Value = String> {
    let service = || {
        subsequence(KEYS, 0..3).prop_map(|keys| {
            let by_name: BTreeMap<_, _> = keys.into_iter().filter_map(|key| key.split_once(": ")).collect();
            by_name.iter().map(|(name, value)| format!(", {name}: {value}")).collect::<String>()
        })
    };
    (service(), service()).prop_map(|(a, b)| {
        format!(
            "services:\n  a: {{image: 'img:1'{a}}}\n  b: {{image: 'img:1'{b}}}\nvolumes: {{data: {{}}}}\n\
             networks: {{back: {{ipam: {{config: [{{subnet: 172.28.5.0/24}}]}}}}}}\nsecrets: {{stored: {{external: true}}}}\n"
        )
    })
}

/// Whether the command succeeded, its output, and its error output.
async fn ctl(dir: &Path, line: &str) -> (bool, String, String) {
    let (out, err) = (Buffer::default(), Buffer::default());
    let mut session = Session {
        checkout: None,
        terminal: Terminal::on(out.clone(), err.clone()),
        target: Target { socket: Some(dir.join("api.sock")), cluster: None, context: None },
        places: Places { state: dir.join("state"), system_socket: dir.join("none.sock"), config: dir.join("config") },
        dir: dir.join("project"),
        env: [("DOCKER_HOST".to_owned(), "unix:///nowhere.sock".to_owned())].into(),
    };
    let args = Args::of_words(std::iter::once("ctl").chain(line.split(' '))).expect("a command line");
    let exit = cli_ctl::run_and_report(&mut session, &args.command).await;
    (exit.code() == 0, out.text(), err.text())
}

#[tokio::test(flavor = "multi_thread")]
async fn check_and_apply_agree() {
    let site = Site::new(LONG).await;
    let agent = site.run_agent("n1", agent::link::ServerAddress::Unix(site.dir.path().join("agents.sock")));
    let dir = site.dir.path();
    std::fs::create_dir_all(dir.join("project/conf")).expect("a writable directory");
    until("the node is ready", || async { ctl(dir, "get nodes").await.1.contains("ready").then_some(()) }).await;
    std::fs::write(dir.join("project/conf/file"), "content").expect("a writable directory");
    let (mut runner, mut outcomes) = (TestRunner::deterministic(), BTreeMap::<_, u32>::new());
    for case in 0..amount("WHERRY_CASES", 200) {
        let text = manifest().new_tree(&mut runner).expect("a manifest").current();
        std::fs::write(dir.join("project/compose.yaml"), &text).expect("a writable directory");
        let (checked, report, _) = ctl(dir, &format!("check -p p{case} -o json")).await;
        let report: Value = serde_json::from_str(&report).expect("JSON");
        let mut conditions = report["conditions"].as_array().into_iter().flatten();
        let is_open = conditions.any(|condition| !MET.iter().any(|kind| condition["kind"] == *kind));
        let (applied, _, why) = ctl(dir, &format!("apply -p p{case} --no-wait")).await;
        assert!(applied == checked || (checked && is_open), "check accepts: {checked}; apply: {why}\n{text}");
        *outcomes.entry((checked, applied)).or_default() += 1;
        if applied {
            assert!(ctl(dir, &format!("delete project p{case}")).await.0);
        }
    }
    assert_eq!(outcomes.len(), 3, "each kind of outcome occurs: {outcomes:?}");
    agent.stop().await.expect("the agent ends");
    site.shutdown().await;
}
