//! Schedules in English. The words come from the parsed values, so they say what will happen and not what was typed.

use crate::pattern::{LAST_DAY, Pattern, Values};

pub const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
pub const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
/// More times of day than these are described by their fields.
const TIMES_LISTED: usize = 4;

pub(crate) fn of_interval(seconds: u64) -> String {
    let units = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
    let (length, unit) = units.into_iter().find(|(length, _)| seconds.is_multiple_of(*length)).unwrap_or((1, "second"));
    match seconds / length {
        1 => format!("every {unit}"),
        count => format!("every {count} {unit}s"),
    }
}

pub(crate) fn of_pattern(pattern: &Pattern) -> String {
    let [seconds, minutes, hours] = [pattern.seconds, pattern.minutes, pattern.hours].map(|values| from(values, 0));
    let times = match seconds[..] {
        [second] if hours.len() * minutes.len() <= TIMES_LISTED => clock_times(&hours, &minutes, second),
        [0] => by_fields(&[("minute", &minutes, 60), ("hour", &hours, 24)]),
        _ => by_fields(&[("second", &seconds, 60), ("minute", &minutes, 60), ("hour", &hours, 24)]),
    };
    match dates(pattern) {
        Some(dates) => format!("{times} {dates}"),
        None if hours.len() > TIMES_LISTED && step(&hours, 24).is_some() => times,
        None => format!("{times} every day"),
    }
}

fn from(values: Values, first: i8) -> Vec<usize> {
    values.starting_at(first).map(|value| value.unsigned_abs().into()).collect()
}

fn clock_times(hours: &[usize], minutes: &[usize], second: usize) -> String {
    let second = &if second == 0 { String::new() } else { format!(":{second:02}") };
    let times =
        hours.iter().flat_map(|hour| minutes.iter().map(move |minute| format!("{hour:02}:{minute:02}{second}")));
    format!("at {}", joined(times.collect(), "and"))
}

/// Each field is its unit, its values and its period. The smallest unit comes first.
fn by_fields(fields: &[(&str, &[usize], usize)]) -> String {
    let (mut parts, mut repeats) = (Vec::new(), false);
    for (unit, values, period) in fields {
        let step = step(values, *period);
        parts.push(match step {
            Some(1) if repeats => continue,
            Some(1) => format!("every {unit}"),
            Some(step) if parts.is_empty() => format!("every {step} {unit}s"),
            Some(2) => format!("every 2nd {unit}"),
            Some(3) => format!("every 3rd {unit}"),
            Some(step) => format!("every {step}th {unit}"),
            None if parts.is_empty() => format!("at {}", numbered(unit, values)),
            None => numbered(unit, values),
        });
        repeats = step.is_some();
    }
    parts.join(" of ")
}

/// The distance between values that start at 0 and divide the period evenly, which the minutes `*/7` do not.
fn step(values: &[usize], period: usize) -> Option<usize> {
    let step = *values.get(1)?;
    (period.is_multiple_of(step) && values.iter().copied().eq((0..period).step_by(step))).then_some(step)
}

/// `None` means every day of the year.
fn dates(pattern: &Pattern) -> Option<String> {
    let [days, months, mut weekdays] = [pattern.days, pattern.months, pattern.weekdays].map(|values| from(values, 1));
    weekdays.extend(pattern.weekdays.has(0).then_some(7));
    let months = (months.len() < MONTHS.len()).then(|| ranges(&months, "and", |month| MONTHS[month - 1].to_owned()));
    let in_months = months.as_ref().map(|months| format!(" in {months}")).unwrap_or_default();
    let named = |conjunction| ranges(&weekdays, conjunction, |day| WEEKDAYS[day - 1].to_owned());
    let mut of_month = Vec::from_iter((!days.is_empty()).then(|| numbered("day", &days)));
    of_month.extend(pattern.days.has(LAST_DAY).then(|| "the last day".to_owned()));
    let on_days = format!("on {} of {}", joined(of_month, "and"), months.as_deref().unwrap_or("every month"));
    match (days.len() < 31, weekdays.len() < WEEKDAYS.len(), pattern.needs_both_days()) {
        (true, true, true) => Some(format!("{on_days}, if that is a {}", named("or"))),
        (true, true, false) => Some(format!("{on_days}, and also on every {}{in_months}", named("and"))),
        (true, false, true) => Some(on_days),
        (false, true, true) => Some(format!("every {}{in_months}", named("and"))),
        _ => months.map(|_| format!("every day{in_months}")),
    }
}

fn numbered(unit: &str, values: &[usize]) -> String {
    format!("{unit}{} {}", if values.len() > 1 { "s" } else { "" }, ranges(values, "and", |value| value.to_string()))
}

fn ranges(values: &[usize], conjunction: &str, name: fn(usize) -> String) -> String {
    let items = values.chunk_by(|one, next| one + 1 == *next).flat_map(|run| match run {
        [first, _, .., last] => vec![format!("{} to {}", name(*first), name(*last))],
        _ => run.iter().copied().map(name).collect(),
    });
    joined(items.collect(), conjunction)
}

fn joined(mut items: Vec<String>, conjunction: &str) -> String {
    let last = items.pop().unwrap_or_default();
    if items.is_empty() { last } else { format!("{} {conjunction} {last}", items.join(", ")) }
}
