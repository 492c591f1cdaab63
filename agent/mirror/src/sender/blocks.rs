//! Hashes the blocks of files in parallel, and emits those that have changed.

use std::fs::File;
use std::io::{ErrorKind, Result};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::{panic, thread};

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use crate::error::poll;
use crate::index::{Block, Entry, Id, Secret, ZEROS};
use crate::link::{BATCH_BYTES, Change};

/// More would only compete for the memory bus.
const MAX_THREADS: usize = 8;
/// The share of a large file that a thread takes at a time. It is a multiple of every block size.
pub const CHUNK_BYTES: u64 = 8 << 20;
/// Small enough to be hashed from the CPU's cache.
const READ_BYTES: u64 = 128 << 10;

static THREADS: LazyLock<usize> = LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from));

/// Takes batches of encoded changes.
pub type Sink<'a> = &'a (dyn Fn(&[u8]) -> Result<()> + Sync);

/// The buffers of one thread.
pub struct Worker<'a> {
    sink: Sink<'a>,
    batch: Vec<u8>,
    buffer: Vec<u8>,
}

impl<'a> Worker<'a> {
    pub fn new(sink: Sink<'a>) -> Self {
        Self { sink, batch: Vec::new(), buffer: Vec::new() }
    }

    pub fn emit(&mut self, change: Change<'_>) -> Result<()> {
        change.encode(&mut self.batch);
        if self.batch.len() >= BATCH_BYTES { self.flush() } else { Ok(()) }
    }

    pub fn flush(&mut self) -> Result<()> {
        if !self.batch.is_empty() {
            (self.sink)(&self.batch)?;
            self.batch.clear();
        }
        Ok(())
    }

    /// Works on the items with this thread and others. The results are in no order, and the others' changes are flushed.
    pub fn share<T: Sync, R: Send>(
        &mut self,
        items: &[T],
        work: impl Fn(&mut Self, &T) -> Result<R> + Sync,
    ) -> Result<Vec<R>> {
        let (next, sink) = (AtomicUsize::new(0), self.sink);
        let run = |worker: &mut Self| {
            let taken = std::iter::from_fn(|| items.get(next.fetch_add(1, Ordering::Relaxed)));
            let results: Result<Vec<R>> = taken.map(|item| work(worker, item)).collect();
            results.inspect_err(|_| next.store(items.len(), Ordering::Relaxed))
        };
        let run_other = || {
            let mut worker = Self::new(sink);
            run(&mut worker).and_then(|results| worker.flush().map(|()| results))
        };
        thread::scope(|scope| {
            let others = 1..items.len().min(*THREADS).min(MAX_THREADS);
            // If a thread cannot be started, the rest do its share.
            let others: Vec<_> = others.flat_map(|_| thread::Builder::new().spawn_scoped(scope, run_other)).collect();
            let mut results = run(self)?;
            for other in others {
                results.extend(other.join().unwrap_or_else(|cause| panic::resume_unwind(cause))?);
            }
            Ok(results)
        })
    }
}

/// A file, and what the receiver has of it.
pub struct Comparison<'a> {
    pub file: &'a File,
    pub size: u64,
    pub block_bytes: u64,
    pub id: Id,
    pub old: Option<&'a Entry>,
    pub secret: &'a Secret,
    pub cancel: &'a AtomicBool,
}

impl Comparison<'_> {
    /// The hashes are those of the very bytes that were emitted, however the file changes meanwhile.
    pub fn run(&self, worker: &mut Worker<'_>) -> Result<Vec<Block>> {
        let chunks = self.chunks()?;
        let mut parts = if self.size > CHUNK_BYTES {
            worker.share(&chunks, |worker, chunk| self.compare(worker, chunk))?
        } else {
            chunks.iter().map(|chunk| self.compare(worker, chunk)).collect::<Result<_>>()?
        };
        parts.sort_unstable_by_key(|blocks| blocks.first().map(|block| block.0));
        Ok(parts.concat())
    }

    /// Ranges of whole blocks that cover everything but holes.
    fn chunks(&self) -> Result<Vec<Range<u64>>> {
        let (mut chunks, mut end) = (Vec::new(), 0);
        while end < self.size {
            poll(self.cancel)?;
            let data = seek(self.file, SeekFrom::Data(end));
            let (data, hole) = match data.and_then(|data| Ok((data, seek(self.file, SeekFrom::Hole(data))?))) {
                Err(Errno::NXIO) => break,
                Err(Errno::INVAL | Errno::NOTSUP) => (end, self.size),
                other => other?,
            };
            let start = end.max(data - data % self.block_bytes);
            end = hole.max(start + 1).next_multiple_of(self.block_bytes).min(self.size);
            chunks.extend((start..end).step_by(CHUNK_BYTES as usize).map(|at| at..end.min(at + CHUNK_BYTES)));
        }
        Ok(chunks)
    }

    fn compare(&self, worker: &mut Worker<'_>, chunk: &Range<u64>) -> Result<Vec<Block>> {
        let (step, block_bytes) = (READ_BYTES.max(self.block_bytes), self.block_bytes as usize);
        let (mut blocks, mut buffer) = (Vec::new(), std::mem::take(&mut worker.buffer));
        buffer.resize(step as usize, 0);
        for start in chunk.clone().step_by(step as usize) {
            poll(self.cancel)?;
            let read = &mut buffer[..step.min(chunk.end - start) as usize];
            read_padded(self.file, read, start)?;
            for (bytes, offset) in read.chunks(block_bytes).zip((start..).step_by(block_bytes)) {
                if bytes.chunks(ZEROS.len()).all(|part| *part == ZEROS[..part.len()]) {
                    continue;
                }
                let block = (offset, self.secret.hash(bytes)?);
                if !self.old.is_some_and(|old| old.has(&block)) {
                    worker.emit(Change::Block(self.id, offset, bytes))?;
                }
                blocks.push(block);
            }
        }
        worker.buffer = buffer;
        Ok(blocks)
    }
}

/// A file that has shrunk reads as zeros. Its new ctime makes the next round read it again.
fn read_padded(file: &File, buffer: &mut [u8], offset: u64) -> Result<()> {
    let mut done = 0;
    while done < buffer.len() {
        match file.read_at(&mut buffer[done..], offset + done as u64) {
            Ok(0) => break,
            Err(e) if e.kind() == ErrorKind::Interrupted => {}
            other => done += other?,
        }
    }
    buffer[done..].fill(0);
    Ok(())
}
