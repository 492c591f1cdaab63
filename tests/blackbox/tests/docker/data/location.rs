//! On three hosts, a service runs where its data is, together with those that share it, or not at all.

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::quorum::eventually;

use super::setup::{database, host_of, hosts, in_volume, mounting, put_row, row, seed_volume, until_says};

#[test]
fn a_service_runs_where_its_data_is() {
    let cluster = hosts(3, Engines::Mixed);
    a_volume_that_exists_decides(&cluster);
    the_user_chooses_between_copies(&cluster);
    services_that_share_data_are_together(&cluster);
    a_move_follows_the_file_and_can_be_repeated(&cluster);
    a_drain_that_cannot_end_interrupts_nothing(&cluster);
    data_on_a_lost_host_is_waited_for(&cluster);
}

fn a_volume_that_exists_decides(cluster: &Cluster) {
    let first = &cluster.hosts[0];
    for (name, volume, in_docker, at) in [("acme", "{}", "acme_data", 2), ("outer", "{external: true}", "data", 1)] {
        seed_volume(cluster, at, in_docker, "old");
        until_says(first, "ctl volume list", in_docker);
        let plan = first.submit("plan", &database(name, "data", volume)).expect(0);
        assert!((plan.out + &plan.err).contains(&format!("exists on {}", Cluster::node_name(at))), "{name}");
        first.apply(&database(name, "data", volume));
        assert_eq!(row(&cluster.hosts[at], &format!("{name}-db-1")).as_deref(), Some("old"), "{name}");
        first.ok(&format!("ctl delete project {name} --yes"));
    }
}

fn the_user_chooses_between_copies(cluster: &Cluster) {
    let first = &cluster.hosts[0];
    seed_volume(cluster, 0, "twin_data", "stale");
    seed_volume(cluster, 1, "twin_data", "current");
    until_says(first, "ctl volume list | grep -c twin_data", "2");
    let refused = first.submit("apply", &database("twin", "data", "{}")).expect(1).err;
    assert!(refused.contains("ctl volume use twin/"), "{refused}");
    first.ok("ctl volume use twin/twin_data --node pi-2 --yes");
    first.apply(&database("twin", "data", "{}"));
    assert_eq!(row(&cluster.hosts[1], "twin-db-1").as_deref(), Some("current"));
    first.ok("ctl delete project twin --volumes --yes");
    assert_eq!(in_volume(first, "twin_data", "cat row"), "stale", "a copy that was never the project's");
}

fn services_that_share_data_are_together(cluster: &Cluster) {
    let first = &cluster.hosts[0];
    let uploads = format!("{}/uploads:/data", first.engine.beside().display());
    let services = [
        mounting("app", &["a:/data"], ""),
        mounting("db", &["b:/data"], ""),
        mounting("saver", &["a:/a:ro", "b:/b:ro"], ""),
        mounting("web", &[&uploads], ""),
        mounting("worker", &[&uploads], ""),
    ];
    first.apply(&(project("group", &services) + "volumes: {a: {}, b: {}}"));
    let at = |service| host_of(cluster, &format!("group-{service}-1"));
    assert_eq!([at("db"), at("saver")], [at("app"); 2]);
    assert_eq!(at("web"), at("worker"));
    first.refuses("ctl volume use group:/mistyped --node pi --yes", "does not exist; `ctl volume list`");
    a_path_is_chosen_only_with_its_data(cluster, uploads.trim_end_matches(":/data"));
}

/// The hosts share one file system, so a path is the same on all of them.
fn a_path_is_chosen_only_with_its_data(cluster: &Cluster, path: &str) {
    let (first, home) = (&cluster.hosts[0], host_of(cluster, "group-web-1"));
    let other = (home + 1) % 3;
    let choose = format!("ctl volume use group:{path} --node {} --yes", Cluster::node_name(other));
    first.ok(&format!("ctl stop group; echo kept >{path}/row; mv {path} {path}.away"));
    first.refuses(&choose, "does not exist; copy the data");
    first.ok(&format!("mkdir -p {path}/lost+found"));
    first.refuses(&choose, "is empty; copy the data");
    assert!(!first.ok("ctl volume list -p group").contains("abandoned"), "a refusal keeps the selected copy");
    first.ok(&format!("cp {path}.away/row {path}"));
    first.refuses(&format!("{choose} --empty"), "has data");
    first.ok(&choose);
    // That node's inventory now covers the path, and no event tells it of a change.
    for _ in 0..2 {
        first.ok(&format!("rm {path}/row"));
        let refusal = first.sh(&choose).expect(1).err;
        assert!(!refusal.contains("try again"), "{refusal}");
        first.ok(&format!("cp {path}.away/row {path}; {choose}"));
    }
    first.ok("ctl start group");
    assert_eq!(row(&cluster.hosts[other], "group-web-1").as_deref(), Some("kept"));
    let back = format!("ctl volume use group:{path} --node {} --yes", Cluster::node_name(home));
    first.refuses(&back, "was abandoned earlier");
    // No inventory covers the paths of a deleted project, and they can still be chosen.
    first.ok("ctl delete project group --yes");
    eventually("the first copy is chosen again", || first.sh(&back).exit == 0);
}

