//! People and tools use Docker beside the cluster: they prune, delete volumes, and stop, copy and start containers.

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;

use super::setup::{delete_volume, in_volume, mounting, one_host, put_row, row, until_says};

fn with_a_row(kind: EngineKind) -> Host {
    let host = one_host(kind);
    host.apply(&(project("p", &[mounting("db", &["data:/data"], "restart: unless-stopped")]) + "volumes: {data: {}}"));
    put_row(&host, "p-db-1", "kept");
    host
}

#[track_caller]
fn until_it_has_its_row(host: &Host) {
    eventually("it runs with its data", || row(host, "p-db-1").as_deref() == Some("kept"));
}

#[test]
fn a_stopped_service_keeps_its_volume_or_is_told_that_it_is_gone() {
    // Docker 20 prunes named volumes unasked, and our holders have an image in either store.
    for kind in [EngineKind::Installed, EngineKind::Containerd] {
        let host = with_a_row(kind);
        host.ok("ctl stop p/db; docker volume prune --force; docker volume prune --force --filter all=1 || true");
        host.ok("ctl start p/db");
        until_it_has_its_row(&host);
        if kind == EngineKind::Containerd {
            a_deleted_volume_is_not_made_anew(&host);
            a_disk_that_is_not_mounted_is_waited_for(&host);
            the_hints_for_a_deleted_external_volume_work(&host);
        }
    }
}

fn a_deleted_volume_is_not_made_anew(host: &Host) {
    host.ok("ctl stop p/db");
    delete_volume(host, "p_data", "");
    until_says(host, "ctl events", "volume-missing");
    let doctor = host.sh("ctl doctor").expect(1).out;
    assert!(doctor.contains("volume p/data is missing") && !doctor.contains("only copy of p/data"), "{doctor}");
    host.ok("ctl start p/db --no-wait");
    until_says(host, "ctl why p/db", "no longer exists on its node");
    assert_eq!(host.ok("docker volume ls -q"), "");
    in_volume(host, "p_data", "true");
    host.refuses("echo good >data.tar; ctl volume backup p/data data.tar --yes", "is missing");
    assert_eq!(host.ok("cat data.tar"), "good");
    // An inventory that has seen our container at work does not call the volume empty.
    eventually("it can be chosen", || host.sh("ctl volume use p/data --empty --yes").exit == 0);
    eventually("it runs without data", || row(host, "p-db-1").as_deref() == Some(""));
}

fn the_hints_for_a_deleted_external_volume_work(host: &Host) {
    let refusal = || {
        host.ok("ctl stop ext/db");
        delete_volume(host, "old", "-f volume=old");
        host.refuses("ctl start ext/db", "before you restore it by hand, stop every service");
    };
    host.ok("docker volume create old");
    host.apply(&(project("ext", &[mounting("db", &["old:/data"], "")]) + "volumes: {old: {external: true}}"));

    refusal();
    host.ok("ctl stop ext/db");
    in_volume(host, "old", "sleep 2; echo restored >row");
    assert_eq!(row(host, "ext-db-1"), None);
    host.ok("ctl start ext/db");
    assert_eq!(row(host, "ext-db-1").as_deref(), Some("restored"));

    refusal();
    until_says(host, "ctl why ext/db", "`docker volume create old` on that node");
    host.ok("docker volume create --label team=a old");
    eventually("it runs without data", || row(host, "ext-db-1").as_deref() == Some(""));

    refusal();
    until_says(host, "ctl why ext/db", "on that node, and then `ctl volume use ext/old --empty`");
    host.ok("docker volume create old");
    until_says(host, "ctl volume use ext/old --empty --yes && echo accepted || true", "accepted");
    eventually("it runs without data", || row(host, "ext-db-1").as_deref() == Some(""));
}

