//! `ctl top`, `ctl logs --previous`, and the screens as JSON.

use rustix::process::Signal;

use tests_blackbox::docker::laptop::Laptop;

pub fn top_agrees_with_the_kernel(laptop: &Laptop) {
    const FILLED: u64 = 40 << 20;
    let job = laptop.start(&format!(
        "ctl exec db sh -c 'head -c {FILLED} /dev/zero >/dev/shm/x; echo up; while :; do :; done' >busy"
    ));
    laptop.until("grep up busy");
    let top = laptop.json("ctl top");
    drop(job);
    let number = |row: usize, field: &str| top["items"][row][field].as_u64().expect(field);
    assert!((FILLED..FILLED + (8 << 20)).contains(&number(0, "memory_bytes")), "{top}");
    assert_eq!(number(0, "memory_limit_bytes"), 64 << 20);
    assert!((number(1, "cpu_millis") + 1..1_500).contains(&number(0, "cpu_millis")), "{top}");
    assert_eq!(laptop.ok("ctl top nodes --since 1d -o name"), "pi\npi-2");
    assert_eq!(laptop.ok("ctl top node pi-2 -o name"), "pi-2");
    laptop.until("ctl get nodes | grep 'MEMORY USED  *RESERVED'");
}

pub fn screens_speak_json(laptop: &Laptop) {
    let db = laptop.json("ctl describe db");
    assert_eq!(db["settings"]["mounts"]["/run/secrets/password"], "secret password");
    assert!(db["settings"]["environment"][0] == "A" && !db.to_string().contains("unseen"), "{db}");
    laptop.enrol("vera", &["--role", "viewer"]);
    laptop.ok("ctl describe db | grep /data/starts; ctl --context vera describe db >page; ! grep /data/starts page");
    assert_eq!(laptop.json("ctl why db")["name"], "p/db");
    assert_eq!(laptop.json("ctl logs db --grep '^st.*[0-9]$'")["message"], "start 2");
    assert_eq!(laptop.ok("ctl logs db --until 1h"), "");
    let applied = laptop.json("ctl apply");
    assert!(applied["state"] == "done" && applied["changed"] == false, "{applied}");
}

pub fn previous_logs_outlive_container_and_agent(laptop: &Laptop) {
    assert_eq!(laptop.ok("ctl logs --previous db"), "start 1\nother");
    laptop.ok("ctl stop db");
    laptop.until("ctl logs --previous db | grep 'start 2'");
    laptop.cluster.hosts[1].end("agent", Signal::KILL);
    laptop.fails("ctl logs --previous db", 1, "node pi-2");
    laptop.cluster.start(1);
    assert_eq!(laptop.until("ctl logs --previous --since 1h --grep start --no-log-prefix db"), "start 1\nstart 2");
    assert_eq!(laptop.ok("ctl logs --previous job"), "done");
}
