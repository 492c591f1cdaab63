//! Makes a piece from the files of a running database, and unpacks pieces for a replay. All calls block.
//!
//! New segments are linked, so a piece takes little space however far behind it is. PostgreSQL may overwrite those
//! during the upload, once the slot is lost. A piece supersedes earlier ones, so the few segments that it shares with
//! them are copied, and damage can affect only what no piece had before.
//!
//! The unfinished segment is copied into two files, `SEGMENT` and `SEGMENT.tail`. The first seldom changes, so restic
//! seldom uploads it again.

use proto_model::digest::{hex, sha256_hex};
use ring::digest::{Context, SHA256};
use std::fs::{self, File};
use std::io::{self, Read};
use std::ops::ControlFlow;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::chain::{Log, Manifest, PIECE_MAX_BYTES};
use super::layout::{Layout, Segment, history_name};
use super::records::{self, Record};
use super::status::Settings;
use crate::{Dir, data_dirs};

const MANIFEST: &str = "manifest.json";
const LOG: &str = "pg_wal";
const TAIL_MAX_BYTES: u64 = 64 << 10;

/// The log of a running database.
#[derive(Debug)]
pub struct LiveLog {
    dir: Dir,
    history: Vec<u8>,
    pub layout: Layout,
    /// Relative to the volume.
    pub data_dir: String,
}

impl LiveLog {
    pub fn find(volume: &Path, settings: &Settings, timeline: u32) -> io::Result<LiveLog> {
        let is_running = |(path, dir): &(String, Dir)| {
            let has_pid_file =
                dir.read("postmaster.pid").is_ok_and(|file| sha256_hex(&file) == settings.pid_file_digest);
            has_pid_file && (path.is_empty() || Path::new(&settings.data_directory).ends_with(path))
        };
        let found = data_dirs(volume)?.into_iter().filter(is_running).max_by_key(|(path, _)| path.len());
        let (data_dir, data) = found.ok_or_else(|| {
            io::Error::other("the database's data directory is not in this volume; check PGDATA and the volume's mount")
        })?;
        let dir = data.dir(LOG).map_err(|_| outside())?;
        let history = history_name(timeline).map_or(Ok(Vec::new()), |name| dir.read(&name).map_err(about(&name)))?;
        let layout = Layout::new(settings.segment_bytes, timeline, &String::from_utf8_lossy(&history));
        let layout = layout.ok_or_else(|| io::Error::other("the history of the database's timeline is damaged"))?;
        Ok(LiveLog { dir, history, layout, data_dir })
    }

    /// Fills the empty directory `to`. Earlier pieces end at `saved_lsn`. Call `check_kept` after it has been read.
    pub fn write_piece(&self, manifest: &Manifest, saved_lsn: u64, to: &Path) -> io::Result<()> {
        let log = to.join(LOG);
        fs::create_dir(&log)?;
        fs::write(to.join(MANIFEST), serde_json::to_vec_pretty(manifest)?)?;
        history_name(self.layout.timeline).map_or(Ok(()), |name| fs::write(log.join(name), &self.history))?;
        let shared = self.layout.segments(manifest.from, saved_lsn).count();
        for (index, segment) in self.layout.segments(manifest.from, manifest.end).enumerate() {
            self.add_segment(&segment, index < shared, &log).map_err(about(&segment.name))?;
        }
        self.check_kept(manifest)
    }

    fn add_segment(&self, Segment { name, bytes }: &Segment, is_shared: bool, log: &Path) -> io::Result<()> {
        let (mut source, target) = (self.dir.file(name)?, log.join(name));
        if *bytes < self.layout.segment_bytes() {
            let tail_bytes = bytes % TAIL_MAX_BYTES;
            copy_exactly(&mut source, bytes - tail_bytes, &mut File::create_new(&target)?)?;
            return copy_exactly(&mut source, tail_bytes, &mut File::create_new(target.with_extension("tail"))?);
        }
        // A full disk must not stop the upload, because that lets the database delete its log.
        let has_room = agent_mirror::spare_bytes(log)? >= *bytes;
        // This follows no symbolic link. The name may have become one since it was opened, hence the check.
        if !(is_shared && has_room) && fs::hard_link(self.dir.path().join(name), &target).is_ok() {
            let linked = target.symlink_metadata()?;
            return if linked.is_file() && linked.len() == *bytes { Ok(()) } else { Err(wrong_size()) };
        }
        if !has_room {
            return Err(io::Error::other("the node's disk is nearly full; free some space"));
        }
        copy_exactly(&mut source, *bytes, &mut File::create_new(&target)?)
    }

