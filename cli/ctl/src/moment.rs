//! The values of `--since`, `--until` and `--at`: a duration, a date, a time with or without a zone, or a Unix time.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, TimeZone};

use crate::time::{age, now_ms, parse_duration};

/// A time from the cluster's output may be this far ahead of the local clock.
const CLOCKS_DIFFER_MS: u64 = 5_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moment {
    pub unix_ms: u64,
    /// Says how a time without a zone was read, and that a period begins in the future.
    pub note: Option<String>,
}

#[derive(Debug, Clone, Copy)]
enum Bound {
    Since,
    Until,
    At,
}

pub fn parse_since(text: &str) -> Result<Moment, String> {
    let now_ms = now_ms();
    parse(text, Bound::Since, now_ms, &TimeZone::system()).map(|since| noting_future(since, now_ms))
}

/// An empty answer would otherwise read as "nothing has happened".
fn noting_future(since: Moment, now_ms: u64) -> Moment {
    let ahead_ms = since.unix_ms.saturating_sub(now_ms);
    if ahead_ms < CLOCKS_DIFFER_MS {
        return since;
    }
    let future = format!("--since is {} in the future, so nothing before then is shown", age(ahead_ms));
    Moment { note: Some(since.note.map_or(future.clone(), |read| format!("{read}; {future}"))), ..since }
}

pub fn parse_until(text: &str) -> Result<Moment, String> {
    parse(text, Bound::Until, now_ms(), &TimeZone::system())
}

/// For a restore. Of two readings it takes the earlier, as that is before the mistake in either case.
pub fn parse_at(text: &str) -> Result<Moment, String> {
    parse(text, Bound::At, now_ms(), &TimeZone::system())
}

/// The time of an optional flag.
pub fn unix_ms(moment: &Option<Moment>) -> Option<u64> {
    moment.as_ref().map(|moment| moment.unix_ms)
}

/// RFC 3339 with milliseconds and the zone's offset; `None` if the time is not known.
pub fn in_zone(unix_ms: u64, zone: &TimeZone) -> Option<String> {
    let at = Timestamp::from_millisecond(i64::try_from(unix_ms).ok().filter(|ms| *ms != 0)?).ok()?;
    Some(format!("{:.3}", at.display_with_offset(zone.to_offset(at))))
}

fn parse(text: &str, bound: Bound, now_ms: u64, zone: &TimeZone) -> Result<Moment, String> {
    let text = text.trim();
    let ago = || parse_duration(text).ok().map(|span| now_ms.saturating_sub(span.as_millis() as u64));
    if let Some(unix_ms) = unix_time(text).or_else(|| text.parse().ok().map(milliseconds)).or_else(ago) {
        return Ok(Moment { unix_ms, note: None });
    }
    // jiff would ignore a zone in brackets, and an offset that it has just refused.
    let has_zone = text.contains(['[', '+']) || text.matches('-').count() > 2;
    let time = text.parse().ok().filter(|_| !has_zone);
    time.and_then(|time| local(time, bound, zone)).ok_or_else(|| {
        format!(
            "`{text}` is not a time; use a duration (5m), a date (2026-01-31), a local time ('2026-01-31 14:30'), a time \
             with a zone (2026-01-31T14:30:00Z) or a Unix time (1769869800)"
        )
    })
}

/// Seconds, with or without a fraction, or milliseconds. A shorter number is more likely a duration without its unit.
fn unix_time(text: &str) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    match whole.len() {
        9 | 10 => format!("{whole}{fraction:0<3.3}").parse().ok(),
        13 => whole.parse().ok(),
        _ => None,
    }
}

/// At a change of the clocks, the period includes every moment that may have been meant.
fn local(time: DateTime, bound: Bound, zone: &TimeZone) -> Option<Moment> {
    let found = zone.to_ambiguous_timestamp(time);
    let (earlier, later) = (found.earlier().ok()?, found.later().ok()?);
    let (at, reading) = match (found.offset(), bound) {
        (AmbiguousOffset::Unambiguous { .. }, _) => (earlier, "is read as"),
        (AmbiguousOffset::Fold { .. }, Bound::Since | Bound::At) => {
            (earlier, "occurs twice, and is read as the earlier time,")
        }
        (AmbiguousOffset::Fold { .. }, Bound::Until) => (later, "occurs twice, and is read as the later time,"),
        (AmbiguousOffset::Gap { .. }, _) => {
            (zone.following(earlier).next()?.timestamp(), "is skipped when the clocks go forward, and is read as")
        }
    };
    let flag = match bound {
        Bound::Since => "--since",
        Bound::Until => "--until",
        Bound::At => "--at",
    };
    let name = match zone.iana_name() {
        _ if zone.is_unknown() => "UTC, because the local time zone is unknown",
        name => name.unwrap_or("local time"),
    };
    let note = format!("{flag} {time} {reading} {} ({name})", at.display_with_offset(zone.to_offset(at)));
    Some(Moment { unix_ms: milliseconds(at), note: Some(note) })
}

