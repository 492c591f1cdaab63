//! Reads the rest of a log from Docker's files, because Docker does not read past a damaged part of them.
//!
//! A power cut or a full disk leaves such a part. There, Docker ends its response as if the log were complete or, when it
//! follows, skips to the end. [`Expected`] notices both. A false alarm only costs time: the files have the same lines.

use std::io;

use agent_export::{Cursor, Entry, Gap, LineSink, LogFiles};
use proto::log_lines::{Line, Resumption};

use super::super::{LogChunk, LogQuery};

const BATCH_BYTES: usize = 64 << 10;
/// Docker has written a line to its file when the line is this old.
const WRITTEN_WITHIN_NS: u64 = 250_000_000;

/// What Docker has yet to send. It finds the last line of a log from the end, and so also behind damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Expected {
    /// The line that was the last, by its time.
    Line(u64),
    /// The file was written to after what Docker takes for its last line. That line is damaged, or Docker is wrong
    /// about the file's length: version 28 counts only the bytes that it has written itself since the container's start.
    HiddenLines,
    Nothing,
}

impl Expected {
    /// `written_ns` is the file's modification time, from before Docker was asked for the last line.
    pub(super) fn new(last_ns: Option<u64>, written_ns: Option<u64>, query: &LogQuery) -> Expected {
        match last_ns {
            _ if written_ns > last_ns.map(|at| at.saturating_add(WRITTEN_WITHIN_NS)) => Expected::HiddenLines,
            Some(last_ns) if last_ns >= since_ns(query) => Expected::Line(last_ns),
            _ => Expected::Nothing,
        }
    }

    pub(super) fn is_pending(self) -> bool {
        matches!(self, Expected::Line(_))
    }

    /// Takes the time of Docker's next line, and returns whether Docker may have left out others.
    pub(super) fn is_broken_by(&mut self, at_ns: u64, is_first: bool, query: &LogQuery) -> bool {
        match *self {
            Expected::Line(last_ns) if at_ns >= last_ns => {
                *self = Expected::Nothing;
                // In a busy log, newer lines push the expected one out of the tail.
                at_ns > last_ns && query.follow && !(is_first && query.tail.is_some())
            }
            _ => false,
        }
    }
}

#[derive(Debug)]
pub(super) struct FileReader {
    files: LogFiles,
    cursor: Cursor,
    since_ns: u64,
    /// Skips the whole lines that Docker has sent.
    resumption: Resumption,
    /// How many lines from the end are wanted, until the log's lines have been counted.
    tail: Option<u64>,
    /// The lines before the tail.
    skip: u64,
    /// Damage before this time does not concern the client; `None` until the client has got a line.
    begun_ns: Option<u64>,
}

impl FileReader {
    /// `sent_ns` is the time of the last line that Docker has sent, if any.
    pub(super) fn new(files: LogFiles, query: &LogQuery, resumption: Resumption, sent_ns: Option<u64>) -> FileReader {
        let (cursor, tail) = (Cursor::default(), query.tail.filter(|_| sent_ns.is_none()));
        FileReader { files, cursor, since_ns: since_ns(query), resumption, tail, skip: 0, begun_ns: sent_ns }
    }

    /// Reads a bounded part of the files. Returns its chunks, and whether more are waiting.
    pub(super) fn read(&mut self, may_grow: bool) -> io::Result<(Vec<LogChunk>, bool)> {
        let mut batch = Batch::default();
        let more = self.cursor.read(&self.files, self.since_ns, may_grow, &mut batch)?;
        let gaps = std::mem::take(&mut self.cursor.gaps);
        if let Some(tail) = self.tail {
            self.skip += batch.entries.len() as u64;
            if !more {
                (self.cursor, self.tail, self.skip) = (Cursor::default(), None, self.skip.saturating_sub(tail));
            }
            return Ok((Vec::new(), true));
        }
        let mut chunks = Vec::from_iter(batch.entries.into_iter().filter_map(|entry| self.unless_sent(entry)));
        self.begun_ns = self.begun_ns.or(chunks.first().and_then(|chunk| chunk.at_unix_ns));
        for gap in gaps {
            if let Gap::Damaged(damage) = gap
                && damage.before_ns.is_none_or(|before_ns| self.begun_ns.is_some_and(|begun_ns| before_ns >= begun_ns))
            {
                chunks.push(LogChunk { damage: Some(damage), ..LogChunk::default() });
            }
        }
        Ok((chunks, more))
    }

    fn unless_sent(&mut self, Entry { at_unix_ns, stderr, text: mut bytes, continues }: Entry) -> Option<LogChunk> {
        if self.skip > 0 {
            self.skip -= 1;
            return None;
        }
        let mut after = self.resumption;
        let is_new = after.is_new(Line { at_unix_ns, stderr, bytes: &bytes });
        if !continues {
            self.resumption = after;
            bytes.push(b'\n');
        }
        is_new.then_some(LogChunk { stderr, at_unix_ns: Some(at_unix_ns), bytes, damage: None })
    }
}

fn since_ns(query: &LogQuery) -> u64 {
    query.since.map_or(0, |since| since.0.saturating_mul(1_000_000))
}

