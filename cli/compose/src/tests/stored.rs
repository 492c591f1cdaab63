//! Stored variables: which value wins, where a sealed one may go, and which env files are read.

use proto_model::id::BlobDigest;
use proto_model::revision::Wall;
use proto_model::spec::BlobKind;
use proto_model::variable::{StoredValue, StoredVariable};

use super::{NoticeKind, World, indented, noticed, notices, service, shown};
use crate::{Loaded, Problem, Stored, VariableSource};

/// `PW` and `TAG` stand in for `app.env`.
fn world() -> World {
    let sealed = |text| StoredValue::sealed(BlobDigest("1".repeat(64)), text);
    let plain = |text: &str| StoredValue::Plain(text.to_owned());
    let all = [
        ("PW", sealed("x")),
        ("TAG", plain("7")),
        ("EMPTY", sealed("")),
        ("FLAGS", sealed("-a -b")),
        ("USER", plain("app")),
        ("OLD", StoredValue::Lost),
    ];
    let variables = all.map(|(name, value)| {
        let env_files = ["PW", "TAG"].contains(&name).then(|| "app.env".to_owned()).into_iter().collect();
        (name.to_owned(), StoredVariable { value, env_files, changed_at: Wall(0) })
    });
    let stored = Stored {
        project: "shop".parse().expect("a name"),
        variables: variables.into(),
        ctl: proto_model::command!("ctl"),
        revision: 0,
        committed_env: crate::CommittedEnv::Ignored,
        hosts: Vec::new(),
        checkout: None,
    };
    World { stored: Some(stored), ..World::default() }
}

fn load(world: World, keys: &str, rest: &str) -> Result<Loaded, Vec<Problem>> {
    world.load(format!("services:\n  web:\n    image: a:${{TAG}}\n{}{rest}", indented(keys)))
}

fn environment(loaded: &Loaded) -> String {
    let variables = &service(loaded, "web").container.environment;
    Vec::from_iter(variables.iter().map(|(name, value)| format!("{name}={value}"))).join(" ")
}

#[test]
fn operators_work_on_sealed_values() {
    let keys =
        "environment: [PW, 'A=u:${PW:?}@db', 'B=${PW:+on}${EMPTY:+on}', 'C=${EMPTY:-x}${EMPTY-y}', 'D=${NO:-${PW}}']";
    let loaded = load(world(), keys, "").unwrap();
    assert_eq!(environment(&loaded), "A=u:{{.Sealed.PW}}@db B=on C=x D={{.Sealed.PW}} PW={{.Sealed.PW}}");
    assert_eq!(loaded.variables.sources["NO"], VariableSource::Unset);
    assert_eq!(Vec::from_iter(&loaded.variables.unused), ["FLAGS", "OLD", "USER"]);
}

#[test]
fn a_container_lists_exactly_the_sealed_values_that_it_uses() {
    let job = "jobs: {j: {image: a, command: 'x ${PW}', triggers: {manual: true}}}";
    for (keys, rest) in [
        ("command: redis-server --requirepass ${PW}", ""),
        ("command: serve '${FLAGS}'", ""),
        ("entrypoint: [x, '${FLAGS}']", ""),
        ("healthcheck: {test: 'ping ${PW}'}", ""),
        ("post_start: [{command: x, environment: [PW]}]", ""),
        ("pre_stop: [{command: 'x ${PW}'}]", ""),
        ("pre_start: [{command: 'x ${PW}'}]", ""),
        ("env_file: url.env", ""),
        ("secrets: [s]", "secrets: {s: {environment: PW}}"),
        ("", job),
    ] {
        let loaded = load(world().file("url.env", "URL=u:${PW}@db"), keys, rest).unwrap();
        assert_eq!(loaded.spec.services.values().flat_map(|s| &s.container.sealed).count(), 1, "{keys}");
    }
}

#[test]
fn a_config_with_a_sealed_value_is_mounted_as_a_secret() {
    let loaded = load(world(), "configs: [c]", "configs: {c: {content: 'password ${PW}'}}").unwrap();
    let mut spec =
        loaded.with_digests(&[((BlobKind::Config, "c".to_owned()), BlobDigest(String::new()))].into()).unwrap();
    let container = spec.services.pop_first().unwrap().1.container;
    assert_eq!((container.files[0].kind, container.sealed.len()), (BlobKind::Secret, 1));
}

#[test]
fn a_sealed_value_is_refused_where_no_secret_can_go() {
    for (keys, rest) in [
        ("ports: ['${PW}:80']", ""),
        ("labels: {a: '${PW}'}", ""),
        ("label_file: url.env", ""),
        ("profiles: ['${PW}']", ""),
        ("environment: ['${PW}=1']", ""),
        ("environment: {VIRTUAL_HOST: '${PW}'}", ""),
        ("environment: {OTEL_RESOURCE_ATTRIBUTES: '${PW}'}", "x-wherry: {otel: true}"),
        ("command: serve ${FLAGS}", ""),
        ("build: {context: ., args: [PW]}", ""),
        ("extends: {file: base.yaml, service: b}", ""),
        ("", "include: ['${PW}.yaml']"),
    ] {
        let world = world().file("url.env", "a=${PW}").file("base.yaml", "services: {b: {user: '${PW}'}}");
        let said = shown(&load(world, keys, rest).unwrap_err());
        assert!(said.contains("`ctl env set --plain ") && said.contains("=VALUE -p shop`"), "{keys}: {said}");
    }
}

