//! One look at all sources. Capturing emits changed blocks and leaves the state alone, so a pause can be abandoned.
//! Publishing sends the entries and paths, and moves the state on. Outside of a pause the two take turns, so that
//! few readings are in memory at once.

use std::borrow::Cow;
use std::collections::HashSet;
use std::io::Result;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use rustix::fs::{OFlags, syncfs};

use super::activity::{ACTIVE_MAX, Activity};
use super::blocks::{Comparison, Sink, Worker};
use super::state::{Seen, State, find};
use super::survey::{Found, Pending, Root, Survey};
use super::trust::{has_reliable_times, is_old};
use crate::error::{Context, if_present, poll};
use crate::index::{Entry, Id, Index, as_path};
use crate::link::Change;

/// Each `fdatasync` flushes the disk's cache, so for more files one `syncfs` is faster.
const MAX_SINGLE_SYNCS: usize = 256;

/// The inodes that are read at a time while the writers run.
const SLICE_INODES: usize = if cfg!(test) { 8 } else { 8192 };

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Running,
    Paused,
}

/// The result of reading one inode.
struct Reading {
    pending: Pending,
    seen: Seen,
    /// `None` if the receiver's entry stays as it is, or stays absent.
    entry: Option<Box<Entry>>,
    has_changed_meanwhile: bool,
}

pub struct Round<'a> {
    survey: Survey<'a>,
    readings: Vec<Reading>,
}

impl<'a> Round<'a> {
    /// A whole round while the writers run. Returns how long the walk took.
    pub fn run(
        roots: &'a [Root<'a>],
        state: &mut State,
        active: &mut Activity,
        sink: Sink<'_>,
        cancel: &AtomicBool,
    ) -> Result<Duration> {
        let begun = Instant::now();
        let mut survey = Survey::take(roots, state, None, cancel)?;
        let (walk_time, are_few) = (begun.elapsed(), survey.to_read.len() <= ACTIVE_MAX);
        let synced_devices = &sync_in_bulk(roots, &survey)?;
        survey.hand_over_inodes(state);
        let mut out = Worker::new(sink);
        for slice in survey.to_read.chunks(SLICE_INODES) {
            let (phase, bytes) = (Phase::Running, AtomicUsize::new(0));
            let reader = Reader { survey: &survey, state, phase, synced_devices, bytes, cancel };
            let readings = reader.read_all(slice, sink)?;
            let written = readings.iter().filter(|reading| are_few || !reading.seen.is_trusted());
            written.for_each(|reading| active.add(survey.path(reading.pending)));
            publish_entries(state, readings, &mut out)?;
        }
        publish_paths(state, survey, &mut out).map(|()| walk_time)
    }

    /// The part of a round that takes place in a pause.
    pub fn capture(
        roots: &'a [Root<'a>],
        state: &State,
        active: Option<&Activity>,
        sink: Sink<'_>,
        cancel: &AtomicBool,
    ) -> Result<Self> {
        let survey = Survey::take(roots, state, active, cancel)?;
        let (phase, synced_devices, bytes) = (Phase::Paused, &HashSet::new(), AtomicUsize::new(0));
        let reader = Reader { survey: &survey, state, phase, synced_devices, bytes, cancel };
        let readings = reader.read_all(&survey.to_read, sink)?;
        Ok(Self { survey, readings })
    }

    /// A path that was written to during the capture.
    pub fn unstable_path(&self) -> Option<&[u8]> {
        let reading = self.readings.iter().find(|reading| reading.has_changed_meanwhile)?;
        Some(self.survey.path(reading.pending))
    }

    /// Completes a capture that was limited to the active directories. Returns a path that has changed elsewhere.
    pub fn confirm(&mut self, state: &State, cancel: &AtomicBool) -> Result<Option<Vec<u8>>> {
        self.survey.confirm_deferred(state, cancel)
    }

    /// The captured blocks must have been sent.
    pub fn publish(self, state: &mut State, sink: Sink<'_>) -> Result<()> {
        let (Self { mut survey, readings }, mut out) = (self, Worker::new(sink));
        survey.hand_over_inodes(state);
        publish_entries(state, readings, &mut out)?;
        publish_paths(state, survey, &mut out)
    }
}

fn publish_entries(state: &mut State, readings: Vec<Reading>, out: &mut Worker<'_>) -> Result<()> {
    for Reading { seen, entry, .. } in readings {
        if let Some(entry) = entry {
            publish_entry(&mut state.index, seen.id, &entry, out)?;
        }
        if let Some(at) = find(&state.seen, seen.origin) {
            state.is_seen_saved &= std::mem::replace(&mut state.seen[at], seen) == seen;
        }
    }
    // The entries of deleted files are still there.
    state.check_list(state.index.entries.attribute_bytes() / 2)
}

fn publish_entry(index: &mut Index, id: Id, entry: &Entry, out: &mut Worker<'_>) -> Result<()> {
    if let Some(old) = index.entries.get(id) {
        entry.holes_since(&old).try_for_each(|offset| out.emit(Change::Block(id, offset, &[])))?;
    }
    out.emit(Change::Entry(id, Cow::Borrowed(entry)))?;
    index.entries.insert(id, entry)
}

