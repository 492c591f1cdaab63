//! A task for the proxy to talk to, by HTTP/1 or HTTP/2. It answers with the request as it arrived.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::docker::netns::Netns;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::{Frame, Incoming};
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;

type Body = UnsyncBoxBody<Bytes, hyper::Error>;
/// The request lines so far.
pub type Seen = Arc<Mutex<Vec<String>>>;

/// Runs until the test ends.
pub fn start(net: &Netns, address: &str) -> Seen {
    let (listener, seen) = (net.enter(|| std::net::TcpListener::bind(address)).expect("free"), Seen::default());
    listener.set_nonblocking(true).expect("a socket");
    let shared = Arc::clone(&seen);
    let serve = async move {
        let listener = tokio::net::TcpListener::from_std(listener).expect("a socket");
        while let Ok((stream, _)) = listener.accept().await {
            let (seen, at) = (Arc::clone(&shared), stream.local_addr().expect("bound"));
            let service = hyper::service::service_fn(move |request| answer(request, at, Arc::clone(&seen)));
            tokio::spawn(async move {
                auto::Builder::new(TokioExecutor::new())
                    .serve_connection_with_upgrades(TokioIo::new(stream), service)
                    .await
            });
        }
    };
    std::thread::spawn(|| {
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(serve)
    });
    seen
}

fn full(text: impl Into<Bytes>) -> Body {
    Full::new(text.into()).map_err(|never| match never {}).boxed_unsync()
}

async fn answer(mut request: Request<Incoming>, at: SocketAddr, seen: Seen) -> io::Result<Response<Body>> {
    let line = format!("{} {} {:?}", request.method(), request.uri(), request.version());
    seen.lock().expect("no panic").push(line.clone());
    let response = Response::builder().header("content-type", "text/plain");
    let response = match request.uri().path() {
        "/crash" => return Err(io::ErrorKind::Other.into()),
        "/hang" if at.ip().to_string() == "127.0.0.2" => std::future::pending().await,
        "/verify" if request.headers().contains_key("cookie") => {
            let response = response.header("set-cookie", "s=renewed; Path=/").header("set-cookie", "private=1");
            response.header("remote-user", "ann").body(full(""))
        }
        "/refuse" => response.status(401).body(full("")),
        "/large" => response.body(full(Bytes::from_static(&[b'x'; 256 << 10]))),
        "/verify" => response.status(302).header("location", &request.headers()["x-forwarded-uri"]).body(full("")),
        "/echo" => response.body(request.into_body().boxed_unsync()),
        "/grpc" => {
            // An answer before the request's end is followed by RST_STREAM, which older curl takes for an error.
            request.collect().await.map_err(io::Error::other)?;
            let trailers = HeaderMap::from_iter([("grpc-status".parse().expect("a name"), 7.into())]);
            let frames = [Frame::data(Bytes::from(line)), Frame::trailers(trailers)];
            response.body(StreamBody::new(stream::iter(frames.map(Ok))).boxed_unsync())
        }
        "/events" => {
            let event = async |number| {
                tokio::time::sleep(Duration::from_millis(200)).await;
                Ok(Frame::data(format!("data: {number}\n\n").into()))
            };
            response.body(StreamBody::new(stream::iter(1..=20).then(event).chain(stream::pending())).boxed_unsync())
        }
        "/socket" => {
            let upgrade = hyper::upgrade::on(&mut request);
            tokio::spawn(async {
                let (mut from, mut to) = tokio::io::split(TokioIo::new(upgrade.await.expect("it was asked for")));
                tokio::io::copy(&mut from, &mut to).await
            });
            response.status(101).header("upgrade", "websocket").header("connection", "upgrade").body(full(""))
        }
        _ => {
            let headers = request
                .headers()
                .iter()
                .map(|(name, value)| format!("> {name}: {}\n", value.as_bytes().escape_ascii()));
            let headers = String::from_iter(headers);
            let body = request.collect().await.map_err(io::Error::other)?.to_bytes();
            response.body(full(format!("task {at}\n{line}\n{headers}body: {}.", body.escape_ascii())))
        }
    };
    response.map_err(io::Error::other)
}
