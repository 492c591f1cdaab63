//! `x-wherry.auto_update`: its forms, the services that cannot have it, and the notices about Watchtower.

use proto_model::limits::CHECKED_IMAGES_MAX;
use proto_model::spec::{AutoUpdate, Cron, MIN_AGE_MAX_MS};

use super::{NoticeKind, indented, load, loaded, noticed, notices, service, shown, texts, web, world};

const DAY_MS: u64 = 86_400_000;
const ON: &str = "x-wherry: {auto_update: true}";
const BACKED_UP: &str = "volumes: {data: {x-wherry: {backup: {schedule: '0 3 * * *', to: offsite}}}}";
const CRONJOB: &str = "deploy: {replicas: 0, labels: [swarm.cronjob.enable=true, swarm.cronjob.schedule=@daily]}";

fn setting(expression: &str, timezone: &str, min_age_ms: u64) -> Option<AutoUpdate> {
    Some(AutoUpdate { schedule: Cron { expression: expression.into(), timezone: timezone.into() }, min_age_ms })
}

/// A project whose service `web` has the key on line 3, and then `keys`. `rest` follows the service.
fn project(keys: &str, rest: &str) -> String {
    format!("services:\n  web:\n    {ON}\n{}{rest}\n", indented(keys))
}

/// The project's only problem.
fn refusal(manifest: &str) -> String {
    let problems = world().load(manifest).err().unwrap_or_else(|| panic!("accepted:\n{manifest}"));
    assert_eq!(problems.len(), 1, "{manifest}\n{}", shown(&problems));
    shown(&problems)
}

#[test]
fn each_form_is_read() {
    for (value, expected) in [
        ("true", setting("0 4 * * *", "", 3 * DAY_MS)),
        ("'${SET}'", setting("0 4 * * *", "", 3 * DAY_MS)),
        ("{}", setting("0 4 * * *", "", 3 * DAY_MS)),
        ("false", None),
        ("{min_age: 3d}", setting("0 4 * * *", "", 3 * DAY_MS)),
        ("{min_age: 0s}", setting("0 4 * * *", "", 0)),
        ("{timezone: Europe/Paris}", setting("0 4 * * *", "Europe/Paris", 3 * DAY_MS)),
        ("{schedule: '@every 1s', timezone: '${EMPTY}'}", setting("@every 1s", "", 3 * DAY_MS)),
        ("{schedule: 0 5 * * 0, timezone: Asia/Tokyo, min_age: 1w}", setting("0 5 * * 0", "Asia/Tokyo", 7 * DAY_MS)),
    ] {
        assert_eq!(web(&format!("x-wherry: {{auto_update: {value}}}")).auto_update, expected, "{value}");
    }
    assert_eq!(web("x-wherry: {}").auto_update, None);
}

#[test]
fn a_malformed_value_is_refused() {
    for (value, expected) in [
        ("", "auto_update` is empty"),
        ("''", "expected true, false or a map"),
        ("daily", "expected true, false or a map"),
        ("[true]", "expected true, false or a map"),
        ("{minage: 1d}", "did you mean `min_age`?"),
        ("{min_age: 3}", "auto_update.min_age`: expected a duration"),
        ("{schedule: ''}", "auto_update.schedule` is empty"),
        ("{schedule: 0 25 * * *}", "auto_update.schedule`: "),
        ("{timezone: Mars/Olympus}", "auto_update.timezone`: "),
        ("{schedule: 0 5 * * *, timezone: Mars/Olympus}", "auto_update.timezone`: "),
    ] {
        let text = refusal(&format!("services:\n  web:\n    image: a\n    x-wherry:\n      auto_update: {value}\n"));
        assert!(text.contains(expected), "{value}: {text}");
    }
}

#[test]
fn a_misplaced_key_is_pointed_out() {
    let with = |keys: &str| format!("services: {{web: {{image: a, {keys}}}}}");
    assert!(refusal(&with("auto_update: true")).contains("belongs under a service's `x-wherry`"));
    assert!(refusal(&with("x-wherry: {auto-update: true}")).contains("did you mean `auto_update`?"));
    assert!(refusal(&with("x-wherry: {min_age: 1d}")).contains("belongs under a service's `x-wherry.auto_update`"));
    for keys in ["x-auto_update: true", "x-wherry.auto_update: true"] {
        assert_eq!(noticed(&loaded(&with(keys)), NoticeKind::MisplacedSetting).len(), 1, "{keys}");
    }
}

