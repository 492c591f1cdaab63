//! Copies the bytes of a forwarded TCP connection in both directions. Called by `tcp`.
//!
//! # Guarantees
//! Half-close works: a client that has finished sending still receives the response. If the endpoint responds early and
//! stops reading (a rejected upload), the client's remaining data is discarded until it has had time to read the
//! response. A broken connection is never presented as a clean close.

use std::io::{self, ErrorKind};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::time::{Instant, timeout, timeout_at};

/// Bytes in flight in one direction of one connection.
const BUFFER_BYTES: usize = 16 << 10;
/// The same once a read has filled the buffer: a bulk transfer then needs a quarter of the system calls and packets.
const BULK_BUFFER_BYTES: usize = 64 << 10;
/// After the endpoint has responded early and stopped reading: close once the client is idle for this long.
const SILENT_WITHIN: Duration = Duration::from_secs(1);
/// After the endpoint has responded early and stopped reading: how long the client may keep sending.
const SENDS_FOR: Duration = Duration::from_secs(30);

/// How a connection ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// Both sides closed cleanly.
    Whole,
    /// One side vanished or reset the connection.
    Broken,
}

/// The result of copying one direction.
struct HalfClosed<'a> {
    from: ReadHalf<'a>,
    /// Whether any bytes were read.
    any: bool,
    why: Why,
}

enum Why {
    /// The source reached EOF, and the EOF was passed on.
    Whole,
    /// Reading failed.
    Source,
    /// Writing failed.
    Sink(io::Error),
}

/// Copies until both directions have ended.
pub(super) async fn both_ways(client: &mut TcpStream, endpoint: &mut TcpStream) -> End {
    let (from_client, to_client) = client.split();
    let (from_endpoint, to_endpoint) = endpoint.split();
    let (up, down) = (pass(from_client, to_endpoint), pass(from_endpoint, to_client));
    tokio::pin!(up, down);
    tokio::select! {
        asked = &mut up => match asked.why {
            Why::Whole => end_of(&down.await.why),
            Why::Source => End::Broken,
            Why::Sink(error) => {
                let mut client = asked.from;
                let answer = tokio::select! {
                    answer = &mut down => answer,
                    () = discard(&mut client) => down.await,
                };
                listen_out(&mut client).await;
                end_after(&error, &answer.why)
            }
        },
        answer = &mut down => match answer.why {
            Why::Sink(_) => End::Broken,
            Why::Whole => {
                let mut asked = up.await;
                match asked.why {
                    Why::Sink(error) => {
                        listen_out(&mut asked.from).await;
                        end_after(&error, &answer.why)
                    }
                    why => end_of(&why),
                }
            }
            Why::Source if answer.any => {
                // A client that still sends is drained. An idle one has read the response, or waits for more of it.
                if let Ok(mut asked) = timeout(SILENT_WITHIN, up).await {
                    listen_out(&mut asked.from).await;
                }
                End::Broken
            }
            Why::Source => End::Broken,
        },
    }
}

fn end_of(why: &Why) -> End {
    if let Why::Whole = why { End::Whole } else { End::Broken }
}

/// Classifies the end after a write to the endpoint failed. The kernel reports a reset only once: if the write got it,
/// the read saw a plain EOF.
fn end_after(refused: &io::Error, answer: &Why) -> End {
    if refused.kind() == ErrorKind::ConnectionReset { End::Broken } else { end_of(answer) }
}

async fn pass<'a>(mut from: ReadHalf<'a>, mut to: WriteHalf<'_>) -> HalfClosed<'a> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    let mut any = false;
    let why = loop {
        let length = match from.read_buf(&mut buffer).await {
            Ok(length) => length,
            Err(_) => break Why::Source,
        };
        if length == 0 {
            break to.shutdown().await.map_or_else(Why::Sink, |()| Why::Whole);
        }
        any = true;
        if let Err(error) = to.write_all(&buffer).await {
            break Why::Sink(error);
        }
        buffer.clear();
        if length == BUFFER_BYTES {
            buffer.reserve_exact(BULK_BUFFER_BYTES);
        }
    };
    HalfClosed { from, any, why }
}

/// Reads and discards until EOF or an error.
async fn discard(from: &mut ReadHalf<'_>) {
    let mut buffer = vec![0; BUFFER_BYTES];
    while from.read(&mut buffer).await.is_ok_and(|length| length > 0) {}
}

/// Drains the client for a limited time. Closing with unread data sends a reset, which could destroy the response.
async fn listen_out(from: &mut ReadHalf<'_>) {
    let mut buffer = vec![0; BUFFER_BYTES];
    let end = Instant::now() + SENDS_FOR;
    while let Ok(Ok(1..)) = timeout_at(end.min(Instant::now() + SILENT_WITHIN), from.read(&mut buffer)).await {}
}
