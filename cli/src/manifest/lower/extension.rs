//! Splits up a service's `x-wherry`, the settings that Compose lacks, for other modules to parse. Called by `service`.

use super::context::{Context, Field, Fields};
use super::keys;

#[derive(Default)]
pub struct Extension<'a> {
    pub health: Option<Field<'a>>,
    /// Time between leaving discovery and the stop signal.
    pub drain: Option<Field<'a>>,
    /// Rollout settings in addition to `update_config`.
    pub update: Option<Field<'a>>,
}

pub fn extension<'a>(cx: &mut Context<'_>, service: &mut Fields<'a>) -> Extension<'a> {
    let Some(field) = service.take("x-wherry") else { return Extension::default() };
    let Some(mut keys) = cx.map(&field) else { return Extension::default() };
    let extension = Extension { health: keys.take("health"), drain: keys.take("drain"), update: keys.take("update") };
    keys.finish(cx, keys::X_WHERRY);
    extension
}
