//! Follows the jumps of the leader's wall clock, and corrects the dates that a clock which was ahead has left in State.

use proto_model::compat::versions::CLOCK_JUMPS;
use proto_model::event::EventKind;
use proto_model::id::NodeId;
use proto_model::revision::Wall;
use proto_model::wall_clock::{JUMP_MIN_MS, describe_difference, describe_jump, difference_ms};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::done;
use crate::model::clocks::ClockJump;
use crate::model::event::EventSubject;
use crate::outcome::Outcome;
use crate::state::State;
use crate::words::span;

const DAY_MS: u64 = 86_400_000;
/// A shorter gap is ordinary: a new leader cannot tell for how long the cluster was idle.
const GAP_TOLD_FROM_MS: i64 = 30 * DAY_MS as i64;

/// Before each command, when State has taken over its times.
pub(super) fn follow(state: &mut State, jump_ms: Option<i64>) {
    if state.version < CLOCK_JUMPS {
        return;
    }
    state.clocks.proven = state.present_jump(state.clock);
    let Some(by_ms) = jump_ms else { return end_doubt_if_due(state) };
    let before = state.clocks.doubt.map_or(0, |doubt| doubt.by_ms);
    let sum = before.saturating_add(by_ms);
    state.clocks.doubt = (sum.unsigned_abs() >= JUMP_MIN_MS).then_some(ClockJump { by_ms: sum, at: state.clock });
    move_tokens(state, by_ms);
    limit_previews(state, by_ms < 0, by_ms.max(0).unsigned_abs());
    // Any other jump back may be the wrong one, so it has to last first.
    if by_ms < 0 && sum > -(JUMP_MIN_MS as i64) && sum <= before / 2 {
        correct_future_dates(state);
    }
    if by_ms < 0 {
        prove(state, by_ms);
        keep_remaining_times(state, by_ms.unsigned_abs());
    } else if sum >= GAP_TOLD_FROM_MS && by_ms >= GAP_TOLD_FROM_MS {
        let message = format!(
            "the leader's clock is {} past the cluster's last change; either the cluster was off or idle, or the clock \
             is wrong",
            span(by_ms.unsigned_abs())
        );
        state.record(EventSubject::cluster("clock"), EventKind::ClockGap, message);
    }
}

fn end_doubt_if_due(state: &mut State) {
    if !state.has_doubt_lasted(state.clock) {
        return;
    }
    let doubt = state.clocks.doubt.take();
    if state.clocks.proven.take().is_some() {
        let message = "the leader's clock has run steadily since its jump, and is trusted again".to_owned();
        state.record(EventSubject::cluster("clock"), EventKind::ClockTrusted, message);
    }
    limit_previews(state, doubt.is_some_and(|doubt| doubt.by_ms < 0), 0);
    correct_future_dates(state);
}

fn prove(state: &mut State, by_ms: i64) {
    state.clocks.proven = Some(ClockJump { by_ms, at: state.clock });
    let message = format!("the leader's clock has jumped {}", describe_jump(by_ms));
    state.record(EventSubject::cluster("clock"), EventKind::ClockJumped, message);
}

pub(super) fn note(state: &mut State, jumped_ms: Option<i64>, differences: &BTreeMap<NodeId, i64>) -> Outcome {
    if let Some(by_ms) = jumped_ms {
        prove(state, by_ms);
    }
    let mut differences = differences.clone();
    differences.retain(|node, _| state.node(*node).is_some());
    let before = std::mem::replace(&mut state.clocks.differences, differences.clone());
    for (node, ms) in differences.iter().filter(|(node, _)| !before.contains_key(node)) {
        let message = format!("its clock is {} the leader's", describe_difference(*ms));
        state.record(EventSubject::cluster(state.node_name(*node)), EventKind::ClockDiffers, message);
    }
    for node in before.keys().filter(|node| !differences.contains_key(node)) {
        if state.is_node_up(*node) {
            let message = "its clock agrees with the leader's again".to_owned();
            state.record(EventSubject::cluster(state.node_name(*node)), EventKind::ClockAgrees, message);
        }
    }
    done(state, true)
}

