//! Decides whether a log continues what was saved, and whether saved pieces form a chain.

use proto_model::artifact;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::ControlFlow;

use super::layout::{Layout, Segment};
use super::records::{Kind, Record, microseconds};
use crate::Lsn;

/// Twice as much as a slot may keep.
pub const PIECE_MAX_BYTES: u64 = 32 << 30;
const SET_BACK_MS: u64 = 2_000;
/// The database's clock and the uptime are not read at the same instant.
const JUMP_MIN_MS: u64 = 30_000;
/// A commit can stall after it has read the clock, and a backup may pause it for a minute.
const STALL_MAX_MS: u64 = 90_000;
/// A mark must fit the 128 bytes that the leader keeps.
const DIGEST_DIGITS: usize = 30;

/// What a piece holds, and what a replay needs on a cluster that has never run the database.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub system_id: u64,
    pub layout: Layout,
    pub from: u64,
    pub end: u64,
    pub until_unix_ms: u64,
    /// The data directory, relative to the volume.
    pub data_dir: String,
    pub image_id: String,
    /// The image's digests in registries, and then its tags, unless it was built or uploaded.
    pub image_names: Vec<String>,
    /// Its name in the Compose file. Anybody's image may have that name, so `image_layers` must match too.
    #[serde(default)]
    pub image_as_written: String,
    #[serde(default)]
    pub image_layers: Vec<String>,
    /// The container's runtime, unless that is the ordinary one.
    pub runtime: Option<String>,
    pub prepared_transactions: u32,
    pub tracks_commit_times: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImageSource<'a> {
    Local(&'a str),
    Registry(&'a str),
}

impl Manifest {
    /// Where to look for the image that wrote the log, in order. Tags come last, because they may have moved.
    pub fn image_sources(&self) -> Vec<ImageSource<'_>> {
        let (digests, tags): (Vec<_>, Vec<_>) =
            self.image_names.iter().map(String::as_str).partition(|name| name.contains('@'));
        let mut sources = Vec::from_iter((!self.image_id.is_empty()).then_some(ImageSource::Local(&self.image_id)));
        for names in [digests, tags] {
            sources.extend(names.iter().copied().map(ImageSource::Local));
            let can_be_pulled = |name: &&str| name.split('/').next() != Some(artifact::REGISTRY);
            sources.extend(names.into_iter().filter(can_be_pulled).map(ImageSource::Registry));
        }
        sources
    }
}

/// The end of what was saved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Saved {
    pub system_id: u64,
    pub timeline: u32,
    pub lsn: u64,
    /// What was saved after this position may be damaged, because its pass did not report a success.
    pub intact_lsn: u64,
    pub mark: Mark,
}

/// What a node notes about the end of a piece. The leader keeps it as a text, and hands it to the next pass.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mark {
    /// See `End::confirmed_lsn`.
    pub confirmed_lsn: u64,
    /// When the chain began and when the piece ends, both by the database's clock.
    pub since_unix_ms: u64,
    pub until_unix_ms: u64,
    pub uptime: Uptime,
    /// Of the bytes of the last segment that lie before the end.
    pub digest: String,
}

/// A clock that cannot be set. Only two readings from one boot of a machine can be compared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Uptime {
    pub boot: u64,
    pub seconds: u64,
}

impl Mark {
    pub fn text(&self) -> String {
        let Mark { confirmed_lsn, since_unix_ms, until_unix_ms, uptime: Uptime { boot, seconds }, digest } = self;
        format!("{confirmed_lsn:x}.{since_unix_ms:x}.{until_unix_ms:x}.{boot:x}.{seconds:x}.{digest}")
    }

    pub fn parse(text: &str) -> Option<Mark> {
        let mut parts = text.split('.');
        let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
        let (confirmed_lsn, since_unix_ms, until_unix_ms) = (number()?, number()?, number()?);
        let uptime = Uptime { boot: number()?, seconds: number()? };
        Some(Mark { confirmed_lsn, since_unix_ms, until_unix_ms, uptime, digest: parts.next()?.to_owned() })
    }

    /// What the database's clock shows at `uptime` if nobody has set it.
    fn expected_at(&self, uptime: Uptime) -> Option<u64> {
        let elapsed = uptime.seconds.checked_sub(self.uptime.seconds).filter(|_| uptime.boot == self.uptime.boot)?;
        Some(self.until_unix_ms.saturating_add(elapsed.saturating_mul(1_000)))
    }
}

