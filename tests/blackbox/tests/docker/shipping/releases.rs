//! Everyone sees which commit runs, an apply can be limited to some services, and it says what will not fail over.

use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::team::Team;
use tests_blackbox::docker::{IMAGE, until_true};

const HEAD: &str = "name: shop
x-idle: &idle {entrypoint: [sleep, 1d], stop_signal: SIGKILL, x-wherry: {drain: 0s}}
services:
";

fn write_compose(team: &Team, services: &str) {
    team.write("compose.yaml", &format!("{HEAD}{}", services.replace("IMAGE", IMAGE)));
}

#[track_caller]
fn assert_says(said: &str, words: &str) {
    assert!(said.contains(words), "no `{words}` in: {said}");
}

/// Commits everything, and returns how a release names that.
fn commit(team: &Team, subject: &str) -> String {
    team.ok(&format!("git add -A; git -c user.name=Ada -c user.email=ada@example.com commit -qm {subject}"));
    format!("{:.7} on main, \"{subject}\"", team.ok("git rev-parse HEAD"))
}

#[test]
fn a_fresh_clone_of_a_new_commit_restarts_nothing_and_is_seen() {
    let team = Team::with_nodes(1, EngineKind::Containerd);
    write_compose(&team, "  web: {<<: *idle, build: ., volumes: ['./html:/html:ro']}\n");
    team.write("Dockerfile", &format!("FROM {IMAGE}\nCOPY . /src\n"));
    team.write("html/page", "one");
    assert_says(&team.says("git init -qb main; ctl build"), "add .git to .dockerignore");
    team.write(".dockerignore", ".git\nREADME\n");
    let first = commit(&team, "Open");
    let said = team.says("ctl apply -m launch");
    assert!(said.contains(&format!("source: {first}; launch")) && !said.contains(".dockerignore"), "{said}");
    let containers = team.server().running_containers();

    team.write("README", "A shop");
    let second = commit(&team, "Explain");
    let said = team.says("git clone -q . ../clone; cd ../clone; find . -exec touch -d tomorrow {} +; ctl apply");
    assert_says(&said, "shop release 1: no change");
    assert_eq!(team.server().running_containers(), containers);
    for command in ["get projects", "describe service web", "why web", "rollout history web"] {
        assert_says(&team.ok(&format!("ctl {command}")), &second);
    }
    assert_says(&team.ok("ctl rollout history web"), &first);

    write_compose(&team, "  web: {<<: *idle, build: ., entrypoint: ['false'], healthcheck: {test: 'false'}}\n");
    let broken = commit(&team, "Break");
    team.sh("ctl apply").expect(5);
    assert_says(&team.ok("ctl get projects"), &second);
    let alerts = team.ok("ctl get alerts -o json | jq -r '.items[].summary'");
    assert_says(&alerts, &format!("release 2 ({broken}) of shop failed"));
}

#[test]
fn only_the_named_services_and_their_dependencies_are_applied() {
    let team = Team::with_nodes(1, EngineKind::Containerd);
    write_compose(
        &team,
        "  db: {<<: *idle, build: {dockerfile_inline: FROM IMAGE}, environment: [V], volumes: ['./dumps:/dumps:ro']}
  web:
    <<: *idle
    build: ./web
    depends_on: [db]
    secrets: [key]
    volumes: ['./html:/html:ro', './dumps:/dumps', './files:/files']
  tool: {<<: *idle, build: {dockerfile_inline: FROM IMAGE}, profiles: [tools], depends_on: [queue]}
  queue: {<<: *idle, build: {dockerfile_inline: FROM IMAGE}, profiles: [tools]}
  unrelated: {<<: *idle, build: {dockerfile_inline: FROM IMAGE}, profiles: [tools]}
secrets: {key: {file: key}}
",
    );
    team.write("web/Dockerfile", &format!("FROM {IMAGE}\nENV BUILT=1\n"));
    team.ok("mkdir html files; echo old | tee key html/page files/seed");
    let states = || team.ok("ctl get services -o json | jq -r '.items | map(.service + \":\" + .state) | join(\" \")'");
    team.ok("V=1 ctl apply db");
    assert_eq!(states(), "db:running");
    // It has got the volume that web writes to, although it only reads the directory itself.
    assert_says(&team.ok("V=1 ctl apply --directory ./files=fill"), "db   unchanged");
    assert_says(&team.ok("V=1 ctl apply db --directory ./files=fill"), "no change");

    team.ok("ctl stop web db; echo new >key; rm -r html; echo nonsense >web/Dockerfile");
    let planned = team.sh("V=2 ctl plan db").expect(0);
    assert!(planned.err.contains("apply db --expect-release 2") && !planned.out.contains("web"), "{planned:?}");
    let said = team.says("V=2 ctl apply db");
    assert!(said.contains("db  replaced") && !said.contains("not in the file"), "{said}");
    assert_eq!(states(), "db:running web:stopped");
    team.ok("ctl apply tool");
    assert_eq!(states(), "db:running queue:running tool:running web:stopped");
    team.ok("ctl start web");
    assert_eq!(team.ok("ctl exec web -- cat /run/secrets/key /html/page /files/seed"), "old\nold\nold");
    team.sh("ctl apply db --prune").expect(2);
    team.refuses("ctl apply compose.yaml", "-f compose.yaml");
}

