//! The labels of swarm-cronjob and ofelia: which become jobs, and that the others only warn.

use proto_model::spec::{Concurrency, ServiceMode};

use super::{indented, loaded, notices, service, texts, world};
use crate::{Support, check};

const OTHER: &str =
    "  other: {image: a, volumes: ['data:/data']}\nvolumes: {data: }\nnetworks: {back: {internal: true}}\n";

fn manifest(keys: &str) -> String {
    format!("services:\n  app:\n    build: .\n{}{OTHER}", indented(keys))
}

fn labels(prefix: &str, options: &[&str]) -> String {
    ["schedule=@daily"].iter().chain(options).map(|option| format!("  - {prefix}.{option}\n")).collect()
}

fn ofelia(kind: &str, options: &[&str], keys: &str) -> String {
    manifest(&format!("labels:\n  - ofelia.enabled=true\n{}{keys}", labels(&format!("ofelia.{kind}.tidy"), options)))
}

fn cronjob(options: &[&str], keys: &str) -> String {
    manifest(&format!(
        "deploy:\n  labels:\n  - swarm.cronjob.enable=true\n{}  {keys}",
        labels("swarm.cronjob", options)
    ))
}

#[test]
fn swarm_cronjobs_service_becomes_a_job() {
    let plain = loaded(&cronjob(&["registry-auth=true"], "replicas: 0"));
    assert_eq!(service(&plain, "app").job.as_ref().unwrap().schedules[0].concurrency, Concurrency::Allow);
    assert!(notices(&plain).contains("scheduler_labels: false"));

    let options = ["schedule=CRON_TZ=Asia/Tokyo 0 0 3 */2 * 5", "skip-running=true"];
    let global = loaded(&cronjob(&options, "mode: global-job\n  restart_policy: {max_attempts: 2}"));
    let app = service(&global, "app");
    let job = app.job.as_ref().unwrap();
    assert_eq!((app.replicas, app.mode, job.every_node, job.retries), (0, ServiceMode::Replicated, true, 2));
    assert_eq!(job.schedules[0].cron.to_string(), "0 0 3 1-31/2 * 5 (Asia/Tokyo)");
    assert_eq!(job.schedules[0].concurrency, Concurrency::Forbid);
}

#[test]
fn job_exec_is_a_copy_of_its_service_which_does_not_change() {
    let options = ["command=sh -c 'rm x'", "user=www", r#"environment=["A=1"]"#];
    let keys =
        "command: serve\nhostname: h\ncontainer_name: c\nports: ['80:80']\nvolumes: [./x:/x]\nvolumes_from: [other]";
    let with = loaded(&ofelia("job-exec", &options, keys));
    let job = &service(&with, "app-tidy").container;
    assert_eq!(job.entrypoint.as_ref().unwrap(), &["sh", "-c", "rm x"]);
    assert_eq!((&job.command, &job.hostname, &job.container_name, job.labels.len()), (&None, &None, &None, 0));
    assert_eq!((job.user.as_deref(), &*job.environment["A"], &*job.image), (Some("www"), "1", "shop-app"));
    assert_eq!(job.isolation.network_of, "app".parse().ok());
    assert_eq!((&job.mounts, with.builds.len()), (&service(&with, "app").container.mounts, 2));
    assert_eq!(with.spans.locate("services.app-tidy.image").unwrap().line, 6);
    assert!(notices(&with).contains("cannot access the service's processes"));

    let without = loaded(&ofelia("job-exec", &options, &format!("{keys}\nx-wherry: {{scheduler_labels: false}}")));
    assert_eq!((service(&without, "app"), without.spec.services.len()), (service(&with, "app"), 2));
}

#[test]
fn job_exec_shares_a_network_namespace_only_where_that_is_allowed() {
    for (keys, owner) in [
        ("scale: 2", None),
        ("network_mode: host", None),
        ("network_mode: service:other", Some("other")),
        ("deploy: {mode: global}", Some("app")),
    ] {
        let loaded = loaded(&ofelia("job-exec", &["command=x"], keys));
        assert_eq!(
            service(&loaded, "app-tidy").container.isolation.network_of.as_ref().map(|name| name.as_str()),
            owner,
            "{keys}"
        );
    }
}

#[test]
fn job_run_equals_the_job_written_out() {
    let options = ["image=alpine", "command=ls /d", "volume=shop_data:/d:ro", "network=shop_back", "no-overlap=true"];
    let written = "jobs: {same: {image: alpine, command: ls /d, user: '0', volumes: ['data:/d:ro'], networks: [back], triggers: {schedule: [{cron: '@daily', missed_fires: skip}]}}}";
    let loaded = loaded(&(ofelia("job-run", &options, "") + written));
    assert_eq!(service(&loaded, "app-tidy"), service(&loaded, "same"));
}

#[test]
fn what_is_not_translated_says_why_and_still_applies() {
    let (exec, cron) = (ofelia("job-exec", &["command=x"], ""), cronjob(&[], "replicas: 0"));
    for (manifest, why) in [
        (exec.replace("image: a", "image: 'mcuadros/ofelia:0.3'"), "runs its own ofelia"),
        (exec.replace("enabled=true", "enabled=false"), "lacks the label `ofelia.enabled=true`"),
        (exec.replace("other:", "App-Tidy:"), "is already in use"),
        (exec.replace("tidy", &"t".repeat(70)), "will not run"),
        (exec.replace("@daily", "nightly"), "five fields"),
        (exec.replace("job-exec", "job-local"), "ofelia's own container"),
        (ofelia("job-exec", &[], ""), "its `command` label is missing"),
        (ofelia("job-exec", &["command=x", "magic=1"], ""), "`ofelia.job-exec.tidy.magic` is not supported"),
        (ofelia("job-exec", &["command=x", "container=other"], ""), "does not refer to this service"),
        (ofelia("job-run", &["image=a", "volume=/etc:/x"], ""), "host path"),
        (ofelia("job-run", &["image=a", "volume=data:/x"], ""), "must name a volume"),
        (cron.replace("image: a", "image: crazymax/swarm-cronjob"), "runs its own swarm-cronjob"),
        (cron.replace("image: a", "image: a, depends_on: [app]"), "`other` depends on this service"),
        (cronjob(&["replicas=3"], "replicas: 0"), "one container"),
        (cronjob(&[], "replicas: 1"), "runs continuously"),
        (cronjob(&[], "replicas: 0\nports: ['80:80']"), "cannot have ports"),
        (cronjob(&[], "mode: global\nvolumes: ['data:/d']"), "named volume"),
        (manifest("labels: [swarm.cronjob.enable=true]"), "move it to `deploy.labels`"),
    ] {
        let loaded = loaded(&manifest);
        assert!(loaded.spec.services.values().all(|service| service.job.is_none()), "{manifest}");
        assert!(notices(&loaded).contains(why), "{manifest}{}", notices(&loaded));
    }
}

#[test]
fn each_label_has_a_verdict() {
    for (kind, of_command) in [("job-exec", Support::Honoured), ("job-local", Support::Translated)] {
        let report = check(&texts(&[&ofelia(kind, &["command=x"], "")]), &world());
        let verdicts = report.keys.iter().filter(|key| key.path.contains("ofelia.")).map(|key| key.verdict);
        assert_eq!(Vec::from_iter(verdicts), [Support::Honoured, Support::Translated, of_command]);
    }
}
