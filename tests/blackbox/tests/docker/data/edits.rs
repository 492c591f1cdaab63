//! A volume is its name in Docker: the cluster follows edits of the file, and other projects do not get at it.

use proto::v1;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;

use super::setup::{database, in_volume, one_host, put_row, row};

#[test]
fn a_volume_is_judged_by_its_name_in_docker() {
    let host = one_host(EngineKind::Containerd);
    another_name_is_other_data(&host);
    a_renamed_key_is_the_same_data(&host);
    a_volume_that_became_external_is_kept(&host);
    another_project_needs_an_admin(&host);
    a_path_is_no_name_of_a_volume(&host);
}

fn another_name_is_other_data(host: &Host) {
    host.apply(&database("p", "data", "{}"));
    put_row(host, "p-db-1", "first");
    let plan = host.submit("plan", &database("p", "data", "{name: v2}")).expect(0);
    assert!((plan.out + &plan.err).contains("service `db` will use different data"));
    host.apply(&database("p", "data", "{name: v2}"));
    put_row(host, "p-db-1", "second");
    host.ok("ctl volume backup p/data data.tar --yes");
    assert_eq!(host.ok("tar -xOf data.tar ./row"), "second");
    assert_eq!(in_volume(host, "p_data", "cat row"), "first");
}

fn a_renamed_key_is_the_same_data(host: &Host) {
    host.apply(&database("p", "renamed", "{name: v2}"));
    for name in ["p/data", "p/renamed", "v2"] {
        assert_ne!(host.sh(&format!("ctl volume remove {name} --yes")).exit, 0, "{name}");
    }
    host.ok("ctl stop p/db");
    host.refuses("ctl volume remove p/renamed --yes", "whose Compose file refers to it");
    host.ok("ctl start p/db");
    assert_eq!(row(host, "p-db-1").as_deref(), Some("second"));
}

fn a_volume_that_became_external_is_kept(host: &Host) {
    host.apply(&database("p", "renamed", "{name: v2, external: true}"));
    host.ok("ctl delete project p --volumes --yes");
    assert_eq!(in_volume(host, "v2", "cat row"), "second");
}

fn another_project_needs_an_admin(host: &Host) {
    host.apply(&database("app_db", "data", "{}"));
    put_row(host, "app_db-db-1", "private");
    let team = database("team", "stolen", "{name: app_db_data}");
    for manifest in [&team, &database("app", "db_data", "{}")] {
        let refused = host.submit("apply", manifest).expect(1).err;
        assert!(refused.contains("belongs to project app_db"), "{refused}");
    }
    host.ok("ctl volume share app_db/app_db_data team");
    host.apply(&team);
    assert_eq!(row(host, "team-db-1").as_deref(), Some("private"));
    host.ok("ctl stop app_db/db; ctl delete project team --volumes --yes; ctl start app_db/db");
    assert_eq!(row(host, "app_db-db-1").as_deref(), Some("private"));
}

/// ctl refuses this by itself, so it goes through the API.
fn a_path_is_no_name_of_a_volume(host: &Host) {
    let mut spec = tests_blackbox::api::shop(Vec::new());
    let volume = v1::VolumeSpec { docker_name: Some("/a/path".to_owned()), external: true, ..Default::default() };
    spec.volumes.insert("data".to_owned(), volume);
    let apply = async {
        let socket = format!("unix://{}", host.path("run/api.sock"));
        let mut client = v1::control_client::ControlClient::connect(socket).await.expect("it answers");
        let request = Some(v1::RequestId { client: 1, sequence: 1 });
        client.apply_project(v1::ApplyProjectRequest { project: Some(spec), request, ..Default::default() }).await
    };
    let refused = tokio::runtime::Runtime::new().expect("a runtime").block_on(apply).expect_err("it is refused");
    assert!(format!("{refused:?}").contains("volumes.data.docker_name"), "{refused:?}");
}
