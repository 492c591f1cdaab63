//! What checks cost, whose login they use, and what a failed one shows.

use serde_json::{Value, json};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::publisher::{Manifest, Publisher, Request};
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::registry::PASSWORD;

use super::{WORKS, app, check, images, release, until_state};

const PROJECTS: usize = 100;

/// A Compose file whose service is pinned to a digest, but has no task.
fn idle(publisher: &Publisher) -> String {
    format!("services: {{web: {{image: '{}', deploy: {{replicas: 0}}}}}}\n", publisher.image)
}

fn are_all(statuses: &[Value], state: &str) -> bool {
    statuses.len() == PROJECTS && statuses.iter().all(|status| status["state"] == state)
}

#[track_caller]
fn assert_one_lookup(publisher: &Publisher) {
    let requests = publisher.take_requests();
    let lookups = requests.iter().filter(|request| request.is_lookup()).count();
    // Docker Hub counts each of these as a pull.
    let pulls = requests.iter().filter(|it| it.line.starts_with("GET ") && it.line.contains("/manifests/")).count();
    assert!(lookups == 1 && pulls <= 1 && !requests.iter().any(Request::is_download), "{requests:?}");
}

#[test]
fn a_hundred_projects_share_one_lookup_and_a_rate_limit_makes_them_unknown() {
    let hosts = [Host::alone(EngineKind::Classic)];
    let (host, publisher) = (&hosts[0], Publisher::public(&hosts));
    let first = publisher.publish("first", WORKS);
    host.ok("ctl cluster settings --image-checks false");
    host.write("compose.yaml", &idle(&publisher));
    for project in 0..PROJECTS {
        host.ctl(&["apply", "-p", &format!("p{project}"), "--no-wait"]).expect(0);
    }
    let unchecked = images(host, "");
    assert!(are_all(&unchecked, "unknown"), "{unchecked:?}");
    assert!(unchecked.iter().all(|it| it["checked_at"].is_null() && it["digests"] == json!([first.digest])));
    let lookups = publisher.take_requests().into_iter().filter(Request::is_lookup).count();
    assert_eq!(lookups, PROJECTS, "each first apply has asked, and nothing else has");

    host.ok("ctl cluster settings --image-checks true");
    eventually("all are checked", || are_all(&images(host, ""), "current"));
    assert_one_lookup(&publisher);

    publisher.limit(true);
    let limited = images(host, "--check");
    assert!(are_all(&limited, "unknown") && are_all(&images(host, ""), "unknown"), "{}", limited[0]);
    assert!(limited[0]["detail"].to_string().contains("rate limit"), "{}", limited[0]);
    assert_one_lookup(&publisher);

    publisher.limit(false);
    publisher.publish("second", WORKS);
    assert!(are_all(&images(host, "--check"), "behind"));
    assert_one_lookup(&publisher);
}

#[test]
fn one_projects_login_is_never_used_for_another() {
    let hosts = [Host::alone(EngineKind::Containerd)];
    let (host, publisher) = (&hosts[0], Publisher::private(&hosts));
    let (registry, _) = publisher.image.split_once('/').expect("a registry's address");
    let first = publisher.publish("first", WORKS);
    for project in ["app", "other"] {
        host.ok(&format!(
            "echo '{PASSWORD}' | ctl registry login {registry} -p {project} --username ci --password-stdin"
        ));
    }
    host.apply(&app(&publisher, None));
    // ctl finds the image in this host's engine, and has no login with which to see that a registry has it.
    host.write("compose.yaml", &idle(&publisher).replace("deploy:", "x-wherry: {auto_update: true}, deploy:"));
    host.ok("ctl apply -p other");
    eventually("both are checked", || images(host, "").iter().all(|status| status["state"] == "current"));
    host.ok(&format!("ctl registry logout {registry} -p other"));
    let is_unaware_of = |status: &Value, image: &Manifest| {
        let is_pinned = status["digests"] == json!([first.digest]);
        status["state"] == "unknown" && is_pinned && !status.to_string().contains(&image.digest[..19])
    };

    let second = publisher.publish("second", WORKS);
    assert_eq!(check(host)["state"], "behind");
    assert!(publisher.take_requests().iter().any(|request| request.has_login));
    let other = images(host, "-p other --check").remove(0);
    assert!(is_unaware_of(&other, &second), "{other}");
    let refused = host.sh("ctl update-images other --yes");
    assert_ne!(refused.exit, 0, "{refused:?}");
    let requests = publisher.take_requests();
    assert!(!requests.is_empty() && requests.iter().all(|request| !request.has_login), "{requests:?}");

    // One command for both projects keeps them apart too.
    let before = release(host);
    host.sh("ctl update-images other app --yes").expect(1);
    until_state(host, "current", &second);
    assert_eq!(release(host), before + 1);
    let all = images(host, "--check");
    assert!(all[0]["state"] == "current" && is_unaware_of(&all[1], &second), "{all:?}");
}
