//! A project without a route, whose pull requests in a real Gitea compete for one place.

use serde_json::{Value, json};
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use super::{previews, visit};
use crate::sources::{add, dockerfile, one_host, until_attempt};

const STATUS: &str = "wherry/shop-previews";
const COMPOSE: &str = "services:
  web:
    build: {network: none}
    ports: ['8080:8080', '8081:8081']
    stop_grace_period: 1s
    deploy: {update_config: {monitor: 500ms}}
    x-wherry: {drain: 0s}
";

#[test]
fn a_labelled_pull_request_gets_a_link_and_a_draft_gives_way() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let files = [("compose.yaml", COMPOSE), ("compose.preview.yml", "# Nothing yet.\n"), ("word", "main")];
    let commit = shop.push(&[&files[..], &[("Dockerfile", &dockerfile("true"))]].concat());
    let secret = add(host, &gitea, &shop, "--forge gitea --status-token-file token.txt");
    shop.add_webhook(&format!("https://{}:7420/hooks/shop", Cluster::address(0)), &secret);
    until_attempt(host, "shop", &commit, "deployed");
    let label = shop.call("POST", "/labels", &json!({"name": "preview", "color": "#00aabb"}))["id"].clone();
    let edit = |number: u64, title: &str| {
        let edited = shop.call("PATCH", &format!("/pulls/{number}"), &json!({"title": title, "labels": [label]}));
        assert_eq!(edited["title"], title, "{edited}");
    };
    let [(draft, of_draft), (feature, of_feature)] = ["draft", "feature"].map(|it| shop.propose(it, &[("word", it)]));
    edit(draft, "WIP: an idea");

    // The file publishes two ports, so the link needs a choice.
    host.ok("ctl preview enable shop --domain apps.test --max 1 --label preview");
    until_attempt(host, "shop-pr-1", &of_draft, "deployed");
    eventually("the status says so", || shop.description(&of_draft, STATUS).contains("has no link"));
    assert_has(&host.ok("ctl source logs shop-pr-1 2>&1"), &["web:8080, web:8081", "--link SERVICE:PORT"]);
    let listed = host.ok("ctl preview list 2>&1");
    assert_has(&listed, &["no link for pr-1", "no preview for pr-2: only pull requests with the label"]);
    assert_eq!(shop.status(&of_feature, STATUS), "");
    host.ok("ctl preview enable shop --link web:8080");
    let link = "https://web--shop-pr-1.apps.test";
    eventually("the status has the link", || shop.link(&of_draft, STATUS) == link);
    eventually("the link answers", || visit(&cluster, 0, link).starts_with("draft"));

    edit(feature, "A feature");
    eventually("the draft is told", || shop.description(&of_draft, STATUS).contains("drafts give way"));
    until_attempt(host, "shop-pr-2", &of_feature, "deployed");
    assert_eq!(Vec::from_iter(previews(host).iter().map(|preview| preview["name"].clone())), ["pr-2"]);
    let (third, of_third) = shop.propose("third", &[("word", "third")]);
    edit(third, "Another feature");
    eventually("the third is told", || shop.description(&of_third, STATUS).contains("all places are taken"));
    let statuses = shop.call("GET", &format!("/commits/{of_draft}/statuses"), &Value::Null).to_string();
    assert_eq!(statuses.matches("drafts give way").count(), 1, "{statuses}");
}
