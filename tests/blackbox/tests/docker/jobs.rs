//! A scheduled time starts one container, also while leaders die, and a run can be followed and read afterwards.

use rustix::process::Signal;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{eventually, leader, start_again, three_servers, until_whole};
use tests_blackbox::docker::{amount, figures};

use crate::data::setup::{mounting, until_says};

const EVERY_S: u64 = 4;

fn manifest(jobs: &[String]) -> String {
    project("p", &[mounting("db", &["data:/data"], "")]) + "jobs:\n" + &jobs.concat() + "volumes: {data: {}}\n"
}

fn job(name: &str, script: &str, triggers: &str, more: &str) -> String {
    service(
        name,
        script,
        &format!("    user: '0'\n    volumes: ['data:/data']\n    triggers: {triggers}\n    {more}\n"),
    )
}

fn by_hand(host: &Host) {
    host.apply(&manifest(&[
        job("check", "cat /data/row; exit 7", "{manual: true}", "depends_on: [db, fill]"),
        job("fill", "echo filled >/data/row", "{manual: true}", ""),
        job("hang", "echo begun; sleep 900", "{manual: true}", "x-wherry: {timeout: 1s}"),
    ]));
    assert_eq!(host.sh("ctl run p/check").expect(7).out, "filled");
    assert_eq!(host.sh("ctl run p/hang").expect(124).out, "begun");
    eventually("the containers are removed", || host.get("tasks").len() == 1);
    until_says(host, "ctl logs p/check", "filled");
    until_says(host, "ctl why p/check", "exit code 7");
    until_says(host, "ctl why p/fill-run-1", "succeeded");
    until_says(host, "ctl get jobs", "timed-out");
    until_says(host, "ctl get alerts", "p/check");
}

#[test]
fn each_time_starts_once_while_leaders_die() {
    let cluster = three_servers(Engines::Mixed);
    let (first, times) = (&cluster.hosts[0], amount("WHERRY_TIMES", 4));
    by_hand(first);

    let triggers = format!("{{schedule: [{{cron: '*/{EVERY_S} * * * * *', concurrency: allow}}]}}");
    first.apply(&manifest(&[job("tick", "hostname >>/data/runs", &triggers, "")]));
    let record = || first.get("jobs").into_iter().find(|job| job["name"] == "p/tick").expect("it exists");
    let (mut runs, mut kills) = (std::collections::BTreeMap::new(), 0);
    let mut look = || {
        runs.extend(
            record()["runs"].as_array().expect("a list").iter().map(|run| (run["name"].to_string(), run.clone())),
        );
        Vec::from_iter(runs.values().cloned())
    };
    while (look().len() as u64) < times {
        let at = leader(&cluster);
        // Around the scheduled time: before its entry in the log, between that and its task, and after.
        let wait_ms = EVERY_S * 1_000 - (proto::peer::now_ms() + 60 - kills * 37 % 200) % (EVERY_S * 1_000);
        std::thread::sleep(std::time::Duration::from_millis(wait_ms));
        cluster.hosts[at].end("orchestrator", Signal::KILL);
        kills += 1;
        start_again(&cluster, at);
        until_whole(&cluster);
    }
    assert!(first.ok("ctl stop p/tick").contains("p/tick is suspended: no new runs start"));
    eventually("all have ended", || look().iter().all(|run| !run["finished_at"].is_null()));

    let (started, missed): (Vec<_>, Vec<_>) = look().into_iter().partition(|run| run["state"] != "missed");
    assert!(started.iter().all(|run| run["state"] == "succeeded"), "{started:?}");
    let second = |run: &serde_json::Value| {
        first.ok(&format!("date +%s -d {}", run["scheduled_at"])).parse::<u64>().expect("a time")
    };
    let due = std::collections::BTreeSet::from_iter(started.iter().map(second));
    let written = first.ok("ctl exec p/db cat /data/runs");
    assert_eq!(
        (due.len(), written.lines().count()),
        (started.len(), started.len()),
        "one has started twice: {written}"
    );
    for (earlier, later) in due.iter().zip(due.iter().skip(1)).filter(|(earlier, later)| *later - *earlier != EVERY_S) {
        let told =
            missed.iter().find(|run| second(run) == *later).expect("a time was lost in silence")["reason"].to_string();
        assert!(told.starts_with(&format!("\"{} ", (later - earlier) / EVERY_S - 1)), "{told}");
    }
    figures::note(&format!(
        "jobs: {} runs, {} reports of missed times, {kills} leaders killed",
        due.len(),
        missed.len()
    ));
}
