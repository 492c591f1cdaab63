//! Diffs two service specs and names the changed fields by their Compose keys.
//!
//! Walks the serialized spec, so a new field shows up automatically, under its own name until it is added to `WORDS`.
//! Values that may be secrets are hidden.

use proto::id::ServiceName;
use proto::spec::{PlacementSpec, ProjectSpec, ServiceSpec, UpdateSpec, VolumeSpec};
use proto::v1;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

use crate::engine::model::service::{Service, volumes_used};
use crate::engine::words::span;

/// Maps path prefixes in the spec to Compose keys.
const WORDS: [(&str, &str); 53] = [
    ("container.image_id", "image (content)"),
    ("container.pull", "pull_policy"),
    ("container.stop_grace_ms", "stop_grace_period"),
    ("container.limits.cpu_millis", "deploy.resources.limits.cpus"),
    ("container.limits.memory_bytes", "deploy.resources.limits.memory"),
    ("container.limits.pids", "deploy.resources.limits.pids"),
    ("container.mounts", "volumes"),
    ("container", ""),
    ("reservations.cpu_millis", "deploy.resources.reservations.cpus"),
    ("reservations.memory_bytes", "deploy.resources.reservations.memory"),
    ("replicas", "deploy.replicas"),
    ("connectivity.endpoint_mode", "deploy.endpoint_mode"),
    ("connectivity.networks", "networks"),
    ("container.isolation.host_network", "network_mode (host)"),
    ("container.isolation.network_of", "network_mode (service)"),
    ("mode", "deploy.mode"),
    ("labels", "deploy.labels"),
    ("update.delay_ms", "deploy.update_config.delay"),
    ("update.monitor_ms", "deploy.update_config.monitor"),
    ("update.on_failure", "deploy.update_config.failure_action"),
    ("update.max_failures_per_mille", "deploy.update_config.max_failure_ratio"),
    ("update.deadline_ms", "x-wherry.update.deadline"),
    ("update.rollback_on_errors", "x-wherry.update.on_errors (rollback)"),
    ("update", "deploy.update_config"),
    ("overlap_updates", "deploy.update_config (absent)"),
    ("overlap_writers", "x-wherry.update.overlap"),
    ("rollback.delay_ms", "deploy.rollback_config.delay"),
    ("rollback.monitor_ms", "deploy.rollback_config.monitor"),
    ("rollback.on_failure", "deploy.rollback_config.failure_action"),
    ("rollback.max_failures_per_mille", "deploy.rollback_config.max_failure_ratio"),
    ("rollback", "deploy.rollback_config"),
    ("placement.max_per_node", "deploy.placement.max_replicas_per_node"),
    ("placement.spread", "deploy.placement.preferences"),
    ("placement", "deploy.placement"),
    ("health.check.probe", "healthcheck.test"),
    ("health.check", "healthcheck"),
    ("health", "healthcheck"),
    ("failover.lost_after_ms", "x-wherry.lost_after"),
    ("failover", "x-wherry"),
    ("job.schedules", "triggers.schedule"),
    ("job.timeout_ms", "x-wherry.timeout"),
    ("job.forbids_manual", "triggers (not manual)"),
    ("job", "x-wherry"),
    ("scale", "x-wherry.scale"),
    ("canary", "x-wherry.update.canary"),
    ("canary.manual", "x-wherry.update.canary.promote (manual)"),
    ("auto_update", "x-wherry.auto_update"),
    ("affinity", "x-wherry.placement"),
    ("discovery", "x-wherry.discovery"),
    ("shared_storage", "x-wherry.shared_storage"),
    ("drain_ms", "x-wherry.drain"),
    ("drain_fixed", "x-wherry.drain"),
    ("named_volumes", "volumes"),
];

/// An environment variable's value is hidden if its name contains one of these.
const SECRET_WORDS: [&str; 10] =
    ["PASS", "SECRET", "TOKEN", "KEY", "CREDENTIAL", "PRIVATE", "AUTH", "SALT", "DSN", "COOKIE"];

