//! A release that breaks one path of a site is told or rolled back, whether a person or a push has made it. The app's
//! own maintenance page is told as that.

use std::sync::mpsc::{TryRecvError, channel};
use std::time::Duration;

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use super::{add, hinted, one_host, until_attempt, until_logged, warnings};

const WORKS: &str = "200 OK";
const FAILS: &str = "500 Broken";
const MAINTENANCE: &str = r"503 Later\r\nRetry-After: 600";
const BROKEN: &str = "/cgi-bin/checkout/:id worked before, but";
const SERVER: &str = r#"mkdir -p /w/cgi-bin; cd /w; echo hi >index.html
page() { printf '#!/bin/sh\nprintf "Status: %s\\r\\n\\r\\n"\n' "$2" >cgi-bin/$1; chmod +x cgi-bin/$1; }
page old '500 Broken'; page checkout "$CHECKOUT"; exec httpd -f -p 8080"#;

/// `checkout` is the status of that page. `/cgi-bin/old` never works.
fn site(name: &str, checkout: &str, update: &str) -> String {
    let keys = format!(
        "    environment: {{CHECKOUT: '{checkout}'}}
    deploy: {{update_config: {{monitor: 1s}}}}
    x-wherry:
      drain: 1s
      http: {{host: {name}.test, port: 8080, scheme: http}}
      health: {{tcp: {{port: 8080}}}}
      update: {{{update}}}
"
    );
    project(name, &[service("web", SERVER, &keys)])
}

/// Visitors ask for the front page and for an order in turn, and now and then for a dead link.
fn visit(cluster: &Cluster, round: usize) {
    let (at, order) = (Cluster::address(0), format!("cgi-bin/checkout/{round}"));
    let dead = if round.is_multiple_of(10) { "cgi-bin/old" } else { "" };
    let ask = |site: &str, paths: &[&str]| {
        let urls = String::from_iter(paths.iter().map(|path| format!(" http://{at}/{path}")));
        format!("curl -s -m 5 --noproxy '*' -H 'Host: {site}.test'{urls} >/dev/null; ")
    };
    let both = ["", order.as_str(), dead];
    cluster.switch.sh(&(ask("till", &both) + &ask("shop", &both) + &ask("closed", &[order.as_str()]) + "true"));
}

fn alerts(host: &Host) -> String {
    Vec::from_iter(host.get("alerts").iter().map(ToString::to_string)).join("\n")
}

fn until_checkout_has_worked(host: &Host, project: &str) {
    eventually(&format!("the checkout of {project} has had 80 requests"), || {
        let listed = host.ok(&format!("ctl top paths {project}/web -o json"));
        let listed: serde_json::Value = serde_json::from_str(&listed).expect("JSON");
        let mut rows = listed["items"].as_array().into_iter().flatten();
        rows.any(|row| row["path"] == "/cgi-bin/checkout/:id" && row["requests"].as_u64() >= Some(80))
    });
}

#[test]
fn a_release_that_breaks_one_path_is_rolled_back_or_told() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let first = shop.push(&[("compose.yaml", &site("shop", WORKS, ""))]);
    add(host, &gitea, &shop, "");
    host.apply(&site("till", WORKS, "on_errors: rollback"));
    host.apply(&site("closed", MAINTENANCE, ""));
    until_attempt(host, "shop", &first, "deployed");
    std::thread::scope(|scope| {
        // The visits end when this is dropped, also by a panic.
        let ((_open, closed), cluster) = (channel::<()>(), &cluster);
        scope.spawn(move || {
            for round in (1..).take_while(|_| closed.try_recv() == Err(TryRecvError::Empty)) {
                visit(cluster, round);
                std::thread::sleep(Duration::from_millis(200));
            }
        });
        until_checkout_has_worked(host, "till");
        let said = host.submit("apply", &site("till", FAILS, "on_errors: rollback")).expect(5);
        assert_has(&said.err, &["rolled back", "errors rose", "/cgi-bin/checkout/:id", "worked"]);

        shop.push(&[("compose.yaml", &site("shop", FAILS, ""))]);
        host.ok("ctl source sync shop");
        until_logged(host, "shop", &format!("warning: the errors of shop/web rose during the update: {BROKEN}"));

        let said = host.apply(&site("till", FAILS, ""));
        assert_has(&said.err, &["warning: the errors of till/web rose", BROKEN]);
        eventually("all three sites are degraded", || {
            host.ok("ctl get services").lines().filter(|line| line.contains("degraded")).count() == 3
        });
        let told = alerts(host);
        assert_has(
            &told,
            &[BROKEN, "of its requests for /cgi-bin/checkout/:id", "closed/web answers 503 with Retry-After"],
        );
        assert!(!told.contains("/cgi-bin/old"), "{told}");
        assert_has(&warnings(host, "shop"), &["shop/web fails", "/cgi-bin/checkout/:id"]);
        let silence = hinted(&told, "alert silence");
        assert_has(&host.ok(&format!("{silence} 2>&1")), &["closed/web is silenced for"]);

        host.apply(&site("till", WORKS, ""));
        eventually("the alert of the fixed site ends", || !alerts(host).contains("till/web"));
    });
}
