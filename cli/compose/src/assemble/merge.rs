//! Merges Compose files (Compose Specification, section 13). Maps merge, lists append, scalars and commands are
//! replaced. Ports, mounts, configs and secrets merge by identity. Handles `!reset` and `!override`.
//!
//! Reads no files and validates no values. Called by `assemble`.

use std::collections::BTreeMap;

use super::super::tree::{Entry, Mark, Merging, Node, Scalar, Value};
use crate::context::Context;
use crate::notice_kind::NoticeKind;
use crate::windows_paths::split_mount;

/// A key path, as a linked list from leaf to root.
#[derive(Clone, Copy)]
pub struct Path<'p> {
    key: &'p str,
    above: Option<&'p Path<'p>>,
}

impl<'p> Path<'p> {
    pub fn top(key: &'p str) -> Path<'p> {
        Path { key, above: None }
    }

    pub fn below(&'p self, key: &'p str) -> Path<'p> {
        Path { key, above: Some(self) }
    }

    /// The keys from root to leaf.
    pub fn keys(&self) -> Vec<&'p str> {
        let mut keys = self.above.map(Path::keys).unwrap_or_default();
        keys.push(self.key);
        keys
    }
}

/// How two values of the same key are merged.
enum Rule {
    /// By YAML type: maps merge, lists append, scalars are replaced.
    Plain,
    /// The later value wins.
    Replace,
    /// A map, or a list of `NAME=VALUE`.
    Pairs,
    /// A map, or a list of its keys. The function gives the implied value of a listed key.
    Names(fn(Mark) -> Node),
    /// A map, or a string as shorthand for the given key.
    Expanded(&'static str),
    /// A list or a single string. An item replaces an earlier one for which the function returns the same key.
    Unique(fn(&Node) -> Option<String>),
    /// Logging options merge only if the driver does not change.
    Logging,
}

fn rule(path: &Path<'_>) -> Rule {
    let keys = path.keys();
    let below_service = match keys.as_slice() {
        ["services" | "jobs", _, below @ ..] => below,
        ["volumes", _, "x-wherry", "backup", "before" | "after"] => return Rule::Replace,
        ["x-wherry", "discovery"] => return Rule::Replace,
        [_, _, "labels"] => return Rule::Pairs,
        _ => return Rule::Plain,
    };
    match below_service {
        ["command" | "entrypoint"] | ["healthcheck", "test"] | ["ulimits", _] => Rule::Replace,
        ["environment" | "labels" | "annotations" | "sysctls"] => Rule::Pairs,
        ["build", "args" | "labels" | "additional_contexts"] | ["deploy", "labels"] => Rule::Pairs,
        ["depends_on"] => Rule::Names(started),
        ["networks" | "models"] => Rule::Names(|at| Node::new(at, Value::Null)),
        ["build"] => Rule::Expanded("context"),
        ["logging"] => Rule::Logging,
        ["ports"] => Rule::Unique(port),
        ["volumes"] => Rule::Unique(mount),
        ["configs"] => Rule::Unique(|item| file(item, "")),
        ["secrets"] => Rule::Unique(|item| file(item, "/run/secrets")),
        ["devices"] => Rule::Unique(mount),
        ["env_file"] => Rule::Unique(|item| text_of(item, "path")),
        [
            "cap_add" | "cap_drop" | "dns" | "dns_opt" | "dns_search" | "expose" | "external_links" | "group_add"
            | "label_file" | "links" | "profiles" | "security_opt" | "tmpfs" | "volumes_from",
        ] => Rule::Unique(|item| text_of(item, "")),
        _ => Rule::Plain,
    }
}

/// Merges the document `over` into `base`.
pub fn documents(cx: &mut Context<'_>, base: Node, over: Node) -> Node {
    match (base.value, over.value) {
        (Value::Map(a), Value::Map(b)) => {
            Node { value: Value::Map(maps(cx, a, b, None)), ..Node::new(base.at, Value::Null) }
        }
        // Not reached: documents that are not maps were rejected when parsed.
        (a, _) => Node::new(base.at, a),
    }
}

/// Merges `over` into `base` by the rule for `path`.
pub fn values(cx: &mut Context<'_>, base: Node, over: Node, path: &Path<'_>) -> Node {
    if over.merging == Merging::Override {
        return over;
    }
    match rule(path) {
        Rule::Replace => over,
        Rule::Plain => plain(cx, base, over, path),
        Rule::Pairs | Rule::Names(_) | Rule::Expanded(_) => {
            let (base, over) = (long_form(base, path), long_form(over, path));
            plain(cx, base, over, path)
        }
        Rule::Unique(key) => unique(cx, in_list(base), in_list(over), path, key),
        Rule::Logging => {
            let driver = |node: &Node| node.get("driver").and_then(|e| text_of(&e.value, ""));
            let (a, b) = (driver(&base), driver(&over));
            if a.is_some() && b.is_some() && a != b { over } else { plain(cx, base, over, path) }
        }
    }
}

/// Expands short syntax: lists of `NAME=VALUE` or of names become maps, a single string becomes a list or a map.
pub fn long_form(node: Node, path: &Path<'_>) -> Node {
    match rule(path) {
        Rule::Pairs => expanded(node, pair),
        Rule::Names(value) => expanded(node, |item| match item.value {
            Value::Scalar(scalar) => Ok(Entry { key: scalar.text, at: item.at, value: value(item.at) }),
            _ => Err(item),
        }),
        Rule::Expanded(key) => under(node, key),
        Rule::Unique(_) => in_list(node),
        Rule::Plain | Rule::Replace | Rule::Logging => node,
    }
}

fn plain(cx: &mut Context<'_>, base: Node, over: Node, path: &Path<'_>) -> Node {
    match (base.value, over.value) {
        (Value::Map(a), Value::Map(b)) => Node::new(base.at, Value::Map(maps(cx, a, b, Some(path)))),
        (Value::List(mut a), Value::List(b)) => {
            a.extend(b);
            Node::new(base.at, Value::List(a))
        }
        (Value::Null | Value::Scalar(_), value @ (Value::Map(_) | Value::List(_)))
        | (Value::Null | Value::Scalar(_), value @ Value::Scalar(_)) => Node::new(over.at, value),
        // A null leaves the earlier value unchanged.
        (value, Value::Null) => Node::new(base.at, value),
        (a, b) => {
            let (base, over) = (Node::new(base.at, a), Node::new(over.at, b));
            let place = cx.elsewhere(base.at, over.at);
            let message = format!(
                "`{}` is {} here but {} {place}, so the values cannot be merged",
                path.keys().join("."),
                over.describe(),
                base.describe()
            );
            cx.problem(over.at, message, "write both values in the same form, or put `!override` before this value");
            cx.silence(over.at);
            over
        }
    }
}

/// Merges two maps key by key.
fn maps(cx: &mut Context<'_>, mut base: Vec<Entry>, over: Vec<Entry>, path: Option<&Path<'_>>) -> Vec<Entry> {
    let mut places: BTreeMap<String, usize> = base.iter().enumerate().map(|(n, e)| (e.key.clone(), n)).collect();
    let mut gone = Vec::new();
    for entry in over {
        let name = entry.key.clone();
        let below = path.map_or(Path::top(&name), |path| path.below(&name));
        let place = places.get(&entry.key).copied().filter(|place| !gone.contains(place));
        match (entry.value.merging, place) {
            (Merging::Reset, place) => {
                reset(cx, &entry, &below, place.is_some());
                gone.extend(place);
            }
            (_, None) => {
                places.insert(name.clone(), base.len());
                base.push(entry);
            }
            (_, Some(place)) => {
                let earlier = std::mem::replace(&mut base[place].value, Node::new(entry.at, Value::Null));
                let replaces = entry.value.merging == Merging::Override || stands_alone(&entry.value, &below);
                if replaces {
                    cx.replaced(below.keys().join("."), base[place].at, entry.at);
                }
                let at = if replaces { entry.at } else { base[place].at };
                base[place] = Entry { key: entry.key, at, value: values(cx, earlier, entry.value, &below) };
            }
        }
    }
    let mut index = 0;
    base.retain(|_| {
        index += 1;
        !gone.contains(&(index - 1))
    });
    base
}

/// Whether `over` completely replaces the earlier value.
fn stands_alone(over: &Node, path: &Path<'_>) -> bool {
    match rule(path) {
        Rule::Replace => true,
        Rule::Plain => matches!(over.value, Value::Scalar(_)),
        _ => false,
    }
}

fn reset(cx: &mut Context<'_>, entry: &Entry, path: &Path<'_>, is_there: bool) {
    let path = path.keys().join(".");
    if !is_there {
        let text = format!("`!reset` has no effect: no earlier file has `{path}`");
        cx.notice(NoticeKind::NothingToReset, entry.at, text);
    }
    cx.understood(path, entry.at);
}

/// Removes the `!reset` entries left after merging, whose keys no earlier file had.
pub fn settle(cx: &mut Context<'_>, node: &mut Node) {
    settle_below(cx, node, None);
}

fn settle_below(cx: &mut Context<'_>, node: &mut Node, path: Option<&Path<'_>>) {
    match &mut node.value {
        Value::Map(entries) => entries.retain_mut(|entry| {
            if entry.value.merging == Merging::Reset {
                let key = entry.key.clone();
                reset(cx, entry, &path.map_or(Path::top(&key), |path| path.below(&key)), false);
                return false;
            }
            let below = path.map_or(Path::top(&entry.key), |path| path.below(&entry.key));
            settle_below(cx, &mut entry.value, Some(&below));
            true
        }),
        Value::List(items) => items.iter_mut().for_each(|item| settle_below(cx, item, path)),
        Value::Null | Value::Scalar(_) => {}
    }
}

/// Converts a list to the equivalent map. Returns it unchanged if an item cannot be converted.
fn expanded(node: Node, entry: impl Fn(Node) -> Result<Entry, Node>) -> Node {
    let Value::List(items) = &node.value else { return node };
    let mut entries: Vec<Entry> = Vec::with_capacity(items.len());
    for item in items {
        let Ok(entry) = entry(item.clone()) else { return node };
        match entries.iter_mut().find(|e| e.key == entry.key) {
            Some(earlier) => *earlier = entry,
            None => entries.push(entry),
        }
    }
    Node { value: Value::Map(entries), ..node }
}

/// `NAME=VALUE`, or a name without a value.
fn pair(item: Node) -> Result<Entry, Node> {
    let Value::Scalar(scalar) = &item.value else { return Err(item) };
    let (key, value) = match scalar.text.split_once('=') {
        Some((key, value)) => {
            let text = Scalar { text: value.to_owned(), plain: false, substituted: scalar.substituted };
            (key.to_owned(), Value::Scalar(text))
        }
        None => (scalar.text.clone(), Value::Null),
    };
    Ok(Entry { key, at: item.at, value: Node::new(item.at, value) })
}

/// The long form of a short `depends_on` entry: `condition: service_started`.
fn started(at: Mark) -> Node {
    let text = Scalar { text: "service_started".to_owned(), plain: false, substituted: false };
    let condition = Entry { key: "condition".to_owned(), at, value: Node::new(at, Value::Scalar(text)) };
    Node::new(at, Value::Map(vec![condition]))
}

fn under(node: Node, key: &str) -> Node {
    let Value::Scalar(_) = node.value else { return node };
    let at = node.at;
    Node { merging: node.merging, ..Node::new(at, Value::Map(vec![Entry { key: key.to_owned(), at, value: node }])) }
}

fn in_list(node: Node) -> Node {
    let Value::Scalar(_) = node.value else { return node };
    Node { merging: node.merging, ..Node::new(node.at, Value::List(vec![node])) }
}

/// Appends the list `over` to `base`; an item replaces an earlier one with the same `key`.
fn unique(cx: &mut Context<'_>, base: Node, over: Node, path: &Path<'_>, key: fn(&Node) -> Option<String>) -> Node {
    let (Value::List(a), Value::List(b)) = (&base.value, &over.value) else { return plain(cx, base, over, path) };
    let (mut items, at) = (a.clone(), base.at);
    let mut places: BTreeMap<String, usize> =
        items.iter().enumerate().filter_map(|(n, item)| Some((key(item)?, n))).collect();
    for item in b {
        let name = key(item);
        match name.as_ref().and_then(|name| places.get(name)) {
            Some(place) => {
                cx.replaced(format!("{}[{place}]", path.keys().join(".")), items[*place].at, item.at);
                items[*place] = item.clone();
            }
            None => {
                places.extend(name.map(|name| (name, items.len())));
                items.push(item.clone());
            }
        }
    }
    Node::new(at, Value::List(items))
}

/// The text of a scalar, or of a key of a map.
fn text_of(node: &Node, key: &str) -> Option<String> {
    match &node.value {
        Value::Scalar(scalar) => Some(scalar.text.clone()),
        Value::Map(_) => match &node.get(key)?.value.value {
            Value::Scalar(scalar) => Some(scalar.text.clone()),
            _ => None,
        },
        _ => None,
    }
}

/// The merge key of a port: host address, published port, container port and protocol.
fn port(item: &Node) -> Option<String> {
    let (ip, published, target, protocol) = match &item.value {
        Value::Scalar(scalar) => {
            let (rest, protocol) = scalar.text.split_once('/').unwrap_or((&scalar.text, "tcp"));
            let (host, target) = rest.rsplit_once(':').unwrap_or(("", rest));
            let (ip, published) = match host.rsplit_once(':') {
                Some((ip, published)) => (ip, published),
                None => ("", host),
            };
            (ip.to_owned(), published.to_owned(), target.to_owned(), protocol.to_owned())
        }
        Value::Map(_) => {
            let part = |key: &str| item.get(key).and_then(|e| text_of(&e.value, ""));
            let protocol = part("protocol").unwrap_or_else(|| "tcp".to_owned());
            (part("host_ip").unwrap_or_default(), part("published").unwrap_or_default(), part("target")?, protocol)
        }
        _ => return None,
    };
    let ip = if ip == "0.0.0.0" { "" } else { ip.trim_matches(['[', ']']) };
    Some(format!("{ip} {published} {target} {}", protocol.to_lowercase()))
}

fn mount(item: &Node) -> Option<String> {
    let target = match &item.value {
        Value::Scalar(scalar) => {
            let mut parts = split_mount(&scalar.text, cfg!(windows)).into_iter();
            let first = parts.next()?;
            parts.next().unwrap_or(first).to_owned()
        }
        _ => text_of(item, "target")?,
    };
    Some(target.trim_end_matches('/').to_owned())
}

/// The merge key of a config or secret: its path in the container.
fn file(item: &Node, directory: &str) -> Option<String> {
    let name = match &item.value {
        Value::Map(_) => text_of(item, "target").or_else(|| text_of(item, "source"))?,
        _ => text_of(item, "")?,
    };
    Some(if name.starts_with('/') { name } else { format!("{directory}/{name}") })
}