#[test]
fn each_obstacle_is_reported_at_the_key() {
    let job = "jobs: {report: {image: a, triggers: {manual: true}, volumes: [/data]}}";
    for (keys, rest, expected) in [
        ("image: a", "  worker: {image: a}", "`worker` has the same image"),
        ("image: a", "  worker: {image: a, x-wherry: {auto_update: {min_age: 1d}}}", "its setting differs"),
        (format!("image: a@sha256:{}", "0".repeat(64)).as_str(), "", "has a digest"),
        ("image: a\npull_policy: always", "", "every apply would install"),
        ("image: a\npull_policy: never", "", "forbids pulling"),
        ("image: a\ndeploy: {update_config: {failure_action: pause}}", "", "would not be rolled back"),
        ("image: a\ndeploy: {update_config: {failure_action: continue}}", "", "would not be rolled back"),
        ("image: postgres\nvolumes: ['data:/data']", BACKED_UP, "the tag `latest` may move to a major version"),
        ("image: a\nvolumes: ['data:/data']", "volumes: {data: {}}", "writes to volume `data`"),
        ("image: a\nvolumes: [/data]", "", "writes to the anonymous volume at `/data`"),
        ("image: a\nvolumes: ['/srv/a:/data']", "", "writes to the path `/srv/a`"),
        ("image: a", job, "`report` writes to the anonymous volume"),
        ("build: .", "", "built by `web`"),
        ("image: a\nbuild: .\npull_policy: build", "", "built by `web`"),
        ("image: a:latest", "  base: {image: a, build: .}", "built by `base`"),
        ("image: a:1", "  base: {build: {context: ., tags: ['a:1']}}", "built by `base`"),
    ] {
        let text = refusal(&project(keys, rest));
        assert!(text.starts_with("compose.yaml:3:16: `services.web.x-wherry.auto_update`: "), "{text}");
        assert!(text.contains(expected), "{keys}: {text}");
    }
}

#[test]
fn ordinary_services_can_have_the_key() {
    for (keys, rest) in [
        ("image: a\ndeploy: {update_config: {order: start-first}, rollback_config: {failure_action: pause}}", ""),
        ("image: a\ndeploy: {update_config: {failure_action: rollback}}\npull_policy: missing", ""),
        ("image: a\nvolumes: ['data:/data:ro', '/srv/a:/a:ro']\ntmpfs: /tmp", "volumes: {data: {}}"),
        ("image: postgres:17\nvolumes: ['data:/var/lib/postgresql/data']", BACKED_UP),
        ("image: a:1", "  other: {image: 'a:2', build: .}"),
        ("image: a", "  worker: {image: a, x-wherry: {auto_update: {min_age: 72h}, update: {on_errors: warn}}}"),
        ("image: a", "jobs: {report: {image: a, triggers: {manual: true}}}"),
    ] {
        assert!(service(&loaded(&project(keys, rest)), "web").auto_update.is_some());
    }
}

#[test]
fn the_minimum_age_is_limited() {
    let keys = |ms: u64| format!("x-wherry: {{auto_update: {{min_age: {ms}ms}}}}");
    assert_eq!(web(&keys(MIN_AGE_MAX_MS)).auto_update, setting("0 4 * * *", "", MIN_AGE_MAX_MS));
    let text = refusal(&format!("services: {{web: {{image: a, {}}}}}", keys(MIN_AGE_MAX_MS + 1)));
    assert!(text.contains("`min_age` can be at most 90 days"), "{text}");
}

#[test]
fn the_number_of_images_is_limited() {
    let manifest = |count: usize| {
        let services = (0..count).map(|n| format!("  s{n}: {{image: 'a:{n}', {ON}}}\n"));
        format!("services:\n{}", String::from_iter(services))
    };
    loaded(&manifest(CHECKED_IMAGES_MAX));
    let text = refusal(&manifest(CHECKED_IMAGES_MAX + 1));
    assert!(text.contains(&format!("at most {CHECKED_IMAGES_MAX} images")), "{text}");
}

