//! Parses and formats durations and timestamps: `5m`, `2h13m`, RFC 3339. Only `now_ms` reads the clock.

use std::time::Duration;

pub use proto::duration::{age, ago};
pub use proto::peer::now_ms;

/// Parses a duration as in a Compose file, such as `500ms`, `1h30m` or `2 days`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    // Docker reads `--since 0` as the year 1970, so even 0 needs its unit.
    let ms = compose::duration_ms(text).ok().filter(|_| text.trim() != "0");
    let wrong = || format!("`{text}` is not a duration; use a value such as 500ms, 30s, 5m or 1h30m");
    ms.map(Duration::from_millis).ok_or_else(wrong)
}

/// Formats the time since `then_unix_ms`; `-` if that is 0 (unknown).
pub fn age_since(now_unix_ms: u64, then_unix_ms: u64) -> String {
    match then_unix_ms {
        0 => "-".to_owned(),
        then => age(now_unix_ms.saturating_sub(then)),
    }
}

/// RFC 3339 in UTC with milliseconds, `None` when the moment is not known.
pub fn rfc3339(unix_ms: u64) -> Option<String> {
    let signed = i64::try_from(unix_ms).ok().filter(|ms| *ms != 0)?;
    let moment = jiff::Timestamp::from_millisecond(signed).ok()?;
    Some(format!("{moment:.3}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_parse() {
        for (text, ms) in [
            ("500ms", 500),
            ("30s", 30_000),
            ("5m", 300_000),
            ("1h30m", 5_400_000),
            ("2d", 172_800_000),
            ("5 min", 300_000),
            ("1.5 H", 5_400_000),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for bad in ["", "5", "m", "0", "5M", "-5m", "5x", "99999999999999999999s", "9999999999999999d"] {
            assert!(parse_duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn ages_have_at_most_two_units() {
        let cases = [
            (0, "0s"),
            (59_999, "59s"),
            (60_000, "1m"),
            (312_000, "5m12s"),
            (7_980_000, "2h13m"),
            (86_400_000, "1d"),
            (273_600_000, "3d4h"),
        ];
        for (ms, want) in cases {
            assert_eq!(age(ms), want);
        }
        assert_eq!(age_since(10_000, 0), "-");
        assert_eq!(age_since(5_000, 10_000), "0s", "a clock that is behind gives no negative age");
    }

    #[test]
    fn moments_are_rfc3339() {
        assert_eq!(rfc3339(1_700_000_000_123).as_deref(), Some("2023-11-14T22:13:20.123Z"));
        assert_eq!(rfc3339(0), None);
    }
}
