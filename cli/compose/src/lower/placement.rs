//! `deploy.placement`: scheduling constraints and preferences (Compose Deploy Specification).
//!
//! Checks attribute names only, not actual nodes. Called by `deploy`.

use proto_model::limits::REPLICAS_MAX;
use proto_model::spec::{Constraint, PlacementSpec, ServiceMode};

use super::super::tree::{Mark, shorten};
use crate::context::{Context, Field};
use crate::notice_kind::NoticeKind;

/// Attributes that nodes have, besides labels.
const ATTRIBUTES: [&str; 4] = ["node.id", "node.hostname", "node.platform.os", "node.platform.arch"];
const LABEL: &str = "node.labels.";
const KNOWN: &str = "write node.labels.KEY, node.hostname, node.id, node.platform.os or node.platform.arch";
const FORM: &str = "write ATTRIBUTE==VALUE or ATTRIBUTE!=VALUE, such as node.labels.zone==a";

pub fn placement(cx: &mut Context<'_>, field: &Field<'_>, mode: ServiceMode) -> PlacementSpec {
    let mut placement = PlacementSpec::default();
    let Some(mut keys) = cx.map(field) else { return placement };
    if let Some(field) = keys.take("constraints") {
        for item in cx.list(&field).unwrap_or_default() {
            let Some(text) = cx.filled_text(&item) else { continue };
            placement.constraints.extend(constraint(cx, &item, text));
        }
    }
    if let Some(field) = keys.take("preferences") {
        for item in cx.list(&field).unwrap_or_default() {
            placement.spread.extend(preference(cx, &item));
        }
        if mode == ServiceMode::Global && !placement.spread.is_empty() {
            let text = format!("`{}` has no effect with `mode: global`: the service runs on every node", field.path);
            cx.notice(NoticeKind::NoEffect, field.at, text);
            placement.spread.clear();
        }
    }
    let most = keys.take("max_replicas_per_node");
    if let Some(field) = most.as_ref().filter(|_| mode == ServiceMode::Global) {
        let message = format!("`{}` conflicts with `mode: global`, which runs one container per node", field.path);
        cx.problem(field.at, message, "remove this key, or use `mode: replicated`");
    }
    let most = most.and_then(|f| cx.whole(&f, 0, REPLICAS_MAX.into()));
    placement.max_per_node = most.and_then(|n| u32::try_from(n).ok()).unwrap_or_default();
    keys.finish(cx, &[]);
    placement
}

fn constraint(cx: &mut Context<'_>, item: &Field<'_>, text: &str) -> Option<Constraint> {
    let split = |operator: &str, equal: bool| text.split_once(operator).map(|(a, v)| (a.trim(), equal, v.trim()));
    let Some((attribute, equal, value)) = split("==", true).or_else(|| split("!=", false)) else {
        let message = format!("`{}`: `{}` is not a constraint", item.path, shorten(text));
        cx.problem(item.node.at, message, FORM);
        return None;
    };
    if value.is_empty() {
        cx.problem(
            item.node.at,
            format!("`{}` has no value to compare `{}` with", item.path, shorten(attribute)),
            FORM,
        );
        return None;
    }
    if attribute == "node.role" {
        return role(cx, item, equal, value);
    }
    is_attribute(cx, &item.path, item.node.at, attribute).then(|| Constraint {
        attribute: attribute.to_owned(),
        equal,
        value: value.to_owned(),
    })
}

/// Swarm's `node.role`. A manager is a node on a server's host. Every node counts as a worker, so that a stack also runs
/// on a cluster in which all hosts are servers.
fn role(cx: &mut Context<'_>, item: &Field<'_>, equal: bool, value: &str) -> Option<Constraint> {
    match (value.to_ascii_lowercase().as_str(), equal) {
        ("worker", true) | ("manager", false) => {
            let text = format!(
                "`{}` has no effect: this `node.role` constraint selects workers, and in Wherry every node \
                 is a worker",
                item.path
            );
            cx.notice(NoticeKind::NoEffect, item.at, text);
            None
        }
        ("worker", false) | ("manager", true) => {
            let text = format!(
                "`{}` selects Swarm managers. In Wherry, it selects the nodes that also run a Wherry server (the \
                 control plane)",
                item.path
            );
            cx.notice(NoticeKind::Reinterpreted, item.at, text);
            Some(Constraint { attribute: "node.role".to_owned(), equal: true, value: "manager".to_owned() })
        }
        _ => {
            let message = format!("`{}`: `{}` is not a valid role", item.path, shorten(value));
            cx.problem(item.node.at, message, "use `manager` or `worker`");
            None
        }
    }
}

fn preference(cx: &mut Context<'_>, item: &Field<'_>) -> Option<String> {
    let mut keys = cx.map(item)?;
    let spread = keys.take("spread");
    keys.finish(cx, &[]);
    let Some(spread) = spread else {
        cx.problem(item.at, format!("`{}` has no `spread`", item.path), "write `spread: node.labels.KEY`");
        return None;
    };
    let text = cx.filled_text(&spread)?.trim();
    is_attribute(cx, &spread.path, spread.node.at, text).then(|| text.to_owned())
}

/// Whether `attribute` is a valid node attribute; reports an error if not.
fn is_attribute(cx: &mut Context<'_>, path: &str, at: Mark, attribute: &str) -> bool {
    if ATTRIBUTES.contains(&attribute) || attribute.strip_prefix(LABEL).is_some_and(|key| !key.is_empty()) {
        return true;
    }
    let hint = match attribute.strip_prefix("engine.labels.") {
        Some(key) => {
            let key = shorten(key);
            let engines = "Docker Engine labels are not used for placement";
            format!("{engines}: label the node (`ctl node label`), and write {LABEL}{key}")
        }
        None => KNOWN.to_owned(),
    };
    cx.problem(at, format!("`{path}`: nodes have no attribute `{}`", shorten(attribute)), &hint);
    false
}
