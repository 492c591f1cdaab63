//! Promise: within a project every word that a Compose file has for a container finds it, as soon as it runs: also before it is
//! healthy, also by itself.

use std::collections::BTreeSet;
use std::net::IpAddr;

use tests_blackbox::docker::dev::{Dev, project, service};
use tests_blackbox::docker::host::address_in;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::until_true;
use tests_blackbox::docker::wire::{lookup, within};

const SLEEP: &str = "exec sleep 1000";

/// What the resolver answers to a task, in order; short names as its own resolver sends them.
#[track_caller]
fn asked_by(dev: &Dev, task: &str, name: &str) -> Vec<IpAddr> {
    let (resolver, project) = (dev.resolver(), task.split('/').next().expect("PROJECT/TASK"));
    let full = format!("{name}.{project}.svc.cluster.local");
    let [short, full] = within(&dev.container(task), || [name, &full].map(|name| lookup(resolver, name).addresses));
    let set = |addresses: &[IpAddr]| addresses.iter().copied().collect::<BTreeSet<_>>();
    assert_eq!(set(&short), set(&full), "{name}, short and long, asked by {task}");
    short
}

#[track_caller]
fn address(dev: &Dev, task: &str) -> IpAddr {
    let tasks = dev.get("tasks");
    tasks[task]["addresses"][0].as_str().and_then(|a| a.parse().ok()).expect("a task that runs has an address")
}

#[test]
fn a_check_finds_its_own_service_and_members_find_each_other() {
    let mut dev = Dev::start("own");
    let check = |test: &str| {
        let test = serde_json::to_string(&test.replace('$', "$$")).expect("a string");
        format!("    healthcheck: {{test: [CMD, /bin/sh, -c, {test}], interval: 500ms, retries: 20}}\n")
    };
    let alone = service("store", SLEEP, &check("nslookup -type=a store | grep -q '^Address: '"));
    let three = "[ $(nslookup -type=a member | grep -c '^Address: ') -ge 3 ]";
    let members = service("member", SLEEP, &(check(three) + "    deploy: {replicas: 3}\n"));
    let never = service("never", SLEEP, &(check("exit 1") + "    deploy: {endpoint_mode: dnsrr}\n"));
    let path = dev.write("project.yaml", &project("own", &[alone, members, never]));
    dev.ctl(&["apply", "--no-wait", "-f", &path]).expect(0);
    let health = |task: &str| dev.get("tasks")[task]["health"].as_str().unwrap_or_default().to_owned();
    // No member can be healthy before the last has started, and a busy engine takes seconds for each container.
    let checked = ["own/store.1", "own/member.1", "own/member.2", "own/member.3"];
    for task in checked.iter().chain(&["own/never.1"]) {
        eventually(&format!("{task} runs"), || dev.get("tasks")[*task]["phase"] == "running");
    }
    for task in checked {
        until_true(&format!("{task} finds itself, and is healthy by that"), || health(task) == "healthy");
    }
    assert_eq!(asked_by(&dev, "own/member.2", "member")[0], address(&dev, "own/member.2"), "itself first");
    assert_eq!(asked_by(&dev, "own/store.1", "tasks.member").len(), 3);
    assert_ne!(health("own/never.1"), "healthy");
    assert_eq!(asked_by(&dev, "own/store.1", "never"), [address(&dev, "own/never.1")], "it runs, so it has a name");
    dev.down();
}

#[test]
fn every_word_of_a_file_finds_its_container() {
    let mut dev = Dev::start("words");
    let (name, unique) = ("words", dev.unique.clone());
    let named = format!(
        "    container_name: my_db.{unique}\n    hostname: DbHost\n    networks:\n      default:\n        aliases: [store]\n"
    );
    let services = [
        service("db", SLEEP, &named),
        service("other", SLEEP, ""),
        service("app", SLEEP, "    links: [\"db:mysql\", other]\n"),
        service("old", SLEEP, "    links: [\"other:mysql\"]\n"),
    ];
    dev.apply(&project(name, &services)).expect(0);
    let db = address(&dev, "words/db.1");
    let of_service = |name: &str| address_in(&dev.get("services")[name]["address"]);
    let container = format!("my_db.{unique}");
    for word in ["db", "store", "dbhost", "DBHOST", &container, "mysql"] {
        assert_eq!(asked_by(&dev, "words/app.1", word), [of_service("words/db")], "{word}");
    }
    for word in ["words-db-1", "db-1", "1.db", "tasks.db"] {
        assert_eq!(asked_by(&dev, "words/app.1", word), [db], "{word}");
    }
    let app = dev.container("words/app.1");
    let resolver = dev.resolver();
    assert_eq!(within(&app, || lookup(resolver, "db.words").addresses), [of_service("words/db")]);
    assert_eq!(asked_by(&dev, "words/old.1", "mysql"), [of_service("words/other")], "a link is for one service");
    let outsider = within(&dev.container("words/db.1"), || lookup(resolver, "mysql.words.svc.cluster.local"));
    assert_eq!((outsider.code.as_str(), outsider.addresses.len()), ("NXDomain", 0), "and for no other");
    dev.down();
}
