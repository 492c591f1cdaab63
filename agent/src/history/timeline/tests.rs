//! The timeline on a real disk, with made-up times.

use proto::traffic::counts_from;
use std::io::Write;

use super::*;

const HOUR: u64 = 60 * MINUTE_MS;
const DAY: u64 = 24 * HOUR;
const START: u64 = 20_000 * DAY;

fn timeline() -> (tempfile::TempDir, Timeline) {
    let dir = tempfile::tempdir().unwrap();
    let timeline = Timeline::new(dir.path().to_owned());
    (dir, timeline)
}

fn count(timeline: &Timeline, project: &str, at: u64, path: &str, status: u16) {
    let mut traffic = RouteTraffic::default();
    traffic.paths.entry(path.to_owned()).or_default().count(status, 24_000);
    timeline.count_requests(&format!("{project}/web").parse().unwrap(), "http-1", START + at, &traffic);
}

fn request(project: &str, period: Range<u64>) -> v1::GetUsageRequest {
    let (project, since_unix_ms, until_unix_ms) = (project.to_owned(), START + period.start, START + period.end);
    let projects_created_unix_ms = [(project.clone(), 0)].into();
    let all = v1::GetUsageRequest { paths: true, chart: true, projects_created_unix_ms, ..Default::default() };
    v1::GetUsageRequest { project, since_unix_ms, until_unix_ms, ..all }
}

fn ask(timeline: &Timeline, project: &str, period: Range<u64>) -> v1::GetUsageResponse {
    timeline.answer(&request(project, period), START + 14 * DAY)
}

fn paths(answer: &v1::GetUsageResponse) -> Vec<(&str, u64)> {
    let rows = &answer.paths.as_ref().unwrap().rows;
    rows.iter().map(|row| (row.path.as_str(), row.counts.as_ref().unwrap().requests)).collect()
}

fn tidy(timeline: &Timeline, at: u64, max_bytes: u64) {
    timeline.files.lock().tidy(START + at, max_bytes).unwrap();
}

