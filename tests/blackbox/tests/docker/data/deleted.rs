//! A deletion can be undone until it expires, and so can a restore or a move, by the commands that ctl prints.

use serde_json::Value;
use std::time::{Duration, SystemTime};
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::{EngineKind, Engines};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::postgres;
use tests_blackbox::docker::quorum::eventually;

use super::setup::{database, hosts, mounting, one_host, put_row, row};

fn set_aside(host: &Host) -> Vec<Value> {
    let list: Value = serde_json::from_str(&host.ok("ctl volume list -o json")).expect("it is JSON");
    list["items"].as_array().expect("a list").iter().filter(|one| one["set_aside"].is_object()).cloned().collect()
}

/// `name` is that of a field of the first entry of this kind.
#[track_caller]
fn field(host: &Host, kind: &str, name: &str) -> String {
    let all = set_aside(host);
    let one =
        all.iter().find(|one| one["set_aside"]["kind"] == kind).unwrap_or_else(|| panic!("none is {kind}: {all:?}"));
    one["set_aside"][name].as_str().expect("the field is set").to_owned()
}

fn prune(host: &Host) {
    host.ok("docker volume prune --all --force || docker volume prune --force");
}

#[test]
fn a_deleted_database_comes_back_whole_after_a_reboot_and_a_prune_and_expires_otherwise() {
    let mut host = one_host(EngineKind::Installed);
    host.engine.resize(2048);
    host.engine.load_image(&postgres::image(15));
    let file = format!(
        "name: p\nservices:\n  db:\n    image: {}\n    environment: {}\n    volumes: ['data:{}']
    healthcheck: {{test: pg_isready -h 127.0.0.1, interval: 1s, start_period: 2m}}\nvolumes: {{data: {{}}}}\n",
        postgres::image(15),
        postgres::ENVIRONMENT,
        postgres::mount(15)
    );
    host.write("compose.yaml", &file);
    let (apply, delete) = ("DOCKER_HOST=unix://$PWD/none ctl apply", "ctl delete project p --volumes 2>&1");
    let sql = |host: &Host, sql: &str| host.ok(&format!("docker exec p-db-1 psql -Atc \"{sql}\""));
    let sum = "select md5(string_agg(v, '' order by v)) from t";
    host.ok(apply);
    sql(&host, "create table t as select md5(n::text) v from generate_series(1, 100000) n");
    let (whole, inode) = (sql(&host, sum), host.ok("stat -c %i data/volumes/p_data/_data"));
    assert!(host.ok("ctl cluster settings").contains("keep-deleted    2d"));
    host.ok("ctl cluster settings --keep-deleted 60s");

    let said = host.ok(delete);
    let back = field(&host, "deleted", "recover_command");
    assert!(said.contains("p/data on ") && said.contains("kept until 20") && said.contains(&back), "{said}");
    assert_eq!(host.ok("stat -c %i data/volumes/p_data.deleted-*/_data"), inode, "nothing was copied");
    host.engine.destroy();
    host.engine.boot();
    prune(&host);
    host.init();
    eventually("the node is back", || host.get("nodes")[0]["state"] == "ready");
    host.ok(apply);
    assert_eq!(sql(&host, "select count(*) from pg_tables where tablename = 't'"), "0");
    let until: jiff::Timestamp = field(&host, "deleted", "until").parse().expect("a time");
    let left =
        SystemTime::try_from(until).expect("a time").duration_since(SystemTime::now()).expect("it has not expired");
    std::thread::sleep(left.saturating_sub(Duration::from_secs(8)));
    host.ok(&back);
    assert_eq!(sql(&host, sum), whole);

    host.ok(&format!("ctl cluster settings --keep-deleted 3s; {}", field(&host, "replaced", "remove_command")));
    host.ok(delete);
    eventually("both have expired", || host.ok("docker volume ls -q; docker ps -aq").is_empty());
    assert_eq!(host.ok("find data/volumes -mindepth 1 -type d"), "", "the space is free");
    eventually("the cluster knows", || set_aside(&host).is_empty());
}

