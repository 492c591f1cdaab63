//! Makes up the leader's decisions about jobs and load, including those that it would not have made.

use orchestrator::engine::Command;
use orchestrator::engine::model::job::JobStep;
use orchestrator::engine::model::{CanaryStep, ErrorStep, FailedRequests, LoadStep, ScaleLimit};
use proto::revision::Wall;

use super::agents::answers;
use super::draw::Draw;
use super::projects::{concurrency, run};

pub(super) fn job(draw: &Draw<'_>) -> Command {
    let key = draw.service_that(|service| service.spec.job.is_some());
    let after = draw.state.job(&key).filter(|_| !draw.is_odd()).map_or(draw.wall, |record| record.cursor);
    let later = Wall(after.0 + draw.range(0, 600_000));
    let step = match draw.range(0, 5) {
        0 => return run(draw),
        1 => JobStep::Await { after, next: later },
        2 => JobStep::Rewind,
        3 => JobStep::Advance,
        _ => JobStep::Fire {
            after,
            due: later,
            missed: draw.one(&[0, 0, 1, 1_000]),
            start: draw.maybe(800, || concurrency(draw)),
        },
    };
    Command::StepJobs { steps: vec![(key, step)] }
}

pub(super) fn load(draw: &Draw<'_>) -> Command {
    let key = draw.service_that(|service| service.open_canary().is_some());
    if let Some(canary) = draw.state.service(&key).and_then(|service| service.open_canary()) {
        let step = match draw.range(0, 4) {
            0 | 1 => CanaryStep::Begin { baseline: answers(draw) },
            2 | 3 => CanaryStep::Pass { result: draw.text(), baseline: answers(draw) },
            _ => CanaryStep::Reject { cause: draw.text() },
        };
        return Command::StepLoad { steps: vec![(key, LoadStep::Canary { round: draw.revision(canary.round), step })] };
    }
    let key = draw.service_that(|service| service.spec.scale.is_some());
    let from = draw.state.service(&key).map_or(0, |service| service.replicas());
    let why = draw.text();
    let limits = [
        None,
        Some(ScaleLimit::Max),
        Some(ScaleLimit::Canary),
        Some(ScaleLimit::Capacity(why.clone())),
        Some(ScaleLimit::Metric(why)),
    ];
    let step = match draw.flip() {
        true => LoadStep::Scale { from, to: draw.count(5), cause: draw.text() },
        false => LoadStep::Limit(draw.one(&limits)),
    };
    Command::StepLoad { steps: vec![(key, step)] }
}

pub(super) fn errors(draw: &Draw<'_>) -> Command {
    let has_kinds = draw.state.version() >= proto::compat::versions::BROKEN_PATHS;
    let figures = FailedRequests {
        routes: vec![draw.word(&["web", "api"])],
        failed: draw.number(100),
        requests: draw.number(100),
        statuses: vec![draw.count(599)],
        paths: vec![draw.text()],
        is_of_paths: has_kinds && draw.flip(),
        has_retry_after: has_kinds && draw.flip(),
        counted_under: has_kinds.then(|| draw.number(5)),
    };
    let (key, ago_ms) = (draw.service_that(|service| !service.spec.routes.is_empty()), draw.number(60_000));
    let rollout = draw.state.service(&key).and_then(|service| service.rollout.as_ref());
    let begin = ErrorStep::Begin { ago_ms, figures: figures.clone() };
    let then = match (draw.range(0, 2), rollout) {
        (0, Some(rollout)) => ErrorStep::RollBack { since: draw.revision(rollout.since), figures },
        (1, _) => ErrorStep::Revise(figures),
        _ => ErrorStep::End { ago_ms },
    };
    let steps = draw.maybe(700, || begin).into_iter().chain([then]);
    Command::StepLoad { steps: steps.map(|step| (key.clone(), LoadStep::Errors(step))).collect() }
}
