//! A project that is deployed from Git during the chaos run, with a stored variable, previews, a zone and archived logs.
//!
//! A fault begins a deployment and strikes in the middle of it. After every round, whatever its fault, `check` waits for
//! what was begun, and checks that all of these features work.

use serde_json::Value;
use tests::docker::IMAGE;
use tests::docker::cluster::SWITCH;
use tests::docker::gitea::Gitea;
use tests::docker::netns::Netns;
use tests::docker::quorum::eventually;
use tests::lab::Lab;
use tests::lab_node::Node;

use crate::chaos::links::Undo;
use tests::docker::dns::addresses;

const PROJECT: &str = "shop";
const ZONE: &str = "apps.example.test";
/// `monitor` keeps a rollout open for long enough to strike it.
const COMPOSE: &str = "services:
  app:
    build: {network: none}
    environment: {KEY: '${KEY:?}'}
    stop_grace_period: 1s
    deploy: {update_config: {monitor: 4s}}
    x-wherry: {drain: 200ms}
";

pub struct Deploys {
    gitea: Gitea,
    /// Also the number of releases, since each commit must be released exactly once.
    commits: u64,
    head: String,
    has_preview: bool,
    /// From then on, a search may report that lines are missing.
    pub has_damaged_logs: bool,
}

impl Deploys {
    pub fn start(lab: &Lab, nodes: &[Node]) -> Deploys {
        let switch = lab.switch();
        switch.sh(&format!("ip link set lo up; ip addr add {SWITCH}/32 dev hub; ip route add 10.88.99.0/24 dev hub"));
        for node in nodes {
            Netns::named(node.engine.namespace()).sh(&format!("ip route add {SWITCH} dev eth0"));
        }
        let gitea = Gitea::on(&switch);
        let (url, ca) = (gitea.create(PROJECT).url(), gitea.ca_file().display().to_string());
        std::fs::write(lab.dir().join("token.txt"), &gitea.token).expect("writes");
        let mut deploys =
            Deploys { gitea, commits: 0, head: String::new(), has_preview: false, has_damaged_logs: false };
        deploys.push(lab, "true");
        for line in [
            format!("gateway settings zone={ZONE}"),
            format!("source add {PROJECT} {url} --token-file token.txt --ca {ca}"),
        ] {
            ctl(lab, &line);
        }
        deploys.check(lab, nodes);
        ctl(lab, &format!("preview enable {PROJECT}"));
        deploys
    }

    /// Stores a new value, and pushes a commit whose container prints it. `step` runs in the build.
    fn push(&mut self, lab: &Lab, step: &str) {
        self.commits += 1;
        let number = self.commits;
        std::fs::write(lab.dir().join("shop.env"), format!("KEY=key{number}\n")).expect("writes");
        ctl(lab, &format!("env import shop.env -p {PROJECT}"));
        let script = format!("trap exit TERM; while true; do echo commit{number} $KEY; sleep 1; done");
        let dockerfile = format!(
            "FROM {IMAGE}\nRUN echo step $(({number} + 1000)); {step}\nENTRYPOINT [\"sh\", \"-c\", \"{script}\"]\n"
        );
        self.head = self.gitea.repository(PROJECT).push(&[("compose.yaml", COMPOSE), ("Dockerfile", &dockerfile)]);
    }

    fn push_and_sync(&mut self, lab: &Lab, step: &str) {
        self.push(lab, step);
        ctl(lab, &format!("source sync {PROJECT} --no-wait"));
    }

    /// Returns the number of the node that builds.
    pub fn push_until_building(&mut self, lab: &Lab) -> usize {
        self.push_and_sync(lab, "sleep 4");
        let step = format!("step {}", self.commits + 1000);
        eventually("the build runs", || lab.ctl(0, &["source", "logs", PROJECT]).out.contains(&step));
        source(lab)["attempts"][0]["node"].as_str().and_then(|name| name[1..].parse().ok()).expect("n1 or n2")
    }

    pub fn push_until_rolling_out(&mut self, lab: &Lab) {
        self.push_and_sync(lab, "true");
        self.until_attempt(lab, "rolling-out");
    }

    /// Pushes while the nodes cannot reach the Git server. Returns once one of them has been refused.
    pub fn push_unseen(&mut self, lab: &Lab) -> Undo {
        let chain = "chain c { type filter hook input priority 0; iifname hub tcp dport 3000 counter reject; };";
        let outage =
            Undo::after(&lab.bridge(), &format!("nft 'table ip forge {{ {chain} }}'"), "nft delete table ip forge");
        self.push_and_sync(lab, "true");
        eventually("a node is refused", || !lab.switch().sh("nft list table ip forge").contains("packets 0 "));
        outage
    }

    pub fn start_preview(&mut self, lab: &Lab) {
        let service = format!(
            "{{image: '{IMAGE}', entrypoint: [sleep, '9000'], stop_grace_period: 1s, volumes: ['data:/data']}}"
        );
        let manifest = format!("name: {PROJECT}\nservices: {{app: {service}}}\nvolumes: {{data: {{}}}}\n");
        std::fs::write(lab.dir().join("preview.yaml"), manifest).expect("writes");
        ctl(lab, "apply -f preview.yaml --preview pr-1 --no-wait");
        self.has_preview = true;
    }

    fn until_attempt(&self, lab: &Lab, state: &str) -> Value {
        let (mut shown, mut last) = (Value::Null, Value::Null);
        eventually(&format!("commit {} is {state}", self.commits), || {
            last = source(lab)["attempts"][0].clone();
            if std::mem::replace(&mut shown, last["state"].clone()) != last["state"] && last["state"] != "deployed" {
                eprintln!("the last attempt: {last}");
            }
            assert_ne!(last["state"], "failed", "{}", lab.ctl(0, &["source", "logs", PROJECT]).out);
            last["commit"] == self.head && last["state"] == state
        });
        last
    }

    pub fn check(&mut self, lab: &Lab, nodes: &[Node]) {
        assert_eq!(self.until_attempt(lab, "deployed")["release"], self.commits, "each commit is released once");
        let line = format!("commit{0} key{0}", self.commits);
        eventually("the logs have the commit's line with its variable", || {
            let said = lab.ctl(0, &["logs", PROJECT, "--since", "5s"]);
            (said.exit == 0 || self.has_damaged_logs) && said.out.contains(&line)
        });
        if std::mem::take(&mut self.has_preview) {
            eventually("the preview runs", || lab.ctl(0, &["ps", "-p", "shop-pr-1"]).out.contains(" ready "));
            ctl(lab, &format!("preview remove pr-1 -p {PROJECT}"));
            eventually("nothing is left of the preview", || {
                let listings = [&["ps", "--all"][..], &["volume", "ls"]];
                nodes.iter().all(|node| listings.iter().all(|words| !node.engine.docker(words).contains("pr-1")))
            });
        }
        let all = Vec::from_iter((0..nodes.len()).map(Lab::plugged_address));
        eventually("each node lists all nodes in the zone", || {
            lab.switch().enter(|| all.iter().all(|node| addresses(*node, ZONE).is_ok_and(|listed| listed == all)))
        });
    }
}

#[track_caller]
fn ctl(lab: &Lab, line: &str) {
    lab.ctl(0, &Vec::from_iter(line.split(' '))).expect(0);
}

/// `Null` while the cluster does not answer.
fn source(lab: &Lab) -> Value {
    let listed = lab.ctl(0, &["source", "list", "-o", "json"]).out;
    serde_json::from_str::<Value>(&listed).unwrap_or_default()["items"][0].clone()
}
