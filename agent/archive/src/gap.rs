//! Which lines are missing, and why.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::block::{Period, Summary};

/// For each service and cause. Further gaps widen the last one.
const SEPARATE_MAX: usize = 4;
const GAPS_MAX: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    Budget,
    Disk,
    Rotated,
    Unsaved,
    Driver,
    Damaged,
    Overtaken,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    pub project: String,
    /// For a run, its job or service. Empty if that is unknown.
    pub service: String,
    /// The newest task that it affects.
    pub task: u64,
    pub period: Period,
    pub cause: Cause,
}

impl From<agent_export::Gap> for Cause {
    fn from(gap: agent_export::Gap) -> Cause {
        match gap {
            agent_export::Gap::Rotated => Cause::Rotated,
            agent_export::Gap::Damaged(_) => Cause::Damaged,
        }
    }
}

/// When the lines were written that a cursor has missed while it read `block`. It had reached `reached_ns` before.
pub fn period_of(gap: agent_export::Gap, reached_ns: u64, block: Summary, now_ns: u64) -> Period {
    let (from, to) = match gap {
        agent_export::Gap::Damaged(damage) => (damage.after_ns, damage.before_ns),
        agent_export::Gap::Rotated => (None, (block.lines > 0).then_some(block.period.to)),
    };
    Period::at(from.unwrap_or(reached_ns)).with(Period::at(to.unwrap_or(now_ns)))
}

impl Gap {
    /// For a log whose manifest cannot be read.
    pub fn of_unknown_log(project: &str, now_ns: u64) -> Gap {
        let period = Period { from: 0, to: now_ns };
        Gap { project: project.to_owned(), service: String::new(), task: u64::MAX, period, cause: Cause::Damaged }
    }

    pub fn add_to(self, gaps: &mut Vec<Gap>) {
        let is_alike =
            |gap: &Gap| (&gap.project, &gap.service, gap.cause) == (&self.project, &self.service, self.cause);
        // The oldest lines are deleted first, so those gaps have nothing between them.
        let joins = matches!(self.cause, Cause::Budget | Cause::Disk)
            || gaps.iter().filter(|gap| is_alike(gap)).count() >= SEPARATE_MAX;
        match gaps.iter_mut().rfind(|gap| is_alike(gap) && (joins || gap.period.within(self.period).is_some())) {
            Some(gap) => (gap.period, gap.task) = (gap.period.with(self.period), gap.task.max(self.task)),
            None => gaps.push(self),
        }
        gaps.drain(..gaps.len().saturating_sub(GAPS_MAX));
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let why = match self.cause {
            Cause::Budget => "they were deleted to stay within the node's budget for logs (WHERRY_LOG_BUDGET_MIB)",
            Cause::Disk => "they were deleted because the disk was nearly full",
            Cause::Rotated => "Docker deleted them before the agent read them; raise the logging option `max-size`",
            Cause::Unsaved => "a container was removed before the agent had saved its log",
            Cause::Driver => {
                "the agent could not read the log of a removed container; use the driver json-file or local"
            }
            Cause::Damaged => "a log file is damaged or cannot be read",
            Cause::Overtaken => "they were moved or deleted during the search; try again",
        };
        let name = format!("{}/{}", self.project, self.service);
        let from = if self.period.from == 0 { String::new() } else { format!(" from {}", moment(self.period.from)) };
        let to = moment(self.period.to.saturating_add(999_999_999));
        write!(f, "lines of {} are missing{from} until {to}: {why}", name.trim_end_matches('/'))
    }
}

/// As `--since` takes it.
pub fn moment(unix_ns: u64) -> jiff::Timestamp {
    jiff::Timestamp::from_second((unix_ns / 1_000_000_000).cast_signed()).unwrap_or_default()
}
