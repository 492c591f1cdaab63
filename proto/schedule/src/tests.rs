//! When schedules fire, and which are refused.

use super::*;

fn ms(time: &str) -> u64 {
    time.parse::<Timestamp>().expect("a time").as_millisecond().unsigned_abs()
}

#[track_caller]
fn fires(expression: &str, zone: &str, after: &str, want: &[&str]) {
    let schedule = Schedule::parse(expression, zone).expect(expression);
    let times = std::iter::successors(Some(ms(after)), |at| schedule.next_after(*at));
    assert_eq!(Vec::from_iter(times.skip(1).take(want.len()).map(|at| schedule.local(at))), want);
}

#[test]
fn clock_changes_are_as_in_debians_cron() {
    let (zone, spring, autumn) = ("Europe/Berlin", "2027-03-28T00:00Z", "2027-10-31T00:00Z");
    fires("30 2 * * *", zone, spring, &["2027-03-28 03:00 CEST", "2027-03-29 02:30 CEST"]);
    fires("30 2 * * *", zone, autumn, &["2027-10-31 02:30 CEST", "2027-11-01 02:30 CET"]);
    fires("30 2,14 * * *", zone, spring, &["2027-03-28 03:00 CEST", "2027-03-28 14:30 CEST"]);
    fires("0,30 2,3 * * *", zone, spring, &["2027-03-28 03:00 CEST", "2027-03-28 03:30 CEST"]);
    fires("30 * * * *", zone, spring, &["2027-03-28 01:30 CET", "2027-03-28 03:30 CEST"]);
    fires("30 * * * *", zone, autumn, &["2027-10-31 02:30 CEST", "2027-10-31 02:30 CET", "2027-10-31 03:30 CET"]);
}

#[test]
fn either_day_field_matches_unless_one_starts_with_a_star() {
    let (zone, from) = ("Europe/Berlin", "2027-01-01T00:00Z");
    fires("0 0 13 * 5", zone, from, &["2027-01-08 00:00 CET", "2027-01-13 00:00 CET", "2027-01-15 00:00 CET"]);
    fires("0 0 */2 * 5", zone, from, &["2027-01-15 00:00 CET", "2027-01-29 00:00 CET"]);
    fires("0 0 29 2 */7", "", "2088-03-01T00:00Z", &["2128-02-29 00:00 UTC"]);
}

#[test]
fn seconds_come_first_and_intervals_count_from_the_epoch() {
    let from = "2027-01-01T00:00:07.5Z";
    fires("*/30 1 * * * *", "", from, &["2027-01-01 00:01 UTC", "2027-01-01 00:01:30 UTC"]);
    fires("@every 1m30s", "", from, &["2027-01-01 00:01:30 UTC", "2027-01-01 00:03 UTC"]);
}

#[test]
fn l_is_the_last_day_of_each_month() {
    fires("0 9 L * *", "", "2028-01-30T00:00Z", &["2028-01-31 09:00 UTC", "2028-02-29 09:00 UTC"]);
    fires("0 0 15,l 2 *", "Asia/Tokyo", "2027-01-01T00:00Z", &["2027-02-15 00:00 JST", "2027-02-28 00:00 JST"]);
}

#[test]
fn words_say_when_a_schedule_fires() {
    for (expression, want) in [
        ("@daily", "at 00:00 every day"),
        ("@yearly", "at 00:00 on day 1 of January"),
        ("@every 1h", "every hour"),
        ("@every 1h30m", "every 90 minutes"),
        ("* * * * * *", "every second"),
        ("*/15 * * * *", "every 15 minutes"),
        ("*/25 * * * *", "at minutes 0, 25 and 50 of every hour"),
        ("* 4 * * *", "every minute of hour 4 every day"),
        ("0 4 * * ? *", "at minute 4 of every hour"),
        ("5 */2 * * *", "at minute 5 of every 2nd hour"),
        ("* */15 * * * *", "every second of every 15th minute"),
        ("*/10 9-17 * * 1-5", "every 10 minutes of hours 9 to 17 every Monday to Friday"),
        ("7 30 4,16 * 6-8 *", "at 04:30:07 and 16:30:07 every day in June to August"),
        ("0 4 * 12 6,0", "at 04:00 every Saturday and Sunday in December"),
        ("0 4 L * *", "at 04:00 on the last day of every month"),
        ("0 4 1-7 * 1", "at 04:00 on days 1 to 7 of every month, and also on every Monday"),
        ("0 4 */20 * 1,3", "at 04:00 on days 1 and 21 of every month, if that is a Monday or Wednesday"),
        ("0 4 1 * 0-6", "at 04:00 every day"),
    ] {
        assert_eq!(Schedule::parse(expression, "").expect(expression).in_words(), want);
    }
}