#[test]
fn a_named_service_brings_the_jobs_of_its_labels_and_the_dependants_that_restart() {
    let team = Team::with_nodes(1, EngineKind::Containerd);
    write_compose(
        &team,
        "  db:
    <<: *idle
    build: {dockerfile_inline: FROM IMAGE}
    environment: [V]
    labels: {ofelia.enabled: 'true', ofelia.job-exec.dump.schedule: '@yearly', ofelia.job-exec.dump.command: env}
  web: &dependant
    <<: *idle
    build: {dockerfile_inline: FROM IMAGE}
    depends_on: {db: {condition: service_started, restart: true}}
  worker: *dependant
",
    );
    team.ok("V=1 ctl apply && ctl stop worker");
    assert_says(&team.says("V=2 ctl apply db"), "web: running 1/1");
    assert_says(&team.ok("ctl why worker"), "is stopped");
    assert_says(&team.says("ctl run db-dump"), "V=2");
}

#[test]
fn the_hints_about_failover_work_and_satisfy_the_doctor() {
    let team = Team::with_nodes(2, EngineKind::Containerd);
    let services = |cache: &str, db: &str| {
        format!(
            "  cache: {{<<: *idle, build: ., {cache}}}\n  db: {{<<: *idle, build: ., {db}}}\n  \
             web: {{<<: *idle, build: {{dockerfile_inline: FROM IMAGE}}, scale: 2, volumes: ['files:/files']}}\nvolumes:\n  files:\n"
        )
    };
    team.write("Dockerfile", &format!("FROM {IMAGE}\nVOLUME /data\n"));
    write_compose(&team, &services("", ""));
    let said = team.sh("ctl apply -o json").expect(0).err;
    assert_says(&said, "web will not fail over");
    let hints = Vec::from_iter(said.lines().skip_while(|line| !line.contains("db will not fail over")).skip(1));
    assert!(hints.len() > 1 && hints[1].contains("discards the data"), "{said}");
    let doctor = || team.ok("ctl doctor");
    let found = doctor();
    for words in
        ["would stop the servers", "all replicas of shop/web", "only copy of shop/files", "shop/cache.1", "shop/db.1"]
    {
        assert_says(&found, words);
    }

    team.ok("ctl exec db -- sh -c 'echo row >/data/table'");
    let [named, cache] = [hints[0], hints[1]].map(|hint| Vec::from_iter(hint.split('`')));
    let volume = named[3].strip_prefix("volumes: {").and_then(|rest| rest.strip_suffix('}')).unwrap();
    write_compose(&team, &format!("{}  {volume}\n", services(cache[1], named[1])));
    let said = team.says("ctl apply");
    assert!(!said.contains("will not fail over"), "{said}");
    assert_eq!(team.ok("ctl exec db -- cat /data/table"), "row");
    until_true("the standby copy is made", || !doctor().contains("shop/db"));
    assert!(!doctor().contains("shop/cache"));
}
