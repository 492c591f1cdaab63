//! Waits for a change to take effect and shows progress, until success, failure, timeout or Ctrl-C.
//!
//! Read-only: the cluster continues if the wait ends early. Called by `apply`, `scale`, `delete` and `dev`.

mod calls;
pub mod errors;
pub mod preview;
pub mod readiness;
#[cfg(test)]
mod readiness_tests;
pub mod report;
mod watch;

use std::time::Duration;

use proto::event::EventKind;
use proto::hint::CommandLine;
use proto::states::{NodeState, ServiceState, VolumeState};
use proto::{command, v1};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use self::readiness::{ReadinessCheck, Rollback, Trouble, Verdict, WaitGoal};
pub use self::watch::Watch;
use crate::client::{CallError, Client};
use crate::exit::{Exit, Failure, FailureKind};
use crate::notice::NoticeKind;
use crate::output::Terminal;
use crate::output::progress::{Line, Progress};
use crate::output::style::{DIM, paint};
use crate::session::Session;

/// How often progress is redrawn and timeouts are checked.
const TICK: Duration = Duration::from_millis(200);
/// An ordinary election is over sooner.
const OUTAGE_SHOWN_AFTER: Duration = Duration::from_secs(2);
/// After an outage, the servers know only what was true before it, until the nodes have connected again.
/// Servers up to 0.4.0 do not say which nodes those are.
const NODES_REPORT_WITHIN: Duration = Duration::from_secs(5);
/// Events searched for containers that had to be killed.
const EVENTS_READ: u32 = 100;

#[derive(Debug)]
pub enum WaitOutcome {
    Done(Box<v1::Snapshot>),
    Failed(Vec<Trouble>),
    RolledBack(Rollback),
    /// Somebody else changed the project meanwhile.
    Superseded(String),
    /// The wait timed out with these items unfinished.
    TimedOut(Vec<Line>),
    Interrupted,
}

pub async fn until(
    terminal: &mut Terminal,
    client: &Client,
    goal: WaitGoal,
    timeout: Duration,
) -> Result<WaitOutcome, Failure> {
    let (project, since_revision) = (goal.project.clone(), goal.revision);
    let mut readiness = ReadinessCheck::new(goal);
    let (mut ended, latest) = follow(terminal, client, &project, timeout, |snapshot, now_ms| {
        let outcome = match readiness.assess(snapshot, now_ms) {
            Verdict::Wait => None,
            Verdict::Done => Some(WaitOutcome::Done(Box::new(snapshot.clone()))),
            Verdict::Failed(troubles) => Some(WaitOutcome::Failed(troubles)),
            Verdict::RolledBack(rollback) => Some(WaitOutcome::RolledBack(rollback)),
            Verdict::Superseded(words) => Some(WaitOutcome::Superseded(words)),
        };
        (readiness.lines(snapshot, now_ms), outcome)
    })
    .await?;
    if let Some(snapshot) = &latest {
        say_network_problems(terminal, snapshot);
        Box::pin(calls::add(terminal, client, &project, snapshot, &mut ended)).await;
    }
    if let WaitOutcome::Done(snapshot) = &ended {
        say_canaries(terminal, snapshot, since_revision);
    }
    Ok(ended)
}

