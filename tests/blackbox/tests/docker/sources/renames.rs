//! A commit that renames or drops a service, or moves a mount, is deployed on the data that there was, or stops.

use std::sync::atomic::{AtomicBool, Ordering};

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use super::untrusted::sync;
use super::{add, hinted, one_host, source, until_attempt, warnings};

const QUICK: &str = "stop_signal: SIGKILL, deploy: {update_config: {monitor: 300ms}}";

/// It adds its name to `rows` in the directory ten times a second.
fn database(name: &str, dir: &str, mount: &str) -> String {
    let writes = format!("[sh, -c, 'mkdir -p {dir}; while echo {name} >>{dir}/rows; do sleep 0.1; done']");
    format!("  {name}: {{image: {IMAGE}, user: '0', entrypoint: {writes}, volumes: ['{mount}'], {QUICK}}}\n")
}

fn worker(name: &str) -> String {
    format!("  {name}: {{image: {IMAGE}, entrypoint: [sleep, 1d], x-wherry: {{drain: 0s}}, {QUICK}}}\n")
}

/// It greets with its name, and takes a second to start.
fn site(name: &str, hosts: &str) -> String {
    format!(
        "  {name}: {{image: {IMAGE}, entrypoint: [sh, -c, 'sleep 1; GREETING={name} exec /shop hello'], {QUICK},
    x-wherry: {{drain: 1s, http: {{host: {hosts}, port: 8080, scheme: http}}, health: {{http: {{port: 8080, path: /healthz}}}}}}}}\n"
    )
}

fn file(services: &[String]) -> String {
    format!("services:\n{}volumes: {{data: , other: }}\n", services.concat())
}

fn until_services(host: &Host, names: &str) {
    let running = r#"docker ps --format '{{.Label "com.docker.compose.service"}}' | sort | xargs"#;
    eventually(&format!("only {names} run"), || host.ok(running) == names);
}

/// The names of those that have written, each once for every turn that it had.
fn writers(host: &Host, service: &str, dir: &str) -> String {
    host.ok(&format!("ctl exec shop/{service} -- uniq {dir}/rows | xargs"))
}

fn visit(cluster: &Cluster) -> String {
    let curl = format!("curl -sf -m 10 --noproxy '*' -H 'Host: shop.test' http://{}/", Cluster::address(0));
    cluster.switch.sh(&format!("{curl} || echo failed")).trim().split(',').next().unwrap_or_default().to_owned()
}