/// Renaming stands in for unmounting: both leave another, empty directory at the path.
fn a_disk_that_is_not_mounted_is_waited_for(host: &Host) {
    host.ok("mkdir disk; echo mounted >disk/row");
    let mount = format!("{}/disk:/data", host.engine.beside().display());
    let manifest = project("disk", &[mounting("db", &[&mount], "")]);
    host.apply(&manifest);
    host.ok("ctl stop disk/db; mv disk unmounted; mkdir disk");
    host.refuses("ctl start disk/db", "is not the directory that previously held the data");
    host.ok("ctl delete project disk --yes");
    let refused = host.submit("apply", &manifest).expect(1).err;
    assert!(refused.contains("is not the directory that previously held the data"), "{refused}");
    assert_eq!(row(host, "disk-db-1"), None);
    host.ok("ctl stop disk/db; rmdir disk; mv unmounted disk; ctl start disk/db");
    assert_eq!(row(host, "disk-db-1").as_deref(), Some("mounted"));
    // A directory that was only emptied is the same one.
    host.ok("rm disk/row; ctl restart disk/db");
    host.ok("ctl stop disk/db; mv disk deleted; mkdir disk");
    host.refuses("ctl start disk/db", "--empty");
    host.ok(&format!("ctl volume use disk:{}/disk --empty --yes", host.engine.beside().display()));
    eventually("it runs without data", || row(host, "disk-db-1").as_deref() == Some(""));
}

#[test]
fn other_containers_never_write_beside_a_task_unasked() {
    let mut host = with_a_row(EngineKind::Classic);
    a_container_that_a_tool_stopped_stays_so(&mut host);
    a_foreign_writer_is_waited_for(&host);
    a_recreated_container_is_put_right(&host);
}

fn a_container_that_a_tool_stopped_stays_so(host: &mut Host) {
    host.ok("docker stop p-db-1");
    until_says(host, "ctl why p/db", "to start it, run `ctl start p/db`");
    assert_eq!(in_volume(host, "p_data", "sleep 2; cat row"), "kept");
    assert_eq!(row(host, "p-db-1"), None);
    assert!(host.ok("ctl events").contains("stopped from outside"));
    host.ok("docker start p-db-1");
    until_says(host, "ctl get tasks", "ready");

    host.ok("docker stop p-db-1");
    until_says(host, "ctl why p/db", "ctl start p/db");
    assert!(host.ok("ctl start p/db").contains("p/db starts"));
    until_it_has_its_row(host);

    host.engine.stop();
    host.engine.begin();
    until_it_has_its_row(host);
}

fn a_foreign_writer_is_waited_for(host: &Host) {
    host.ok("ctl stop p/db");
    host.ok(&format!("docker run -d --name saver --network none -v p_data:/data --entrypoint sleep {IMAGE} 900"));
    host.ok("ctl start p/db --no-wait");
    until_says(host, "ctl why p/db", "the container `saver` can write");
    assert_eq!(row(host, "p-db-1"), None);
    host.ok("ctl volume allow-writer p/data saver");
    until_it_has_its_row(host);
    let running = host.running_containers();
    host.refuses("ctl volume backup p/data data.tar --yes", "the container `saver`");
    host.refuses("ctl volume allow-writer p/data saver --revoke; ctl restart p/db", "would not start again");
    assert_eq!(host.running_containers(), running, "what is refused stops nothing");
    host.ok("docker rm -f saver");
}

/// As an updater does it: stop, remove, and create a container with the same name and labels from another image.
fn a_recreated_container_is_put_right(host: &Host) {
    let since = host.ok("date +%s.%N");
    let image = host.ok("docker inspect -f '{{.Image}}' p-db-1");
    let copy = host.ok(&format!(
        r#"docker inspect -f '{{{{range $k, $v := .Config.Labels}}}}{{{{$k}}}}={{{{$v}}}}{{{{println}}}}{{{{end}}}}' p-db-1 >labels
        docker commit $(docker create {IMAGE}) newer >/dev/null
        docker stop p-db-1 >/dev/null; docker rm p-db-1 >/dev/null
        docker create --name p-db-1 --label-file labels --network none -v p_data:/data --entrypoint sleep newer 900
        docker start p-db-1 >/dev/null || true"#
    ));
    eventually("the task runs its own image", || {
        host.sh("docker inspect -f '{{.Image}} {{.State.Running}}' p-db-1").out == format!("{image} true")
    });
    until_it_has_its_row(host);
    assert!(host.engine.attempt(&["inspect", &copy]).is_err(), "the copy is removed");
    until_says(host, "ctl events", "had put a copy in the container's place");
    let events =
        format!("docker events --since {since} --until 0s -f event=start -f event=die --format '{{{{.Action}}}}'");
    let actions = host.ok(&events);
    assert!(!actions.contains("start\nstart"), "two containers ran at once:\n{actions}");
}
