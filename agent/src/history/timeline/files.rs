//! The timeline on disk: appends minutes, makes old segments coarser, and keeps within the budget. All calls block.
//!
//! When space runs out, the largest project gives way: first its detail, and then its oldest segments.

use proto::route::traffic::PathLimits;
use proto::traffic::HISTORY_KEPT_MS;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use super::segment::{Detail, Kind, SEGMENT_MS, Segment, encode};
use super::sums::Sums;

pub const DISK_MAX_BYTES: u64 = 128 << 20;
pub const COARSE_TOTALS_MS: u64 = 5 * 60_000;
const COARSE_PATHS_MS: u64 = 3_600_000;
const MINUTES_KEPT_MS: u64 = 2 * 86_400_000;
/// A project's share is for all three hours of a segment.
const COARSE_PATHS: PathLimits = PathLimits { route: 100, project: 1_500, sum: 1_500 };
const BLOCK_BYTES: u64 = 4096;

/// One project's segments, oldest first, with the lengths of their files.
type Segments = BTreeMap<Segment, u64>;

#[derive(Debug, Default)]
pub struct TimelineFiles {
    pub dir: PathBuf,
    /// The segments of the last append. Any other may end in half a record.
    sound: BTreeSet<Segment>,
}

impl TimelineFiles {
    pub fn new(dir: PathBuf) -> TimelineFiles {
        TimelineFiles { dir, sound: BTreeSet::new() }
    }

    pub fn append(&mut self, sums: &Sums) -> io::Result<()> {
        let mut records = BTreeMap::<Segment, Vec<u8>>::new();
        for (interval, measured) in &sums.intervals {
            for kind in [Kind::Paths, Kind::Totals] {
                let (project, start_ms) = (interval.project.clone(), interval.at_ms - interval.at_ms % SEGMENT_MS);
                let segment = Segment { project, start_ms, kind, detail: Detail::Minutes };
                records.entry(segment).or_default().extend(encode(kind, interval, measured));
            }
        }
        let sound = std::mem::take(&mut self.sound);
        for (segment, bytes) in records.into_iter().filter(|(_, bytes)| !bytes.is_empty()) {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(self.dir.join(&segment.project))?;
            let mut file = File::options().create(true).append(true).open(segment.path(&self.dir))?;
            if !sound.contains(&segment) {
                file.set_len(segment.read(&self.dir, |_| false, |_, _| ())?)?;
            }
            file.write_all(&bytes)?;
            self.sound.insert(segment);
        }
        Ok(())
    }

    pub fn projects(&self) -> io::Result<Vec<String>> {
        names_in(&self.dir)
    }

    pub fn segments(&self, project: &str) -> io::Result<Segments> {
        let segments = names_in(&self.dir.join(project))?.into_iter().filter_map(|name| Segment::named(project, &name));
        segments.map(|segment| segment.path(&self.dir).metadata().map(|file| (segment, file.len()))).collect()
    }

    pub fn tidy(&self, now_ms: u64, max_bytes: u64) -> io::Result<()> {
        self.projects()?.iter().try_for_each(|project| self.age(project, now_ms))?;
        self.fit(now_ms, max_bytes)
    }

    /// The part of `tidy` that a wrong clock cannot make delete more.
    pub fn fit(&self, now_ms: u64, max_bytes: u64) -> io::Result<()> {
        let mut sizes = BTreeSet::new();
        for project in self.projects()? {
            sizes.insert((self.size_of(&project)?, project));
        }
        while sizes.iter().map(|(bytes, _)| bytes).sum::<u64>() > max_bytes
            && let Some((_, largest)) = sizes.pop_last()
        {
            self.shrink(&largest, now_ms)?;
            sizes.insert((self.size_of(&largest)?, largest));
        }
        Ok(())
    }

    pub fn size_of(&self, project: &str) -> io::Result<u64> {
        Ok(self.segments(project)?.values().map(|length| length.next_multiple_of(BLOCK_BYTES)).sum())
    }

    fn age(&self, project: &str, now_ms: u64) -> io::Result<()> {
        for segment in self.segments(project)?.keys() {
            let age_ms = now_ms.saturating_sub(segment.end_ms());
            if age_ms >= HISTORY_KEPT_MS {
                fs::remove_file(segment.path(&self.dir))?;
            } else if age_ms >= MINUTES_KEPT_MS
                && segment.detail == Detail::Minutes
                && let Err(error) = self.coarsen(segment)
            {
                tracing::warn!(%error, project, "cannot compact old usage and requests; trying again later");
            }
        }
        // That fails unless it is empty.
        let _ = fs::remove_dir(self.dir.join(project));
        Ok(())
    }

    fn shrink(&self, project: &str, now_ms: u64) -> io::Result<()> {
        let segments = self.segments(project)?;
        let detailed = segments.keys().find(|segment| segment.detail == Detail::Minutes && segment.end_ms() <= now_ms);
        if detailed.is_some_and(|segment| self.coarsen(segment).is_ok()) {
            return Ok(());
        }
        if let Some((oldest, _)) = segments.iter().find(|(_, length)| **length > 0) {
            fs::remove_file(oldest.path(&self.dir))?;
            File::create(oldest.with(Detail::Dropped).path(&self.dir))?;
        }
        Ok(())
    }

    /// The result first replaces the minutes under their name, so that a crash does not leave both.
    fn coarsen(&self, minutes: &Segment) -> io::Result<()> {
        let span_ms = if minutes.kind == Kind::Paths { COARSE_PATHS_MS } else { COARSE_TOTALS_MS };
        let (coarse, mut sums) = (minutes.with(Detail::Coarse), Sums::default());
        for segment in [minutes, &coarse] {
            segment.read(&self.dir, |_| true, |interval, measured| sums.add(interval.widened(span_ms), measured))?;
        }
        sums.keep(COARSE_PATHS);
        let records = sums.intervals.iter().flat_map(|(interval, measured)| encode(minutes.kind, interval, measured));
        let unfinished = self.dir.join(".unfinished");
        let mut file = File::create(&unfinished)?;
        file.write_all(&Vec::from_iter(records))?;
        file.sync_data()?;
        fs::rename(unfinished, minutes.path(&self.dir))?;
        fs::rename(minutes.path(&self.dir), coarse.path(&self.dir))
    }
}

/// Empty for anything but a directory.
fn names_in(dir: &Path) -> io::Result<Vec<String>> {
    if !dir.is_dir() {
        return Ok(Vec::new());
    }
    fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}
