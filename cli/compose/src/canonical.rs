//! Renders a manifest in canonical Compose form: one file, interpolated, long syntax, absolute paths.
//!
//! Does not validate keys. The output means the same as the input, to us and to Compose. Called by `ctl config`.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::id::ProjectName;
use proto_model::spec::{PortMode, PortSpec};
use serde::Serialize;
use serde_json::{Map, Value as Json, json};

use super::assemble::merge::{Path, long_form};
use super::assemble::{self, Assembled};
use super::lower::{environment, ports};
use super::project::host_path;
use super::tree::{Entry, Mark, Node, Scalar, ScalarKind, Value};
use super::words::split_command;
use super::{LoadOptions, Notice, Problem, Sources};
use crate::context::{Context, Field};

/// The resolved manifest that `ctl config` prints.
#[derive(Debug, Clone)]
pub struct Config {
    pub document: Document,
    pub name: Option<ProjectName>,
    pub profiles: BTreeSet<String>,
    /// The variables used for interpolation.
    pub environment: BTreeMap<String, String>,
    /// Warnings from reading and merging the files.
    pub notices: Vec<Notice>,
}

/// A Compose file with its sections in the conventional order.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Document {
    /// Omitted if the name was derived from the directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    pub services: Map<String, Json>,
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub jobs: Map<String, Json>,
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub networks: Map<String, Json>,
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub volumes: Map<String, Json>,
    /// The remaining top-level keys: configs, secrets and `x-` extensions.
    #[serde(flatten)]
    pub others: Map<String, Json>,
}

impl Document {
    /// Renders YAML without folding long lines, which are usually commands.
    pub fn to_yaml(&self) -> String {
        let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
        let text = serde_saphyr::to_string_with_options(self, options).expect("its keys are strings");
        if text.ends_with('\n') { text } else { text + "\n" }
    }
}

/// Reads and merges a manifest without validating its keys. `interpolates`: whether to substitute variables.
pub fn config(options: &LoadOptions, sources: &dyn Sources, interpolates: bool) -> Result<Config, Vec<Problem>> {
    let mut cx = Context::new(sources);
    cx.interpolates = interpolates;
    let assembled = assemble::assemble(options, &mut cx);
    let Some(Assembled { root, name, is_named, profiles }) = assembled.filter(|_| !cx.has_problems()) else {
        return Err(cx.finish().0);
    };
    let files = if interpolates { files(&mut cx, &root) } else { MergedVariables::new() };
    cx.take_variables();
    if cx.has_problems() {
        return Err(cx.finish().0);
    }
    let environment = cx.env(Mark::default()).as_ref().clone();
    let mut document = document(&mut cx, root, files);
    document.name = name.as_ref().filter(|_| is_named).map(ToString::to_string);
    // Ignore other errors in keys; `ctl apply` reports them.
    let (_, notices) = cx.finish();
    Ok(Config { document, name, profiles, environment, notices })
}

/// The environment and labels of each service and job, by its path, with `env_file` and `label_file` merged in.
type MergedVariables = BTreeMap<String, [Map<String, Json>; 2]>;

fn files(cx: &mut Context<'_>, root: &Node) -> MergedVariables {
    let mut files = MergedVariables::new();
    let sections = ["services", "jobs"].into_iter().filter_map(|section| root.get(section));
    let entries = sections.flat_map(|section| section.value.entries().iter().map(|entry| (&section.key, entry)));
    for (section, entry) in entries.filter(|(_, e)| matches!(e.value.value, Value::Map(_))) {
        let field = Field { path: format!("{section}.{}", entry.key), at: entry.at, node: &entry.value };
        let Some(mut keys) = cx.map(&field) else { continue };
        let text = |text: String| Json::String(escaped(&text));
        let variables = environment::resolved(cx, &mut keys).into_iter();
        let variables = variables.map(|(name, value)| (name, value.map_or(Json::Null, text))).collect();
        let labels = environment::labels(cx, &mut keys).into_iter().map(|(name, value)| (name, text(value))).collect();
        files.insert(field.path, [variables, labels]);
    }
    files
}

