//! What Docker Compose accepts, although it looks wrong at first: limits of 0, and missing inputs of other services.

use super::{World, loaded, shown, web, world};
use crate::WITHOUT_DEPENDENCIES;

#[test]
fn a_limit_of_zero_is_no_limit() {
    for zero in ["0", "'0'", "0.0", "'${UNSET:-0}'"] {
        let both = format!("cpus: {zero}, memory: {zero}");
        let long = format!("deploy: {{resources: {{limits: {{{both}, pids: 0}}, reservations: {{{both}}}}}}}");
        assert_eq!(web(&long), web(""), "{zero}");
        assert_eq!(web(&format!("cpus: {zero}\nmem_limit: {zero}\nmem_reservation: {zero}")), web(""), "{zero}");
    }
    assert_eq!(web("deploy: {resources: {limits: {memory: 0M}}}"), web(""));
    assert_ne!(web("deploy: {resources: {limits: {cpus: 0.5}}}"), web(""));
}

#[test]
fn a_block_of_text_at_the_end_of_a_file_gets_no_line_feed() {
    let file =
        |value: &str| loaded(&format!("services:\n  web:\n    image: nginx\n    environment:\n      A: {value}")).spec;
    assert_eq!(file("|\n        one\n        two"), file(r#""one\ntwo""#));
    assert_eq!(file("|\n        one\n        two\n"), file(r#""one\ntwo\n""#));
}

#[test]
fn an_international_host_name_is_converted() {
    let route =
        |host: &str| web(&format!("x-wherry: {{http: {{host: '{host}', port: 80}}}}")).routes[0].claims().to_vec();
    assert_eq!(route("Müller.example"), ["xn--mller-kva.example"]);
    assert_eq!(route("*.müller.example"), route("*.xn--mller-kva.example"));
    let why = proto_model::route::rule::host_name("müller.example").expect_err("a rule is stored as it is written");
    assert!(why.contains("`xn--mller-kva.example`"), "{why}");
    let mut changes = [("zone".to_owned(), "apps.müller.example".to_owned())].into();
    proto_model::route::convert_host_names(&mut changes);
    assert_eq!(changes["zone"], "apps.xn--mller-kva.example");
}

#[test]
fn stages_can_be_built_without_the_cache() {
    for (written, stages) in [("deps", &["deps"][..]), ("[deps, test]", &["deps", "test"]), ("''", &[])] {
        let loaded = loaded(&format!("services: {{web: {{build: {{no_cache_filter: {written}}}}}}}"));
        assert_eq!(loaded.builds.values().next().expect("a build").no_cache_filter, stages);
    }
}

#[test]
fn a_pre_start_step_may_say_that_it_runs_once() {
    let load = |value| {
        world().load(format!("services: {{web: {{image: a, pre_start: [{{command: x, per_replica: {value}}}]}}}}"))
    };
    assert!(load(false).is_ok());
    assert!(shown(&load(true).expect_err("is refused")).contains("runs once for the whole service"));
}

#[test]
fn only_the_services_that_are_applied_need_their_inputs() {
    let manifest = "
services:
  alone: {image: a}
  front: {image: a, depends_on: [mail]}
  linked: {image: a, links: ['mail:smtp']}
  mail: {image: a, env_file: &file mail.env}
  twin: {image: a, env_file: *file}
  vault: {image: a, secrets: [key, word], configs: [{source: rules}]}
  built: {build: {secrets: [key]}}
  child: {build: ./child}
secrets: {key: {file: key.pem}, word: {environment: WORD}}
configs: {rules: {file: rules.txt}}
";
    let missing = |asked: &[&str]| {
        let profiles = asked.iter().map(|word| (*word).to_owned()).collect();
        let said = shown(&World { profiles, ..world() }.load(manifest).err().unwrap_or_default());
        let found =
            Vec::from_iter(["mail.env", "key.pem", "WORD", "rules.txt"].into_iter().filter(|name| said.contains(name)));
        assert_eq!(found.is_empty(), said.is_empty(), "{said}");
        found.join(" ")
    };
    assert_eq!(missing(&[]), "mail.env key.pem WORD rules.txt");
    assert_eq!(missing(&["service:alone"]), "");
    for name in ["service:front", "service:linked", "service:mail", "service:twin"] {
        assert_eq!(missing(&[name]), "mail.env", "{name}");
    }
    assert_eq!(missing(&["service:front", WITHOUT_DEPENDENCIES]), "");
    assert_eq!(missing(&["service:vault"]), "key.pem WORD rules.txt");
    assert_eq!(missing(&["service:child"]), "key.pem", "its Dockerfile may start from the other image");
}
