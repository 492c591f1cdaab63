//! Labels that were written for a proxy of the user's, on the host or in the cluster.

use std::net::TcpListener;
use std::path::Path;

use rustix::process::Signal;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{ctl, eventually};
use tests_blackbox::gateway::site::assert_has;

const PROXY: &str = "{name: edge, services: {proxy: {image: traefik, scale: 0}}}";

fn labelled(name: &str) -> String {
    let labels = "    labels: {caddy: 'http://a.test', caddy.reverse_proxy: '{{upstreams 8080}}'}\n";
    project(name, &[service("web", "exec /shop hello", labels)])
}

#[test]
fn the_gateway_takes_over_only_when_it_is_told_to() {
    let host = Host::alone(EngineKind::Installed);
    let until_explained = |part: &str| eventually(part, || ctl(&host, "why a.test").out.contains(part));
    let bind = || host.net.enter(|| TcpListener::bind("0.0.0.0:80"));
    let proxy = bind().expect("no route, no port");
    host.apply(&labelled("p"));
    eventually("it is noted", || Path::new(&host.path("agent/dataplane/port-80-in-use")).exists());
    // As after a reboot, the gateway is first.
    drop(proxy);
    host.end("dataplane", Signal::KILL);
    until_explained("port 80 was last used by");
    bind().expect("the proxy gets its port back");
    ctl(&host, "gateway settings labels=on").expect(0);
    eventually("it serves", || host.net.sh("curl -si -H 'Host: a.test' 127.0.0.1 || true").contains(" 200"));

    // The route needs no certificate, so nobody calls this authority.
    ctl(&host, "gateway settings labels=auto acme=https://127.0.0.1:1/").expect(0);
    host.engine.docker(&["tag", tests_blackbox::docker::IMAGE, "traefik"]);
    assert_has(&host.submit("apply", PROXY).expect(1).err, &["already serves `p/web` from such labels"]);
    ctl(&host, "gateway settings labels=off").expect(0);
    host.apply(&labelled("q"));
    ctl(&host, "gateway settings labels=on").expect(0);
    until_explained("q/web has a route for a.test too");
}

#[test]
fn a_proxy_on_one_port_keeps_the_gateway_from_both() {
    let host = Host::alone(EngineKind::Classic);
    let is_listening = || !host.net.sh("ss -Hltn 'sport = 443'").is_empty();
    let _proxy = host.net.enter(|| TcpListener::bind("127.0.0.1:80")).expect("no route, no port");
    host.apply(&labelled("p").replace("http://a.test", "a.test"));
    eventually("it is noted", || ctl(&host, "why a.test").out.contains("port 80 is"));
    assert!(!is_listening(), "the service can be reached past its proxy");
    ctl(&host, "gateway settings labels=on").expect(0);
    eventually("the free port is taken", is_listening);
}
