//! `ctl stop --message` is the maintenance mode: visitors see the message, also without a server, until the start.

use rustix::process::Signal;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use crate::network::setup::{idle, running};

#[test]
fn visitors_see_the_message_of_a_stop_until_the_start() {
    let host = Host::alone(EngineKind::Installed);
    let serve = "mkdir /w; echo open >/w/index.html; exec httpd -f -p 9000 -h /w";
    let web = running("web", serve, "init: true | x-wherry: {http: {host: a.test, scheme: http, port: 9000}}");
    host.apply(&project("p", &[web, idle("db", "")]));
    let get =
        |accept: &str| host.net.sh(&format!("curl -si -H 'Host: a.test' -H 'Accept: {accept}' 127.0.0.1 || true"));
    let until_shown = |part: &str| eventually(part, || get("text/html").contains(part));
    until_shown("open");

    host.refuses("ctl stop p/db -m 'Back soon'", "nobody would see the message");
    let stopped = host.sh("ctl stop p --message 'Back at <b>noon</b>'").expect(0);
    assert_has(&stopped.err, &["!plain 503"]);
    until_shown("Back at &lt;b&gt;noon&lt;/b&gt;");
    assert_has(&get("*/*"), &[" 503", "no ready task", "!noon"]);
    assert_has(&host.sh("ctl why p/web").out, &["<b>noon</b>", "ctl start p/web"]);
    assert_eq!(host.get("alerts").iter().filter(|alert| alert.to_string().contains("p/web")).count(), 0);

    host.ok("ctl start p");
    until_shown("open");
    host.ok("ctl stop p/web");
    until_shown("temporarily unavailable");
    assert_has(&host.ok("ctl stop p/web -m 'Back tomorrow'"), &["its message was changed"]);
    until_shown("Back tomorrow");

    host.end("orchestrator", Signal::KILL);
    let crashed = host.process("dataplane");
    host.end("dataplane", Signal::KILL);
    eventually("another data plane runs", || host.process("dataplane") != crashed);
    until_shown("Back tomorrow");
}
