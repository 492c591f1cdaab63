//! A repository that was written for a laptop is served after one round of answers, and is never edited.

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::gitea::{Gitea, Repository};
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use super::untrusted::{plain, sync};
use super::{add, hinted, one_host, served, source, until_attempt, warnings};

const QUICK: &str = "stop_signal: SIGKILL, deploy: {update_config: {monitor: 300ms}}, x-wherry: {drain: 0s}";
const EXAMPLE: &str =
    "COMPOSE_PROFILES=web\nPORT=8081\nPOSTGRES_PASSWORD=changeme\nDATABASE_URL=pg://app:changeme@db\n";

/// It lacks an env file, a variable, a mounted file, a mode for its code and a permission.
fn blog(gitea: &Gitea) -> (Repository<'_>, String) {
    let file = format!(
        "services:
  web: {{image: {IMAGE}, profiles: [web], env_file: ./.env, ports: ['${{PORT}}:8080'], cap_add: [SYS_TIME], {QUICK},
    entrypoint: [sh, -c, 'GREETING=$$(cat /src/word) exec /shop hello'], environment: {{TITLE: '${{TITLE:?}}'}},
    volumes: ['./src:/src', './local.conf:/local.conf'], mem_limit: '${{MEMORY:-1g}}'}}
  tunnel: {{image: {IMAGE}, profiles: [dev], environment: {{TOKEN: '${{TUNNEL_TOKEN}}'}}}}
"
    );
    let blog = gitea.create("blog");
    let commit =
        blog.push(&[("app/docker-compose.yml", &file), ("app/.env.example", EXAMPLE), ("app/src/word", "blog")]);
    (blog, commit)
}

fn visit(cluster: &Cluster, name: &str) -> String {
    let curl = format!("curl -skf -m 10 --noproxy '*' --resolve {name}:443:{} https://{name}/", Cluster::address(0));
    cluster.switch.sh(&format!("{curl} || echo failed")).trim().split(',').next().unwrap_or_default().to_owned()
}

#[test]
fn one_round_of_answers_on_a_terminal_serves_a_repository_under_https() {
    let (cluster, gitea) = one_host(EngineKind::Containerd, &[]);
    let (host, (blog, commit)) = (&cluster.hosts[0], blog(&gitea));
    host.write("token.txt", &gitea.token);
    let add =
        format!("ctl source add blog {} --token-file token.txt --ca {} --prune", blog.url(), gitea.ca_file().display());
    let answer = |last: &str, exit| {
        // The values, passwords, the mounted file, the directory, the permission and the host name.
        host.write("answers", &format!("TITLE='My blog'\nEXTRA=1\nMEMORY=200m\n.\n\n\n\ny\nblog.test\n{last}\n"));
        host.sh(&format!("script -qec '{add}' /dev/null <answers")).expect(exit).out
    };
    let screen = answer("n", 1);
    assert_has(
        &screen,
        &["app/docker-compose.yml", "app/.env.example", "app/local.conf", "./src", "capabilities", "PORT=8081"],
    );
    assert!(!screen.contains("TUNNEL_TOKEN") && source(host, "blog").is_null(), "{screen}");
    assert_eq!(host.ok("ctl env list -p blog -o name"), "");

    answer("", 0);
    assert_eq!(until_attempt(host, "blog", &commit, "deployed")["number"], 1);
    eventually("it is served", || visit(&cluster, "blog.test") == "blog");
    assert_has(&warnings(host, "blog"), &["./local.conf is not mounted"]);
    let seen = host.ok("ctl exec blog/web -- sh -c 'echo $POSTGRES_PASSWORD $DATABASE_URL $TITLE $EXTRA'");
    let password = seen.split(' ').next().unwrap_or_default();
    assert_eq!((password.len(), &*seen), (32, &*format!("{password} pg://app:{password}@db My blog 1")));
    cluster.switch.sh(&format!("! curl -s -m 5 --noproxy '*' http://{}:8081/", Cluster::address(0)));

    let in_clone = format!("cd {}/app; touch local.conf", blog.clone.display());
    assert_has(&host.ok(&format!("{in_clone}; ctl plan -p blog 2>&1")), &["web=blog.test", "Git source"]);
    host.ok(&format!("{in_clone}; ctl apply -p blog; rm local.conf"));
    assert_eq!(visit(&cluster, "blog.test"), "blog");

    let file = blog.sh("cat app/docker-compose.yml");
    blog.push(&[("app/docker-compose.yml", &file.replace("  web:", "  site:"))]);
    host.refuses("ctl source sync blog", "ctl source set blog --host");
    let own = file.replace("drain: 0s", "drain: 0s, http: {host: own.test, port: 8080}");
    blog.push(&[("app/docker-compose.yml", &own)]);
    host.ok("ctl source sync blog");
    assert_has(&warnings(host, "blog"), &["own routes win"]);
    eventually("the file's route is served", || visit(&cluster, "own.test") == "blog");
    assert_eq!(visit(&cluster, "blog.test"), "failed");
}

