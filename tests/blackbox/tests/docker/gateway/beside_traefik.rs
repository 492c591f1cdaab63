//! The gateway and the real Traefik read the labels of one container and get the same requests.
//!
//! `beside_traefik.txt` has the labels, the requests, and below a request the lines in which the answers differ. Each such
//! difference must be in docs/reference/gateway.md. `WHERRY_UPDATE_EXPECT=1` writes them.

use std::collections::BTreeSet;
use std::process::{Child, Command, Stdio};

use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::backend;

use crate::network::setup::idle;

/// The ports for HTTP and HTTPS.
const OURS: [u16; 2] = [80, 443];
const TRAEFIKS: [u16; 2] = [8080, 8443];
/// What Traefik adds to every request, and what is not the proxy's choice.
const IGNORED: [&str; 7] =
    ["> x-forwarded-server", "> accept-encoding", "date", "content-length", "transfer-encoding", "task ", "connection"];
/// What is compared of an answer that a proxy makes itself, besides its status.
const OF_OWN_ANSWERS: [&str; 4] = ["location", "www-authenticate", "access-control-", "strict-transport"];

struct Traefik(Child);

impl Traefik {
    fn start(host: &Host) -> Traefik {
        let program = tests_blackbox::docker::cache().join("wherry-traefik/traefik");
        let mut command = Command::new(&program);
        command.args(["--global.checknewversion=false", "--providers.docker.exposedbydefault=false"]);
        command.arg(format!("--providers.docker.endpoint={}", host.engine.host()));
        command.arg(format!("--entrypoints.web.address=127.0.0.1:{}", TRAEFIKS[0]));
        command.arg(format!("--entrypoints.websecure.address=127.0.0.1:{}", TRAEFIKS[1]));
        let started = host.net.enter(|| command.stdin(Stdio::null()).spawn());
        Traefik(started.unwrap_or_else(|e| panic!("{}: {e}; run `tests/unpack-program traefik`", program.display())))
    }
}

impl Drop for Traefik {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// The status, the response's headers, and the request as the task got it.
fn answer(host: &Host, [http, https]: [u16; 2], words: &str) -> BTreeSet<String> {
    let to = format!("--connect-to :80:127.0.0.1:{http} --connect-to :443:127.0.0.1:{https}");
    let text = host.net.sh(&format!("curl -sikg -m 20 -A test --noproxy '*' --path-as-is {to} {words} || true"));
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
    let (mut lines, is_of_task) = (head.lines(), body.starts_with("task "));
    let status = format!("status {}", lines.next().and_then(|line| line.split(' ').nth(1)).unwrap_or("none"));
    let headers = lines.filter_map(|line| line.split_once(": "));
    let headers = headers.map(|(name, value)| format!("{}: {value}", name.to_ascii_lowercase()));
    let all = headers.chain(body.lines().filter(|_| is_of_task).map(str::to_owned));
    let starts = |line: &str, starts: &[&str]| starts.iter().any(|start| line.starts_with(start));
    let compared = all.filter(|line| !starts(line, &IGNORED) && (is_of_task || starts(line, &OF_OWN_ANSWERS)));
    compared.chain([status]).collect()
}

#[test]
fn the_same_labels_give_the_same_answers_but_for_the_documented_differences() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/docker/gateway/beside_traefik.txt");
    let expected = std::fs::read_to_string(path).expect("it is committed");
    let labels = expected.lines().filter(|line| line.starts_with("routers.") || line.starts_with("middlewares."));
    let labels =
        labels.chain(["services.s.loadbalancer.server.port=9000"]).map(|label| format!("traefik.http.{label}"));
    let labels = Vec::from_iter(labels.map(|label| label.replace('$', "$$")).chain(["traefik.enable=true".to_owned()]));
    let host = Host::alone(EngineKind::Classic);
    let said = host.apply(&project("p", &[idle("web", &format!("labels: {}", serde_json::json!(labels)))]));
    assert!(!["refused", "will reject", "` is ignored"].iter().any(|text| said.err.contains(text)), "{}", said.err);
    backend::start(&host.task("p-web-1").net, "0.0.0.0:9000");
    let _traefik = Traefik::start(&host);
    for ports in [OURS, TRAEFIKS] {
        eventually("both serve", || answer(&host, ports, "https://secure.test/").contains("status 200"));
    }

    let mut got = String::new();
    for line in expected.lines().filter(|line| !line.starts_with("  ")) {
        got += &format!("{line}\n");
        let Some(words) = line.strip_prefix("curl ") else { continue };
        let [ours, theirs] = [OURS, TRAEFIKS].map(|ports| answer(&host, ports, words));
        // With another status, all else differs, too.
        let has_other_status = ours.difference(&theirs).any(|line| line.starts_with("status "));
        for (who, one, other) in [("Wherry ", &ours, &theirs), ("Traefik", &theirs, &ours)] {
            let shown = one.difference(other).filter(|line| !has_other_status || line.starts_with("status "));
            got.extend(shown.map(|line| format!("  {who} {line}\n")));
        }
    }
    match std::env::var_os("WHERRY_UPDATE_EXPECT") {
        Some(_) => std::fs::write(path, got).expect("writable"),
        None => assert_eq!(got, expected),
    }
}
