//! An index gets a new digest when the image of any platform changes. Only that of the node's platform needs a release.

use serde_json::json;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::publisher::Publisher;

use super::{WORKS, app, check, images, release, served, until_state};

fn only_the_own_platform_counts(kind: EngineKind) {
    let hosts = [Host::alone(kind)];
    let (host, publisher) = (&hosts[0], Publisher::public(&hosts));
    let own = publisher.upload("first", WORKS);
    let first = publisher.publish_index(&[&publisher.upload_foreign("first", WORKS), &own]);
    host.apply(&app(&publisher, Some("0s")));
    until_state(host, "current", &first);
    let before = (release(host), host.running_containers());

    let foreign = publisher.upload_foreign("second", WORKS);
    let second = publisher.publish_index(&[&foreign, &own]);
    check(host);
    assert_eq!(until_state(host, "current", &second)["digests"], json!([first.digest]));
    assert_eq!(check(host)["state"], "current");
    host.apply(&app(&publisher, Some("0s")));
    assert_eq!((release(host), host.running_containers()), before);

    // This image has the same layers, and differs only in its configuration.
    let own = publisher.upload("third", WORKS);
    let third = publisher.publish_index(&[&foreign, &own]);
    check(host);
    assert_eq!(until_state(host, "current", &third)["digests"], json!([third.digest]));
    assert_eq!((release(host), served(host).as_str()), (before.0 + 1, "third"));

    // An image that was undone does not return in another index.
    assert_eq!(check(host)["state"], "current");
    host.ok("ctl rollout undo -p app");
    assert_eq!(images(host, "")[0]["state"], "rejected");
    let fourth = publisher.publish_index(&[&publisher.upload_foreign("fourth", WORKS), &own]);
    check(host);
    until_state(host, "rejected", &fourth);
    assert_eq!((release(host), served(host).as_str()), (before.0 + 2, "first"));
}

#[test]
fn another_platforms_image_makes_no_release_with_the_classic_store() {
    only_the_own_platform_counts(EngineKind::Installed);
}

#[test]
fn another_platforms_image_makes_no_release_with_the_containerd_store() {
    only_the_own_platform_counts(EngineKind::Containerd);
}
