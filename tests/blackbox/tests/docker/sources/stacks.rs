//! The Django and Go examples are deployed from Git as they stand, and a second commit loses no data and no request.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use tests_blackbox::docker::build_server;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::gitea::{Gitea, Repository};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::private_engine::Options;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::clients::Clients;
use tests_blackbox::gateway::site::assert_has;

use super::{add, source, until_attempt, warnings};

/// The host name that `Clients` ask for.
const SITE: &str = "shop.test";
/// A first build installs packages and compiles, with a tenth of the usual CPU weight.
const BUILD_WITHIN: Duration = Duration::from_secs(900);

const NEW_FIELD: &str = r#"    colour = models.CharField(max_length=20, db_default="yellow")"#;
const NEW_MIGRATION: &str = r#"from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("notes", "0001_initial")]
    operations = [migrations.AddField("note", "colour", models.CharField(max_length=20, db_default="yellow"))]
"#;

#[test]
fn django_keeps_a_row_and_an_upload_over_a_commit_with_a_migration() {
    let (cluster, gitea) = host_with_debian(EngineKind::Containerd);
    let host = &cluster.hosts[0];
    build_server("postgres-18");
    host.engine.load_server("postgres:18");
    host.ok("for name in DB_PASSWORD SECRET_KEY; do openssl rand -hex 32 | ctl env set $name -p notes; done");
    let notes = deploy(host, &gitea, "notes", "examples/django/compose.yaml");

    let page = curl(host, "/", "");
    let style = curl(host, &format!("/static/{}", between(&page, "href=\"/static/", "\"")), "");
    assert_eq!(style, notes.sh("cat notes/static/notes/style.css"));
    host.ok("head -c 3000000 /dev/urandom >before.bin; echo later >after.txt");
    add_note(host, "Buy tea", "before.bin");
    let password = host.ok("ctl exec notes/web -- cat /run/secrets/db_password");
    assert!(!host.ok("docker inspect $(docker ps -q)").contains(&password), "the password is only in a file");

    edit(&notes, "notes/models.py", "(blank=True)", &format!("(blank=True)\n{NEW_FIELD}"));
    edit(&notes, "notes/templates/notes/index.html", "{{ note.text }}", "{{ note.text }} in {{ note.colour }}");
    let clients = visitors(&cluster);
    // Each request opens a connection to the database.
    clients.0.rest_ms.store(500, Relaxed);
    sync(host, &notes, &notes.push(&[("notes/migrations/0002_note_colour.py", NEW_MIGRATION)]));
    until_old_containers_are_gone(host, "notes-web", 1);
    assert_no_failure(clients);

    add_note(host, "Buy milk", "after.txt");
    assert_has(&curl(host, "/", ""), &["Buy tea in yellow", "Buy milk in yellow"]);
    curl(host, "/notes/1/attachment", "-o download.bin");
    host.ok("cmp before.bin download.bin");
    assert_eq!(curl(host, "/notes/2/attachment", ""), "later");

    let started = host.ok("docker inspect -f '{{.State.StartedAt}}' $(docker ps -q -f name=notes-web)");
    let query = format!("select name from django_migrations where applied < '{started}' order by id");
    let applied = host.ok(&format!("ctl exec notes/db -- psql -U notes -Atc \"{query}\""));
    assert_eq!(applied, "0001_initial\n0002_note_colour", "these ran before the new version started");
    host.ok("ctl exec notes/web -- python3 manage.py makemigrations --check");
}

#[test]
fn go_serves_a_second_commit_without_a_failed_request() {
    let (cluster, gitea) = host_with_debian(EngineKind::Classic);
    let host = &cluster.hosts[0];
    let greeter = deploy(host, &gitea, "greeter", "examples/go/compose.yaml");
    until_both_replicas_say(host, "Hello");

    let (clients, since) = (visitors(&cluster), host.ok("date +%s"));
    edit(&greeter, "main.go", "\"Hello\"", "\"Good morning\"");
    sync(host, &greeter, &greeter.push(&[]));
    until_old_containers_are_gone(host, "greeter-web", 2);
    until_both_replicas_say(host, "Good morning");
    assert_eq!(Vec::from_iter(assert_no_failure(clients)), ["Good morning", "Hello"]);

    let exits = "-f event=die -f label=wherry.project=greeter --format '{{.Actor.Attributes.exitCode}}'";
    let codes = host.ok(&format!("docker events --since {since} --until $(date +%s.%N) {exits}"));
    assert_eq!(codes, "0\n0", "both old replicas have shut down gracefully");
}

/// One host that builds and has the examples' base image, and a forge.
fn host_with_debian(kind: EngineKind) -> (Cluster, Gitea) {
    build_server("debian");
    let mut cluster = Cluster::wired_with(&[Options { data_mb: 4096, ..kind.into() }]);
    let host = &mut cluster.hosts[0];
    host.allow = "cluster";
    // For the Dockerfiles' `RUN`.
    host.engine.add_default_bridge();
    host.engine.load_server("debian:trixie-backports");
    let gitea = Gitea::start(&cluster);
    (cluster.started(), gitea)
}

