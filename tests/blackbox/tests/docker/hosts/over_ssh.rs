//! A laptop sets three hosts up over SSH, checks them, and upgrades them under load.
//!
//! The earlier program is a copy of today's; `make upgrade-check` names that of 0.2.0 in `WHERRY_RELEASED_PROGRAM`.

use std::time::Duration;

use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::load::{Clients, Way};
use tests_blackbox::docker::quorum::{eventually, web};
use tests_blackbox::docker::sshd::SshCluster;
use tests_blackbox::docker::wire::get;
use tests_blackbox::docker::{figures, until_true};

#[track_caller]
fn assert_says(said: &str, words: &str) {
    assert!(said.contains(words), "no `{words}` in: {said}");
}

/// `old`, `new` and `broken` on the laptop. The last does not know a flag that agents beside a server have.
fn make_programs(site: &SshCluster) {
    let laptop = site.laptop();
    laptop.ok(&format!("strip -o old {}; cp old new; echo >>new", laptop.program.display()));
    laptop.ok("LC_ALL=C sed s/server-socket/server-rocket/g old >broken");
}

/// Whether each of the three hosts runs its agent from a file like this one on the laptop.
fn agents_run(site: &SshCluster, file: &str) -> [bool; 3] {
    let runs = |host: &Host| format!("cmp {file} /proc/{}/exe", host.process("agent").as_raw_nonzero());
    [0, 1, 2].map(|at| site.sh(&runs(&site.cluster.hosts[at])).exit == 0)
}

fn deploy(site: &SshCluster) {
    site.cluster.hosts[0].apply(&project("p", &[web("web", 8000, 3)]));
    let has_port = |at| site.cluster.switch.enter(|| get((Cluster::address(at), 8000), "/")).is_ok();
    until_true("all have the port", || (0..3).all(has_port));
}

/// No request may fail, and no container may be touched.
fn under_load(site: &SshCluster, change: impl FnOnce()) {
    let containers = || Vec::from_iter(site.cluster.hosts[..3].iter().map(Host::running_containers));
    let (before, ways) = (containers(), [0, 1, 2].map(|at| Way::Address((Cluster::address(at), 8000).into())));
    let load = site.cluster.switch.enter(|| Clients::resting(Duration::from_millis(20), &ways));
    change();
    let enough = load.answered() + 150;
    until_true("requests are answered", || load.answered() > enough);
    let tally = load.stop();
    figures::note(&format!("upgrade over SSH: {} answered, {} failed", tally.total(), tally.failed.len()));
    tally.assert_spotless();
    assert_eq!(containers(), before, "same containers, same start times");
}

#[test]
fn a_laptop_sets_hosts_up_and_a_bad_upgrade_is_rolled_back() {
    let site = SshCluster::with_hosts(3, Engines::Mixed);
    make_programs(&site);
    assert_says(&site.says(3, "ctl cluster init ssh://root@h0:23"), "logging in failed");
    // The laptop's own DOCKER_HOST is set too, and must not reach a host.
    assert_says(&site.says(0, "SUDO_USER=Ada ctl cluster init root@h0 --from old --dir w --name h0"), "as context h0");
    site.says(0, "SUDO_USER=ada ctl cluster init root@h0 --from old --dir w --context second && ctl context use h0");
    assert_eq!(site.sh("ctl operator list -o name").out, "ada\nada-2");

    // A host that fails its check stops the command before the first host is changed.
    let taken = site.cluster.hosts[2].net.enter(|| std::net::TcpListener::bind("0.0.0.0:7421")).expect("a free port");
    assert_says(
        &site.says(1, "ctl cluster add root@h1 root@h2 --server --from old --dir w"),
        "port 7421/tcp is in use",
    );
    assert_eq!(site.cluster.hosts[1].ok("find w -type f"), "");
    drop(taken);
    site.says(0, "ctl cluster add root@h1 --from old --dir w --name h1 --label 'place=rack 1; $HOME'");
    site.says(0, "ctl cluster add root@h2 --from old --dir w --name h2 --server");
    // A repeat starts what has stopped, with its flags, although the cluster still counts the node as ready.
    site.cluster.hosts[1].end("agent", Signal::TERM);
    site.says(0, "ctl cluster add root@h1 --from old --dir w");
    let report: serde_json::Value = serde_json::from_str(&site.sh("ctl doctor -o json").expect(0).out).expect("JSON");
    let checks_docker = |host: &&serde_json::Value| host["findings"].to_string().contains("\"Docker 2");
    assert_eq!(report["hosts"].as_array().expect("hosts").iter().filter(checks_docker).count(), 3, "{report}");
    deploy(&site);

    under_load(&site, || {
        // The node goes first, then the server that does not lead.
        let said = site.says(5, "ctl cluster upgrade --from broken");
        assert_says(&said, "is running the old version again");
        assert_says(&said, "not upgraded: root@h0");
        assert_eq!(agents_run(&site, "old"), [true, false, true]);
        assert_says(&site.says(0, "ssh root@h1 w/bin/wherry cluster upgrade --undo --dir w"), "now has wherry");
        assert_eq!(agents_run(&site, "old"), [true; 3]);
        assert_says(&site.says(0, "ctl cluster upgrade --from new"), "saved the cluster's state");
    });
    assert_eq!(agents_run(&site, "new"), [true; 3]);
    assert_says(&site.says(0, "ctl describe node h1"), "place=rack 1; $HOME");

    site.cluster.disconnect(1);
    eventually("the doctor misses a host", || site.sh("ctl doctor").out.contains("h1: the node is down"));
    site.says(1, "ctl doctor");
}