/// Ends the round.
fn publish_paths(state: &mut State, survey: Survey<'_>, out: &mut Worker<'_>) -> Result<()> {
    let (has_read, index) = (!survey.to_read.is_empty(), &mut state.index);
    let mut paths = survey.into_paths();
    if has_read {
        // A new inode that vanished before it was read has no entry.
        paths.retain(|id| index.entries.contains(id));
        state.seen.retain(|seen| index.entries.contains(seen.id));
    }
    paths.sort();
    if paths.iter().ne(index.paths.iter()) {
        for (path, id, _) in index.paths.ids_in(&paths).filter(|(.., new)| new.is_none()) {
            out.emit(Change::Unlink(id, path))?;
        }
        for (path, id, _) in paths.ids_in(&index.paths).filter(|(_, id, old)| *old != Some(*id)) {
            out.emit(Change::Link(id, path))?;
        }
        index.paths = paths;
        index.forget_unlinked().into_iter().try_for_each(|id| out.emit(Change::Forget(id)))?;
    }
    state.check_list(state.index.entries.attribute_bytes())?;
    out.flush()
}

/// Returns the devices that were synced.
fn sync_in_bulk(roots: &[Root<'_>], survey: &Survey<'_>) -> Result<HashSet<u64>> {
    let mut devices = HashSet::new();
    let found = survey.to_read.iter().flat_map(|pending| survey.found(*pending));
    if found.filter(|found| is_old(found.stat.ctime, survey.started)).nth(MAX_SINGLE_SYNCS).is_some() {
        for Root { dir, source, .. } in roots {
            if has_reliable_times(dir)? && devices.insert(dir.stat()?.identity.device) {
                syncfs(dir.open(OFlags::RDONLY)?).cannot("sync", &source.dir)?;
            }
        }
    }
    Ok(devices)
}

struct Reader<'a> {
    survey: &'a Survey<'a>,
    state: &'a State,
    phase: Phase,
    synced_devices: &'a HashSet<u64>,
    /// Of the changed entries so far.
    bytes: AtomicUsize,
    cancel: &'a AtomicBool,
}

impl Reader<'_> {
    fn read_all(&self, inodes: &[Pending], sink: Sink<'_>) -> Result<Vec<Reading>> {
        let read = |worker: &mut Worker<'_>, pending: &Pending| {
            self.read(worker, *pending).cannot("copy", as_path(self.survey.path(*pending)))
        };
        // Threads share the small files, and then the chunks of each large one.
        let (large, small): (Vec<Pending>, Vec<Pending>) = inodes.iter().partition(|pending| pending.is_large);
        let mut worker = Worker::new(sink);
        let mut readings = worker.share(&small, read)?;
        for file in &large {
            readings.push(read(&mut worker, file)?);
        }
        worker.flush().map(|()| readings)
    }

    fn read(&self, worker: &mut Worker<'_>, pending: Pending) -> Result<Reading> {
        poll(self.cancel)?;
        let Found { root, path, id, origin, stat: ref walked } = self.survey.found(pending)?;
        let old = self.state.index.entries.get(id);
        let old = old.as_ref();
        let block_bytes = old.map_or(self.survey.block_bytes, |old| old.block_bytes);
        let mut entry = Entry { attributes: walked.attributes, block_bytes, ..Entry::default() };
        let opened = root.dir.below(&path[root.source.name.len()..]).and_then(|inode| Ok((inode.stat()?, inode)));
        let Some((stat, inode)) = if_present(opened)?.filter(|(stat, _)| stat.identity == walked.identity) else {
            // The paths that were found below a vanished directory still need their parent.
            let entry = (old.is_none() && entry.kind().is_dir()).then(|| Box::new(entry));
            return Ok(Reading { pending, seen: Seen::new(origin, id, None), entry, has_changed_meanwhile: true });
        };
        let is_trusted = self.phase == Phase::Running
            && stat.is_unchanged(walked)
            && is_old(stat.ctime, self.survey.started)
            && has_reliable_times(&inode)?;
        (entry.attributes, entry.xattrs) = (stat.attributes, inode.xattrs()?);
        if entry.kind().is_symlink() {
            entry.target = inode.target()?;
        } else if let size @ 1.. = stat.attributes.size {
            let file = &inode.open(OFlags::RDONLY)?;
            // A busy file is read again anyway, and syncing it would only slow its writer down.
            if is_trusted && !self.synced_devices.contains(&stat.identity.device) {
                file.sync_data()?;
            }
            let (secret, cancel) = (&self.state.index.secret, self.cancel);
            entry.blocks = Comparison { file, size, block_bytes, id, old, secret, cancel }.run(worker)?;
        }
        let entry = (old != Some(&entry)).then(|| Box::new(entry));
        if let Some(entry) = &entry {
            self.state.check_list(self.bytes.fetch_add(entry.attribute_bytes(), Ordering::Relaxed) / 2)?;
        }
        Ok(Reading {
            pending,
            seen: Seen::new(origin, id, is_trusted.then_some(stat.ctime)),
            entry,
            has_changed_meanwhile: !inode.stat()?.is_unchanged(walked),
        })
    }
}
