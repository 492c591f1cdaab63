//! Notifications as plain text, for people. Pure.

use proto::revision::Wall;
use proto::states::{AlertKind, Severity};

use crate::engine::model::Notification;
use crate::engine::words::span;

/// One line: `CRITICAL: host beta is down`.
pub fn headline(notification: &Notification) -> String {
    let Notification { alert, began, ended, .. } = notification;
    match (ended, alert.severity) {
        (Some(ended), _) => format!("RESOLVED after {}: {}", span(ended.0.saturating_sub(began.0)), alert.summary),
        _ if alert.kind == AlertKind::ImageSummary => format!("NOTICE: {}", alert.summary),
        (None, Severity::Critical) => format!("CRITICAL: {}", alert.summary),
        (None, Severity::Warning) => format!("WARNING: {}", alert.summary),
    }
}

/// The headline of the gravest, and how many others there are.
pub fn title(batch: &[Notification]) -> String {
    let gravest = batch.iter().rev().max_by_key(|one| (one.ended.is_none(), one.alert.severity));
    let more = if batch.len() > 1 { format!(" (and {} more)", batch.len() - 1) } else { String::new() };
    gravest.map(headline).unwrap_or_default() + &more
}

/// The lines below the headline. Those of the affected services come last, since a receiver's limit may cut them off.
pub fn details(Notification { alert, ended, .. }: &Notification) -> Vec<String> {
    if ended.is_some() {
        return Vec::new();
    }
    let parts = [("cause", &alert.cause), ("next", &alert.next), ("more", &alert.command)];
    let lines = parts.into_iter().filter(|(_, text)| !text.is_empty()).map(|(name, text)| format!("{name}: {text}"));
    lines.chain(alert.affected.values().flatten().map(|line| format!("- {line}"))).collect()
}

/// The whole message, with at most `max` bytes after `escape`. Each notification gets an equal share, and keeps at least
/// its headline's beginning.
pub fn message(cluster: &str, batch: &[Notification], max: usize, escape: fn(char) -> Option<&'static str>) -> String {
    let footer = format!("Wherry cluster {cluster}");
    let share = max.saturating_sub(footer.len()) / batch.len().max(1);
    let block = |one: &Notification| [vec![headline(one)], details(one)].concat().join("\n");
    batch.iter().map(|one| cut(&block(one), share.saturating_sub(2), escape) + "\n\n").collect::<String>() + &footer
}

/// Escapes text, and cuts it to `max` bytes between two characters.
pub fn cut(text: &str, max: usize, escape: fn(char) -> Option<&'static str>) -> String {
    const ELLIPSIS: &str = "...";
    let (mut escaped, mut fits, mut buffer) = (String::new(), 0, [0; 4]);
    for c in text.chars() {
        escaped.push_str(escape(c).unwrap_or(c.encode_utf8(&mut buffer)));
        if escaped.len() > max {
            escaped.truncate(fits);
            return escaped + ELLIPSIS;
        } else if escaped.len() + ELLIPSIS.len() <= max {
            fits = escaped.len();
        }
    }
    escaped
}

pub fn verbatim(_: char) -> Option<&'static str> {
    None
}

pub fn rfc3339(at: Wall) -> String {
    let at = i64::try_from(at.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    at.unwrap_or_default().to_string()
}
