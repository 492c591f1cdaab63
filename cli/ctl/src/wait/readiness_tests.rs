//! The judgement over snapshots: when it is done, when it has failed and why, and what it has patience with.

use proto::v1;

use super::readiness::*;
use crate::command::tests::fake::{NOW, service, shop, task};

fn goal(services: &[(&str, u32)]) -> WaitGoal {
    let services = services.iter().map(|(name, n)| (name.to_string(), *n)).collect();
    WaitGoal { project: "shop".into(), revision: 2, release: Some(1), services, ..WaitGoal::default() }
}

fn with(mut task: v1::Task, change: impl FnOnce(&mut v1::Task, &mut v1::TaskStatus)) -> v1::Task {
    let mut status = task.status.take().expect("has one");
    change(&mut task, &mut status);
    task.status = Some(status);
    task
}

fn failed_to_pull(id: u64, name: &str) -> v1::Task {
    with(task(id, name, "failed"), |task, status| {
        status.phase = v1::Phase::Failed.into();
        status.message = "image `img:2` cannot be pulled: manifest unknown".into();
        task.reason = status.message.clone();
    })
}

fn crashing(id: u64, name: &str, times: u32) -> v1::Task {
    with(task(id, name, "backing-off"), |_, status| {
        status.phase = v1::Phase::Exited.into();
        status.exit_code = Some(1);
        status.failures_in_a_row = times;
        status.last_log = vec!["no database".into()];
    })
}

fn outdated(task: v1::Task) -> v1::Task {
    with(task, |task, _| task.outdated = true)
}

fn failed(verdict: Verdict) -> Vec<Trouble> {
    match verdict {
        Verdict::Failed(troubles) => troubles,
        other => panic!("{other:?} instead of a failure"),
    }
}

#[test]
fn all_running_is_done() {
    let snapshot = shop(
        vec![service("shop/web", "running", 2, 2), service("shop/migrate", "complete", 1, 0)],
        vec![task(1, "shop/web.1", "ready"), task(2, "shop/web.2", "ready")],
    );
    assert_eq!(ReadinessCheck::new(goal(&[("web", 2), ("migrate", 1)])).assess(&snapshot, 0), Verdict::Done);
}

#[test]
fn a_lost_task_is_waited_for_only_until_it_is_replaced() {
    let (mut assess, lost) = (ReadinessCheck::new(goal(&[("web", 1)])), task(1, "shop/web.1", "lost"));
    assert_eq!(assess.assess(&shop(vec![service("shop/web", "degraded", 1, 0)], vec![lost.clone()]), 0), Verdict::Wait);
    let replaced = shop(vec![service("shop/web", "running", 1, 1)], vec![lost, task(2, "shop/web.1", "ready")]);
    assert_eq!(assess.assess(&replaced, 0), Verdict::Done);
}

#[test]
fn a_ready_task_counts_only_once_its_node_has_caught_up_with_the_leader() {
    let mut snapshot = shop(vec![service("shop/web", "running", 1, 1)], vec![task(1, "shop/web.1", "ready")]);
    let mut assess = ReadinessCheck::new(goal(&[("web", 1)]));
    snapshot.lagging_nodes = vec![snapshot.tasks[0].node.clone()];
    assert_eq!(assess.assess(&snapshot, 0), Verdict::Wait);
    assert_eq!(assess.lines(&snapshot, 0)[0].reason, "waiting for node alpha to report");
    snapshot.lagging_nodes = vec!["a node without its tasks".into()];
    assert_eq!(assess.assess(&snapshot, 0), Verdict::Done);
}

#[test]
fn an_earlier_snapshot_says_nothing() {
    let mut snapshot = shop(vec![service("shop/web", "running", 1, 1)], vec![task(1, "shop/web.1", "ready")]);
    snapshot.revision = 1;
    assert_eq!(ReadinessCheck::new(goal(&[("web", 1)])).assess(&snapshot, 0), Verdict::Wait);
}

