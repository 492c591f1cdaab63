//! A site that hangs is not shown as working, and `on_errors: rollback` sees through a proxy.

use std::sync::mpsc::{TryRecvError, channel};
use std::time::Duration;

use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

const WORKS: &str = r#"printf "Status: 200 OK\r\n\r\n""#;
const FAILS: &str = r#"printf "Status: 500 Broken\r\n\r\n""#;
const HANGS: &str = "sleep 15";
const ROLLBACK: &str = "      update: {on_errors: rollback}\n";
const SERVER: &str = r#"mkdir -p /w/cgi-bin; cd /w
page() { printf '#!/bin/sh\n%s\n' "$2" >cgi-bin/$1; chmod +x cgi-bin/$1; }
page home "$HOME_PAGE"; page events 'sleep 15'; exec httpd -f -p 8080"#;
const SETTINGS: &str = "    deploy: {update_config: {monitor: 1s}}
    x-wherry:
      drain: 1s
      health: {tcp: {port: 8080}}
";

/// `home` is the script of that page. `/cgi-bin/events` is a long poll that never answers.
fn app(name: &str, home: &str, more: &str) -> String {
    service(name, SERVER, &format!("    environment: {{HOME_PAGE: '{home}'}}\n{SETTINGS}{more}"))
}

fn route(site: &str) -> String {
    format!("      http: {{host: {site}.test, port: 8080, scheme: http}}\n")
}

/// Runs `test` while visitors come, who give up after three seconds. By then, each site has worked for 20 seconds.
fn with_visitors(host: &Host, services: &[&str], test: impl FnOnce()) {
    std::thread::scope(|scope| {
        // The visits end when this is dropped, also by a panic.
        let (_open, closed) = channel::<()>();
        scope.spawn(move || {
            for round in (0_usize..).take_while(|_| closed.try_recv() == Err(TryRecvError::Empty)) {
                let pages = &["home", "events"][..if round.is_multiple_of(4) { 2 } else { 1 }];
                for (site, _) in services.iter().filter_map(|name| name.split_once('/')) {
                    let ask = |page| {
                        format!("curl -s -m 3 -H 'Host: {site}.test' 127.0.0.1/cgi-bin/{page} >/dev/null 2>&1 &")
                    };
                    host.net.sh(&String::from_iter(pages.iter().map(ask)));
                }
                std::thread::sleep(Duration::from_millis(330));
            }
        });
        for name in services {
            eventually(&format!("{name} has had 60 requests"), || {
                home_row(host, name)["requests"].as_u64() >= Some(60)
            });
        }
        test();
    });
}

fn home_row(host: &Host, service: &str) -> serde_json::Value {
    let listed: serde_json::Value =
        serde_json::from_str(&host.ok(&format!("ctl top paths {service} -o json"))).expect("JSON");
    let mut rows = listed["items"].as_array().into_iter().flatten();
    rows.find(|row| row["path"] == "/cgi-bin/home").cloned().unwrap_or_default()
}

#[test]
fn a_release_that_hangs_is_rolled_back_or_becomes_an_incident() {
    let host = Host::alone(EngineKind::Installed);
    let site = |name: &str, home: &str, more: &str| project(name, &[app("web", home, &(route(name) + more))]);
    host.apply(&site("shop", WORKS, ""));
    host.apply(&site("till", WORKS, ""));
    with_visitors(&host, &["shop/web", "till/web"], || {
        let said = host.apply(&site("shop", HANGS, ""));
        assert_has(&said.err, &["warning: the errors of shop/web rose", "got no answer", "!status", "!/events"]);
        let said = host.submit("apply", &site("till", HANGS, ROLLBACK)).expect(5);
        assert_has(&said.err, &["rolled back", "got no answer", "/cgi-bin/home"]);

        let alerts = || Vec::from_iter(host.get("alerts").iter().map(ToString::to_string)).join("\n");
        eventually("the hang has an alert", || alerts().contains("shop/web does not answer"));
        assert_has(&host.sh("ctl why shop/web").out, &["degraded", "got no answer", "ctl rollout undo shop/web"]);
        assert_has(&host.ok("ctl get routes -p shop"), &["degraded"]);
        assert_has(&host.ok("ctl top paths shop/web"), &["STALLED"]);
        let row = home_row(&host, "shop/web");
        assert!(row["stalled"].as_u64() >= Some(10) && row["errors"] == 0, "{row}");

        let said = host.apply(&site("shop", WORKS, ""));
        assert_has(&(said.out + &said.err), &["!got no answer", "!% of requests"]);
        eventually("the incident ends", || !host.ok("ctl get services").contains("degraded"));
    });
}

#[test]
fn errors_at_a_proxy_roll_back_the_app_behind_it() {
    let host = Host::alone(EngineKind::Installed);
    let forward = "exec nc -ll -p 8080 -e /bin/sh -c 'exec nc app 8080'";
    let proxy = service("proxy", forward, &format!("    depends_on: [app]\n{SETTINGS}{}", route("shop")));
    let site = |home: &str, more: &str| project("shop", &[proxy.clone(), app("app", home, more)]);
    host.apply(&site(WORKS, ""));
    let status = || host.net.sh("curl -si -m 5 -H 'Host: shop.test' 127.0.0.1/cgi-bin/home || true");
    eventually("the proxy reaches the app", || status().contains(" 200"));
    with_visitors(&host, &["shop/proxy"], || {
        let said = host.submit("apply", &site(FAILS, ROLLBACK)).expect(5);
        assert_has(&said.err, &["rolled back", "app.1: errors rose", "status 500"]);
        eventually("the earlier version answers", || status().contains(" 200"));
    });
}