#[test]
fn other_spellings_mean_the_same() {
    for (one, other) in [
        ("@daily", "0 0 * * *"),
        ("@weekly", "0 0 * * 7"),
        ("@yearly", "0 0 0 1 JAN ?"),
        ("5/20 0 * mar-May fri-sun", "5,25,45 0 * 3,4,5 0,5,6"),
        ("0 0 * * 1/2", " 0\t0 * * 1,3,5 "),
        ("@every 90s", "@every 1.5m"),
    ] {
        assert_eq!(rule(one).expect(one), rule(other).expect(other), "{one}");
    }
}

#[test]
fn the_sequence_is_the_same_from_every_instant() {
    for (zone, day) in [
        ("Europe/Berlin", "2027-03-27"),
        ("Europe/Berlin", "2027-10-30"),
        ("Australia/Lord_Howe", "2027-04-03"),
        ("Pacific/Apia", "2011-12-29"),
    ] {
        for expression in ["30 2 * * *", "0,45 1-3 * * *", "*/20 2 * * *", "30 * * * *", "@every 7m"] {
            let schedule = Schedule::parse(expression, zone).unwrap();
            let start = ms(&format!("{day}T00:00Z"));
            let mut next = start;
            for at in (1..600).map(|n| start + n * 300_000).flat_map(|at| [at - 1, at]) {
                while next <= at {
                    next = schedule.next_after(next).unwrap();
                }
                assert_eq!(schedule.next_after(at), Some(next), "{expression} in {zone} at {}", utc(at));
            }
        }
    }
}

#[test]
fn time_ends_without_a_panic() {
    for expression in ["* * * * * *", "30 2 * * *", "@every 1s"] {
        let schedule = Schedule::parse(expression, "Europe/Berlin").unwrap();
        let end = Timestamp::MAX.as_millisecond().unsigned_abs();
        assert!(schedule.next_after(0).is_some() && schedule.next_after(end - 200_000_000).is_some());
        assert!(schedule.next_after(end - 1_000).is_none_or(|at| at > end - 1_000));
        assert_eq!([end, u64::MAX].map(|at| schedule.next_after(at)), [None, None]);
        assert!(schedule.local(u64::MAX).starts_with("9999-"));
    }
}

#[test]
fn errors_say_what_is_wrong() {
    for (expression, want) in [
        ("", "has 0"),
        ("* * * * * * *", "has 7"),
        ("60 * * * *", "valid minute"),
        ("1, * * * *", "valid minute"),
        ("0 0 L-2 * *", "valid day of month"),
        ("0 0 0 * *", "valid day of month"),
        ("0 0 * * L", "valid day of week"),
        ("0 22-2 * * *", "ends before"),
        ("*/0 * * * *", "step"),
        ("*/90 * * * *", "step"),
        ("0 0 30 2 *", "would never run"),
        // Always in the hour that is skipped.
        ("* 2 25-31 3 */7", "would never run"),
        ("@reboot", "not a schedule"),
        ("@every", "whole number"),
        ("@every 1500ms", "whole number"),
        ("@every 0s", "whole number"),
        ("@every -5s", "whole number"),
        (&"1,".repeat(300), "longer than"),
    ] {
        let error = Schedule::parse(expression, "Europe/Berlin").expect_err(expression);
        assert!(error.to_string().contains(want) && !error.is_timezone(), "{expression}: {error}");
    }
    assert!(Schedule::parse("@daily", "Europe/Berlni").unwrap_err().is_timezone());
}
