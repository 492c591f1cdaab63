//! Jobs and their runs in lists, names and logs, against a scripted server.

use proto::log_lines::Line;
use proto::v1;

use super::fake::*;

fn run(number: u64, state: &str, exit_code: Option<i32>) -> v1::JobRun {
    let at = NOW - 300_000 + number * 60_000;
    v1::JobRun {
        name: format!("report-run-{number}"),
        state: state.into(),
        exit_code,
        created_at_unix_ms: at,
        started_at_unix_ms: exit_code.map(|_| at),
        finished_at_unix_ms: (state != "waiting").then_some(at),
        ..Default::default()
    }
}

fn world() -> World {
    let runs = vec![run(1, "succeeded", Some(0)), run(2, "failed", Some(3)), run(3, "waiting", None)];
    let cron = Some(v1::Cron { expression: "@hourly".into(), timezone: String::new() });
    let spec = v1::JobSpec { schedules: vec![v1::JobSchedule { cron, ..Default::default() }], ..Default::default() };
    let job = Some(v1::Job { spec: Some(spec), next_unix_ms: Some(NOW + 60_000), runs });
    let report = v1::Service { job, ..service("shop/report", "running", 0, 0) };
    let world = World::new(shop(vec![report, service("shop/web", "running", 1, 1)], vec![]));
    let logs = [1, 2].map(|task| {
        let mut lines = v1::LogLines::default();
        lines.push(Line { at_unix_ns: 1, stderr: false, bytes: format!("output {task}\n").as_bytes() });
        v1::PreviousLog {
            service: key(&format!("shop/report-run-{task}")),
            slot: 1,
            task,
            lines: Some(lines),
            ..Default::default()
        }
    });
    world.copies.script().kept_logs =
        v1::GetPreviousLogsResponse { logs: logs.into(), problems: vec!["node beta is down".into()], cut: false };
    world
}

async fn printed(line: &str) -> String {
    let mut world = world();
    assert_eq!(world.ctl(line).await, 0, "{line}: {}", world.err.text());
    world.out.text()
}

#[tokio::test]
async fn jobs_are_listed_apart_from_services() {
    let table = "NAME         SCHEDULE  LAST RUN  ENDED   ACTIVE  NEXT\n\
                 shop/report  @hourly   failed    3m ago  1       in 1m\n";
    assert_eq!(printed("get jobs").await, table);
    for line in ["get services", "get services -q", "get services -o json", "ps"] {
        assert!(!printed(line).await.contains("report"), "{line}");
    }
    let list: serde_json::Value = serde_json::from_str(&printed("get jobs -o json").await).unwrap();
    assert_eq!(list["items"][0]["runs"][1]["exit_code"], 3);
    assert_eq!(printed("get runs report -q").await.lines().count(), 3);
    assert_eq!(printed("get runs report-run-2 -q").await, "shop/report-run-2\n");
}

#[tokio::test]
async fn a_run_without_a_service_has_a_name() {
    for line in ["why report-run-1", "why run shop/report-run-1", "describe report-run-1", "describe job report"] {
        assert!(printed(line).await.contains("shop/report-run-1"), "{line}");
    }
    assert_eq!(printed("delete service report-run-3").await, "run shop/report-run-3 cancelled\n");
    for line in ["delete service report-run-1", "delete job web", "delete run report"] {
        assert_eq!(world().ctl(line).await, 1, "{line}");
    }
}

#[tokio::test]
async fn logs_are_of_the_newest_run_with_a_container() {
    assert_eq!(printed("logs report").await, "output 2\n");
    assert_eq!(printed("logs report-run-1").await, "output 1\n");
    assert_eq!(printed("logs report-run-3").await, "");
}

#[tokio::test]
async fn logs_of_a_job_skip_a_run_with_another_command() {
    let mut world = world();
    let mark = |world: &World, at: usize| {
        world.fake.snapshots.send_modify(|all| all.services[0].job.as_mut().unwrap().runs[at].other_command = true);
    };
    mark(&world, 1);
    assert_eq!((world.ctl("logs report").await, world.out.text().as_str()), (0, "output 1\n"));
    mark(&world, 0);
    assert_eq!(world.ctl("logs report").await, 0);
    assert!(world.out.text().ends_with("output 2\n"), "{}", world.out.text());
}

#[tokio::test]
async fn logs_of_a_container_that_is_being_removed_come_from_what_is_kept() {
    let mut world = world();
    let leaving = v1::Task { desired: "stop".into(), ..task(2, "shop/report-run-2.1", "stopping") };
    world.fake.snapshots.send_modify(|snapshot| snapshot.tasks.push(leaving));
    world.script(|s| s.logs = vec![v1::LogChunk { complete: true, ..Default::default() }]);
    assert_eq!((world.ctl("logs report").await, world.out.text().as_str()), (0, "output 2\n"));
}

#[tokio::test]
async fn an_old_server_is_not_sent_a_job() {
    let mut world = world();
    world
        .compose("name: shop\nservices: {web: {image: img}}\njobs: {report: {image: img, triggers: {manual: true}}}\n");
    assert_eq!(world.ctl("apply").await, 1);
    assert!(world.err.text().contains("too old for jobs"), "{}", world.err.text());
    assert!(world.script(|s| s.applies.is_empty()));
}

#[tokio::test]
async fn apply_says_a_schedule_in_words_and_sends_no_last_day_to_an_old_server() {
    let mut world = world();
    world.compose("name: shop\njobs: {bill: {image: img, triggers: {schedule: [0 6 L * *]}}}\n");
    assert_eq!(world.ctl("apply").await, 1);
    for part in ["schedule: job shop/bill runs at 06:00 on the last day of every month (UTC)", "too old for `L`"] {
        assert!(world.err.text().contains(part), "{}", world.err.text());
    }
    assert!(world.script(|s| s.applies.is_empty()));
}
