//! Splits up a service's `x-wherry`, the settings that Compose lacks, for other modules to parse. Called by `service`.

use proto_model::spec::{Failover, OnLost};

use super::keys;
use crate::context::{Context, Field, Fields};

#[derive(Default)]
pub struct Extension<'a> {
    pub health: Option<Field<'a>>,
    pub http: Option<Field<'a>>,
    /// Time between leaving discovery and the stop signal.
    pub drain: Option<Field<'a>>,
    /// Rollout settings in addition to `update_config`.
    pub update: Option<Field<'a>>,
    pub failover: Failover,
}

pub fn extension<'a>(cx: &mut Context<'_>, service: &mut Fields<'a>) -> Extension<'a> {
    let Some(field) = service.take("x-wherry") else { return Extension::default() };
    let Some(mut keys) = cx.map(&field) else { return Extension::default() };
    let failover = Failover {
        on_lost: keys.take("on_lost").and_then(|f| on_lost(cx, &f)),
        lost_after_ms: keys.take("lost_after").and_then(|f| cx.duration_ms(&f)),
    };
    let extension = Extension {
        health: keys.take("health"),
        http: keys.take("http"),
        drain: keys.take("drain"),
        update: keys.take("update"),
        failover,
    };
    keys.finish(cx, keys::X_WHERRY);
    extension
}

fn on_lost(cx: &mut Context<'_>, field: &Field<'_>) -> Option<OnLost> {
    cx.word(field, "a policy for lost nodes", |scalar| match &*scalar.text {
        "replace" => Ok(OnLost::Replace),
        "wait" => Ok(OnLost::Wait),
        "fence" => Ok(OnLost::Fence),
        _ => Err("write `replace`, `wait` or `fence`".to_owned()),
    })
}
