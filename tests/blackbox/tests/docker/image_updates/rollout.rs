//! A good image rolls out with no failed request, and a broken one is tried once.

use serde_json::json;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::load::{Clients, Way};
use tests_blackbox::docker::publisher::{Publisher, Request};

use super::{CRASHES, WORKS, app, check, release, served, until_state, versions_created};

#[test]
fn a_good_image_rolls_out_with_no_failed_request_and_a_broken_one_is_tried_once() {
    let hosts = [Host::alone(EngineKind::Containerd)];
    let (host, publisher) = (&hosts[0], Publisher::public(&hosts));
    let first = publisher.publish("first", WORKS);
    host.apply(&app(&publisher, None));
    until_state(host, "current", &first);

    let good = publisher.publish("good", WORKS);
    publisher.take_requests();
    let status = check(host);
    assert_eq!((&status["state"], &status["digests"]), (&json!("behind"), &json!([first.digest])), "{status}");
    assert!(status["latest_digest"] == good.digest && status["behind_since"].is_string(), "{status}");
    let requests = publisher.take_requests();
    assert!(requests.iter().any(Request::is_lookup) && !requests.iter().any(Request::is_download), "{requests:?}");

    let clients = host.net.enter(|| Clients::on(&[Way::Port(8080)]));
    let automatic = app(&publisher, Some("0s"));
    host.apply(&automatic);
    assert_eq!(until_state(host, "current", &good)["digests"], json!([good.digest]));
    let updated = release(host);
    // The node's own tag points to the first image.
    host.ok(&format!("docker tag {}@{} {}", publisher.image, first.digest, publisher.image));
    host.apply(&automatic);
    assert_eq!((release(host), served(host).as_str()), (updated, "good"), "an apply keeps the digest");

    let broken = publisher.publish("broken", CRASHES);
    check(host);
    until_state(host, "rejected", &broken);
    let status = check(host);
    assert!(status["state"] == "rejected" && status["update_at"].is_null(), "{status}");
    assert_eq!(status["digests"], json!([good.digest]));
    let refused = host.sh("ctl update-images app --yes");
    assert!(refused.err.contains("--retry"), "{refused:?}");
    host.apply(&automatic);

    let tally = clients.stop();
    tally.assert_spotless();
    assert_eq!(Vec::from_iter(tally.releases.keys()), ["first", "good"]);
    assert_eq!(versions_created(host), ["broken", "first", "good"]);
    assert_eq!(release(host), updated + 2, "one attempt, and its rollback");
}