#[test]
fn a_missing_service_replica_or_generation_is_waited_for() {
    let mut assess = ReadinessCheck::new(goal(&[("web", 2)]));
    assert_eq!(assess.assess(&shop(vec![], vec![]), 0), Verdict::Wait);
    assert_eq!(assess.assess(&shop(vec![service("shop/web", "starting", 2, 1)], vec![]), 0), Verdict::Wait);
    let old = v1::Service { current: 1, ..service("shop/web", "running", 2, 2) };
    assert_eq!(assess.assess(&shop(vec![old], vec![]), 0), Verdict::Wait);
    let before_the_change = service("shop/web", "running", 1, 1);
    assert_eq!(assess.assess(&shop(vec![before_the_change], vec![]), 0), Verdict::Wait);
}

#[test]
fn without_a_check_a_task_must_run_for_a_moment() {
    let fresh = || with(task(1, "shop/web.1", "ready"), |_, status| status.started_at_unix_ms = Some(NOW - 10));
    let snapshot = shop(vec![service("shop/web", "running", 1, 1)], vec![fresh()]);
    let mut assess = ReadinessCheck::new(goal(&[("web", 1)]));
    assert_eq!(assess.assess(&snapshot, 0), Verdict::Wait);
    assert_eq!(assess.assess(&snapshot, SETTLE_MS - 1), Verdict::Wait);
    assert_eq!(assess.assess(&snapshot, SETTLE_MS), Verdict::Done);

    let again = with(fresh(), |_, status| status.incarnation = 2);
    let restarted = shop(vec![service("shop/web", "running", 1, 1)], vec![again]);
    assert_eq!(assess.assess(&restarted, SETTLE_MS + 1), Verdict::Wait, "a restart begins anew");

    let checked = with(fresh(), |_, status| status.health = v1::Health::Healthy.into());
    let healthy = shop(vec![service("shop/web", "running", 1, 1)], vec![checked]);
    assert_eq!(
        ReadinessCheck::new(goal(&[("web", 1)])).assess(&healthy, 0),
        Verdict::Done,
        "a check that succeeded is enough"
    );
}

#[test]
fn a_start_that_is_reported_late_proves_nothing() {
    let late = with(task(1, "shop/web.1", "ready"), |_, status| status.started_at_unix_ms = Some(NOW - 2_000));
    let snapshot = shop(vec![service("shop/web", "running", 1, 1)], vec![late]);
    let mut assess = ReadinessCheck::new(goal(&[("web", 1)]));
    assert_eq!(assess.assess(&snapshot, 3_000), Verdict::Wait);
    assert_eq!(assess.assess(&snapshot, 3_000 + SETTLE_MS), Verdict::Done);
    assert_eq!(
        ReadinessCheck::new(goal(&[("web", 1)])).assess(&snapshot, 10),
        Verdict::Done,
        "it ran before the change"
    );
}

#[test]
fn no_replicas_means_no_tasks() {
    let mut assess = ReadinessCheck::new(goal(&[("web", 0)]));
    let stopping = shop(vec![service("shop/web", "running", 0, 0)], vec![task(1, "shop/web.1", "stopping")]);
    assert_eq!(assess.assess(&stopping, 0), Verdict::Wait);
    assert_eq!(assess.assess(&shop(vec![service("shop/web", "running", 0, 0)], vec![]), 0), Verdict::Done);
}

#[test]
fn a_removed_service_must_be_gone() {
    let mut goal = goal(&[]);
    goal.removed.insert("old".into());
    let mut assess = ReadinessCheck::new(goal);
    assert_eq!(assess.assess(&shop(vec![service("shop/old", "deleting", 1, 0)], vec![]), 0), Verdict::Wait);
    assert_eq!(assess.assess(&shop(vec![], vec![task(1, "shop/old.1", "stopping")]), 0), Verdict::Wait);
    assert_eq!(assess.assess(&shop(vec![], vec![]), 0), Verdict::Done);
}

#[test]
fn a_failed_pull_fails_at_once_and_says_that_the_old_still_serves() {
    let tasks = vec![outdated(task(1, "shop/web.1", "ready")), failed_to_pull(2, "shop/web.1")];
    let snapshot = shop(vec![service("shop/web", "updating", 1, 1)], tasks);
    let troubles = failed(ReadinessCheck::new(goal(&[("web", 1)])).assess(&snapshot, 0));
    assert_eq!(troubles.len(), 1);
    assert_eq!(troubles[0].subject, "shop/web.1");
    assert_eq!(troubles[0].reason, "image `img:2` cannot be pulled: manifest unknown");
    assert_eq!(troubles[0].old_ready, 1);
}

