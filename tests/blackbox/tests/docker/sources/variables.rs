//! A committed `.env` counts below the stored variables, and a changed variable is rolled out on the commit that runs.

use rustix::process::Signal;
use serde_json::json;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::gateway::site::assert_has;

use super::untrusted::{plain, sync};
use super::{add, hinted, one_host, source, until_attempt, warnings};

fn file(version: &str) -> String {
    plain(&format!("environment: {{SEEN: '{version} ${{MODE:-development}}', KEY: '${{KEY:-none}}'}}"))
}

fn seen(host: &Host) -> String {
    host.ok("ctl exec shop/web -- sh -c 'echo $SEEN $KEY'")
}

#[test]
fn a_committed_env_file_counts_below_the_stored_variables() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let first = shop.push(&[("compose.yaml", &file("v1")), (".env", "MODE=production\nKEY=committed\n")]);
    add(host, &gitea, &shop, "");
    until_attempt(host, "shop", &first, "deployed");
    host.ok("ctl env set -p shop --plain KEY=stored");
    sync(host, &shop, &file("v2"), 0);
    assert_eq!(seen(host), "v2 production stored");

    let (containers, in_clone) = (host.running_containers(), format!("cd {}", shop.clone.display()));
    host.ok(&format!("{in_clone}; ctl apply -p shop"));
    let said = host.ok(&format!("{in_clone}; echo MODE=laptop >.env; ctl apply -p shop 2>&1"));
    assert_has(&said, &["only the committed content of this file counts"]);
    assert_eq!(host.running_containers(), containers);
}

#[test]
fn a_changed_variable_is_rolled_out_on_the_commit_that_runs() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let set = |value: &str| host.ok(&format!("printf {value} | ctl env set -p shop KEY 2>&1"));
    set("one");
    let first = shop.push(&[("compose.yaml", &file("v1"))]);
    add(host, &gitea, &shop, "");
    until_attempt(host, "shop", &first, "deployed");
    set("two");
    sync(host, &shop, &file("v2"), 0);
    assert_eq!(warnings(host, "shop"), "");

    assert_has(&host.ok("ctl rollout undo shop/web 2>&1"), &["gets the earlier sealed value of KEY back"]);
    assert_eq!(seen(host), "v1 development one");
    let deploy = hinted(&set("three"), "ctl source sync");
    assert_has(&host.ok("ctl env list -p shop 2>&1"), &["not deployed yet: KEY"]);
    assert_has(&host.ok("ctl why shop"), &["not deployed yet (KEY)"]);
    host.ok(&deploy);
    assert_eq!((seen(host).as_str(), warnings(host, "shop").as_str()), ("v1 development three", ""));

    host.write("status.txt", &gitea.token);
    host.ok("ctl source pause shop; ctl source set shop --forge gitea --status-token-file status.txt --wait-for test");
    let waiting = shop.push(&[("compose.yaml", &file("v3"))]);
    host.ok("ctl source resume shop");
    host.ok(&hinted(&set("four"), "ctl source sync"));
    assert_eq!(seen(host), "v1 development four");
    assert_eq!(source(host, "shop")["state"], "waiting");
    shop.call("POST", &format!("/statuses/{waiting}"), &json!({"context": "test", "state": "success"}));
    until_attempt(host, "shop", &waiting, "deployed");
    assert_eq!(seen(host), "v3 development four");
}

#[test]
fn a_restored_variable_stops_a_source_until_it_is_confirmed() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    host.ok("printf one | ctl env set -p shop KEY");
    let first = shop.push(&[("compose.yaml", &file("v1"))]);
    add(host, &gitea, &shop, "");
    until_attempt(host, "shop", &first, "deployed");
    host.ok("ctl server backup backup; printf two | ctl env set -p shop KEY; ctl source sync shop --keep-commit");

    host.end("orchestrator", Signal::KILL);
    host.ctl(&["server", "restore", "backup", "--dir", &host.path(""), "--yes", "--keep-flags"]).expect(0);
    let second = shop.push(&[("compose.yaml", &file("v2"))]);
    host.ok("ctl source resume shop");
    until_attempt(host, "shop", &second, "failed");
    assert_eq!(seen(host), "v1 development two");
    host.ok(&hinted(&host.ok("ctl source logs shop 2>&1"), "ctl env confirm"));
    host.ok("ctl source sync shop");
    assert_eq!(seen(host), "v2 development one");
}
