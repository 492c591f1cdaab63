//! Three hosts with two projects: `shop` has discovery and the real clients, and `other` shares a network with it.
//!
//! The clients' programs are mounted from this machine, which is much faster than loading images into three engines.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::{Value, json};
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine::get_at;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::{Host, RunningTask, address_in};
use tests_blackbox::docker::laptop::IDLE;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::{cache, wire};

const DISCOVERY: &str = "x-wherry: {discovery: [consul, eureka, cloud-map]}\n";
const HELLO: &str = "exec /shop hello";
pub const SHARED: &str = "networks: {default: {name: shared, external: true}}\n";

pub fn deploy() -> Cluster {
    let mut cluster = Cluster::wired(3, Engines::ClassicStore);
    cluster.hosts.iter_mut().for_each(|host| host.allow = "host-paths");
    let cluster = cluster.started();
    // The tests restart agents, whose tasks must stay.
    cluster.hosts[0].ok("ctl cluster settings --lost-after 10m");
    // It comes first, so that it has the oldest claim to its names.
    let aliases = "networks: {default: {aliases: [eureka, web.service.consul, absent.service.consul]}}";
    let squatter = with("consul", HELLO, &[&on(1), "ports: ['8500:8080']", aliases]);
    apply(&cluster.hosts[0], &(project("other", &[squatter]) + "networks: {default: {name: shared}}\n"));
    assert!(!has_rules(&cluster.hosts[1]), "discovery is off");
    apply(&cluster.hosts[0], &shop(1));
    assert!(has_rules(&cluster.hosts[1]));
    cluster
}

/// With the last task that has it on, a node drops all that belongs to discovery.
pub fn switch_off(cluster: &Cluster) {
    let host = &cluster.hosts[1];
    let threads = format!("cat /proc/{}/task/*/comm || true", host.process("dataplane").as_raw_pid());
    let has_file = || std::path::Path::new(&host.path("agent/dataplane/registrations.json")).exists();
    let traces = || [has_rules(host), has_file(), host.ok(&threads).contains(gateway::THREAD_NAME)];
    assert_eq!(traces(), [true; 3]);
    let manifest = shop(2).replace(DISCOVERY, "");
    cluster.hosts[0].write("project.yaml", &manifest);
    cluster.hosts[0].ok("ctl apply -f project.yaml --allow host-paths --no-wait");
    eventually("nothing is left", || traces() == [false; 3]);
}

fn has_rules(host: &Host) -> bool {
    host.net.sh("nft list ruleset inet").contains("dport 8761")
}

#[track_caller]
pub fn apply(host: &Host, manifest: &str) {
    host.write("project.yaml", manifest);
    host.ok("ctl apply -f project.yaml --allow host-paths");
}

pub fn shop(version: u32) -> String {
    let web = [
        "expose: [8080]",
        &format!("environment: {{VERSION: '{version}'}}"),
        "labels: {SERVICE_TAGS: metrics, edge.enable: 'true', edge.http.routers.web.rule: 'PathPrefix(`/`)'}",
        "deploy: {replicas: 3, endpoint_mode: dnsrr, update_config: {parallelism: 3, order: start-first, monitor: 500ms}}",
    ];
    let provider = ["endpoint.address=consul:8500", "watch=true", "exposedByDefault=false", "prefix=edge"];
    let traefik =
        "exec /program/traefik --global.checkNewVersion=false --global.sendAnonymousUsage=false --api.insecure \
                   --entrypoints.web.address=:80"
            .to_owned()
            + &provider.map(|option| format!(" --providers.consulcatalog.{option}")).concat();
    let python = [
        &mounts("discovery-python"),
        "environment: {PYTHONPATH: /program, AWS_EC2_METADATA_DISABLED: 'true'}",
        "deploy: {mode: global}",
    ];
    let services = [
        with("web", HELLO, &web),
        with(
            "prometheus",
            "exec /program/prometheus --config.file=/tests/prometheus.yml",
            &[&on(0), &mounts("prometheus")],
        ),
        with("traefik", &traefik, &[&on(1), &mounts("traefik")]),
        with("python", "exec /usr/bin/python3 /tests/discovery_clients.py", &python),
        with("probe", IDLE, &[&on(1)]),
        with("sidecar", IDLE, &["network_mode: service:vault"]),
        with("vault", IDLE, &[&on(1), "expose: [8200]", "networks: [closed]"]),
    ];
    project("shop", &services)
        + "networks: {default: {name: shared, external: true}, closed: {internal: true}}\n"
        + DISCOVERY
}

pub fn with(name: &str, script: &str, keys: &[&str]) -> String {
    service(name, script, &String::from_iter(keys.iter().map(|key| format!("    {key}\n"))))
}

pub fn on(host: usize) -> String {
    format!("deploy: {{placement: {{constraints: [node.hostname == {}]}}}}", Cluster::node_name(host))
}

/// A program's cache at /program, `tests/discovery` at /tests, and this machine's Python and libraries.
pub fn mounts(program: &str) -> String {
    let program = cache().join(format!("wherry-{program}"));
    assert!(program.is_dir(), "there is no {}: run tests/discovery/prepare", program.display());
    let system = ["/usr", "/lib", "/lib64"].into_iter().filter(|path| std::path::Path::new(path).exists());
    let ours =
        [format!("{}:/program:ro", program.display()), format!("{}/discovery:/tests:ro", tests_blackbox::TESTS_DIR)];
    format!("volumes: {:?}", Vec::from_iter(system.map(|path| format!("{path}:{path}:ro")).chain(ours)))
}

/// `ADDRESS:8080` of each running container of a service of `shop`, according to the engines.
pub fn addresses(hosts: &[Host], service: &str) -> BTreeSet<String> {
    let lists = Vec::from_iter(hosts.iter().map(|host| get_at(&host.engine.socket(), "/containers/json")));
    let containers =
        lists.iter().flat_map(items).filter(|one| one["Names"].to_string().contains(&format!("shop-{service}-")));
    let networks = containers.filter_map(|one| one["NetworkSettings"]["Networks"].as_object()?.values().next());
    networks.filter_map(|network| Some(format!("{}:8080", network["IPAddress"].as_str()?))).collect()
}

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub fn resolve(task: &RunningTask, name: &str) -> Vec<IpAddr> {
    task.net.enter(|| wire::lookup([127, 0, 0, 11].into(), name).addresses)
}

#[track_caller]
pub fn consul(task: &RunningTask, method: &str, path: &str, body: &str) -> Value {
    let address = resolve(task, "consul")[0];
    let (status, text) = task.net.enter(|| wire::request((address, 8500), method, path, body)).expect("an answer");
    assert_eq!(status, 200, "{path}: {text}");
    serde_json::from_str(&text).unwrap_or_default()
}

#[track_caller]
pub fn register(task: &RunningTask, name: &str) {
    consul(task, "PUT", "/v1/agent/service/register", &json!({"Name": name, "Port": 1}).to_string());
}

#[track_caller]
pub fn listed(task: &RunningTask, name: &str) -> Vec<IpAddr> {
    let entries = consul(task, "GET", &format!("/v1/catalog/service/{name}"), "");
    items(&entries).map(|entry| address_in(&entry["ServiceAddress"])).collect()
}