/// Shows the lines that `evaluate` makes of the latest snapshot, until it has an outcome. Also returns that snapshot.
///
/// The cluster goes on with the change while it elects a leader, so an outage ends the wait only with its timeout.
/// Nothing is evaluated meanwhile: a container that was ready before the outage may have failed since.
async fn follow(
    terminal: &mut Terminal,
    client: &Client,
    project: &str,
    timeout: Duration,
    mut evaluate: impl FnMut(&v1::Snapshot, u64) -> (Vec<Line>, Option<WaitOutcome>),
) -> Result<(WaitOutcome, Option<v1::Snapshot>), Failure> {
    let started = Instant::now();
    let mut watch = Watch::through_outages(client, project, EVENTS_READ);
    let (mut outage, mut trusted_from) = (None::<(Instant, CallError)>, started);
    let mut progress = Progress::default();
    let mut latest: Option<v1::Snapshot> = None;
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut interrupt = std::pin::pin!(tokio::signal::ctrl_c());
    let ended = loop {
        tokio::select! {
            next = watch.next() => match next {
                Ok(snapshot) => {
                    if let Some((since, _)) = outage.take() {
                        trusted_from = Instant::now() + since.elapsed().min(NODES_REPORT_WITHIN);
                    }
                    latest = Some(snapshot);
                }
                Err(problem) if problem.may_pass() => {
                    outage = Some((outage.map_or_else(Instant::now, |(since, _)| since), problem));
                }
                Err(problem) => {
                    progress.clear(terminal);
                    return Err(problem.into());
                }
            },
            _ = ticks.tick() => {}
            _ = sleep_until(started + timeout) => {
                if let Some((_, problem)) = outage.take_if(|(since, _)| since.elapsed() >= client.read_deadline) {
                    progress.clear(terminal);
                    return Err(outcome_unknown(problem));
                }
                let (lines, _) = latest.as_ref().map(|s| evaluate(s, elapsed_ms(started))).unwrap_or_default();
                break WaitOutcome::TimedOut(lines.into_iter().filter(|line| !line.settled).collect());
            }
            _ = &mut interrupt => break WaitOutcome::Interrupted,
        }
        let now_ms = elapsed_ms(started);
        if let Some((since, _)) = &outage {
            if since.elapsed() >= OUTAGE_SHOWN_AFTER {
                progress.show(terminal, &[reconnecting()], now_ms);
            }
            continue;
        }
        let Some(snapshot) = &latest else { continue };
        let (lines, outcome) = evaluate(snapshot, now_ms);
        progress.show(terminal, &lines, now_ms);
        // The servers have decided these themselves.
        let is_certain = |it: &WaitOutcome| matches!(it, WaitOutcome::RolledBack(_) | WaitOutcome::Superseded(_));
        if let Some(outcome) = outcome.filter(|it| is_certain(it) || Instant::now() >= trusted_from) {
            break outcome;
        }
    };
    progress.clear(terminal);
    Ok((ended, latest))
}

fn reconnecting() -> Line {
    Line {
        name: "servers".to_owned(),
        state: "reconnecting".to_owned(),
        count: String::new(),
        reason: "they have no leader, or cannot be reached".to_owned(),
        settled: false,
    }
}

/// The timeout has passed during a long outage.
fn outcome_unknown(problem: CallError) -> Failure {
    Failure::from(problem)
        .lines(["the cluster has accepted the change, and goes on with it once its servers work".to_owned()])
}

/// Says how the canary steps of this change were judged, and which of them wait for an operator.
fn say_canaries(terminal: &mut Terminal, snapshot: &v1::Snapshot, since_revision: u64) {
    for service in &snapshot.services {
        let Some((key, rollout)) = service.key.as_ref().zip(service.rollout.as_ref()) else { continue };
        let name = crate::name::full(key);
        let is_new = service.modified > since_revision && rollout.failed_release == 0;
        terminal.notices(
            NoticeKind::Canary,
            rollout.canary_results.iter().filter(|_| is_new).map(|line| format!("{name}: {line}")),
        );
        if rollout.awaits_promotion {
            let text = format!(
                "{name} is waiting for you to run `{}` or `{}`",
                command!("ctl rollout promote {}", name),
                command!("ctl rollout abort {}", name)
            );
            terminal.notice(NoticeKind::Canary, text);
        }
    }
}

/// Reports nodes whose containers cannot reach DNS, since that may be the cause of other failures.
fn say_network_problems(terminal: &mut Terminal, snapshot: &v1::Snapshot) {
    for node in &snapshot.nodes {
        let problem = node.conditions.as_ref().map_or("", |conditions| conditions.network_problem.as_str());
        if !problem.is_empty() {
            let host = node.info.as_ref().map_or("", |info| info.hostname.as_str());
            terminal.notice(NoticeKind::NetworkProblem, format!("{host}: {problem}"));
        }
    }
}

/// Waits for the services that are not stopped, for a ctl that has not started them itself.
pub async fn until_started_services_serve(
    session: &mut Session,
    client: &Client,
    project: &str,
    release: Option<u64>,
    timeout: Duration,
) -> Result<Exit, Failure> {
    let spec = client.deployment(project).await?.and_then(|answer| answer.release).unwrap_or_default();
    let snapshot = client.snapshot(project, 0).await?;
    let is_started = |one: &&v1::Service| !matches!(one.state(), Some(ServiceState::Stopped | ServiceState::Stopping));
    let services = snapshot.services.iter().filter(|one| one.job.is_none()).filter(is_started);
    let services = services.filter_map(|one| Some((one.key.clone()?.service, one.replicas)));
    let goal = WaitGoal {
        project: project.to_owned(),
        revision: snapshot.revision,
        release,
        services: services.filter(|(name, _)| spec.services.contains_key(name)).collect(),
        ..WaitGoal::default()
    };
    let ended = until(&mut session.terminal, client, goal, timeout).await?;
    conclude(session, ended, timeout, Awaited::Project(project))
}

