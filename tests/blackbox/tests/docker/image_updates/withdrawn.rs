//! An image runs only if the tag has pointed to it for `min_age`, and still does when the release is made.

use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::publisher::{Publisher, Request};
use tests_blackbox::docker::quorum::eventually;

use super::{WORKS, app, check, release, served, time_ms, until_download, until_state, versions_created};

const MIN_AGE_MS: i64 = 5_000;

#[test]
fn a_withdrawn_image_never_runs_and_a_check_does_not_restart_the_wait() {
    let hosts = [Host::alone(EngineKind::Installed)];
    let (host, publisher) = (&hosts[0], Publisher::public(&hosts));
    let first = publisher.publish("first", WORKS);
    host.apply(&app(&publisher, Some("1h")));
    until_state(host, "current", &first);

    publisher.publish("moved-back", WORKS);
    publisher.take_requests();
    let seen = check(host);
    assert!(time_ms(&seen["update_at"]) >= time_ms(&seen["first_seen"]) + 3_600_000, "{seen}");
    eventually("a later check", || time_ms(&check(host)["checked_at"]) > time_ms(&seen["checked_at"]) + 1_000);
    let again = check(host);
    assert_eq!((&again["first_seen"], &again["behind_since"]), (&seen["first_seen"], &seen["behind_since"]));

    // No check tells the cluster of the withdrawals below. It has to ask when the wait is over.
    publisher.move_tag(&first);
    host.apply(&app(&publisher, Some(&format!("{MIN_AGE_MS}ms"))));
    until_state(host, "current", &first);
    let requests = publisher.take_requests();
    assert!(!requests.iter().any(Request::is_download), "{requests:?}");
    let before = release(host);

    publisher.hold_downloads(true);
    publisher.publish("withdrawn-during-the-pull", WORKS);
    check(host);
    until_download(&publisher);
    publisher.move_tag(&first);
    publisher.hold_downloads(false);
    until_state(host, "current", &first);
    assert_eq!(release(host), before);

    let fixed = publisher.upload("fixed", WORKS);
    publisher.publish("moved-on", WORKS);
    let superseded = check(host);
    publisher.move_tag(&fixed);
    let first_seen = time_ms(&until_state(host, "current", &fixed)["first_seen"]);
    assert!(first_seen > time_ms(&superseded["first_seen"]));
    let created = host.ok("docker inspect -f '{{.Created}}' $(docker ps -q -f label=version=fixed)");
    assert!(time_ms(&created.into()) >= first_seen + MIN_AGE_MS, "the successor has a waiting time of its own");
    assert_eq!((release(host), served(host).as_str()), (before + 1, "fixed"));
    assert_eq!(versions_created(host), ["first", "fixed"]);
}
