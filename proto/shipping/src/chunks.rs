//! Connects code that blocks, such as tar and compression, to async streams. Few chunks wait, so memory stays bounded.

use bytes::{Buf, Bytes};
use std::io::{self, Read, Write};
use tokio::sync::mpsc;

const CHUNK_BYTES: usize = 64 * 1024;
const CHUNKS_WAITING: usize = 8;

/// Reads the chunks that a function returns, until it returns none.
pub struct ChunkReader<F> {
    next: F,
    current: Bytes,
}

impl<F: FnMut() -> io::Result<Option<Bytes>>> ChunkReader<F> {
    pub fn new(next: F) -> ChunkReader<F> {
        ChunkReader { next, current: Bytes::new() }
    }
}

impl<F> std::fmt::Debug for ChunkReader<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ChunkReader").finish_non_exhaustive()
    }
}

/// Reads what an async task sends. It ends when the sender is dropped.
pub fn reader() -> (mpsc::Sender<Bytes>, impl Read + Send) {
    let (sender, mut receiver) = mpsc::channel(CHUNKS_WAITING);
    (sender, ChunkReader::new(move || Ok(receiver.blocking_recv())))
}

impl<F: FnMut() -> io::Result<Option<Bytes>>> Read for ChunkReader<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let Some(next) = (self.next)()? else { return Ok(0) };
            self.current = next;
        }
        let length = buffer.len().min(self.current.len());
        self.current.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

struct ChunkWriter(mpsc::Sender<io::Result<Bytes>>);

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = Bytes::copy_from_slice(&bytes[..bytes.len().min(CHUNK_BYTES)]);
        let length = chunk.len();
        self.0.blocking_send(Ok(chunk)).map(|()| length).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs `write` on a thread that may block. Its error is the last item. Dropping the receiver ends it.
pub fn written(
    write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> mpsc::Receiver<io::Result<Bytes>> {
    let (sender, receiver) = mpsc::channel(CHUNKS_WAITING);
    tokio::task::spawn_blocking(move || {
        let mut out = io::BufWriter::with_capacity(CHUNK_BYTES, ChunkWriter(sender.clone()));
        if let Err(error) = write(&mut out).and_then(|()| out.flush()) {
            // It fails only if nobody reads any more.
            let _ = sender.blocking_send(Err(error));
        }
    });
    receiver
}

/// Runs `work` on a thread that may block.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await?
}
