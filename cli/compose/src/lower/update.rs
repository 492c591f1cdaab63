//! `update_config`, `rollback_config` (Compose Deploy Specification) and `x-wherry.update`.
//!
//! Called by `deploy` and `service`.

use proto_model::limits::REPLICAS_MAX;
use proto_model::spec::{CanarySpec, DependencyCondition, FailureAction, ServiceSpec, UpdateOrder, UpdateSpec};

use super::super::tree::Mark;
use super::model::Service;
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

/// A service's rollout and rollback settings.
#[derive(Debug, Default)]
pub struct Updates {
    pub update: UpdateSpec,
    pub rollback: UpdateSpec,
    pub canary: Option<CanarySpec>,
    /// `x-wherry.update.overlap`.
    pub overlap: bool,
    /// Whether anything is set under `update_config`.
    pub is_configured: bool,
    /// Where `order: start-first` is written.
    pub start_first_at: Option<Mark>,
}

/// Parses `update_config` and `rollback_config`.
pub fn updates(cx: &mut Context<'_>, deploy: &mut Fields<'_>) -> Updates {
    let mut updates = Updates::default();
    if let Some(field) = deploy.take("update_config")
        && let Some(config) = config(cx, &field, true)
    {
        (updates.update, updates.is_configured) = (config.spec, config.has_keys);
        updates.start_first_at = config.order_at.filter(|_| updates.update.order == Some(UpdateOrder::StartFirst));
    }
    if let Some(field) = deploy.take("rollback_config")
        && let Some(config) = config(cx, &field, false)
    {
        updates.rollback = config.spec;
    }
    updates
}

struct UpdateKeys {
    spec: UpdateSpec,
    order_at: Option<Mark>,
    has_keys: bool,
}

/// `may_roll_back`: whether `failure_action: rollback` is valid, which it is not in `rollback_config`.
fn config(cx: &mut Context<'_>, field: &Field<'_>, may_roll_back: bool) -> Option<UpdateKeys> {
    let mut keys = cx.map(field)?;
    let mut spec = UpdateSpec::default();
    let fields =
        ["parallelism", "delay", "monitor", "max_failure_ratio", "failure_action", "order"].map(|key| keys.take(key));
    let has_keys = fields.iter().any(Option::is_some);
    let [parallelism, delay, monitor, ratio, action, order] = fields;
    if let Some(slots) = parallelism.and_then(|f| cx.whole(&f, 0, REPLICAS_MAX.into())) {
        spec.parallelism = u32::try_from(slots).unwrap_or(REPLICAS_MAX);
    }
    if let Some(ms) = delay.and_then(|f| cx.duration_ms(&f)) {
        spec.delay_ms = ms;
    }
    if let Some(ms) = monitor.and_then(|f| cx.duration_ms(&f)) {
        spec.monitor_ms = ms;
    }
    if let Some(ratio) = ratio {
        spec.max_failures_per_mille = per_mille(cx, &ratio).unwrap_or_default();
    }
    if let Some(action) = action {
        spec.on_failure = failure_action(cx, &action, may_roll_back).unwrap_or_default();
    }
    spec.order = order.as_ref().and_then(|f| self::order(cx, f));
    keys.finish(cx, &[]);
    Some(UpdateKeys { spec, order_at: order.map(|f| f.at), has_keys })
}

fn per_mille(cx: &mut Context<'_>, field: &Field<'_>) -> Option<u32> {
    cx.word(field, "a number from 0 to 1", |scalar| {
        let ratio: f64 =
            scalar.text.parse().map_err(|_| "write a fraction of the replicas, such as `0.25`".to_owned())?;
        if !(0.0..=1.0).contains(&ratio) {
            return Err("write a fraction of the replicas, such as `0.25`".to_owned());
        }
        Ok((ratio * 1000.0).round() as u32)
    })
}

