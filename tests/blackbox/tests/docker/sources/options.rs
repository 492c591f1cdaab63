//! One option of a source can be changed alone, and a replacement names what it drops.

use serde_json::json;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::gateway::site::assert_has;

use super::untrusted::plain;
use super::{add, one_host, source, until_attempt};

#[test]
fn a_new_token_keeps_the_other_options() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let production = "services: {web: {environment: {MODE: production}}}";
    let first = shop.push(&[("compose.yaml", &plain("")), ("prod.yaml", production)]);
    shop.call("POST", &format!("/statuses/{first}"), &json!({"context": "test", "state": "success"}));
    let options = "-f compose.yaml -f prod.yaml --prune --forge gitea --status-token-file token.txt --wait-for test";
    add(host, &gitea, &shop, options);
    until_attempt(host, "shop", &first, "deployed");
    let (containers, unchecked) = (host.running_containers(), shop.push(&[("README.md", "A shop.")]));
    let kept = || ["files", "checks", "prune", "forge"].map(|name| source(host, "shop")[name].clone());
    let before = kept();
    assert_eq!(before, [json!(["compose.yaml", "prod.yaml"]), json!(["test"]), json!(true), json!("gitea")]);

    host.ok("ctl source set shop --token-file token.txt");
    assert_eq!((kept(), host.running_containers()), (before, containers));
    host.ok("ctl source set shop --unset wait-for");
    until_attempt(host, "shop", &unchecked, "deployed");
    assert_eq!(host.ok("ctl exec shop/web -- sh -c 'echo $MODE'"), "production");

    let replace = format!("ctl source add shop {} --replace --token-file token.txt", shop.url());
    let asked = host.sh(&format!("echo n | script -qec '{replace}' /dev/null")).expect(1).out;
    assert_has(&asked, &["--file prod.yaml", "Deploy without them?"]);
    assert_eq!(kept()[0], json!(["compose.yaml", "prod.yaml"]));
    assert_has(&host.ok(&format!("{replace} 2>&1")), &["--replace drops these options", "--prune"]);
    assert_eq!(kept()[0], json!([]));
}
