//! Measures how fast an agent sends a backlog, and how much more memory it has meanwhile than without an export.

use serde_json::json;
use tests_blackbox::docker::cluster::SWITCH;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::{amount, figures};

use super::receiver::Receiver;
use super::site::{apply, cluster, eventually, listed, service};

#[test]
fn a_backlog_arrives_exactly_once() {
    let (lines, cluster) = (amount("WHERRY_LINES", 100_000), cluster(&[EngineKind::Classic.into()]));
    let (host, receiver) = (&cluster.hosts[0], Receiver::start(&cluster.switch, (SWITCH, 4318), ""));
    let script = format!("until [ -e /dev/shm/go ]; do sleep 0.2; done; lines 1 {lines}; exec sleep 1d");
    let logging = json!({"driver": "json-file", "options": {"max-size": "50m", "max-file": "9"}});
    apply(host, "shop", json!({"big": service(&script, json!({"logging": logging}))}));
    let agent = host.process("agent").as_raw_nonzero();
    let read = |file: &str| std::fs::read_to_string(format!("/proc/{agent}/{file}")).unwrap();
    let number = |text: &str, at: usize| text.split_whitespace().nth(at).unwrap().parse::<f64>().unwrap();
    let memory_mib = || ["VmRSS:", "RssAnon:"].map(|key| number(read("status").split_once(key).unwrap().1, 0) / 1024.0);
    let cpu_seconds = || (number(&read("stat"), 13) + number(&read("stat"), 14)) / 100.0;
    let (before, mut growth) = (memory_mib(), [0.0_f64; 2]);

    receiver.answer(Some(503));
    host.ok(&format!("ctl export add all {} --no-check; docker exec shop-big-1 touch /dev/shm/go", receiver.url));
    eventually("all is written", || host.ok("docker logs --tail 1 shop-big-1").starts_with(&format!("line {lines} ")));
    let cpu_before = cpu_seconds();
    receiver.answer(None);
    eventually("all has arrived", || {
        growth = [0, 1].map(|at| growth[at].max(memory_mib()[at] - before[at]));
        receiver.numbered("big").iter().any(|tally| tally.last == lines)
    });

    let (tally, cpu, [resident, anonymous]) = (&receiver.numbered("big")[0], cpu_seconds() - cpu_before, growth);
    assert_eq!((tally.skipped, tally.repeated, &listed(host, "all")["gaps"]), (0, 0, &json!(0)));
    assert!(anonymous < 5.0, "the agent has allocated {anonymous:.1} MiB more");
    figures::note(&format!(
        "export of {lines} lines: {:.0} a second, the receiver's time included; the agent used {cpu:.2} s of CPU time and \
         at most {resident:.1} MiB more memory, {anonymous:.1} MiB of it anonymous",
        lines as f64 / (tally.last_at - tally.first_at),
    ));
}
