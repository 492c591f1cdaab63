//! The server on real sockets: blocking queries, handovers and who is admitted.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use proto_model::discovery::DiscoveryApi;
use proto_model::id::{ClusterId, TaskId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::fixture::{REGISTER, address, catalog, service};
use crate::{Server, Store};

async fn start(dir: &Path, cluster: u64) -> Server {
    Server::start("discovery", Store::in_dir(dir), ClusterId(cluster), catalog()).await.unwrap()
}

async fn send(server: &Server, task: u8, line: &str, body: &str) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    stream
        .write_all(format!("{line} HTTP/1.1\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
        .await
        .unwrap();
    server.accept(listener.accept().await.unwrap().0.into_std().unwrap(), address(task), DiscoveryApi::Consul);
    stream
}

async fn answer(mut stream: TcpStream) -> String {
    let mut text = String::new();
    tokio::time::timeout(Duration::from_secs(60), stream.read_to_string(&mut text)).await.unwrap().unwrap();
    text
}

async fn assert_waits(stream: &TcpStream) {
    assert!(tokio::time::timeout(Duration::from_millis(500), stream.peek(&mut [0])).await.is_err());
}

async fn watch_web(server: &Server, wait: &str) -> TcpStream {
    let first = answer(send(server, 3, "GET /v1/health/service/web", "").await).await;
    let index = first.lines().find_map(|line| line.strip_prefix("X-Consul-Index: ")).unwrap();
    let stream = send(server, 3, &format!("GET /v1/health/service/web?index={index}&wait={wait}"), "").await;
    // Requests are read in order, so the query blocks by the time that this one is answered.
    answer(send(server, 3, "GET /v1/status/leader", "").await).await;
    stream
}

#[tokio::test]
async fn a_blocking_query_ends_with_its_time_a_change_of_its_answer_or_a_close() {
    let dir = tempfile::tempdir().unwrap();
    let (server, mut catalog) = (start(dir.path(), 1).await, catalog());
    assert!(answer(watch_web(&server, "10ms").await).await.contains("10.0.0.2"));
    let waiting = watch_web(&server, "10m").await;
    service(&mut catalog, "blog/web").endpoints.clear();
    server.follow(catalog.clone());
    assert_waits(&waiting).await;
    service(&mut catalog, "shop/web").endpoints.pop();
    server.follow(catalog);
    let changed = answer(waiting).await;
    assert!(changed.contains("10.0.0.1") && !changed.contains("10.0.0.2"), "{changed}");
    let waiting = watch_web(&server, "10m").await;
    assert!(tokio::join!(answer(waiting), server.close()).0.contains("10.0.0.1"));
}

#[tokio::test]
async fn only_the_task_that_connected_is_answered_and_only_for_its_apis() {
    let dir = tempfile::tempdir().unwrap();
    let (server, mut catalog) = (start(dir.path(), 1).await, catalog());
    let waiting = watch_web(&server, "10m").await;
    catalog.tasks.insert(TaskId(9), catalog.tasks[&TaskId(3)].clone());
    service(&mut catalog, "shop/db").network.discovery = None;
    let discovery = service(&mut catalog, "blog/web").network.discovery.as_mut().unwrap();
    Arc::make_mut(discovery).apis.remove(&DiscoveryApi::Consul);
    server.follow(catalog);
    assert!(answer(waiting).await.starts_with("HTTP/1.1 403"));
    for task in [4, 5, 77] {
        assert!(answer(send(&server, task, "GET /v1/catalog/services", "").await).await.starts_with("HTTP/1.1 403"));
        assert_eq!(server.resolve(address(task), &[b"consul"]), None);
        assert_eq!(server.resolve(address(task), &[b"web", b"service", b"consul"]), None);
    }
}

#[tokio::test]
async fn a_registration_made_during_a_handover_lasts_until_its_task_ends() {
    let dir = tempfile::tempdir().unwrap();
    let old = start(dir.path(), 1).await;
    answer(send(&old, 1, REGISTER, r#"{"Name": "early"}"#).await).await;
    let new = start(dir.path(), 1).await;
    assert_eq!(new.registrations().len(), 1);
    let waiting = send(&new, 3, "GET /v1/catalog/services", "").await;
    assert_waits(&waiting).await;
    answer(send(&old, 2, REGISTER, r#"{"Name": "late"}"#).await).await;
    old.close().await;
    assert!(answer(waiting).await.contains(r#""early":[],"late":[]"#));
    let mut catalog = catalog();
    catalog.tasks.remove(&TaskId(1));
    new.follow(catalog);
    assert_eq!(Vec::from_iter(Store::in_dir(dir.path()).registrations().into_keys()), [TaskId(2)]);
    assert!(start(dir.path(), 2).await.registrations().is_empty(), "they are another cluster's");
}

#[tokio::test]
async fn a_client_that_has_closed_its_side_is_answered_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(dir.path(), 1).await;
    let mut waiting = watch_web(&server, "10m").await;
    waiting.shutdown().await.unwrap();
    assert!(answer(waiting).await.contains("10.0.0.2"));
}

#[tokio::test]
async fn as_in_consul_a_missing_key_has_no_body_and_a_missing_service_has_one() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(dir.path(), 1).await;
    for (path, has_body) in [("kv/a", false), ("kv/a/?recurse", false), ("kv/a?keys", false), ("agent/service/a", true)]
    {
        let text = answer(send(&server, 3, &format!("GET /v1/{path}"), "").await).await;
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 404") && head.contains("X-Consul-Index"), "{text}");
        assert_eq!([!body.is_empty(), head.contains("Content-Type")], [has_body; 2], "{text}");
    }
}