fn failure_action(cx: &mut Context<'_>, field: &Field<'_>, may_roll_back: bool) -> Option<FailureAction> {
    let words = if may_roll_back { "`rollback`, `pause` or `continue`" } else { "`pause` or `continue`" };
    match cx.text(field)? {
        "pause" => Some(FailureAction::Pause),
        "continue" => Some(FailureAction::Continue),
        "rollback" if may_roll_back => Some(FailureAction::Rollback),
        other => {
            let message = format!("`{}`: `{}` is not a failure action", field.path, super::super::tree::shorten(other));
            cx.problem(field.node.at, message, &format!("write {words}"));
            None
        }
    }
}

fn order(cx: &mut Context<'_>, field: &Field<'_>) -> Option<UpdateOrder> {
    match cx.text(field)? {
        "start-first" => Some(UpdateOrder::StartFirst),
        "stop-first" => Some(UpdateOrder::StopFirst),
        other => {
            let message = format!("`{}`: `{}` is not an update order", field.path, super::super::tree::shorten(other));
            cx.problem(field.node.at, message, "write `start-first` or `stop-first`");
            None
        }
    }
}

/// Parses `x-wherry.update`. Its `deadline` applies to both updates and rollbacks.
pub fn own(cx: &mut Context<'_>, field: &Field<'_>, updates: &mut Updates) {
    let Some(mut keys) = cx.map(field) else { return };
    if let Some(ms) = keys.take("deadline").and_then(|f| cx.duration_ms(&f)) {
        updates.update.deadline_ms = ms;
        updates.rollback.deadline_ms = ms;
    }
    updates.update.rollback_on_errors = keys.take("on_errors").and_then(|f| rolls_back(cx, &f)).unwrap_or_default();
    updates.overlap = keys.take("overlap").and_then(|f| cx.boolean(&f)).unwrap_or_default();
    updates.canary = super::scaling::canary(cx, &mut keys);
    keys.finish(cx, &[]);
}

fn rolls_back(cx: &mut Context<'_>, field: &Field<'_>) -> Option<bool> {
    cx.word(field, "an action", |scalar| match &*scalar.text {
        "warn" => Ok(false),
        "rollback" => Ok(true),
        _ => Err("write `warn` or `rollback`".to_owned()),
    })
}

/// Only the gateway counts errors, and the key guards only the updates of the service that has it.
pub fn warn_of_unmonitored_errors(cx: &mut Context<'_>, services: &[Service]) {
    for Service { name, at, spec, .. } in services.iter().filter(|service| service.spec.update.rollback_on_errors) {
        if !spec.is_watched() && !services.iter().any(|other| other.spec.is_proxy_for(name, spec)) {
            let text = "`on_errors: rollback` has no effect, because the service has no route whose errors are watched";
            cx.notice(NoticeKind::ErrorsNotWatched, *at, text);
        }
        // Only the project's own code is meant, and not a database or a migration.
        let is_app = |other: &Service| {
            let runs =
                spec.depends_on.get(&other.name).is_some_and(|it| it.condition != DependencyCondition::Completed);
            runs && other.build.is_some() && !other.spec.is_database()
        };
        let backends = services.iter().filter(|other| spec.is_proxy_for(&other.name, &other.spec) && is_app(other));
        for other in backends.filter(|other| !other.spec.update.rollback_on_errors) {
            let text = format!(
                "`on_errors: rollback` of `{name}` does not roll back an update of `{0}` alone; set it for `{0}` too",
                other.name
            );
            cx.notice(NoticeKind::ErrorsNotWatched, *at, &text);
        }
    }
}

/// Warns if `order: start-first` is impossible because the old and the new container would conflict.
pub fn say_forced(cx: &mut Context<'_>, at: Option<Mark>, spec: &ServiceSpec) {
    if let Some((at, text)) = at.zip(spec.start_first_ignored()) {
        cx.notice(NoticeKind::StartFirstIgnored, at, text);
    }
}
