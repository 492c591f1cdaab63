//! A volume's services run until its new host has their images, and go on running if it cannot get them.

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::registry::{PASSWORD, REGISTRY, Registry};

/// When the engine has had such events, in nanoseconds.
fn times(host: &Host, action: &str, since: &str) -> Vec<u128> {
    let range = format!("--since {since} --until $(date +%s.%N)");
    let lines = host.ok(&format!("docker events {range} --filter event={action} --format '{{{{.TimeNano}}}}'"));
    lines.lines().map(|line| line.parse().expect("a number")).collect()
}

#[test]
fn images_arrive_before_a_move_stops_anything() {
    let cluster = Cluster::wired(3, Engines::Mixed);
    let first = &cluster.hosts[0];
    let storage = first.engine.beside().join("registry").display().to_string();
    let _registries = Vec::from_iter(cluster.hosts.iter().map(|host| Registry::on(host, &storage)));
    let private = format!("{REGISTRY}/private:1");
    first.ok(&format!(
        "printf 'FROM {IMAGE}\\nENV PRIVATE=yes\\n' | docker build -q -t {private} -
         printf 'FROM {IMAGE}\\nENV OWN=yes\\n' | docker build -q -t own:1 -
         printf '{PASSWORD}' | docker login {REGISTRY} -u ci --password-stdin
         docker push -q {private}; docker rmi {private}; docker logout {REGISTRY}"
    ));
    let rest = "entrypoint: [sleep, '9000'], stop_signal: KILL, volumes: ['data:/data']";
    let services = format!("  pulled: {{image: '{private}', {rest}}}\n  shipped: {{image: 'own:1', {rest}}}\n");
    first.write("compose.yaml", &format!("name: app\nservices:\n{services}volumes: {{data: {{}}}}\n"));
    let login = format!("echo '{PASSWORD}' | ctl registry login {REGISTRY} -p app --username ci --password-stdin");
    let logout = format!("ctl registry logout {REGISTRY} -p app");
    let relocate = |to: usize| format!("ctl volume move app/data --to {} --yes", Cluster::node_name(to));
    cluster.start(0);
    first.ok(&format!("{login}; ctl apply; {logout}"));
    for at in 1..3 {
        cluster.start(at);
        let is_ready = |node: &&serde_json::Value| node["state"] == "ready" && node["engine_version"] != "";
        eventually("the host is ready", || first.get("nodes").iter().filter(is_ready).count() > at);
    }

    let running = first.running_containers();
    let refusal = first.refuses(&relocate(1), "nothing was stopped or moved");
    assert!(refusal.contains("/private@sha256:") && refusal.contains("`ctl stop app/pulled`"), "{refusal}");
    assert_eq!(first.running_containers(), running);

    // The cluster keeps two copies of the shipped image, so one of these hosts has to be sent it.
    first.ok(&login);
    for (from, to) in [(0, 1), (1, 2)] {
        let since = first.ok("date +%s.%N");
        first.ok(&relocate(to));
        eventually("both run there", || cluster.hosts[to].running_containers().lines().count() == 2);
        let stopped = *times(&cluster.hosts[from], "die", &since).first().expect("they have stopped");
        for action in ["pull", "load"] {
            let got = times(&cluster.hosts[to], action, &since);
            assert!(got.len() == 1 && got[0] < stopped, "{action} on host {to} at {got:?}, stopped at {stopped}");
        }
    }

    // The hint works: a stopped service needs no image.
    eventually("the first host has no task left", || first.ok("docker ps -aq --filter name=app-pulled").is_empty());
    first.ok(&format!("docker rmi -f $(docker images -q {REGISTRY}/private | sort -u); {logout}"));
    first.ok("ctl cluster settings --keep-deleted 0s");
    first.ok(&format!("ctl volume remove app/data --node {} --yes", Cluster::node_name(0)));
    eventually("its old copy is gone", || !first.ok("ctl volume list -p app").lines().any(|row| row.contains(" pi ")));
    first.refuses(&relocate(0), "`ctl stop app/pulled`");
    first.ok(&format!("ctl stop app/pulled; {}", relocate(0)));
    eventually("the other service has moved", || first.running_containers().contains("app-shipped"));
}
