//! `restart`, and `deploy.restart_policy`, which takes precedence (Compose Specification, section 05 and Deploy).
//!
//! `across` sets the default for services with neither. Called by `service`.

use proto_model::spec::RestartPolicy;

use super::super::tree::{Mark, Value};
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

const HINT: &str = "write \"no\", always, unless-stopped, on-failure or on-failure:N";

/// The explicit restart policy and its position. `by_deploy`: the one from `deploy.restart_policy`, which wins.
pub fn restart(
    cx: &mut Context<'_>,
    service: &mut Fields<'_>,
    by_deploy: Option<(RestartPolicy, Mark)>,
    job_mode_at: Option<Mark>,
) -> Option<(RestartPolicy, Mark)> {
    let winner = if by_deploy.is_some() { "deploy.restart_policy" } else { "deploy.mode" };
    let by_deploy = by_deploy.or(job_mode_at.map(|at| (RestartPolicy::OnFailure { max: 0 }, at)));
    let written = service.take_filled("restart");
    let own = written.as_ref().map(|field| (short(cx, field).unwrap_or_default(), field.at));
    if let (Some(field), Some((by_deploy, _)), Some((own, _))) = (&written, &by_deploy, &own)
        && by_deploy != own
    {
        let text = format!("`{}` has no effect, because `{winner}` takes precedence", field.path);
        cx.notice(NoticeKind::NoEffect, field.at, text);
    }
    by_deploy.or(own)
}

fn short(cx: &mut Context<'_>, field: &Field<'_>) -> Option<RestartPolicy> {
    let Value::Scalar(scalar) = &field.node.value else {
        cx.mismatch(field, "a string");
        return None;
    };
    let (word, max) = scalar.text.split_once(':').map_or((scalar.text.as_str(), None), |(w, m)| (w, Some(m)));
    match (word, max) {
        ("no", None) => Some(RestartPolicy::No),
        ("always", None) => Some(RestartPolicy::Always),
        ("unless-stopped", None) => Some(RestartPolicy::UnlessStopped {}),
        ("on-failure", None) => Some(RestartPolicy::OnFailure { max: 0 }),
        ("on-failure", Some(max)) if max.parse::<u32>().is_ok() => {
            Some(RestartPolicy::OnFailure { max: max.parse().ok()? })
        }
        _ => {
            let message = format!("`{}`: expected a restart policy, found {}", field.path, field.node.describe());
            cx.problem(field.node.at, message, HINT);
            None
        }
    }
}

/// Lowers `deploy.restart_policy`. Its condition is `any` by default, which in Swarm's job modes means `on-failure`.
pub fn policy(cx: &mut Context<'_>, field: &Field<'_>, is_job: bool) -> Option<(RestartPolicy, Mark)> {
    let mut keys = cx.map(field)?;
    let condition = keys.take("condition");
    let attempts = keys.take("max_attempts");
    for (key, text) in [
        ("delay", "the first restart is immediate, and the delay for later restarts grows from 100 ms to 60 s"),
        ("window", "the failure count is reset after the container has been ready for some time"),
    ] {
        if let Some(field) = keys.take(key)
            && cx.duration_ms(&field).is_some()
        {
            cx.no_effect(NoticeKind::IgnoredSetting, &field, text);
        }
    }
    keys.finish(cx, &[]);
    let max = attempts.as_ref().and_then(|f| cx.whole(f, 0, u32::MAX.into())).and_then(|n| u32::try_from(n).ok());
    let condition = match &condition {
        None => "any",
        Some(condition) => cx.text(condition)?,
    };
    let policy = match condition {
        "none" | "no" => RestartPolicy::No,
        "on-failure" => return Some((RestartPolicy::OnFailure { max: max.unwrap_or(0) }, field.at)),
        "any" | "always" | "unless-stopped" if is_job => RestartPolicy::OnFailure { max: max.unwrap_or(0) },
        "any" | "always" => RestartPolicy::Always,
        "unless-stopped" => RestartPolicy::UnlessStopped {},
        _ => {
            let message = format!("`{}.condition`: expected none, on-failure or any", field.path);
            cx.problem(field.at, message, "use one of these values");
            return None;
        }
    };
    if let Some(attempts) = attempts.as_ref().filter(|_| policy.never_completes()) {
        let text = format!(
            "`{}` has no effect without `condition: on-failure`: restarts continue with backoff",
            attempts.path
        );
        cx.notice(NoticeKind::IgnoredSetting, attempts.at, text);
    }
    Some((policy, field.at))
}