#[test]
fn whatever_is_set_aside_returns_by_its_command_and_only_an_admin_purges_it() {
    let cluster = hosts(2, Engines::Mixed);
    let [first, second] = &cluster.hosts[..] else { unreachable!() };
    let both = |at: &Host| at.engine.attempt(&["exec", "p-db-1", "cat", "/data/row", "/log/row"]).ok();
    let write =
        |at: &Host, text: &str| at.ok(&format!("docker exec p-db-1 sh -c 'echo {text} | tee /data/row >/log/row'"));
    let file = project("p", &[mounting("db", &["data:/data", "log:/log", "void:/void"], "")])
        + "volumes: {data: {}, log: {}, void: {}}\n";
    let apply_beside = |drained: &str, file: &str| {
        first.ok(&format!("ctl node drain {drained}"));
        first.apply(file);
        first.ok(&format!("ctl node activate {drained}"));
    };
    let follow = |kind: &str, name: &str| first.ok(&format!("{} 2>&1", field(first, kind, name)));

    apply_beside("pi", &file);
    write(second, "old");
    first.ok("ctl delete project p --volumes");
    apply_beside("pi-2", &file);
    assert_eq!(row(first, "p-db-1").as_deref(), Some(""), "a project that is applied again starts empty");
    write(first, "new");
    prune(second);
    assert!(first.ok("ctl volume recover p/data").contains("p/log is back on pi-2"));
    assert_eq!((both(first), both(second).as_deref()), (None, Some("old\nold")));
    follow("abandoned", "recover_command");
    assert_eq!((both(first).as_deref(), both(second)), (Some("new\nnew"), None));

    first.ok("ctl volume backup p/data data.tar");
    write(first, "newer");
    first.ok("ctl volume restore p/data data.tar");
    eventually("the replaced data is listed", || first.ok("ctl volume list").contains("replaced"));
    follow("replaced", "recover_command");
    assert_eq!(both(first).as_deref(), Some("newer\nnewer"));
    assert!(set_aside(first).iter().all(|one| one["set_aside"]["until"].is_null()), "only what is deleted expires");
    first.refuses("ctl volume recover p/data", "choose a version");

    assert!(follow("abandoned", "remove_command").contains("p/data (an abandoned copy) on pi-2: deleted"));
    let purge = field(first, "deleted", "remove_command");
    first.ok("ctl token create operator --name dora --role deployer --project p >token");
    first.ok(&format!("ctl context add dora --server {} --token-file token", Cluster::address(0)));
    first.refuses(&purge.replacen("ctl", "ctl --context dora", 1), "admin");
    assert!(second.ok("docker volume ls -q").contains("p_data.deleted-"));
    let in_json =
        |line: &str| serde_json::from_str::<Value>(&first.sh(&format!("{line} -o json")).out).expect("it is JSON");
    let (done, again) = (in_json(&purge), in_json(&purge));
    assert_eq!([&done["kind"], &done["name"], &done["state"]], ["Result", "volume remove", "done"]);
    assert_eq!([&again["kind"], &again["state"]], ["Error", "refused"]);
    assert_eq!(second.ok("docker volume ls -q"), "p_log\np_void");
}

#[test]
fn an_anonymous_volume_returns_to_its_replica_and_a_mounted_one_is_left_alone() {
    let host = one_host(EngineKind::Containerd);
    let file = project("p", &[mounting("db", &["/data"], "")]);
    host.apply(&file);
    put_row(&host, "p-db-1", "anonymous");
    host.ok("ctl delete project p --volumes");
    host.ok(&field(&host, "deleted", "recover_command"));
    eventually("it has a holder", || {
        host.ok("docker ps -a --format '{{.Names}}'").lines().any(|name| !name.contains(".deleted-"))
    });
    prune(&host);
    host.apply(&file);
    assert_eq!(row(&host, "p-db-1").as_deref(), Some("anonymous"));

    host.ok("ctl delete project p --volumes; ctl cluster settings --keep-deleted 0s");
    host.apply(&file);
    let back = field(&host, "deleted", "recover_command");
    let refusal = host.sh(&back).expect(1).err;
    let [first, last] = [1, 3].map(|at| refusal.split('`').nth(at).expect("it names two commands"));
    assert!(host.ok(&format!("{{ {first}; }} 2>&1")).contains("nothing is kept of p/db.1:/data"));
    host.ok(&format!("{back}; {last}; ctl cluster settings --keep-deleted 1h"));
    assert_eq!(row(&host, "p-db-1").as_deref(), Some("anonymous"));

    host.apply(&database("q", "data", "{}"));
    put_row(&host, "q-db-1", "mounted");
    host.ok(&format!("docker create --name other -v q_data:/data {}", tests_blackbox::docker::IMAGE));
    assert!(host.ok("ctl delete project q --volumes 2>&1").contains("kept volume: q/data"));
    assert_eq!(host.ok("cat data/volumes/q_data/_data/row; docker volume ls -q | grep ^q_"), "mounted\nq_data");
    assert_eq!(set_aside(&host), [] as [Value; 0]);
}

#[test]
fn a_recovery_that_fails_on_its_second_host_says_how_to_bring_back_the_rest() {
    let cluster = hosts(2, Engines::Mixed);
    let first = &cluster.hosts[0];
    let file = project("p", &[mounting("db", &["data:/data"], "deploy: {mode: global}")]) + "volumes: {data: {}}\n";
    first.apply(&file);
    cluster.hosts.iter().for_each(|host| drop(host.ok("echo kept >data/volumes/p_data/_data/row")));
    first.ok("ctl delete project p --volumes");
    // Hosts take their turns in the order of their ids.
    let nodes = first.get("nodes");
    let id_of = |name: &str| nodes.iter().find(|node| node["name"] == name).map(|node| node["id"].to_string());
    let last = &cluster.hosts[usize::from(id_of("pi").expect("it is a node") < id_of("pi-2").expect("it is a node"))];
    last.ok("cd data/volumes/p_data.deleted-*; mv _data away");
    let failure = first.sh(&field(first, "deleted", "recover_command")).expect(1).err;
    let (_, rest) = failure.split_once("Only a part is back").unwrap_or_else(|| panic!("{failure}"));
    last.ok("cd data/volumes/p_data.deleted-*; mv away _data");
    first.ok(rest.split('`').nth(1).expect("it names a command"));
    first.apply(&file);
    for host in &cluster.hosts {
        assert_eq!(host.ok("docker exec $(docker ps -q) cat /data/row"), "kept");
    }
}