/// Pushes the directory of an example's Compose file to a new repository, and deploys that as its README says.
fn deploy<'a>(host: &Host, gitea: &'a Gitea, project: &'static str, file: &str) -> Repository<'a> {
    let (repository, file) = (gitea.create(project), Path::new(tests_blackbox::TESTS_DIR).join("..").join(file));
    repository.sh(&format!("cp -r '{}/.' .", file.parent().expect("a directory").display()));
    let commit = repository.push(&[]);
    host.ok(&format!("ctl env set --plain SITE_HOST={SITE} -p {project}"));
    add(host, gitea, &repository, "");
    until_deployed(host, project, &commit);
    eventually("the gateway serves it", || host.sh(&curl_command("/healthz", "")).out == "ok");
    repository
}

/// Changes a file in the clone.
#[track_caller]
fn edit(repository: &Repository<'_>, file: &str, old: &str, new: &str) {
    let path = repository.clone.join(file);
    let text = std::fs::read_to_string(&path).expect("the example has this file");
    assert!(text.contains(old), "{file} no longer has {old}");
    std::fs::write(path, text.replace(old, new)).expect("a writable directory");
}

#[track_caller]
fn sync(host: &Host, repository: &Repository<'_>, commit: &str) {
    host.ok(&format!("ctl source sync {} --no-wait", repository.name));
    until_deployed(host, repository.name, commit);
}

#[track_caller]
fn until_deployed(host: &Host, project: &str, commit: &str) {
    let end = Instant::now() + BUILD_WITHIN;
    while Instant::now() < end {
        let last = &source(host, project)["attempts"][0];
        if last["commit"] == commit && (last["state"] == "deployed" || last["state"] == "failed") {
            break;
        }
        // Frequent polls would take the CPU from the build.
        std::thread::sleep(Duration::from_secs(2));
    }
    until_attempt(host, project, commit, "deployed");
    assert_eq!(warnings(host, project), "");
}

#[track_caller]
fn until_old_containers_are_gone(host: &Host, name: &str, replicas: usize) {
    let running = || host.engine.docker(&["ps", "-q", "-f", &format!("name={name}")]).lines().count();
    eventually("only the new containers run", || running() == replicas);
}

#[track_caller]
fn until_both_replicas_say(host: &Host, greeting: &str) {
    let mut answers = BTreeSet::new();
    eventually("two replicas answer", || {
        let answer = curl(host, "/", "");
        assert!(answer.starts_with(&format!("{greeting}, this is ")), "{answer}");
        answers.insert(answer);
        answers.len() == 2
    });
}

/// Two clients outside the cluster, which have had their first answer.
fn visitors(cluster: &Cluster) -> Clients {
    let root = cluster.hosts[0].ok("ctl gateway root");
    let clients = cluster.switch.enter(|| Clients::start(&[Cluster::address(0); 2], &root));
    eventually("the clients get answers", || clients.0.answered.load(Relaxed) > 0);
    clients
}

/// Stops the clients, and returns the distinct answers, each up to its first comma.
#[track_caller]
fn assert_no_failure(clients: Clients) -> BTreeSet<String> {
    let tally = clients.0.clone();
    let before = tally.answered.load(Relaxed);
    eventually("the clients still get answers", || tally.answered.load(Relaxed) > before + 10);
    drop(clients);
    assert_eq!(*tally.failures.lock().expect("no panic"), [""; 0], "of {:?} requests", tally.answered);
    tally.releases.lock().expect("no panic").clone()
}

/// Submits the form as a browser does, with its CSRF token.
#[track_caller]
fn add_note(host: &Host, text: &str, file: &str) {
    let page = curl(host, "/", "");
    let token = between(&page, "name=\"csrfmiddlewaretoken\" value=\"", "\"");
    let form = format!("-F csrfmiddlewaretoken={token} -F 'text={text}' -F attachment=@{file}");
    assert_eq!(curl(host, "/", &format!("{form} -H 'Origin: https://{SITE}' -w '%{{http_code}}'")), "302");
}

/// The body of a request through the gateway, which must succeed.
#[track_caller]
fn curl(host: &Host, path: &str, options: &str) -> String {
    host.ok(&curl_command(path, options))
}

fn curl_command(path: &str, options: &str) -> String {
    let way = format!("--noproxy '*' --resolve {SITE}:443:{}", Cluster::address(0));
    format!("curl -sSkf -m 30 {way} -b cookies -c cookies {options} https://{SITE}{path}")
}

#[track_caller]
fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let found = text.split_once(start).and_then(|(_, rest)| rest.split_once(end));
    found.unwrap_or_else(|| panic!("no {start} in {text}")).0
}