#[test]
fn a_sealed_value_stays_a_reference_in_a_secret_of_a_build() {
    let loaded = load(world(), "build: {context: ., secrets: [s]}", "secrets: {s: {environment: PW}}").unwrap();
    let secrets = Vec::from_iter(loaded.builds.values().map(|build| build.secrets["s"].0.to_vec()));
    assert_eq!(secrets, [proto_model::variable::reference("PW").into_bytes()]);
    assert!(loaded.variables.misplaced.is_empty());
}

#[test]
fn a_backup_command_is_told_how_to_get_a_sealed_value() {
    let volumes = "volumes: {a: {x-wherry: {backup: {schedule: '0 3 * * *', to: far, before: 'dump ${PW}'}}}}";
    let said = shown(&load(world(), "volumes: ['a:/a']", volumes).unwrap_err());
    assert!(said.contains("write `$$NAME` here"), "{said}");
}

#[test]
fn an_empty_local_value_replaces_no_sealed_one() {
    let said = shown(&load(world().env("PW", ""), "environment: [PW]", "").unwrap_err());
    assert!(said.contains("`PW` from the shell is empty"), "{said}");
    load(world().env("EMPTY", "").env("PW", ""), "environment: [EMPTY]", "").unwrap();
}

#[test]
fn a_variable_that_only_an_env_file_misses_is_named() {
    let world = world().file(".env", "LOGIN=live").file("url.env", "URL=${LOGIN:-dev}@db");
    let loaded = load(world, "env_file: url.env", "").unwrap();
    assert!(matches!(noticed(&loaded, NoticeKind::OnlyInIgnoredEnvFile)[..], [one] if one.text.contains("`LOGIN`")));
}

#[test]
fn local_files_are_ignored_with_a_note() {
    let world = world().file(".env", "TAG=dev\nDEBUG=1").file("app.env", "DEBUG=1").file("part/.env", "DEBUG=1");
    let world = world.file("part/c.yaml", "services: {db: {image: 'b:${DEBUG:-0}'}}");
    let loaded = load(world, "env_file: ./app.env\nenvironment: ['D=${DEBUG:-0}']", "include: [part/c.yaml]").unwrap();
    assert_eq!(environment(&loaded), "D=0 PW={{.Sealed.PW}} TAG=7");
    assert_eq!(service(&loaded, "db").container.image, "b:0");
    assert_eq!(noticed(&loaded, NoticeKind::EnvFileIgnored).len(), 3, "{}", notices(&loaded));
    assert_eq!(Vec::from_iter(loaded.variables.only_in_dotenv.keys()), ["DEBUG"]);
    assert!(matches!(noticed(&loaded, NoticeKind::OnlyInIgnoredEnvFile)[..], [one] if one.text.contains("`DEBUG`")));
}

#[test]
fn what_is_missing_comes_with_the_command_that_stores_it() {
    for (keys, words) in [
        ("env_file: other.env", "ctl env import FILE --for other.env -p shop"),
        ("env_file: .env", "ctl env import FILE --for .env -p shop"),
        ("user: ${NEW:?}", "ctl env set NEW -p shop"),
        ("x-wherry: {http: {host: '${NEW}', port: 80}}", "ctl env set --plain NEW=VALUE -p shop"),
        ("user: ${EMPTY:?}", "ctl env set EMPTY -p shop"),
        ("environment: [OLD]", "ctl env set OLD -p shop"),
    ] {
        let said = shown(&load(world().file(".env", "NEW=1"), keys, "").unwrap_err());
        assert!(said.contains(words), "{keys}: {said}");
    }
}

#[test]
fn an_override_wins_with_a_note_and_stays_sealed() {
    let world = world().env("TAG", "9").env("USER", "me").env("COMPOSE_ENV_FILES", "x.env");
    let world = world.file("x.env", "TAG=8\nPW=hunter2\nURL=${USER}:${PW}@db\nFLAGS=-p${PW}");
    let loaded = load(world, "environment: [FLAGS, TAG, URL]", "").unwrap();
    assert_eq!(environment(&loaded), "FLAGS={{.Sealed.FLAGS}} TAG=9 URL=app:{{.Sealed.PW}}@db");
    assert_eq!(Vec::from_iter(loaded.variables.overrides.values().map(|text| text.as_str())), ["-phunter2", "hunter2"]);
    assert!(!format!("{loaded:?}").contains("hunter2"));
    let said = notices(&loaded);
    assert!(said.contains("`TAG` from the shell overrides") && said.contains("`PW` from x.env overrides"), "{said}");
}