/// The changed fields, sorted by spec path. Without `before`, every field that `after` sets.
pub(super) fn between(before: Option<&Service>, after: &Service) -> Vec<v1::FieldChange> {
    let of = |service: &Service| {
        let mut all = fields(&service.spec, &service.volumes);
        all.insert("replicas".to_owned(), service.replicas().into());
        all
    };
    changes(&before.map(of).unwrap_or_default(), &of(after))
}

/// The same for a service that two releases have.
pub(super) fn between_releases(releases: [&ProjectSpec; 2], service: &ServiceName) -> Vec<v1::FieldChange> {
    let [old, new] = releases.map(|project| {
        let spec = project.services.get(service);
        spec.map(|spec| fields(spec, &volumes_used(spec, &project.volumes))).unwrap_or_default()
    });
    changes(&old, &new)
}

fn changes(old: &BTreeMap<String, Value>, new: &BTreeMap<String, Value>) -> Vec<v1::FieldChange> {
    let mut names: Vec<&String> = old.keys().chain(new.keys()).collect();
    names.sort();
    names.dedup();
    // A changed image name implies changed content; do not report both.
    if old.get("container.image") != new.get("container.image") {
        names.retain(|name| *name != "container.image_id");
    }
    names.retain(|name| old.get(*name) != new.get(*name));
    // It follows from the keys of `update_config`, which say more.
    if names.len() > 1 {
        names.retain(|name| *name != "overlap_updates");
    }
    names.into_iter().filter_map(|name| change(name, old.get(name), new.get(name))).collect()
}

fn change(name: &str, old: Option<&Value>, new: Option<&Value>) -> Option<v1::FieldChange> {
    if old == new {
        return None;
    }
    let (field, (before, after)) = (in_manifest(name), texts(name, old, new));
    let hidden = is_secret(name, before.as_deref(), after.as_deref());
    let shown = |text: Option<String>| text.filter(|_| !hidden);
    Some(v1::FieldChange { field, before: shown(before), after: shown(after), hidden })
}

/// Flattens a spec into leaf values by path, omitting nulls and empty lists.
fn fields(service: &ServiceSpec, volumes: &BTreeMap<String, VolumeSpec>) -> BTreeMap<String, Value> {
    let mut all = BTreeMap::new();
    let mut spec = written(service);
    // Fill in omitted blocks with their defaults, so that changing one setting does not report the whole block.
    for (name, default) in [
        ("update", written(&UpdateSpec::default())),
        ("rollback", written(&UpdateSpec::default())),
        ("placement", written(&PlacementSpec::default())),
    ] {
        spec.entry(name).or_insert(Value::Object(default));
    }
    if let Some(Value::Object(container)) = spec.get_mut("container")
        && let Some(Value::Array(files)) = container.remove("files")
    {
        files.into_iter().for_each(|file| insert_file(file, &mut all));
    }
    spec.remove("routes");
    let unset = written(&proto::route::Route::default());
    for route in &service.routes {
        let set = written(route).into_iter().filter(|(key, value)| key != "name" && unset.get(key) != Some(value));
        flatten(&format!("routes.{}", route.name), Value::Object(set.collect()), &mut all);
    }
    flatten("", Value::Object(spec), &mut all);
    all.remove("container.sealed");
    for value in &service.container.sealed {
        all.insert(format!("variables.{}", value.name), value.digest.0.clone().into());
    }
    // Registry digest and local id both identify the image content; report them as one field.
    if let Some(digest) = all.remove("container.image_digest") {
        all.insert("container.image_id".to_owned(), digest);
    }
    for (name, volume) in volumes {
        flatten(&format!("named_volumes.{name}"), Value::Object(written(volume)), &mut all);
    }
    all
}

fn written(value: &impl serde::Serialize) -> Map<String, Value> {
    match serde_json::to_value(value) {
        Ok(Value::Object(map)) => map,
        _ => Map::new(),
    }
}

