//! Merges the logs of several containers by timestamp. Pure: the current time is an argument.
//!
//! Each feed holds the lines of one container, or of one node's search, in order. The earliest line is emitted once
//! every feed has a line to compare. In follow mode an idle container is waited for only briefly.

use proto::v1;
use std::collections::{BTreeMap, VecDeque};

/// In follow mode, how long to wait for an idle feed.
const SILENT_MS: u64 = 300;
/// While some feed is idle, how long a line is held back in case an earlier one is still in transit.
const UNDER_WAY_MS: u64 = 100;

/// `H` is a guard, dropped once the lines pushed with it have been emitted.
#[derive(Debug)]
pub(super) struct Merge<H> {
    follows: bool,
    feeds: BTreeMap<u64, MergeInput<H>>,
}

#[derive(Debug)]
struct MergeInput<H> {
    batches: VecDeque<LineBatch<H>>,
    silent_since_ms: u64,
    is_over: bool,
    /// It may stay idle for ever.
    is_followed: bool,
}

#[derive(Debug)]
struct LineBatch<H> {
    lines: v1::LogLines,
    arrived_ms: u64,
    /// The number of lines and bytes already emitted.
    sent: (usize, usize),
    _guard: H,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum MergeStep {
    Lines(v1::LogLines),
    /// Wait for more input, but no later than this time in milliseconds, if given.
    Wait(Option<u64>),
    /// All feeds have ended.
    Over,
}

// === impl Merge ===

impl<H> Merge<H> {
    pub(super) fn new(follows: bool) -> Merge<H> {
        Merge { follows, feeds: BTreeMap::new() }
    }

    /// Adds a feed for a task.
    pub(super) fn begin(&mut self, task: u64, now_ms: u64) {
        self.add(task, now_ms, self.follows);
    }

    /// Adds a feed that will end, and is therefore always waited for. Returns its number, which no task has.
    pub(super) fn begin_search(&mut self, index: usize) -> u64 {
        let feed = u64::MAX - index as u64;
        self.add(feed, 0, false);
        feed
    }

    fn add(&mut self, feed: u64, silent_since_ms: u64, is_followed: bool) {
        self.feeds.insert(feed, MergeInput { batches: VecDeque::new(), silent_since_ms, is_over: false, is_followed });
    }

    pub(super) fn push(&mut self, feed: u64, lines: v1::LogLines, guard: H, now_ms: u64) {
        if lines.lengths.is_empty() {
            return;
        }
        if let Some(feed) = self.feeds.get_mut(&feed) {
            feed.batches.push_back(LineBatch { lines, arrived_ms: now_ms, sent: (0, 0), _guard: guard });
        }
    }

    /// Marks a task's feed as ended.
    pub(super) fn end(&mut self, task: u64) {
        if let Some(feed) = self.feeds.get_mut(&task) {
            feed.is_over = true;
        }
    }

    pub(super) fn next(&mut self, now_ms: u64) -> MergeStep {
        self.feeds.retain(|_, feed| !(feed.is_over && feed.batches.is_empty()));
        let (mut first, mut second_at): (Option<(u64, u64)>, u64) = (None, u64::MAX);
        let mut silent_until = None;
        for (task, feed) in &self.feeds {
            let Some(at) = feed.batches.front().map(LineBatch::first_at) else {
                if !feed.is_followed {
                    return MergeStep::Wait(None);
                }
                silent_until = silent_until.max(Some(feed.silent_since_ms + SILENT_MS));
                continue;
            };
            match first {
                Some((first_at, _)) if first_at <= at => second_at = second_at.min(at),
                _ => {
                    second_at = first.map_or(second_at, |(at, _)| at);
                    first = Some((at, *task));
                }
            }
        }
        let Some((_, task)) = first else {
            return if self.feeds.is_empty() { MergeStep::Over } else { MergeStep::Wait(None) };
        };
        let Some(feed) = self.feeds.get_mut(&task) else { return MergeStep::Wait(None) };
        let Some(batch) = feed.batches.front_mut() else { return MergeStep::Wait(None) };
        if let Some(silent_until) = silent_until {
            let until = silent_until.max(batch.arrived_ms + UNDER_WAY_MS);
            if until > now_ms {
                return MergeStep::Wait(Some(until));
            }
        }
        let lines = batch.until(second_at);
        if batch.sent.0 >= batch.lines.lengths.len() {
            feed.batches.pop_front();
            feed.silent_since_ms = now_ms;
        }
        MergeStep::Lines(lines)
    }
}

// === impl LineBatch ===

impl<H> LineBatch<H> {
    fn first_at(&self) -> u64 {
        self.lines.at_unix_ns.get(self.sent.0).copied().unwrap_or_default()
    }