#[test]
fn five_bad_minutes_are_found_for_two_weeks() {
    let (dir, timeline) = timeline();
    for minute in 0..400 {
        let (path, status) = if (70..75).contains(&minute) { ("/pay", 500) } else { ("/", 200) };
        count(&timeline, "shop", minute * MINUTE_MS, path, status);
        count(&timeline, "blog", minute * MINUTE_MS, "/foreign", 500);
        timeline.save(START + minute * MINUTE_MS).unwrap();
    }
    assert_eq!(paths(&ask(&timeline, "shop", 0..DAY)), [("/", 395), ("/pay", 5)], "the unsaved minute counts once");
    let one_minute = || ask(&timeline, "shop", 71 * MINUTE_MS..72 * MINUTE_MS);
    tidy(&timeline, 2 * DAY, DISK_MAX_BYTES);
    assert_eq!(paths(&one_minute()), [("/pay", 1)]);

    tidy(&timeline, 14 * DAY, DISK_MAX_BYTES);
    assert_eq!(paths(&one_minute()), [("/", 55), ("/pay", 5)]);
    assert_eq!(one_minute().paths.map(|of| of.since_unix_ms..of.until_unix_ms), Some(START + HOUR..START + 2 * HOUR));
    let points = ask(&timeline, "shop", 0..14 * DAY).chart.unwrap().points;
    let spike = counts_from(points[14].counts.clone());
    assert_eq!((points.len(), spike.requests, spike.errors(), spike.percentile_us(95)), (80, 5, 5, Some(23_552)));

    tidy(&timeline, 15 * DAY, DISK_MAX_BYTES);
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_new_project_sees_nothing_of_an_earlier_one_with_its_name() {
    let (_dir, timeline) = timeline();
    count(&timeline, "shop", HOUR - 20_000, "/old", 200);
    count(&timeline, "shop", HOUR + 30_000, "/new", 200);
    let check = || {
        for created in [HOUR - 10_000, HOUR + 20_000] {
            let projects_created_unix_ms = [("shop".to_owned(), START + created)].into();
            let request = v1::GetUsageRequest { projects_created_unix_ms, ..request("shop", 0..DAY) };
            let answer = timeline.answer(&request, START + DAY);
            assert_eq!(paths(&answer), [("/new", 1)]);
            assert_eq!(answer.chart.unwrap().points.len(), 1);
        }
        let deleted = v1::GetUsageRequest { projects_created_unix_ms: [].into(), ..request("shop", 0..DAY) };
        let answer = timeline.answer(&deleted, START + DAY);
        assert_eq!((paths(&answer).len(), answer.chart.unwrap().points.len()), (0, 0));
    };
    check();
    timeline.save(u64::MAX).unwrap();
    check();
    tidy(&timeline, 5 * DAY, DISK_MAX_BYTES);
    check();
}

#[test]
fn the_largest_project_gives_way_and_is_told() {
    let (_dir, timeline) = timeline();
    count(&timeline, "shop", 0, "/", 200);
    for hour in 0..24 {
        (0..200).for_each(|n| count(&timeline, "noisy", hour * HOUR, &format!("/{hour}/{n}"), 404));
        timeline.save(u64::MAX).unwrap();
    }
    tidy(&timeline, DAY, 40_960);
    assert!(timeline.files.lock().size_of("noisy").unwrap() <= 32_768);
    let (shop, newest) = (ask(&timeline, "shop", 0..DAY), ask(&timeline, "noisy", 23 * HOUR..DAY));
    assert_eq!((paths(&shop), shop.problems.len()), (vec![("/", 1)], 0));
    assert_eq!((paths(&newest).len(), newest.problems.len()), (PATHS_IN_MINUTE.route + 1, 0));
    assert_eq!(paths(&newest)[0], ("(other)", 170));
    assert!(ask(&timeline, "noisy", 0..DAY).problems[0].contains("size limit"));
}

#[test]
fn half_a_record_hides_neither_earlier_nor_later_ones() {
    for tail in [&[0; 20][..], &[9, 0, 0], &[255; 30]] {
        let (dir, before) = timeline();
        count(&before, "shop", 0, "/", 200);
        before.save(u64::MAX).unwrap();
        let file = dir.path().join(format!("shop/{START}.paths.minutes"));
        std::fs::File::options().append(true).open(file).unwrap().write_all(tail).unwrap();
        let restarted = Timeline::new(dir.path().to_owned());
        assert!(ask(&restarted, "shop", 0..DAY).problems[0].contains("damaged"));
        count(&restarted, "shop", 1, "/", 200);
        restarted.save(u64::MAX).unwrap();
        assert_eq!(paths(&ask(&restarted, "shop", 0..DAY)), [("/", 2)]);
    }
}

#[tokio::test]
async fn usage_is_added_over_tasks_and_saved_when_the_agent_stops() {
    let (dir, timeline) = timeline();
    let sample = |task, at, cpu_us| v1::UsageSeries {
        service: Some(v1::ServiceKey { project: "shop".into(), service: "web".into() }),
        task,
        samples: vec![v1::UsageSample { at_unix_ms: START + at, cpu_us, memory_bytes: 7, ..Default::default() }],
        ..Default::default()
    };
    // The second task has restarted.
    timeline.count_usage(&[sample(1, 0, 100), sample(2, 0, 900)], &[sample(1, 10_000, 400), sample(2, 10_000, 200)]);
    let stop = CancellationToken::new();
    stop.cancel();
    Arc::new(timeline).save_each_minute(stop).await;
    let points = ask(&Timeline::new(dir.path().to_owned()), "shop", 0..DAY).chart.unwrap().points;
    assert_eq!((points[0].cpu_us_per_second, points[0].memory_bytes), (Some(50), Some(14)));
}