#[test]
fn a_failed_attempt_lists_all_that_is_needed_as_commands_that_work() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, (blog, commit)) = (&cluster.hosts[0], blog(&gitea));
    add(host, &gitea, &blog, "");
    let cause = until_attempt(host, "blog", &commit, "failed")["cause"].as_str().unwrap_or_default().to_owned();
    assert_has(&host.ok("ctl source logs blog"), &["TITLE", "POSTGRES_PASSWORD", "./src", "--host web=HOST"]);
    host.write("FILE", &format!("{EXAMPLE}TITLE=Blog\n"));
    cause.split('`').skip(1).step_by(2).for_each(|command| _ = host.ok(command));
    eventually("it is tried again", || source(host, "blog")["attempts"][0]["number"] != 1);
    assert_eq!(until_attempt(host, "blog", &commit, "deployed")["number"], 2, "{cause}");
    assert!(
        cluster.switch.sh(&format!("curl -s --noproxy '*' http://{}:8081/", Cluster::address(0))).starts_with("blog")
    );
}

#[test]
fn a_dockerfile_alone_is_a_project() {
    let (cluster, gitea) = one_host(EngineKind::Containerd, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    shop.push(&[("Dockerfile", &format!("FROM {IMAGE}\nEXPOSE 9229 8080\nSTOPSIGNAL SIGKILL\nCMD [\"hello\"]\n"))]);
    host.ok(&format!("cd {}; printf stored | ctl env set GREETING; ctl apply", shop.clone.display()));
    assert_eq!(served(&cluster, 0), "stored");

    add(host, &gitea, &shop, "--host app=shop.test");
    host.ok("ctl source sync shop");
    eventually("it is served", || visit(&cluster, "shop.test") == "stored");
}

#[test]
fn a_host_name_with_no_port_or_a_wrong_one_or_of_another_project_is_no_success() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let dockerfile =
        format!("FROM {IMAGE} AS base\nFROM scratch\nCOPY --from=base /shop /\nCMD [\"/shop\", \"hello\"]\n");
    let commit = shop.push(&[("compose.yaml", &plain("")), ("site/Dockerfile", &dockerfile)]);
    add(host, &gitea, &shop, "--path site --host app=shop.test");
    assert_has(&until_attempt(host, "shop", &commit, "failed")["cause"].to_string(), &["--file Dockerfile"]);
    host.ok("ctl source set shop --file Dockerfile");
    host.refuses("ctl source sync shop", "ctl source set shop --host app:PORT=HOST");
    assert_has(&host.ok("ctl why shop"), &["exposes no TCP port"]);
    host.ok("ctl source set shop --host app:81=shop.test");
    eventually("the port is found closed", || host.ok("ctl why shop").contains("nothing listens on port 81"));
    while source(host, "shop")["attempts"][0]["state"] == "rolling-out" {
        std::thread::sleep(std::time::Duration::from_secs(1));
    }
    assert_has(&until_attempt(host, "shop", &commit, "failed")["cause"].to_string(), &["listens on 8080"]);
    host.ok("ctl source set shop --host app:8080=shop.test; ctl source sync shop");
    eventually("it is served", || visit(&cluster, "shop.test") != "failed");
    host.refuses(&format!("ctl source add other {} --host web=shop.test", shop.url()), "belongs to `shop/app`");
}