fn document(cx: &mut Context<'_>, root: Node, mut files: MergedVariables) -> Document {
    let mut document = Document::default();
    let Value::Map(sections) = root.value else { return document };
    for Entry { key, value, .. } in sections {
        let path = Path::top(&key);
        match (key.as_str(), value.value) {
            ("name" | "version", _) | ("services" | "jobs", Value::Null) => {}
            (section @ ("services" | "jobs"), Value::Map(services)) => {
                let rendered = if section == "jobs" { &mut document.jobs } else { &mut document.services };
                for Entry { key, value, .. } in services {
                    let known = files.remove(&format!("{section}.{key}"));
                    let service = service(cx, value, &path.below(&key), known);
                    rendered.insert(key, service);
                }
            }
            // `x-` extensions are copied verbatim, without interpolation.
            (extension, value) if extension.starts_with("x-") => {
                let json = verbatim(&Node::new(Mark::default(), value));
                document.others.insert(key, json);
            }
            (section, written) => {
                let json = canonical(cx, Node { value: written, ..value }, &path);
                match (section, json) {
                    ("networks", Json::Object(map)) => document.networks = map,
                    ("volumes", Json::Object(map)) => document.volumes = map,
                    (_, json) => _ = document.others.insert(key, json),
                }
            }
        }
    }
    document
}

/// Renders a service. `files`: its environment and labels, if `env_file` and `label_file` are being inlined.
fn service(cx: &mut Context<'_>, node: Node, path: &Path<'_>, files: Option<[Map<String, Json>; 2]>) -> Json {
    let Value::Map(entries) = node.value else { return canonical(cx, node, path) };
    let is_known = files.is_some();
    let maps =
        ["environment", "labels"].into_iter().zip(files.into_iter().flatten()).filter(|(_, map)| !map.is_empty());
    let mut out: Map<String, Json> = maps.map(|(key, map)| (key.to_owned(), Json::Object(map))).collect();
    for Entry { key, at, value } in entries {
        let below = path.below(&key);
        let json = match key.as_str() {
            _ if value.value == Value::Null => continue,
            "environment" | "env_file" | "labels" | "label_file" if is_known => continue,
            "ports" => {
                let field = Field { path: below.keys().join("."), at, node: &value };
                let items = cx.list(&field).unwrap_or_default();
                let ports = items.iter().flat_map(|item| match ports::item(cx, item) {
                    Some(ports) => ports.iter().map(port).collect(),
                    None => vec![canonical_item(cx, item.node.clone(), &below)],
                });
                ports.collect()
            }
            _ => canonical(cx, value, &below),
        };
        out.insert(key, json);
    }
    out.into()
}

/// Renders a port. Prefers short syntax for a host address or range, which Compose v1 does not accept in long syntax.
fn port(port: &PortSpec) -> Json {
    let published = match (port.published, port.among) {
        (0, Some(among)) => format!("{}-{}", among.first, among.last),
        (0, None) => String::new(),
        (published, _) => published.to_string(),
    };
    let protocol = port.protocol.as_str();
    let can_be_short = port.name.is_none() && port.mode == PortMode::Ingress;
    if can_be_short && (port.host_ip.is_some() || port.among.is_some()) {
        let ip = match port.host_ip {
            Some(ip) if ip.is_ipv6() => format!("[{ip}]:"),
            Some(ip) => format!("{ip}:"),
            None => String::new(),
        };
        return json!(format!("{ip}{published}:{}/{protocol}", port.target));
    }
    let mode = if port.mode == PortMode::Host { "host" } else { "ingress" };
    let mut long = Map::from_iter([
        ("mode".to_owned(), json!(mode)),
        ("protocol".to_owned(), json!(protocol)),
        ("target".to_owned(), json!(port.target)),
    ]);
    let host_ip = port.host_ip.map(|ip| ip.to_string()).unwrap_or_default();
    let name = port.name.clone().unwrap_or_default();
    for (key, text) in [("published", published), ("host_ip", host_ip), ("name", name)] {
        if !text.is_empty() {
            long.insert(key.to_owned(), json!(text));
        }
    }
    long.into()
}

/// Renders a value in long syntax.
fn canonical(cx: &mut Context<'_>, node: Node, path: &Path<'_>) -> Json {
    let keys = path.keys();
    let node = match keys.as_slice() {
        ["services" | "jobs", _, "command" | "entrypoint"] => words(node),
        ["services" | "jobs", _, "healthcheck", "test"] => shell(node),
        _ => long_form(node, path),
    };
    let at = node.at;
    match node.value {
        Value::Null => Json::Null,
        Value::Scalar(scalar) => self::scalar(cx, at, &scalar, &keys),
        Value::List(items) => items.into_iter().map(|item| canonical_item(cx, item, path)).collect(),
        Value::Map(entries) => {
            let entry = |Entry { key, value, .. }| {
                let json = canonical(cx, value, &path.below(&key));
                (key, json)
            };
            let mut map: Map<String, Json> = entries.into_iter().map(entry).collect();
            if matches!(keys.as_slice(), ["services" | "jobs", _, "build"]) && !map.contains_key("context") {
                map.insert("context".to_owned(), json!(escaped(&cx.dir(at).to_string_lossy())));
            }
            Json::Object(map)
        }
    }
}