#[test]
fn a_job_cannot_have_the_key() {
    let text = refusal(&format!("jobs: {{report: {{image: a, triggers: {{manual: true}}, {ON}}}}}"));
    assert!(text.contains("`jobs.report.x-wherry.auto_update`") && text.contains("together with a service"), "{text}");
    let text = refusal(&project(&format!("image: a\n{CRONJOB}"), ""));
    assert!(text.contains("`web` is a job"), "{text}");
}

#[test]
fn steps_and_jobs_from_labels_follow_the_service_with_their_image() {
    let ofelia = "labels: [ofelia.enabled=true, ofelia.job-exec.tidy.schedule=@daily, ofelia.job-exec.tidy.command=t]";
    let keys = format!("image: a\npre_start: [{{command: m}}, {{image: b, command: m}}]\n{ofelia}");
    let rest =
        format!("  api: {{image: c, pre_start: [{{image: a, command: m}}]}}\n  cron: {{image: a, {ON}, {CRONJOB}}}");
    let spec = loaded(&project(&keys, &rest)).spec;
    let having = spec.services.iter().filter(|(_, service)| service.auto_update.is_some());
    assert_eq!(Vec::from_iter(having.map(|(name, _)| name.as_str())), ["api-pre-start-1", "web", "web-pre-start-1"]);
    assert_eq!(spec.services.values().filter(|service| service.job.is_some()).count(), 2);

    // The step's name sorts first, but has no place in the file.
    let text = refusal(&project(&format!("{keys}\npull_policy: never"), &rest));
    assert!(text.starts_with("compose.yaml:3:16: `services.web."), "{text}");
}

#[test]
fn a_later_file_changes_the_setting_and_the_canonical_form_keeps_it() {
    let file = |value: &str| format!("services:\n  web:\n    image: a\n    x-wherry:\n      auto_update: {value}\n");
    for (base, over, expected) in [
        ("true", "false", None),
        ("{min_age: 1d}", "!override false", None),
        ("true", "{min_age: 1d}", setting("0 4 * * *", "", DAY_MS)),
        ("{min_age: 1d}", "{schedule: '@daily'}", setting("@daily", "", DAY_MS)),
    ] {
        let options = texts(&[&file(base), &file(over)]);
        assert_eq!(service(&load(&options, &world()).expect("valid"), "web").auto_update, expected);
        let canonical = crate::canonical::config(&options, &world(), true).expect("valid").document.to_yaml();
        assert_eq!(service(&loaded(&canonical), "web").auto_update, expected, "{canonical}");
    }
}

#[test]
fn the_labels_of_watchtower_get_one_notice() {
    let key = Some("set `x-wherry.auto_update`");
    for (keys, advice) in [
        ("labels: [W.enable=true, W.scope=a]\npre_start: [{command: m}]", key),
        ("deploy: {labels: {W.enable: true}}", key),
        ("labels: [W.enable=true]\ndeploy: {labels: [W.enable=true]}", key),
        ("labels: [W.monitor-only=false]", key),
        ("labels: [W.enable=true, W.monitor-only=true]", Some("`ctl get images`")),
        ("labels: [W.enable=false, tier=front]", None),
        ("labels: [W.enable=true]\nx-wherry: {auto_update: true}", None),
        ("labels: [W.enable=true]\nx-wherry: {auto_update: false}", None),
    ] {
        let keys = keys.replace("W.", "com.centurylinklabs.watchtower.");
        let loaded = loaded(&format!("services:\n  web:\n    image: a\n{}", indented(&keys)));
        let found = noticed(&loaded, NoticeKind::LabelsNotRead);
        assert_eq!(found.len(), usize::from(advice.is_some()), "{keys}\n{}", notices(&loaded));
        for (notice, advice) in found.iter().zip(advice) {
            assert!(
                notice.line == 4 && notice.text.contains("start nothing") && notice.text.contains(advice),
                "{notice}"
            );
        }
    }
}

#[test]
fn a_service_that_runs_watchtower_gets_a_notice() {
    for (image, count) in [
        ("containrrr/watchtower", 1),
        ("ghcr.io/containrrr/watchtower:1.7.1", 1),
        ("nickfedor/watchtower:latest", 1),
        ("example/watchtower", 0),
    ] {
        let loaded = loaded(&format!("services: {{updater: {{image: '{image}'}}}}"));
        let found = noticed(&loaded, NoticeKind::LikelyMistake);
        assert_eq!(found.iter().filter(|notice| notice.text.contains("Wherry reverts")).count(), count, "{image}");
    }
}
