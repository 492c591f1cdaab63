//! Sends requests to one receiver, one at a time, over an HTTP/1.1 connection that it keeps open.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use proto_model::export::{Receiver, Signal};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::outcome::Outcome;
use crate::target::{Failure, Target};

mod salvage;
#[cfg(test)]
mod tests;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const BODY_TIMEOUT: Duration = Duration::from_secs(5);
/// Firewalls forget idle connections, and a name may come to mean another address.
const CONNECTION_MAX_AGE: Duration = Duration::from_secs(120);
const ANSWER_MAX_BYTES: usize = 64 << 10;

/// A clone shares the settings and root certificates, and makes its own connection.
pub struct Client {
    target: Arc<Target>,
    connection: Option<Connection>,
    /// How many requests in a row got the status 500.
    internal_errors: u32,
}

struct Connection {
    sender: SendRequest<Full<Bytes>>,
    opened: Instant,
    _driver: AbortOnDropHandle<hyper::Result<()>>,
}

impl Client {
    /// Validates the settings without connecting. For HTTPS without a CA, it reads the host's root certificates.
    pub fn new(receiver: &Receiver) -> Result<Client, String> {
        Ok(Client { target: Arc::new(Target::new(receiver)?), connection: None, internal_errors: 0 })
    }

    /// `body` is an encoded request, not compressed. Events go to the path of logs. Cancelling closes the connection.
    pub async fn send(&mut self, signal: Signal, body: &[u8]) -> Outcome {
        let (outcome, is_internal_error) = self.send_once(signal, body).await;
        if !is_internal_error {
            self.internal_errors = 0;
            return outcome;
        }
        Box::pin(self.salvage(signal, body)).await.unwrap_or(outcome)
    }

    /// Also returns whether the status was 500.
    async fn send_once(&mut self, signal: Signal, body: &[u8]) -> (Outcome, bool) {
        let problem = match timeout(REQUEST_TIMEOUT, Box::pin(self.post(signal, body))).await {
            Ok(Ok(answer)) => {
                let outcome = Outcome::of(&answer, &self.target.secrets, SystemTime::now());
                return (outcome, answer.status() == StatusCode::INTERNAL_SERVER_ERROR);
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("the receiver did not answer within {} s", REQUEST_TIMEOUT.as_secs()),
        };
        (Outcome::Retry { problem, after: None }, false)
    }

    async fn post(&mut self, signal: Signal, body: &[u8]) -> Result<Response<Vec<u8>>, Failure> {
        let request = self.target.request(signal, body)?;
        // The receiver may have closed it meanwhile, which is no failure.
        if let Some(kept) = self.connection.take().filter(|kept| kept.opened.elapsed() < CONNECTION_MAX_AGE)
            && let Ok(answer) = self.exchange(kept, request.clone()).await
        {
            return Ok(answer);
        }
        let connected =
            timeout(CONNECT_TIMEOUT, connect(&self.target)).await.unwrap_or_else(|_| Err("timed out".into()));
        let connection = connected.map_err(|error| format!("cannot connect to the receiver: {error}"))?;
        self.exchange(connection, request).await.map_err(|error| {
            let advice = if error.is_parse() {
                "; use the receiver's port for OTLP over HTTP (4318), not gRPC (4317)"
            } else {
                ""
            };
            format!("the receiver sent no HTTP response: {error}{advice}").into()
        })
    }

    async fn exchange(
        &mut self,
        mut connection: Connection,
        request: Request<Full<Bytes>>,
    ) -> hyper::Result<Response<Vec<u8>>> {
        connection.sender.ready().await?;
        let (head, body) = connection.sender.send_request(request).await?.into_parts();
        // The status stands even if the body is cut short or endless.
        let Ok(Ok(body)) = timeout(BODY_TIMEOUT, Limited::new(body, ANSWER_MAX_BYTES).collect()).await else {
            return Ok(Response::from_parts(head, b"(an incomplete or oversized message)".to_vec()));
        };
        self.connection = Some(connection);
        Ok(Response::from_parts(head, body.to_bytes().into()))
    }
}

async fn connect(target: &Target) -> Result<Connection, Failure> {
    let socket = TcpStream::connect((target.host.as_str(), target.port)).await?;
    socket.set_nodelay(true)?;
    let Some(tls) = &target.tls else { return handshake(socket).await };
    let name = target.host.clone().try_into()?;
    let stream =
        tls.connect(name, socket).await.map_err(|error| match error.get_ref().and_then(|it| it.downcast_ref()) {
            Some(rustls::Error::InvalidMessage(_)) => {
                "the receiver's port does not use TLS; check the port, or use http://".into()
            }
            _ => Failure::from(error),
        })?;
    handshake(stream).await
}

async fn handshake(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Result<Connection, Failure> {
    let (sender, driver) = Builder::new().max_buf_size(ANSWER_MAX_BYTES).handshake(TokioIo::new(stream)).await?;
    Ok(Connection { sender, opened: Instant::now(), _driver: AbortOnDropHandle::new(tokio::spawn(driver)) })
}

impl Clone for Client {
    fn clone(&self) -> Client {
        Client { target: self.target.clone(), connection: None, internal_errors: 0 }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}
