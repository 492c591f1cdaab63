//! `ctl stop`, `start` and `restart`.

use tests_blackbox::docker::laptop::Laptop;

pub fn stop_and_start_keep_data_and_addresses(laptop: &Laptop) {
    let [server, far] = &laptop.cluster.hosts[..] else { panic!("two hosts") };
    let address = server.service_address("p/db");
    laptop.ok("ctl exec db touch /scratch/kept; ctl stop");
    assert_eq!(far.engine.docker(&["ps", "--quiet"]), "");
    laptop.fails("ctl exec db true", 1, "it is stopped");
    assert_eq!(laptop.ok("ctl start web"), "p/db starts\np/web starts");
    assert_eq!(laptop.ok("ctl exec db cat /data/starts /scratch/kept"), "x\nx");
    assert_eq!(server.service_address("p/db"), address);
}

pub fn a_restart_leaves_nobody_unserved(laptop: &Laptop) {
    let (id, ask) = (|| laptop.json("ctl describe web.1")["id"].clone(), "curl -fsS http://10.88.0.1:8080/ >/dev/null");
    let before = id();
    laptop.until(ask);
    let client = laptop.start(&format!("sh -ec 'until [ -e enough ]; do {ask}; sleep 0.05; done'"));
    laptop.ok("ctl restart web; ctl rollout history web | grep restarted");
    laptop.until("[ $(ctl ps -q web | wc -l) = 1 ]; touch enough");
    assert_eq!(client.exit(), Some(0));
    assert_ne!(id(), before);
}
