//! Batches of container log lines, and read positions for resuming a log stream.
//!
//! Agents fill the messages, servers merge them, ctl prints them. What is read again after a broken connection overlaps with
//! what was read before; `LogPosition` tells where the new lines begin.

use std::ops::Range;

use crate::v1;

/// How far before the last line a resumed stream starts, because stdout and stderr lines may be out of time order.
const OVERLAP_NS: u64 = 1_000_000_000;
const NS_IN_MS: u64 = 1_000_000;

/// A log line including its newline, or a fragment of a long line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Line<'a> {
    /// Docker's timestamp for the line.
    pub at_unix_ns: u64,
    /// From stderr rather than stdout.
    pub stderr: bool,
    pub bytes: &'a [u8],
}

// === impl LogLines ===

impl v1::LogLines {
    pub fn push(&mut self, line: Line<'_>) {
        self.data.extend_from_slice(line.bytes);
        self.lengths.push(u32::try_from(line.bytes.len()).unwrap_or(u32::MAX));
        self.at_unix_ns.push(line.at_unix_ns);
        self.stderr.push(line.stderr);
    }

    /// Iterates over the lines. Stops early if the lengths do not match the data.
    pub fn lines(&self) -> impl Iterator<Item = Line<'_>> {
        let mut rest = self.data.as_slice();
        let marks = self.lengths.iter().zip(&self.at_unix_ns).zip(&self.stderr);
        marks.map_while(move |((length, at), stderr)| {
            let (bytes, after) = rest.split_at_checked(*length as usize)?;
            rest = after;
            Some(Line { at_unix_ns: *at, stderr: *stderr, bytes })
        })
    }

    /// A sub-batch with the given range of lines; `bytes` is their range in `data`.
    pub fn part(&self, lines: Range<usize>, bytes: Range<usize>) -> v1::LogLines {
        v1::LogLines {
            source: self.source.clone(),
            task: self.task,
            data: self.data.get(bytes).unwrap_or_default().to_vec(),
            lengths: self.lengths.get(lines.clone()).unwrap_or_default().to_vec(),
            at_unix_ns: self.at_unix_ns.get(lines.clone()).unwrap_or_default().to_vec(),
            stderr: self.stderr.get(lines).unwrap_or_default().to_vec(),
            ..v1::LogLines::default()
        }
    }
}

impl v1::LogChunk {
    /// The chunk's batches. Older releases send one line per chunk, with a timestamp in milliseconds.
    pub fn into_lines(self) -> Vec<v1::LogLines> {
        if !self.lines.is_empty() || self.data.is_empty() {
            return self.lines;
        }
        let mut lines = v1::LogLines { source: self.source, ..v1::LogLines::default() };
        let at_unix_ns = self.at_unix_ms.unwrap_or_default().saturating_mul(NS_IN_MS);
        lines.push(Line { at_unix_ns, stderr: self.stderr, bytes: &self.data });
        vec![lines]
    }
}

/// The read position in stdout or stderr: the latest timestamp, and the number of lines read from the first line with
/// that timestamp on. Usually 1; more if timestamps repeat or the clock was set back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Mark {
    at_unix_ns: u64,
    lines: u64,
}

/// How far one container's output was read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogPosition {
    /// The positions in stdout and stderr; `None` if nothing was read yet.
    marks: Option<[Mark; 2]>,
}

/// Filters out already delivered lines when a log stream is resumed.
#[derive(Debug, Clone, Copy, Default)]
pub struct Resumption {
    /// The lines still to skip, for stdout and stderr.
    left: [Option<Mark>; 2],
    /// Whether the marked timestamp has been reached, for stdout and stderr.
    is_found: [bool; 2],
}

// === impl LogPosition ===

impl LogPosition {
    /// If no line was read yet, sets the position to `at_unix_ms`. Ignores 0, which means unknown.
    pub fn begin(&mut self, at_unix_ms: u64) {
        if self.marks.is_none() && at_unix_ms > 0 {
            self.marks = Some([Mark { at_unix_ns: at_unix_ms.saturating_mul(NS_IN_MS), lines: 0 }; 2]);
        }
    }

    /// Moves the position to `at_unix_ms`, unless it is further on.
    pub fn skip_to(&mut self, at_unix_ms: u64) {
        let at_unix_ns = at_unix_ms.saturating_mul(NS_IN_MS);
        for mark in self.marks.get_or_insert_default().iter_mut().filter(|mark| mark.at_unix_ns < at_unix_ns) {
            *mark = Mark { at_unix_ns, lines: 0 };
        }
    }

    /// Advances the position past `line`.
    pub fn read(&mut self, line: Line<'_>) {
        // The first line sets the start for both streams: nothing earlier was requested.
        let first = Mark { at_unix_ns: line.at_unix_ns, lines: 0 };
        let mark = &mut self.marks.get_or_insert([first; 2])[usize::from(line.stderr)];
        if line.at_unix_ns > mark.at_unix_ns {
            *mark = Mark { at_unix_ns: line.at_unix_ns, lines: 0 };
        }
        mark.lines += 1;
    }

    /// The timestamp to resume from, including the overlap.
    pub fn since_unix_ms(&self) -> Option<u64> {
        let latest = self.marks?.iter().map(|mark| mark.at_unix_ns).max()?;
        Some(latest.saturating_sub(OVERLAP_NS) / NS_IN_MS)
    }