/// Inserts a file mount as `configs.NAME` or `secrets.NAME`. The digest gets its own entry so that it can be hidden.
fn insert_file(file: Value, all: &mut BTreeMap<String, Value>) {
    let Value::Object(mut file) = file else { return };
    let mut text = |key: &str| file.remove(key).and_then(|v| v.as_str().map(str::to_owned)).unwrap_or_default();
    let (kind, name, target) = (text("kind"), text("name"), text("target"));
    let path = format!("{kind}s.{name} at {target}");
    if let Some(digest) = file.remove("digest") {
        all.insert(format!("{path}.content"), digest);
    }
    all.insert(path, Value::Object(file));
}

fn flatten(path: &str, value: Value, all: &mut BTreeMap<String, Value>) {
    match value {
        Value::Object(map) if !is_leaf(path) => {
            for (key, below) in map {
                let dot = if path.is_empty() { "" } else { "." };
                flatten(&format!("{path}{dot}{key}"), below, all);
            }
        }
        Value::Null => {}
        Value::Array(items) if items.is_empty() => {}
        other => {
            all.insert(path.to_owned(), other);
        }
    }
}

/// Whether the object at `path` is shown as one value instead of being flattened.
fn is_leaf(path: &str) -> bool {
    matches!(path, "health.check.probe" | "restart") || path.starts_with("depends_on.")
}

/// Translates a spec path to its Compose key, by the longest matching prefix in `WORDS`.
fn in_manifest(path: &str) -> String {
    let rest_of = |from: &str| path.strip_prefix(from).filter(|rest| rest.is_empty() || rest.starts_with('.'));
    let known = WORDS.iter().filter_map(|(from, to)| Some((from.len(), to, rest_of(from)?)));
    let Some((_, to, rest)) = known.max_by_key(|(length, ..)| *length) else { return plain(path) };
    plain(format!("{to}{rest}").trim_start_matches('.'))
}

/// Strips unit suffixes such as `_ms`, which Compose keys do not have.
fn plain(path: &str) -> String {
    path.strip_suffix("_ms").or(path.strip_suffix("_millis")).or(path.strip_suffix("_bytes")).unwrap_or(path).to_owned()
}

/// Formats the old and new values; for unordered lists, only the items that differ.
fn texts(path: &str, old: Option<&Value>, new: Option<&Value>) -> (Option<String>, Option<String>) {
    let is_ordered = path.ends_with(".command") || path.ends_with(".entrypoint") || path == "canary.steps";
    if let (Some(Value::Array(old)), Some(Value::Array(new))) = (old, new)
        && !is_ordered
    {
        let only = |of: &[Value], other: &[Value]| {
            let items: Vec<String> = of.iter().filter(|v| !other.contains(v)).map(|v| text(path, v)).collect();
            (!items.is_empty()).then(|| items.join(", "))
        };
        let (gone, come) = (only(old, new), only(new, old));
        if gone.is_some() || come.is_some() {
            return (gone, come);
        }
    }
    (old.map(|v| text(path, v)), new.map(|v| text(path, v)))
}

fn text(path: &str, value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => in_unit(path, number.as_u64()).unwrap_or_else(|| number.to_string()),
        Value::Array(items) => {
            let separator = if path.ends_with("command") || path.ends_with("entrypoint") { " " } else { ", " };
            items.iter().map(|item| text(path, item)).collect::<Vec<_>>().join(separator)
        }
        Value::Object(map) => object(path, map),
        other => other.to_string(),
    }
}

