//! One attempt at a gRPC call. Messages travel as bytes, so that tonic's client is compiled once and not for each call.

use std::marker::PhantomData;

use futures_util::Stream;
use prost::Message;
use prost::bytes::{Buf, BufMut, Bytes};
use proto::calls::Row;
use tokio::sync::watch;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Response, Status, Streaming};

use super::transport::{Channel, server_gone};

pub(super) fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

pub(super) fn decode<A: Message + Default>(bytes: Bytes) -> Result<A, Status> {
    A::decode(bytes).map_err(|error| Status::internal(error.to_string()))
}

/// Cancel-safe.
pub(super) async fn next<A: Message + Default>(stream: &mut Streaming<Bytes>) -> Result<Option<A>, Status> {
    stream.message().await?.map(decode).transpose()
}

pub(super) async fn unary(channel: Channel, row: Row, request: Request<Bytes>) -> Result<Bytes, Status> {
    let path = PathAndQuery::from_static(row.call);
    ready(channel, row).await?.unary(request, path, BytesCodec).await.map(Response::into_inner)
}

pub(super) async fn server_streaming(
    channel: Channel,
    row: Row,
    request: Request<Bytes>,
) -> Result<Streaming<Bytes>, Status> {
    let path = PathAndQuery::from_static(row.call);
    ready(channel, row).await?.server_streaming(request, path, BytesCodec).await.map(Response::into_inner)
}

pub(super) async fn streaming(
    channel: Channel,
    row: Row,
    messages: impl Stream<Item = Bytes> + Send + 'static,
) -> Result<Streaming<Bytes>, Status> {
    let path = PathAndQuery::from_static(row.call);
    ready(channel, row).await?.streaming(Request::new(messages), path, BytesCodec).await.map(Response::into_inner)
}

/// The size of a request is left to the server, whose version may allow more.
async fn ready(channel: Channel, row: Row) -> Result<Grpc<Channel>, Status> {
    let mut grpc = Grpc::new(channel).max_decoding_message_size(row.response_max_bytes());
    grpc.ready().await.map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;
    Ok(grpc)
}

struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = BytesCodec;
    type Decoder = BytesCodec;

    fn encoder(&mut self) -> BytesCodec {
        BytesCodec
    }

    fn decoder(&mut self) -> BytesCodec {
        BytesCodec
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put_slice(&message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(message.copy_to_bytes(message.remaining())))
    }
}

/// A response stream. An endless one is interrupted when the client certificate is renewed, so that the caller reopens
/// it before the old certificate expires.
#[derive(Debug)]
pub struct Incoming<A> {
    stream: Streaming<Bytes>,
    shown: Option<watch::Receiver<u64>>,
    message: PhantomData<A>,
}

impl<A: Message + Default> Incoming<A> {
    /// `shown`: the certificate watch; given for endless streams only.
    pub(super) fn new(stream: Streaming<Bytes>, shown: Option<watch::Receiver<u64>>) -> Incoming<A> {
        Incoming { stream, shown, message: PhantomData }
    }

    /// The next message, or `None` at the end. Cancel-safe.
    ///
    /// # Errors
    /// The server's error, or `Unavailable` when the stream must be reopened.
    pub async fn message(&mut self) -> Result<Option<A>, Status> {
        let Some(shown) = &mut self.shown else { return next(&mut self.stream).await.map_err(server_gone) };
        tokio::select! {
            biased;
            got = next(&mut self.stream) => got.map_err(server_gone),
            changed = shown.changed() => match changed {
                Ok(()) => Err(Status::unavailable("reconnecting with a renewed certificate")),
                Err(_) => next(&mut self.stream).await.map_err(server_gone),
            },
        }
    }
}
