//! A source takes a repository's address as people paste it, and follows its default branch or its tags.

use serde_json::json;
use tests_blackbox::docker::cluster::SWITCH;
use tests_blackbox::docker::daemon::Daemon;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use super::untrusted::plain;
use super::{add, one_host, source, until_attempt};

#[test]
fn a_page_of_a_browser_a_default_branch_and_a_renamed_repository_work() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    shop.sh("git checkout -q -b trunk");
    let commit = shop.push(&[("compose.yaml", &plain("")), ("app/compose.yaml", &plain("environment: {A: b}"))]);
    // Gitea takes the repository for empty until it has processed the push.
    eventually("trunk is the default", || {
        shop.call("PATCH", "", &json!({"default_branch": "trunk"}));
        shop.sh("git ls-remote --symref origin HEAD").contains("refs/heads/trunk")
    });
    let (url, ca) = (shop.url(), gitea.ca_file());
    let add =
        |url: &str, options: &str| format!("ctl source add shop '{url}' --ca {} --replace {options}", ca.display());
    host.ok(&format!("echo wrong >wrong.txt; echo {} | iconv -t UTF-16 >token.txt", gitea.token));
    host.refuses(&add(&url, "--token-file wrong.txt"), "https://NAME@HOST/PATH");
    host.refuses(&add(&url, "--token-file token.txt --branch master"), "--branch trunk");

    let with_user = url.replace("://", "://ada@") + "?tab=readme#top";
    let said =
        host.ok(&(add(&with_user, "--token-file token.txt --forge gitea --status-token-file wrong.txt") + " 2>&1"));
    assert_has(&said, &[&format!("from branch trunk of {url}\n"), "the forge's API does not work"]);
    assert!(!host.ok("ctl source list").contains("ada@"));
    until_attempt(host, "shop", &commit, "deployed");

    host.ok(&add(&format!("{url}/src/branch/trunk/app"), "--forge gitea --status-token-file token.txt"));
    let stored = source(host, "shop");
    assert_eq!([&stored["url"], &stored["branch"], &stored["path"]], [&url, "trunk", "app"]);

    let newest = shop.push(&[("README", "words")]);
    assert_eq!(shop.call("PATCH", "", &json!({"name": "store"}))["name"], "store");
    assert_has(&host.ok("ctl source sync shop"), &["redirected to", "/ada/store"]);
    let store = gitea.repository("store");
    eventually("it has a status", || store.status(&newest, "wherry/shop") == "success");

    host.ok(&format!("ssh-keyscan -H -p 2222 {SWITCH} >known_hosts"));
    host.ok("ssh-keygen -q -t ed25519 -N '' -f other; for n in $(seq 30); do echo host-$n $(cat other.pub); done >>known_hosts");
    host.ok(&format!("ctl source add wiki {} --host-key-file known_hosts", store.ssh_url()));
    let wiki = source(host, "wiki");
    assert_eq!((wiki["host_keys"].as_array().map(Vec::len), &wiki["branch"]), (Some(1), &json!("HEAD")));
    store.call("POST", "/keys", &json!({"title": "wherry", "key": wiki["deploy_key"], "read_only": true}));
    host.ok("ctl delete project shop --yes; ctl source sync wiki");
    assert_eq!(source(host, "wiki")["branch"], "trunk");
}

#[test]
fn a_source_follows_the_tag_with_the_highest_version() {
    let (cluster, gitea) = one_host(EngineKind::Containerd, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let tagged = |tag: &str| {
        let commit = shop.push(&[("compose.yaml", &plain("environment: {VERSION: '${WHERRY_BRANCH}'}"))]);
        shop.sh(&format!("git tag -a -m Release {tag}; git push -q origin {tag}"));
        commit
    };
    let first = tagged("v1.9.0");
    shop.push(&[("README", "unreleased")]);
    add(host, &gitea, &shop, "--tag 'v*'");
    until_attempt(host, "shop", &first, "deployed");
    let [newest, ..] = ["v1.10.0", "v2.0.0-rc1", "v1.9.1"].map(tagged);
    assert_eq!(host.ok("ctl source sync shop -o json | jq -r .kind,.state"), "Source\nup-to-date");
    assert_eq!(source(host, "shop")["head"], newest);
    assert_eq!(host.ok("ctl exec shop/web -- sh -c 'echo $VERSION'"), "v1.10.0");
    host.refuses("ctl source set shop --branch v1.9.0", "--tag v1.9.0");
}

#[test]
fn a_redirect_to_another_server_is_not_followed() {
    let (cluster, gitea) = one_host(EngineKind::Installed, &[]);
    let (host, shop, dir) = (&cluster.hosts[0], gitea.create("shop"), tempfile::tempdir().expect("a directory"));
    shop.push(&[("compose.yaml", &plain(""))]);
    let script = format!(
        "from http.server import *
class Moved(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(301)
        self.send_header('Location', 'https://{SWITCH}:3000' + self.path)
        self.end_headers()
HTTPServer(('{SWITCH}', 3001), Moved).serve_forever()"
    );
    std::fs::write(dir.path().join("moved.py"), script).expect("a writable directory");
    let _server = Daemon::start(&cluster.switch, dir.path(), "log", "python3 moved.py");
    let url = format!("http://{SWITCH}:3001/ada/shop");
    eventually("it redirects", || host.sh(&format!("curl -s --noproxy '*' {url}")).exit == 0);
    host.write("token.txt", &gitea.token);
    let options = format!("--allow-http --token-file token.txt --ca {}", gitea.ca_file().display());
    host.refuses(&format!("ctl source add shop {url} {options}"), "which is another server");
}
