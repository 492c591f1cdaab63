//! A visitor without luck: it resolves a name through Unbound again and again, and tries every address that it gets.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tests_blackbox::docker::netns::Netns;
use tests_blackbox::docker::quorum::eventually;

use super::internet::UNBOUND;
use tests_blackbox::docker::dns::addresses;

const CONNECTED_WITHIN: Duration = Duration::from_secs(2);
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);
const REST: Duration = Duration::from_millis(100);

/// When each round ended, and its addresses or why it failed.
type Rounds = Vec<(Instant, Result<Vec<Ipv4Addr>, String>)>;

pub struct Visitor {
    rounds: Arc<Mutex<Rounds>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Visitor {
    pub fn start(net: &Netns, host: &'static str) -> Visitor {
        let (rounds, stop) = (Arc::new(Mutex::new(Rounds::new())), Arc::new(AtomicBool::new(false)));
        let (noted, stopped) = (Arc::clone(&rounds), Arc::clone(&stop));
        let visit = move || {
            while !stopped.load(Relaxed) {
                let outcome = round(host);
                noted.lock().expect("no panic").push((Instant::now(), outcome));
                std::thread::sleep(REST);
            }
        };
        Visitor { rounds, stop, thread: Some(net.enter(|| std::thread::spawn(visit))) }
    }

    /// Waits for twenty new rounds in a row in which exactly these addresses were served.
    #[track_caller]
    pub fn until_served_by(&self, wanted: &[Ipv4Addr]) {
        let since = Instant::now();
        eventually(&format!("visitors are served by {wanted:?}"), || {
            let rounds = self.rounds.lock().expect("no panic");
            let is_good =
                |(at, outcome): &&(Instant, Result<Vec<_>, _>)| *at > since && outcome.as_deref() == Ok(wanted);
            rounds.iter().rev().take_while(is_good).count() >= 20
        });
    }

    /// When the first of the latest rounds ended in which exactly these addresses were served.
    pub fn served_since(&self, wanted: &[Ipv4Addr]) -> Instant {
        let rounds = self.rounds.lock().expect("no panic");
        let latest = rounds.iter().rev().take_while(|(_, outcome)| outcome.as_deref() == Ok(wanted));
        latest.last().expect("the last round was served by them").0
    }

    pub fn failures(&self) -> Vec<(Instant, String)> {
        let rounds = self.rounds.lock().expect("no panic");
        rounds.iter().filter_map(|(at, outcome)| Some((*at, outcome.clone().err()?))).collect()
    }
}

impl Drop for Visitor {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
        let _ = self.thread.take().map(JoinHandle::join);
        if std::thread::panicking() {
            eprintln!("the visitor's last round: {:?}", self.rounds.lock().map(|rounds| rounds.last().cloned()).ok());
        }
    }
}

fn round(host: &str) -> Result<Vec<Ipv4Addr>, String> {
    let found = addresses(UNBOUND, host).map_err(|error| format!("resolving: {error}"))?;
    for address in &found {
        request(*address, host).map_err(|error| format!("{address}: {error}"))?;
    }
    if found.is_empty() { Err("no address".to_owned()) } else { Ok(found) }
}

pub fn request(address: Ipv4Addr, host: &str) -> io::Result<()> {
    let (mut stream, mut response) =
        (TcpStream::connect_timeout(&(address, 80).into(), CONNECTED_WITHIN)?, String::new());
    stream.set_read_timeout(Some(ANSWERED_WITHIN))?;
    stream.write_all(format!("GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").as_bytes())?;
    stream.read_to_string(&mut response)?;
    if response.starts_with("HTTP/1.1 200") { Ok(()) } else { Err(io::Error::other(response)) }
}