    /// Takes the lines with timestamps up to `at_unix_ns`, and always at least one.
    fn until(&mut self, at_unix_ns: u64) -> v1::LogLines {
        let (begun, lengths) = (self.sent, &self.lines.lengths);
        let more = self.lines.at_unix_ns.iter().skip(begun.0 + 1).take_while(|at| **at <= at_unix_ns).count();
        let end = (begun.0 + 1 + more).min(lengths.len());
        if (begun.0, end) == (0, lengths.len()) {
            self.sent.0 = end;
            let rest = v1::LogLines { lengths: lengths.clone(), ..v1::LogLines::default() };
            return std::mem::replace(&mut self.lines, rest);
        }
        let bytes: usize = lengths[begun.0..end].iter().map(|length| *length as usize).sum();
        self.sent = (end, begun.1 + bytes);
        self.lines.part(begun.0..end, begun.1..self.sent.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::log_lines::Line;

    fn lines(task: u64, times: &[u64]) -> v1::LogLines {
        let mut lines = v1::LogLines { task, ..Default::default() };
        for at in times {
            lines.push(Line { at_unix_ns: *at, stderr: false, bytes: format!("{task}@{at} ").as_bytes() });
        }
        lines
    }

    fn merge(follows: bool, tasks: &[u64]) -> Merge<()> {
        let mut merge = Merge::new(follows);
        tasks.iter().for_each(|task| merge.begin(*task, 0));
        merge
    }

    /// Drains the merge; returns the emitted text and the final step.
    fn out(merge: &mut Merge<()>, now_ms: u64) -> (String, MergeStep) {
        let mut text = String::new();
        loop {
            match merge.next(now_ms) {
                MergeStep::Lines(lines) => {
                    assert_eq!(lines.lines().map(|l| l.bytes.len()).sum::<usize>(), lines.data.len());
                    text += &String::from_utf8(lines.data).expect("text");
                }
                other => return (text, other),
            }
        }
    }

    #[test]
    fn lines_go_out_by_time_once_every_container_has_shown_its_next() {
        let mut merge = merge(false, &[1, 2, 3]);
        merge.push(1, lines(1, &[10, 20, 50]), (), 0);
        merge.push(2, lines(2, &[15, 16]), (), 0);
        assert_eq!(out(&mut merge, 999_999), (String::new(), MergeStep::Wait(None)), "3 may have an earlier one");
        merge.push(3, lines(3, &[20, 30]), (), 0);
        assert_eq!(out(&mut merge, 0), ("1@10 2@15 2@16 ".into(), MergeStep::Wait(None)), "2 may have more");
        merge.end(2);
        assert_eq!(out(&mut merge, 0), ("1@20 3@20 3@30 ".into(), MergeStep::Wait(None)));
        merge.push(3, lines(3, &[60]), (), 0);
        merge.end(3);
        assert_eq!(out(&mut merge, 0).0, "1@50 ");
        merge.end(1);
        assert_eq!(out(&mut merge, 0), ("3@60 ".into(), MergeStep::Over));
    }

    #[test]
    fn one_container_alone_waits_for_nobody() {
        for follows in [false, true] {
            let mut merge = merge(follows, &[1]);
            merge.push(1, lines(1, &[10, 9, 11]), (), 0);
            merge.push(1, lines(1, &[12]), (), 0);
            assert_eq!(out(&mut merge, 0), ("1@10 1@9 1@11 1@12 ".into(), MergeStep::Wait(None)));
        }
    }

    #[test]
    fn a_silent_container_holds_up_those_that_are_followed_for_a_moment_only() {
        let mut merge = merge(true, &[1, 2]);
        merge.push(1, lines(1, &[10]), (), 50);
        assert_eq!(out(&mut merge, 60), (String::new(), MergeStep::Wait(Some(SILENT_MS))));
        merge.push(2, lines(2, &[5]), (), 70);
        assert_eq!(out(&mut merge, 70).0, "2@5 ", "it was earlier, and is told first");
        assert_eq!(out(&mut merge, 70 + SILENT_MS).0, "1@10 ");
        merge.push(1, lines(1, &[20]), (), 1_000);
        assert_eq!(out(&mut merge, 1_000), (String::new(), MergeStep::Wait(Some(1_000 + UNDER_WAY_MS))));
        merge.push(2, lines(2, &[15]), (), 1_050);
        assert_eq!(out(&mut merge, 1_050).0, "2@15 ");
        assert_eq!(out(&mut merge, 1_050 + SILENT_MS), ("1@20 ".into(), MergeStep::Wait(None)));
    }

    #[test]
    fn followed_lines_wait_for_a_search_however_long_it_takes() {
        let mut merge = merge(true, &[3]);
        let node = merge.begin_search(0);
        merge.push(3, lines(3, &[30]), (), 0);
        assert_eq!(out(&mut merge, 999_999), (String::new(), MergeStep::Wait(None)));
        merge.push(node, lines(2, &[10]), (), 0);
        merge.push(node, lines(1, &[20]), (), 0);
        merge.end(node);
        assert_eq!(out(&mut merge, 999_999).0, "2@10 1@20 3@30 ");
    }

    /// However the input is batched, every line is emitted in order.
    #[test]
    fn nothing_is_lost_or_doubled_whatever_the_pieces() {
        let mut random = 7_u64;
        let mut draw = |below: u64| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (random >> 33) % below
        };
        for _ in 0..300 {
            let mut merge = merge(false, &[1, 2, 3]);
            let (mut wanted, mut got) = (Vec::<u64>::new(), Vec::<u64>::new());
            let mut at = [0; 3];
            for _ in 0..20 {
                let task = draw(3);
                let last = &mut at[usize::try_from(task).expect("small")];
                let times: Vec<u64> = (0..draw(6))
                    .map(|_| {
                        *last += draw(4) + 1;
                        *last * 4 + task
                    })
                    .collect();
                wanted.extend(&times);
                merge.push(task + 1, lines(task + 1, &times), (), 0);
                while let MergeStep::Lines(lines) = merge.next(0) {
                    got.extend(lines.at_unix_ns);
                }
            }
            (1..=3).for_each(|task| merge.end(task));
            while let MergeStep::Lines(lines) = merge.next(0) {
                got.extend(lines.at_unix_ns);
            }
            wanted.sort_unstable();
            assert_eq!(got, wanted);
        }
    }
}
