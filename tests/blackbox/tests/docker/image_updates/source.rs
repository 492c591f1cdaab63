//! An update of a project with a Git source changes only the digest, and the next push keeps that.

use serde_json::json;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::publisher::Publisher;

use super::{WORKS, app, check, release, served, until_state};
use crate::sources::{add, one_host, source};

#[test]
fn an_update_keeps_the_commit_and_a_push_keeps_the_digest() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, publisher, repository) = (&cluster.hosts[0], Publisher::public(&cluster.hosts), gitea.create("app"));
    let first = publisher.publish("first", WORKS);
    let commit = repository.push(&[("compose.yaml", &app(&publisher, Some("0s")))]);
    add(host, &gitea, &repository, "");
    host.ok("ctl source sync app");
    until_state(host, "current", &first);

    let good = publisher.publish("good", WORKS);
    check(host);
    until_state(host, "current", &good);
    let history = host.ok("ctl rollout history app/web -o wide");
    let update = history.lines().find(|line| line.contains("images updated"));
    assert!(update.is_some_and(|line| line.contains(&commit[..7])), "{history}");
    assert_eq!(source(host, "app")["state"], "up-to-date");

    // A push neither returns to the first image nor takes one that has not waited.
    let before = release(host);
    publisher.publish("young", WORKS);
    repository.push(&[("compose.yaml", &(app(&publisher, Some("1h")) + "    environment: {PUSHED: 'yes'}\n"))]);
    host.ok("ctl source sync app");
    assert_eq!(host.ok("ctl exec app/web -- sh -c 'echo $PUSHED'"), "yes");
    assert_eq!((release(host), served(host).as_str()), (before + 1, "good"));
    assert_eq!(check(host)["digests"], json!([good.digest]));
}
