//! Isolation settings: privileges, capabilities, devices and namespaces (Compose Specification, section 05).
//!
//! Whether they are allowed is checked per node, not here. Called by `service`.

use std::collections::BTreeSet;

use proto_model::spec::{Isolation, Namespace};
use proto_model::syntax::CAPABILITIES;

use super::super::ReadError;
use super::super::project::host_path;
use super::super::tree::shorten;
use super::devices::{self, is_permissions};
use crate::context::{Context, Field, Fields};

/// Size limit of a seccomp profile. Docker's default profile has about 12 kB.
const PROFILE_MAX_BYTES: usize = 64 << 10;

pub fn isolation(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> Isolation {
    let (by_path, mut device_requests) = keys.take("devices").map(|f| devices::devices(cx, &f)).unwrap_or_default();
    device_requests.extend(devices::gpus(cx, keys));
    let text = |cx: &mut Context<'_>, field: &Field<'_>| cx.filled_text(field).map(str::to_owned);
    let namespaces = |cx: &mut Context<'_>, keys: &mut Fields<'_>, key, choices| {
        keys.take(key).and_then(|f| namespace(cx, &f, choices)).unwrap_or_default()
    };
    Isolation {
        privileged: keys.take("privileged").and_then(|f| cx.boolean(&f)).unwrap_or_default(),
        cap_add: keys.take("cap_add").map(|f| capabilities(cx, &f)).unwrap_or_default(),
        cap_drop: keys.take("cap_drop").map(|f| capabilities(cx, &f)).unwrap_or_default(),
        security_opt: keys.take("security_opt").map(|f| security_opt(cx, &f)).unwrap_or_default(),
        devices: by_path,
        device_cgroup_rules: keys.take("device_cgroup_rules").map(|f| device_rules(cx, &f)).unwrap_or_default(),
        group_add: keys.take("group_add").map(|f| groups(cx, &f)).unwrap_or_default(),
        pid: namespaces(cx, keys, "pid", &[("host", Namespace::Host)]),
        ipc: namespaces(
            cx,
            keys,
            "ipc",
            &[
                ("host", Namespace::Host),
                ("private", Namespace::Private),
                ("shareable", Namespace::Shareable),
                ("none", Namespace::Absent),
            ],
        ),
        uts: namespaces(cx, keys, "uts", &[("host", Namespace::Host)]),
        userns: namespaces(cx, keys, "userns_mode", &[("host", Namespace::Host)]),
        cgroup: namespaces(cx, keys, "cgroup", &[("host", Namespace::Host), ("private", Namespace::Private)]),
        cgroup_parent: keys.take("cgroup_parent").and_then(|f| text(cx, &f)),
        no_network: false,
        host_network: false,
        network_of: None,
        runtime: keys.take("runtime").and_then(|f| text(cx, &f)),
        device_requests,
    }
}

fn capabilities(cx: &mut Context<'_>, field: &Field<'_>) -> BTreeSet<String> {
    let mut capabilities = BTreeSet::new();
    for (written, at) in cx.text_list(field).unwrap_or_default() {
        let upper = written.to_ascii_uppercase();
        let name = upper.strip_prefix("CAP_").unwrap_or(&upper);
        if CAPABILITIES.contains(&name) {
            capabilities.insert(name.to_owned());
        } else {
            cx.undefined(at, "capability", name, "see `man capabilities`", CAPABILITIES);
        }
    }
    capabilities
}

/// Normalizes `security_opt` to `KEY=VALUE`. Inlines a seccomp profile, because nodes do not have the file.
fn security_opt(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<String> {
    let items = cx.list(field).unwrap_or_default();
    items.iter().filter_map(|item| security_option(cx, item)).collect()
}

fn security_option(cx: &mut Context<'_>, item: &Field<'_>) -> Option<String> {
    let text = cx.filled_text(item)?;
    let (key, value) = text.split_once(['=', ':']).unwrap_or((text, ""));
    match (key, value) {
        ("no-new-privileges", "" | "true") => Some("no-new-privileges=true".to_owned()),
        ("no-new-privileges", "false") => Some("no-new-privileges=false".to_owned()),
        ("seccomp", "unconfined" | "builtin") => Some(format!("seccomp={value}")),
        ("seccomp", path) if !path.is_empty() => seccomp(cx, item, path),
        ("apparmor" | "label", value) if !value.is_empty() => Some(format!("{key}={value}")),
        ("systempaths", "unconfined") => Some("systempaths=unconfined".to_owned()),
        ("credentialspec", _) => {
            cx.problem(
                item.node.at,
                format!("`{}` applies only to Windows containers", item.path),
                "remove this option",
            );
            None
        }
        _ => {
            let message = format!("`{}`: `{}` is not a security option", item.path, shorten(text));
            let hint =
                "write no-new-privileges:true, seccomp=FILE, apparmor=PROFILE, label=... or systempaths=unconfined";
            cx.problem(item.node.at, message, hint);
            None
        }
    }
}

fn seccomp(cx: &mut Context<'_>, item: &Field<'_>, written: &str) -> Option<String> {
    let path = match host_path(cx, item.node.at, written) {
        Ok(path) => path,
        Err(why) => {
            cx.problem(item.node.at, format!("`{}`: {why}", item.path), "");
            return None;
        }
    };
    let read = cx.sources.read(&path, PROFILE_MAX_BYTES);
    let profile = read.map_err(|e| (e == ReadError::NotFound, e.to_string())).and_then(|bytes| {
        serde_json::from_slice::<serde_json::Value>(&bytes).map_err(|e| (false, format!("is not JSON: {e}")))
    });
    match profile {
        Ok(profile) if profile.is_object() => Some(format!("seccomp={profile}")),
        Ok(_) => {
            cx.problem(item.node.at, format!("seccomp profile `{}` is not a JSON object", shorten(written)), "");
            None
        }
        Err((absent, why)) => {
            let hint = if absent { "provide a valid profile file, or use `seccomp=unconfined`" } else { "" };
            cx.problem(item.node.at, format!("seccomp profile `{}`: {why}", shorten(written)), hint);
            None
        }
    }
}

fn device_rules(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<String> {
    let mut rules = Vec::new();
    for (rule, at) in cx.text_list(field).unwrap_or_default() {
        let is_number = |text: &str| text == "*" || (!text.is_empty() && text.bytes().all(|b| b.is_ascii_digit()));
        let is_good = match rule.split(' ').collect::<Vec<_>>().as_slice() {
            ["a" | "b" | "c", numbers, permissions] => {
                is_permissions(permissions)
                    && numbers.split_once(':').is_some_and(|(a, b)| is_number(a) && is_number(b))
            }
            _ => false,
        };
        if is_good {
            rules.push(rule);
        } else {
            let message = format!("`{}`: `{}` is not a device cgroup rule", field.path, shorten(&rule));
            cx.problem(at, message, "for example `c 1:3 mr`");
        }
    }
    rules
}

fn groups(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<String> {
    let items = cx.list(field).unwrap_or_default();
    let group = |item: &Field<'_>| {
        cx.word(item, "a group's name or number", |s| match s.text.contains(char::is_whitespace) || s.text.is_empty() {
            true => Err(String::new()),
            false => Ok(s.text.clone()),
        })
    };
    items.iter().filter_map(group).collect()
}

fn namespace(cx: &mut Context<'_>, field: &Field<'_>, choices: &[(&str, Namespace)]) -> Option<Namespace> {
    let text = cx.filled_text(field)?;
    if let Some((_, namespace)) = choices.iter().find(|(word, _)| *word == text) {
        return Some(*namespace);
    }
    let words: Vec<&str> = choices.iter().map(|(word, _)| *word).collect();
    let hint = format!("set the key to `{}`, or remove it", words.join("` or `"));
    if text.starts_with("service:") || text.starts_with("container:") {
        let message = format!(
            "`{}: {}` is not supported: containers cannot share this namespace, because they may be on different nodes",
            field.path,
            shorten(text)
        );
        cx.problem(field.node.at, message, &hint);
    } else {
        cx.problem(field.node.at, format!("`{}`: `{}` is not a valid value", field.path, shorten(text)), &hint);
    }
    None
}