#[test]
fn a_renamed_service_replaces_the_old_one_or_the_source_stops() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let db = |name| database(name, "/data", "data:/data");
    let first = shop.push(&[("compose.yaml", &file(&[db("db"), worker("mail"), site("web", "shop.test")]))]);
    host.write("status.txt", &gitea.token);
    add(host, &gitea, &shop, "--forge gitea --status-token-file status.txt");
    until_attempt(host, "shop", &first, "deployed");
    let containers = host.running_containers();

    let said = sync(host, &shop, &file(&[db("postgres"), worker("mail"), site("web", "shop.test")]), 1);
    assert_has(&said, &["`postgres` would write to", "beside `db`"]);
    host.refuses(&format!("cd {}; ctl apply -p shop", shop.clone.display()), "two writers");
    for hosts in ["shop.test", "[www.shop.test, shop.test]"] {
        let said = sync(host, &shop, &file(&[db("db"), worker("mail"), site("front", hosts)]), 1);
        assert_eq!(hinted(&said, "--prune"), "ctl source set shop --prune");
    }
    assert_eq!(host.running_containers(), containers);

    sync(host, &shop, &file(&[db("db"), worker("mailer"), site("web", "shop.test")]), 0);
    let leftover = "`mail` is not in the commit, but is still deployed";
    for command in ["ctl why shop", "ctl why shop/mail", "ctl source list 2>&1"] {
        assert_has(&host.ok(command), &[leftover]);
    }
    let commit = shop.sh("git rev-parse HEAD");
    eventually("the status is posted", || shop.status(&commit, "wherry/shop") == "success");
    let status = shop.description(&commit, "wherry/shop");
    assert!(status.ends_with("with warnings") && !status.contains("mail"), "{status}");

    host.write("extra.yaml", &format!("services:\n{}", worker("manual")));
    host.ok("ctl apply -p shop -f extra.yaml");
    host.ok(&hinted(&warnings(host, "shop"), "--prune"));
    host.ok("ctl source sync shop");
    until_services(host, "db mailer manual web");

    let (is_done, mut answers) = (AtomicBool::new(false), Vec::new());
    std::thread::scope(|scope| {
        let pushing = scope.spawn(|| {
            let renamed = file(&[db("postgres"), worker("mailer"), site("front", "[www.shop.test, shop.test]")]);
            sync(host, &shop, &renamed, 0);
            until_services(host, "front mailer manual postgres");
            is_done.store(true, Ordering::Relaxed);
        });
        while !is_done.load(Ordering::Relaxed) && !pushing.is_finished() {
            answers.push(visit(&cluster));
        }
    });
    answers.push(visit(&cluster));
    answers.dedup();
    assert_eq!(answers, ["web", "front"]);
    assert_eq!(writers(host, "postgres", "/data"), "db postgres");

    let without_data = file(&[worker("mailer"), site("front", "shop.test")]);
    let said = sync(host, &shop, &without_data, 1);
    assert_has(&said, &["no service takes over its data at /data"]);
    let pair = file(&[db("postgres"), site("front", "[www.shop.test, shop.test]"), site("web", "shop.test")]);
    assert_has(&sync(host, &shop, &pair, 1), &["shop.test"]);
    host.ok("ctl delete service shop/manual --yes");
    sync(host, &shop, &file(&[db("postgres")]), 0);
    until_services(host, "postgres");
    assert_eq!((warnings(host, "shop").as_str(), source(host, "shop")["state"].as_str()), ("", Some("up-to-date")));
}

#[test]
fn a_commit_that_would_empty_a_database_stops_with_steps_that_keep_the_data() {
    let (cluster, gitea) = one_host(EngineKind::Containerd, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let first = shop.push(&[("compose.yaml", &file(&[database("db", "/data", "/data")]))]);
    add(host, &gitea, &shop, "");
    until_attempt(host, "shop", &first, "deployed");
    let web = worker("web");
    sync(host, &shop, &file(&[database("db", "/data", "/data"), web.clone()]), 0);
    sync(host, &shop, &file(std::slice::from_ref(&web)), 0);
    let in_two_steps = file(&[database("postgres", "/data", "/data"), web]);
    assert_has(&sync(host, &shop, &in_two_steps, 1), &["no new service gets its data at /data"]);
    host.ok("ctl source set shop --prune");
    let named = |service: &str, volume: &str, name: &str| {
        let db = database(service, "/data", &format!("{volume}:/data"));
        format!("services:\n{db}volumes: {{{volume}: {{{name}}}}}\n")
    };

    let name = hinted(&sync(host, &shop, &named("db", "data", ""), 1), "name: ");
    sync(host, &shop, &named("db", "data", &name).replace("echo db", "echo named"), 0);
    assert_eq!(writers(host, "db", "/data"), "db named");

    let containers = host.running_containers();
    let mistyped = named("db", "data", &name).replace("data:/data", "data:/dta");
    assert_has(&sync(host, &shop, &mistyped, 1), &["will find /data empty", "mount it at /data"]);
    let name = hinted(&sync(host, &shop, &named("postgres", "pgdata", ""), 1), "name: ");
    assert_eq!(host.running_containers(), containers);
    sync(host, &shop, &named("postgres", "pgdata", &name), 0);
    assert_eq!(writers(host, "postgres", "/data"), "db named postgres");

    let broken = named("broken", "pgdata", &name).replace("mkdir -p", "exit 7;");
    sync(host, &shop, &broken, 1);
    host.ok(&hinted(source(host, "shop")["next"].as_str().unwrap_or_default(), "rollout undo"));
    assert_eq!(writers(host, "postgres", "/data"), "db named postgres");

    let apply = hinted(&sync(host, &shop, &file(&[worker("mail")]), 1), "ctl apply");
    host.ok(&format!("cd {}; {apply}; ctl source sync shop", shop.clone.display()));
    until_services(host, "mail");
    host.ok(&format!("docker volume inspect {}", name.trim_start_matches("name: ")));
}

#[test]
fn an_anonymous_volume_gets_no_second_writer_under_another_name() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let db = database("db", "/data", "/data").replace("deploy: {", "deploy: {replicas: 2, ");
    let first = shop.push(&[("compose.yaml", &file(std::slice::from_ref(&db)))]);
    add(host, &gitea, &shop, "--prune");
    until_attempt(host, "shop", &first, "deployed");
    let names = [1, 2].map(|slot| host.ok(&format!("docker volume ls -q --filter name=shop_db-{slot}")));
    let [one, two] = ["one", "two"].map(|name| database(name, "/data", &format!("{name}:/data")));
    let with = |services: &[&str]| {
        let volumes = format!("volumes: {{one: {{name: {}}}, two: {{name: {}}}, other: }}", names[0], names[1]);
        format!("services:\n{}{volumes}\n", services.concat())
    };

    assert_has(&sync(host, &shop, &with(&[&db, &two]), 1), &["`two` would write to the anonymous volume"]);
    assert_has(&sync(host, &shop, &with(&[&one]), 1), &[&names[1]]);
    sync(host, &shop, &with(&[&one, &two]), 0);
    sync(host, &shop, &with(&[&db]), 0);
    sync(host, &shop, &with(&[&one, &two]), 0);
    assert_has(&sync(host, &shop, &with(&[&db, &one, &two]), 1), &["give `db` another volume at /data"]);
    sync(host, &shop, &with(&[&database("db", "/data", "other:/data"), &one, &two]), 0);
    assert_eq!([writers(host, "two", "/data"), writers(host, "db", "/data")], ["db two db two", "db"]);
}

