//! The lifecycle hooks `post_start` and `pre_stop` (Compose Specification, section 05). Called by `service`.

use std::collections::BTreeMap;

use proto_model::spec::{Hook, Hooks};

use super::super::tree::shorten;
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

pub fn hooks(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> Hooks {
    let mut list = |key| {
        let items = keys.take(key).and_then(|field| cx.list(&field)).unwrap_or_default();
        items.iter().filter_map(|item| hook(cx, item)).collect()
    };
    Hooks { post_start: list("post_start"), pre_stop: list("pre_stop") }
}

fn hook(cx: &mut Context<'_>, item: &Field<'_>) -> Option<Hook> {
    let mut keys = cx.map(item)?;
    let hook = one(cx, &mut keys);
    keys.finish(cx, &[]);
    if hook.command.is_empty() {
        cx.problem(item.at, format!("`{}` has no `command`", item.path), "specify the command to run");
        return None;
    }
    Some(hook)
}

/// Reads the keys common to all hooks. A missing `command` gives an empty list.
pub fn one(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> Hook {
    Hook {
        command: keys.take("command").and_then(|f| cx.command(&f)).unwrap_or_default(),
        user: keys
            .take("user")
            .and_then(|f| cx.text_of_form(&f, "UID, UID:GID or names", |t| !t.contains(char::is_whitespace))),
        working_dir: keys.take("working_dir").and_then(|f| cx.filled_text(&f).map(str::to_owned)),
        environment: keys.take("environment").map(|f| environment(cx, &f)).unwrap_or_default(),
        privileged: keys.take("privileged").and_then(|f| cx.boolean(&f)).unwrap_or_default(),
    }
}

/// A hook's variables. A name without a value takes it from ctl's environment.
fn environment(cx: &mut Context<'_>, field: &Field<'_>) -> BTreeMap<String, String> {
    let mut variables = BTreeMap::new();
    for (name, value, at) in cx.pairs(field) {
        match value.or_else(|| cx.variable(at, &name)) {
            Some(value) => _ = variables.insert(name, value),
            None => cx.notice(
                NoticeKind::VariableWithoutValue,
                at,
                format!(
                    "the variable `{}` has no value here or in your environment, so this entry of the hook's \
                     `environment` is ignored",
                    shorten(&name)
                ),
            ),
        }
    }
    variables
}