    /// A filter that skips the lines already read when resuming from this position.
    pub fn resumption(&self) -> Resumption {
        Resumption { left: self.marks.map_or([None; 2], |marks| marks.map(Some)), is_found: [false; 2] }
    }

    pub fn on_wire(&self, task: u64) -> v1::LogPosition {
        let [out, err] = self.marks.unwrap_or_default();
        v1::LogPosition {
            task,
            known: self.marks.is_some(),
            stdout_unix_ns: out.at_unix_ns,
            stdout_lines: out.lines,
            stderr_unix_ns: err.at_unix_ns,
            stderr_lines: err.lines,
        }
    }

    pub fn of_wire(wire: &v1::LogPosition) -> LogPosition {
        let marks = [
            Mark { at_unix_ns: wire.stdout_unix_ns, lines: wire.stdout_lines },
            Mark { at_unix_ns: wire.stderr_unix_ns, lines: wire.stderr_lines },
        ];
        LogPosition { marks: wire.known.then_some(marks) }
    }
}

// === impl Resumption ===

impl Resumption {
    /// Whether the line has not been delivered yet. Call for every line, in order.
    pub fn is_new(&mut self, line: Line<'_>) -> bool {
        let stream = usize::from(line.stderr);
        let Some(mark) = &mut self.left[stream] else { return true };
        self.is_found[stream] |= line.at_unix_ns == mark.at_unix_ns;
        let is_older = line.at_unix_ns < mark.at_unix_ns;
        match (self.is_found[stream], mark.lines) {
            (true, 1..) => {
                mark.lines -= 1;
                false
            }
            (false, _) if is_older => false,
            _ => {
                self.left[stream] = None;
                true
            }
        }
    }

    /// Keeps the lines of a batch that have not been delivered yet.
    pub fn retain_new(&mut self, lines: &mut v1::LogLines) {
        if !self.is_over() {
            let mut new = lines.part(0..0, 0..0);
            lines.lines().filter(|line| self.is_new(*line)).for_each(|line| new.push(line));
            *lines = new;
        }
    }

    /// Whether the overlap has been passed, so that all further lines are new.
    pub fn is_over(&self) -> bool {
        self.left == [None; 2]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(at_unix_ns: u64, stderr: bool, text: &str) -> Line<'_> {
        Line { at_unix_ns, stderr, bytes: text.as_bytes() }
    }

    #[test]
    fn lines_come_out_as_they_went_in() {
        let all = [line(1, false, "a\n"), line(2, true, ""), line(3, false, "bcd")];
        let mut lines = v1::LogLines { task: 7, ..Default::default() };
        all.into_iter().for_each(|line| lines.push(line));
        assert_eq!(lines.lines().collect::<Vec<_>>(), all);
        let part = lines.part(1..3, 2..5);
        assert_eq!((part.lines().collect::<Vec<_>>(), part.task), (all[1..].to_vec(), 7));
        lines.lengths[2] = 9;
        assert_eq!(lines.lines().count(), 2, "a length that the bytes do not have");
    }

    #[test]
    fn a_chunk_of_an_earlier_release_is_one_line() {
        let chunk = v1::LogChunk { stderr: true, at_unix_ms: Some(5), data: b"x\n".to_vec(), ..Default::default() };
        let lines = chunk.into_lines();
        assert_eq!(lines[0].lines().collect::<Vec<_>>(), [line(5_000_000, true, "x\n")]);
        assert!(v1::LogChunk::default().into_lines().is_empty());
    }

    /// Resuming continues at the next line, even with equal or unordered timestamps or after the clock was set back.
    #[test]
    fn what_is_read_again_goes_on_behind_the_last_line() {
        let s = OVERLAP_NS;
        let log = [
            line(5 * s, false, "1"),
            line(5 * s, false, "2"),
            line(5 * s, true, "3"),
            line(5 * s + 9, false, "4"),
            line(5 * s + 7, true, "5"),
            line(5 * s + 9, false, "6"),
            line(7 * s, false, "7"),
            line(7 * s, true, "8"),
            line(6 * s + 1, false, "9"),
            line(7 * s + 1, false, "10"),
        ];
        for broken in 1..log.len() {
            let mut position = LogPosition::default();
            log[..broken].iter().for_each(|line| position.read(*line));
            position = LogPosition::of_wire(&position.on_wire(1));
            let since = position.since_unix_ms().expect("something was read") * NS_IN_MS;
            let mut resumption = position.resumption();
            let again = log.iter().filter(|line| line.at_unix_ns >= since);
            let new: Vec<_> = again.filter(|line| resumption.is_new(**line)).copied().collect();
            assert_eq!(new, log[broken..], "after {broken}");
        }
    }

    #[test]
    fn what_was_there_before_a_reader_who_wants_nothing_old_stays_left_out() {
        let mut position = LogPosition::default();
        position.begin(10);
        let mut resumption = position.resumption();
        let new = [(9, true), (10, true), (3, false), (11, false)]
            .map(|(at, err)| resumption.is_new(line(at * NS_IN_MS, err, "")));
        assert_eq!(new, [false, true, false, true]);
        assert!(resumption.is_over());
    }
}
