//! HTTP clients that never retry.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::netns::Netns;
use tests_blackbox::docker::quorum::eventually;

const PATIENCE: Duration = Duration::from_secs(70);

/// The greeting of the version that answered, or what went wrong.
pub type Answer = Result<String, String>;

pub fn on_each_host(port: u16) -> Vec<SocketAddr> {
    (0..3).map(|at| (Cluster::address(at), port).into()).collect()
}

/// `url` is a host and a path.
pub fn get(address: SocketAddr, url: &str) -> Answer {
    let ((host, path), mut text) = (url.split_once('/').expect("a path"), String::new());
    let exchange = TcpStream::connect_timeout(&address, PATIENCE).and_then(|mut stream| {
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(format!("GET /{path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").as_bytes())?;
        stream.read_to_string(&mut text)
    });
    exchange.map_err(|error| format!("{address}: {error}"))?;
    let (_, body) = text.split_once("\r\n\r\n").filter(|_| text.starts_with("HTTP/1.1 200")).ok_or(text.clone())?;
    Ok(body.split([',', '\n']).next().unwrap_or_default().to_owned())
}

/// Each client asks the addresses in turn, and rests after each answer.
pub struct Clients {
    answers: Arc<Mutex<Vec<(Instant, Answer)>>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Clients {
    /// Begins once every address answers.
    pub fn start(from: &Netns, addresses: Vec<SocketAddr>, url: &'static str, count: usize, rest_ms: u64) -> Clients {
        eventually(url, || from.enter(|| addresses.iter().all(|address| get(*address, url).is_ok())));
        let (answers, stop) = (Arc::<Mutex<Vec<_>>>::default(), Arc::<AtomicBool>::default());
        let start = |_| {
            let (answers, stop, addresses) = (answers.clone(), stop.clone(), addresses.clone());
            std::thread::spawn(move || {
                for address in addresses.into_iter().cycle().take_while(|_| !stop.load(Relaxed)) {
                    let answer = get(address, url);
                    answers.lock().expect("no panic").push((Instant::now(), answer));
                    std::thread::sleep(Duration::from_millis(rest_ms));
                }
            })
        };
        let threads = from.enter(|| (0..count).map(start).collect());
        Clients { answers, stop, threads }
    }

    /// How many of the next `count` answers are this version's.
    pub fn share(&self, version: &str, count: usize) -> usize {
        let answers = || self.answers.lock().expect("no panic");
        let from = answers().len();
        eventually("more answers", || answers().len() >= from + count);
        answers()[from..from + count].iter().filter(|(_, answer)| answer.as_deref() == Ok(version)).count()
    }

    /// Ends the clients.
    pub fn failures(mut self) -> Vec<(Instant, String)> {
        self.stop.store(true, Relaxed);
        self.threads.drain(..).for_each(|thread| thread.join().expect("no panic"));
        let answers = std::mem::take(&mut *self.answers.lock().expect("no panic"));
        assert!(answers.iter().any(|(_, answer)| answer.is_ok()), "{answers:?}");
        answers.into_iter().filter_map(|(at, answer)| Some((at, answer.err()?))).collect()
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
    }
}
