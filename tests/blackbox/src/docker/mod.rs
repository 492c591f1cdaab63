//! The harness of the tests that run the real `ctl` on the real Docker Engine, one dev cluster per test.
//!
//! `dev` starts and removes clusters, `engine` looks at Docker from outside Wherry, `traces` lists what a cluster has on
//! this machine, `wire` asks published ports and the resolver, `load` does so all the time, `private_engine` and `proxy` are an
//! engine to break and what stands before it, `dns` asks name servers,
//! `figures` keeps what was measured.
//! `engine_kind` says which Docker a private engine is. `quorum` is three hosts that are all servers.
//! `host` is a whole host as `cluster init` makes it, `cluster` several of them, `netns` runs clients and servers in any network namespace.
//! `snapshot` rolls hosts back and clones them, and `clock` gives them a wrong wall clock.
//! `postgres` is a client of that database, and `commits` records what it has acknowledged.
//! `publisher` is a registry whose tag moves, and which records what the hosts ask.
//! Never skips: without an engine, without `ctl` or the example images a test fails and says what to do.

pub mod clock;
pub mod cluster;
pub mod commits;
pub mod daemon;
pub mod dev;
pub mod dns;
pub mod engine;
pub mod engine_kind;
pub mod figures;
pub mod gitea;
pub mod host;
pub mod laptop;
pub mod load;
pub mod netns;
pub mod postgres;
pub mod private_engine;
pub mod proxy;
pub mod publisher;
pub mod quorum;
pub mod registry;
pub mod snapshot;
pub mod sshd;
pub mod team;
pub mod traces;
pub mod wire;
pub mod wireguard_go;

use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The image all tests run: examples/build-images makes it; it holds the shop and busybox.
pub const IMAGE: &str = "wherry/shop:dev";
/// Longest wait for something that must happen.
pub const PATIENCE: Duration = Duration::from_secs(20);
/// Lengthens the election timeout and the nodes' leases, so that a busy machine causes no failover.
const SLACK: (&str, &str) = ("WHERRY_TEST_SLACK_MS", "3000");
/// A question that starts a program is asked less often, so that waiting does not keep a core busy.
const POLL_MIN: Duration = Duration::from_millis(20);
const POLL_MAX: Duration = Duration::from_millis(200);

/// Asks until there is an answer.
///
/// # Panics
/// When there is none within [`PATIENCE`].
#[track_caller]
pub fn until<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + PATIENCE;
    loop {
        let asked = Instant::now();
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(Instant::now() < end, "not within {} s: {what}", PATIENCE.as_secs());
        std::thread::sleep((asked.elapsed() * 4).clamp(POLL_MIN, POLL_MAX));
    }
}

/// Waits until something holds.
///
/// # Panics
/// When it does not within [`PATIENCE`].
#[track_caller]
pub fn until_true(what: &str, mut holds: impl FnMut() -> bool) {
    until(what, || holds().then_some(()));
}

/// Where the scripts of the tests keep what is slow to make.
pub fn cache() -> PathBuf {
    let home = || PathBuf::from(std::env::var_os("HOME").expect("HOME is set")).join(".cache");
    std::env::var_os("XDG_CACHE_HOME").filter(|dir| !dir.is_empty()).map_or_else(home, PathBuf::from)
}

/// Builds an image that `tests/servers/build` makes only on request, unless the machine has it.
#[track_caller]
pub fn build_server(name: &str) {
    let script = format!("{}/servers/build", crate::TESTS_DIR);
    // Tests that start together build it once.
    let built = std::process::Command::new("flock").args([&script, &script, name]).status();
    assert!(built.expect("the script runs").success(), "`tests/servers/build {name}` has failed");
}

/// A number from the environment for the long form of a test, or else the short form's.
pub fn amount(variable: &str, short: u64) -> u64 {
    let text = std::env::var(variable).ok();
    text.map_or(short, |text| text.parse().unwrap_or_else(|e| panic!("{variable}={text}: {e}")))
}
