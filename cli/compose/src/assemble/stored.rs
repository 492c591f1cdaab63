//! The variables of a project that stores some: the shell wins over `--env-file`, which wins over the stored ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::variable::{StoredValue, fill, reference, references};
use zeroize::Zeroizing;

use crate::context::{Context, Environment};
use crate::tree::Mark;
use crate::variables::{Stored, VariableSource, interpolated};

/// Every login sets these, so they are not meant to override anything.
const OF_LOGIN: [&str; 11] =
    ["HOME", "HOSTNAME", "LANG", "LOGNAME", "PATH", "PWD", "SHELL", "TERM", "TMPDIR", "USER", "USERNAME"];

type Values = BTreeMap<String, String>;

/// The shell's variables that count.
pub(super) fn of_shell(stored: &Stored, env: &Values) -> Values {
    let mut shell = env.clone();
    shell.retain(|name, _| !(OF_LOGIN.contains(&name.as_str()) && stored.variables.contains_key(name)));
    shell
}

/// What an env file sees above its own variables, and below them. It sees even its own value of a sealed variable as
/// a reference, or `URL=postgres://app:${PASSWORD}@db` would put that value into the spec.
pub(super) fn overrides_and_fallbacks(stored: &Stored, shell: &Values) -> (Values, Values) {
    let (mut above, mut below) = (shell.clone(), Values::new());
    for (name, variable) in &stored.variables {
        match variable.value.plain() {
            Some(text) => below.insert(name.clone(), text.to_owned()),
            None => above.insert(name.clone(), reference(name)),
        };
    }
    (above, below)
}

/// Puts `local`, the values of the shell and of `--env-file`, over the stored ones.
pub(super) fn combined(cx: &mut Context<'_>, stored: &Stored, mut local: Values) -> Environment {
    // A line with only a name passes the stored value on.
    local.retain(|name, text| *text != reference(name));
    let mut all = local.clone();
    for (name, variable) in &stored.variables {
        let value = match (local.get(name), &variable.value) {
            (Some(text), StoredValue::Plain(_)) => StoredValue::Plain(text.clone()),
            (Some(text), StoredValue::Sealed { digest, .. }) => {
                let text = expand_references(cx, name, text, &local);
                let value = StoredValue::sealed(digest.clone(), &text);
                cx.variables.overrides.insert(name.clone(), text);
                value
            }
            (_, value) => {
                cx.variables.sources.insert(name.clone(), VariableSource::Stored);
                value.clone()
            }
        };
        all.insert(name.clone(), interpolated(name, &value));
        if value.plain().is_none() {
            cx.variables.sealed.insert(name.clone(), value);
        }
    }
    Arc::new(all)
}

/// A value that is to be sealed cannot refer to another.
fn expand_references(cx: &mut Context<'_>, name: &str, text: &str, local: &Values) -> Zeroizing<String> {
    let mut text = Zeroizing::new(text.to_owned());
    if fill([&mut *text], local).is_err() || references(&text).next().is_some() {
        let message = format!("the local value of `{name}` is made of another sealed variable, which ctl cannot read");
        cx.problem(Mark::default(), message, "write the whole value, or combine the variables in the Compose file");
    }
    text
}
