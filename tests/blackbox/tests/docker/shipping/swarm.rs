//! What Swarm stacks rely on: roles, templates, names with the stack's prefix, and addresses of the author's choice.

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::laptop::IDLE;
use tests_blackbox::docker::{until, until_true};

#[test]
fn a_stack_finds_its_manager_its_names_and_its_fixed_addresses() {
    let cluster = Cluster::of(2, Engines::Mixed);
    let host = &cluster.hosts[0];
    let stack = |name: &str, subnet: &str| {
        let serve = format!("mkdir /w; echo {name} $WHO >/w/index.html; exec busybox httpd -f -p 80 -h /w");
        let api = format!(
            "    environment: ['WHO={{{{.Node.Hostname}}}}.{{{{.Task.Slot}}}}']\n    user: '0'\n    \
             networks: {{back: {{ipv4_address: {subnet}.10}}}}\n    \
             deploy: {{placement: {{constraints: [node.role == manager]}}}}\n"
        );
        let client = "    networks: [back]\n    deploy: {placement: {constraints: [node.hostname == pi-2]}}\n";
        let network = format!("networks: {{back: {{ipam: {{config: [{{subnet: {subnet}.0/24}}]}}}}}}\n");
        project(name, &[service("api", &serve, &api), service("client", IDLE, client)]) + &network
    };
    host.apply(&stack("one", "172.28.5"));
    host.apply(&stack("two", "172.28.5"));
    for name in ["one", "two"] {
        for target in [format!("{name}_api"), "172.28.5.10".to_owned()] {
            let fetch = format!("ctl exec {name}/client -- busybox wget -qO- http://{target}/");
            let answer = until(&fetch, || Some(host.sh(&fetch)).filter(|said| said.exit == 0));
            assert_eq!(answer.out, format!("{name} pi.1"), "{target}");
        }
    }
    host.apply(&stack("two", "172.28.6"));
    until_true("another project's address leads nowhere", || {
        let said = host.sh("ctl exec two/client -- busybox timeout 2 busybox wget -qO- http://172.28.5.10/");
        assert!(!said.out.contains("one"), "{said:?}");
        said.exit != 0
    });
    let refused = host.submit("apply", &stack("three", "10.88.0")).expect(1);
    assert!(refused.err.contains("10.88.0.0/24"), "the hosts' own network: {refused:?}");
}