#[test]
fn a_preview_is_not_ready_while_production_has_the_gateways_port() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let file = format!("services: {{web: {{image: {IMAGE}, command: [hello], ports: ['443:8080'], {QUICK}}}}}");
    let commit = shop.push(&[("compose.yaml", &file)]);
    add(host, &gitea, &shop, "--forge gitea --status-token-file token.txt");
    until_attempt(host, "shop", &commit, "deployed");
    host.ok("ctl preview enable shop --domain pv.test");
    for (branch, file) in [("link", file.clone()), ("route", file.replace("drain: 0s", "http: {port: 8080}"))] {
        shop.sh("git checkout -q main");
        let (number, proposed) = shop.propose(branch, &[("compose.yaml", &file), ("README", branch)]);
        host.ok("ctl source sync shop --no-wait");
        let cause = until_attempt(host, &format!("shop-pr-{number}"), &proposed, "failed")["cause"].to_string();
        assert_has(&cause, &["port 443", "ctl source set shop --host"]);
    }
}

#[test]
fn a_missing_database_file_is_not_dropped_and_a_build_secret_stays_sealed() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let file = "services: {web: {build: {secrets: [auth]}, volumes: ['./db.sqlite3:/db.sqlite3']}}
secrets: {auth: {environment: COMPOSER_AUTH}}
";
    let commit = shop.push(&[("compose.yaml", file), ("Dockerfile", &format!("FROM {IMAGE}\n"))]);
    host.ok(&format!("cd {}; echo COMPOSER_AUTH=private >../values; ctl env import ../values", shop.clone.display()));
    assert!(!host.ok("ctl env list -p shop").contains("private"));
    add(host, &gitea, &shop, "");
    let cause = until_attempt(host, "shop", &commit, "failed")["cause"].to_string();
    assert!(cause.contains("db.sqlite3") && !cause.contains("--ignore"), "{cause}");
}

#[test]
fn a_dockerfile_does_not_stand_in_for_a_compose_file_that_has_moved() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let commit = shop.push(&[("compose.yaml", &plain("")), ("Dockerfile", &format!("FROM {IMAGE}\n"))]);
    add(host, &gitea, &shop, "--prune");
    until_attempt(host, "shop", &commit, "deployed");
    shop.sh("mkdir deploy; git mv compose.yaml deploy/");
    shop.push(&[("README", "moved")]);
    host.refuses("ctl source sync shop", "ctl source set shop --path deploy");
    let in_clone = host.sh(&format!("cd {}; ctl apply --prune -p shop 2>&1", shop.clone.display()));
    assert_has(&in_clone.expect(2).out, &["-f Dockerfile"]);
    assert_eq!(host.ok("ctl get services -o name"), "shop/web");

    let routed = format!("services: {{app: {{image: {IMAGE}, command: [hello], {QUICK}}}}}");
    host.write("stack.yml", &routed.replace("drain: 0s", "drain: 0s, http: {host: app.test, port: 8080}"));
    host.ok("ctl apply -f stack.yml -p routed; mkdir routed; echo FROM scratch >routed/Dockerfile");
    assert_has(&host.sh("cd routed; ctl apply 2>&1").expect(2).out, &["routes that a Dockerfile lacks"]);
}

