//! The client against scripted answers on loopback.

use std::io::Read;
use std::sync::mpsc;

use prost::Message;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::salvage::{SPLIT_FROM, SPLITS_MAX};
use super::*;
use crate::Value;
use crate::logs::{LogRecord, LogsRequest, ResourceLogs};

fn receiver(url: &str, name: &str, value: &str) -> Receiver {
    Receiver { url: url.to_owned(), headers: [(name.to_owned(), value.to_owned())].into(), ..Receiver::default() }
}

fn answer(head: &str, body: &str) -> String {
    format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// `None` once the client has closed the connection.
async fn next_body(socket: &mut BufReader<TcpStream>) -> Option<Vec<u8>> {
    let mut head = String::new();
    while socket.read_line(&mut head).await.ok()? > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "))?;
    let (mut compressed, mut body) = (vec![0; length.parse().unwrap()], Vec::new());
    socket.read_exact(&mut compressed).await.unwrap();
    flate2::read::GzDecoder::new(&compressed[..]).read_to_end(&mut body).unwrap();
    Some(body)
}

/// A client whose receiver gives each list of answers on one connection, and then closes it.
async fn answered(connections: Vec<Vec<String>>) -> Client {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        for answers in connections {
            let mut socket = BufReader::new(listener.accept().await.unwrap().0);
            for answer in answers {
                next_body(&mut socket).await.unwrap();
                let _ = socket.write_all(answer.as_bytes()).await;
            }
        }
    });
    Client::new(&receiver(&url, "Authorization", "Bearer hunter2")).unwrap()
}

async fn outcome(head: &str, body: &str) -> Outcome {
    answered(vec![vec![answer(head, body)]]).await.send(Signal::Logs, b"").await
}

#[tokio::test]
async fn a_connection_is_kept_and_replaced_when_closed() {
    let ok = answer("200 OK", "");
    let mut client = answered(vec![vec![ok.clone(), ok.clone()], vec![ok]]).await;
    for _ in 0..3 {
        assert_eq!(client.send(Signal::Logs, b"").await, Outcome::Accepted { rejected: 0, reason: String::new() });
    }
}

#[tokio::test]
async fn what_an_operator_can_fix_is_retried() {
    let pages = ["200 OK\r\ncontent-type: text/html", "400 Bad\r\ncontent-type: text/html"];
    for head in ["307 A\r\nlocation: /b", "401 A", "403 A", "404 A", "500 A", "503 A", "garbage"].iter().chain(&pages) {
        let got = outcome(head, "hunter2").await;
        assert!(matches!(&got, Outcome::Retry { problem, after: None } if !problem.contains("hunter2")), "{got:?}");
    }
    let got = outcome("429 A\r\nretry-after: 7", "").await;
    assert!(matches!(got, Outcome::Retry { after: Some(after), .. } if after.as_secs() == 7));
    let got = outcome("503 A\r\nretry-after: Fri, 31 Dec 9999 23:59:59 GMT", "").await;
    assert!(matches!(got, Outcome::Retry { after: Some(_), .. }));
}

#[tokio::test]
async fn rejections_give_the_reason_without_secrets() {
    let rejected = |reason| Outcome::Rejected { problem: format!("the receiver answered 400 Bad Request: {reason}") };
    assert_eq!(outcome("400 A", "no\x1bhunter2\n").await, rejected("no ***"));
    assert_eq!(outcome("400 A", "\x08\x03\x12\x03old").await, rejected("old"));
    assert_eq!(outcome("400 A", &"x".repeat(1 << 20)).await, rejected("(an incomplete or oversized message)"));
    let partly = Outcome::Accepted { rejected: 5, reason: "old".to_owned() };
    assert_eq!(outcome("200 OK", "\x0a\x07\x08\x05\x12\x03old").await, partly);
}

