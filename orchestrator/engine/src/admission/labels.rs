//! Validates node labels: key syntax, value size and label count.
//!
//! Applies only to labels set by operators, not to an agent's own. Errors never quote a value.

use proto_model::limits::{NODE_LABEL_KEY_MAX_BYTES, NODE_LABEL_VALUE_MAX_BYTES, NODE_LABELS_MAX};
use std::collections::{BTreeMap, BTreeSet};

use super::problem;
use crate::outcome::FieldProblem;

/// Returns all problems with a change to a node's labels; empty if it is valid.
pub fn admit(
    present: &BTreeMap<String, String>,
    set: &BTreeMap<String, String>,
    remove: &BTreeSet<String>,
) -> Vec<FieldProblem> {
    let gained = set.keys().filter(|key| !present.contains_key(*key)).count();
    let lost = remove.iter().filter(|key| present.contains_key(*key)).count();
    let most = (present.len() + gained).saturating_sub(lost).max(set.len()).max(remove.len());
    if most > NODE_LABELS_MAX {
        let message = format!("the node would have {most} labels, but at most {NODE_LABELS_MAX} are allowed");
        return vec![problem("labels", &message, "remove unused labels with `ctl node label NODE KEY-`")];
    }
    let mut problems: Vec<FieldProblem> = set.keys().chain(remove).filter_map(|key| wrong_key(key)).collect();
    problems.extend(set.iter().filter_map(|(key, value)| wrong_value(key, value)));
    for key in set.keys().filter(|key| remove.contains(*key)) {
        problems.push(problem(
            &field(key),
            "is both set and removed in the same request",
            "either set the label or remove it",
        ));
    }
    problems
}

fn wrong_key(key: &str) -> Option<FieldProblem> {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'/' | b'-');
    if (1..=NODE_LABEL_KEY_MAX_BYTES).contains(&key.len()) && key.bytes().all(is_allowed) {
        return None;
    }
    let message =
        format!("a label key must consist of 1 to {NODE_LABEL_KEY_MAX_BYTES} letters, digits, `.`, `_`, `/` and `-`");
    Some(problem(&field(key), &message, "choose another key, such as `disk` or `example.com/zone`"))
}

fn wrong_value(key: &str, value: &str) -> Option<FieldProblem> {
    if value.len() > NODE_LABEL_VALUE_MAX_BYTES {
        let message =
            format!("the value has {} bytes, but at most {NODE_LABEL_VALUE_MAX_BYTES} are allowed", value.len());
        return Some(problem(&field(key), &message, "choose a shorter value"));
    }
    let has_control = value.chars().any(char::is_control);
    has_control.then(|| problem(&field(key), "the value contains a control character", "write the value on one line"))
}

/// The field path for errors. The key may be invalid, so it is truncated and stripped of control characters.
fn field(key: &str) -> String {
    let plain = key.chars().map(|c| if c.is_control() { ' ' } else { c });
    format!("labels.{}", plain.take(NODE_LABEL_KEY_MAX_BYTES).collect::<String>())
}