#[test]
fn previews_get_their_own_variables_from_a_failure_or_on_a_terminal() {
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let file = format!(
        "services:
  web: {{image: {IMAGE}, command: [hello], env_file: .env, ports: ['8080:8080'], {QUICK}}}
"
    );
    let commit = shop.push(&[("compose.yaml", &file), (".env", "GREETING=production\nJWT_SECRET=public\n")]);
    add(host, &gitea, &shop, "--forge gitea --status-token-file token.txt");
    until_attempt(host, "shop", &commit, "deployed");
    host.ok("ctl preview enable shop --domain pv.test");
    let (_, proposed) = shop.propose("feature", &[("README", "words")]);
    host.ok("ctl source sync shop --no-wait");
    let cause = until_attempt(host, "shop-pr-1", &proposed, "failed")["cause"].to_string();
    assert_has(&cause, &["ctl env import FILE --for .env -p shop-previews`, then `ctl source sync shop-pr-1"]);

    host.write("answers", "GREETING=preview\n.\n\n\n");
    host.ok("script -qec 'ctl preview enable shop' /dev/null <answers; ctl source sync shop-pr-1");
    eventually("it is served", || visit(&cluster, "web--shop-pr-1.pv.test") == "preview");
    assert_eq!(host.ok("ctl exec shop-pr-1/web -- sh -c 'echo ${#JWT_SECRET}'"), "64");
    assert_eq!(host.ok("ctl env list -p shop -o name"), "");
}

#[test]
fn a_build_gets_the_commit_and_a_sealed_secret_that_reaches_no_log_layer_or_preview() {
    const TOKEN: &str = "npm-0123456789";
    let (cluster, gitea) = one_host(EngineKind::Classic, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let file = format!(
        "services:
  web: {{build: {{network: none, secrets: [npm], args: [WHERRY_COMMIT]}}, entrypoint: [sleep, 1d], {QUICK},
    environment: {{BRANCH: '${{WHERRY_BRANCH}}', COMMIT: '${{WHERRY_COMMIT}}'}}}}
secrets: {{npm: {{environment: NPM_TOKEN}}}}
"
    );
    let step = "RUN --mount=type=secret,id=npm echo using $(cat /run/secrets/npm); echo $WHERRY_COMMIT $(wc -c </run/secrets/npm) >/seen";
    let commit = shop.push(&[
        ("compose.yaml", &file),
        ("Dockerfile", &format!("FROM {IMAGE}\nUSER 0:0\nARG WHERRY_COMMIT\n{step}\n")),
    ]);
    host.write("status.txt", &gitea.token);
    host.ok(&format!("printf {TOKEN} | ctl env set NPM_TOKEN -p shop; ctl preview enable shop --domain pv.test"));
    add(host, &gitea, &shop, "--forge gitea --status-token-file status.txt");
    until_attempt(host, "shop", &commit, "deployed");
    let log = host.ok("ctl source logs shop");
    assert!(log.contains("using ***") && !log.contains(TOKEN), "{log}");
    let expected = format!("{commit} {} main", TOKEN.len());
    assert_eq!(host.ok("ctl exec shop/web -- sh -c 'echo $(cat /seen) $BRANCH $NPM_TOKEN'"), expected);
    host.ok(&format!(
        "docker save $(docker inspect -f '{{{{.Image}}}}' $(docker ps -q)) >image; ! grep -q {TOKEN} image"
    ));

    let in_clone = format!("cd {}; unset WHERRY_COMMIT", shop.clone.display());
    assert_has(&host.ok(&format!("{in_clone}; NPM_TOKEN=local ctl config")), &[&commit, "BRANCH: main"]);
    host.ok(&format!("{in_clone}; ctl plan"));
    host.refuses(&format!("{in_clone}; ctl apply"), "also set it in your shell");

    let (number, proposed) = shop.propose("feature", &[("README", "words")]);
    host.ok("ctl source sync shop --no-wait");
    let cause = until_attempt(host, &format!("shop-pr-{number}"), &proposed, "failed")["cause"].to_string();
    assert_has(&hinted(&cause, "env set"), &["NPM_TOKEN -p shop-previews"]);

    shop.sh("git checkout -q main");
    shop.push(&[("Dockerfile", &format!("FROM {IMAGE}\nCOPY --newest a /\n"))]);
    assert_has(&sync(host, &shop, &file, 1), &["frontend of Docker 28"]);
}
