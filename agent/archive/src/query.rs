//! What a search asks for, and which lines of a block answer it.

use std::collections::VecDeque;

use proto_model::id::ProjectName;
use proto_pattern::{ESCAPE, Pattern};

use crate::block::{Block, Period, Stamp, Summary};
use crate::gap::Gap;
use crate::manifest::Manifest;

#[derive(Debug, Default)]
pub struct Query {
    pub targets: Vec<Target>,
    pub since_ns: u64,
    pub until_ns: Option<u64>,
    pub pattern: Option<Pattern>,
    /// Only this many lines from the end of each container's log are searched.
    pub tail: Option<u64>,
    /// From this time on, the caller reads the logs of existing containers from Docker.
    pub followed_from_ns: Option<u64>,
    pub now_ns: u64,
}

#[derive(Debug, Clone)]
pub struct Target {
    pub project: ProjectName,
    /// Empty for all.
    pub service: String,
    pub slot: Option<u32>,
    pub with_runs: bool,
    /// Earlier tasks belong to a deleted project of the same name.
    pub first_task: u64,
    pub created_ns: u64,
}

#[derive(Debug)]
pub struct Line {
    pub at_unix_ns: u64,
    pub stderr: bool,
    /// With its line feed, unless the next line of the stream continues it.
    pub bytes: Vec<u8>,
}

impl Line {
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes.len() + 64
    }
}

impl Target {
    pub fn project(project: ProjectName) -> Target {
        Target { project, service: String::new(), slot: None, with_runs: false, first_task: 0, created_ns: 0 }
    }
}

impl Query {
    pub(crate) fn period(&self) -> Period {
        Period { from: self.since_ns, to: self.until_ns.unwrap_or(u64::MAX) }
    }

    pub(crate) fn wants(&self, log: &Manifest) -> bool {
        let key = &log.origin.service;
        self.targets.iter().any(|target| {
            let is_run = target.with_runs && log.service() == target.service;
            target.project == key.project
                && log.task >= target.first_task
                && (target.service.is_empty() || target.service == key.service.as_str() || is_run)
                && target.slot.is_none_or(|slot| slot == log.origin.slot.0)
        })
    }

    /// For the gap of a log that is gone.
    pub(crate) fn is_affected_by(&self, gap: &Gap) -> bool {
        self.targets.iter().any(|target| {
            target.project.as_str() == gap.project
                && gap.task >= target.first_task
                && (target.service.is_empty() || gap.service.is_empty() || target.service == gap.service)
        })
    }

    /// The part of a gap that is in the period and in the project's life.
    pub(crate) fn clip(&self, gap: Gap) -> Option<Gap> {
        let target = self.targets.iter().find(|target| target.project.as_str() == gap.project)?;
        let life = Period { from: target.created_ns.min(gap.period.to), to: u64::MAX };
        Some(Gap { period: gap.period.within(self.period())?.within(life)?, ..gap })
    }
}

/// The lines of one log that were found and wait for their turn.
///
/// The pieces of a long line are all taken, because a match may span them. The client joins them and looks again.
#[derive(Default)]
pub struct Matches {
    pub lines: VecDeque<Line>,
    pub period: Period,
    /// For stdout and stderr.
    is_in_long_line: [bool; 2],
}

impl Matches {
    pub fn within(period: Period) -> Matches {
        Matches { period, ..Matches::default() }
    }

    pub fn may_be_in(&self, summary: Summary, text: &[u8], pattern: Option<&Pattern>) -> bool {
        summary.has_pieces
            || self.is_in_long_line != [false; 2]
            || pattern.is_none_or(|pattern| pattern.next_candidate(text, 0).is_some() || has_escapes(text))
    }

    /// Looks at the lines after the first `skip`, until it has `room` bytes. Returns the index of the next line.
    pub fn take(&mut self, block: &Block, skip: u64, pattern: Option<&Pattern>, mut room: usize) -> u64 {
        let (mut next_start, mut candidate) = (0, Some(0));
        let can_skip = pattern.is_some() && !has_escapes(&block.text);
        for (index, (Stamp { at_unix_ns, stderr, continues }, end)) in (0_u64..).zip(block.lines()) {
            let start = std::mem::replace(&mut next_start, end + 1);
            if room == 0 {
                return index;
            } else if index < skip {
                continue;
            }
            let is_piece = std::mem::replace(&mut self.is_in_long_line[usize::from(stderr)], continues) || continues;
            let matches = |pattern: &Pattern| {
                if !can_skip {
                    candidate = Some(start);
                } else if candidate.is_some_and(|at| at < start) {
                    candidate = pattern.next_candidate(&block.text, start);
                }
                candidate.is_some_and(|at| at <= end) && pattern.matches(&block.text[start..end])
            };
            if (self.period.from..=self.period.to).contains(&at_unix_ns) && (is_piece || pattern.is_none_or(matches)) {
                let line =
                    Line { at_unix_ns, stderr, bytes: block.text[start..end + usize::from(!continues)].to_vec() };
                room = room.saturating_sub(line.memory_bytes());
                self.lines.push_back(line);
            }
        }
        block.summary.lines
    }
}

/// A colour code may split the literal with which a match begins, so each line of such a text is tried.
fn has_escapes(text: &[u8]) -> bool {
    memchr::memchr(ESCAPE, text).is_some()
}
