//! A build from Git reaches only the internet, unless an admin allows more. Other containers on its bridge stay free.

use std::net::Ipv4Addr;

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::gitea::Gitea;
use tests_blackbox::docker::netns::Netns;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use super::untrusted::{compose, plain, sync};
use super::{add, hinted, until_logged, warnings};

/// The switch stands in for it. No test may send to a real metadata address.
const INTERNET: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);
const PORT: u16 = 7000;

#[test]
fn a_build_reaches_a_private_mirror_only_after_the_hinted_command() {
    let mut cluster = Cluster::wired_with(&[EngineKind::Classic]);
    cluster.hosts[0].allow = "cluster";
    cluster.hosts[0].engine.add_default_bridge();
    let gitea = Gitea::start(&cluster);
    let cluster = cluster.started();
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    cluster.switch.sh(&format!("ip addr add {INTERNET}/32 dev switch"));
    [INTERNET, SWITCH].into_iter().for_each(|address| cluster.switch.serve("switch", (address, PORT)));
    host.net.serve("host", (Ipv4Addr::UNSPECIFIED, PORT));
    host.net.sh("ip link show docker0");
    let call = |address: Ipv4Addr| format!("timeout 1 nc {address} {PORT} | grep .");
    let build = |step: &str| compose(&format!("build: {{dockerfile_inline: \"FROM {IMAGE}\\nRUN {step}\"}}"));
    shop.push(&[("compose.yaml", &plain(""))]);
    add(host, &gitea, &shop, "");
    host.ok("ctl source logs shop --follow");

    let said = sync(host, &shop, &build(&format!("{} && {}", call(INTERNET), call(SWITCH))), 1);
    let said = Vec::from_iter(said.split_whitespace()).join(" ");
    assert_has(
        &said,
        &[&format!("a build step tried to connect to {SWITCH}:{PORT}, which builds from Git may not reach")],
    );
    host.ok(&hinted(&said, "--allow-egress"));
    let own = Cluster::address(0);
    assert_has(
        &sync(host, &shop, &build(&format!("{} && ! {} && sleep 2", call(SWITCH), call(own))), 0),
        &[&format!("{own}:{PORT}")],
    );

    host.engine.docker(&["run", "-d", "--name", "free", "--entrypoint", "sleep", IMAGE, "1d"]);
    // Like a virtual machine on Docker's bridge.
    let (guest, docker0) = (Netns::empty(), host.net.sh("ip -4 -o addr show docker0 | awk '{print $4}'"));
    let router: Ipv4Addr = docker0.split('/').next().and_then(|text| text.parse().ok()).expect("an address");
    host.net.sh(&format!("ip link add guest up master docker0 type veth peer name wire netns {}", guest.path()));
    let address = Ipv4Addr::from_bits(router.to_bits() + 200);
    guest.sh(&format!("ip link set wire up; ip addr add {address}/24 dev wire; ip route add default via {router}"));
    shop.push(&[("compose.yaml", &build(&format!("until {}; do sleep 0.2; done; sleep 1", call(own))))]);
    host.ok("ctl source sync shop --no-wait");
    until_logged(host, "shop", "Connection refused");
    let is_restricted = || host.net.sh("nft list tables").contains("wherry_builds");
    eventually("the build is restricted", is_restricted);
    host.engine.docker(&["exec", "free", "sh", "-c", &call(own)]);
    guest.tcp((own, PORT));
    // As systemd-resolved does on each interface. The group of all hosts needs no joining.
    host.net.sh("ip route add 224.0.0.1 dev docker0; bash -c 'echo >/dev/udp/224.0.0.1/5355'");
    let rules = host.net.sh("nft list ruleset");
    assert!(!rules.contains("224.0.0.1 "), "the host's multicast counts as a step's call: {rules}");
    let other = format!("services: {{app: {{build: {{dockerfile_inline: \"FROM {IMAGE}\\nRUN nc {SWITCH} 7001\"}}}}}}");
    host.write("other.yaml", &other);
    host.refuses("DOCKER_HOST=unix:///nonexistent ctl apply -p other -f other.yaml", "Connection refused");
    let log = host.ok(&format!("ctl cluster settings --allow-egress {own}; ctl source logs shop --follow"));
    let log = log + &warnings(host, "shop");
    assert!(!log.contains("7001"), "another project's call: {log}");
    eventually("the rules are gone", || !is_restricted());
}
