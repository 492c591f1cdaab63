//! Promise: a client reaches the counts and sizes of `docs/reference/limits.md`, and gets a clear refusal beyond them.
//!
//! The numbers are the page's, and not the code's constants. Most tests have no node, so nothing is run or contacted.

mod features;
mod messages;
mod projects;
mod settings;

use std::fmt::Debug;

use cli_ctl::client::{CallError, Client};
use proto::v1;
use tests::site::{LONG, Site};

const KIB: usize = 1 << 10;

async fn server() -> (Site, Client) {
    let site = Site::new(LONG).await;
    let client = Client::connect(&site.dir.path().join("api.sock")).await.expect("connects");
    (site, client)
}

#[track_caller]
fn assert_refused<T>(answer: Result<T, impl Debug>, words: &str) {
    let said = format!("{:?}", answer.map(drop));
    assert!(said.contains(words), "expected `{words}` in {said:.2000}");
}

/// One request can have `max` of something, and no more.
async fn holds<T, E: Debug>(max: usize, words: &str, send: impl AsyncFn(usize) -> Result<T, E>) {
    assert_refused(Box::pin(send(max + 1)).await, words);
    Box::pin(send(max)).await.expect(words);
}

/// So many requests can each add something, and no more.
async fn fills<T>(max: usize, words: &str, add: impl AsyncFn(usize) -> Result<T, CallError>) {
    for number in 0..max {
        Box::pin(add(number)).await.unwrap_or_else(|error| panic!("{words}: number {number}: {error}"));
    }
    assert_refused(Box::pin(add(max)).await, words);
}

fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number}")).collect()
}

fn container() -> v1::ContainerSpec {
    v1::ContainerSpec { image: "img:1".into(), ..Default::default() }
}

fn service(replicas: usize) -> v1::ServiceSpec {
    v1::ServiceSpec { container: Some(container()), replicas: replicas as u32, ..Default::default() }
}

/// Its services are called `s0`, `s1` and so on.
fn project(name: &str, services: Vec<v1::ServiceSpec>) -> v1::ProjectSpec {
    let services = names("s", services.len()).into_iter().zip(services).collect();
    v1::ProjectSpec { name: name.into(), services, ..Default::default() }
}

async fn apply(client: &Client, project: v1::ProjectSpec) -> Result<v1::ApplyProjectResponse, CallError> {
    client.apply(v1::ApplyProjectRequest { project: Some(project), prune: true, ..Default::default() }).await
}

/// Sets the headers `x0`, `x1` and so on.
fn headers(count: usize, value_bytes: usize) -> v1::Middleware {
    let response = names("x", count).into_iter().map(|name| (name, "v".repeat(value_bytes))).collect();
    v1::Middleware { kind: Some(v1::middleware::Kind::Headers(v1::HeaderChanges { response, ..Default::default() })) }
}

fn middlewares(count: usize, value_bytes: usize) -> v1::PutMiddlewaresRequest {
    let steps = v1::MiddlewareSteps { steps: vec![headers(1, value_bytes)] };
    let middlewares = names("m", count).into_iter().map(|name| (name, steps.clone())).collect();
    v1::PutMiddlewaresRequest { middlewares, ..Default::default() }
}
