//! An admin defines middlewares once, and the routes of other projects use them by name.

use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::backend;
use tests_blackbox::gateway::site::assert_has;

use crate::network::setup::idle;

const IMPORT: &str = "ctl gateway middleware import";
const LOGIN: &str = "
http:
  routers: {dashboard: {rule: Host(`traefik.test`), service: api@internal}}
  middlewares:
    login:
      forwardAuth: {address: 'http://sso:9000/verify', authResponseHeaders: [Remote-User]}
    bouncer:
      plugin: {crowdsec: {enabled: true}}
";
const CHAIN: &str = r#"
[http.middlewares.marked.headers.customResponseHeaders]
X-Marked = "one"
[http.middlewares.secured.chain]
middlewares = ["marked", "login@file"]
"#;

#[test]
fn routes_fail_closed_until_their_middleware_is_imported_and_then_follow_it() {
    let host = Host::alone(EngineKind::Installed);
    let until_served = |words: &str, part: &str| {
        let curl = || host.net.sh(&format!("curl -si --connect-to ::127.0.0.1: {words} || true"));
        eventually(&format!("{part} from {words}"), || curl().contains(part));
    };
    let labels = "labels: {traefik.enable: 'true', traefik.http.routers.r.rule: 'Host(`a.test`)', \
                  traefik.http.routers.r.middlewares: secured@file, \
                  traefik.http.services.s.loadbalancer.server.port: 9000}";
    let native = "x-wherry: {http: {host: b.test, scheme: http, port: 9000, middlewares: [login]}}";
    let applied = host.apply(&project("p", &[idle("web", labels), idle("sso", native)]));
    assert_has(&applied.err, &["no middleware `secured`", IMPORT]);
    backend::start(&host.task("p-web-1").net, "0.0.0.0:9000");
    until_served("http://a.test/", " 503");
    assert_has(&host.sh("ctl why a.test").out, &["`secured`", IMPORT]);

    host.write("login.yaml", LOGIN);
    host.write("chain.toml", CHAIN);
    host.refuses(&format!("{IMPORT} chain.toml"), "in the chain `secured`, there is no middleware `login`");
    let import = format!("{IMPORT} login.yaml chain.toml");
    host.refuses(&import, "add `--only login,marked,secured`");
    let import = format!("{import} --only login,marked,secured");
    // It shares no network with the routes, and their project has a service of the same name.
    host.apply(&project("auth", &[idle("sso", "")]));
    backend::start(&host.task("auth-sso-1").net, "0.0.0.0:9000");
    host.refuses(&import, "as in `sso.auth`");
    assert_eq!(host.ok("ctl gateway middleware list -o json | jq '.items | length'"), "0");
    host.write("login.yaml", &LOGIN.replace("//sso:", "//sso.auth:"));
    assert_has(&host.ok(&import), &["headers,forward_auth", "auth/sso", "p/web"]);
    until_served("http://a.test/x", " 302");
    until_served("http://b.test/x", " 302");
    until_served("-b s=1 http://a.test/", "> remote-user: ann");

    host.write("chain.toml", &CHAIN.replace("one", "two"));
    host.refuses(&import, "add `--replace`");
    until_served("http://a.test/", "X-Marked: one");
    host.ok(&format!("{IMPORT} chain.toml --only marked@file --replace"));
    until_served("http://a.test/", "X-Marked: two");

    host.write("wrong.yaml", &LOGIN.replace("//sso:9000", "//sso.auth:9999"));
    host.ok(&format!("{IMPORT} wrong.yaml --only login --replace"));
    eventually("why names the port", || host.sh("ctl why a.test").out.contains("connects to port 9999 of auth/sso"));
    host.ok(&format!("{import} --replace"));

    host.write("idle.yaml", "http: {middlewares: {gzip: {compress: {}}, all: {chain: {middlewares: [gzip]}}}}");
    host.refuses(&format!("{IMPORT} idle.yaml; ctl gateway middleware remove gzip"), "`all` includes this middleware");
    host.refuses("ctl gateway middleware remove marked", "a route of `p/web` uses this middleware");
    host.ok("ctl gateway middleware remove gzip all; ctl delete project auth --yes");
    until_served("-b s=1 http://a.test/", " 503");
    assert_has(&host.sh("ctl why a.test").out, &["auth/sso, which no longer exists"]);
    assert_has(&host.ok(&format!("{IMPORT} login.yaml --only login")), &["auth/sso"]);
    assert_has(&host.ok("ctl get audit"), &["PutMiddlewares", "RemoveMiddlewares"]);

    let open = idle("web", &labels.replace("middlewares: secured@file", "priority: 1"));
    assert_has(&host.submit("plan", &project("p", &[open])).err, &["loses its login or allowlist immediately"]);

    // An entrypoint with an unusual name is defined by an admin, too.
    let on_lan = idle("web", &labels.replace("middlewares: secured@file", "entrypoints: lan"));
    assert_has(&host.apply(&project("p", &[on_lan])).err, &["no entrypoint `lan`", "`http-entrypoints=lan`"]);
    backend::start(&host.task("p-web-1").net, "0.0.0.0:9000");
    until_served("http://a.test/", " 503");
    host.ok("ctl gateway settings http-entrypoints=lan");
    until_served("http://a.test/", " 200");
    assert!(!host.ok("ctl get routes").contains("https://a.test"));
    host.ok("ctl gateway settings http-entrypoints=off https-entrypoints=lan");
    until_served("http://a.test/", " 308");
    until_served("-k https://a.test/", " 200");
}
