//! Calls a second by REST beside gRPC, in turns: one server, TLS, HTTP/2 and a token for both.
//!
//! Server and clients share this process. Both kinds of client send prepared bytes and parse nothing, so the difference
//! is the server's.

use std::time::{Duration, Instant};

use anyhow::ensure;
use bytes::Bytes;
use futures_util::future::try_join_all;
use http_body_util::{BodyExt, Full};
use prost::Message;
use proto::join_token::JoinToken;
use proto::peer::{Remote, Trust};
use proto::v1;
use tests::site::{LONG, Site, shop};
use tonic::body::Body;
use tonic::codegen::http::Request;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

use crate::report::{Report, Values};

const CONNECTIONS: usize = 4;
const CLIENTS: usize = 64;
const TURNS: usize = 5;
const TURN: Duration = Duration::from_secs(2);

#[derive(Clone)]
struct Call {
    path: String,
    kind: &'static str,
    token: String,
    body: Bytes,
}

/// # Errors
/// When a call fails.
pub fn run(report: &Report) -> anyhow::Result<()> {
    report.part("api: REST beside gRPC, 64 clients, one server");
    tokio::runtime::Runtime::new()?.block_on(Box::pin(async {
        let site = Site::new(LONG).await;
        let measured = measure(report, &site).await;
        site.shutdown().await;
        measured
    }))
}

async fn measure(report: &Report, site: &Site) -> anyhow::Result<()> {
    let (kind, role) = ("program".to_owned(), "deployer".to_owned());
    let token = site.token_as(v1::CreateTokenRequest { kind, role, valid_ms: 3_600_000, ..Default::default() }).await;
    let JoinToken { cluster, pin, .. } = token.parse()?;
    let remote = Remote::new(vec![site.operators()], cluster, Trust::Pin(pin), None);
    let channels = [(); CONNECTIONS].map(|()| remote.new_channel(Endpoint::from_static("http://server.wherry")));
    let apply = v1::ApplyProjectRequest { project: Some(shop(Vec::new())), ..Default::default() };
    let apply_json = r#"{"project": {"name": "shop", "services": {"web": {"container": {"image": "img:1"}, "replicas": 1, "restart": {"always": {}}}}}}"#;
    for (name, json, message) in [
        ("GetVersion", "{}", Vec::new()),
        ("ApplyProject", apply_json, apply.encode_to_vec()),
        ("GetSnapshot", "{}", Vec::new()),
    ] {
        let frame = [&[0][..], &u32::try_from(message.len())?.to_be_bytes(), &message].concat();
        let call = |prefix, kind, body| Call {
            path: format!("{prefix}Control/{name}"),
            kind,
            token: format!("Bearer {token}"),
            body,
        };
        let (mut rest, mut grpc) = (Vec::new(), Vec::new());
        for _ in 0..TURNS {
            rest.push(turn(&channels, call("/v1/", "application/json", json.into())).await?);
            grpc.push(turn(&channels, call("/wherry.v1.", "application/grpc", frame.clone().into())).await?);
        }
        report.against(&format!("`{name}` by REST"), &Values::of(rest), "gRPC", &Values::of(grpc), "/s");
    }
    Ok(())
}

async fn turn(channels: &[Channel], call: Call) -> anyhow::Result<f64> {
    let began = Instant::now();
    let clients = channels
        .iter()
        .cycle()
        .take(CLIENTS)
        .map(|channel| tokio::spawn(repeat(channel.clone(), call.clone(), began + TURN)));
    let calls: u32 = try_join_all(clients).await?.into_iter().sum::<anyhow::Result<u32>>()?;
    Ok(f64::from(calls) / began.elapsed().as_secs_f64())
}

async fn repeat(channel: Channel, call: Call, until: Instant) -> anyhow::Result<u32> {
    let mut calls = 0;
    while Instant::now() < until {
        let request = Request::post(&call.path).header("content-type", call.kind).header("authorization", &call.token);
        let (head, body) =
            channel.clone().oneshot(request.body(Body::new(Full::new(call.body.clone())))?).await?.into_parts();
        // A gRPC call that fails has no body.
        let body = body.collect().await?.to_bytes();
        ensure!(head.status.is_success() && !body.is_empty(), "{} failed: {head:?} {body:?}", call.path);
        calls += 1;
    }
    Ok(calls)
}
