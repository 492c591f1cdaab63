//! Keeps the agent's saved lists readable for version 0.4.0, so that `wherry cluster upgrade --undo` loses nothing.
//!
//! That version takes a file with an unknown field for damaged, but ignores the end of its first line. So the fields
//! that were added since are cut out of the JSON, and `ledger` stores them there. The test `saved_fields` of
//! `conventions` fails for a new field that is not listed here.

use serde_json::Value;
use std::collections::BTreeMap;

/// JSON pointers, in which `*` stands for every key or index.
const LATER: &[&str] = &[
    "/egress",
    "/gateway/middleware_fingerprints",
    "/keep_removed_as",
    "/services/*/1/network/maintenance",
    "/tasks/*/container/mounts/*/source/image/image_id",
    "/tasks/*/data_checks/*/is_reverted",
    "/tasks/*/fingerprints",
    "/tasks/*/kept_paths",
    "/tasks/*/sync",
];

/// By the entries of `LATER`: the pointers of the objects that had the field, with its values.
type Cut = BTreeMap<String, Vec<(String, Value)>>;

/// Returns the JSON without the later fields, and those as one line if there are any.
pub fn split(json: Vec<u8>) -> serde_json::Result<(Vec<u8>, Option<String>)> {
    let text = String::from_utf8_lossy(&json);
    if !LATER.iter().any(|pattern| text.contains(&format!("\"{}\":", parts(pattern).1))) {
        return Ok((json, None));
    }
    let (mut all, mut cut) = (serde_json::from_slice::<Value>(&json)?, Cut::new());
    for pattern in LATER {
        let (parents, field) = parts(pattern);
        for parent in matches(&all, parents) {
            if let Some(value) = all.pointer_mut(&parent).and_then(|at| at.as_object_mut()?.remove(field)) {
                cut.entry((*pattern).to_owned()).or_default().push((parent, value));
            }
        }
    }
    Ok((serde_json::to_vec(&all)?, Some(serde_json::to_string(&cut)?)))
}

/// Undoes `split`. The fields of a yet later version are left out.
pub fn join(json: &[u8], later: &str) -> serde_json::Result<Vec<u8>> {
    let (mut all, cut) = (serde_json::from_slice::<Value>(json)?, serde_json::from_str::<Cut>(later)?);
    for (pattern, values) in cut.into_iter().filter(|(pattern, _)| LATER.contains(&pattern.as_str())) {
        for (parent, value) in values {
            if let Some(object) = all.pointer_mut(&parent).and_then(Value::as_object_mut) {
                object.insert(parts(&pattern).1.to_owned(), value);
            }
        }
    }
    serde_json::to_vec(&all)
}

fn parts(pattern: &str) -> (&str, &str) {
    pattern.rsplit_once('/').unwrap_or_default()
}

fn matches(all: &Value, pattern: &str) -> Vec<String> {
    let below = |at: &String, step: &str| match all.pointer(at) {
        Some(Value::Array(items)) if step == "*" => (0..items.len()).map(|index| format!("{at}/{index}")).collect(),
        Some(Value::Object(entries)) if step == "*" => {
            entries.keys().map(|key| format!("{at}/{}", key.replace('~', "~0").replace('/', "~1"))).collect()
        }
        _ => vec![format!("{at}/{step}")],
    };
    let steps = pattern.split('/').skip(1);
    steps.fold(vec![String::new()], |found, step| found.iter().flat_map(|at| below(at, step)).collect())
}