/// Waits until nothing of a project, or of one of its services, is left.
pub async fn until_gone(
    terminal: &mut Terminal,
    client: &Client,
    project: &str,
    service: Option<&str>,
    timeout: Duration,
) -> Result<WaitOutcome, Failure> {
    let evaluate = |snapshot: &v1::Snapshot, _| {
        let lines = leftovers(snapshot, project, service);
        let project_remains = service.is_none() && snapshot.projects.iter().any(|p| p.name == project);
        let is_gone = lines.is_empty() && !project_remains;
        (lines, is_gone.then(|| WaitOutcome::Done(Box::new(snapshot.clone()))))
    };
    Ok(follow(terminal, client, project, timeout, evaluate).await?.0)
}

/// One progress line per service that is not fully removed yet.
fn leftovers(snapshot: &v1::Snapshot, project: &str, only: Option<&str>) -> Vec<Line> {
    let concerns = |key: &v1::ServiceKey| key.project == project && only.is_none_or(|service| service == key.service);
    let mut left: std::collections::BTreeMap<&str, usize> = std::collections::BTreeMap::new();
    for key in snapshot.services.iter().filter_map(|s| s.key.as_ref()).filter(|k| concerns(k)) {
        left.insert(&key.service, 0);
    }
    for key in snapshot.tasks.iter().filter_map(|t| t.service.as_ref()).filter(|k| concerns(k)) {
        *left.entry(&key.service).or_default() += 1;
    }
    let line = |name: &str, count: usize, waits_for: Option<&str>| Line {
        name: name.to_owned(),
        state: if waits_for.is_some() { "waiting" } else { "stopping" }.to_owned(),
        count: if count == 0 { String::new() } else { format!("{count} left") },
        reason: waits_for.map(lost_words).unwrap_or_default(),
        settled: false,
    };
    let of_service = |name: &str| {
        let mut its =
            snapshot.tasks.iter().filter(|t| t.service.as_ref().is_some_and(|k| concerns(k) && k.service == name));
        its.find_map(|task| lost_node(snapshot, &task.node))
    };
    let mut lines: Vec<Line> = left.into_iter().map(|(name, count)| line(name, count, of_service(name))).collect();
    let mut volumes =
        snapshot.volumes.iter().filter(|v| v.project == project && v.state() == Some(VolumeState::Removing));
    if only.is_none()
        && let Some(node) = volumes.find_map(|volume| lost_node(snapshot, &volume.node))
    {
        lines.push(line("volumes", 0, Some(node)));
    }
    lines
}

/// The name of a node, if it is lost.
fn lost_node<'a>(snapshot: &'a v1::Snapshot, id: &str) -> Option<&'a str> {
    let lost = snapshot
        .nodes
        .iter()
        .filter(|node| node.state() == Some(NodeState::Down))
        .filter_map(|node| node.info.as_ref());
    lost.into_iter().find(|info| info.id == id).map(|info| info.hostname.as_str())
}

/// The message for a wait that is blocked by a lost node, with the command that unblocks it.
fn lost_words(node: &str) -> String {
    format!("node {node} is lost; if it does not come back, run `{}`", command!("ctl node remove {}", node))
}

/// Says which containers had to be killed since a revision, and what to do about it.
pub fn say_killed(terminal: &mut Terminal, snapshot: &v1::Snapshot, since_revision: u64) {
    let mut by_cause: std::collections::BTreeMap<&str, Vec<&str>> = std::collections::BTreeMap::new();
    for event in snapshot.events.iter().filter(|e| e.kind() == EventKind::TaskKilled && e.revision > since_revision) {
        by_cause.entry(&event.message).or_default().push(&event.subject);
    }
    for (cause, mut names) in by_cause {
        names.sort_unstable();
        names.dedup();
        terminal.notice(NoticeKind::TaskKilled, format!("{} had to be killed: {cause}", names.join(", ")));
    }
}

