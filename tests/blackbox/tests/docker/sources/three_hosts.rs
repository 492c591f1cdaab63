//! A source on three hosts that are all servers: quick pushes, an undo, and lost hosts.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::figures;
use tests_blackbox::docker::gitea::{Gitea, Repository};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::load::{Clients, Way};
use tests_blackbox::docker::quorum::{eventually, leader, start_again, start_servers, until_whole};

use super::{COMPOSE, add, push_shop, served, source, until_attempt, until_logged};

struct Lab<'a> {
    cluster: &'a Cluster,
    shop: Repository<'a>,
    secret: String,
}

#[test]
fn each_commit_is_deployed_once_and_people_win() {
    let mut cluster = Cluster::for_failover(3, Engines::Mixed);
    cluster.hosts.iter_mut().for_each(|host| host.allow = "cluster");
    let gitea = Gitea::start(&cluster);
    let (cluster, shop) = (start_servers(cluster), gitea.create("shop"));
    let first = push_shop(&shop, "one", "true");
    let secret = add(&cluster.hosts[0], &gitea, &shop, "--forge gitea --status-token-file token.txt");
    let follower = Cluster::address((leader(&cluster) + 1) % 3);
    shop.add_webhook(&format!("https://{follower}:7420/hooks/shop"), &secret);
    until_attempt(&cluster.hosts[0], "shop", &first, "deployed");

    let lab = Lab { cluster: &cluster, shop, secret };
    lab.one_changed_line();
    lab.two_quick_pushes();
    lab.an_undo_survives_polls();
    lab.leader_lost_during_the_rollout();
    lab.builder_and_leader_killed();
}

fn index_of(attempt: &Value) -> usize {
    attempt["node"].as_str().and_then(|name| name[1..].parse().ok()).expect("h0, h1 or h2")
}

impl Lab<'_> {
    fn host(&self) -> &Host {
        &self.cluster.hosts[0]
    }

    fn release(&self, at: usize) -> u64 {
        self.cluster.hosts[at].get("projects")[0]["release"].as_u64().expect("a number")
    }

    fn one_changed_line(&self) {
        let clients = self.cluster.switch.enter(|| Clients::on(&[Way::Address((Cluster::address(1), 8080).into())]));
        let (commit, pushed) = (self.shop.push(&[("word", "two")]), Instant::now());
        // Its first line of a build comes after the webhook, the poll, the fetch and the Compose file.
        eventually("the build begins", || {
            let log = self.host().ctl(&["source", "logs", "shop"]).out;
            log.contains(&commit[..7]) && log.contains("building ")
        });
        let building = pushed.elapsed();
        eventually("it is served", || served(self.cluster, 2) == "two");
        figures::note(&format!(
            "source: a push builds after {building:.1?}, and is served after {:.1?}",
            pushed.elapsed()
        ));
        until_attempt(self.host(), "shop", &commit, "deployed");
        let tally = clients.stop();
        assert!(tally.failed.is_empty() && tally.releases.len() == 2, "{tally:?}");
    }

    fn two_quick_pushes(&self) {
        let (release, slow) = (self.release(0), push_shop(&self.shop, "three", "echo slow $((1 + 1)); sleep 600"));
        until_logged(self.host(), "shop", "slow 2");
        let newest = push_shop(&self.shop, "four", "true");
        assert_eq!(until_attempt(self.host(), "shop", &newest, "deployed")["release"], release + 1);
        assert_eq!(source(self.host(), "shop")["attempts"][1]["state"], "superseded");
        assert_eq!(served(self.cluster, 1), "four");
        eventually("both commits have their status", || {
            [&slow, &newest].map(|commit| self.shop.status(commit, "wherry/shop")) == ["error", "success"]
        });
    }

    fn an_undo_survives_polls(&self) {
        self.host().ok("ctl rollout undo -p shop");
        let log_and_source = || self.host().ok("ctl source list -o json");
        let (polls, mut before) = (|| self.shop.polls(), String::new());
        eventually("the cluster is at rest", || {
            std::thread::sleep(Duration::from_secs(2));
            std::mem::replace(&mut before, log_and_source()) == before
        });
        for _ in 0..3 {
            let (earlier, url) = (polls(), format!("https://{}:7420/hooks/shop", Cluster::address(2)));
            self.cluster.switch.sh(&format!("curl -skf --noproxy '*' -d x -H 'X-Gitlab-Token: {}' {url}", self.secret));
            eventually("the branch is polled", || polls() > earlier);
        }
        assert_eq!(log_and_source(), before, "the polls have not even raised State's revision");
        assert_eq!(served(self.cluster, 0), "two");
        assert!(self.host().ok("ctl why shop").contains("has rolled back the project"));
    }

    fn leader_lost_during_the_rollout(&self) {
        let (release, lost) = (self.release(0), leader(self.cluster));
        let commit =
            self.shop.push(&[("word", "five"), ("compose.yaml", &COMPOSE.replace("monitor: 500ms", "monitor: 8s"))]);
        let number = until_attempt(self.host(), "shop", &commit, "rolling-out")["number"].clone();
        self.cluster.hosts[lost].end("orchestrator", Signal::KILL);
        let other = &self.cluster.hosts[(lost + 1) % 3];
        let attempt = until_attempt(other, "shop", &commit, "deployed");
        assert_eq!((&attempt["number"], attempt["release"].as_u64()), (&number, Some(release + 1)));
        assert!(other.ok("ctl source logs shop").contains("again, after an interruption"));
        start_again(self.cluster, lost);
        until_whole(self.cluster);
    }

    fn builder_and_leader_killed(&self) {
        let release = self.release(0);
        let commit = push_shop(&self.shop, "six", "echo busy $((1 + 1)); sleep 8");
        until_logged(self.host(), "shop", "busy 2");
        let (builder, lost) = (index_of(&source(self.host(), "shop")["attempts"][0]), leader(self.cluster));
        self.cluster.hosts[builder].end("agent", Signal::KILL);
        self.cluster.hosts[lost].end("orchestrator", Signal::KILL);
        let other = (0..3).find(|at| ![builder, lost].contains(at)).expect("there are three");
        let attempt = until_attempt(&self.cluster.hosts[other], "shop", &commit, "deployed");
        assert_ne!(index_of(&attempt), builder);
        assert_eq!(source(&self.cluster.hosts[other], "shop")["attempts"][1]["state"], "interrupted");
        [builder, lost].into_iter().for_each(|at| start_again(self.cluster, at));
        until_whole(self.cluster);
        assert_eq!((self.release(0), served(self.cluster, other).as_str()), (release + 1, "six"));
    }
}