#[test]
fn hosts_that_were_set_up_by_hand_are_upgraded_and_can_go_back() {
    let released = std::env::var("WHERRY_RELEASED_PROGRAM").ok();
    // 0.2.0 cannot run one image on both image stores.
    let mut site = SshCluster::with_hosts(3, if released.is_some() { Engines::ClassicStore } else { Engines::Mixed });
    make_programs(&site);
    site.laptop().ok(&format!("mkdir earlier; cp {} earlier/wherry", released.as_deref().unwrap_or("old")));
    let earlier = site.laptop().engine.beside().join("earlier/wherry");
    let mut token = String::new();
    for (at, host) in site.cluster.hosts[..3].iter_mut().enumerate() {
        (host.program, host.allow) = (earlier.clone(), "net-raw");
        let flags = format!("--dir w --name h{at} --encrypt --label at={at}");
        match at {
            0 => token = host.ok(&format!("wherry cluster init --servers 3 {flags} | cut -d' ' -f1")),
            _ => drop(host.ok(&format!("{token} wherry cluster join 10.88.0.1 {flags}"))),
        }
    }
    tests_blackbox::docker::quorum::until_whole(&site.cluster);
    deploy(&site);
    site.says(0, "ctl cluster init root@h0 --from new --dir w");
    assert_eq!(agents_run(&site, "earlier/wherry"), [true; 3], "making a context upgrades nothing");
    assert_says(&site.says(2, "ctl cluster upgrade --from new"), "no saved SSH address for h");

    under_load(&site, || drop(site.says(0, "ctl cluster upgrade root@h0 root@h1 root@h2 --from new --dir w")));
    assert_eq!(agents_run(&site, "new"), [true; 3]);
    assert_eq!(site.says(0, "ctl get nodes -o wide").matches("wireguard").count(), 3);

    // The way back across a change of the data format, as docs/guides/upgrade.md has it.
    let hosts = &site.cluster.hosts[..3];
    let before = Vec::from_iter(hosts.iter().map(Host::running_containers));
    for host in hosts {
        host.ok("w/bin/wherry cluster upgrade --undo --force --dir w");
    }
    assert_eq!(agents_run(&site, "earlier/wherry"), [true; 3]);
    // Today's program reads its own data, so nothing is left to do.
    if released.is_some() {
        let backup = site.laptop().ok("echo $PWD/.local/state/wherry/backups/*");
        hosts[0].ok(&format!("w/bin/wherry server restore {backup} --dir w --yes"));
        for host in &hosts[1..] {
            host.write("token", &hosts[0].ok("w/bin/wherry token create server"));
            host.ok("w/bin/wherry cluster join 10.88.0.1 --reset-server --token-file token --dir w");
        }
    }
    tests_blackbox::docker::quorum::until_whole(&site.cluster);
    assert_eq!(Vec::from_iter(hosts.iter().map(Host::running_containers)), before);
}
