//! A source's builds take turns, and starve production of neither memory nor disk.

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine::get_at;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::load::{Clients, Way};
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use super::{add, one_host, push_shop, until_attempt, until_logged};

const CACHE_MIB: u64 = 8;

/// The bytes of the cache's records whose description has these words.
fn cached(host: &Host, words: &str) -> u64 {
    let usage = get_at(&host.engine.socket(), "/system/df?type=build-cache");
    let records = usage["BuildCache"].as_array().into_iter().flatten();
    let records = records.filter(|record| record["Description"].as_str().is_some_and(|text| text.contains(words)));
    records.filter_map(|record| record["Size"].as_u64()).sum()
}

fn builds_are_limited(kind: EngineKind) {
    let cache = CACHE_MIB.to_string();
    let (cluster, gitea) = one_host(kind, &[("WHERRY_BUILD_MEMORY_MIB", "64"), ("WHERRY_BUILD_CACHE_MIB", &cache)]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    host.write("compose.yaml", "name: site\nservices: {app: {build: {network: none}}}");
    host.write("Dockerfile", &format!("FROM {IMAGE}\nRUN head -c 1000000 /dev/urandom >/foreign"));
    host.ok("ctl build");
    let foreign = cached(host, "/foreign");
    assert!(foreign >= 1_000_000);
    let first = push_shop(&shop, "one", "true");
    add(host, &gitea, &shop, "");
    until_attempt(host, "shop", &first, "deployed");

    // It wants four times the ceiling, so it does no harm if that is missing.
    push_shop(&shop, "two", "dd if=/dev/zero of=/dev/null bs=256M count=1");
    let clients = cluster.switch.enter(|| Clients::on(&[Way::Address((Cluster::address(0), 8080).into())]));
    host.refuses("ctl source sync shop", "has probably exceeded the build's 64");
    let tally = clients.stop();
    assert!(tally.failed.is_empty() && tally.total() > 0, "{tally:?}");

    for word in ["three", "four", "five"] {
        push_shop(
            &shop,
            word,
            "--mount=type=cache,target=/shared echo mine >/shared/note; head -c 5000000 /dev/urandom >/own",
        );
        host.ok("ctl source sync shop");
    }
    eventually("the cache is within its budget", || cached(host, "/own") <= CACHE_MIB << 20);
    assert_eq!(cached(host, "/foreign"), foreign);

    let wiki = gitea.create("wiki");
    let step = "--mount=type=cache,target=/shared echo found: $(ls /shared).; sleep 600";
    push_shop(&wiki, "one", step);
    add(host, &gitea, &wiki, "");
    until_logged(host, "wiki", "found: .");
    host.write("Dockerfile", &format!("FROM {IMAGE}\nRUN dd if=/dev/zero of=/dev/null bs=256M count=1"));
    host.ok("(DOCKER_HOST=unix:///nonexistent ctl apply --limit-builds || touch failed) >said 2>&1 &");
    eventually("the apply waits", || host.ok("cat said").contains("waiting for another build on pi"));
    host.ok("ctl source pause wiki");
    eventually("the apply gets its turn", || host.sh("test -e failed").exit == 0);
    assert_has(&host.ok("cat said"), &["has probably exceeded"]);

    let node = host.get("nodes")[0]["id"].as_str().expect("an id").to_owned();
    let leftovers =
        format!("ls -d /sys/fs/cgroup/{{,*/}}wherry-builds-{node} /{{var/tmp,dev/shm}}/wherry-source-{node}-*");
    eventually("no cgroup and no checkout is left", || host.sh(&leftovers).out.is_empty());
}

#[test]
fn builds_are_limited_with_the_classic_store() {
    builds_are_limited(EngineKind::Classic);
}

#[test]
fn builds_are_limited_with_the_containerd_store() {
    builds_are_limited(EngineKind::Containerd);
}

#[test]
fn the_build_cache_gives_way_before_the_disk_fills() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let dockerfile = |bytes: u64| {
        let stage = format!("FROM {IMAGE} AS deps\nCOPY word /\nRUN head -c {bytes} /dev/urandom >/modules\n");
        stage + &super::dockerfile("true").replace("# syntax", "#").replace("COPY word", "COPY --from=deps /word")
    };
    push_shop(&shop, "0", "true");
    add(host, &gitea, &shop, "");
    // Together, these stages are larger than the disk of 512 MiB.
    for number in 1..=9 {
        shop.push(&[("Dockerfile", &dockerfile(60_000_000)), ("word", &number.to_string())]);
        host.ok("ctl source sync shop");
    }
    assert!(cached(host, "/modules") > 0);
    let filler = host.engine.fill();
    eventually("the cache is given up", || cached(host, "/modules") == 0);
    std::fs::remove_file(filler).expect("the filler exists");

    shop.push(&[("Dockerfile", &dockerfile(600_000_000).replace(">/modules", ">/modules || ! sleep 1"))]);
    host.refuses("ctl source sync shop", "Docker's disk on the node was full");
    assert_eq!(super::served(&cluster, 0), "9");
}