/// Renders a list item. It shares the list's `path`, but must not be expanded like the list.
fn canonical_item(cx: &mut Context<'_>, item: Node, path: &Path<'_>) -> Json {
    match item.value {
        Value::Scalar(scalar) => scalar_text(cx, item.at, &scalar, &path.keys()),
        Value::Map(_) => canonical(cx, Node { value: item.value, ..Node::new(item.at, Value::Null) }, path),
        _ => verbatim(&item),
    }
}

fn scalar(cx: &Context<'_>, at: Mark, scalar: &Scalar, keys: &[&str]) -> Json {
    match scalar.kind() {
        ScalarKind::Bool => Json::Bool(scalar.text.eq_ignore_ascii_case("true")),
        ScalarKind::Number => number(&scalar.text),
        ScalarKind::Text => scalar_text(cx, at, scalar, keys),
    }
}

/// Emits a number only if it round-trips unchanged; otherwise a string, which every key accepts too.
fn number(text: &str) -> Json {
    let number: Option<serde_json::Number> = serde_json::from_str(text).ok();
    number.filter(|n| n.to_string() == text).map_or_else(|| json!(text), Json::Number)
}

fn scalar_text(cx: &Context<'_>, at: Mark, scalar: &Scalar, keys: &[&str]) -> Json {
    let absolute = |text: &str| match host_path(cx, at, text) {
        Ok(path) => path.to_string_lossy().into_owned(),
        Err(_) => text.to_owned(),
    };
    // On Windows, a node's path must not get a drive, and one with a drive could not be applied.
    let mounted = |text: &str| if cfg!(windows) { text.to_owned() } else { absolute(text) };
    let text = scalar.text.as_str();
    let text = match keys {
        ["configs" | "secrets", _, "file"] | ["services" | "jobs", _, "build", "context"] if !is_remote(text) => {
            absolute(text)
        }
        ["services" | "jobs", _, "env_file" | "label_file"] | ["services" | "jobs", _, "env_file", "path"] => {
            absolute(text)
        }
        ["services" | "jobs", _, "volumes"] => match text.split_once(':') {
            Some((source, rest)) if is_path(source) => format!("{}:{rest}", mounted(source)),
            _ => text.to_owned(),
        },
        ["services" | "jobs", _, "volumes", "source"] | ["volumes", _, "driver_opts", "device"] if is_path(text) => {
            mounted(text)
        }
        ["services" | "jobs", _, "security_opt"] => match text.split_once(['=', ':']) {
            Some(("seccomp", file)) if !matches!(file, "unconfined" | "builtin") => {
                format!("seccomp={}", absolute(file))
            }
            _ => text.to_owned(),
        },
        _ => text.to_owned(),
    };
    json!(if cx.interpolates { escaped(&text) } else { text })
}

fn is_path(text: &str) -> bool {
    text.starts_with(['/', '.', '~'])
}

/// Whether a build context is a URL or a git repository.
fn is_remote(text: &str) -> bool {
    text.contains("://") || text.starts_with("git@") || text.starts_with("github.com/")
}

/// Escapes `$`, so that the output is not interpolated again.
fn escaped(text: &str) -> String {
    text.replace('$', "$$")
}

/// Splits a command string into a list of arguments.
fn words(node: Node) -> Node {
    let Value::Scalar(scalar) = &node.value else { return node };
    let Ok(split) = split_command(&scalar.text) else { return node };
    list(node.at, split.words)
}

/// Expands a string `healthcheck.test` to `["CMD-SHELL", ...]`.
fn shell(node: Node) -> Node {
    match &node.value {
        Value::Scalar(scalar) => list(node.at, vec!["CMD-SHELL".to_owned(), scalar.text.clone()]),
        _ => node,
    }
}

fn list(at: Mark, texts: Vec<String>) -> Node {
    let item = |text| Node::new(at, Value::Scalar(Scalar { text, plain: false, substituted: false }));
    Node::new(at, Value::List(texts.into_iter().map(item).collect()))
}

/// Converts a YAML node to JSON unchanged.
fn verbatim(node: &Node) -> Json {
    match &node.value {
        Value::Null => Json::Null,
        Value::Scalar(scalar) => match scalar.kind() {
            ScalarKind::Bool => Json::Bool(scalar.text.eq_ignore_ascii_case("true")),
            ScalarKind::Number => number(&scalar.text),
            ScalarKind::Text => json!(scalar.text),
        },
        Value::List(items) => items.iter().map(verbatim).collect(),
        Value::Map(entries) => Json::Object(entries.iter().map(|e| (e.key.clone(), verbatim(&e.value))).collect()),
    }
}
