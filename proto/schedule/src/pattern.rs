//! The fields of a cron expression, and the readings of a wall clock that they match. Nothing here knows a time zone.

use jiff::civil::{Date, DateTime, Time};

use crate::error::ScheduleError;

/// Stands for `L` among the days of the month, which start at 1.
pub(crate) const LAST_DAY: i8 = 0;
const MONTH_NAMES: &[&str] = &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const SECOND: Field = Field { name: "second", min: 0, max: 59, period: 60, names: &[] };
const MINUTE: Field = Field { name: "minute", ..SECOND };
const HOUR: Field = Field { name: "hour", min: 0, max: 23, period: 24, names: &[] };
const DAY: Field = Field { name: "day of month", min: 1, max: 31, period: 31, names: &[] };
const MONTH: Field = Field { name: "month", min: 1, max: 12, period: 12, names: MONTH_NAMES };
const WEEKDAY: Field =
    Field { name: "day of week", min: 0, max: 7, period: 7, names: &["sun", "mon", "tue", "wed", "thu", "fri", "sat"] };

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pattern {
    pub(crate) seconds: Values,
    pub(crate) minutes: Values,
    pub(crate) hours: Values,
    pub(crate) days: Values,
    pub(crate) months: Values,
    pub(crate) weekdays: Values,
}

impl Pattern {
    pub(crate) fn parse(fields: &[&str]) -> Result<Self, ScheduleError> {
        let [second, minute, hour, day, month, weekday] = match *fields {
            [minute, hour, day, month, weekday] => ["0", minute, hour, day, month, weekday],
            _ => fields.try_into().map_err(|_| ScheduleError::FieldCount(fields.len()))?,
        };
        Ok(Self {
            seconds: SECOND.parse(second)?,
            minutes: MINUTE.parse(minute)?,
            hours: HOUR.parse(hour)?,
            days: DAY.parse(day)?,
            months: MONTH.parse(month)?,
            weekdays: WEEKDAY.parse(weekday)?,
        })
    }

    /// Whether it names times of day, which a clock change must neither drop nor repeat.
    pub(crate) fn has_fixed_times(&self) -> bool {
        !self.minutes.is_wildcard && !self.hours.is_wildcard
    }

    /// The first match at or after `from` and before `until`.
    pub(crate) fn first_between(&self, from: DateTime, until: DateTime) -> Option<DateTime> {
        let next =
            |date: &Date| if self.months.has(date.month()) { *date } else { date.last_of_month() }.tomorrow().ok();
        let dates = std::iter::successors(Some(from.date()), next).take_while(|date| *date <= until.date());
        let first = dates.filter(|date| self.matches(*date)).find_map(|date| {
            let earliest = if date == from.date() { from.time() } else { Time::midnight() };
            self.first_time(earliest).map(|time| date.to_datetime(time))
        });
        first.filter(|first| *first < until)
    }

    /// Whether a date must match its day of the month and its day of the week, and not just one of them.
    pub(crate) fn needs_both_days(&self) -> bool {
        self.days.is_wildcard || self.weekdays.is_wildcard
    }

    fn matches(&self, date: Date) -> bool {
        let day = self.days.has(date.day()) || self.days.has(LAST_DAY) && date == date.last_of_month();
        let weekday = self.weekdays.has(date.weekday().to_sunday_zero_offset());
        self.months.has(date.month()) && if self.needs_both_days() { day && weekday } else { day || weekday }
    }

    fn first_time(&self, from: Time) -> Option<Time> {
        self.hours.starting_at(from.hour()).find_map(|hour| {
            let is_same_hour = hour == from.hour();
            self.minutes.starting_at(if is_same_hour { from.minute() } else { 0 }).find_map(|minute| {
                let earliest = if is_same_hour && minute == from.minute() { from.second() } else { 0 };
                Time::new(hour, minute, self.seconds.starting_at(earliest).next()?, 0).ok()
            })
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Values {
    bits: u64,
    /// Debian's cron looks only at the first character, so `*/2` is a wildcard too.
    is_wildcard: bool,
}

impl Values {
    pub(crate) fn has(self, value: i8) -> bool {
        (self.bits >> value) & 1 == 1
    }

    pub(crate) fn starting_at(self, first: i8) -> impl Iterator<Item = i8> {
        (first..60).filter(move |value| self.has(*value))
    }
}

struct Field {
    name: &'static str,
    min: u8,
    max: u8,
    /// The number of different values. Sunday is both 0 and 7.
    period: u8,
    names: &'static [&'static str],
}

impl Field {
    fn parse(&self, text: &str) -> Result<Values, ScheduleError> {
        let mut bits = 0;
        for item in text.split(',') {
            if self.name == DAY.name && item.eq_ignore_ascii_case("L") {
                bits |= 1 << LAST_DAY;
                continue;
            }
            for value in self.item(item)? {
                bits |= 1 << ((value - self.min) % self.period + self.min);
            }
        }
        Ok(Values { bits, is_wildcard: text.starts_with(['*', '?']) })
    }

    fn item(&self, item: &str) -> Result<impl Iterator<Item = u8>, ScheduleError> {
        let (range, step) = item.split_once('/').map_or((item, None), |(range, step)| (range, Some(step)));
        let end = self.min + self.period - 1;
        let (first, last) = match range.split_once('-') {
            None if matches!(range, "*" | "?") => (self.min, end),
            None => self.value(range).map(|first| (first, if step.is_some() { end.max(first) } else { first }))?,
            Some((first, last)) => match (self.value(first)?, self.value(last)?) {
                (first @ 1.., 0) if last.eq_ignore_ascii_case("sun") => (first, self.max),
                range => range,
            },
        };
        if first > last {
            return Err(ScheduleError::Backwards { field: self.name, found: range.to_owned() });
        }
        // Cron takes `*/90` and fires every hour, which is never what was meant.
        let step = step.map_or(Some(1), number).filter(|step| (1..=self.period).contains(step));
        let step =
            step.ok_or_else(|| ScheduleError::Step { field: self.name, found: item.to_owned(), max: self.period })?;
        Ok((first..=last).step_by(step.into()))
    }

    fn value(&self, text: &str) -> Result<u8, ScheduleError> {
        let named = || {
            self.names.iter().zip(self.min..).find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, value)| value)
        };
        let value = number(text).or_else(named).filter(|value| (self.min..=self.max).contains(value));
        value.ok_or_else(|| ScheduleError::Value {
            field: self.name,
            found: text.to_owned(),
            min: self.min,
            max: self.max,
        })
    }
}

fn number(text: &str) -> Option<u8> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}