#[derive(Default)]
struct Batch {
    entries: Vec<Entry>,
    bytes: usize,
}

impl LineSink for Batch {
    type Mark = (usize, usize);

    fn takes(&self, _: u64) -> bool {
        self.bytes < BATCH_BYTES
    }

    fn is_overfull(&self) -> bool {
        self.bytes >= 8 * BATCH_BYTES
    }

    fn add(&mut self, line: Entry) {
        self.bytes += line.text.len() + size_of::<Entry>();
        self.entries.push(line);
    }

    fn mark(&self) -> Self::Mark {
        (self.entries.len(), self.bytes)
    }

    fn rewind(&mut self, (lines, bytes): Self::Mark) {
        self.entries.truncate(lines);
        self.bytes = bytes;
    }
}

#[cfg(test)]
mod tests {
    use proto::log_lines::LogPosition;
    use proto::revision::Wall;

    use super::*;

    const SECOND_NS: u64 = 1_000_000_000;

    /// The lines 1 to 9 are written at those seconds, and zeros precede the fifth. Docker has sent those of `sent`.
    fn rest(query: &LogQuery, sent: &[u64]) -> String {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("c");
        let entry = |n: u64| {
            let zeros = "\0".repeat(if n == 5 { 300 } else { 0 });
            format!("{zeros}{{\"log\":\"{n}\\n\",\"stream\":\"stdout\",\"time\":\"1970-01-01T00:00:0{n}Z\"}}\n")
        };
        std::fs::create_dir(&dir).unwrap();
        std::fs::write(dir.join("c-json.log"), String::from_iter((1..=9).map(entry))).unwrap();
        let mut position = LogPosition::default();
        sent.iter().for_each(|n| position.read(Line { at_unix_ns: n * SECOND_NS, stderr: false, bytes: b"" }));
        let files = LogFiles::locate(&dir, "json-file", &Default::default()).unwrap();
        let mut reader = FileReader::new(files, query, position.resumption(), sent.last().map(|n| n * SECOND_NS));
        let mut text = String::new();
        loop {
            let (chunks, more) = reader.read(false).unwrap();
            text.extend(chunks.into_iter().map(|chunk| match chunk.damage {
                Some(gap) => format!("{:?}", [gap.after_ns, gap.before_ns].map(|at| at.unwrap() / SECOND_NS)),
                None => String::from_utf8(chunk.bytes).unwrap().replace('\n', " "),
            }));
            if !more {
                return text;
            }
        }
    }

    #[test]
    fn the_files_continue_where_docker_stopped_and_name_only_damage_among_the_wanted_lines() {
        let tail = |lines| LogQuery { tail: Some(lines), ..LogQuery::default() };
        assert_eq!(rest(&LogQuery::default(), &[1, 2, 3, 4]), "6 7 8 9 [4, 6]");
        assert_eq!(rest(&tail(6), &[4]), "6 7 8 9 [4, 6]");
        assert_eq!(rest(&tail(5), &[]), "4 6 7 8 9 [4, 6]");
        assert_eq!(rest(&tail(2), &[]), "8 9 ");
        assert_eq!(rest(&LogQuery { since: Some(Wall(7_000)), ..LogQuery::default() }, &[]), "7 8 9 ");
    }

    #[test]
    fn zeros_at_the_end_of_a_file_are_damage_too() {
        let line = "{\"log\":\"1\\n\",\"stream\":\"stdout\",\"time\":\"1970-01-01T00:00:01Z\"}\n";
        for (intact, after_ns) in [(line, Some(SECOND_NS)), ("", None)] {
            let root = tempfile::tempdir().unwrap();
            let dir = root.path().join("c");
            std::fs::create_dir(&dir).unwrap();
            std::fs::write(dir.join("c-json.log"), format!("{intact}{}", "\0".repeat(150))).unwrap();
            let files = LogFiles::locate(&dir, "json-file", &Default::default()).unwrap();
            let mut reader = FileReader::new(files, &LogQuery::default(), LogPosition::default().resumption(), None);
            let damage = reader.read(false).unwrap().0.into_iter().filter_map(|chunk| chunk.damage);
            assert_eq!(Vec::from_iter(damage.map(|it| (it.after_ns, it.before_ns))), [(after_ns, None)]);
        }
    }

    #[test]
    fn docker_is_distrusted_only_if_it_passes_over_the_last_line() {
        let judge = |last_ns, tail, times: &[u64]| {
            let query = LogQuery { follow: true, tail, since: None };
            let mut expected = Expected::new(last_ns, last_ns, &query);
            let is_broken = times.iter().enumerate().any(|(index, at)| expected.is_broken_by(*at, index == 0, &query));
            is_broken || expected.is_pending()
        };
        assert!(!judge(Some(3), None, &[1, 2, 3, 4]) && !judge(Some(3), Some(1), &[4]) && !judge(None, None, &[11]));
        assert!(judge(Some(3), None, &[1]) && judge(Some(3), Some(3), &[1, 4]));
        for last_ns in [None, Some(3)] {
            assert_eq!(
                Expected::new(last_ns, Some(WRITTEN_WITHIN_NS + 4), &LogQuery::default()),
                Expected::HiddenLines
            );
        }
    }
}