#[test]
fn a_failure_of_the_old_generation_is_not_ours() {
    let tasks = vec![outdated(failed_to_pull(1, "shop/web.1")), task(2, "shop/web.1", "preparing")];
    let snapshot = shop(vec![service("shop/web", "updating", 1, 0)], tasks);
    let mut assess = ReadinessCheck::new(goal(&[("web", 1)]));
    assert_eq!(assess.assess(&snapshot, 0), Verdict::Wait);
    assert_eq!(assess.assess(&snapshot, 60_000), Verdict::Wait);
}

#[test]
fn a_single_service_that_crashes_three_times_has_failed() {
    let at = |times| shop(vec![service("shop/web", "starting", 1, 0)], vec![crashing(1, "shop/web.1", times)]);
    let mut assess = ReadinessCheck::new(goal(&[("web", 1)]));
    assert_eq!(assess.assess(&at(2), 0), Verdict::Wait);
    let troubles = failed(assess.assess(&at(3), 10));
    assert_eq!(troubles[0].reason, "crash-looping: exited with code 1, 3 times in a row");
    assert_eq!(troubles[0].log, ["no database"]);
}

#[test]
fn failures_before_the_first_start_are_no_crashes() {
    let starting = with(task(1, "shop/web.1", "starting"), |_, status| {
        (status.phase, status.failures_in_a_row, status.restarts) = (v1::Phase::Starting.into(), 8, Some(0));
    });
    let snapshot = shop(vec![service("shop/web", "starting", 1, 0)], vec![starting]);
    assert_eq!(ReadinessCheck::new(goal(&[("web", 1)])).assess(&snapshot, 0), Verdict::Wait);
}

#[test]
fn running_out_of_memory_is_named() {
    let oom = with(crashing(1, "shop/web.1", 4), |_, status| status.oom_killed = true);
    let snapshot = shop(vec![service("shop/web", "starting", 1, 0)], vec![oom]);
    let troubles = failed(ReadinessCheck::new(goal(&[("web", 1)])).assess(&snapshot, 0));
    assert_eq!(troubles[0].reason, "crash-looping: killed because it ran out of memory, 4 times in a row");
}

#[test]
fn a_crash_loop_is_forgiven_while_what_it_needs_still_starts() {
    let db = |state: &str, ready| vec![service("shop/db", state, 1, ready), service("shop/web", "starting", 1, 0)];
    let goal = goal(&[("db", 1), ("web", 1)]);
    let starting = shop(db("starting", 0), vec![task(1, "shop/db.1", "starting"), crashing(2, "shop/web.1", 5)]);
    let ready = shop(db("running", 1), vec![task(1, "shop/db.1", "ready"), crashing(2, "shop/web.1", 6)]);

    let mut assess = ReadinessCheck::new(goal.clone());
    assert_eq!(assess.assess(&starting, 0), Verdict::Wait);
    assert_eq!(assess.assess(&starting, PATIENCE_CRASH_MS - 5_000), Verdict::Wait);
    assert_eq!(assess.assess(&ready, PATIENCE_CRASH_MS - 4_900), Verdict::Wait, "it has not had its turn yet");
    assert_eq!(failed(assess.assess(&ready, PATIENCE_CRASH_MS - 4_900 + PATIENCE_MS)).len(), 1);

    let mut assess = ReadinessCheck::new(goal);
    assert_eq!(assess.assess(&starting, 0), Verdict::Wait);
    assert_eq!(failed(assess.assess(&starting, PATIENCE_CRASH_MS))[0].subject, "shop/web.1");
}

#[test]
fn a_loop_that_ended_well_is_forgotten() {
    let recovered = with(crashing(1, "shop/web.1", 5), |task, status| {
        task.state = "ready".into();
        status.phase = v1::Phase::Running.into();
    });
    let snapshot = shop(vec![service("shop/web", "running", 1, 1)], vec![recovered]);
    assert_eq!(ReadinessCheck::new(goal(&[("web", 1)])).assess(&snapshot, 0), Verdict::Done);
}

