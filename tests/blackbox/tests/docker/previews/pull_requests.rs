//! Pull requests in a real Gitea, on three hosts, with PostgreSQL's data from a backup of staging.

use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::gitea::{Gitea, Repository};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::private_engine::{ON_DISK, Options};
use tests_blackbox::docker::quorum::{eventually, start_again, start_servers, until_whole};

use super::{COLLECT_SOON, belongings, previews, until_as_before, visit};
use crate::copies::backups::{add_target, start_s3};
use crate::sources::{add, dockerfile, source, until_attempt, until_logged};

const POSTGRES: &str = "wherry-test/postgres:15";
const STATUS: &str = "wherry/shop-previews";
/// The password of `ada` is `secret`.
const LOGIN: &str = "http: {middlewares: {team: {basicAuth: {users: ['ada:$apr1$sample$pFzWs7dlFl5Xh9OkZ770E1']}}}}";
const COMPOSE: &str = r#"x-client: &client
  image: wherry-test/postgres:15
  environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: '${PASSWORD:?}'}
services:
  db:
    image: wherry-test/postgres:15
    environment: {POSTGRES_PASSWORD: '${PASSWORD:?}'}
    command: postgres -c fsync=off
    volumes: ['data:/var/lib/postgresql/data']
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 2s, retries: 1, start_period: 2m}
  migrate:
    <<: *client
    command: psql -v ON_ERROR_STOP=1 -f /migration.sql
    configs: [{source: migration, target: /migration.sql}]
    depends_on: {db: {condition: service_healthy}}
  api:
    <<: *client
    command: python3 /api.py
    stop_signal: SIGKILL
    configs: [{source: api, target: /api.py}]
    depends_on: {migrate: {condition: service_completed_successfully}}
    x-wherry: {drain: 0s, http: {host: '${HOST:-shop.test}', path: /rows, port: 8000}}
  web:
    build: {network: none}
    stop_grace_period: 1s
    deploy: {replicas: 2, update_config: {monitor: 500ms}}
    x-wherry: {drain: 0s, http: {host: '${HOST:-shop.test}', port: 8080}}
configs: {migration: {file: migration.sql}, api: {file: api.py}}
volumes:
  data: {x-wherry: {max_pause: 10s, backup: {schedule: '0 3 29 2 *', to: far}}}
"#;
const API: &str = "import subprocess, wsgiref.simple_server
def rows(_, begin):
    begin('200 OK', [])
    return [subprocess.check_output(['psql', '-Atc', 'select * from orders'])]
wsgiref.simple_server.make_server('', 8000, rows).serve_forever()
";

struct Lab<'a, 'g> {
    cluster: &'a Cluster,
    shop: Repository<'g>,
}

#[test]
fn pull_requests_get_seeded_previews_that_leave_nothing_behind() {
    let on_disk = [0, 1, 2].map(|at| Options { data_mb: ON_DISK, ..Engines::Mixed.kind(at).into() });
    let mut cluster = Cluster::wired_with(&on_disk);
    for host in &mut cluster.hosts {
        host.use_real_timeouts();
        host.allow = "cluster";
        host.engine.load_image(POSTGRES);
    }
    cluster.hosts[0].ok("sync -f .");
    let (gitea, safe) = (Gitea::start(&cluster), tempfile::tempdir().expect("a temporary directory"));
    let (mut cluster, shop) = (start_servers(cluster), gitea.create("shop"));
    let _s3 = start_s3(&cluster, safe.path());
    cluster.hosts[0].ok(&format!("{} --new-password-file password", add_target(safe.path())));

    let lab = Lab { cluster: &cluster, shop };
    lab.production_and_staging(&gitea);
    let before = Vec::from_iter(cluster.hosts.iter().map(belongings));
    let [first, second] = lab.conflicting_migrations();
    lab.strangers_are_not_built();
    lab.closed_during_its_build();
    lab.shop.close(first);
    eventually("only the second is left", || lab.names() == [format!("pr-{second}")]);
    // For the agents' next start. Earlier, they would collect the first layers of an image that takes longer to arrive.
    let Lab { shop, .. } = lab;
    cluster.hosts.iter_mut().for_each(|host| host.variables.push((COLLECT_SOON.0, COLLECT_SOON.1.to_owned())));
    let lab = Lab { cluster: &cluster, shop };
    lab.closed_while_the_cluster_is_down(second);
    cluster.hosts.iter().zip(before).for_each(|(host, before)| until_as_before(host, &before));
    lab.assert_rows_unchanged();
}

impl Lab<'_, '_> {
    fn host(&self) -> &Host {
        &self.cluster.hosts[0]
    }

    fn names(&self) -> Vec<String> {
        previews(self.host()).iter().filter_map(|preview| preview["name"].as_str().map(str::to_owned)).collect()
    }

