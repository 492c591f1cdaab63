//! Requests that take over a connection to Docker: for a process's standard streams, or an upload.
//!
//! The caller says whether output is framed, so a terminal can print any byte.

use bollard::errors::Error;
use bytes::{Buf, BytesMut};
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use proto::streams::CHUNK_BYTES;
use std::io;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

use super::super::access::{ByteStream, ProcessOutput};

const HEAD_MAX_BYTES: u64 = 16 * 1024;
const STDERR: u8 = 2;

/// Sends a POST and reads the response's header. HTTP/1.0, so that no body is chunked.
pub async fn post(socket: &str, path: &str, body: &str) -> Result<(BufReader<OwnedReadHalf>, OwnedWriteHalf), Error> {
    let (reader, mut writer) = UnixStream::connect(socket).await?.into_split();
    let headers = "Host: docker\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Type: application/json";
    let request = format!("POST {path} HTTP/1.0\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    writer.write_all(request.as_bytes()).await?;
    Ok((response(reader).await?, writer))
}

/// Uploads a body. If Docker fails half way, as on a full disk, this returns its message and not a broken pipe.
pub async fn put(socket: &str, path: &str, mut body: ByteStream) -> Result<(), Error> {
    let (reader, mut writer) = UnixStream::connect(socket).await?.into_split();
    let headers = "Host: docker\r\nConnection: close\r\nTransfer-Encoding: chunked";
    writer.write_all(format!("PUT {path} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes()).await?;
    let send = async {
        while let Some(data) = body.next().await.transpose()? {
            let size = format!("{:x}\r\n", data.len());
            let mut chunk = Buf::chain(size.as_bytes(), &data[..]).chain(&b"\r\n"[..]);
            if !data.is_empty() && writer.write_all_buf(&mut chunk).await.is_err() {
                break;
            }
        }
        let _ = writer.write_all(b"0\r\n\r\n").await;
        std::future::pending().await
    };
    tokio::select! {
        failed = send => failed,
        answered = response(reader) => answered.map(drop),
    }
}

/// Reads the header, and of an error also the message.
async fn response(reader: OwnedReadHalf) -> Result<BufReader<OwnedReadHalf>, Error> {
    let (mut reader, mut head) = (BufReader::new(reader).take(HEAD_MAX_BYTES), String::new());
    while !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
    }
    let status_code = head.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or(0);
    if matches!(status_code, 101 | 200) {
        return Ok(reader.into_inner());
    }
    let mut text = String::new();
    reader.read_line(&mut text).await?;
    let json: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    Err(Error::DockerResponseServerError { status_code, message: json["message"].as_str().unwrap_or(&text).to_owned() })
}

/// Splits Docker's frames: a byte for the stream, three zeros, and the length in four bytes.
pub fn frames(reader: impl AsyncRead + Send + Unpin + 'static) -> BoxStream<'static, io::Result<ProcessOutput>> {
    stream::try_unfold((reader, 0, 0), |(mut reader, mut kind, mut left)| async move {
        while left == 0 {
            let mut head = [0; 4];
            match reader.read_exact(&mut head).await {
                // Closing a socket with unread input resets it, after all output was delivered.
                Err(e) if matches!(e.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
                    return Ok(None);
                }
                read => read?,
            };
            (kind, left) = (head[0], reader.read_u32().await? as usize);
        }
        let mut data = BytesMut::zeroed(left.min(CHUNK_BYTES));
        left -= reader.read_exact(&mut data).await?;
        let output = if kind == STDERR { ProcessOutput::Stderr } else { ProcessOutput::Stdout };
        Ok(Some((output(data.freeze()), (reader, kind, left))))
    })
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_keep_their_stream_and_a_cut_one_is_an_error() {
        let bytes: &[u8] = b"\x01\0\0\0\0\0\0\x01\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\x02no\x01\0\0\0\xff\0\0\0cut";
        let read: Vec<_> = frames(bytes).map(Result::ok).collect().await;
        assert_eq!(read, [Some(ProcessOutput::Stdout("\0".into())), Some(ProcessOutput::Stderr("no".into())), None]);
    }
}
