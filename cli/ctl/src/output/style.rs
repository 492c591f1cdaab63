//! Colours: green for success, yellow for in progress, red for problems, dim for secondary text.
//!
//! Always emits escape sequences; the output stream strips them where needed.

use anstyle::{AnsiColor, Style};

pub const GOOD: Style = AnsiColor::Green.on_default();
pub const MOVING: Style = AnsiColor::Yellow.on_default();
pub const BAD: Style = AnsiColor::Red.on_default();
pub const DIM: Style = Style::new().dimmed();
pub const BOLD: Style = Style::new().bold();
pub const PLAIN: Style = Style::new();

/// Colours for log prefixes, ordered so that neighbours contrast.
pub const PALETTE: [Style; 6] = [
    AnsiColor::Cyan.on_default(),
    AnsiColor::Yellow.on_default(),
    AnsiColor::Green.on_default(),
    AnsiColor::Magenta.on_default(),
    AnsiColor::Blue.on_default(),
    AnsiColor::BrightCyan.on_default(),
];

/// The colour for a state of any kind of object.
pub fn of_state(state: &str) -> Style {
    match state {
        "ready" | "running" | "complete" | "healthy" | "in-use" | "leader" | "follower" | "unchanged" | "done"
        | "succeeded" | "deployed" | "up-to-date" | "current" => GOOD,
        "failed" | "unhealthy" | "backing-off" | "lost" | "degraded" | "down" | "unreachable" | "rolled-back"
        | "paused" | "unavailable" | "critical" | "firing" | "timed-out" | "missed" | "rejected" => BAD,
        "idle" | "sleeping" | "stopped" | "learner" | "superseded" | "waits" | "cancelled" | "" => PLAIN,
        _ => MOVING,
    }
}

pub fn paint(style: Style, text: &str) -> String {
    if style == PLAIN { text.to_owned() } else { format!("{style}{text}{style:#}") }
}
