//! Promise: a channel's queue that has overflowed is delivered once its URL is corrected. Version 0.3.0 crashed there.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::sync::{Arc, Mutex};

use serde_json::Value;
use tests::scratch::Scratch;

use super::earlier_data::unpacked;
use super::lone_server::LoneServer;

const VOLUMES: usize = 250;
/// More alerts of one project would be grouped, and not fill the queue.
const VOLUMES_PER_PROJECT: usize = 20;
/// The messages that a channel keeps.
const QUEUED: u64 = 200;

/// A webhook on loopback. Returns its URL, and the bodies that it has received.
fn receiver(address: &str) -> (String, Arc<Mutex<String>>) {
    let listener = TcpListener::bind(address).expect("a free port");
    let url = format!("http://{}/", listener.local_addr().expect("it is bound"));
    let received = Arc::<Mutex<String>>::default();
    let bodies = received.clone();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten().map(BufReader::new) {
            let head =
                Vec::from_iter(stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()));
            let length =
                head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
            let _ = stream.by_ref().take(length.unwrap_or(0)).read_to_string(&mut bodies.lock().expect("no panic"));
            let _ = stream.get_mut().write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
        }
    });
    (url, received)
}

fn queued(server: &LoneServer) -> u64 {
    let list: Value = serde_json::from_str(&server.ctl("alert list -o json")).expect("JSON");
    list["items"][0]["queued"].as_u64().unwrap_or_else(|| panic!("{list}"))
}

/// How many volumes the receiver has heard of once the queue is empty.
async fn delivered(server: &mut LoneServer, received: &Mutex<String>) -> u64 {
    server.until("the queue is empty", async |server| (queued(server) == 0).then_some(())).await.expect("no crash");
    let bodies = received.lock().expect("no panic");
    (0..VOLUMES).filter(|number| bodies.contains(&format!("/v{number:03}"))).count() as u64
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_is_delivered() {
    let mut server = LoneServer::on(Scratch::new());
    server.start().await.expect("it starts");
    let _node = server.node().await;
    // A socket that is bound and does not listen refuses every connection.
    let down = tokio::net::TcpSocket::new_v4().expect("a socket");
    down.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    server.ctl(&format!("alert add team http://{}/", down.local_addr().expect("it is bound")));
    for first in (0..VOLUMES).step_by(VOLUMES_PER_PROJECT) {
        let numbers = first..VOLUMES.min(first + VOLUMES_PER_PROJECT);
        let each = |line: &str| String::from_iter(numbers.clone().map(|n| line.replace('#', &format!("{n:03}"))));
        server.apply(&format!(
            "name: shop{first}\nservices:\n  db:\n    image: img:1\n    volumes:\n{}volumes:\n{}",
            each("      - v#:/data/#\n"),
            each("  v#: {x-wherry: {backup: {schedule: '0 3 * * *', to: mistyped}}}\n"),
        ));
    }
    let is_stuck = async |server: &LoneServer| {
        let firing = server.ctl("get alerts -o json").matches("\"firing\"").count();
        (firing == VOLUMES && server.ctl("alert list").contains("refused")).then_some(())
    };
    server.until("all alerts wait for the receiver", is_stuck).await.expect("no crash");
    assert_eq!(queued(&server), QUEUED);

    let (url, received) = receiver("127.0.0.1:0");
    server.ctl(&format!("alert add team {url} --replace"));
    assert!(delivered(&mut server, &received).await >= QUEUED);
    server.kill();
    server.start().await.expect("it starts again");
    assert_eq!(queued(&server), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_a_server_that_crashed_on_it_opens() {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/crashed-91f1dd58.tar.gz");
    let (_, received) = receiver("127.0.91.1:18091");
    let mut server = LoneServer::on(unpacked(&archive));
    server.start().await.expect("it starts");
    let found = server.snapshot().await.expect("it answers");
    assert_eq!((found.services.len(), found.volumes.len()), (1, VOLUMES));
    // The entry that crashed it records the delivery of the first 50.
    assert!(delivered(&mut server, &received).await >= QUEUED - 50);
}
