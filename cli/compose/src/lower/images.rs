//! A service's image: which, for what platform, when it is pulled, how it is built (Compose Specification, section 05).
//!
//! Never asks a registry or an engine. Called by `service`.

use proto_model::id::ServiceName;
use proto_model::spec::PullPolicy;
use proto_model::syntax::is_image;

use super::super::tree::shorten;
use super::super::words;
use super::Declared;
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

/// The image name and the `build` field, if any. With `build` but no `image`, the name is `PROJECT-SERVICE`.
pub fn image<'a>(
    cx: &mut Context<'_>,
    keys: &mut Fields<'a>,
    name: &ServiceName,
    declared: &Declared<'_>,
) -> (String, Option<Field<'a>>) {
    let image = keys.take("image");
    let build_field = keys.take("build");
    let written = image.as_ref().and_then(|field| {
        let text = cx.text(field)?.trim();
        if text.is_empty() {
            cx.empty(field, "specify an image, such as `nginx:1.27`");
        } else if !is_image(text) {
            let message = format!("`{}`: `{}` is not a valid image name", field.path, shorten(text));
            cx.problem(field.node.at, message, "write `NAME:TAG`, such as `nginx:1.27`");
        }
        Some(text.to_owned())
    });
    if image.is_none() && build_field.is_none() {
        let kind = if keys.path.starts_with("jobs.") { "job" } else { "service" };
        cx.problem(keys.at, format!("the {kind} `{name}` has neither `image` nor `build`"), "write `image: NAME:TAG`");
    }
    let made = || declared.project.map(|project| format!("{project}-{}", name.in_dns())).unwrap_or_default();
    (written.unwrap_or_else(made), build_field)
}

/// Parses `pull_policy`. Time-based policies such as `daily` are treated as `always`.
pub fn pull_policy(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> PullPolicy {
    let is_built = keys.has("build");
    let after = keys.take("pull_refresh_after");
    let Some(field) = keys.take_filled("pull_policy") else {
        if let Some(after) = after {
            let message = format!("`{}` has no effect without `pull_policy: refresh`", after.path);
            cx.problem(after.at, message, "set `pull_policy: refresh`, or remove this key");
        }
        return PullPolicy::default();
    };
    if let Some(after) = &after
        && cx.duration_ms(after).is_some()
    {
        let message =
            format!("`{}` has no effect: every `ctl apply` checks the registry for a newer image", after.path);
        cx.notice(NoticeKind::NoEffect, after.at, message);
    }
    match cx.text(&field) {
        Some("missing" | "if_not_present") | None => PullPolicy::Missing,
        Some("always") => PullPolicy::Always,
        Some("never") => PullPolicy::Never,
        Some("build") if is_built => PullPolicy::Never,
        Some("build") => {
            let message = format!("`{}: build` needs a `build` section", field.path);
            cx.problem(field.node.at, message, "add a `build` section, or use a different `pull_policy`");
            PullPolicy::Never
        }
        Some(age) if is_age(age) => {
            let message = format!(
                "`{}: {age}` behaves like `always`: every `ctl apply` checks the registry, regardless of \
                 the image's age",
                field.path
            );
            cx.notice(NoticeKind::Reinterpreted, field.at, message);
            PullPolicy::Always
        }
        Some(other) => {
            let message = format!("`{}`: `{}` is not a valid pull policy", field.path, shorten(other));
            cx.problem(
                field.node.at,
                message,
                "use `missing`, `always`, `never`, `build`, `daily`, `weekly` or `every_12h`",
            );
            PullPolicy::default()
        }
    }
}

fn is_age(policy: &str) -> bool {
    let every = policy.strip_prefix("every_").is_some_and(|age| words::duration_ms(age).is_ok_and(|ms| ms > 0));
    every || matches!(policy, "daily" | "weekly" | "refresh")
}

/// `OS[/ARCH[/VARIANT]]` in lower case.
pub fn platform(cx: &mut Context<'_>, field: &Field<'_>) -> Option<String> {
    let text = cx.filled_text(field)?.to_ascii_lowercase();
    let is_word =
        |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
    let parts: Vec<&str> = text.split('/').collect();
    if parts.len() > 3 || !parts.iter().all(|part| is_word(part)) {
        cx.mismatch(field, "a platform such as linux/amd64");
        return None;
    }
    if parts[0] != "linux" {
        let message = format!("`{}: {}` is not supported: nodes run Linux", field.path, shorten(&text));
        cx.problem(field.node.at, message, "use linux/amd64 or linux/arm64, or remove the key");
        return None;
    }
    Some(text)
}