fn elapsed_ms(started: Instant) -> u64 {
    u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// What a command has waited for.
#[derive(Debug, Clone, Copy)]
pub enum Awaited<'a> {
    Project(&'a str),
    /// With its full name.
    Service(&'a str),
    Deletion(&'a str),
    /// Words that `ctl why` would not take.
    Other(&'a str),
}

/// Converts the outcome of a wait to an exit code or a failure.
pub fn conclude(
    session: &mut Session,
    ended: WaitOutcome,
    timeout: Duration,
    what: Awaited<'_>,
) -> Result<Exit, Failure> {
    let ctl = session.ctl();
    match ended {
        WaitOutcome::Done(_) => Ok(Exit::Done),
        WaitOutcome::Interrupted => {
            session.terminal.say("");
            session.terminal.say(&paint(
                DIM,
                &format!("stopped waiting; the operation continues in the background. See `{ctl} ps`"),
            ));
            Ok(Exit::Interrupted)
        }
        WaitOutcome::Superseded(words) => Err(Failure::refused(words).hint(format!("see `{ctl} get events`"))),
        WaitOutcome::TimedOut(lines) => {
            let seconds = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
            let (what, see) = match what {
                Awaited::Project(name) => (format!("project {name}"), command!("{} why project {}", ctl, name)),
                Awaited::Service(name) => (format!("service {name}"), command!("{} why service {}", ctl, name)),
                Awaited::Deletion(name) => (format!("deleting {name}"), command!("{} ps", ctl)),
                Awaited::Other(words) => (words.to_owned(), command!("{} ps", ctl)),
            };
            let message = format!("timed out: {what} is not done after {}", crate::time::age(seconds));
            let detail = lines.iter().map(|l| match l.reason.as_str() {
                "" => format!("{}: {} {}", l.name, l.state, l.count),
                reason => format!("{}: {} {}: {reason}", l.name, l.state, l.count),
            });
            Err(Failure::new(Exit::TimedOut, message).of_kind(FailureKind::WaitTimedOut).lines(detail).hint(format!(
                "the operation continues in the background; see `{see}`, or use --timeout to wait longer"
            )))
        }
        WaitOutcome::Failed(troubles) => Err(failed(&ctl, &troubles)),
        WaitOutcome::RolledBack(taken) => Err(rolled_back(&ctl, &taken)),
    }
}

fn rolled_back(ctl: &CommandLine, taken: &Rollback) -> Failure {
    let Rollback { release, to, trouble } = taken;
    let message = format!("release {release} failed and was rolled back to release {to}: {}", trouble.reason);
    let search = command!("{} logs {} --since 10m", ctl, trouble.subject);
    let elsewhere = trouble.log.is_empty().then(|| format!("any output of its containers is in `{search}`"));
    let why = command!("{} why {}", ctl, trouble.subject);
    let advice = match trouble.is_of_outage {
        true => format!("the release may not be at fault. Once that outage is over, apply again; see `{why}`"),
        false => "fix the error above, and apply again".to_owned(),
    };
    Failure::new(Exit::RolledBack, message)
        .lines(log_lines(trouble).into_iter().chain(elsewhere))
        .hint(advice)
        .hint(format!("to list the releases, run `{}`", command!("{} rollout history {}", ctl, trouble.subject)))
}

/// Limits on the problems printed, and on the log lines of each.
const TROUBLES_SHOWN: usize = 3;
const LOG_SHOWN: usize = 10;

fn failed(ctl: &CommandLine, troubles: &[Trouble]) -> Failure {
    let Some(first) = troubles.first() else { return Failure::refused("it failed") };
    let named =
        |t: &Trouble| if t.subject.is_empty() { t.reason.clone() } else { format!("{}: {}", t.subject, t.reason) };
    let mut failure = Failure::refused(named(first)).lines(log_lines(first));
    for trouble in troubles.iter().skip(1).take(TROUBLES_SHOWN - 1) {
        failure = failure.lines([named(trouble)]).lines(log_lines(trouble));
    }
    if troubles.len() > TROUBLES_SHOWN {
        failure = failure.lines([format!("and {} more", troubles.len() - TROUBLES_SHOWN)]);
    }
    let old: usize = troubles.iter().map(|t| t.old_ready).max().unwrap_or(0);
    if old > 0 {
        let words = if old == 1 {
            "container of the previous version is still serving"
        } else {
            "containers of the previous version are still serving"
        };
        failure = failure.lines([format!("{old} {words}")]);
    }
    if first.is_paused {
        let subject = &first.subject;
        // Only the server can tell whether the release is to blame, or the outage of another service.
        let why = command!("{} why {}", ctl, subject);
        return failure.hint(format!("`{why}` names the cause, and says whether to resume the update or to undo it"));
    }
    match first.subject.as_str() {
        "" => failure.hint(format!("see `{ctl} get nodes`")),
        subject => failure.hint(command!("{} why {}", ctl, subject)),
    }
}

fn log_lines(trouble: &Trouble) -> Vec<String> {
    let skip = trouble.log.len().saturating_sub(LOG_SHOWN);
    trouble.log.iter().skip(skip).map(|line| format!("  | {}", crate::output::table::one_line(line))).collect()
}
