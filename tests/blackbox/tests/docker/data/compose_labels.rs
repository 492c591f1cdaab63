//! Containers have the labels by which tools group those of Compose, but Compose cannot remove them or their data.

use tests_blackbox::docker::engine_kind::EngineKind;

use super::setup::{database, one_host, put_row, row};

#[test]
fn down_with_volumes_in_an_old_directory_removes_nothing() {
    let host = one_host(EngineKind::Classic);
    let manifest = database("notes", "data", "{}");
    host.apply(&manifest);
    put_row(&host, "notes-db-1", "kept");
    let grouped =
        "docker ps -q -f label=com.docker.compose.project=notes.wherry -f label=com.docker.compose.service=db";
    let container = host.ok(grouped);
    assert_eq!(container.lines().count(), 1);

    // Compose 1 takes the project's name from the command line only.
    host.write("compose.yaml", &manifest.replace("name: notes", "version: '3.8'"));
    host.ok("docker-compose -p notes config >/dev/null; /usr/bin/docker-compose -p notes config >/dev/null");
    for compose in ["docker-compose", "/usr/bin/docker-compose"] {
        host.sh(&format!("{compose} -p notes down -v --remove-orphans"));
        assert_eq!(
            (host.ok(grouped), row(&host, "notes-db-1")),
            (container.clone(), Some("kept".to_owned())),
            "{compose}"
        );
    }
    // Without a file, Compose 2 finds all by its labels. Now no container keeps the volume in use.
    host.ok("ctl stop notes/db; rm compose.yaml");
    host.sh("docker-compose -p notes down -v --remove-orphans");
    host.apply(&manifest);
    assert_eq!(row(&host, "notes-db-1").as_deref(), Some("kept"));
}
