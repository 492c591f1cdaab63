//! Runs tests/export/receiver.py in a network namespace, and reads what it has received.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::Deserialize;
use serde_json::Value;
use tests_blackbox::docker::daemon::Daemon;
use tests_blackbox::docker::netns::Netns;
use tests_blackbox::docker::{cache, until_true};

pub struct Receiver {
    daemon: Option<Daemon>,
    dir: tempfile::TempDir,
    line: String,
    pub url: String,
}

/// The numbered lines of one container.
#[derive(Debug, Deserialize)]
pub struct Tally {
    pub service: String,
    pub last: u64,
    pub skipped: u64,
    pub repeated: u64,
    /// In seconds.
    pub first_at: f64,
    pub last_at: f64,
}

impl Receiver {
    /// `options` are those of the script.
    pub fn start(net: &Netns, address: impl Into<SocketAddr>, options: &str) -> Receiver {
        let (address, libraries) = (address.into(), cache().join("wherry-export-python"));
        assert!(libraries.is_dir(), "there is no {}: run tests/export/prepare", libraries.display());
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../export/receiver.py");
        let (libraries, ip, port) = (libraries.display(), address.ip(), address.port());
        let mut receiver = Receiver {
            daemon: None,
            dir: tempfile::tempdir().expect("a temporary directory"),
            line: format!("env PYTHONPATH='{libraries}' python3 '{script}' {ip} {port} {options}"),
            url: format!("{}://{address}", if options.contains("--tls") { "https" } else { "http" }),
        };
        receiver.resume(net);
        receiver
    }

    /// Ends the process. What it has received is kept.
    pub fn stop(&mut self) {
        self.daemon = None;
    }

    pub fn resume(&mut self, net: &Netns) {
        self.daemon = Some(Daemon::start(net, self.dir.path(), "log", &self.line));
        until_true("the receiver listens", || std::fs::remove_file(self.dir.path().join("ready")).is_ok());
    }

    /// Answers every request with this status and drops its records, or with `None` works again.
    pub fn answer(&self, status: Option<u16>) {
        let file = self.dir.path().join("status");
        let changed =
            status.map_or_else(|| std::fs::remove_file(&file), |code| std::fs::write(&file, code.to_string()));
        changed.expect("a writable directory");
    }

    /// The `logs`, `metrics` or `spans` so far, in order of arrival.
    pub fn records(&self, kind: &str) -> Vec<Value> {
        let text = self.read(&format!("{kind}.jsonl"));
        let whole = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        whole.map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }

    /// One for each container of the service.
    pub fn numbered(&self, service: &str) -> Vec<Tally> {
        let all: BTreeMap<String, Tally> = serde_json::from_str(&self.read("numbered.json")).unwrap_or_default();
        all.into_values().filter(|tally| tally.service == service).collect()
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(file)).unwrap_or_default()
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.read("log");
            let last = Vec::from_iter(log.lines().rev().take(10));
            eprintln!("receiver {}: {}\nits log, newest first: {last:#?}", self.url, self.read("numbered.json"));
        }
    }
}
