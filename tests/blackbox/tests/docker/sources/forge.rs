//! A source and its forge: webhooks, commit statuses, checks, and SSH.

use serde_json::json;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use super::{COMPOSE, add, dockerfile, one_host, push_shop, served, source, until_attempt};

const STATUS: &str = "wherry/shop";

#[test]
fn a_push_is_deployed_and_its_commit_says_so() {
    let (cluster, gitea) = one_host(EngineKind::Containerd, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let broken = push_shop(&shop, "one", "echo the compiler has $((40 + 2)) complaints; false");
    let secret = add(host, &gitea, &shop, "--forge gitea --status-token-file token.txt");
    shop.add_webhook(&format!("https://{}:7420/hooks/shop", Cluster::address(0)), &secret);

    assert_has(&host.ok("ctl source logs shop --follow"), &["42 complaints", "exit code: 1"]);
    eventually("the commit has failed", || shop.status(&broken, STATUS) == "failure");
    assert_has(&host.ok("ctl why shop"), &["is not deployed", &broken[..7], "ctl source logs shop"]);
    assert_has(&host.ok("ctl get alerts"), &["source-failed"]);

    let fixed = push_shop(&shop, "two", "true");
    assert_eq!(until_attempt(host, "shop", &fixed, "deployed")["number"], 2, "a failed build is not repeated");
    assert_eq!(served(&cluster, 0), "two");
    eventually("the commit is deployed", || shop.status(&fixed, STATUS) == "success");
    assert_has(&host.ok("ctl rollout history shop/web -o wide"), &[&fixed[..7], "Change the shop"]);

    let containers = host.running_containers();
    until_attempt(host, "shop", &shop.push(&[("README", "words")]), "deployed");
    host.ok("ctl source remove shop");
    assert_eq!(host.running_containers(), containers, "neither a commit without effect nor the removal replaces any");
}

#[test]
fn a_commit_waits_for_its_checks_and_only_signed_webhooks_count() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let commit = push_shop(&shop, "one", "true");
    host.ok("ctl console publish console.test");
    let secret = add(host, &gitea, &shop, "--forge gitea --status-token-file token.txt --wait-for test");
    assert_eq!(source(host, "shop")["webhook_url"], "https://console.test/hooks/shop");
    let webhook = |project: &str, options: &str| {
        let (address, url) = (Cluster::address(0), format!("https://console.test/hooks/{project}"));
        let curl = "curl -sk --noproxy '*' -o /dev/null -w '%{http_code}'";
        cluster.switch.sh(&format!("{curl} --resolve console.test:443:{address} {options} {url} || true"))
    };
    let signed = format!("-d x -H 'X-Gitlab-Token: {secret}'");
    eventually("the gateway passes webhooks on", || webhook("shop", &signed) == "200");
    for (project, options) in [("shop", "-d x"), ("shop", "-d x -H 'X-Hub-Signature-256: sha256='"), ("wiki", &signed)]
    {
        assert_eq!(webhook(project, options), "403", "{project} {options}");
    }
    host.ok("head -c 600000 /dev/zero >large");
    assert_eq!(webhook("shop", &format!("--data-binary @{}/large", host.engine.beside().display())), "413");

    for (state, cause) in [("", "no check 'test'"), ("pending", "has not finished"), ("failure", "has not passed")] {
        if !state.is_empty() {
            shop.call("POST", &format!("/statuses/{commit}"), &json!({"context": "test", "state": state}));
        }
        webhook("shop", &signed);
        eventually(cause, || host.ok("ctl why shop").contains(cause));
    }
    assert_eq!(source(host, "shop")["attempts"], json!([]));
    shop.call("POST", &format!("/statuses/{commit}"), &json!({"context": "test", "state": "success"}));
    until_attempt(host, "shop", &commit, "deployed");
}

#[test]
fn a_stopped_service_holds_commits_back_and_a_rollback_fails_one() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    // The second image starts from the first, which has another name on the node.
    let base = "  base: {build: {network: none}, image: base, scale: 0}\n";
    let compose = COMPOSE.replace("{network: none}", "{dockerfile_inline: FROM base}") + base;
    shop.push(&[("compose.yaml", &compose), ("Dockerfile", &dockerfile("true")), ("word", "one")]);
    add(host, &gitea, &shop, "");
    host.ok("ctl source logs shop --follow; ctl stop shop/web");
    let commit = shop.push(&[("word", "two")]);
    host.ok("ctl source sync shop --no-wait");
    eventually("the commit waits", || host.ok("ctl source list 2>&1").contains("after `ctl start shop/web`"));
    host.ok("ctl start shop/web");
    until_attempt(host, "shop", &commit, "deployed");

    shop.push(&[("Dockerfile", &dockerfile("true").replace("exec /shop hello", "exit 3"))]);
    host.refuses("ctl source sync shop", "was rolled back");
    assert_eq!((served(&cluster, 0).as_str(), &source(host, "shop")["state"]), ("two", &json!("failed")));
}

#[test]
fn ssh_has_a_generated_deploy_key_and_a_pinned_host_key() {
    let (cluster, gitea) = one_host(EngineKind::Installed, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    push_shop(&shop, "one", "true");
    let add = format!("ctl source add shop {}", shop.ssh_url());
    let fingerprint = host.ok(&format!("ssh-keygen -lf {} | cut -d ' ' -f 2", gitea.host_key_file().display()));
    assert_has(&host.ok(&add), &["ssh-ed25519 AAAA", &fingerprint]);
    host.refuses("ctl source sync shop", "add the source's deploy key to the repository");

    let key = source(host, "shop")["deploy_key"].clone();
    shop.call("POST", "/keys", &json!({"title": "wherry", "key": key, "read_only": true}));
    assert_has(&host.ok("ctl source sync shop"), &["not limited on pi: limits need Docker 23"]);
    assert_eq!(served(&cluster, 0), "one");

    host.ok(&format!("ssh-keygen -q -t ed25519 -N '' -f other; {add} --replace --host-key-file other.pub"));
    host.refuses("ctl source sync shop", "`ctl source set PROJECT --host-key-file FILE`");
    host.ok(&format!("ctl source set shop --host-key-file {}; ctl source sync shop", gitea.host_key_file().display()));
    assert_eq!(source(host, "shop")["deploy_key"], key);
}
