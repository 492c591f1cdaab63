//! Why a schedule is refused.

/// The longest expression, in bytes. Listing every minute and every hour takes less than half of it.
pub const EXPRESSION_BYTES_MAX: usize = 512;
/// The longest name of a time zone, in bytes.
pub const TIMEZONE_BYTES_MAX: usize = 64;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    #[error("the schedule is longer than {EXPRESSION_BYTES_MAX} bytes; use ranges and steps")]
    TooLong,
    #[error(
        "a schedule has five fields (minute, hour, day of month, month, day of week), as in \"0 3 * * *\", but this one has {0}"
    )]
    FieldCount(usize),
    #[error("{found:?} is not a valid {field}; write a number from {min} to {max}")]
    Value { field: &'static str, found: String, min: u8, max: u8 },
    #[error("the {field} range {found:?} ends before it starts; write two ranges with a comma between them")]
    Backwards { field: &'static str, found: String },
    #[error(
        "the step of the {field} {found:?} must be from 1 to {max}; for other intervals write, for example, \"@every 90m\""
    )]
    Step { field: &'static str, found: String, max: u8 },
    #[error(
        "{0:?} is not a schedule; write five fields, or @hourly, @daily, @weekly, @monthly, @yearly or @every DURATION"
    )]
    Shorthand(String),
    #[error("@every needs a whole number of seconds between 1s and ten years, such as 90s or 1h30m, not {0:?}")]
    Interval(String),
    #[error("the schedule would never run, because no such date or time exists; check the day and the month")]
    Never,
    #[error("{0:?} is not a known time zone; write an IANA name, such as Europe/Berlin")]
    Timezone(String),
}

impl ScheduleError {
    /// Whether the time zone is wrong, rather than the expression.
    pub fn is_timezone(&self) -> bool {
        matches!(self, Self::Timezone(_))
    }
}
