//! Reads schedules as people type them, and rewrites them to the form that servers of every version read.

use proto_model::spec::Cron;
use proto_schedule::{MONTHS, Schedule, ScheduleError, WEEKDAYS};

use crate::words::duration_ms;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CronError {
    #[error(transparent)]
    Expression(#[from] ScheduleError),
    /// Of the zone that is given beside the expression.
    #[error(transparent)]
    Timezone(ScheduleError),
    #[error("the schedule begins with a time zone, but another one is set for it too; remove one of them")]
    TwoZones,
}

/// An expression that servers can read stays as it is, so that applying it again changes nothing.
pub fn read_cron(text: &str, timezone: &str) -> Result<Cron, CronError> {
    let (zone, rest) = split_zone(text).unwrap_or((timezone, text));
    if !timezone.is_empty() && !zone.eq_ignore_ascii_case(timezone) {
        return Err(CronError::TwoZones);
    }
    let expression = if Schedule::parse(text, zone).is_ok() { text.to_owned() } else { normalised(rest) };
    match Schedule::parse(&expression, zone) {
        Ok(_) => Ok(Cron { expression, timezone: zone.to_owned() }),
        Err(error) if error.is_timezone() && !timezone.is_empty() => Err(CronError::Timezone(error)),
        Err(error) => Err(error.into()),
    }
}

/// The time zone with which a schedule begins, and the rest.
pub fn split_zone(text: &str) -> Option<(&str, &str)> {
    let prefixed = ["CRON_TZ=", "TZ="].iter().find_map(|prefix| text.trim_start().strip_prefix(prefix))?;
    prefixed.split_once(char::is_whitespace)
}

fn normalised(text: &str) -> String {
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    match text.split_once(' ') {
        Some((first, interval)) if first.eq_ignore_ascii_case("@every") => match duration_ms(interval) {
            Ok(ms @ 1..) if ms % 3_600_000 == 0 => format!("@every {}h", ms / 3_600_000),
            Ok(ms @ 1..) if ms % 1_000 == 0 => format!("@every {}s", ms / 1_000),
            _ => format!("@every {interval}"),
        },
        _ if text.starts_with('@') => text.to_ascii_lowercase(),
        // A comma before a wildcard is a stray one. Joining the two would shift the later fields.
        _ if text.contains(", *") => text,
        _ => {
            let joined = text.replace(", ", ",").replace(" ,", ",").replace(" - ", "-");
            joined.split_inclusive(|c: char| !c.is_alphabetic()).map(abbreviated).collect()
        }
    }
}

/// `Tuesday,` and `Tues,` become `Tue,`.
fn abbreviated(part: &str) -> String {
    let (word, separator) = part.split_at(part.find(|c: char| !c.is_alphabetic()).unwrap_or(part.len()));
    let is_meant = |name: &&str| name.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
    let is_long_name = word.len() > 3 && MONTHS.iter().chain(&WEEKDAYS).any(is_meant);
    format!("{}{separator}", if is_long_name { &word[..3] } else { word })
}

/// `None` if the expression is invalid.
pub fn in_words(expression: &str) -> Option<String> {
    Schedule::parse(expression, "").ok().map(|schedule| schedule.in_words())
}

pub fn has_fields(expression: &str, count: usize) -> bool {
    !expression.contains('@') && expression.split_whitespace().count() == count
}

/// A warning, without its subject, for six fields: the sixth may be meant as a year, or be one `*` too many.
pub fn six_fields_warning(expression: &str) -> Option<String> {
    let ours = in_words(expression).filter(|_| has_fields(expression, 6))?;
    let five = Vec::from_iter(expression.split_whitespace().take(5)).join(" ");
    let other = in_words(&five).map(|words| format!(". To run it {words}, write \"{five}\"")).unwrap_or_default();
    Some(format!("has six fields, so the first is read as seconds, and it runs {ours}{other}"))
}