#[test]
fn a_passing_trouble_is_not_believed_and_a_lasting_one_is() {
    let blocked = |problem: &str| {
        let spec = v1::PortSpec { target: 80, published: 8080, ..Default::default() };
        let bound = if problem.is_empty() { 8080 } else { 0 };
        let port = v1::PublishedPort { port: Some(spec), problem: problem.into(), bound, ..Default::default() };
        let web = v1::Service { ports: vec![port], ..service("shop/web", "running", 1, 1) };
        shop(vec![web], vec![task(1, "shop/web.1", "ready")])
    };
    let mut assess = ReadinessCheck::new(goal(&[("web", 1)]));
    assert_eq!(assess.assess(&blocked("address in use"), 0), Verdict::Wait);
    assert_eq!(assess.assess(&shop(vec![service("shop/web", "starting", 1, 0)], vec![]), 1_000), Verdict::Wait);
    assert_eq!(assess.assess(&blocked("address in use"), 2_000), Verdict::Wait);
    assert_eq!(assess.assess(&blocked("address in use"), 2_000 + PATIENCE_MS - 1), Verdict::Wait);
    let troubles = failed(assess.assess(&blocked("address in use"), 2_000 + PATIENCE_MS));
    assert_eq!(troubles[0].reason, "port 8080 cannot be published: address in use");
    assert_eq!(assess.assess(&blocked(""), 9_000), Verdict::Done);
}

#[test]
fn what_fits_on_no_node_fails() {
    let reason = "no node has 8 processors free: 1 of 1 too small";
    let web = v1::Service { reason: reason.into(), unplaced: 1, ..service("shop/web", "failed", 1, 0) };
    let snapshot = shop(vec![web], vec![]);
    let mut assess = ReadinessCheck::new(goal(&[("web", 1)]));
    assert_eq!(assess.assess(&snapshot, 0), Verdict::Wait);
    let troubles = failed(assess.assess(&snapshot, PATIENCE_MS));
    assert_eq!((troubles[0].subject.as_str(), troubles[0].reason.as_str()), ("shop/web", reason));
}

#[test]
fn waiting_for_a_dependency_is_no_trouble() {
    let web = v1::Service { reason: "waits for db to be healthy".into(), ..service("shop/web", "waiting", 1, 0) };
    let snapshot = shop(vec![web], vec![]);
    let mut assess = ReadinessCheck::new(goal(&[("web", 1)]));
    assert_eq!(assess.assess(&snapshot, 0), Verdict::Wait);
    assert_eq!(assess.assess(&snapshot, 250_000), Verdict::Wait);
}

#[test]
fn a_job_that_ended_badly_fails() {
    let ended = with(crashing(1, "shop/job.1", 1), |task, _| {
        task.state = "failed".into();
        task.reason = "exited with code 1".into();
    });
    let snapshot = shop(vec![service("shop/job", "failed", 1, 0)], vec![ended]);
    let mut assess = ReadinessCheck::new(goal(&[("job", 1)]));
    assert_eq!(assess.assess(&snapshot, 0), Verdict::Wait);
    assert_eq!(failed(assess.assess(&snapshot, PATIENCE_MS)).len(), 1, "the task and its service are one trouble");
}

#[test]
fn without_a_usable_node_it_fails_in_the_end() {
    let mut snapshot = shop(vec![service("shop/web", "starting", 1, 0)], vec![]);
    snapshot.nodes[0].conditions =
        Some(v1::NodeConditions { engine_problem: "Docker does not answer".into(), ..Default::default() });
    let mut assess = ReadinessCheck::new(goal(&[("web", 1)]));
    assert_eq!(assess.assess(&snapshot, 0), Verdict::Wait);
    assert_eq!(assess.assess(&snapshot, PATIENCE_NODES_MS - 1), Verdict::Wait);
    let troubles = failed(assess.assess(&snapshot, PATIENCE_NODES_MS));
    assert_eq!(troubles[0].reason, "no node is ready: Docker does not answer");
}

#[test]
fn a_later_release_or_a_deletion_ends_the_waiting() {
    let mut snapshot = shop(vec![service("shop/web", "starting", 1, 0)], vec![]);
    snapshot.projects[0].release = 2;
    let mut assess = ReadinessCheck::new(goal(&[("web", 1)]));
    assert!(matches!(assess.assess(&snapshot, 0), Verdict::Superseded(words) if words.contains("release 2")));
    snapshot.projects[0].state = "deleting".into();
    assert!(matches!(assess.assess(&snapshot, 0), Verdict::Superseded(words) if words.contains("is being deleted")));
    snapshot.projects.clear();
    assert!(matches!(assess.assess(&snapshot, 0), Verdict::Superseded(words) if words.contains("was deleted")));
}