    /// PostgreSQL renames a segment before it overwrites it, so what still has its name was read unchanged.
    pub fn check_kept(&self, manifest: &Manifest) -> io::Result<()> {
        let is_kept = self.layout.segments(manifest.from, manifest.end).all(|segment| self.has(&segment));
        is_kept.then_some(()).ok_or_else(|| io::Error::other("the database deleted its log while that was being saved"))
    }
}

impl Log for LiveLog {
    fn has(&self, segment: &Segment) -> bool {
        let found = self.dir.file(&segment.name).and_then(|file| file.metadata());
        found.is_ok_and(|file| file.len() == self.layout.segment_bytes())
    }

    fn digest(&self, segment: &Segment) -> Option<String> {
        let (mut file, mut hash) = (self.dir.file(&segment.name).ok()?.take(segment.bytes), Context::new(&SHA256));
        let mut block = vec![0; 64 << 10];
        while let count @ 1.. = file.read(&mut block).ok()? {
            hash.update(&block[..count]);
        }
        (file.limit() == 0).then(|| hex(hash.finish().as_ref()))
    }

    fn read(&self, part: (u64, u64), take: impl FnMut(Record) -> ControlFlow<()>) -> Option<ControlFlow<()>> {
        records::read(&self.layout, part, |name| self.dir.file(name), take).ok()
    }
}

/// Moves the files of the downloaded `piece` into `log`, as whole segments.
pub fn unpack(piece: &Path, log: &Path) -> io::Result<Manifest> {
    let piece = Dir::open(piece)?;
    let manifest: Manifest = serde_json::from_slice(&piece.read(MANIFEST).map_err(about(MANIFEST))?)?;
    let (files, layout) = (piece.dir(LOG)?, &manifest.layout);
    if !layout.is_valid() || manifest.end.checked_sub(manifest.from).is_none_or(|bytes| bytes > PIECE_MAX_BYTES) {
        return Err(io::Error::other("its manifest is damaged"));
    }
    let take = |name: &str| {
        // The replay runs as the database's user, and the directories above `log` keep everybody else out.
        files.file(name)?.set_permissions(fs::Permissions::from_mode(0o644))?;
        fs::rename(files.path().join(name), log.join(name))?;
        File::options().append(true).open(log.join(name))
    };
    let take_segment = |Segment { name, bytes }: &Segment| {
        let mut file = take(name)?;
        if *bytes < layout.segment_bytes() {
            io::copy(&mut files.file(&format!("{name}.tail"))?.take(TAIL_MAX_BYTES), &mut file)?;
        }
        if file.metadata()?.len() == *bytes { file.set_len(layout.segment_bytes()) } else { Err(wrong_size()) }
    };
    history_name(layout.timeline).map_or(Ok(()), |name| take(&name).map(drop).map_err(about(&name)))?;
    layout.segments(manifest.from, manifest.end).try_for_each(|one| take_segment(&one).map_err(about(&one.name)))?;
    Ok(manifest)
}

fn copy_exactly(from: &mut File, bytes: u64, to: &mut File) -> io::Result<()> {
    if io::copy(&mut from.take(bytes), to)? == bytes { Ok(()) } else { Err(wrong_size()) }
}

pub fn outside() -> io::Error {
    io::Error::other("the database's log is not in this volume; make `pg_wal` a plain directory in the data directory")
}

fn wrong_size() -> io::Error {
    io::Error::other("it has the wrong size")
}

fn about(name: &str) -> impl FnOnce(io::Error) -> io::Error + '_ {
    move |error| io::Error::other(format!("cannot use the file {name}: {error}"))
}
