//! Wall clocks that are wrong, or that jump.

use tests_blackbox::docker::clock::{DAY_S, WallClock, YEAR_S};
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{self, eventually};

use crate::copies::backups::{add_target, start_s3};

/// With the machine's clock, as a visitor's browser.
const VISIT: &str = "LD_PRELOAD= curl --noproxy '*' -fsS -m 2 --cacert root.pem https://shop.localhost/ 2>&1";

#[track_caller]
fn says(host: &Host, script: &str, words: &str) {
    eventually(&format!("`{script}` says `{words}`"), || host.sh(script).out.contains(words));
}

fn shop(more: &str) -> String {
    project("shop", &[service("web", "exec /shop hello", more)])
}

/// A host that serves the shop, and was set up with a clock that is so far off.
fn serving(offset_s: i64) -> (Host, WallClock) {
    let mut host = Host::bare(Engines::Mixed.kind(0));
    let clock = host.own_clock();
    clock.set_offset(offset_s);
    host.init();
    host.apply(&shop("    x-wherry: {http: {host: shop.localhost, port: 8080}}\n"));
    eventually("there is a local CA", || host.sh("ctl gateway root > root.pem").exit == 0);
    (host, clock)
}

fn restart(host: &Host, clock: &WallClock, offset_s: i64) {
    host.power_off();
    clock.set_offset(offset_s);
    host.power_on(&["init"]).expect(0);
}

#[test]
fn https_works_again_after_a_start_with_a_clock_that_is_a_year_ahead() {
    let (host, clock) = serving(0);
    let container = host.task("shop-web-1").container;
    eventually("the certificate is valid", || host.sh(VISIT).exit == 0);
    restart(&host, &clock, YEAR_S);
    says(&host, VISIT, "not yet valid");
    says(&host, "ctl get events -o json", "clock-gap");
    says(&host, "ctl doctor 2>&1", "past the cluster's last change");
    restart(&host, &clock, 0);
    eventually("the certificate is valid again", || host.sh(VISIT).exit == 0);
    says(&host, "ctl get alerts", "the leader's clock has jumped back by 36");
    says(&host, "ctl doctor 2>&1", "the leader's clock has jumped back");
    assert_eq!(host.task("shop-web-1").container, container);
}

#[test]
fn a_local_ca_that_was_made_a_year_ahead_stays_usable() {
    let (host, clock) = serving(YEAR_S);
    says(&host, VISIT, "not yet valid");
    clock.set_offset(0);
    eventually("the certificate is valid", || host.sh(VISIT).exit == 0);
}

#[test]
fn a_jump_is_named_and_deletes_no_token_and_no_snapshot() {
    let mut cluster = Cluster::wired(1, Engines::Mixed);
    let clock = cluster.hosts[0].own_clock();
    let (cluster, dir) = (cluster.started(), tempfile::tempdir().expect("a directory"));
    let (host, _s3) = (&cluster.hosts[0], start_s3(&cluster, dir.path()));
    let save = |mark: &str| host.ok(&format!("ctl exec shop/web sh -c 'echo {mark} >/a/mark'; ctl backup run shop"));
    let snapshots = || host.ok("ctl backup list shop -o json | jq '.items[].id'").lines().count();
    let tokens = || host.ok("ctl token list -o json | jq '.items[].id'");
    host.ok(&format!("{} --new-password-file password", add_target(dir.path())));
    let volume = "volumes:\n  a:\n    x-wherry: {backup: {to: far, schedule: '0 0 1 1 *', keep: {last: 2}}}\n";
    host.apply(&(shop("    volumes: [a:/a]\n") + volume));
    save("first");
    save("second");
    let earlier = tokens();

    clock.set_offset(YEAR_S);
    says(host, "ctl get alerts", "the leader's clock has jumped forward by 365d");
    // Only a scheduled backup applies `keep`. The next one starts when that has ended.
    eventually("the yearly backup is made", || snapshots() == 3);
    save("ahead");
    assert_eq!(snapshots(), 4, "`keep` waits");
    host.ok("ctl token create agent");
    clock.set_offset(0);
    says(host, "ctl get events", "the leader's clock has jumped back by 365d");
    assert!(!earlier.is_empty() && earlier.lines().all(|id| tokens().contains(id)), "{earlier}");

    eventually("backups go on, and `keep` leaves one snapshot that is dated next year", || snapshots() == 2);
    save("last");
    host.ok("ctl exec shop/web rm /a/mark; ctl backup restore shop --yes");
    says(host, "ctl exec shop/web cat /a/mark", "last");
}

#[test]
fn one_of_three_servers_that_jumps_a_year_ahead_is_named_here_and_there() {
    let mut cluster = Cluster::wired(3, Engines::Mixed);
    let clocks = Vec::from_iter(cluster.hosts.iter_mut().map(Host::own_clock));
    let cluster = quorum::start_servers(cluster);
    let leader = quorum::leader(&cluster);
    let (wrong, right) = ((leader + 1) % 3, &cluster.hosts[leader]);
    clocks[wrong].set_offset(YEAR_S);
    says(right, "ctl doctor 2>&1", &format!("the clock of h{wrong} is 365d ahead of the leader's"));
    says(right, &format!("ctl why node h{wrong}"), "clock is 365d ahead");
    says(&cluster.hosts[wrong], "wherry doctor --local --dir w", "check this host's clock");
    clocks[wrong].set_offset(0);
    quorum::until_whole(&cluster);
}

#[test]
fn a_node_whose_clock_differs_is_named_and_stays_connected() {
    let mut cluster = Cluster::wired(2, Engines::Mixed);
    let clock = cluster.hosts[1].own_clock();
    let cluster = cluster.started();
    let (leader, name) = (&cluster.hosts[0], Cluster::node_name(1));
    cluster.hosts[1].power_off();
    clock.set_offset(-DAY_S);
    cluster.power_on(1).expect(0);
    says(leader, "ctl get alerts", &format!("the clock of {name} is 1d behind the leader's"));
    says(leader, "ctl doctor 2>&1", "1d behind that of the leader (");
    clock.set_offset(0);
    says(leader, "ctl get events -o json", "clock-agrees");
    assert!(!leader.ok("ctl get events -o json").contains("clock-jumped"));
}

#[test]
fn a_server_that_is_a_year_ahead_is_named_and_its_clients_return_without_a_token() {
    let mut cluster = Cluster::wired(2, Engines::Mixed);
    let clock = cluster.hosts[0].own_clock();
    let cluster = cluster.started();
    let (server, node) = (&cluster.hosts[0], &cluster.hosts[1]);
    let remote = |line: &str| format!("unset WHERRY_SOCKET; export XDG_CONFIG_HOME=$HOME/laptop; {line} 2>&1");
    node.write("operator", &server.ok("ctl token create operator --role admin --name ada"));
    node.ok(&remote(&format!("ctl context add lab --server {} --token-file operator", Cluster::address(0))));

    restart(server, &clock, 2 * DAY_S);
    says(node, &remote("ctl doctor"), "ahead of this machine's");
    restart(server, &clock, YEAR_S);
    says(node, &remote("ctl get nodes"), "check the server's clock");
    says(node, "cat w/agent/session", "check the server's clock");
    says(server, "ctl doctor 2>&1", "past the cluster's last change");

    clock.set_offset(0);
    eventually("the operator is back", || node.sh(&remote("ctl get nodes")).exit == 0);
    eventually("the node is back", || node.ok("cat w/agent/session") == "connected");
    assert!(!server.sh("ctl doctor 2>&1").out.contains("past the cluster's last change"));
}