/// Why a log does not continue what was saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Break {
    OtherDatabase,
    Replaced,
    Deleted,
    /// A replay stops at the first commit after its time, so it would never get past those from before the jump.
    ClockSetBack,
    /// The commits on one side of the jump have wrong dates.
    ClockSetForward,
}

impl fmt::Display for Break {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Break::OtherDatabase => "the volume holds another database",
            Break::Replaced => {
                "the database's history differs from the saved one, so its data was replaced or reverted"
            }
            Break::Deleted => "the database deleted a part of its log before that was saved",
            Break::ClockSetBack => "the clock of the database's host was set back",
            Break::ClockSetForward => "the clock of the database's host was set forward",
        })
    }
}

/// The files of a database's log.
pub trait Log {
    fn has(&self, segment: &Segment) -> bool;
    fn digest(&self, segment: &Segment) -> Option<String>;
    /// See `records::read`. `None` if a file cannot be read.
    fn read(&self, part: (u64, u64), take: impl FnMut(Record) -> ControlFlow<()>) -> Option<ControlFlow<()>>;
}

pub fn digest_before(log: &impl Log, layout: &Layout, lsn: u64) -> Option<String> {
    let digest = log.digest(&layout.segments(layout.last_segment_start(lsn), lsn).next()?)?;
    Some(digest.chars().take(DIGEST_DIGITS).collect())
}

/// Where a piece that continues `saved` begins: at `preferred` if the log still reaches back so far. `now` describes
/// the log at `uptime`.
pub fn continuation(
    log: &impl Log,
    now: &Manifest,
    uptime: Uptime,
    saved: &Saved,
    preferred: u64,
) -> Result<u64, Break> {
    let layout = &now.layout;
    if now.system_id != saved.system_id {
        return Err(Break::OtherDatabase);
    }
    // After a failover, the saved log can end with changes that never reached the follower. None was acknowledged.
    // A recovery by hand that simply ran out of log leaves the same history file, but it loses confirmed changes.
    let is_rewound = layout.rewound.iter().any(|left| *left >= saved.timeline);
    let shared = layout.shared_with(saved.timeline).ok_or(Break::Replaced)?.min(saved.lsn);
    if is_rewound || !(saved.mark.confirmed_lsn..=now.end).contains(&shared) {
        return Err(Break::Replaced);
    }
    let needed = layout.last_segment_start(shared.min(saved.intact_lsn));
    let is_kept =
        |from: &u64| now.end - from <= PIECE_MAX_BYTES && layout.segments(*from, now.end).all(|s| log.has(&s));
    let from = [layout.segment_start(preferred).min(needed), needed].into_iter().find(is_kept);
    let from = from.ok_or(Break::Deleted)?;
    if shared == saved.lsn && digest_before(log, layout, shared).as_ref() != Some(&saved.mark.digest) {
        return Err(Break::Replaced);
    }
    let expected = saved.mark.expected_at(uptime).unwrap_or(now.until_unix_ms);
    if now.until_unix_ms.saturating_add(SET_BACK_MS) < saved.mark.until_unix_ms
        || now.until_unix_ms.saturating_add(JUMP_MIN_MS) < expected
        || goes_back(log, (shared, now.end), saved.mark.until_unix_ms).ok_or(Break::Deleted)?
    {
        return Err(Break::ClockSetBack);
    }
    if now.until_unix_ms > expected.saturating_add(JUMP_MIN_MS) { Err(Break::ClockSetForward) } else { Ok(from) }
}

/// Only the commits show a clock that has jumped and been corrected between two passes.
fn goes_back(log: &impl Log, part: (u64, u64), since_unix_ms: u64) -> Option<bool> {
    let mut latest = microseconds(since_unix_ms);
    let read = log.read(part, |record| {
        if let Kind::End(at) = record.kind {
            if at.saturating_add(microseconds(STALL_MAX_MS)) < latest {
                return ControlFlow::Break(());
            }
            latest = latest.max(at);
        }
        ControlFlow::Continue(())
    });
    Some(read?.is_break())
}

/// Checks that `next` can be replayed after `previous`.
pub fn check_link(previous: &Manifest, next: &Manifest) -> Result<(), String> {
    let is_same = previous.system_id == next.system_id;
    match next.layout.shared_with(previous.layout.timeline).filter(|_| is_same).map(|at| at.min(previous.end)) {
        None => Err("the saved log mixes two histories of the database".to_owned()),
        Some(end) if end < next.from => Err(format!("the saved log has a gap from {} to {}", Lsn(end), Lsn(next.from))),
        Some(_) => Ok(()),
    }
}
