//! Volumes are backed up before an update, and only a person restores them. Channels get one summary a week.

use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::publisher::Publisher;
use tests_blackbox::docker::quorum::eventually;

use super::{WORKS, app, check, release, served, until_state, versions_created};
use crate::copies::setup::NEVER;
use crate::data::setup::until_says;
use crate::hosts::receivers::Receivers;

/// Its backup fails while the volume has the file `locked`.
fn with_volume(publisher: &Publisher) -> String {
    let backup = format!("{{schedule: '{NEVER}', to: far, before: 'test ! -e /data/locked'}}");
    app(publisher, Some("0s"))
        + "    user: '0'\n    volumes: ['data:/data']\n"
        + &format!("volumes: {{data: {{x-wherry: {{max_pause: 5s, backup: {backup}}}}}}}\n")
}

#[test]
fn the_alert_names_the_backup_from_before_a_broken_image_and_a_failed_backup_stops_an_update() {
    let mut cluster = Cluster::wired_with(&[EngineKind::Classic]);
    cluster.hosts[0].allow = "host-paths";
    let receivers = Receivers::beside(&mut cluster);
    let cluster = cluster.started();
    let (host, publisher) = (&cluster.hosts[0], Publisher::public(&cluster.hosts));
    host.ok("ctl backup target add far $PWD/repository --new-password-file password");
    host.ok(&format!("ctl alert add all http://{SWITCH}:8080/all"));
    let alerts = |kind: &str| {
        Vec::from_iter(receivers.got("all").into_iter().filter(|alert| alert["labels"]["alertname"] == kind))
    };
    let in_volume = |script: &str| host.ok(&format!("cd data/volumes/app_data/_data; {script}"));
    let first = publisher.publish("first", WORKS);
    host.apply(&with_volume(&publisher));
    until_state(host, "current", &first);
    // Only a backup that the update makes can have the second row.
    in_volume("echo older >row; ctl backup run app; echo latest >row");

    let broken = publisher.publish("broken", "echo damaged >/data/row; exit 7");
    check(host);
    until_state(host, "rejected", &broken);
    eventually("the rollback is sent", || !alerts("rolled-back").is_empty());
    eventually("the first image runs again", || host.engine.get(8080).is_ok());
    assert_eq!(in_volume("cat row"), "damaged", "nothing is restored automatically");
    let alert = alerts("rolled-back")[0].to_string();
    let restore = alert.split('`').find(|text| text.starts_with("ctl backup restore app --snapshot "));
    let restore = restore.unwrap_or_else(|| panic!("no snapshot is named: {alert}"));
    // A second attempt backs up the damaged data, so the first snapshot is still named.
    until_says(host, "ctl rollout status app/web -o json", "\"rolled-back\"");
    let retried = host.sh("ctl update-images app --retry").expect(5).err;
    assert!(retried.contains(restore) && !retried.contains("apply again"), "{retried}");
    until_says(host, "ctl get alerts -o json", "the first update that failed");
    assert!(host.ok("ctl get alerts -o json").contains(restore) && host.ok("ctl why app").contains(restore));
    host.ok(&format!("ctl backup run app; {restore} --yes"));
    assert_eq!(in_volume("cat row"), "latest");

    let before = release(host);
    in_volume("touch locked");
    let fixed = publisher.publish("fixed", WORKS);
    check(host);
    until_says(host, "ctl events", "image-update-failed");
    let status = until_state(host, "behind", &fixed);
    assert!(status["detail"].to_string().contains("backup"), "{status}");
    host.refuses("ctl update-images app", "backup");
    assert_eq!(release(host), before);
    assert_eq!(versions_created(host), ["broken", "first"]);
    in_volume("rm locked; ctl update-images app");
    assert_eq!((release(host), served(host).as_str()), (before + 1, "fixed"));

    publisher.move_tag(&broken);
    assert_eq!(check(host)["state"], "rejected");

    eventually("the summary is sent", || !alerts("image-summary").is_empty());
    let summaries = alerts("image-summary");
    assert!(summaries.len() == 1 && summaries[0].to_string().contains(&publisher.image), "{summaries:?}");
}
