//! The limits of jobs and their runs.

use orchestrator::engine::Command;
use orchestrator::engine::apply::{
    CAUSE_MAX_BYTES, CONTAINER_KEPT_MAX_MS, FIRED_RANGES_MAX, OVERLAPPING_MAX, RUNS_KEPT,
};
use orchestrator::engine::jobs;
use orchestrator::engine::jobs::runs::CONTAINER_KEPT_MS;
use orchestrator::engine::jobs::timetable::MISSED_COUNTED_MAX;
use orchestrator::engine::model::job::{JobRecord, JobStep};
use proto::limits::SERVICES_PER_PROJECT_MAX;
use proto::revision::Wall;
use proto::spec::{Concurrency, Cron, JobSchedule, JobSpec, RestartPolicy, ServiceSpec};
use proto::task_state::{Phase, TaskStatus};

use super::{Cluster, key, name, project, put, put_web, service};

fn every_minute() -> ServiceSpec {
    let cron = Cron { expression: "* * * * *".to_owned(), timezone: String::new() };
    let schedules = vec![JobSchedule { cron, concurrency: Concurrency::Allow, skips_missed: false }];
    ServiceSpec { job: Some(JobSpec { schedules, ..JobSpec::default() }), restart: RestartPolicy::No, ..service(0) }
}

fn run(number: usize) -> Command {
    Command::Run { service: key("web"), name: name(format!("run{number}")), options: Box::default() }
}

impl Cluster {
    fn with_job(nodes: usize) -> Cluster {
        let mut cluster = Cluster::with_nodes(nodes);
        cluster.accept(put_web(every_minute()));
        cluster
    }

    fn step_job(&mut self, step: JobStep) {
        self.accept(Command::StepJobs { steps: vec![(key("web"), step)] });
    }

    fn job(&self) -> &JobRecord {
        self.state.job(&key("web")).expect("the job exists")
    }

    fn fail_a_run(&mut self, message: &str) {
        self.accept(run(0));
        self.settle();
        let exited = TaskStatus {
            phase: Phase::Exited,
            exit_code: Some(1),
            message: message.to_owned(),
            ..TaskStatus::default()
        };
        self.report(|_| Some(exited.clone()));
    }
}

#[test]
fn runs_at_a_time_and_runs_that_have_ended() {
    let mut cluster = Cluster::with_job(0);
    let cancel = |n| Command::DeleteService { service: key(format!("run{n}")) };
    cluster.fill_twice(OVERLAPPING_MAX, "has not finished", &run, &cancel);
    cluster.step_job(JobStep::Advance);
    let newest = (2 * OVERLAPPING_MAX - RUNS_KEPT..2 * OVERLAPPING_MAX).map(|n| format!("run{n}"));
    assert_eq!(Vec::from_iter(cluster.job().runs.iter().map(|run| run.name.to_string())), Vec::from_iter(newest));
}

#[test]
fn times_that_have_fired_are_merged_and_none_is_forgotten() {
    let (mut cluster, mut fired) = (Cluster::with_job(0), Vec::new());
    for _ in 0..2 {
        for _ in 0..FIRED_RANGES_MAX + 3 {
            let after = cluster.job().cursor;
            let due = Wall(after.0 + 120_000);
            cluster.step_job(JobStep::Fire { after, due, missed: 1, start: Some(Concurrency::Forbid) });
            fired.push(due);
        }
        cluster.restart();
        assert_eq!(cluster.job().fired.len(), FIRED_RANGES_MAX);
        assert!(fired.iter().all(|time| cluster.job().fired_through(*time).is_some()));
    }
}

#[test]
fn missed_times_are_counted_up_to_a_limit() {
    let mut cluster = Cluster::with_job(0);
    cluster.pass(u64::from(MISSED_COUNTED_MAX + 50) * 60_000);
    let steps = jobs::steps(&cluster.state, cluster.now, cluster.wall());
    assert!(matches!(steps[..], [(_, JobStep::Fire { missed: MISSED_COUNTED_MAX, .. })]), "{steps:?}");
    cluster.accept(Command::StepJobs { steps });
    assert!(cluster.job().runs[0].cause.starts_with(&format!("{MISSED_COUNTED_MAX} or more scheduled times")));
}

#[test]
fn a_failed_run_keeps_a_short_cause_and_its_container_for_a_moment() {
    let mut cluster = Cluster::with_job(1);
    cluster.fail_a_run(&"\u{20ac}".repeat(CAUSE_MAX_BYTES));
    for (ms, is_removed) in [(0, false), (CONTAINER_KEPT_MS - 1, false), (1, true)] {
        cluster.pass(ms);
        cluster.step_job(JobStep::Advance);
        assert_eq!(cluster.state.service(&key("run0")).unwrap().removing, is_removed);
    }
    assert!((CAUSE_MAX_BYTES - 10..=CAUSE_MAX_BYTES).contains(&cluster.job().runs[0].cause.len()));
}

#[test]
fn the_container_of_a_run_goes_even_if_its_job_never_advances() {
    let mut cluster = Cluster::with_job(1);
    cluster.fail_a_run("");
    for (ms, is_kept) in [(CONTAINER_KEPT_MAX_MS - 1, true), (1, false)] {
        cluster.pass(ms);
        cluster.settle();
        assert_eq!(cluster.state.tasks().next().unwrap().is_wanted(), is_kept);
    }
}

#[test]
fn the_jobs_beyond_one_command_get_their_steps_with_the_next() {
    let (mut cluster, all) = (Cluster::new(), Vec::from_iter((0..jobs::STEPS_MAX + 7).map(|n| format!("job{n}"))));
    for (n, some) in all.chunks(SERVICES_PER_PROJECT_MAX).enumerate() {
        cluster.accept(put(project(&format!("p{n}"), some.iter().map(|name| (name, every_minute())))));
    }
    for count in [jobs::STEPS_MAX, 7, 0] {
        let steps = jobs::steps(&cluster.state, cluster.now, cluster.wall());
        assert_eq!(steps.len(), count);
        cluster.accept(Command::StepJobs { steps });
    }
}
