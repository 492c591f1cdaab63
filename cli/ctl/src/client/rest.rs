//! Plain HTTP to a server with the client's identity, for the console. It retries nothing: the page knows what is safe.

use std::time::Duration;

use hyper::{Request, Response, StatusCode};
use proto::sync::Mutex;
use tonic::Status;
use tonic::body::Body;
use tower::ServiceExt;

use super::Client;
use super::transport::{Channel, remote_endpoint};

/// Short, because the lost host that the page must show may be the one that it is connected to.
const PING_EVERY: Duration = Duration::from_secs(1);
const PONG_WITHIN: Duration = Duration::from_secs(4);
/// A small part of the connection's window, so that a tab that does not read holds up no other.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;

#[derive(Debug)]
pub struct RestConnection {
    client: Client,
    /// With the server's turn and the certificate's number, for which it was made.
    channel: Mutex<Option<([u64; 2], Channel)>>,
}

impl RestConnection {
    pub fn new(client: Client) -> RestConnection {
        RestConnection { client, channel: Mutex::default() }
    }

    /// After a failure that may be this server's alone, the next request goes to another.
    pub async fn send(&self, request: Request<Body>) -> Result<Response<Body>, String> {
        let (turn, _) = self.client.transport.turn();
        let answer = self.channel(turn).oneshot(request).await;
        let status = answer.as_ref().map_or(StatusCode::SERVICE_UNAVAILABLE, Response::status);
        if matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::UNAUTHORIZED) {
            self.client.transport.pass_over(turn, &Status::unavailable(""));
        }
        let unreachable = |error| format!("ctl cannot reach {}: {}", self.client.place, proto::peer::explain(&error));
        answer.map(|response| response.map(Body::new)).map_err(unreachable)
    }

    fn channel(&self, turn: u64) -> Channel {
        let transport = &self.client.transport;
        let wanted = [turn, transport.shown().map_or(0, |certificate| *certificate.borrow())];
        let mut kept = self.channel.lock();
        kept.take_if(|(made_for, _)| *made_for != wanted);
        let connect = || {
            let endpoint = remote_endpoint().http2_keep_alive_interval(PING_EVERY).keep_alive_timeout(PONG_WITHIN);
            (wanted, transport.new_channel_with(endpoint.initial_stream_window_size(STREAM_WINDOW_BYTES)))
        };
        kept.get_or_insert_with(connect).1.clone()
    }
}