fn a_move_follows_the_file_and_can_be_repeated(cluster: &Cluster) {
    let first = &cluster.hosts[0];
    first.apply(&database("m", "data", "{}"));
    first.apply(&database("m", "data", "{name: v2}"));
    let from = host_of(cluster, "m-db-1");
    let to = if from == 1 { 2 } else { 1 };
    let (source, target) = (&cluster.hosts[from], &cluster.hosts[to]);
    put_row(source, "m-db-1", "second");
    let relocate = format!("ctl volume move m/data --to {} --yes", Cluster::node_name(to));

    // On this link the copy would take a minute.
    source.ok("docker exec m-db-1 dd if=/dev/urandom of=/data/large bs=1M count=64");
    cluster.switch.sh(&format!("tc qdisc add dev port{to} root tbf rate 10mbit burst 32k latency 20ms"));
    first.ok(&format!("{relocate} >said 2>&1 & echo $! >mover"));
    let incoming = "compgen -G 'data/wherry-copies/*/move-*'";
    until_says(target, incoming, "move-");
    first.ok("kill $(cat mover)");
    cluster.switch.sh(&format!("tc qdisc del dev port{to} root"));
    eventually("it runs where it was", || row(source, "m-db-1").as_deref() == Some("second"));
    eventually("nothing is left", || !target.ok("docker volume ls -q").contains("v2"));
    eventually("the part that was sent is removed", || target.sh(incoming).out.is_empty());

    source.ok("docker exec m-db-1 rm /data/large");
    first.ok(&relocate);
    assert_eq!(row(target, "m-db-1").as_deref(), Some("second"));
    first.ok("ctl delete project m --volumes --yes");
}

/// The volume of `db` could move, but that of `mixed` cannot, because its service also has an anonymous one.
fn a_drain_that_cannot_end_interrupts_nothing(cluster: &Cluster) {
    let (first, home) = (&cluster.hosts[0], &cluster.hosts[1]);
    let services = [mounting("db", &["a:/data"], ""), mounting("mixed", &["b:/data", "/cache"], "")];
    first.ok("ctl node drain pi; ctl node drain pi-3");
    first.apply(&(project("d", &services) + "volumes: {a: {}, b: {}}"));
    first.ok("ctl node activate pi; ctl node activate pi-3");
    let starts = || home.ok("docker inspect --format '{{.State.Running}} {{.State.StartedAt}}' d-db-1 d-mixed-1");
    let before = starts();
    first.refuses("ctl node drain pi-2 --move-volumes", "nothing was changed");
    assert_eq!(starts(), before);

    put_row(home, "d-db-1", "moved");
    first.ok("ctl node drain pi-2 --move-volumes --partial; ctl node activate pi-2");
    let to = host_of(cluster, "d-db-1");
    assert_ne!(to, 1);
    assert_eq!(row(&cluster.hosts[to], "d-db-1").as_deref(), Some("moved"));
    assert_eq!(host_of(cluster, "d-mixed-1"), 1);
    first.ok("ctl delete project d --volumes --yes");
}

fn data_on_a_lost_host_is_waited_for(cluster: &Cluster) {
    let (first, lost) = (&cluster.hosts[0], &cluster.hosts[2]);
    let path = |name| format!("{}/{name}", first.engine.beside().display());
    let services = [
        mounting("path", &[&format!("{}:/data", path("db"))], ""),
        mounting(
            "nfs",
            &[&format!("{}:/data", path("nfs"))],
            &format!("x-wherry: {{shared_storage: [{}]}}", path("nfs")),
        ),
        mounting("db", &["data:/data"], ""),
    ];
    first.ok("ctl node drain pi; ctl node drain pi-2");
    first.apply(&(project("p", &services) + "volumes: {data: {}}"));
    put_row(lost, "p-db-1", "saved");
    first.ok("ctl node activate pi-2; ctl volume backup p/data data.tar --yes");

    cluster.disconnect(2);
    eventually("shared storage fails over", || row(&cluster.hosts[1], "p-nfs-1").is_some());
    until_says(first, "ctl why p/path", "the task waits for pi-3");
    first.apply(&database("later", "data", "{}"));
    for waiting in ["p-path-1", "p-db-1"] {
        assert_eq!(row(&cluster.hosts[1], waiting), None, "{waiting}");
    }

    first.ok("ctl volume restore p/data data.tar --to pi-2 --yes");
    assert_eq!(row(&cluster.hosts[1], "p-db-1").as_deref(), Some("saved"));
    let created = cluster.hosts[1].ok("docker events --since 0 --until 0s -f event=start -f container=p-db-1 | wc -l");
    assert_eq!(created, "1", "it never ran without the data");

    cluster.reconnect(2);
    eventually("the lost host's containers are put right", || {
        row(lost, "p-db-1").is_none() && row(lost, "p-nfs-1").is_none()
    });
    assert_eq!(host_of(cluster, "p-path-1"), 2);
    assert_eq!(in_volume(lost, "p_data", "cat row"), "saved", "the old copy is kept");
}
