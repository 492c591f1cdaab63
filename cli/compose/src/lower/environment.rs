//! Merges `env_file` with `environment`, and `label_file` with `labels` (Compose Specification, section 05).
//!
//! Values never appear in messages. Called by `service`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use proto_model::limits::MANIFEST_MAX_BYTES;

use super::super::project::host_path;
use super::super::tree::{Mark, Value, shorten};
use super::super::{ReadError, dotenv};
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;
use crate::variables::{EnvFileUse, env_file_key};

/// Variables by name; `None` if listed without a value and not set in ctl's environment.
pub type Written = BTreeMap<String, Option<String>>;

/// A service's variables: the env files in order, overridden by `environment`, whose values the files may reference. A
/// name without a value takes it from ctl's environment.
pub fn resolved(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> Written {
    let files = keys.take("env_file").map(|f| env_files(cx, &f)).unwrap_or_default();
    let own = keys.take("environment").map(|f| written(cx, &f)).unwrap_or_default();
    let mut variables = BTreeMap::new();
    for file in files {
        let more = stored_or_read(cx, &file, &own, &variables);
        variables.extend(more);
    }
    let mut variables: Written = variables.into_iter().map(|(name, value)| (name, Some(value))).collect();
    variables.extend(own);
    variables
}

/// The variables to set, and the names without any value, which are unset even if the image has them, as in Compose.
pub fn environment(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> (BTreeMap<String, String>, BTreeSet<String>) {
    let mut variables = resolved(cx, keys);
    let unset = variables.extract_if(.., |_, value| value.is_none()).map(|(name, _)| name).collect();
    (variables.into_iter().filter_map(|(name, value)| Some((name, value?))).collect(), unset)
}

fn written(cx: &mut Context<'_>, field: &Field<'_>) -> Written {
    let mut variables = Written::new();
    say_kept_as_text(cx, field);
    for (name, value, at) in cx.pairs(field) {
        if !proto_model::syntax::is_variable(&name) {
            cx.problem(at, format!("`{}`: `{}` is not a valid variable name", field.path, shorten(&name)), "");
            continue;
        }
        let value = value.or_else(|| cx.variable(at, &name));
        if value.is_none() {
            let name = shorten(&name);
            let text = format!(
                "the variable `{name}` has no value here or in your environment, so it is unset in the \
             container, even if the image sets it"
            );
            cx.notice(NoticeKind::VariableWithoutValue, at, text);
        }
        variables.insert(name, value);
    }
    variables
}

/// Compose reads an unquoted value as a number or boolean, and prints that: `1.10` becomes `1.1`. We keep what is written.
fn say_kept_as_text(cx: &mut Context<'_>, field: &Field<'_>) {
    let Value::Map(entries) = &field.node.value else { return };
    for entry in entries {
        let Value::Scalar(scalar) = &entry.value.value else { continue };
        let text = scalar.text.as_str();
        let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        let is_rewritten = matches!(text, "True" | "TRUE" | "False" | "FALSE")
            || text.strip_prefix('0').is_some_and(is_digits)
            || text
                .split_once('.')
                .is_some_and(|(whole, part)| is_digits(whole) && is_digits(part) && part.ends_with('0'));
        if scalar.plain && !scalar.substituted && is_rewritten {
            let name = shorten(&entry.key);
            let text = format!(
                "the value of `{name}` is passed exactly as written, whereas Docker Compose rewrites \
             such numbers and booleans (1.10 becomes 1.1); quote the value to get the same result in both"
            );
            cx.notice(NoticeKind::UnquotedValue, entry.at, text);
        }
    }
}

/// The labels of a service: label files in order, then `labels`.
pub fn labels(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::new();
    if let Some(field) = keys.take("label_file") {
        let items = match field.node.value {
            Value::Scalar(_) => vec![field.clone()],
            _ => cx.list_or(&field, "a path or a list").unwrap_or_default(),
        };
        for item in items {
            let Some(file) = cx.filled_text(&item).and_then(|text| named(cx, text, item.node.at)) else { continue };
            for (name, value) in read(cx, "label_file", &file, &Written::new(), &labels) {
                cx.refuse_sealed(item.node.at, &value, &field.path);
                match name.starts_with("wherry.") {
                    true => cx.reserved_label(item.node.at, &name),
                    false => _ = labels.insert(name, value),
                }
            }
        }
    }
    if let Some(field) = keys.take("labels") {
        labels.extend(cx.labels(&field));
        if labels.contains_key("com.docker.compose.project") {
            let text = "with the label `com.docker.compose.project`, `docker compose down -v` can remove this \
                 service's containers and data; remove the label to prevent that";
            cx.notice(NoticeKind::ComposeProjectLabel, field.at, text.to_owned());
        }
    }
    labels
}

struct EnvFile {
    written: String,
    path: PathBuf,
    at: Mark,
    required: bool,
    raw: bool,
}

fn env_files(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<EnvFile> {
    match field.node.value {
        Value::Scalar(_) => env_file(cx, field).into_iter().collect(),
        Value::List(_) => cx.list(field).unwrap_or_default().iter().filter_map(|item| env_file(cx, item)).collect(),
        _ => {
            cx.mismatch(field, "a path or a list");
            Vec::new()
        }
    }
}

fn env_file(cx: &mut Context<'_>, field: &Field<'_>) -> Option<EnvFile> {
    if let Value::Scalar(_) = field.node.value {
        let text = cx.filled_text(field)?;
        return named(cx, text, field.node.at);
    }
    let mut keys = cx.map_or(field, "a path or a map")?;
    let (path, required, format) = (keys.take("path"), keys.take("required"), keys.take("format"));
    keys.finish(cx, &[]);
    let Some(path) = path else {
        cx.problem(field.at, format!("`{}` has no `path`", field.path), "write `path: FILE`");
        return None;
    };
    let text = cx.filled_text(&path)?;
    let mut file = named(cx, text, path.node.at)?;
    file.required = required.and_then(|f| cx.boolean(&f)).unwrap_or(true);
    file.raw = match &format {
        None => false,
        Some(format) if cx.text(format)? == "raw" => true,
        Some(format) => {
            cx.problem(
                format.node.at,
                format!("`{}` supports only `raw`", format.path),
                "remove `format` to use Compose's default format",
            );
            false
        }
    };
    Some(file)
}

fn named(cx: &mut Context<'_>, text: &str, at: Mark) -> Option<EnvFile> {
    match host_path(cx, at, text) {
        Ok(path) => Some(EnvFile { written: text.to_owned(), path, at, required: true, raw: false }),
        Err(why) => {
            cx.problem(at, why, "");
            None
        }
    }
}

/// The variables of a service's env file: the stored ones that stand in for it, or else its own.
fn stored_or_read(
    cx: &mut Context<'_>,
    file: &EnvFile,
    own: &Written,
    earlier: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let key = env_file_key(cx.dir(Mark::default()), &file.path, &file.written);
    cx.variables.env_files.insert(file.path.clone(), EnvFileUse { key: key.clone(), is_raw: file.raw });
    let is_missing = cx.sources.read(&file.path, MANIFEST_MAX_BYTES) == Err(ReadError::NotFound);
    if is_missing && cx.store().is_none_or(|stored| stored.replacing_env_file(&key).is_empty()) {
        if cx.does_without(&file.path) {
            let text = format!("`{key}` is not read, because the commit lacks it and the source ignores it");
            cx.notice(NoticeKind::FromSource, file.at, text);
            return BTreeMap::new();
        }
        *cx.variables.missing_env_files.entry(file.path.clone()).or_default() |= file.required;
    }
    let Some(stored) = cx.sources.stored().or(cx.sources.of_source().filter(|_| is_missing)) else {
        return read(cx, "env_file", file, own, earlier);
    };
    let (names, hint) = (stored.replacing_env_file(&key), stored.hint_to_import(&key));
    let is_dotenv = cx.variables.dotenv_files.contains(&file.path) || file.path == cx.dir(file.at).join(".env");
    if let Some(bytes) = is_dotenv.then(|| cx.committed_env_file(&key, &file.path)).flatten() {
        let mut found = parse(cx, file, &bytes, own, earlier);
        let overridden = Vec::from_iter(stored.variables.keys().filter(|name| found.contains_key(*name)));
        found.extend(
            overridden.into_iter().chain(names).filter_map(|name| Some((name.clone(), cx.variable(file.at, name)?))),
        );
        return found;
    }
    // Otherwise the `.env` beside a Compose file has a developer's own values, even if a service names it.
    if names.is_empty() && !is_missing && !cx.ignores(&file.path) && !is_dotenv {
        let found = read(cx, "env_file", file, own, earlier);
        for (name, value) in &found {
            if cx.variables.sealed.contains_key(name) && cx.env(file.at).get(name) != Some(value) {
                let text = format!("`{name}` comes unsealed from `{key}`, not from the stored variable; {hint}");
                cx.notice(NoticeKind::StoredVariableOverridden, file.at, text);
            }
        }
        return found;
    }
    if names.is_empty() && file.required {
        let why =
            if is_missing { "there is no such file" } else { "a project with stored variables ignores this file" };
        cx.problem(file.at, format!("env_file `{}`: {why}", shorten(&file.written)), &hint);
        cx.variables.missing_env_files.insert(file.path.clone(), true);
    }
    cx.ignore_env_file(&key, &file.path);
    names.into_iter().filter_map(|name| Some((name.clone(), cx.variable(file.at, name)?))).collect()
}

/// Interpolation looks in ctl's environment, then in the service's `own`, then in `earlier`.
fn parse(
    cx: &mut Context<'_>,
    file: &EnvFile,
    bytes: &[u8],
    own: &Written,
    earlier: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let (env, used) = (cx.env(file.at), cx.used.clone());
    let ignored = BTreeSet::from_iter(cx.variables.only_in_dotenv.keys().cloned());
    let outer = |name: &str| {
        if env.contains_key(name) || ignored.contains(name) {
            used.borrow_mut().insert(name.to_owned());
        }
        env.get(name).or_else(|| own.get(name)?.as_ref()).cloned()
    };
    dotenv::variables(cx, &file.written, bytes, file.raw, &outer, earlier)
}

fn read(
    cx: &mut Context<'_>,
    key: &str,
    file: &EnvFile,
    own: &Written,
    earlier: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    match cx.sources.read(&file.path, MANIFEST_MAX_BYTES) {
        Ok(bytes) => parse(cx, file, &bytes, own, earlier),
        Err(ReadError::NotFound) if !file.required => BTreeMap::new(),
        Err(e) => {
            let hint = match (&e, key) {
                (ReadError::NotFound, "env_file") => "create the file, or add `required: false` next to its `path`",
                _ => "",
            };
            cx.problem(file.at, format!("{key} `{}`: {e}", shorten(&file.written)), hint);
            BTreeMap::new()
        }
    }
}
