//! A login is stored once, and serves every node, also one that joins later.

use tests::docker::cluster::Cluster;
use tests::docker::engine_kind::Engines;
use tests::docker::registry::{PASSWORD, REGISTRY, Registry};
use tests::docker::{IMAGE, until_true};

#[test]
fn a_private_registry_serves_a_host_that_joins_later() {
    let cluster = Cluster::wired(2, Engines::Mixed);
    let (first, later) = (&cluster.hosts[0], &cluster.hosts[1]);
    let storage = first.engine.beside().join("registry").display().to_string();
    let _registries = [first, later].map(|host| Registry::on(host, &storage));
    let image = format!("{REGISTRY}/private:1");
    first.ok(&format!(
        "printf 'FROM {IMAGE}\\nENV PRIVATE=yes\\n' | docker build -q -t {image} -
         printf '{PASSWORD}' | docker login {REGISTRY} -u ci --password-stdin
         docker push -q {image}; docker rmi {image}; docker logout {REGISTRY}"
    ));
    cluster.start(0);
    let manifest = |name: &str| {
        let web = format!("image: '{image}', entrypoint: [sleep, '9000'], stop_signal: KILL, deploy: {{mode: global}}");
        first.write("compose.yaml", &format!("name: {name}\nservices:\n  web: {{{web}}}\n"));
    };
    let login = format!("ctl registry login {REGISTRY} -p app --username ci --password-stdin");
    manifest("app");
    first.refuses("ctl apply", "ctl registry login");
    first.refuses(&format!("echo wrong | {login}"), REGISTRY);
    first.ok(&format!("echo '{PASSWORD}' | {login}; ctl apply"));
    assert!(!first.ok("ctl registry list -o json; ctl get audit -o json").contains(PASSWORD));

    cluster.start(1);
    until_true("the later host runs it", || later.engine.docker(&["ps"]).contains("app-web"));
    let running = first.running_containers();
    first.ok(&format!("ctl registry logout {REGISTRY} -p app; echo '{PASSWORD}' | {login}; ctl apply"));
    assert_eq!(first.running_containers(), running, "a login is no part of a release");
}
