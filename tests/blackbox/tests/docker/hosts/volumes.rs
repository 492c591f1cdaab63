//! A volume is backed up and moved, goes down with its host behind the brake, is given up and restored.

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::quorum::{ctl, eventually};

#[test]
fn data_follow_their_task_whole_or_not_at_all() {
    let cluster = Cluster::for_failover(3, Engines::Mixed).started();
    let first = &cluster.hosts[0];
    assert!(cluster.hosts[1].cluster(&["init"]).expect(1).err.contains("has already joined"));
    for node in ["pi-2", "pi-3"] {
        ctl(first, &format!("node drain {node}")).expect(0);
    }
    let db = service("db", "trap exit TERM; sleep 9000 & wait", "    volumes: ['data:/data']\n    user: '0'\n");
    first.apply(&(project("p", &[db]) + "volumes: {data: {}}"));
    ctl(first, "node activate pi-2 pi-3").expect(0);
    let inside = |at: usize, script: &str| cluster.hosts[at].engine.attempt(&["exec", "p-db-1", "sh", "-ec", script]);
    let fill = "cd /data; head -c 3000000 /dev/urandom > a; ln a b; ln -s /nowhere c; chown 70:71 a .; chmod 2750 .";
    inside(0, fill).expect("it runs");
    let content = |at| inside(at, "cd /data; stat -c '%N %u %g %a %h' . *; md5sum a").ok();
    let original = Some(content(0).expect("it has data"));

    assert!(ctl(first, "node drain pi").expect(1).out.contains("cannot move: the task's volume `data`"));
    ctl(first, "volume backup data data.tar").expect(0);
    let archive = std::fs::read(first.engine.beside().join("data.tar")).expect("it was written");
    // After the first directory, where tar misses nothing, and inside a file.
    for length in [1_536, 100_000] {
        std::fs::write(first.engine.beside().join("cut.tar"), &archive[..length]).expect("a writable directory");
        println!("{}", ctl(first, "volume restore data cut.tar").expect(1).err);
    }
    ctl(first, "volume move data --to pi-2").expect(0);
    eventually("it runs there with its data", || content(1) == original);
    assert!(ctl(first, "volume remove data").expect(1).err.contains("several volumes"));
    ctl(first, "cluster settings --keep-deleted 0s").expect(0);
    ctl(first, "volume remove data --node pi").expect(0);
    eventually("the old copy is gone", || first.engine.docker(&["volume", "ls", "-q"]).is_empty());

    cluster.disconnect(1);
    cluster.disconnect(2);
    eventually("both are lost", || first.get("nodes").iter().filter(|node| node["state"] == "down").count() == 2);
    assert!(ctl(first, "events").out.contains("2 of 3 nodes stopped responding at the same time"));
    ctl(first, "node confirm-lost pi-2 pi-3").expect(0);
    ctl(first, "volume abandon data").expect(0);
    eventually("it runs without its data", || inside(0, "ls /data").is_ok_and(|files| files.is_empty()));
    ctl(first, "volume restore data data.tar").expect(0);
    eventually("it has them again", || content(0) == original);

    ctl(first, "node revoke pi-2").expect(0);
    assert!(ctl(first, "why node pi-2").out.contains("the node was revoked"));
    cluster.reconnect(1);
    std::fs::write(first.path("token"), ctl(first, "token create agent").expect(0).out).expect("a writable directory");
    cluster.start(1);
    eventually("the old container is removed", || first.get("tasks").len() == 1);
    assert_eq!(cluster.hosts[1].engine.docker(&["volume", "ls", "-q"]), "p_data");
}
