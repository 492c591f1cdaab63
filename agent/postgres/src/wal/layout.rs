//! Says which files hold a part of the log, from the size of a segment and the history of a timeline.

use serde::{Deserialize, Serialize};

use crate::Lsn;

/// What `initdb --wal-segsize` allows.
const SEGMENT_BYTES: std::ops::RangeInclusive<u64> = 1 << 20..=1 << 30;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    segment_bytes: u64,
    pub timeline: u32,
    /// Each earlier timeline and the position at which the next one left it, oldest first.
    ancestors: Vec<(u32, u64)>,
    /// Those that were left by a recovery to an earlier point, and not by a failover.
    #[serde(skip)]
    pub rewound: Vec<u32>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    pub name: String,
    /// How many of its bytes belong to the part.
    pub bytes: u64,
}

pub fn history_name(timeline: u32) -> Option<String> {
    (timeline > 1).then(|| format!("{timeline:08X}.history"))
}

impl Layout {
    /// `history` is the content of the timeline's history file.
    pub fn new(segment_bytes: u64, timeline: u32, history: &str) -> Option<Layout> {
        let lines = history.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        let rewound = lines.clone().filter(|line| !line.ends_with("no recovery target specified"));
        let rewound = rewound.filter_map(|line| line.split_whitespace().next()?.parse().ok()).collect();
        let ancestors = lines.map(|line| {
            let mut words = line.split_whitespace();
            Some((words.next()?.parse().ok()?, words.next()?.parse::<Lsn>().ok()?.0))
        });
        Some(Layout { segment_bytes, timeline, ancestors: ancestors.collect::<Option<_>>()?, rewound })
            .filter(Layout::is_valid)
    }

    pub fn is_valid(&self) -> bool {
        SEGMENT_BYTES.contains(&self.segment_bytes) && self.segment_bytes.is_power_of_two()
    }

    pub fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    /// Up to which position this log is that of `timeline`. `None` if it does not descend from it.
    pub fn shared_with(&self, timeline: u32) -> Option<u64> {
        let left_at = self.ancestors.iter().find(|(ancestor, _)| *ancestor == timeline).map(|(_, at)| *at);
        if timeline == self.timeline { Some(u64::MAX) } else { left_at }
    }

    pub fn segment_start(&self, lsn: u64) -> u64 {
        lsn - lsn % self.segment_bytes
    }

    /// The start of the segment that holds the last byte before `end`.
    pub fn last_segment_start(&self, end: u64) -> u64 {
        self.segment_start(end.saturating_sub(1))
    }

    /// The segments from the one that holds `from` up to `end`.
    pub fn segments(&self, from: u64, end: u64) -> impl Iterator<Item = Segment> + '_ {
        (self.segment_start(from)..end).step_by(self.segment_bytes as usize).map(move |start| {
            // A new timeline begins with a copy of the segment in which it left its parent.
            let ancestor = self.ancestors.iter().find(|(_, left_at)| start < self.segment_start(*left_at));
            let timeline = ancestor.map_or(self.timeline, |(timeline, _)| *timeline);
            let (high, low) = (start >> 32, (start & u64::from(u32::MAX)) / self.segment_bytes);
            Segment { name: format!("{timeline:08X}{high:08X}{low:08X}"), bytes: self.segment_bytes.min(end - start) }
        })
    }
}