fn in_unit(path: &str, number: Option<u64>) -> Option<String> {
    let number = number?;
    if path == "canary.steps" {
        return Some(format!("{number}%"));
    }
    if path.ends_with("_ms") {
        return Some(span(number));
    }
    if path.ends_with("_millis") {
        return Some(if number % 1000 == 0 {
            (number / 1000).to_string()
        } else {
            format!("{}", number as f64 / 1000.0)
        });
    }
    if path.ends_with("_bytes") {
        let units = [("GiB", 1_u64 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
        let exact = units.iter().find(|(_, size)| number >= *size && number % size == 0);
        return Some(
            exact.map_or_else(|| format!("{number} bytes"), |(unit, size)| format!("{} {unit}", number / size)),
        );
    }
    None
}

/// Formats a port as `8080:80/tcp`, a mount as `data:/data`, a restart policy as in Compose, and anything else as
/// `key=value` pairs.
fn object(path: &str, map: &Map<String, Value>) -> String {
    let get = |key: &str| map.get(key).filter(|v| !v.is_null()).map(|v| text(key, v));
    match path {
        "ports" => {
            let host = get("host_ip").map(|ip| format!("{ip}:")).unwrap_or_default();
            let part = |key: &str| get(key).unwrap_or_default();
            let mode = if part("mode") == "host" { " (host)" } else { "" };
            let among = map.get("among").and_then(|among| Some((among.get("first")?, among.get("last")?)));
            let published = match (part("published").as_str(), among) {
                ("0", Some((first, last))) => format!("{first}-{last}"),
                ("0", None) => "any".to_owned(),
                (published, _) => published.to_owned(),
            };
            format!("{host}{published}:{}/{}{mode}", part("target"), part("protocol"))
        }
        "restart" if map.contains_key("unless_complete") => "(default)".to_owned(),
        "restart" if map.contains_key("unless_stopped") => "unless-stopped".to_owned(),
        "restart" => match map.get("on_failure").and_then(|policy| policy["max"].as_u64()) {
            Some(max @ 1..) => format!("on-failure:{max}"),
            _ => "on-failure".to_owned(),
        },
        "container.mounts" => {
            let mode = if map.get("read_only") == Some(&Value::Bool(true)) { ":ro" } else { "" };
            let relabel = match map.get("selinux").and_then(Value::as_str) {
                Some("private") => ":Z",
                Some(_) => ":z",
                None => "",
            };
            format!("{}:{}{mode}{relabel}", source(map.get("source")), get("target").unwrap_or_default())
        }
        _ => {
            let set = map.iter().filter(|(_, v)| !v.is_null());
            set.map(|(k, v)| format!("{}={}", plain(k), text(k, v))).collect::<Vec<_>>().join(" ")
        }
    }
}

/// Formats a mount source: `{"volume": {"name": "data"}}` becomes `data`; a plain string is unchanged.
fn source(value: Option<&Value>) -> String {
    match value {
        Some(Value::Object(map)) => {
            let named = map.values().find_map(|v| v.get("name").or(v.get("path"))).and_then(Value::as_str);
            let name: String = named.map_or_else(|| map.keys().cloned().collect(), str::to_owned);
            // An upload changes under the same name.
            let digest = map.get("upload").and_then(|upload| upload["digest"].as_str());
            let short = digest.and_then(|digest| digest.trim_start_matches("sha256:").get(..8));
            short.map_or(name.clone(), |short| format!("{name}@{short}"))
        }
        Some(other) => text("", other),
        None => String::new(),
    }
}

/// Whether a value may be secret: file content, a variable with a sensitive name, or a URL with a password.
fn is_secret(path: &str, before: Option<&str>, after: Option<&str>) -> bool {
    let is_content = path.ends_with(".content") && (path.starts_with("secrets.") || path.starts_with("configs."));
    let name = path.strip_prefix("container.environment.").map(str::to_ascii_uppercase);
    let by_name = name.is_some_and(|name| SECRET_WORDS.iter().any(|word| name.contains(word)));
    let of_route = path.starts_with("routes.") && (path.ends_with(".middlewares") || path.ends_with(".certificate"));
    is_content
        || path.starts_with("variables.")
        || of_route
        || by_name
        || [before, after].into_iter().flatten().any(has_credentials)
}

/// Detects URLs such as `postgres://user:password@host`.
fn has_credentials(text: &str) -> bool {
    text.split("://").skip(1).any(|rest| {
        let authority = rest.split(['/', '?', ' ', '"']).next().unwrap_or_default();
        authority.rsplit_once('@').is_some_and(|(user, _)| user.contains(':'))
    })
}

#[cfg(test)]
mod tests;
