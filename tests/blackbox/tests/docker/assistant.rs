//! Promise: a coding assistant finds out why a service is down, and deploys, with exactly the rights that it was given.

use std::net::TcpListener;

use serde_json::{Value, json};
use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::{EngineKind, Engines};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;

use crate::data::setup::{delete_volume, hosts, mounting, put_row, row};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const PLANTED: &str = "planted-7c1f";

/// The official client, on a host whose directory `app` has the assistant's files.
struct Assistant<'a> {
    host: &'a Host,
    name: &'a str,
    /// `legacy` begins with a handshake, and `auto` does not.
    mode: &'a str,
}

impl<'a> Assistant<'a> {
    fn set_up(host: &'a Host, name: &'a str, roles: &str, mode: &'a str) -> Assistant<'a> {
        host.ok(&format!("mkdir -p app; cd app; USER=ada ctl mcp setup --name {name} {roles} >../{name}.json"));
        Assistant { host, name, mode }
    }

    #[track_caller]
    fn session(&self, calls: &[(&str, Value)]) -> Value {
        let target = tests_blackbox::programs::profile_directory().with_file_name("");
        let (packages, cache) = (target.join("assistant-python"), target.join("python-cache"));
        assert!(packages.exists(), "the Python packages are missing: `make test` installs them");
        self.host.write("calls.json", &json!(calls).to_string());
        let variables =
            format!("PYTHONPATH='{}' PYTHONPYCACHEPREFIX='{}' TOKEN={PLANTED}", packages.display(), cache.display());
        let client = format!("python3 '{ROOT}/tests/assistant/client.py' {}.json {} calls.json", self.name, self.mode);
        serde_json::from_str(&self.host.ok(&format!("{variables} {client}"))).expect("JSON")
    }

    /// Each tool's answer. One that is not `ok` must be marked as an error.
    #[track_caller]
    fn calls(&self, calls: &[(&str, Value)]) -> Vec<Value> {
        let answer = |result: &Value| {
            let text = result["text"].as_str().expect("a text");
            let answer = serde_json::from_str(text).unwrap_or_else(|_| json!({"outcome": "ok", "manual": text}));
            assert_eq!(result["is_error"], answer["outcome"] != "ok", "{result}");
            answer
        };
        self.session(calls)["results"].as_array().expect("a list").iter().map(answer).collect()
    }

    #[track_caller]
    fn call(&self, tool: &str, arguments: Value) -> Value {
        self.calls(&[(tool, arguments)]).remove(0)
    }
}

fn web(keys: &str) -> String {
    format!("{{image: '{IMAGE}', entrypoint: [/bin/sh, -c], stop_grace_period: 1s, {keys}}}")
}

fn shop(greeting: &str) -> String {
    let keys = format!("command: ['echo {greeting}; exec sleep 999'], deploy: {{update_config: {{monitor: 1s}}}}");
    format!("name: shop\nservices: {{web: {}}}\n", web(&keys))
}

#[track_caller]
fn assert_says(answer: &Value, outcome: &str, words: &str) {
    assert!(answer["outcome"] == outcome && answer.to_string().contains(words), "{words}: {answer}");
}

#[test]
fn a_deployer_of_staging_deploys_there_and_only_reads_production() {
    let host = &Host::alone(EngineKind::Installed);
    host.apply(&shop("production"));
    let helper = Assistant::set_up(host, "helper", "--role viewer:shop --role deployer:staging", "auto");
    let reader = Assistant::set_up(host, "reader", "", "legacy");
    assert!(!host.ok("ctl context list").contains("yes"), "neither context has become the default");
    host.refuses("ctl mcp setup --name reader", "already exists");
    host.sh("ctl mcp setup --role admin").expect(2);
    host.sh("ctl mcp --context reader").expect(2);
    host.sh("ctl mcp </dev/null").expect(3);
    for (assistant, version, tools) in [(&helper, "2026-07-28", 10), (&reader, "2025-11-25", 7)] {
        let session = assistant.session(&[]);
        assert_eq!(
            (session["version"].as_str(), session["tools"].as_array().map(Vec::len)),
            (Some(version), Some(tools))
        );
    }

    let apply = |project: &str, release: u64| ("apply", json!({"project": project, "present_release": release}));
    host.write("app/compose.yaml", &shop("first"));
    let calls = [("check", json!({})), ("plan", json!({"project": "staging"})), apply("staging", 0), apply("shop", 1)];
    let [checked, planned, applied, production] = &helper.calls(&calls)[..] else { unreachable!() };
    assert_says(checked, "ok", "can be applied");
    assert_eq!((&planned["present_release"], &applied["state"]), (&json!(0), &json!("done")), "{planned} {applied}");
    assert_says(production, "refused-or-failed", "deployer");
    host.write("app/compose.yaml", &shop("second"));
    assert_eq!(reader.call(apply("staging", 1).0, apply("staging", 1).1)["outcome"], "refused-or-failed");

    let answers = helper.calls(&[
        apply("staging", 0),
        apply("staging", 1),
        ("history", json!({"service": "staging/web"})),
        ("undo", json!({"project": "staging", "to_release": 1})),
        ("logs", json!({"name": "staging/web", "grep": "^f", "previous": false})),
        ("events", json!({"name": "staging"})),
        ("logs", json!({"name": "shop"})),
        ("docs", json!({"query": "auto_update min_age"})),
    ]);
    assert_says(&answers[0], "refused-or-failed", "release 1");
    let words =
        [r#""state":"done""#, "RELEASE", r#""release":3"#, "first", "staging/web", "production", "image-updates.md"];
    answers[1..].iter().zip(words).for_each(|(answer, words)| assert_says(answer, "ok", words));
    let audit = host.ok("ctl get audit");
    assert!(audit.lines().any(|line| line.contains("ada-helper") && line.contains("ApplyProject")), "{audit}");

    host.ok("ctl operator revoke ada-helper");
    assert_ne!(helper.call("status", json!({}))["outcome"], "ok");
}

#[test]
fn an_assistant_gives_no_service_an_empty_volume_and_names_the_faults_of_data_and_hosts() {
    let cluster = hosts(2, Engines::Mixed);
    let [first, second] = &cluster.hosts[..] else { unreachable!() };
    let on = |node: &str, name: &str, key: &str| {
        let place = format!("deploy: {{placement: {{constraints: [node.hostname=={node}]}}}}");
        project(name, &[mounting("db", &[&format!("{key}:/data")], &place)]) + &format!("volumes: {{{key}: {{}}}}\n")
    };
    for (node, name) in [("pi-2", "far"), ("pi", "gone"), ("pi", "shared"), ("pi", "staging")] {
        first.apply(&on(node, name, "data"));
    }
    put_row(first, "staging-db-1", "kept");
    let helper = Assistant::set_up(first, "helper", "--role viewer --role deployer:staging", "auto");
    first.write("app/compose.yaml", &on("pi", "staging", "renamed"));
    let renamed = helper.call("apply", json!({"project": "staging", "present_release": 1}));
    assert_says(&renamed, "refused-or-failed", "different data");
    assert_eq!(row(first, "staging-db-1").as_deref(), Some("kept"));

    delete_volume(first, "gone_data", "--filter volume=gone_data");
    let writer = format!("docker run -d --name intruder --entrypoint sleep -v shared_data:/data {IMAGE} 999");
    first.ok(&format!("{writer}; docker kill shared-db-1"));
    let is_named = |name: &str, cause: &str| {
        let answers = helper.calls(&[("status", json!({})), ("why", json!({"name": name}))]);
        println!("{cause}: {}", answers[1]);
        answers[1]["untrusted"]["output"].to_string().contains(cause)
    };
    eventually("the missing volume is named", || is_named("gone/db", "gone_data"));
    eventually("the other writer is named", || is_named("shared/db", "intruder"));
    second.engine.fill();
    eventually("the full disk is named", || is_named("pi-2", "no space left"));
    cluster.disconnect(1);
    eventually("the dead host is named", || is_named("far/db", "pi-2 cannot be reached"));
}

#[test]
fn two_calls_return_the_cause_of_each_fault() {
    let host = &Host::alone(EngineKind::Installed);
    let _taken = host.net.enter(|| TcpListener::bind("0.0.0.0:8099")).expect("a free port");
    let sleeps = "command: ['exec sleep 999']";
    let faults = [
        ("pull", "{image: '127.0.0.1:9/absent:1'}".to_owned(), "cannot be pulled"),
        ("crash", web("command: ['echo no database; exit 7'], restart: always"), "exit code 7"),
        ("check", web(&format!("{sleeps}, healthcheck: {{test: 'false', interval: 1s, retries: 1}}")), "health check"),
        ("place", web(&format!("{sleeps}, deploy: {{placement: {{constraints: [node.labels.gpu==yes]}}}}")), "gpu"),
        ("port", web(&format!("{sleeps}, ports: ['8099:80']")), "8099"),
    ];
    for (project, service, _) in &faults {
        host.write("fault.yaml", &format!("services: {{web: {service}}}\n"));
        host.ok(&format!("ctl apply -f fault.yaml -p {project} --no-wait"));
    }
    host.apply(&shop("first"));
    host.submit("apply", &shop("broken; exit 9")).expect(5);
    let causes =
        Vec::from_iter(faults.iter().map(|(project, _, cause)| (*project, *cause)).chain([("shop", "exit code 9")]));

    let reader = Assistant::set_up(host, "reader", "", "auto");
    let why = |(project, _): &(&str, &str)| ("why", json!({"name": format!("{project}/web")}));
    let calls = Vec::from_iter(causes.iter().map(why).chain([("status", json!({}))]));
    eventually("each cause is named", || {
        let answers = reader.calls(&calls);
        let listed = answers[causes.len()]["untrusted"]["output"].to_string();
        let is_named = |((project, cause), answer): (&(&str, &str), &Value)| {
            let is_named = listed.contains(project) && answer["untrusted"]["output"].to_string().contains(cause);
            assert!(!answer["next"].to_string().contains("no database"), "{answer}");
            if !is_named {
                println!("{cause}: {answer}");
            }
            is_named
        };
        causes.iter().zip(&answers).all(is_named)
    });
}

#[test]
fn no_tool_shows_a_sealed_value_or_reads_outside_its_directory() {
    let host = &Host::alone(EngineKind::Installed);
    host.ok(&format!("echo {PLANTED} | ctl env set -p shop PASSWORD"));
    let sealed = format!(
        "name: shop\nservices: {{web: {}}}\n",
        web("command: ['exec sleep 999'], environment: ['P=${PASSWORD}']")
    );
    host.apply(&sealed);
    assert_eq!(host.ok("ctl exec shop/web -- sh -c 'echo $P'"), PLANTED);
    let reader = Assistant::set_up(host, "reader", "", "auto");
    host.write("app/compose.yaml", &sealed);
    host.write("app/port.yaml", "name: shop\nservices: {web: {image: a, ports: ['${PASSWORD}']}}");
    let web = json!({"name": "shop/web"});
    let mut calls = vec![("status", json!({})), ("history", json!({"service": "shop/web"}))];
    calls.extend(["why", "logs", "events"].map(|tool| (tool, web.clone())));
    calls.extend(
        ["check", "plan"].iter().flat_map(|tool| [(*tool, json!({})), (*tool, json!({"files": ["port.yaml"]}))]),
    );
    let answers = reader.calls(&calls);
    assert!(
        answers[..6].iter().all(|it| it["outcome"] == "ok") && !json!(answers).to_string().contains(PLANTED),
        "{answers:?}"
    );

    host.ok(&format!("mkdir out; echo {PLANTED}: {PLANTED} | tee out/file >out/Dockerfile; ln -s ../out app/link"));
    host.ok("mkdir app/lower; ln -s ../../out/file app/lower/dockerfile");
    let services = [
        "image: a, env_file: ../out/file",
        "image: a, env_file: link/file",
        "image: a, label_file: ../out/file",
        "image: a, security_opt: ['seccomp=../out/file']",
        "image: a, secrets: [s]}}\nsecrets: {s: {file: ../out/file",
        "image: a}}\ninclude: [../out/file]\nx-a: {a: {",
        "extends: {file: ../out/file, service: a}",
        "image: a, volumes: ['../out:/out:ro']",
        "image: a, volumes: ['./link/file:/out:ro']",
        "build: ../out",
        "build: link",
        "build: lower",
        "build: {context: ., dockerfile: ../out/Dockerfile}",
        "build: {context: ., dockerfile_inline: 'FROM a', additional_contexts: {a: ../out}}",
    ];
    let mut sets = vec![json!({"files": ["../out/file"]}), json!({"env_files": ["link/file"]})];
    for (number, service) in services.iter().enumerate() {
        host.write(&format!("app/{number}.yaml"), &format!("services: {{web: {{{service}}}}}\n"));
        sets.push(json!({"files": [format!("{number}.yaml")]}));
    }
    let mut calls = Vec::new();
    for mut arguments in sets {
        arguments["project"] = "staging".into();
        calls.extend(["check", "plan"].map(|tool| (tool, arguments.clone())));
        arguments["present_release"] = 0.into();
        calls.push(("apply", arguments));
    }
    let helper = Assistant::set_up(host, "helper", "--role deployer:staging", "legacy");
    for (answer, call) in helper.calls(&calls).iter().zip(&calls) {
        let text = answer.to_string();
        assert!(
            answer["outcome"] != "ok" && text.contains("outside the") && !text.contains(PLANTED),
            "{call:?}: {text}"
        );
    }
    host.write("app/port.yaml", "services: {web: {image: a, ports: ['x${TOKEN}']}}");
    assert!(!helper.call("check", json!({"files": ["port.yaml"]})).to_string().contains(PLANTED));

    host.write("app/unset.yaml", "services: {web: {image: a, environment: ['P=${TOKEN}']}}");
    let apply = |file| json!({"files": [file], "project": "staging", "present_release": 0});
    assert_says(&helper.call("apply", apply("unset.yaml")), "refused-or-failed", "TOKEN");

    // Neither a repository's configuration nor a build's names affect the machine.
    let build = format!("build: {{context: ., dockerfile_inline: 'FROM {IMAGE}', tags: ['api:prod']}}");
    host.write("app/build.yaml", &format!("services: {{web: {{{build}, entrypoint: [sleep, '999']}}}}"));
    host.ok("cd app; git init -q; git -c user.name=Ada -c user.email=ada@example.com commit -qm First --allow-empty");
    host.ok("git -C app config core.fsmonitor \"touch $PWD/ran\"");
    assert_says(&helper.call("apply", apply("build.yaml")), "ok", "not checked for changes");
    host.ok("test ! -e ran; test -z \"$(docker images -q api:prod)\"; git -C app status; test -e ran");

    // The home directory has the keys of all contexts.
    host.ok("ctl mcp setup --name home >home.json");
    assert_says(&Assistant { host, name: "home", mode: "auto" }.call("check", json!({})), "refused", "--dir");
}

#[test]
fn bad_messages_get_errors_and_a_cancelled_call_gets_no_answer() {
    let host = &Host::alone(EngineKind::Installed);
    Assistant::set_up(host, "helper", "--role deployer", "auto");
    let waits = web("command: ['exec sleep 999'], healthcheck: {test: 'false', start_period: 1h}");
    host.write("app/compose.yaml", &format!("services: {{web: {waits}}}\n"));
    let apply = |id: u32| {
        let arguments = json!({"project": format!("p{id}"), "present_release": 0});
        json!({"id": id, "method": "tools/call", "params": {"name": "apply", "arguments": arguments}})
    };
    let cancel = |id: u32| json!({"method": "notifications/cancelled", "params": {"requestId": id}});
    let future =
        json!({"id": "a", "method": "ping", "params": {"_meta": {"io.modelcontextprotocol/protocolVersion": "9"}}});
    let mut messages = vec![json!("x".repeat(2 << 20)), json!([]), future];
    messages.extend((1..=9).map(apply).chain((1..=8).map(cancel)));
    host.write("messages", &String::from_iter(messages.iter().map(|message| format!("{message}\n"))));
    // The server ends with its input, so that stays open until the last answer has come.
    let feed = r#"cat ../messages; until grep -q '"result"' ../answers; do sleep 0.2; echo '{"id": "b", "method": "ping"}'; done"#;
    let answers =
        host.ok(&format!("cd app; touch ../answers; ({feed}) | ctl mcp --name helper >../answers; cat ../answers"));
    let answers = answers.lines().map(|line| serde_json::from_str::<Value>(line).expect("only JSON"));
    let errors = Vec::from_iter(answers.filter(|it| it["id"] != "b").map(|it| json!([it["id"], it["error"]["code"]])));
    let expected = [json!([null, -32600]), json!([null, -32700]), json!(["a", -32022]), json!([9, -32603])];
    assert!(errors.len() == 4 && expected.iter().all(|one| errors.contains(one)), "{errors:?}");
}

#[test]
fn the_commands_of_the_skill_run() {
    let host = &Host::alone(EngineKind::Installed);
    host.apply(&shop("first"));
    host.write("compose.yaml", &shop("second"));
    let skill = std::fs::read_to_string(format!("{ROOT}/packaging/skill/SKILL.md")).expect("the skill");
    let blocks = Vec::from_iter(skill.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()));
    assert!(blocks.len() >= 3 && host.ok(&blocks.concat()).contains("second"));
    eventually("the undo has brought the first version back", || host.ok("ctl logs shop/web").contains("first"));
}