fn milliseconds(at: Timestamp) -> u64 {
    u64::try_from(at.as_millisecond()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::rfc3339;

    /// 2026-01-31T14:30:00Z.
    const NOW_MS: u64 = 1_769_869_800_000;

    fn berlin() -> TimeZone {
        TimeZone::get("Europe/Berlin").unwrap()
    }

    fn read(text: &str, bound: Bound) -> (String, String) {
        let moment = parse(text, bound, NOW_MS, &berlin()).unwrap();
        (rfc3339(moment.unix_ms).unwrap(), moment.note.unwrap_or_default())
    }

    #[test]
    fn only_a_time_without_a_zone_is_local_and_has_a_note() {
        for (text, utc, is_local) in [
            ("90m", "2026-01-31T13:00:00.000Z", false),
            ("2026-01-31T03:00:00Z", "2026-01-31T03:00:00.000Z", false),
            ("2026-01-31 03:00-05:00", "2026-01-31T08:00:00.000Z", false),
            ("1769869800", "2026-01-31T14:30:00.000Z", false),
            ("1769869800.5", "2026-01-31T14:30:00.500Z", false),
            ("1769869800.123456789", "2026-01-31T14:30:00.123Z", false),
            ("1769869800123", "2026-01-31T14:30:00.123Z", false),
            ("2026-01-31", "2026-01-30T23:00:00.000Z", true),
            ("2026-01-31 03:00", "2026-01-31T02:00:00.000Z", true),
            ("2026-07-31T03:00:15", "2026-07-31T01:00:15.000Z", true),
        ] {
            let (at, note) = read(text, Bound::Since);
            assert_eq!((at.as_str(), !note.is_empty()), (utc, is_local), "{text}");
        }
        let note = read("2026-01-31", Bound::Until).1;
        assert_eq!(note, "--until 2026-01-31T00:00:00 is read as 2026-01-31T00:00:00+01:00 (Europe/Berlin)");
        let note = parse("2026-01-31", Bound::Since, NOW_MS, &TimeZone::unknown()).unwrap().note.unwrap();
        assert!(note.ends_with("+00:00 (UTC, because the local time zone is unknown)"), "{note}");
    }

    #[test]
    fn a_change_of_the_clocks_hides_no_line() {
        for (text, bound, utc, words) in [
            ("2026-10-25 02:30", Bound::Since, "2026-10-25T00:30:00.000Z", "earlier time, 2026-10-25T02:30:00+02:00"),
            ("2026-10-25 02:30", Bound::Until, "2026-10-25T01:30:00.000Z", "later time, 2026-10-25T02:30:00+01:00"),
            ("2026-03-29 02:30", Bound::Since, "2026-03-29T01:00:00.000Z", "is read as 2026-03-29T03:00:00+02:00"),
            ("2026-10-25 02:30", Bound::At, "2026-10-25T00:30:00.000Z", "--at 2026-10-25T02:30:00 occurs twice"),
            ("2026-03-29 02:00", Bound::Until, "2026-03-29T01:00:00.000Z", "is skipped"),
        ] {
            let (at, note) = read(text, bound);
            assert!(at == utc && note.contains(words), "{text}: {at}, {note}");
        }
    }

    #[test]
    fn a_period_that_begins_in_the_future_has_a_note() {
        let note = |text| noting_future(parse(text, Bound::Since, NOW_MS, &berlin()).unwrap(), NOW_MS).note;
        assert_eq!((note("5m"), note("2026-01-31T14:30:01Z")), (None, None));
        assert!(note("2026-01-31T15:30:00Z").unwrap().contains("in the future"));
        assert!(note("2026-02-01").unwrap().contains("(Europe/Berlin); --since is"));
    }

    #[test]
    fn what_could_be_misread_is_refused() {
        for text in ["", "0", "300", "-5m", "2026-02-30", "31.01.2026", "2026-01-31 03:00 CET", "2026-01-31T03:00[UTC]"]
        {
            assert!(parse(text, Bound::Since, NOW_MS, &berlin()).is_err(), "{text}");
        }
    }

    #[test]
    fn a_local_time_that_is_shown_can_be_typed() {
        let shown = in_zone(NOW_MS + 7, &berlin()).unwrap();
        assert_eq!(shown, "2026-01-31T15:30:00.007+01:00");
        assert_eq!(parse(&shown, Bound::Since, 0, &TimeZone::UTC), Ok(Moment { unix_ms: NOW_MS + 7, note: None }));
    }
}
