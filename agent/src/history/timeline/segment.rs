//! One file of the timeline: three hours of one project, at `PROJECT/START.KIND.DETAIL`.
//!
//! It is a row of `[length][CRC32][Header and Body in protobuf]`. Reading ends at the first damaged record.

use prost::Message;
use proto::route::traffic::RouteTraffic;
use proto::traffic::counts_from;
use proto::v1;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use super::sums::{Interval, Measured};

pub const SEGMENT_MS: u64 = 3 * 3_600_000;

/// Paths have their own files, so that a chart need not read them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Paths,
    Totals,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detail {
    Minutes,
    Coarse,
    /// An empty file, which says that the records were deleted for lack of space.
    Dropped,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Segment {
    pub project: String,
    pub start_ms: u64,
    pub kind: Kind,
    pub detail: Detail,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(string, tag = "1")]
    service: String,
    #[prost(uint64, tag = "2")]
    first_ms: u64,
    #[prost(uint64, tag = "3")]
    span_ms: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Body {
    #[prost(uint64, tag = "4")]
    cpu_us: u64,
    #[prost(uint64, tag = "5")]
    sampled_ms: u64,
    #[prost(uint64, tag = "6")]
    memory_bytes: u64,
    #[prost(message, optional, tag = "7")]
    requests: Option<v1::RequestCounts>,
    #[prost(message, repeated, tag = "8")]
    paths: Vec<v1::PathTraffic>,
}

const KINDS: [(Kind, &str); 2] = [(Kind::Paths, "paths"), (Kind::Totals, "totals")];
const DETAILS: [(Detail, &str); 3] =
    [(Detail::Minutes, "minutes"), (Detail::Coarse, "coarse"), (Detail::Dropped, "dropped")];

impl Segment {
    pub fn named(project: &str, name: &str) -> Option<Segment> {
        let (start, rest) = name.split_once('.')?;
        let (kind, detail) = rest.split_once('.')?;
        Some(Segment {
            project: project.to_owned(),
            start_ms: start.parse().ok()?,
            kind: KINDS.iter().find(|known| known.1 == kind)?.0,
            detail: DETAILS.iter().find(|known| known.1 == detail)?.0,
        })
    }

    pub fn path(&self, dir: &Path) -> PathBuf {
        let (kind, detail) = (KINDS[self.kind as usize].1, DETAILS[self.detail as usize].1);
        dir.join(&self.project).join(format!("{}.{kind}.{detail}", self.start_ms))
    }

    pub fn end_ms(&self) -> u64 {
        self.start_ms.saturating_add(SEGMENT_MS)
    }

    pub fn with(&self, detail: Detail) -> Segment {
        Segment { detail, ..self.clone() }
    }

    /// Visits the wanted records, and returns the length of the sound part. A missing file is empty.
    pub fn read(
        &self,
        dir: &Path,
        is_wanted: impl Fn(&Interval) -> bool,
        mut visit: impl FnMut(Interval, &Measured),
    ) -> io::Result<u64> {
        let mut file = match File::open(self.path(dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
            file => BufReader::new(file?),
        };
        let (mut record, mut sound) = (Vec::new(), 0);
        while next_record(&mut file, &mut record)? {
            sound += 8 + record.len() as u64;
            let Header { service, first_ms, span_ms } = Header::decode(&record[..])?;
            let interval = Interval { project: self.project.clone(), service, at_ms: first_ms, span_ms }.widened(1);
            if is_wanted(&interval) {
                visit(interval, &measured(first_ms, Body::decode(&record[..])?));
            }
        }
        Ok(sound)
    }
}

fn next_record(file: &mut impl Read, record: &mut Vec<u8>) -> io::Result<bool> {
    let mut frame = [[0; 4]; 2];
    match file.read_exact(frame.as_flattened_mut()) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(false),
        other => other?,
    }
    let [length, checksum] = frame.map(u32::from_le_bytes);
    record.clear();
    file.take(length.into()).read_to_end(record)?;
    // After a power cut, a file may end in zeros.
    Ok(!record.is_empty() && crc32fast::hash(record) == checksum)
}

fn measured(first_ms: u64, Body { cpu_us, sampled_ms, memory_bytes, requests, paths }: Body) -> Measured {
    let mut routes = BTreeMap::<String, RouteTraffic>::new();
    for row in paths {
        routes.entry(row.route).or_default().paths.insert(row.path, counts_from(row.counts));
    }
    Measured { first_ms, cpu_us, sampled_ms, memory_bytes, requests: counts_from(requests), routes }
}

/// The record for a file of this kind; empty if there is nothing to record.
pub fn encode(kind: Kind, interval: &Interval, measured: &Measured) -> Vec<u8> {
    let Measured { first_ms, cpu_us, sampled_ms, memory_bytes, .. } = *measured;
    let body = match kind {
        Kind::Paths if measured.routes.is_empty() => return Vec::new(),
        Kind::Paths => Body { paths: measured.path_rows().collect(), ..Body::default() },
        Kind::Totals => {
            let requests = Some(v1::RequestCounts::with_histogram(&measured.requests));
            Body { cpu_us, sampled_ms, memory_bytes, requests, paths: Vec::new() }
        }
    };
    let head = Header { service: interval.service.clone(), first_ms, span_ms: interval.span_ms };
    let record = [head.encode_to_vec(), body.encode_to_vec()].concat();
    [&(record.len() as u32).to_le_bytes()[..], &crc32fast::hash(&record).to_le_bytes(), &record].concat()
}
