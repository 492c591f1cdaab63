//! Malformed, huge and endless requests are refused, while another task of the same node is served.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use tests_blackbox::docker::host::RunningTask;
use tests_blackbox::docker::{PATIENCE, until_true, wire};

use super::setup::{listed, resolve};

const PORTS: [u16; 3] = [8500, 8761, 8550];
const CHUNKED: &str = "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";

pub fn check(sender: &RunningTask, bystander: &RunningTask) {
    let api = resolve(sender, "consul")[0];
    let is_served = || assert_eq!(listed(bystander, "consul.other.svc").len(), 1);
    let send = |port: u16, text: &str| {
        let mut stream = TcpStream::connect((api, port)).expect("connects");
        stream.set_read_timeout(Some(PATIENCE)).and(stream.set_write_timeout(Some(PATIENCE))).expect("a socket");
        stream.write_all(text.as_bytes()).expect("is sent");
        stream
    };
    sender.net.enter(|| {
        let silent = PORTS.map(|port| send(port, ""));
        let unfinished = PORTS.map(|port| send(port, CHUNKED));
        let dripping = PORTS.map(|port| send(port, "GET / HTTP/1.1\r\nA: "));
        for port in PORTS {
            for (request, expected) in [
                ("\u{16}\u{3}\u{1}\0 no HTTP\r\n\r\n".to_owned(), "400"),
                (format!("{CHUNKED}zz\r\n"), "400"),
                ("POST / HTTP/1.1\r\nContent-Length: 9000000000\r\n\r\n".to_owned(), "413"),
                (CHUNKED.to_owned() + &"8\r\n12345678\r\n".repeat(3_000), "413"),
                (format!("GET / HTTP/1.1\r\nA: {}", "a".repeat(100_000)), "431"),
            ] {
                assert_eq!(status(&send(port, &request)), expected, "port {port}: {request:.60}");
            }
            until_cut_off(&send(port, CHUNKED), &"1\r\na\r\n".repeat(1_000), Duration::ZERO);
            is_served();
        }
        dripping.iter().for_each(|stream| until_cut_off(stream, "a", Duration::from_millis(100)));
        assert_eq!(silent.map(|stream| status(&stream)), [""; 3]);
        assert_eq!(unfinished.map(|stream| status(&stream)), ["408"; 3]);

        let own_status = || wire::request((api, 8500), "GET", "/v1/status/leader", "").map(|(status, _)| status);
        let mut held = Vec::new();
        until_true("a greedy task is refused", || {
            held.clear();
            held.extend((0..520).map(|_| send(8500, "")));
            own_status() == Ok(429)
        });
        is_served();
        drop(held);
        until_true("it is served again", || own_status() == Ok(200));
    });
}

/// Empty if the connection was closed without an answer.
fn status(stream: &TcpStream) -> String {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).expect("an answer or the end");
    line.split(' ').nth(1).unwrap_or_default().to_owned()
}

fn until_cut_off(mut stream: &TcpStream, piece: &str, pause: Duration) {
    let begun = Instant::now();
    loop {
        let written = stream.write_all(piece.as_bytes());
        assert!(begun.elapsed() < PATIENCE, "an endless request is not ended");
        if written.is_err() {
            return;
        }
        std::thread::sleep(pause);
    }
}