#[test]
fn bad_settings_are_refused_without_quoting_them() {
    let url = |url| receiver(url, "a", "b");
    for (receiver, expected) in [
        (url("hunter2:4318"), "must look like"),
        (url("grpc://hunter2"), "must look like"),
        (url("http://me:hunter2@localhost"), "user name"),
        (url("http://localhost/?key=hunter2"), "no query"),
        (url("http://localhost:99999"), "URL"),
        (receiver("http://localhost", "Authorization: hunter2", ""), "name is not valid"),
        (receiver("http://localhost", "key", "hunter2\r\na: b"), "one line"),
        (receiver("http://localhost", "Host", "hunter2"), "set by Wherry"),
        (receiver("http://localhost", "key", &"hunter2".repeat(3000)), "at most"),
        (Receiver { ca: "hunter2".to_owned(), ..url("https://localhost") }, "no certificate"),
        (Receiver { ca: "hunter2".to_owned(), ..url("http://localhost") }, "https://"),
        (Receiver { aws: Some(Default::default()), ..url("http://localhost") }, "region"),
    ] {
        let error = Client::new(&receiver).unwrap_err();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
    assert!(Client::new(&url("http://[::1]:4318/otlp/")).is_ok());
}

/// Sends the lines of some containers until they are accepted, at most 50 times. The receiver answers 500 if `fails`
/// says so for a request's number and lines. Returns how many were rejected, and what it has stored besides probes.
async fn retried(containers: &[Vec<String>], fails: fn(u32, &[String]) -> bool) -> (Option<u64>, Vec<String>) {
    match until_settled(containers, fails).await {
        (Some(Outcome::Accepted { rejected, .. }), stored) => (Some(rejected), stored),
        (outcome, _) => (outcome.map(|other| panic!("{other:?}")), Vec::new()),
    }
}

async fn until_settled(
    containers: &[Vec<String>],
    fails: fn(u32, &[String]) -> bool,
) -> (Option<Outcome>, Vec<String>) {
    let (listener, (store, stored)) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), mpsc::channel());
    let mut client = Client::new(&receiver(&format!("http://{}", listener.local_addr().unwrap()), "a", "b")).unwrap();
    tokio::spawn(async move {
        let (mut socket, mut number) = (BufReader::new(listener.accept().await.unwrap().0), 0);
        while let Some(body) = next_body(&mut socket).await {
            let lines = lines_of(&body);
            number += 1;
            let status = if fails(number, &lines) { "500 A" } else { store.send(lines).map(|()| "200 OK").unwrap() };
            socket.write_all(answer(status, "").as_bytes()).await.unwrap();
        }
    });
    let records = |lines: &[String]| lines.iter().map(|line| LogRecord::new(1, line, Vec::new())).collect();
    let resources = containers.iter().map(|lines| ResourceLogs::new(Vec::new(), records(lines))).collect();
    let body = LogsRequest { resources }.encode_to_vec();
    for _ in 0..50 {
        let outcome = client.send(Signal::Logs, &body).await;
        if !matches!(outcome, Outcome::Retry { .. }) {
            return (Some(outcome), stored.try_iter().flatten().filter(|line| !line.ends_with("probe")).collect());
        }
    }
    (None, Vec::new())
}

fn lines_of(body: &[u8]) -> Vec<String> {
    let scopes = LogsRequest::decode(body).unwrap().resources.into_iter().flat_map(|it| it.scopes);
    let bodies = scopes.flat_map(|scope| scope.records).map(|record| record.body.unwrap().value.unwrap());
    bodies.map(|body| if let Value::Text(text) = body { text } else { panic!("{body:?}") }).collect()
}

fn numbers() -> Vec<String> {
    (0..1_000).map(|number| number.to_string()).collect()
}

fn has_bad(lines: &[String]) -> bool {
    lines.iter().any(|line| line == "bad")
}

#[tokio::test]
async fn a_record_that_always_gets_a_500_is_the_only_one_lost() {
    let mut lines = numbers();
    lines.insert(321, "bad".to_owned());
    assert_eq!(retried(&[lines], |_, lines| has_bad(lines)).await, (Some(1), numbers()));
}

#[tokio::test]
async fn a_container_of_bad_records_costs_few_requests_and_no_line_of_another() {
    let fails = |number, lines: &[String]| has_bad(lines) || number > 2 * (SPLIT_FROM + SPLITS_MAX) + 3;
    assert_eq!(retried(&[vec!["bad".to_owned(); 1_000], numbers()], fails).await, (Some(1_000), numbers()));
}

#[tokio::test]
async fn a_receiver_that_takes_only_probes_rejects_the_request() {
    let (outcome, _) = until_settled(&[numbers()], |_, lines| !lines[0].ends_with("probe")).await;
    assert!(matches!(outcome, Some(Outcome::Rejected { .. })), "{outcome:?}");
}

#[tokio::test]
async fn an_outage_with_500_loses_nothing() {
    assert_eq!(retried(&[numbers()], |number, _| number < 55).await, (Some(0), numbers()));
    assert_eq!(retried(&[numbers()], |number, _| number < 55 && number != 5).await, (Some(0), numbers()));
    // It begins while the request is being split.
    let fails = |number, lines: &[String]| has_bad(lines) || number > 2 * SPLIT_FROM;
    assert_eq!(retried(&[vec!["bad".to_owned()], numbers(), numbers(), numbers()], fails).await.0, None);
}
