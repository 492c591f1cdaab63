//! Promise: docs/tutorial.md works as it is written, with a domain up to three hosts, and without one on one server.
//!
//! A block with `title=FILE` is written to that file. An `sh` block is run, and must exit with 0 or with its `exit=CODE`.
//! Pebble stands in for Let's Encrypt, Knot for the DNS provider, Gitea for GitHub, and MinIO for S3. With
//! `WHERRY_BAD_DAYS=1`, the test continues with the blocks of docs/guides/troubleshooting.md, for a bad release, a full
//! disk and a dead database host.

use tests_blackbox::docker::amount;
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::gitea::Gitea;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::sshd::SshCluster;
use tests_blackbox::gateway::site::assert_has;

use crate::copies::backups::{SECRET, start_s3};
use crate::hosts::receivers::Receivers;
use crate::zone::internet::{Internet, delegation_in};

fn read(page: &str) -> String {
    std::fs::read_to_string(format!("{}/../docs/{page}", tests_blackbox::TESTS_DIR)).expect("the page")
}

/// The tutorial without one of its two ways, and with what a reader would put in place of its examples.
fn tutorial(left_out: &str, others: &[(&str, &str)]) -> String {
    let page = read("tutorial.md");
    let (before, rest) = page.split_once(&format!("\n### {left_out}\n")).expect("the section");
    let page = format!("{before}\n#{}", rest.split_once("\n#").expect("another section").1);
    let hosts = (0..3)
        .map(|at| (format!("root@host{}", at + 1), format!("root@h{at} --name host{} --dir w --from program", at + 1)));
    let examples = hosts.chain(others.iter().map(|(example, ours)| ((*example).to_owned(), (*ours).to_owned())));
    examples.fold(page, |page, (example, ours)| {
        assert!(page.contains(&example), "the tutorial no longer has {example}");
        page.replace(&example, &ours)
    })
}

/// Carries out the blocks of a text, and returns all that the commands print. Aliases last.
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
            let said = site.sh(&format!("exec 2>&1; . ./profile; cd shop\n{block}alias >../aliases"));
            println!("$ {block}{}\n", said.out);
            printed += &(said.expect(exit).out + "\n");
        }
    }
    printed
}

/// Gives a machine the images that it would download.
fn load_images(host: &Host) {
    for image in ["python:3.11-slim", "redis:7"] {
        host.engine.load_server(image);
    }
}

fn prepare_laptop(site: &mut SshCluster, curl_settings: &str) {
    for host in &mut site.cluster.hosts {
        host.engine.resize(2048);
        // For the Dockerfile's `RUN`.
        host.engine.add_default_bridge();
    }
    let laptop = site.laptop();
    load_images(laptop);
    laptop.ok(&format!("mkdir shop; strip -o shop/program {}", laptop.program.display()));
    laptop.write("aliases", "");
    laptop.write("profile", "unset CURL_CA_BUNDLE; export no_proxy='*'; shopt -s expand_aliases; . ./aliases\n");
    laptop.write(".curlrc", &format!("silent\nshow-error\n{curl_settings}\n"));
}

/// Such as `Hello 1`, for each visit.
fn visits(printed: &str) -> Vec<String> {
    let greetings = printed.lines().filter_map(|line| line.strip_suffix('.')?.split_once("! You are visitor "));
    greetings.map(|(word, number)| format!("{word} {number}")).collect()
}

fn survive_bad_days(site: &SshCluster) {
    let guide = read("guides/troubleshooting.md");
    let section = |title: &str| guide.split("\n## ").find(|section| section.starts_with(title)).expect("the section");
    let visit = || site.sh(". ./profile; curl -m 5 https://shop.example.test/").out;
    let until_shown = |command: &str, words: &str| eventually(words, || site.sh(command).out.contains(words));

    follow(site, "```sh\nsed -i s/Hi/Bug/ app.py; git commit -am Bug; git push; ctl source sync shop\n```");
    assert!(visit().starts_with("Bug"));
    follow(site, section("A bad release"));
    assert!(visit().starts_with("Hi"), "the undo returns to the version before");

    let tasks = site.says(0, "ctl ps shop/redis");
    let database = (0..3).find(|at| tasks.contains(&format!("host{}", at + 1))).expect("it has a node");
    let other = (database + 1) % 3;
    let about = |title, at: usize| section(title).replace("host2", &format!("host{}", at + 1));
    let filler = site.cluster.hosts[other].engine.fill();
    until_shown("ctl get nodes", "degraded");
    assert!(follow(site, &about("A full disk", other)).contains("no space left"));
    std::fs::remove_file(filler).expect("it was written");
    eventually("the node recovers", || site.says(0, "ctl get nodes").matches(" ready ").count() == 3);

    site.cluster.disconnect(database);
    until_shown("ctl get nodes", "down");
    follow(site, &about("The database's host is dead", database));
    let mut answer = String::new();
    eventually("the site is back", || {
        answer = visit();
        answer.starts_with("Hi")
    });
    assert!(!answer.contains("visitor 1."), "the counter has started again: {answer}");
}

