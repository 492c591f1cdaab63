//! Opens connections to BuildKit by upgrading Docker API requests to HTTP/2. Called by `runtime::build` only.

use super::super::RuntimeError;
use super::DockerRuntime;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

const BUILD: &str = "build an image";
/// Maximum size of the response headers, in bytes.
const HEAD_MAX: usize = 16 << 10;

impl DockerRuntime {
    /// Sends an h2c upgrade request for `path`, with extra `headers`, and returns the upgraded connection.
    ///
    /// # Errors
    /// `NotFound` if Docker lacks this endpoint, which means that it has no BuildKit.
    pub(in super::super) async fn upgraded(
        &self,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Result<UnixStream, RuntimeError> {
        let limit = self.deadlines().look;
        let late = |_| super::deadline(BUILD, limit);
        tokio::time::timeout(limit, upgrade(self.socket_path(), self.endpoint(), path, headers)).await.map_err(late)?
    }

    /// How long a build may go without output before it is aborted.
    pub(in super::super) fn build_silence(&self) -> Duration {
        self.deadlines().build_silence
    }
}

/// The error for a build that produced no output for too long.
pub(in super::super) fn silent(after: Duration) -> RuntimeError {
    super::deadline(BUILD, after)
}

async fn upgrade(
    socket: &str,
    endpoint: &str,
    path: &str,
    headers: &[(&str, &str)],
) -> Result<UnixStream, RuntimeError> {
    let lost = |e: std::io::Error| RuntimeError::Unreachable { endpoint: endpoint.to_owned(), cause: e.to_string() };
    let mut stream = UnixStream::connect(socket).await.map_err(lost)?;
    let mut request = format!("POST {path} HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n");
    for (name, value) in headers {
        request.push_str(&format!("{name}: {value}\r\n"));
    }
    request.push_str("Content-Length: 0\r\n\r\n");
    stream.write_all(request.as_bytes()).await.map_err(lost)?;
    let mut head = Vec::new();
    // Read byte by byte, so that no HTTP/2 data after the headers is consumed.
    while !head.ends_with(b"\r\n\r\n") && head.len() < HEAD_MAX {
        head.push(stream.read_u8().await.map_err(lost)?);
    }
    let head = String::from_utf8_lossy(&head);
    let line = head.lines().next().unwrap_or_default();
    match line.split(' ').nth(1) {
        Some("101") => Ok(stream),
        Some("404" | "405") => Err(RuntimeError::NotFound { what: format!("`{path}` of the engine") }),
        _ => Err(RuntimeError::Refused { call: BUILD, cause: line.to_owned() }),
    }
}
