//! Promise: each pull request gets a running copy of its project, which cannot touch production and leaves nothing behind.

mod choices;
mod egress;
mod from_ci;
mod giving_way;
mod pull_requests;
mod sleeping;

use serde_json::Value;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;

/// For `WHERRY_TEST_COLLECT_MS`: what is unused is collected after six seconds.
const COLLECT_SOON: (&str, &str) = ("WHERRY_TEST_COLLECT_MS", "6000");

/// Empty while the cluster does not answer.
fn previews(host: &Host) -> Vec<Value> {
    let listed: Value = serde_json::from_str(&host.ctl(&["preview", "list", "-o", "json"]).out).unwrap_or_default();
    listed["items"].as_array().cloned().unwrap_or_default()
}

/// The body of a successful response from the gateway of the host `at`, or else the status.
fn visit(cluster: &Cluster, at: usize, options_and_url: &str) -> String {
    let curl = format!("curl -sk --noproxy '*' -m 60 -w ' %{{http_code}}' --connect-to ::{}:", Cluster::address(at));
    let answer = cluster.switch.sh(&format!("{curl} {options_and_url} || true"));
    let (body, status) = answer.trim_end().rsplit_once(' ').unwrap_or(("", &answer));
    if status == "200" { body } else { status }.trim().to_owned()
}

/// The containers, volumes, images, networks and files of a host, one to a line. With the containerd store, a list of
/// images fails if one is being removed.
fn belongings(host: &Host) -> String {
    host.ok(&format!(
        "docker ps -a --no-trunc --format 'container {{{{.Names}}}} {{{{.ID}}}}'; docker volume ls --format 'volume {{{{.Name}}}}'
         for try in 1 2 3; do docker images --format 'image {{{{.Repository}}}}:{{{{.Tag}}}}' && break; done
         docker network ls --format 'network {{{{.Name}}}}'
         find {} data/wherry-* \\( -name '*shop-*' -o -name 'seed-*' \\) -prune -print 2>&- || true",
        host.path("")
    ))
}

/// Waits until the host has what it had `before`, no more and no less.
#[track_caller]
fn until_as_before(host: &Host, before: &str) {
    let mut told = Vec::new();
    eventually("the host has what it had before", || {
        let now = belongings(host);
        let only_in = |one: &str, other: &str| {
            Vec::from_iter(one.lines().filter(|line| other.lines().all(|same| same != *line)).map(str::to_owned))
        };
        assert_eq!(only_in(before, &now), [""; 0], "these are gone");
        let left = only_in(&now, before);
        if std::mem::replace(&mut told, left.clone()) != left {
            println!("left: {left:?}");
        }
        left.is_empty()
    });
}
