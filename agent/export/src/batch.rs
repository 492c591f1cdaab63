//! The body of one request. Lines are encoded into it as they are read, so they are in memory only once.

use prost::encoding::{WireType, encode_key, encode_varint, message};
use proto_otlp::logs::LogRecord;
use proto_otlp::{AnyValue, KeyValue, Resource, Scope};

/// A longer line becomes several records. Loki takes 256 kB.
pub const LINE_MAX_BYTES: usize = 128 << 10;
/// With the lines that are finished beyond it, a request stays below CloudWatch's 1 MB and 10 000 records.
const FULL_BYTES: usize = 256 << 10;
/// CloudWatch refuses a request whose records are more than a day apart.
const SPREAD_MAX_NS: u64 = 11 * 3600 * 1_000_000_000;

pub struct Batch {
    pub body: Vec<u8>,
    pub records: u64,
    /// Later lines of the log that is being read must wait.
    pub until_ns: u64,
    /// The lines of a stack trace become one record.
    pub is_multiline: bool,
    first_at_ns: u64,
    /// For stdout and stderr, reused for each line.
    templates: [LogRecord; 2],
}

/// How far a batch was filled.
#[derive(Clone, Copy)]
pub struct Mark {
    bytes: usize,
    records: u64,
}

impl Batch {
    pub fn new() -> Batch {
        let template = |stream| LogRecord::new(0, "", vec![KeyValue::text("log.iostream", stream)]);
        Batch {
            body: Vec::new(),
            records: 0,
            until_ns: u64::MAX,
            is_multiline: false,
            first_at_ns: 0,
            templates: ["stdout", "stderr"].map(template),
        }
    }

    pub fn clear(&mut self) {
        self.rewind(Mark { bytes: 0, records: 0 });
    }

    pub fn is_full(&self) -> bool {
        self.body.len() >= FULL_BYTES
    }

    /// Whether it cannot even wait for the end of a line.
    pub fn is_overfull(&self) -> bool {
        self.body.len() >= FULL_BYTES + LINE_MAX_BYTES
    }

    pub fn takes(&self, at_unix_ns: u64) -> bool {
        let fits = self.records == 0 || !self.is_full() && self.first_at_ns.abs_diff(at_unix_ns) <= SPREAD_MAX_NS;
        fits && at_unix_ns <= self.until_ns
    }

    /// Drops the carriage return that a terminal adds. Receivers refuse a whole request for invalid UTF-8.
    pub fn push(&mut self, at_unix_ns: u64, stderr: bool, mut line: Vec<u8>) {
        line.pop_if(|last| *last == b'\r');
        let mut text = String::from_utf8(line).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into());
        if self.records == 0 {
            self.first_at_ns = at_unix_ns;
        }
        let record = &mut self.templates[usize::from(stderr)];
        loop {
            let rest = text.split_off(text.floor_char_boundary(LINE_MAX_BYTES));
            (record.time_unix_nano, record.body) = (at_unix_ns, Some(AnyValue::text(text)));
            message::encode(2, record, &mut self.body);
            self.records += 1;
            if rest.is_empty() {
                return;
            }
            text = rest;
        }
    }

    pub fn mark(&self) -> Mark {
        Mark { bytes: self.body.len(), records: self.records }
    }

    pub fn rewind(&mut self, mark: Mark) {
        self.body.truncate(mark.bytes);
        self.records = mark.records;
    }

    /// Wraps the records since `from` in a `ScopeLogs`, and that in a `ResourceLogs`.
    pub fn close_resource(&mut self, from: Mark, attributes: impl FnOnce() -> Vec<KeyValue>) {
        if self.records > from.records {
            self.wrap(from, 2, &Scope::wherry());
            self.wrap(from, 1, &Resource { attributes: attributes() });
        }
    }

    /// Makes the bytes since `from` a message in field `tag`, with `first` as its own field 1.
    fn wrap(&mut self, from: Mark, tag: u32, first: &impl prost::Message) {
        let (mut head, end) = (Vec::new(), self.body.len());
        encode_key(tag, WireType::LengthDelimited, &mut head);
        encode_varint((message::encoded_len(1, first) + end - from.bytes) as u64, &mut head);
        message::encode(1, first, &mut head);
        self.body.splice(from.bytes..from.bytes, head);
    }
}
