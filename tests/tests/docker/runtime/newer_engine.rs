//! A real engine as Docker's next major version will show it: without `/grpc` and `/session`, but with gRPC on its
//! socket. That gRPC is the real engine's BuildKit, which this proxy reaches through `/grpc`.

use crate::runtime::lab::endpoint;
use shipping::engine::Engine;
use std::io;
use std::path::Path;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

/// Serves until the test's runtime ends.
pub fn start(dir: &Path) -> Engine {
    let socket = dir.join("newer.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    Engine::at(socket.to_str().unwrap())
}

async fn serve(mut client: UnixStream) -> io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(client.read_u8().await?);
    }
    if head.starts_with(b"POST /grpc ") || head.starts_with(b"POST /session ") {
        return client.write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n").await;
    }
    let mut engine = match head.starts_with(b"PRI * HTTP/2.0") {
        true => Engine::at(&endpoint()).buildkit(None).await.map_err(io::Error::other)?,
        false => UnixStream::connect(endpoint().trim_start_matches("unix://")).await?,
    };
    engine.write_all(&head).await?;
    tokio::io::copy_bidirectional(&mut client, &mut engine).await.map(drop)
}
