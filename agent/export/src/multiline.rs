//! Joins the lines of a stack trace into one record, for an export that asks for it.

use crate::entry::Entry;
use crate::sink::LineSink;

/// A stack trace is written at once. A later line begins a new record, however it is indented.
const WITHIN_NS: u64 = 1_000_000_000;
pub const JOINED_MAX_BYTES: usize = 32 << 10;

/// The last record of stdout and of stderr, while a line may still continue it.
#[derive(Default)]
pub struct OpenRecords([Option<Entry>; 2]);

impl OpenRecords {
    /// Closes the records that `next` shows to be complete. Returns whether it continues one.
    pub fn close_before(&mut self, next: &Entry, sink: &mut impl LineSink) -> bool {
        for open in &mut self.0 {
            let is_complete = |record: &mut Entry| {
                record.at_unix_ns.abs_diff(next.at_unix_ns) > WITHIN_NS
                    || record.stderr == next.stderr && !continues(&record.text, &next.text)
            };
            if let Some(record) = open.take_if(is_complete) {
                sink.add(record);
            }
        }
        self.0[usize::from(next.stderr)].is_some()
    }

    /// Takes a whole line, after `close_before`.
    pub fn add(&mut self, line: Entry, sink: &mut impl LineSink) {
        match &mut self.0[usize::from(line.stderr)] {
            Some(record) => {
                record.text.pop_if(|last| *last == b'\r');
                record.text.push(b'\n');
                record.text.extend(line.text);
            }
            open if sink.is_multiline() && line.text.len() < JOINED_MAX_BYTES => *open = Some(line),
            None => sink.add(line),
        }
    }

    pub fn close(&mut self, sink: &mut impl LineSink) {
        self.0.iter_mut().filter_map(Option::take).for_each(|it| sink.add(it));
    }
}

fn continues(record: &[u8], line: &[u8]) -> bool {
    let is_indented = |line: &[u8]| matches!(line.first(), Some(b' ' | b'\t'));
    // Python names the exception after the frames.
    let ends_traceback = record.starts_with(b"Traceback (most recent call last):")
        && record.rsplit(|byte| *byte == b'\n').next().is_some_and(is_indented);
    record.len() + line.len() < JOINED_MAX_BYTES
        && (is_indented(line) || line.starts_with(b"Caused by: ") || ends_traceback)
}
