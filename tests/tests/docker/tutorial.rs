//! Promise: docs/tutorial.md works as it is written, from a laptop to three hosts.
//!
//! A block with `title=FILE` is written to that file. An `sh` block is run, and must exit with 0 or with its `exit=CODE`.
//! Pebble stands in for Let's Encrypt, and MinIO for S3. With `WHERRY_BAD_DAYS=1`, the test continues with the blocks of
//! docs/guides/troubleshooting.md, for a bad release, a full disk and a dead database host.

use tests::docker::amount;
use tests::docker::cluster::{Cluster, SWITCH};
use tests::docker::engine_kind::Engines;
use tests::docker::quorum::eventually;
use tests::docker::sshd::SshCluster;

use crate::copies::backups::{SECRET, start_s3};
use crate::gateway::pebble::{DIRECTORY, Pebble};
use crate::hosts::receivers::Receivers;

fn read(page: &str) -> String {
    std::fs::read_to_string(format!("{}/../docs/{page}", env!("CARGO_MANIFEST_DIR"))).expect("the page")
}

/// The tutorial, with what a reader would put in place of its examples.
fn tutorial(pebble: &Pebble) -> String {
    let hosts = (0..3)
        .map(|at| (format!("root@host{}", at + 1), format!("root@h{at} --name host{} --dir w --from program", at + 1)));
    let others = [
        ("acme=letsencrypt", format!("acme={DIRECTORY} acme-roots=@{}/tls.pem", pebble.dir)),
        ("https://s3.example.com", format!("http://{SWITCH}:9000")),
        ("YOUR_KEY_ID", "tester".to_owned()),
        ("YOUR_SECRET_KEY", SECRET.to_owned()),
        ("https://hooks.slack.com/services/T000/B000/XXXX", format!("http://{SWITCH}:8080/team")),
    ];
    let examples = hosts.chain(others.map(|(example, ours)| (example.to_owned(), ours)));
    examples.fold(read("tutorial.md"), |page, (example, ours)| {
        assert!(page.contains(&example), "the tutorial no longer has {example}");
        page.replace(&example, &ours)
    })
}

/// Carries out the blocks of a text, and returns all that the commands print.
#[track_caller]
fn follow(site: &SshCluster, text: &str) -> String {
    let mut printed = String::new();
    for (info, block) in text.split("```").skip(1).step_by(2).filter_map(|block| block.split_once('\n')) {
        if let Some((_, file)) = info.split_once(" title=") {
            // A later block replaces the file from its own first line on.
            let before =
                std::fs::read_to_string(site.laptop().engine.beside().join("shop").join(file)).unwrap_or_default();
            let kept = before.split_inclusive('\n').take_while(|line| Some(line.trim_end()) != block.lines().next());
            site.laptop().write(&format!("shop/{file}"), &(String::from_iter(kept) + block));
        } else if info.split(' ').next() == Some("sh") {
            let exit = info.split_once(" exit=").map_or(0, |(_, code)| code.parse().expect("an exit code"));
            let said = site.sh(&format!("exec 2>&1; cd shop\n{block}"));
            println!("$ {block}{}\n", said.out);
            printed += &said.expect(exit).out;
        }
    }
    printed
}

/// Makes the domain lead to this host, and has curl trust only Pebble.
fn point_domain_to(site: &SshCluster, at: usize) {
    let (address, home) = (Cluster::address(at), site.laptop().engine.beside().display());
    let settings = format!("silent\nnoproxy *\ncacert {home}/root.pem\nresolve shop.example.com:443:{address}\n");
    site.laptop().write(".curlrc", &settings);
}

fn prepare_laptop(site: &mut SshCluster, pebble: &Pebble) {
    site.cluster.hosts.iter().for_each(|host| host.engine.resize(2048));
    // For the Dockerfile's `RUN`.
    site.cluster.hosts[3].engine.add_default_bridge();
    let laptop = site.laptop();
    for image in ["python:3.11-slim", "redis:7"] {
        laptop.engine.load_server(image);
    }
    laptop.ok(&format!("mkdir shop; strip -o shop/program {}", laptop.program.display()));
    laptop.write("root.pem", &pebble.root);
    point_domain_to(site, 0);
}

fn survive_bad_days(site: &SshCluster) {
    let guide = read("guides/troubleshooting.md");
    let section = |title: &str| guide.split("\n## ").find(|section| section.starts_with(title)).expect("the section");
    let visit = || site.sh("curl -m 5 https://shop.example.com/").out;
    let until_shown = |command: &str, words: &str| eventually(words, || site.sh(command).out.contains(words));

    follow(site, section("A bad release"));
    assert!(visit().starts_with("Hello"), "the undo returns to the first version");

    let tasks = site.says(0, "ctl ps shop/redis");
    let database = (0..3).find(|at| tasks.contains(&format!("host{}", at + 1))).expect("it has a node");
    let other = (database + 1) % 3;
    let about = |title, at: usize| section(title).replace("host2", &format!("host{}", at + 1));
    let filler = site.cluster.hosts[other].engine.fill();
    until_shown("ctl get nodes", "degraded");
    assert!(follow(site, &about("A full disk", other)).contains("no space left"));
    std::fs::remove_file(filler).expect("it was written");
    eventually("the node recovers", || site.says(0, "ctl get nodes").matches(" ready ").count() == 3);

    point_domain_to(site, other);
    site.cluster.disconnect(database);
    until_shown("ctl get nodes", "down");
    follow(site, &about("The database's host is dead", database));
    let mut answer = String::new();
    eventually("the site is back", || {
        answer = visit();
        answer.starts_with("Hello")
    });
    assert!(!answer.contains("visitor 1."), "the counter has started again: {answer}");
}

#[test]
fn an_app_gets_three_hosts_https_a_backup_and_alerts() {
    let mut site = SshCluster::with_hosts(3, Engines::Mixed);
    let receivers = Receivers::beside(&mut site.cluster);
    let bucket = tempfile::tempdir().expect("a temporary directory");
    let (pebble, _s3) = (Pebble::start(&site.cluster), start_s3(&site.cluster, bucket.path()));
    prepare_laptop(&mut site, &pebble);

    let page = tutorial(&pebble);
    let (steps, clean_up) = page.split_once("\n## Clean up\n").expect("the section");
    let printed = follow(&site, steps);
    // After the first deployment, the update, the rollback, and a restore of the backup that has one visit.
    let visits = Vec::from_iter(printed.split("! You are visitor ").skip(1).map(|rest| &rest[..1]));
    assert_eq!(visits, ["1", "2", "3", "2"]);
    assert_eq!(printed.matches("Welcome! You").count(), 3);
    eventually("the rollback is reported", || {
        receivers.got("team").iter().any(|alert| alert["labels"]["alertname"] == "rolled-back")
    });

    if amount("WHERRY_BAD_DAYS", 0) > 0 {
        survive_bad_days(&site);
    }
    follow(&site, clean_up);
    assert_eq!(site.sh("ctl get projects -o name").expect(0).out, "");
}
