//! Browsers get a page when a site is stopped, starting or failing. Other clients get the plain text.

use std::time::Duration;

use gateway::Endpoints;
use tests::gateway::site::{Site, assert_has};

const BROWSER: &str = "-H 'Accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8'";

fn set(site: &Site, endpoints: &Endpoints) {
    assert_eq!(site.gateway.update(&site.config, |_| endpoints.clone()), [""; 0]);
}

#[test]
fn each_kind_of_outage_has_a_page_that_reveals_nothing() {
    let site = Site::new(&["host: a.test, scheme: http, response_headers: {x-own: kept}"]);
    let page = |words: &str, parts: &[&str]| {
        let page = site.curl(&format!("{BROWSER} {words}")).to_lowercase();
        assert_has(&page, &["text/html; charset=utf-8", "no-store", "x-own: kept", "</html>"]);
        assert_has(&page, &["!task", "!p/web", "!9000", "!127.0", "!a.test", "!wherry", "!src=", "!//"]);
        assert_has(&page, parts);
    };
    page("a.test/crash", &[" 502", "is not responding"]);
    site.check(&format!("{BROWSER} a.test/refuse"), &[" 401", "!<html"]);
    set(&site, &Endpoints::default());
    page("a.test/", &[" 503", "temporarily unavailable", "!refresh"]);
    set(&site, &Endpoints { wait: Duration::from_millis(1), ..Endpoints::default() });
    page("a.test/", &[" 503", "is starting", "refresh"]);
    page("-d order=1 a.test/", &[" 503", "is starting", "!refresh"]);
    set(&site, &Endpoints { maintenance: Some("<b>Über</b> 5 &amp; more".into()), ..Endpoints::default() });
    page("a.test/", &[" 503", "maintenance", "&lt;b&gt;über&lt;/b&gt; 5 &amp;amp; more", "!<b>"]);
    site.check(&format!("{BROWSER} --head a.test/"), &[" 503", "text/html", "!<html"]);
}

#[test]
fn a_client_that_does_not_prefer_html_gets_the_plain_text() {
    let site = Site::new(&["host: a.test, scheme: http, request_headers: {accept: text/html}"]);
    set(&site, &Endpoints { maintenance: Some("Back at noon".into()), ..Endpoints::default() });
    for accept in ["", "*/*", "text/*", "application/json", "text/html;q=0", "application/json, text/html; q=0.5"] {
        let answer = site.curl(&format!("-H 'Accept: {accept}' a.test/")).to_lowercase();
        assert!(answer.trim_end().ends_with("\n503 service unavailable\nthe service has no ready task."), "{answer}");
        assert_has(&answer, &["text/plain", "!cache-control"]);
    }
    site.check("-H 'Accept: TEXT/HTML' a.test/", &["Back at noon"]);
}

#[test]
fn an_allowlist_also_guards_the_message() {
    let site = Site::new(&["host: a.test, scheme: http, allow: 192.0.2.1"]);
    set(&site, &Endpoints { maintenance: Some("Back at noon".into()), ..Endpoints::default() });
    site.check(&format!("{BROWSER} a.test/"), &[" 403", "!noon"]);
}