#[test]
fn an_image_that_declares_its_data_elsewhere_does_not_replace_a_database() {
    let (cluster, gitea) = one_host(EngineKind::Containerd, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let with = |tag: &str, volume: &str, dir: &str| {
        host.ok(&format!("printf 'FROM {IMAGE}\\n{volume}\\n' | docker build -q -t database:{tag} -"));
        let db = database("db", dir, "").replace("volumes: [''], ", "").replace("echo db", &format!("echo {tag}"));
        file(&[db.replace(IMAGE, &format!("database:{tag}"))])
    };
    let first = shop.push(&[("compose.yaml", &with("17", "VOLUME /data", "/data"))]);
    add(host, &gitea, &shop, "");
    until_attempt(host, "shop", &first, "deployed");
    let containers = host.running_containers();

    let moved = with("18", "VOLUME /new", "/new");
    assert_has(&sync(host, &shop, &moved, 1), &["no VOLUME at /data", "/new would start empty"]);
    let dropped = with("19", "LABEL volumes=none", "/data");
    let name = hinted(&sync(host, &shop, &dropped, 1), "name: ");
    assert_eq!(host.running_containers(), containers);

    let named =
        dropped.replace("user:", "volumes: ['data:/data'], user:").replace("data: ,", &format!("data: {{{name}}},"));
    sync(host, &shop, &named, 0);
    assert_eq!(writers(host, "db", "/data"), "17 19");

    shop.push(&[("compose.yaml", &moved)]);
    host.ok(&format!("cd {}; ctl apply -p shop", shop.clone.display()));
    sync(host, &shop, &with("20", "VOLUME /new", "/new"), 0);
    let moved_again = with("21", "VOLUME /newer", "/newer");
    sync(host, &shop, &moved_again, 1);
    assert_eq!(writers(host, "db", "/new"), "18 20");
    host.ok(&format!("cd {}; ctl apply -p shop; ctl source sync shop", shop.clone.display()));
    sync(host, &shop, &with("22", "VOLUME /newer", "/newer"), 0);
    assert_eq!(writers(host, "db", "/newer"), "21 22");
}
