//! Splits up a service's `x-wherry`, the settings that Compose lacks, for other modules to parse. Called by `service`.

use proto_model::spec::{AutoUpdate, Failover, Mount, OnLost};
use std::collections::BTreeSet;
use std::path::Path;

use super::{auto_update, keys};
use crate::context::{Context, Field, Fields};
use crate::tree::shorten;

#[derive(Default)]
pub struct Extension<'a> {
    pub health: Option<Field<'a>>,
    pub http: Option<Field<'a>>,
    /// Time between leaving discovery and the stop signal.
    pub drain: Option<Field<'a>>,
    /// Rollout settings in addition to `update_config`.
    pub update: Option<Field<'a>>,
    pub scale: Option<Field<'a>>,
    pub placement: Option<Field<'a>>,
    pub failover: Failover,
    pub auto_update: Option<AutoUpdate>,
    pub ignores_scheduler_labels: bool,
    pub shared_storage: Option<Field<'a>>,
}

pub fn extension<'a>(cx: &mut Context<'_>, service: &mut Fields<'a>) -> Extension<'a> {
    let Some(field) = service.take("x-wherry") else { return Extension::default() };
    let Some(mut keys) = cx.map(&field) else { return Extension::default() };
    let extension = Extension {
        health: keys.take("health"),
        http: keys.take("http"),
        drain: keys.take("drain"),
        update: keys.take("update"),
        scale: keys.take("scale"),
        placement: keys.take("placement"),
        shared_storage: keys.take("shared_storage"),
        failover: failover(cx, &mut keys),
        auto_update: auto_update::read(cx, &mut keys),
        ignores_scheduler_labels: keys.take("scheduler_labels").and_then(|f| cx.boolean(&f)) == Some(false),
    };
    keys.finish(cx, keys::X_WHERRY);
    extension
}

pub fn failover(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> Failover {
    Failover {
        on_lost: keys.take("on_lost").and_then(|f| on_lost(cx, &f)),
        lost_after_ms: keys.take("lost_after").and_then(|f| cx.duration_ms(&f)),
    }
}

fn on_lost(cx: &mut Context<'_>, field: &Field<'_>) -> Option<OnLost> {
    cx.word(field, "a policy for lost nodes", |scalar| match &*scalar.text {
        "replace" => Ok(OnLost::Replace),
        "wait" => Ok(OnLost::Wait),
        "fence" => Ok(OnLost::Fence),
        _ => Err("write `replace`, `wait` or `fence`".to_owned()),
    })
}

/// Lowers `shared_storage`. Each entry must mean one of the service's mounts, so that a typing error is noticed.
pub fn shared_storage(cx: &mut Context<'_>, field: &Field<'_>, mounts: &[Mount]) -> BTreeSet<String> {
    let mut shared = BTreeSet::new();
    for (text, at) in cx.text_list(field).unwrap_or_default() {
        let means = |mount: &Mount| {
            let is_above = |path: &str| text.starts_with('/') && Path::new(path).starts_with(&text);
            mount.volume() == Some(&text) || mount.host_path().is_some_and(is_above)
        };
        if mounts.iter().any(means) {
            shared.insert(text);
        } else {
            let message = format!("`{}`: the service does not mount `{}`", field.path, shorten(&text));
            cx.problem(
                at,
                message,
                "use the name of one of the service's volumes, or the absolute path of a host directory",
            );
        }
    }
    shared
}