    fn production_and_staging(&self, gitea: &Gitea) {
        let (host, migration) = (self.host(), "create table if not exists orders (item text)");
        let files = [("compose.yaml", COMPOSE), ("api.py", API), ("migration.sql", migration), ("word", "main")];
        let commit = self.shop.push(&[&files[..], &[("Dockerfile", &dockerfile("true"))]].concat());
        host.ok("ctl env set -p shop --plain PASSWORD=real; ctl env set -p shop-previews --plain PASSWORD=sample");
        let secret = add(host, gitea, &self.shop, "--forge gitea --status-token-file token.txt");
        self.shop.add_webhook(&format!("https://{}:7420/hooks/shop", Cluster::address(1)), &secret);
        until_attempt(host, "shop", &commit, "deployed");
        // ctl sees no Docker, so that it does not upload the image which all hosts have.
        host.ok(&format!(
            "cd {}; DOCKER_HOST=unix:///none PASSWORD=sample HOST=staging.test ctl apply -p staging db migrate api",
            self.shop.clone.display()
        ));
        for (project, item) in [("shop", "real"), ("staging", "sample")] {
            host.ok(&format!("ctl exec {project}/api -- psql -c \"insert into orders values ('{item}')\""));
        }
        host.write("login.yaml", LOGIN);
        host.ok("ctl backup run staging; ctl gateway middleware import login.yaml");
        let enable = "ctl preview enable shop --domain apps.test";
        host.refuses(&format!("{enable} --seed shop --login team"), "cannot be the project itself");
        host.refuses(&format!("{enable} --seed staging"), "need a login");
        assert!(host.ok(&format!("{enable} --seed staging --login team 2>&1")).contains("whoever can push"));
    }

    fn assert_rows_unchanged(&self) {
        for (url, rows) in [("https://shop.test/rows", "real"), ("https://staging.test/rows", "sample")] {
            eventually(url, || visit(self.cluster, 2, url) == rows);
        }
    }

    /// Returns their numbers.
    fn conflicting_migrations(&self) -> [u64; 2] {
        let proposed = [("int default 7", "sample|7"), ("text default 'dear'", "sample|dear")].map(|(column, rows)| {
            let (branch, migration) = (&column[..3], format!("alter table orders add price {column}"));
            (self.shop.propose(branch, &[("migration.sql", &migration), ("word", branch)]), branch, rows)
        });
        let numbers = proposed.map(|((number, commit), word, rows)| {
            let project = format!("shop-pr-{number}");
            // The build and the rollout each get the time of one wait. The second preview may have finished both by now.
            eventually("it is built", || {
                let state = &source(self.host(), &project)["attempts"][0]["state"];
                matches!(state.as_str(), Some("rolling-out" | "deployed" | "failed"))
            });
            until_attempt(self.host(), &project, &commit, "deployed");
            eventually("the commit has its status", || self.shop.status(&commit, STATUS) == "success");
            let link = self.shop.link(&commit, STATUS);
            assert_eq!(link, format!("https://web--{project}.apps.test"));
            assert_eq!(visit(self.cluster, 0, &format!("{link}/rows")), "401");
            assert!(visit(self.cluster, 1, &format!("-u ada:secret {link}")).starts_with(word));
            eventually(rows, || visit(self.cluster, 2, &format!("-u ada:secret {link}/rows")) == rows);
            number
        });
        self.assert_rows_unchanged();
        numbers
    }

    /// A fork, and a pull request that any reader may push without a branch. The next step proves that both were listed.
    fn strangers_are_not_built(&self) {
        self.shop.propose_from_fork(&[("word", "fork")]);
        self.shop.sh("git commit -q --allow-empty -m Stranger; git push -q origin HEAD:refs/for/main/stranger 2>&1");
        let open = self.shop.call("GET", "/pulls?state=open", &serde_json::Value::Null);
        assert_eq!(open.as_array().map(Vec::len), Some(4), "{open}");
    }

    fn closed_during_its_build(&self) {
        let (number, commit) =
            self.shop.propose("slow", &[("Dockerfile", &dockerfile("echo busy $((1 + 1)); sleep 600"))]);
        until_logged(self.host(), &format!("shop-pr-{number}"), "busy 2");
        assert_eq!(self.names(), ["pr-1", "pr-2", "pr-5"]);
        self.shop.close(number);
        eventually("it is gone", || self.names() == ["pr-1", "pr-2"]);
        assert_eq!(self.shop.status(&commit, STATUS), "error");
    }

    fn closed_while_the_cluster_is_down(&self, number: u64) {
        for role in ["orchestrator", "agent"] {
            self.cluster.hosts.iter().for_each(|host| host.end(role, Signal::KILL));
        }
        self.shop.close(number);
        std::thread::scope(|scope| (0..3).for_each(|at| _ = scope.spawn(move || start_again(self.cluster, at))));
        until_whole(self.cluster);
        eventually("no preview is left", || self.host().ok("ctl preview list -o name").is_empty());
        assert_eq!(self.host().ok("ctl get projects -o name | xargs"), "shop staging");
    }
}
