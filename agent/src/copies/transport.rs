//! Carries the bytes between a sender and a receiver on two nodes: directly, or else through the leader.

use agent_mirror::Size;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use proto::streams::{CHUNK_BYTES, Input, Output};
use proto::v1::MirrorListener;
use std::future::pending;
use std::io;
use std::net::Ipv4Addr;
use std::os::unix::net::UnixStream as BlockingStream;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::net::unix::WriteHalf;
use tokio_util::io::ReaderStream;
use tokio_util::sync::CancellationToken;

use super::direct::{self, Connection, Listener};
use super::step::{CopyError, LeaderStream, Result, problem};

const CONNECT_WITHIN: Duration = Duration::from_secs(2);
/// How long the peer has to close its side. Closing with unread input would discard our last output.
const CLOSE_WITHIN: Duration = Duration::from_secs(20);
/// The sender's first message through the leader. It only tells the receiver to stop listening.
const RELAY: &[u8] = b"relay";

pub enum Transport {
    Direct(Connection),
    Relayed(LeaderStream),
}

impl Transport {
    pub async fn connect(to: &MirrorListener, size: Size, leader: LeaderStream) -> Result<Transport> {
        match direct::connect(to, size, CONNECT_WITHIN).await {
            Ok(connection) => return Ok(Transport::Direct(connection)),
            Err(error) => {
                tracing::debug!(%error, to.address, "sending a volume copy to the other node through the leader server")
            }
        }
        leader.send(Output::Data(RELAY.into())).await?;
        Ok(Transport::Relayed(leader))
    }

    /// Also returns the size of the pass, if the sender has told it.
    pub async fn accept(address: Ipv4Addr, mut leader: LeaderStream) -> Result<(Transport, Option<Size>)> {
        let listener = Listener::bind(address).await;
        let offer = listener.as_ref().map(|listener| listener.offer.clone()).unwrap_or_default();
        leader.send(Output::MirrorListener(offer)).await?;
        let accepted = async { Some(listener.as_ref().ok()?.accept().await) };
        tokio::select! {
            Some((connection, size)) = accepted => Ok((Transport::Direct(connection), size)),
            first = leader.inputs.recv() => match first {
                Some(Input::Data(data)) if data == RELAY => Ok((Transport::Relayed(leader), None)),
                _ => Err(CopyError::Cancelled),
            },
        }
    }

    pub fn is_relayed(&self) -> bool {
        matches!(self, Transport::Relayed(_))
    }

    /// Runs `work` to its end, with a blocking socket that leads to the peer.
    pub async fn carry<T, F>(self, cancel: &CancellationToken, work: impl FnOnce(BlockingStream) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let (ours, theirs) = BlockingStream::pair()?;
        ours.set_nonblocking(true)?;
        let ours = UnixStream::from_std(ours)?;
        let carried = Box::pin(async move {
            match self {
                Transport::Direct(connection) => carry_directly(ours, connection).await,
                Transport::Relayed(leader) => relay(ours, leader).await,
            }
        });
        match tokio::join!(work(theirs), cancel.run_until_cancelled(carried)) {
            (Err(error), Some(Err(cause))) if cause.kind() == io::ErrorKind::TimedOut => {
                Err(problem(format!("the other node has stopped answering: {error}")))
            }
            (outcome, _) => outcome,
        }
    }
}

async fn carry_directly(mut local: UnixStream, connection: Connection) -> io::Result<()> {
    let ((from_local, to_local), (from_peer, mut to_peer)) = (local.split(), tokio::io::split(connection));
    let outbound = async {
        let mut chunks = ReaderStream::with_capacity(from_local, CHUNK_BYTES);
        while let Some(Ok(chunk)) = chunks.next().await {
            if to_peer.write_all(&chunk).await.is_err() || to_peer.flush().await.is_err() {
                // Reading fails too, but only after the peer's last message, which may say why.
                break;
            }
        }
        let _ = to_peer.shutdown().await;
        tokio::time::sleep(CLOSE_WITHIN).await;
    };
    tokio::select! {
        ended = deliver(ReaderStream::with_capacity(from_peer, CHUNK_BYTES), to_local) => ended,
        () = outbound => Ok(()),
    }
}

async fn relay(mut local: UnixStream, LeaderStream { mut inputs, outputs }: LeaderStream) -> io::Result<()> {
    let (from_local, to_local) = local.split();
    let outbound = async {
        let mut chunks = ReaderStream::with_capacity(from_local, CHUNK_BYTES);
        while let Some(Ok(chunk)) = chunks.next().await {
            if outputs.send(Output::Data(chunk).into()).await.is_err() {
                return pending().await;
            }
        }
    };
    let data = |input| if let Some(Input::Data(data)) = input { Some(Ok(data)) } else { None };
    tokio::select! {
        ended = deliver(stream::poll_fn(|context| inputs.poll_recv(context).map(data)), to_local) => ended,
        () = outbound => Ok(()),
    }
}

async fn deliver(mut chunks: impl Stream<Item = io::Result<Bytes>> + Unpin, mut to: WriteHalf<'_>) -> io::Result<()> {
    while let Some(chunk) = chunks.try_next().await? {
        // If our side has ended, its last output must still reach the peer.
        let _ = to.write_all(&chunk).await;
    }
    Ok(())
}
