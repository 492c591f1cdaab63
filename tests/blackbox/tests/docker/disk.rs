//! Promise: ctl tells how much disk space is left and what takes it, and what it advises to delete loses nothing.
//!
//! Docker's data and Wherry's are on different file systems here.

use serde_json::Value;
use std::time::Duration;

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::private_engine::until_said;

const MIB: u64 = 1 << 20;
const WITHIN: Duration = Duration::from_secs(40);
/// A service with the name of the new word, 30 MiB in its volume and 10 MiB in its container.
const COMPOSE: &str = "name: shop
services:
  projects:
    build: {context: app, network: none}
    entrypoint: [sh, -c, 'head -c 10485760 /dev/urandom >/scratch; trap exit TERM; sleep 9000 & wait']
    volumes: ['data:/data']
    deploy: {update_config: {monitor: 100ms}}
    x-wherry: {drain: 100ms}
volumes: {data: {}}
";

/// The second stage takes nothing of the first's 20 MiB, so they are only in the build cache.
fn release(host: &Host, number: u32) {
    let first = format!("FROM {IMAGE} AS tools\nRUN head -c {} /dev/urandom >/big; touch /done", 20 * MIB);
    host.write("app/Dockerfile", &format!("{first}\nFROM {IMAGE}\nCOPY --from=tools /done /release-{number}"));
    host.ok("ctl apply");
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The MiB of one part of Docker's disk.
fn mib(node: &Value, kind: &str) -> Option<u64> {
    let disk = items(&node["disks"]).find(|disk| disk["path"].as_str().is_some_and(|path| path.ends_with("/data")))?;
    Some(items(&disk["parts"]).find(|part| part["kind"] == kind)?["size_bytes"].as_u64()? / MIB)
}

fn disks_are_explained(kind: EngineKind) {
    let host = Host::alone(kind);
    host.ok("mkdir app spare; head -c 3000000 /dev/urandom >spare/file; tar -C spare -c . | docker import - spare:1");
    host.write("compose.yaml", COMPOSE);
    release(&host, 1);
    release(&host, 2);
    let sum = host.ok("ctl exec projects -- sh -c 'head -c 31457280 /dev/urandom >/data/table; md5sum /data/table'");
    let name = host.ok("ctl get nodes -o name");
    let until_described = |what: &str, holds: &dyn Fn(&Value) -> bool| {
        let describe = || host.ok(&format!("ctl describe node {name} -o json"));
        parsed(&until_said(what, WITHIN, describe, |said| holds(&parsed(said))))
    };
    let node = until_described("all is measured", &|node| {
        mib(node, "volumes") == Some(30) && mib(node, "containers") == Some(10)
    });
    let is_in = |kind, from, to| mib(&node, kind).is_some_and(|mib| (from..to).contains(&mib));
    assert!(is_in("build-cache", 15, 30) && is_in("images", 5, 20) && is_in("other", 0, 15), "{node:#}");
    let has_own_data = |disk: &&Value| items(&disk["parts"]).any(|part| part["kind"] == "wherry");
    let own = Vec::from_iter(items(&node["disks"]).filter(has_own_data).map(|disk| &disk["path"]));
    assert!(own.len() == 1 && own[0].as_str().is_some_and(|path| path.ends_with("/agent")), "{node:#}");

    for (command, words) in [
        ("ctl top nodes", "DISK FREE"),
        ("ctl get nodes -o wide", "DISK FREE"),
        ("ctl get nodes -o json", "disk_free_bytes"),
        ("ctl get nodes -o yaml", "disk_free_bytes"),
    ] {
        until_said(command, WITHIN, || host.ok(command), |said| said.contains(words));
    }
    assert_eq!(host.ok("ctl top projects -o name"), "shop/projects.1");
    let shop = &parsed(&host.ok("ctl top project -o json"))["items"][0];
    assert!(shop["disk_bytes"].as_u64() >= Some(40 * MIB) && shop["memory_bytes"].as_u64() > Some(0), "{shop:#}");

    host.ok("fallocate -l $(( $(df --output=avail -B1 data | tail -1) - 20000000 )) data/filler");
    let warning = |said: &str| said.contains("taken by other files") && said.contains("`docker builder prune");
    until_said("the warning has the cause", WITHIN, || host.ok(&format!("ctl why node {name}")), warning);
    host.ok("rm data/filler");

    let commands = Vec::from_iter(items(&node["disk_advice"]).filter_map(|advice| advice["command"].as_str()));
    assert!(commands.len() == 2 && commands[1].contains(" spare:1"), "{node:#}");
    host.ok(&commands.join("; "));
    until_described("the cache is gone", &|node| mib(node, "build-cache") == Some(0) && node["disk_advice"].is_null());
    host.ok("ctl rollout undo -p shop");
    assert_eq!(host.ok("ctl exec projects -- sh -c 'test -e /release-1 && md5sum /data/table'"), sum);
}

#[test]
fn disks_are_explained_with_the_classic_store() {
    disks_are_explained(EngineKind::Classic);
}

#[test]
fn disks_are_explained_with_the_containerd_store() {
    disks_are_explained(EngineKind::Containerd);
}
