//! A project with PostgreSQL under write load moves from Docker Compose 2 to three hosts and back, with every row.

use std::collections::BTreeSet;

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::figures;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;

use super::setup::{host_of, hosts, mounting, put_row, row, until_says};

const POSTGRES: &str = "wherry-test/postgres:15";
/// The host that Compose runs on. The writer runs on the first.
const COMPOSE: usize = 2;

/// `more` is a further service.
fn manifest(more: &str) -> String {
    let db = format!(
        "  db:
    image: {POSTGRES}
    restart: always
    environment: {{POSTGRES_PASSWORD: test}}
    ports: ['5432:5432']
    volumes: ['pgdata:/var/lib/postgresql/data']
    healthcheck: {{test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, start_period: 60s}}
"
    );
    let after_db = "restart: unless-stopped | depends_on: {db: {condition: service_healthy}}";
    let web = service("web", "exec /shop hello", "    deploy: {replicas: 3}\n");
    let services = [db, mounting("cache", &["/data"], after_db), mounting("files", &["./files:/data"], ""), web];
    project("acme", &services) + more + "volumes: {pgdata: {}}\n"
}

/// The numbers of the committed rows, with their times.
fn acknowledged(cluster: &Cluster) -> Vec<(u64, f64)> {
    let log = cluster.hosts[0].engine.docker(&["logs", "writer"]);
    let parse = |line: &str| line.split_once(' ').and_then(|(number, at)| number.parse().ok().zip(at.parse().ok()));
    log.lines().map(|line| parse(line).unwrap_or_else(|| panic!("the writer said: {log}"))).collect()
}

/// Does something, and checks that the writer goes on and nothing is lost. Returns its longest pause in seconds.
#[track_caller]
fn without_loss(cluster: &mut Cluster, act: impl FnOnce(&mut Host)) -> f64 {
    let before = acknowledged(cluster).len().saturating_sub(1);
    act(&mut cluster.hosts[COMPOSE]);
    let after = acknowledged(cluster).len();
    eventually("rows are written", || acknowledged(cluster).len() > after + 10);
    let (rows, host) = (acknowledged(cluster), &cluster.hosts[COMPOSE]);
    let stored = host.ok("docker exec acme-db-1 psql -U postgres -Atc 'SELECT number FROM rows'");
    let stored: BTreeSet<u64> = stored.lines().map(|number| number.parse().expect("a number")).collect();
    assert_eq!(Vec::from_iter(rows.iter().filter(|(number, _)| !stored.contains(number))), [] as [&(u64, f64); 0]);
    rows[before..].windows(2).map(|pair| pair[1].1 - pair[0].1).fold(0.0, f64::max)
}

/// Id, name and restart policy of each container of Compose that runs.
fn under_compose(host: &Host) -> String {
    host.ok("docker ps -q -f label=com.docker.compose.config-hash |
        xargs -r docker inspect -f '{{.Id}} {{.Name}} {{or .HostConfig.RestartPolicy.Name \"no\"}}' | sort")
}

#[test]
fn a_project_moves_in_from_compose_and_back_with_every_row() {
    let mut cluster = hosts(3, Engines::Mixed);
    for host in [&cluster.hosts[0], &cluster.hosts[COMPOSE]] {
        host.engine.resize(1536);
        host.engine.load_image(POSTGRES);
    }
    let (first, address) = (&cluster.hosts[0], Cluster::address(COMPOSE).to_string());
    let run = ["run", "-d", "--name=writer", "--network=host", "--entrypoint=python3", POSTGRES];
    first.engine.docker(&[&run[..], &["-c", include_str!("writer.py"), &address]].concat());
    // The file is applied where Compose runs, which therefore needs an operator.
    let token = first.ok("ctl token create operator --name ada --role admin");
    let host = &cluster.hosts[COMPOSE];
    host.write("operator", &token);
    host.ok(&format!("ctl context add ada --server {} --token-file operator", Cluster::address(0)));
    let ctl = "ctl --context ada";
    host.write("compose.yaml", &manifest(""));
    host.write("bad.yaml", &manifest(&service("broken", "exit 3", "    restart: always\n")));
    host.ok("docker-compose up -d --wait");
    put_row(host, "acme-cache-1", "anonymous");
    put_row(host, "acme-files-1", "path");
    let original = under_compose(host);
    let has_its_files = |host: &Host| {
        let rows = || ["acme-cache-1", "acme-files-1"].map(|container| row(host, container).unwrap_or_default());
        assert_eq!(rows(), ["anonymous", "path"]);
    };

    without_loss(&mut cluster, |host| {
        until_says(host, &format!("{ctl} volume list"), "acme-db-1");
        let refused = host.refuses(&format!("{ctl} apply"), "ctl apply --take-over");
        assert!(refused.contains("Docker Compose runs project acme on pi-3"), "{refused}");
        let other = format!("name: other\nservices:\n{}", mounting("db", &["acme_pgdata:/data"], ""));
        host.write("other.yaml", &(other + "volumes: {acme_pgdata: {external: true}}"));
        host.refuses(&format!("{ctl} apply -f other.yaml"), "the container `acme-db-1` on pi-3 can write");

        host.write("short.yaml", &manifest("").replace("./files:/data", "/data"));
        host.refuses(&format!("{ctl} apply --take-over -f short.yaml"), "Docker Compose mounts host path");

        let failed = host.sh(&format!("{ctl} apply --take-over -f bad.yaml"));
        assert!(
            failed.exit != 0 && failed.err.contains("Docker Compose runs project acme on pi-3 again"),
            "{failed:?}"
        );
        assert_eq!(under_compose(host), original);
    });

    let moving_in = without_loss(&mut cluster, |host| {
        host.ok(&format!("{ctl} apply --take-over"));
        assert_eq!(under_compose(host), "");
        has_its_files(host);
    });
    assert_eq!(host_of(&cluster, "acme-db-1"), COMPOSE);
    let webs = cluster.hosts.iter().filter(|host| host.ok("docker ps").contains("acme-web-"));
    assert!(webs.count() > 1, "what has no data uses the other hosts");

    without_loss(&mut cluster, |host| {
        host.engine.stop();
        host.engine.begin();
        assert_eq!(under_compose(host), "", "a restart of the engine revived them");
        eventually("all run again", || row(host, "acme-cache-1").is_some());
    });

    let moving_out = without_loss(&mut cluster, |host| {
        host.ok(&format!("{ctl} hand-back acme --yes"));
        assert_eq!(under_compose(host), original);
        has_its_files(host);
        host.ok("docker-compose up -d --wait");
        assert_eq!(under_compose(host), original, "Compose finds its containers up to date");
    });
    figures::note(&format!("take-over: no rows written for {moving_in:.1} s moving in, {moving_out:.1} s moving out"));
}
