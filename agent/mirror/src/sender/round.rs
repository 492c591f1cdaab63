//! One look at all sources. Capturing emits changed blocks and leaves the state alone, so a pause can be abandoned.
//! Publishing sends the entries and paths, and moves the state on.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::io::Result;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use rustix::fs::{OFlags, syncfs};

use super::blocks::{CHUNK_BYTES, Comparison, Sink, Worker};
use super::state::{Seen, State};
use super::survey::{Root, Survey};
use super::trust::{has_reliable_times, is_old};
use crate::error::{Context, if_present, poll};
use crate::index::{Entry, Id, Index, as_path};
use crate::link::Change;
use crate::walk::Found;

/// Each `fdatasync` flushes the disk's cache, so for more files one `syncfs` is faster.
const MAX_SINGLE_SYNCS: usize = 256;

#[derive(Clone, Copy, PartialEq)]
pub enum Phase {
    Running,
    Paused,
}

/// The result of reading one inode.
struct Reading {
    position: usize,
    seen: Seen,
    /// `None` if the receiver's entry stays as it is, or stays absent.
    entry: Option<Entry>,
    has_changed_meanwhile: bool,
}

pub struct Round<'a> {
    survey: Survey<'a>,
    readings: Vec<Reading>,
}

impl<'a> Round<'a> {
    pub fn capture(
        roots: &'a [Root<'a>],
        state: &State,
        phase: Phase,
        sink: Sink<'_>,
        cancel: &AtomicBool,
    ) -> Result<Self> {
        let survey = Survey::take(roots, state, cancel)?;
        let synced_devices = if phase == Phase::Running { sync_in_bulk(roots, &survey)? } else { HashSet::new() };
        let reader = Reader { survey: &survey, index: &state.index, phase, synced_devices, cancel };
        let read = |worker: &mut Worker<'_>, &(i, id): &(usize, Id)| {
            reader.read(worker, i, id).cannot("copy", as_path(&survey.found[i].path))
        };
        // Threads share the small files, and then the chunks of each large one.
        let (large, small): (Vec<_>, Vec<_>) =
            survey.to_read.iter().partition(|(i, _)| survey.found[*i].stat.attributes.size > CHUNK_BYTES);
        let mut worker = Worker::new(sink);
        let mut readings = worker.share(&small, read)?;
        for file in &large {
            readings.push(read(&mut worker, file)?);
        }
        worker.flush()?;
        Ok(Self { survey, readings })
    }

    /// A path that was written to during the capture.
    pub fn unstable_path(&self) -> Option<&[u8]> {
        let reading = self.readings.iter().find(|reading| reading.has_changed_meanwhile)?;
        Some(&self.survey.found[reading.position].path)
    }

    /// The captured blocks must have been sent.
    pub fn publish(self, state: &mut State, sink: Sink<'_>) -> Result<()> {
        let (Self { mut survey, readings }, mut out) = (self, Worker::new(sink));
        let mut vanished = HashSet::new();
        for Reading { position, seen, entry, .. } in readings {
            if let Some(entry) = entry {
                publish_entry(&mut state.index, seen.id, entry, &mut out)?;
            }
            let origin = survey.origin(position);
            if state.index.entries.contains_key(&seen.id) {
                state.is_seen_saved &= state.seen.get(&origin) == Some(&seen);
                survey.seen.insert(origin, seen);
            } else {
                survey.seen.remove(&origin);
                vanished.insert(seen.id);
            }
        }
        let paths = survey.found.into_iter().map(|found| found.path).zip(survey.ids);
        let mut paths: Vec<_> = paths.filter(|(_, id)| !vanished.contains(id)).collect();
        paths.sort();
        if paths.iter().map(|(path, id)| (path, id)).ne(&state.index.paths) {
            publish_paths(&mut state.index, paths.into_iter().collect(), &mut out)?;
        }
        (state.seen, state.next_id) = (survey.seen, survey.next_id);
        out.flush()
    }
}

fn publish_entry(index: &mut Index, id: Id, entry: Entry, out: &mut Worker<'_>) -> Result<()> {
    if let Some(old) = index.entries.get(&id) {
        entry.holes_since(old).try_for_each(|offset| out.emit(Change::Block(id, offset, &[])))?;
    }
    out.emit(Change::Entry(id, Cow::Borrowed(&entry)))?;
    index.entries.insert(id, Arc::new(entry));
    Ok(())
}

fn publish_paths(index: &mut Index, paths: BTreeMap<Arc<[u8]>, Id>, out: &mut Worker<'_>) -> Result<()> {
    for (path, id) in index.paths.iter().filter(|(path, _)| !paths.contains_key(*path)) {
        out.emit(Change::Unlink(*id, path))?;
    }
    for (path, id) in paths.iter().filter(|(path, id)| index.paths.get(*path) != Some(id)) {
        out.emit(Change::Link(*id, path))?;
    }
    let linked: HashSet<Id> = paths.values().copied().collect();
    index.paths = paths;
    index.entries.extract_if(.., |id, _| !linked.contains(id)).try_for_each(|(id, _)| out.emit(Change::Forget(id)))
}

/// Returns the devices that were synced.
fn sync_in_bulk(roots: &[Root<'_>], survey: &Survey<'_>) -> Result<HashSet<u64>> {
    let mut devices = HashSet::new();
    let old = survey.to_read.iter().filter(|(i, _)| is_old(survey.found[*i].stat.ctime, survey.started));
    if old.count() > MAX_SINGLE_SYNCS {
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
    index: &'a Index,
    phase: Phase,
    synced_devices: HashSet<u64>,
    cancel: &'a AtomicBool,
}

impl Reader<'_> {
    fn read(&self, worker: &mut Worker<'_>, position: usize, id: Id) -> Result<Reading> {
        poll(self.cancel)?;
        let (root, Found { path, stat: walked }) = (self.survey.roots[position], &self.survey.found[position]);
        let old = self.index.entries.get(&id).map(|old| &**old);
        let block_bytes = old.map_or(self.survey.block_bytes, |old| old.block_bytes);
        let mut entry = Entry { attributes: walked.attributes, block_bytes, ..Entry::default() };
        let opened = root.dir.below(&path[root.source.name.len()..]).and_then(|inode| Ok((inode.stat()?, inode)));
        let Some((stat, inode)) = if_present(opened)?.filter(|(stat, _)| stat.identity == walked.identity) else {
            // The paths that were found below a vanished directory still need their parent.
            let entry = (old.is_none() && entry.kind().is_dir()).then_some(entry);
            return Ok(Reading {
                position,
                seen: Seen { id, trusted_ctime: None },
                entry,
                has_changed_meanwhile: true,
            });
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
            let (secret, cancel) = (&self.index.secret, self.cancel);
            entry.blocks = Comparison { file, size, block_bytes, id, old, secret, cancel }.run(worker)?;
        }
        Ok(Reading {
            position,
            seen: Seen { id, trusted_ctime: is_trusted.then_some(stat.ctime) },
            entry: (old != Some(&entry)).then_some(entry),
            has_changed_meanwhile: !inode.stat()?.is_unchanged(walked),
        })
    }
}