/// A silence and the pause before a certificate order last as long as they would have without the jump back. If the
/// clock returns, they end early, which does no harm.
fn keep_remaining_times(state: &mut State, back_ms: u64) {
    let before = Wall(state.wall.0.saturating_add(back_ms));
    for (subject, until) in state.alerts.silences.clone().into_iter().filter(|(_, until)| *until > before) {
        state.alerts.silences.insert(subject, Wall(until.0 - back_ms));
    }
    for (name, mut certificate) in state.gateway.certificates.clone() {
        if let Some(failure) = &mut certificate.failure {
            failure.retry_at.0 = failure.retry_at.0.saturating_sub(back_ms);
            Arc::make_mut(&mut state.gateway).certificates.insert(name, certificate);
        }
    }
}

fn is_future(date: Wall, now: Wall) -> bool {
    difference_ms(date, now).is_some_and(|ms| ms > 0)
}

/// A token that a jump back leaves in the future keeps its remaining time. It gets its dates back if the clock returns
/// to them before it has expired, since nothing tells which of the two times is the right one.
fn move_tokens(state: &mut State, by_ms: i64) {
    let (now, mut earlier) = (state.wall, std::mem::take(&mut state.clocks.token_dates));
    let before = Wall(now.0.saturating_add_signed(by_ms.saturating_neg()));
    for (id, mut token) in state.tokens.clone() {
        let kept = earlier.remove(&id).filter(|(made, _)| is_future(*made, before) && before < token.expires);
        let moved = |date: Wall| Wall(date.0.saturating_add_signed(by_ms));
        let (dates, kept) = match kept {
            _ if by_ms < 0 && is_future(token.made, now) => {
                ((moved(token.made), moved(token.expires)), Some((token.made, token.expires)))
            }
            Some((made, expires)) if !is_future(made, now) && now < expires => ((made, expires), None),
            _ => ((token.made, token.expires), kept),
        };
        state.clocks.token_dates.extend(kept.map(|kept| (id, kept)));
        if dates != (token.made, token.expires) {
            let dated = Arc::make_mut(&mut token);
            (dated.made, dated.expires) = dates;
            state.tokens.insert(id, token);
        }
    }
}

/// After a jump back, no preview has more than its whole lifetime left. Of what is cut off, a later jump gives
/// back at most its own size, so that a clock that is corrected deletes nothing, and a restart renews nothing.
fn limit_previews(state: &mut State, went_back: bool, forward_ms: u64) {
    let (now, earlier) = (state.wall, std::mem::take(&mut state.clocks.preview_expiries));
    for (project, mut preview) in state.previews.clone() {
        let Some(policy) = state.policy_of_preview(&project) else { continue };
        let Some(kept) = earlier.get(&project).copied().or(went_back.then_some(preview.expires_at)) else { continue };
        let (limit, expiry) =
            (Wall(now.0.saturating_add(policy.settings.expire_after_ms)), kept.max(preview.expires_at));
        let limit = limit.min(Wall(preview.expires_at.0.saturating_add(forward_ms)));
        if is_future(expiry, limit) {
            state.clocks.preview_expiries.insert(project.clone(), expiry);
        }
        Arc::make_mut(&mut preview).expires_at = expiry.min(limit);
        state.previews.insert(project, preview);
    }
}

/// Exports and schedules that are dated in the future begin now.
fn correct_future_dates(state: &mut State) {
    let now = state.wall;
    for (name, mut export) in state.exports.clone() {
        if is_future(export.settings.since.max(export.settings.widened), now) {
            let settings = &mut Arc::make_mut(&mut export).settings;
            (settings.since, settings.widened) = (settings.since.min(now), settings.widened.min(now));
            state.exports.insert(name, export);
        }
    }
    // A run that came up to a day early stands in for the one that was meant.
    let limit = Wall(now.0.saturating_add(DAY_MS));
    for (key, mut job) in state.jobs.clone() {
        if is_future(job.armed_at, now) || job.fired.iter().any(|(_, last)| *last > limit) {
            let record = Arc::make_mut(&mut job);
            (record.armed_at, record.next) = (record.armed_at.min(now), None);
            record.fired.retain(|(first, _)| *first <= limit);
            record.fired.iter_mut().for_each(|(_, last)| *last = limit.min(*last));
            state.jobs.insert(key, job);
        }
    }
}
