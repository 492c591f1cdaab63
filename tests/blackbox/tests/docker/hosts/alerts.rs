//! What needs a person gives one message and one all-clear, and nothing else gives any.

use std::time::Duration;

use rustix::process::Signal;
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::quorum::{eventually, leader, start_servers, until_whole};
use tests_blackbox::docker::{amount, figures};

use super::receivers::{Receivers, in_alertmanager};

fn watched_cluster() -> (Cluster, Receivers) {
    let mut cluster = Cluster::for_failover(3, Engines::Mixed);
    let receivers = Receivers::beside(&mut cluster);
    let cluster = start_servers(cluster);
    cluster.hosts[0].ok(&format!("ctl alert add all http://{SWITCH}:8080/all"));
    (cluster, receivers)
}

fn release(script: &str) -> String {
    project("app", &[service("web", script, "    deploy: {update_config: {monitor: 2s}}\n")])
}

#[test]
fn a_lost_host_is_one_message_and_updates_and_a_blip_are_none() {
    let (cluster, receivers) = watched_cluster();
    let (lost, services) = (leader(&cluster), amount("WHERRY_SERVICES", 3));
    let other = &cluster.hosts[(lost + 1) % 3];
    other.ok(&format!(
        "ctl alert add limited http://{SWITCH}:8080/limited
         ctl alert add beat --type heartbeat http://{SWITCH}:8080/beat
         ctl alert add other -p other http://{SWITCH}:8080/other
         ctl alert add am http://{SWITCH}:9093/api/v2/alerts
         echo 'smtp://ada:p%40ssword@{SWITCH}?from=w@example.com&to=ops+a@example.com' | ctl alert add mail"
    ));
    other.refuses("ctl alert test limited", "429");
    let here = format!("    deploy: {{placement: {{constraints: [node.hostname == h{lost}]}}}}\n");
    other.apply(&project(
        "p",
        &Vec::from_iter((0..services).map(|n| service(&format!("s{n}"), "exec /shop hello", &here))),
    ));
    for update in 0..=amount("WHERRY_UPDATES", 1) {
        other.apply(&release(&format!("exec /shop hello # {update}")));
    }
    if services > 3 {
        cluster.disconnect(lost);
        std::thread::sleep(Duration::from_secs(10));
        cluster.reconnect(lost);
        until_whole(&cluster);
        std::thread::sleep(Duration::from_secs(70));
    }
    assert_eq!(receivers.told("all"), [""; 0]);
    assert!(other.ok("ctl alert silence web; ctl get alerts 2>&1").contains("app/web is silenced for"));
    assert!(other.ok("ctl alert silence app/web --end 2>&1").contains("no longer silenced"));

    cluster.disconnect(lost);
    let (down, over) = (format!("firing host h{lost} is down"), format!("resolved host h{lost} is down"));
    eventually("all receivers have it", || {
        receivers.got("mail").len() == 1 && in_alertmanager(&cluster).contains("node-down")
    });
    let mail = &receivers.got("mail")[0];
    assert_eq!(
        (&mail["subject"], &mail["to"][0]),
        (&format!("[Wherry] CRITICAL: host h{lost} is down").into(), &"ops+a@example.com".into())
    );
    let text = mail["text"].as_str().expect("text");
    assert_eq!(text.matches("has no ready task").count() as u64, services, "{text}");
    assert!(text.contains("that host does not respond either") && text.contains("ctl node remove"), "{text}");
    assert!(other.ok("ctl get alerts").contains("firing") && other.ok("ctl alert list").contains("429"));
    let shown = other.ok("ctl alert list -o json; ctl get audit; ctl get events") + &other.ok("cat w/*.log");
    assert!(!shown.contains("ssword"), "{shown}");

    cluster.reconnect(lost);
    eventually("all have the all-clear", || {
        receivers.got("mail").len() > 1 && receivers.got("all").len() > 1 && in_alertmanager(&cluster).trim() == "[]"
    });
    assert_eq!(receivers.told("all"), [down, over]);
    assert!(receivers.got("other").is_empty() && !receivers.got("beat").is_empty());
    assert!(other.get("alerts").is_empty());

    // A release fails, and the leader is killed at another moment each time.
    let kills = amount("WHERRY_KILLS", 1);
    for round in 0..kills {
        let at = leader(&cluster);
        let other = &cluster.hosts[(at + 1) % 3];
        other.write("project.yaml", &release(&format!("exit 1 # {round}")));
        let failed = other.ok("ctl apply -f project.yaml --no-wait -o json | jq .release");
        eventually("it is being rolled back", || {
            other.ok("ctl get alerts -o wide").contains(&format!("release {failed} of app"))
        });
        std::thread::sleep(Duration::from_millis(round * 370 % 2_500));
        cluster.hosts[at].end("orchestrator", Signal::KILL);
        eventually("the rollback is sent", || {
            receivers.told("all").iter().any(|line| line.starts_with(&format!("firing release {failed} ")))
        });
        let founder = Cluster::address(0).to_string();
        let start: &[&str] = if at == 0 { &["init"] } else { &["join", &founder] };
        cluster.hosts[at].cluster(start).expect(0);
        until_whole(&cluster);
    }
    let rollbacks = Vec::from_iter(receivers.told("all").into_iter().filter(|line| line.starts_with("firing release")));
    let distinct = std::collections::BTreeSet::from_iter(&rollbacks).len();
    assert_eq!(distinct as u64, kills, "{rollbacks:?}");
    figures::note(&format!(
        "{kills} rollbacks with a killed leader: none lost, {} sent twice",
        rollbacks.len() - distinct
    ));
}