#[test]
fn lines_say_how_far_each_service_is() {
    let mut goal = goal(&[("db", 1), ("web", 2), ("new", 3)]);
    goal.removed.insert("old".into());
    let web = v1::Service { reason: "waits for db".into(), ..service("shop/web", "waiting", 2, 0) };
    let snapshot = shop(vec![service("shop/db", "running", 1, 1), web], vec![task(1, "shop/db.1", "ready")]);
    let assess = ReadinessCheck::new(goal);
    let lines: Vec<String> = assess
        .lines(&snapshot, 0)
        .into_iter()
        .map(|l| format!("{} {} {} {} {}", l.name, l.state, l.count, l.reason, l.settled))
        .collect();
    assert_eq!(
        lines,
        ["db running 1/1  true", "new pending 0/3  false", "web waiting 0/2 waits for db false", "old removed   true"]
    );
}

fn rolling(mut service: v1::Service, state: &str, change: impl FnOnce(&mut v1::Rollout)) -> v1::Service {
    let mut rollout = v1::Rollout { state: state.into(), release: 1, ..Default::default() };
    change(&mut rollout);
    service.rollout = Some(rollout);
    service
}

#[test]
fn the_progress_of_an_update_counts_the_replicas_that_are_done() {
    let count = |state: &str, slots: [&str; 3]| {
        let slots = slots.map(|state| v1::RolloutSlot { state: state.into(), ..Default::default() });
        let web = rolling(service("shop/web", state, 3, 3), "running", |rollout| rollout.slots = slots.into());
        ReadinessCheck::new(goal(&[("web", 3)])).lines(&shop(vec![web], Vec::new()), 0).remove(0).count
    };
    assert_eq!(count("updating", ["begun", "waits", "waits"]), "0/3");
    assert_eq!(count("updating", ["done", "done", "ready"]), "2/3");
    assert_eq!(count("rolling-back", ["done", "begun", "waits"]), "1/3");
}

#[test]
fn a_rollout_is_waited_for_and_its_troubles_are_the_servers_to_judge() {
    let mut assess = ReadinessCheck::new(goal(&[("web", 1)]));
    let updating = rolling(service("shop/web", "updating", 1, 1), "running", |_| {});
    let tasks = vec![outdated(task(1, "shop/web.1", "ready")), failed_to_pull(2, "shop/web.1")];
    let snapshot = shop(vec![updating], tasks);
    for now_ms in [0, PATIENCE_MS, 60_000] {
        assert_eq!(assess.assess(&snapshot, now_ms), Verdict::Wait, "after {now_ms} ms");
    }
    let done = rolling(service("shop/web", "running", 1, 1), "done", |_| {});
    assert_eq!(assess.assess(&shop(vec![done], vec![task(3, "shop/web.1", "ready")]), 61_000), Verdict::Done);
}

#[test]
fn a_release_that_is_rolled_back_is_told_once_the_earlier_one_runs() {
    let mut assess = ReadinessCheck::new(goal(&[("db", 1), ("web", 1)]));
    let back = |name: &str, state: &str| {
        rolling(service(name, "running", 1, 1), state, |r| {
            r.release = 2;
            r.failed_release = 1;
            r.cause = "web.1: exit code 1".into();
            r.log = vec!["no database".into()];
        })
    };
    let later = |db: &str| {
        let mut snapshot = shop(vec![back("shop/db", db), back("shop/web", "rolled-back")], vec![]);
        snapshot.projects[0].release = 2;
        snapshot
    };
    assert_eq!(assess.assess(&later("rolling-back"), 0), Verdict::Wait);
    let Verdict::RolledBack(taken) = assess.assess(&later("rolled-back"), 0) else { panic!("is rolled back") };
    assert_eq!((taken.release, taken.trouble.subject.as_str()), (1, "shop/web"));
    assert_eq!((taken.trouble.reason.as_str(), taken.trouble.log.len()), ("web.1: exit code 1", 1));
    let stuck = failed(assess.assess(&later("failed"), 0));
    assert!(stuck[0].reason.contains("so did the rollback"), "{stuck:?}");
}

