//! Where Wherry's own keys belong, for the messages about one that is misplaced or misspelt. Used by `Fields::finish`.
//!
//! Compose lets every key that begins with `x-` pass, so without a warning such a slip would silently cost a backup.

use std::collections::BTreeSet;

use crate::suggest::nearest;
use crate::tree::Entry;

pub const EXTENSION: &str = "x-wherry";
const TOP_LEVEL: &str = "the top-level `x-wherry`";

/// Each place, with the keys that are likely to stray from it.
const PLACES: &[(&str, &[&str])] = &[
    (TOP_LEVEL, &["discovery", "otel"]),
    (
        "a service's `x-wherry`",
        &[
            "health",
            "http",
            "drain",
            "update",
            "scale",
            "placement",
            "shared_storage",
            "on_lost",
            "lost_after",
            "scheduler_labels",
            "auto_update",
        ],
    ),
    ("a service's `deploy`", &["placement"]),
    (
        "a service's `x-wherry.http`",
        &[
            "host",
            "allow",
            "basic_auth",
            "forward_auth",
            "rate_limit",
            "max_body",
            "cors",
            "redirect",
            "error_threshold",
        ],
    ),
    ("a service's `x-wherry.update`", &["canary", "blue_green", "deadline", "on_errors", "overlap"]),
    ("a service's `x-wherry.auto_update`", &["min_age"]),
    ("a service's `x-wherry.placement`", &["beside", "away_from"]),
    ("a service's `healthcheck`", &["timeout", "retries"]),
    ("a job's `x-wherry`", &["timeout", "retries", "every_node"]),
    ("a job's `triggers`", &["schedule", "manual"]),
    ("an entry of a job's `triggers.schedule`", &["cron", "timezone", "concurrency", "missed_fires"]),
    ("a top-level volume's `x-wherry`", &["standby", "backup", "max_pause"]),
    ("a top-level volume's `x-wherry.backup`", &["schedule", "timezone", "to", "keep", "before", "after", "exclude"]),
];

/// A longer list of valid keys is no help in a hint.
const KEYS_LISTED: usize = 30;

fn place(key: &str) -> Option<String> {
    let places = Vec::from_iter(PLACES.iter().filter(|(_, keys)| keys.contains(&key)).map(|(place, _)| *place));
    (!places.is_empty()).then(|| places.join(" or "))
}

fn belongs(key: &str) -> Option<String> {
    place(key).map(|place| format!("`{key}` belongs under {place}"))
}

/// The hint for an unknown key that resembles none of the `valid` keys of the map at the path `parent`.
pub fn hint(key: &str, parent: &str, valid: &[&str]) -> String {
    let valid = Vec::from_iter(BTreeSet::from_iter(valid.iter().copied()));
    let listed = (!parent.is_empty() && (1..=KEYS_LISTED).contains(&valid.len()))
        .then(|| format!("the keys here are `{}`", valid.join("`, `")));
    let known = Vec::from_iter(belongs(key).into_iter().chain(listed));
    match key {
        "autoscale" if parent.ends_with(EXTENSION) && valid.contains(&"scale") => "did you mean `scale`?".to_owned(),
        "priority" if parent.ends_with(EXTENSION) => {
            "an admin sets the priority with `ctl quota set PROJECT --priority N`".to_owned()
        }
        _ if !known.is_empty() => known.join("; "),
        _ if parent.is_empty() => {
            "check the key's indentation. If it only holds a YAML anchor, begin its name with `x-`".to_owned()
        }
        _ => "check the key's spelling and indentation, or remove it".to_owned(),
    }
}

/// What to do about an `x-` key that nothing has read, if it seems to be meant for Wherry.
pub fn advice(entry: &Entry, parent: &str, valid: &[&str]) -> Option<String> {
    let key = entry.key.to_ascii_lowercase();
    let inner = Vec::from_iter(entry.value.entries().iter().filter_map(|inner| belongs(&inner.key)));
    if let Some(joined) = key.strip_prefix(EXTENSION).and_then(|rest| rest.strip_prefix(['.', '-', '_', ':', '/'])) {
        let first = joined.split('.').next().unwrap_or(joined);
        // Such as `x-wherry-backup: &backup`.
        let may_hold_anchor = parent.is_empty() && !key.contains('.') && place(first).as_deref() != Some(TOP_LEVEL);
        let nested = || "write `x-wherry:`, and the setting as a key below it".to_owned();
        return (!may_hold_anchor)
            .then(|| belongs(first).map_or_else(nested, |place| format!("{place}; {}", nested())));
    }
    if nearest(&key, [EXTENSION]).is_some() && (key.starts_with("x-w") || !inner.is_empty()) {
        return Some(match inner[..] {
            _ if valid.contains(&EXTENSION) => "did you mean `x-wherry`?".to_owned(),
            [] => "`x-wherry` belongs at the top level, or directly under a service, a job or a top-level volume"
                .to_owned(),
            _ => inner.join("; "),
        });
    }
    let bare = key.strip_prefix("x-")?;
    let is_within = parent.split('.').any(|part| part == EXTENSION);
    if is_within && valid.contains(&bare) {
        return Some(format!("to use it, write `{bare}`"));
    }
    // Elsewhere, most such keys hold anchors or are for other tools.
    belongs(bare).filter(|_| {
        is_within || !parent.is_empty() && matches!(bare, "backup" | "standby" | "http" | "scale" | "auto_update")
    })
}
