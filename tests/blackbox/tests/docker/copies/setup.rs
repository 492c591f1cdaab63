//! What these tests share: a service whose data shows a torn copy, and a look at the copy that a node really has.

use std::path::Path;

use serde_json::Value;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::private_engine::Options;
use tests_blackbox::docker::quorum::eventually;

/// It writes each number to `a`, then random bytes, then the number to `b`.
const LEDGER: &str = "trap exit TERM; n=$(cat /a/n || echo 0); [ -e /a/big ] || head -c 8000000 /dev/urandom >/a/big
    while :; do n=$((n + 1)); echo $n 1<>/a/n; dd if=/dev/urandom of=/a/big bs=64k count=1 seek=$((n % 100)) conv=notrunc 2>&-
    echo $n 1<>/b/n; sleep 0.05; done";

/// Whether to run the cases that wait for a timeout or an election, as `make copies` does.
pub fn is_long() -> bool {
    tests_blackbox::docker::amount("WHERRY_SLOW_FAULTS", 0) > 0
}

/// Project `p`, whose volumes `a` and `b` have these settings. A busy machine needs a longer pause.
pub fn ledger(settings: &str) -> String {
    let volume = format!("{{x-wherry: {{max_pause: 5s, {settings}}}}}");
    project("p", &[service("db", LEDGER, "    user: '0'\n    volumes: ['a:/a', 'b:/b']\n")])
        + &format!("volumes: {{a: {volume}, b: {volume}}}\n")
}

/// The number in a directory with both volumes, which must be from one moment.
#[track_caller]
pub fn whole_ledger(host: &Host, directory: &str) -> u64 {
    let [a, b, bytes] =
        ["cat p_a/n", "cat p_b/n", "stat -c %s p_a/big"].map(|ask| number(&host.ok(&format!("cd {directory}; {ask}"))));
    assert!((b..=b + 1).contains(&a) && bytes == 8_000_000, "a torn copy: {a}, {b}, {bytes} bytes");
    b
}

#[track_caller]
pub fn number(text: &str) -> u64 {
    text.trim().parse().unwrap_or_else(|_| panic!("`{text}` is no number"))
}

/// Waits until the ledger on this host writes another number, and returns that.
#[track_caller]
pub fn until_writing(host: &Host) -> u64 {
    let read = || number(&host.ok("cat data/volumes/p_b/_data/n || echo 0"));
    let before = read();
    eventually("the service writes", || read() > before);
    read()
}

/// The `standby` or `backup` of the first volume that has one.
pub fn status(host: &Host, kind: &str) -> Value {
    host.get("volumes").into_iter().map(|volume| volume[kind].clone()).find(Value::is_object).unwrap_or_default()
}

/// Waits for a copy that is newer than the present one.
#[track_caller]
pub fn next_copy(host: &Host, kind: &str) -> Value {
    let (before, mut now) = (status(host, kind), Value::Null);
    eventually("there is a newer copy", || {
        let earlier = std::mem::replace(&mut now, status(host, kind));
        if now["problem"] != earlier["problem"] && now["problem"].as_str().is_some_and(|text| !text.is_empty()) {
            println!("{kind}: {}", now["problem"]);
        }
        now["taken_at"].is_string() && now["taken_at"] != before["taken_at"]
    });
    now
}

/// The index of the host `hN` that has a copy.
pub fn place(copy: &Value) -> usize {
    number(&copy["place"].as_str().expect("a name")[1..]) as usize
}

/// Copies a host's mirror as a power cut would leave it, and returns the directory that a promotion would use.
#[track_caller]
pub fn seize_standby(host: &Host) -> String {
    seize_standby_into(host, &host.engine.beside().join("seized"))
}

#[track_caller]
pub fn seize_standby_into(host: &Host, root: &Path) -> String {
    let script = "rm -rf $seized; root=$(echo data/wherry-copies/*/standby-*/copy/root)
        look() { find $root -printf '%p %s %C@\n' | md5sum; }
        before=$(look); cp -a $root $seized; [ \"$before\" = \"$(look)\" ]";
    let script = format!("seized={}; {script}", root.display());
    eventually("the mirror is copied between two writes", || host.sh(&script).exit == 0);
    assert!(agent_mirror::settle(root).expect("it can be settled").is_some_and(|stamp| stamp.is_consistent));
    agent_mirror::data_dir(root).display().to_string()
}

/// The index of the only host that runs `db`. It executes nothing there, which would fail during a pause.
#[track_caller]
pub fn primary_of(cluster: &Cluster) -> usize {
    let runs = |at: &usize| !cluster.hosts[*at].ok("docker ps -q -f name=p-db-1").is_empty();
    let found = Vec::from_iter((0..cluster.hosts.len()).filter(runs));
    assert_eq!(found.len(), 1, "it runs on the hosts {found:?}");
    found[0]
}

/// A schedule whose time does not come.
pub const NEVER: &str = "0 3 29 2 *";

/// A cluster of one host, whose backup target `far` is the directory `repository`.
pub fn with_local_target(options: impl Into<Options>, prepare: impl FnOnce(&mut Host)) -> Host {
    let mut host = Host::bare(options);
    host.allow = "host-paths";
    prepare(&mut host);
    host.init();
    host.ok("ctl backup target add far $PWD/repository --new-password-file password");
    host
}

/// The service `db`, which does nothing with its mounts.
pub fn idle_db(mounts: &str, more: &str) -> String {
    service("db", "trap exit TERM; sleep 1d & wait", &format!("    user: '0'\n    volumes: [{mounts}]\n{more}"))
}

/// Project `name`, whose `db` mounts the volume `a` with these further backup settings.
pub fn backed_up(name: &str, schedule: &str, settings: &str) -> String {
    let backup = format!("backup: {{schedule: '{schedule}', to: far, {settings}}}");
    project(name, &[idle_db("'a:/a'", "")]) + &format!("volumes: {{a: {{x-wherry: {{max_pause: 5s, {backup}}}}}}}\n")
}
