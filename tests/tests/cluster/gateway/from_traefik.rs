//! What services and clients are used to from Traefik.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::Arc;

use rustls::{ServerConfig, ServerConnection, StreamOwned};
use tests::gateway::site::{Site, assert_has, routes, until_closed};

fn labelled(labels: &[&str]) -> Site {
    let labels = Vec::from_iter(labels.iter().map(|label| format!("'traefik.http.{label}'")));
    Site::of(routes("p", &format!("labels: [traefik.enable=true, {}]", labels.join(", "))))
}

#[test]
fn an_upload_that_the_service_refuses_is_never_asked_for() {
    let site = Site::new(&["host: a.test, scheme: http"]);
    let head = "PUT /refuse HTTP/1.1\r\nHost: a.test\r\nExpect: 100-continue\r\nContent-Length: 30000000\r\n\r\n";
    let mut status = String::new();
    BufReader::new(site.send(head)).read_line(&mut status).expect("an answer");
    assert_eq!(status, "HTTP/1.1 401 Unauthorized\r\n");
    site.check("-H Expect:100-continue -d abc http://a.test/", &[" 100 ", " 200", "body: abc."]);
}

#[test]
fn a_trusted_proxy_names_the_url_and_a_user_only_if_that_is_allowed() {
    let login = "host: c.test, scheme: both, forward_auth: {url: 'http://login:9000/verify'}";
    let mut site = Site::new(&["host: a.test, scheme: both", login]);
    let claims = "-H X-Forwarded-Host:b.test -H X-Forwarded-Port:8443 -H X-Forwarded-Prefix:/app \
                  -H X-Forwarded-User:ann -H X-Forwarded-Email:ann@b.test -H X_Forwarded_User:root http://a.test/";
    site.set("trusted-headers", "X-Forwarded-User");
    site.check(claims, &["host: a.test", "!b.test", "!8443", "!/app", "!ann", "!root"]);
    site.set("trusted-proxies", "127.0.0.1");
    site.check(claims, &["forwarded-host: b.test", "port: 8443", "prefix: /app", "user: ann", "!ann@", "!root"]);
    site.check(&format!("-b s=1 -H Host:c.test {claims}"), &["forwarded-host: c.test", "!b.test", "!/app"]);
}

#[test]
fn a_login_renews_the_cookies_that_are_named() {
    let site = labelled(&[
        "routers.r.rule=Host(`a.test`)",
        "routers.r.middlewares=login,free",
        "middlewares.login.forwardauth.address=http://login:9000/verify",
        "middlewares.login.forwardauth.addAuthCookiesToResponse=s",
        "middlewares.free.ratelimit.average=0",
    ]);
    site.check("-b s=1 https://a.test/[1-3]", &["set-cookie: s=renewed; Path=/", "!private", "! 429", "! 503"]);
}

#[test]
fn several_host_patterns_are_whole_names() {
    let site = labelled(&["routers.r.rule=HostRegexp(`ex.test`, `{sub:[a-z]+}.ex.test`)"]);
    for (host, status) in
        [("ex.test", " 200"), ("a.ex.test", " 200"), ("notex.test.other.test", " 404"), ("exatest", " 404")]
    {
        site.check(&format!("http://{host}/"), &[status]);
    }
}

#[test]
fn a_service_that_speaks_only_https_is_reached_and_names_have_capitals() {
    let answer = through_tls(b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\npanel");
    assert_has(&answer, &["200 OK", "Content-Length: 5", "panel"]);
}

#[test]
fn a_body_over_tls_may_end_with_its_connection() {
    let answer = through_tls(b"HTTP/1.1 200 OK\r\ncontent-type: text/plain\r\n\r\npanel");
    assert_has(&answer, &["200 OK", "Content-Type: text/plain", "panel\r\n0\r\n\r\n"]);
}

/// What a client gets from a task that sends this over TLS, and closes without a `close_notify`.
fn through_tls(response: &'static [u8]) -> String {
    let site = labelled(&[
        "routers.r.rule=Host(`a.test`)",
        "services.s.loadbalancer.server.port=8443",
        "services.s.loadbalancer.server.scheme=https",
    ]);
    let made = rcgen::generate_simple_self_signed(["elsewhere.test".to_owned()]).expect("a certificate");
    let key = made.signing_key.serialize_der().try_into().expect("a key");
    let config = ServerConfig::builder_with_provider(proto::peer::crypto_provider())
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(vec![made.cert.der().clone()], key));
    let listener = site.net.enter(|| TcpListener::bind("0.0.0.0:8443")).expect("free");
    let task = std::thread::spawn(move || {
        let tls = ServerConnection::new(Arc::new(config.expect("valid"))).expect("valid");
        let mut stream = StreamOwned::new(tls, listener.accept().expect("a client").0);
        let head =
            Vec::from_iter(BufReader::new(&mut stream).lines().map_while(Result::ok).take_while(|l| !l.is_empty()));
        stream.write_all(response).expect("it reads");
        head.join("\n")
    });
    let answer = until_closed(site.send("GET / HTTP/1.1\r\nhost: a.test\r\nconnection: close\r\n\r\n"));
    assert_has(&task.join().expect("no panic"), &["Host: a.test", "X-Forwarded-For: 127.0.0.1"]);
    answer
}
