//! The pages that Prometheus reads below `/metrics/`. The gate has checked the token.
//!
//! A node's page is fetched from its agent over the switchboard, so nodes need no open port.

mod exposition;

use futures_util::future::BoxFuture;
use proto::calls::METRICS;
use proto::streams::{Action, Output};
use proto::v1;
use serde_json::{Value, json};
use std::convert::Infallible;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response, Uri, header};
use tonic::server::NamedService;

use super::{Api, snapshot};
use crate::access::ProjectSet;
use crate::engine::State;

#[derive(Debug, Clone)]
pub struct MetricsPages(pub Api);

impl NamedService for MetricsPages {
    const NAME: &'static str = "metrics";
}

impl tower::Service<Request<Body>> for MetricsPages {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (api, uri) = (self.0.clone(), request.uri().clone());
        Box::pin(async move { Ok(page(&api, &uri).await.unwrap_or_else(Status::into_http)) })
    }
}

async fn page(api: &Api, uri: &Uri) -> Result<Response<Body>, Status> {
    let (state, name) = (api.present(), uri.path().trim_start_matches(METRICS));
    let text = match name {
        "targets" => targets(&state, uri.authority().map_or(&api.place.reached[0], |asked| asked.as_str())).to_string(),
        "server" => crate::metrics::text(
            &api.raft.metrics(),
            api.raft.leadership().borrow().leading().is_some(),
            state.revision().0,
        ),
        "cluster" => {
            let snapshot = snapshot::snapshot(
                &state,
                &api.views,
                Vec::new(),
                &Default::default(),
                &ProjectSet::All,
                api.clock.wall(),
            )?;
            let channels = Vec::from_iter(super::alerts::channels(&state, &ProjectSet::All));
            exposition::cluster(&snapshot)
                + &exposition::copies(&snapshot.volumes, &api.backup_targets(&state))
                + &exposition::exports(&super::exports::summaries(&state))
                + &exposition::alerts(&api.alerts(&state, &ProjectSet::All, None), &channels)
        }
        _ => {
            let node = name.strip_prefix("node/").and_then(|id| state.node(id.parse().ok()?));
            let node = node.ok_or_else(|| {
                Status::not_found("this metrics page does not exist; see /metrics/targets for the available pages")
            })?;
            let failed = |problem: String| Status::aborted(format!("node {} {problem}", node.info.hostname));
            let request = v1::GetUsageRequest { gateway_metrics: true, ..Default::default() };
            match api.ask_node(node, Action::Usage(request)).await.map_err(failed)? {
                Output::Usage(usage) if usage.problems.is_empty() => {
                    exposition::node(&state, node, &usage.series)
                        + &exposition::disks(node, &usage.disks)
                        + &usage.gateway_metrics
                }
                Output::Usage(usage) => return Err(failed(usage.problems.join("; "))),
                _ => return Err(failed("did not report its resource usage".to_owned())),
            }
        }
    };
    let mut response = Response::new(Body::new(text));
    let kind = if name == "targets" { "application/json" } else { proto_metrics::CONTENT_TYPE };
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    Ok(response)
}

/// The list for `http_sd_configs`. All but the servers' own pages are read at `asked`, the address of this request.
fn targets(state: &State, asked: &str) -> Value {
    let target = |address: &str, path: &str, role: &str, instance: &str| json!({"targets": [address], "labels": {"__metrics_path__": format!("{METRICS}{path}"), "role": role, "instance": instance}});
    let servers = state.servers().map(|server| &server.info.operators).filter(|address| !address.is_empty());
    let servers = servers.map(|address| target(address, "server", "server", address));
    let nodes = state.nodes().map(|node| target(asked, &format!("node/{}", node.info.id), "node", &node.info.hostname));
    servers.chain(nodes).chain([target(asked, "cluster", "cluster", "cluster")]).collect()
}