#[test]
fn an_app_grows_from_one_server_to_three_hosts_with_a_zone() {
    let mut site = SshCluster::with_hosts(3, Engines::Mixed);
    let receivers = Receivers::beside(&mut site.cluster);
    let bucket = tempfile::tempdir().expect("a temporary directory");
    let (internet, _s3) = (Internet::start(&site.cluster), start_s3(&site.cluster, bucket.path()));
    internet.update(&site.cluster, &format!("add shop.example.test. A {}", Cluster::address(0)));
    let gitea = Gitea::start(&site.cluster);
    let (repository, ca) = (gitea.create("shop").url(), gitea.ca_file().display().to_string());
    prepare_laptop(&mut site, &format!("cacert {}/root.pem", internet.pebble.dir));
    site.laptop().write("shop/token.txt", &gitea.token);
    let login = repository.replace("://", &format!("://ada:{}@", gitea.token));
    site.laptop().write(".gitconfig", "[user]\nname = Ada\nemail = ada@example.test\n");
    site.laptop().ok(&format!("echo export GIT_CONFIG_GLOBAL=$PWD/.gitconfig GIT_SSL_CAINFO={ca} >>profile"));

    let page = tutorial(
        "Without a domain",
        &[
            ("acme=letsencrypt", &internet.acme()),
            ("https://s3.example.com", &format!("http://{SWITCH}:9000")),
            ("YOUR_KEY_ID", "tester"),
            ("YOUR_SECRET_KEY", SECRET),
            ("https://hooks.slack.com/services/T000/B000/XXXX", &format!("http://{SWITCH}:8080/team")),
            ("origin https://github.com/ada/shop", &format!("origin {login}")),
            ("https://github.com/ada/shop", &format!("{repository} --ca {ca}")),
            ("example.com", "example.test"),
        ],
    );
    let (by_hand, rest) = page.split_once("\n## 3. Deploy from Git\n").expect("the section");
    let (from_git, rest) = rest.split_once("\nctl prints A and NS records.").expect("the paragraph");
    let (checks, clean_up) = rest.split_once("\n## Clean up\n").expect("the section");
    assert_eq!(visits(&follow(&site, by_hand)), ["Hello 1", "Welcome 2", "Welcome 3"]);

    // Not before, so that the first part has had to ship its images.
    site.cluster.hosts[..3].iter().for_each(load_images);
    let printed = follow(&site, from_git);
    assert_eq!(visits(&printed), ["Hi 4", "Hi 5", "Hi 5"]);
    eventually("the test message arrives", || !receivers.got("team").is_empty());
    eventually("the standby copy is taken", || {
        let volumes = site.sh("ctl volume list -o json").expect(0).out;
        let volumes: serde_json::Value = serde_json::from_str(&volumes).expect("JSON");
        volumes["items"].as_array().expect("a list").iter().any(|volume| volume["standby"]["taken_at"].is_string())
    });
    assert!(site.says(0, "ctl ps shop/web").matches(" host1 ").count() < 2, "the replicas were spread");

    let records = delegation_in(&site.sh("ctl gateway settings").expect(0).out).join("\n");
    let alias = "del shop.example.test. A\nadd shop.example.test. CNAME apps.example.test.";
    internet.update(&site.cluster, &format!("{records}\n{alias}"));
    eventually("resolvers have the new records", || site.says(0, "ctl why shop.example.test").contains("(host3)"));
    assert_has(&follow(&site, checks), &["(host1)", "(host2)", "(host3)", "Hi! You are visitor 6."]);

    follow(&site, "```sh exit=5\necho 'import missing' >>app.py; ctl apply\n```\n```sh\ngit checkout app.py\n```");
    eventually("the rollback is reported", || {
        receivers.got("team").iter().any(|alert| alert["labels"]["alertname"] == "rolled-back")
    });

    if amount("WHERRY_BAD_DAYS", 0) > 0 {
        survive_bad_days(&site);
    }
    follow(&site, clean_up);
    assert_eq!(site.sh("ctl get projects -o name").expect(0).out, "");
}

#[test]
fn without_a_domain_one_server_serves_https_from_its_own_ca() {
    let mut site = SshCluster::with_hosts(1, Engines::Mixed);
    // In place of the line in /etc/hosts.
    prepare_laptop(&mut site, &format!("resolve shop.example.com:443:{}", Cluster::address(0)));
    let page = tutorial("With a domain", &[]);
    let (first_part, _) = page.split_once("\n## 2. ").expect("the section");
    assert_eq!(visits(&follow(&site, first_part)), ["Hello 1"]);
    assert_has(&site.says(60, "curl https://shop.example.com/"), &["certificate"]);
}