#[test]
fn an_update_that_failed_during_an_outage_names_it() {
    let paused = rolling(service("shop/web", "paused", 1, 1), "paused", |r| r.cause = "web.1: exit code 1".into());
    let web = v1::Service { failed_during: "when its dependency `db` lost its host n1".into(), ..paused };
    let told = failed(ReadinessCheck::new(goal(&[("web", 1)])).assess(&shop(vec![web], vec![]), 0));
    assert!(told[0].reason.ends_with("exit code 1; it failed when its dependency `db` lost its host n1"), "{told:?}");
    assert!(told[0].is_of_outage);
}

#[test]
fn a_paused_rollout_is_not_waited_for() {
    let paused = rolling(service("shop/web", "paused", 1, 1), "paused", |r| r.cause = "web.1: exit code 1".into());
    let snapshot = shop(vec![paused], vec![task(1, "shop/web.1", "ready")]);
    let told = failed(ReadinessCheck::new(goal(&[("web", 1)])).assess(&snapshot, 0));
    assert_eq!(told[0].reason, "its rollout is paused: web.1: exit code 1");
    assert!(told[0].is_paused);
}

#[test]
fn what_runs_once_is_waited_for_to_its_end() {
    let mut assess = ReadinessCheck::new(WaitGoal { once: ["migrate".to_owned()].into(), ..goal(&[("migrate", 1)]) });
    let running_for = |ms: u64| {
        let task = with(task(1, "shop/migrate.1", "ready"), |_, status| status.started_at_unix_ms = Some(NOW - ms));
        shop(vec![service("shop/migrate", "running", 1, 1)], vec![task])
    };
    assert_eq!(assess.assess(&running_for(30_000), 0), Verdict::Wait);
    assert_eq!(assess.lines(&running_for(30_000), 0)[0].reason, "waiting for it to exit");
    let ended = with(task(1, "shop/migrate.1", "failed"), |task, status| {
        status.phase = v1::Phase::Exited.into();
        status.exit_code = Some(3);
        status.failures_in_a_row = 1;
        task.reason = "exit code 3".into();
    });
    let ended = shop(vec![service("shop/migrate", "failed", 1, 0)], vec![ended]);
    assert_eq!(assess.assess(&ended, 31_000), Verdict::Wait);
    assert_eq!(failed(assess.assess(&ended, 31_000 + PATIENCE_MS))[0].reason, "exit code 3");
    assert_eq!(assess.assess(&running_for(ONCE_MS), 0), Verdict::Done, "it is a server after all");
}

#[test]
fn a_port_that_no_node_has_bound_yet_is_waited_for() {
    let published = |bound| {
        let port = v1::PortSpec { published: 8080, mode: v1::PortMode::Ingress.into(), ..v1::PortSpec::default() };
        let ports = vec![v1::PublishedPort { port: Some(port), bound, ..v1::PublishedPort::default() }];
        shop(vec![v1::Service { ports, ..service("shop/web", "running", 1, 1) }], vec![task(1, "shop/web.1", "ready")])
    };
    let mut assess = ReadinessCheck::new(goal(&[("web", 1)]));
    assert_eq!(assess.assess(&published(0), 0), Verdict::Wait);
    assert_eq!(assess.assess(&published(8080), 0), Verdict::Done);
}

#[test]
fn a_crash_loop_that_moves_from_node_to_node_fails() {
    let with_web = |web: v1::Task| {
        let services = vec![service("shop/web", "starting", 1, 0), service("shop/db", "running", 1, 1)];
        shop(services, vec![web, task(100, "shop/db.1", "ready")])
    };
    let mut readiness = ReadinessCheck::new(goal(&[("web", 1), ("db", 1)]));
    let on_each_node_ms = PATIENCE_MS;
    for id in 0..PATIENCE_CRASH_MS / on_each_node_ms {
        let now_ms = id * on_each_node_ms;
        assert_eq!(readiness.assess(&with_web(crashing(id, "shop/web.1", CRASHES)), now_ms), Verdict::Wait);
        assert_eq!(readiness.assess(&with_web(crashing(id + 1, "shop/web.1", 1)), now_ms + 1), Verdict::Wait);
    }
    let troubles = failed(readiness.assess(&with_web(crashing(99, "shop/web.1", CRASHES)), PATIENCE_CRASH_MS));
    assert_eq!(troubles[0].reason, "crash-looping: exited with code 1, 3 times in a row");
}
