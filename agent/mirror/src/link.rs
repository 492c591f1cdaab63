//! The protocol: a greeting in each direction, then frames of a tag, a length and a body in zstd.

use std::borrow::Cow;
use std::io::{Error, ErrorKind, Read, Result, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustix::net::{RecvFlags, recv};

use crate::codec::{Decoder, Encode};
use crate::error::{ensure, invalid, poll};
use crate::index::{Entry, Id};

/// The last byte is the version of the protocol.
const GREETING: &[u8; 8] = b"WHMIRRL\x01";
/// A frame is sent once it holds this much.
pub const BATCH_BYTES: usize = 256 << 10;
/// Holds a batch and the largest change.
const MAX_FRAME_BYTES: usize = 2 << 20;
const ZSTD_LEVEL: i32 = 1;
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a failed receiver keeps reading, so that a relay does not break before it has delivered the reason.
const LINGER: Duration = Duration::from_secs(2);

/// From the receiver: the digest of its index.
pub const DIGEST: u8 = 1;
/// From the sender: a request for that index.
pub const FETCH: u8 = 2;
/// From the receiver: a part of the index. An empty part is the last.
pub const INDEX: u8 = 3;
/// From the sender: a batch of [`Change`]s.
pub const CHANGES: u8 = 4;
/// From the sender: the digest of the new index, and the stamp.
pub const COMMIT: u8 = 5;
/// From the receiver: the pass is durable.
pub const DONE: u8 = 6;
/// From the receiver, at any time: the text of its error.
const FAILED: u8 = 7;

pub enum Change<'a> {
    /// The block at an offset, without bytes if it has become zeros. It counts from the next `Entry` of that id.
    Block(Id, u64, &'a [u8]),
    Entry(Id, Cow<'a, Entry>),
    Forget(Id),
    Link(Id, &'a [u8]),
    Unlink(Id, &'a [u8]),
}

impl<'a> Change<'a> {
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Block(id, offset, bytes) => _ = out.number(0).number(*id).number(*offset).string(bytes),
            Self::Entry(id, entry) => entry.encode(out.number(1).number(*id)),
            Self::Forget(id) => _ = out.number(2).number(*id),
            Self::Link(id, path) => _ = out.number(3).number(*id).string(path),
            Self::Unlink(id, path) => _ = out.number(4).number(*id).string(path),
        }
    }

    pub fn decode(d: &mut Decoder<'a>) -> Result<Self> {
        let (tag, id) = (d.number::<u8>()?, d.number::<i64>()? as Id);
        Ok(match tag {
            0 => Self::Block(id, d.number()?, d.string()?),
            1 => Self::Entry(id, Cow::Owned(Entry::decode(d)?)),
            2 => Self::Forget(id),
            3 => Self::Link(id, d.string()?),
            4 => Self::Unlink(id, d.string()?),
            _ => return Err(invalid("a change has an unknown type")),
        })
    }
}

pub struct Link<'a> {
    stream: UnixStream,
    cancel: &'a AtomicBool,
    /// Held while a frame is written. After an error it holds the text, so that all threads report the same cause.
    failure: Mutex<Option<String>>,
    sent_bytes: AtomicU64,
}

impl<'a> Link<'a> {
    pub fn open(stream: UnixStream, cancel: &'a AtomicBool) -> Result<Self> {
        stream.set_nonblocking(false)?;
        stream.set_read_timeout(Some(POLL_INTERVAL))?;
        stream.set_write_timeout(Some(POLL_INTERVAL))?;
        let link = Self { stream, cancel, failure: Mutex::new(None), sent_bytes: AtomicU64::new(0) };
        let mut greeting = [0; GREETING.len()];
        link.write(GREETING)?;
        link.read(&mut greeting)?;
        if greeting != *GREETING {
            let text = "the other node uses a different protocol to copy volumes; run the same version of Wherry on both \
             nodes";
            return Err(Error::new(ErrorKind::Unsupported, text));
        }
        Ok(link)
    }

    pub fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    pub fn send(&self, tag: u8, body: &[u8]) -> Result<()> {
        let body = zstd::bulk::compress(body, ZSTD_LEVEL)?;
        let [a, b, c, d] = (body.len() as u32).to_le_bytes();
        let mut failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(text) = &*failure {
            return Err(Error::other(text.clone()));
        }
        let mut result = self.write(&[tag, a, b, c, d]).and_then(|()| self.write(&body));
        if tag == CHANGES || result.is_err() {
            result = self.check_peer().and(result);
        }
        result.inspect_err(|e| *failure = Some(e.to_string()))
    }

    /// Fails if the receiver has failed or left. It does not wait for news.
    pub fn check_peer(&self) -> Result<()> {
        match recv(&self.stream, &mut [0; 1], RecvFlags::PEEK | RecvFlags::DONTWAIT) {
            Ok(_) => self.expect(FAILED).map(drop),
            Err(_) => Ok(()),
        }
    }

    pub fn next(&self) -> Result<(u8, Vec<u8>)> {
        let mut header = [0; 5];
        self.read(&mut header)?;
        let [tag, len @ ..] = header;
        let len = u32::from_le_bytes(len) as usize;
        ensure(len <= MAX_FRAME_BYTES, "a message between the nodes is too large")?;
        let mut body = vec![0; len];
        self.read(&mut body)?;
        let body = zstd::bulk::decompress(&body, MAX_FRAME_BYTES)
            .map_err(|_| invalid("a message between the nodes is damaged"))?;
        if tag == FAILED {
            return Err(Error::other(format!("the receiving node failed: {}", String::from_utf8_lossy(&body))));
        }
        Ok((tag, body))
    }

    pub fn expect(&self, expected: u8) -> Result<Vec<u8>> {
        let (tag, body) = self.next()?;
        ensure(tag == expected, "a message from the other node arrived out of order").map(|()| body)
    }

    /// Tells the sender why the pass failed, if it still listens.
    pub fn fail(&self, error: &Error) {
        _ = self.send(FAILED, error.to_string().as_bytes());
        _ = self.stream.shutdown(Shutdown::Write);
        let (start, mut discarded) = (Instant::now(), vec![0; BATCH_BYTES]);
        while start.elapsed() < LINGER && self.progress((&self.stream).read(&mut discarded)).is_ok() {}
    }

    fn write(&self, mut bytes: &[u8]) -> Result<()> {
        self.sent_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        while !bytes.is_empty() {
            bytes = &bytes[self.progress((&self.stream).write(bytes))?..];
        }
        Ok(())
    }

    fn read(&self, buffer: &mut [u8]) -> Result<()> {
        let mut done = 0;
        while done < buffer.len() {
            done += self.progress((&self.stream).read(&mut buffer[done..]))?;
        }
        Ok(())
    }

    /// The bytes that one call has moved, which is 0 after a timeout.
    fn progress(&self, result: Result<usize>) -> Result<usize> {
        poll(self.cancel)?;
        match result {
            Ok(0) => Err(Error::new(
                ErrorKind::UnexpectedEof,
                "the connection closed before the copy was complete; try again",
            )),
            Ok(bytes) => Ok(bytes),
            Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(0),
            Err(e) => {
                Err(Error::new(e.kind(), format!("the connection failed before the copy was complete: {e}; try again")))
            }
        }
    }
}

impl Drop for Link<'_> {
    /// The other end must see the end even if the caller has kept a clone of the stream.
    fn drop(&mut self) {
        _ = self.stream.shutdown(Shutdown::Both);
    }
}
