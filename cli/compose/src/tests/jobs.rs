//! Top-level `jobs`, and Swarm's job modes. Their refusals are in `refused.txt`.

use proto_model::spec::{
    Concurrency, Cron, DependencyCondition, HealthSpec, JobSchedule, JobSpec, OnLost, RestartPolicy, ServiceMode,
};

use super::{loaded, notices, service, texts, web, world};
use crate::{Support, check, config, load};

const REPORT: &str = "\
services:
  db: {image: postgres, restart: always}
jobs:
  fetch: {image: curl, triggers: {manual: true}, x-wherry: {every_node: true}}
  report:
    build: ./report
    command: report ${SET}
    env_file: web.env
    secrets: [token]
    volumes: [./out:/out]
    depends_on: [db, fetch]
    triggers:
      manual: false
      schedule:
        - 0 3 * * *
        - {cron: 0 9 * * 1, timezone: Europe/Paris, concurrency: queue, missed_fires: skip}
    x-wherry:
      timeout: 1m
      retries: 2
      on_lost: fence
      placement: {constraints: [node.labels.zone==a]}
secrets:
  token: {environment: SET}
";

#[test]
fn a_job_is_a_service_without_replicas() {
    let loaded = loaded(REPORT);
    let report = service(&loaded, "report");
    let cron = |expression: &str, zone: &str| Cron { expression: expression.into(), timezone: zone.into() };
    let schedules = vec![
        JobSchedule { cron: cron("0 3 * * *", ""), concurrency: Concurrency::Forbid, skips_missed: false },
        JobSchedule { cron: cron("0 9 * * 1", "Europe/Paris"), concurrency: Concurrency::Queue, skips_missed: true },
    ];
    assert_eq!(
        report.job,
        Some(JobSpec { schedules, forbids_manual: true, timeout_ms: Some(60_000), retries: 2, every_node: false })
    );
    assert_eq!(service(&loaded, "fetch").job, Some(JobSpec { every_node: true, ..JobSpec::default() }));
    assert_eq!((report.replicas, report.restart, &report.health), (0, RestartPolicy::No, &HealthSpec::Disabled));
    assert_eq!((report.failover.on_lost, report.placement.constraints.len()), (Some(OnLost::Fence), 1));
    let conditions = Vec::from_iter(report.depends_on.values().map(|dependency| dependency.condition));
    assert_eq!(conditions, [DependencyCondition::Started, DependencyCondition::Completed]);
    assert_eq!(report.container.command.as_ref().unwrap(), &["report", "yes"]);
    assert_eq!(report.container.environment["COLOR"], "red");
    assert_eq!((loaded.builds.len(), loaded.blobs.len(), loaded.relative_paths.len()), (1, 1, 1));
    assert_eq!(notices(&loaded), "");
}

#[test]
fn the_servers_paths_lead_to_a_jobs_lines() {
    let spans = loaded(REPORT).spans;
    for (path, line) in
        [("", 5), (".image", 5), (".volumes[0]", 10), (".triggers.schedule[1]", 16), (".deploy.placement", 21)]
    {
        assert_eq!(spans.locate(&format!("services.report{path}")).unwrap().line, line, "{path}");
    }
}

#[test]
fn jobs_are_merged_included_and_printed_like_services() {
    let world = world().file("parts/jobs.yaml", "jobs: {tidy: {build: ., triggers: {manual: true}}}");
    let over = "include: [parts/jobs.yaml]\njobs: {report: {command: [other], volumes: ['./new:/out'], triggers: {schedule: [0 3 * * *]}}}";
    let merged = load(&texts(&[REPORT, over]), &world).unwrap();
    let report = service(&merged, "report");
    assert_eq!(report.container.command.as_ref().unwrap(), &["other"]);
    assert_eq!((report.container.mounts.len(), report.job.as_ref().unwrap().schedules.len()), (1, 2));
    assert!(service(&merged, "tidy").job.is_some());
    let printed = config(&texts(&[REPORT, over]), &world, true).unwrap().document.to_yaml();
    assert!(printed.contains("COLOR: red") && printed.contains("/home/me/shop/parts"), "{printed}");
    let again = load(&texts(&[&printed]), &world).unwrap();
    assert_eq!((again.spec, again.builds), (merged.spec, merged.builds));
}

#[test]
fn a_profile_may_leave_only_jobs_or_only_services() {
    let manifest = "services: {web: {image: a, profiles: [web]}}\njobs: {seed: {image: a, profiles: [seed], triggers: {manual: true}}}";
    for name in ["web", "seed"] {
        let spec = world().env("COMPOSE_PROFILES", name).load(manifest).unwrap().spec;
        assert_eq!(Vec::from_iter(spec.services.keys().map(|name| name.as_str())), [name]);
    }
    assert!(world().load(manifest).is_err());
}

#[test]
fn check_marks_what_docker_compose_does_not_take() {
    for (entry, key) in [
        ("'@daily'", "schedule"),
        ("0 0 3 * * *", "schedule"),
        ("{cron: 0 3 * * mon}", "schedule[0].cron"),
        ("{cron: 0 3 * * *, concurrency: allow}", "schedule[0].concurrency"),
    ] {
        let report =
            check(&texts(&[&format!("jobs: {{j: {{image: a, triggers: {{schedule: [{entry}]}}}}}}")]), &world());
        let marked = report.keys.iter().filter(|key| key.verdict != Support::Honoured);
        assert_eq!(
            Vec::from_iter(marked.map(|key| (key.path.clone(), key.verdict))),
            [(format!("jobs.j.triggers.{key}"), Support::Translated)]
        );
    }
}

#[test]
fn swarms_job_modes_run_to_completion() {
    for (policy, restart) in [
        ("null", RestartPolicy::OnFailure { max: 0 }),
        ("{condition: any}", RestartPolicy::OnFailure { max: 0 }),
        ("{max_attempts: 2}", RestartPolicy::OnFailure { max: 2 }),
        ("{condition: none}", RestartPolicy::No),
    ] {
        let spec =
            web(&format!("restart: always\ndeploy: {{mode: replicated-job, replicas: 3, restart_policy: {policy}}}"));
        assert_eq!((spec.restart, spec.replicas, spec.job), (restart, 3, None), "{policy}");
    }
    assert_eq!(web("deploy: {mode: global-job}").mode, ServiceMode::Global);
}
