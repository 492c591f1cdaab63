//! Durations as people read them, in at most two units.

/// `850ms`, `12s`, `5m0s`, `3h5m`, `2d4h`. Events in State contain this text, so replay depends on it.
pub fn span(ms: u64) -> String {
    if ms < 1000 { format!("{ms}ms") } else { two_units(ms / 1000, true) }
}

/// The short form for tables: `0s`, `12s`, `5m`, `3h5m`.
pub fn age(ms: u64) -> String {
    two_units(ms / 1000, false)
}

/// Such as `5m ago`.
pub fn ago(now_unix_ms: u64, then_unix_ms: u64) -> String {
    format!("{} ago", age(now_unix_ms.saturating_sub(then_unix_ms)))
}

fn two_units(s: u64, keeps_zero: bool) -> String {
    let (big, unit, small, subunit) = match s {
        0..60 => return format!("{s}s"),
        60..3600 => (s / 60, 'm', s % 60, 's'),
        3600..86_400 => (s / 3600, 'h', s % 3600 / 60, 'm'),
        _ => (s / 86_400, 'd', s % 86_400 / 3600, 'h'),
    };
    if small > 0 || keeps_zero { format!("{big}{unit}{small}{subunit}") } else { format!("{big}{unit}") }
}
