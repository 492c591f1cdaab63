//! Promise: a push to a Git repository is built and rolled out, and can do no more than its project's deployer.

mod addresses;
mod broken_path;
mod checkout;
mod console;
mod data;
mod egress;
mod forge;
mod images;
mod limits;
mod needs;
mod options;
mod renames;
mod stacks;
mod three_hosts;
mod untrusted;
mod variables;

use serde_json::Value;
use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::gitea::{Gitea, Repository};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;

/// The test engines have no default bridge.
const COMPOSE: &str = "name: not-the-projects-name
services:
  web:
    build: {network: none}
    ports: ['8080:8080']
    stop_grace_period: 1s
    deploy: {update_config: {monitor: 500ms}}
    x-wherry: {drain: 500ms, health: {http: {port: 8080, path: /healthz}}}
";

/// An image that greets with the file `word`. `step` runs after that file was copied.
pub fn dockerfile(step: &str) -> String {
    format!(
        "# syntax=docker/dockerfile:1.2\nFROM {IMAGE}\nCOPY word /\nRUN {step}\nUSER 1000\n\
         ENTRYPOINT [\"/bin/sh\", \"-c\", \"GREETING=$(cat /word) exec /shop hello\"]\n"
    )
}

fn push_shop(repository: &Repository<'_>, word: &str, step: &str) -> String {
    repository.push(&[("compose.yaml", COMPOSE), ("Dockerfile", &dockerfile(step)), ("word", word)])
}

/// One host that builds, with these variables for its agent, and a forge.
pub fn one_host(kind: EngineKind, variables: &[(&'static str, &str)]) -> (Cluster, Gitea) {
    let mut cluster = Cluster::wired_with(&[kind]);
    cluster.hosts[0].allow = "cluster";
    cluster.hosts[0].variables.extend(variables.iter().map(|(name, value)| (*name, (*value).to_owned())));
    let gitea = Gitea::start(&cluster);
    (cluster.started(), gitea)
}

/// Adds the repository over HTTPS as the project of its name, and returns the secret for webhooks.
#[track_caller]
pub fn add(host: &Host, gitea: &Gitea, repository: &Repository<'_>, options: &str) -> String {
    host.write("token.txt", &gitea.token);
    let (name, url, ca) = (repository.name, repository.url(), gitea.ca_file());
    let said = host.ok(&format!("ctl source add {name} {url} --token-file token.txt --ca {} {options}", ca.display()));
    said.rsplit(' ').next().expect("the secret comes last").to_owned()
}

/// `Null` while the cluster does not answer.
pub fn source(host: &Host, project: &str) -> Value {
    let listed = host.ctl(&["source", "list", "-p", project, "-o", "json"]).out;
    serde_json::from_str::<Value>(&listed).unwrap_or_default()["items"][0].clone()
}

/// All warnings of the source, as one text.
fn warnings(host: &Host, project: &str) -> String {
    let all = source(host, project)["warnings"].as_array().cloned().expect("a list");
    Vec::from_iter(all.iter().filter_map(Value::as_str)).join("\n")
}

/// The first command in backticks that has these words.
#[track_caller]
fn hinted(said: &str, words: &str) -> String {
    let commands = said.split('`').skip(1).step_by(2).map(|text| Vec::from_iter(text.split_whitespace()).join(" "));
    commands.into_iter().find(|text| text.contains(words)).unwrap_or_else(|| panic!("no hint has {words}: {said}"))
}

/// Waits until the last attempt is for this commit and in this state, and returns it.
#[track_caller]
pub fn until_attempt(host: &Host, project: &str, commit: &str, state: &str) -> Value {
    struct Explain<'a>(&'a Host, &'a str);
    impl Drop for Explain<'_> {
        fn drop(&mut self) {
            if std::thread::panicking() {
                eprintln!("{:#}\n{}", source(self.0, self.1), self.0.ctl(&["source", "logs", self.1]).out);
            }
        }
    }
    let (_explain, mut last) = (Explain(host, project), Value::Null);
    eventually(&format!("commit {commit} is {state}"), || {
        last = source(host, project)["attempts"][0].clone();
        assert!(last["commit"] != commit || last["state"] != "failed" || state == "failed", "it has failed");
        last["commit"] == commit && last["state"] == state
    });
    last
}

#[track_caller]
pub fn until_logged(host: &Host, project: &str, words: &str) {
    eventually(&format!("the log says {words}"), || host.ctl(&["source", "logs", project]).out.contains(words));
}

/// The word that the shop greets with.
#[track_caller]
fn served(cluster: &Cluster, at: usize) -> String {
    let answer = cluster.switch.sh(&format!("curl -sf --noproxy '*' http://{}:8080/", Cluster::address(at)));
    answer.split(',').next().unwrap_or_default().to_owned()
}
