//! What a recovery of deleted volumes refuses, and what must not leave it half done.

use orchestrator::engine::model::Grantee;
use orchestrator::engine::model::deleted::{DELETED_VOLUMES_MAX, KEEP_DELETED_DEFAULT_MS, SetAsideChange};
use orchestrator::engine::plan::Change;
use orchestrator::engine::{Command, assignments};
use proto::id::SessionId;
use proto::inventory::{ForeignUser, Found};
use proto::spec::{MountSource, ServiceMode, ServiceSpec, VolumeSpec};
use proto::task_state::{Phase, TaskStatus};
use std::collections::BTreeSet;

use super::deleted_volumes::{Host, NODE, SECOND, configure, mounting, with_volumes};
use super::{name, project, put, service};

fn recover(project: &str, kept: &str) -> Command {
    let change = SetAsideChange::Recover { project: name(project), docker_name: kept.to_owned(), node: NODE };
    Command::ChangeSetAside { change }
}

fn ask(host: &mut Host, command: Command) {
    host.cluster.accept(command);
    host.work();
}

fn delete_shop(host: &mut Host, volumes: bool) {
    ask(host, Command::DeleteProject { project: name("shop"), volumes, expected_release: None });
}

fn first_volume(host: &Host) -> String {
    host.volumes.first().expect("there is one").clone()
}

fn named(docker_name: &str) -> [(String, VolumeSpec); 1] {
    [("data".to_owned(), VolumeSpec { docker_name: Some(docker_name.to_owned()), ..VolumeSpec::default() })]
}

fn holds(host: &Host, volume: &str) -> bool {
    assignments(&host.cluster.state, NODE, SessionId(1)).expect("the node exists").hold_volumes.contains(volume)
}

/// Each of two nodes keeps a deleted copy of `shop_data`. Returns its name.
fn deleted_on_two_nodes() -> (Host, String) {
    let mut host = Host::new();
    host.register(SECOND);
    host.second = Some(BTreeSet::new());
    let source = MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None };
    let mut spec =
        project("shop", [("db", mounting([source], ServiceSpec { mode: ServiceMode::Global, ..service(1) }))]);
    spec.volumes.insert("data".to_owned(), VolumeSpec::default());
    ask(&mut host, put(spec));
    delete_shop(&mut host, true);
    assert_eq!(host.cluster.state.deleted_volumes().count(), 2);
    let kept = first_volume(&host);
    (host, kept)
}

#[test]
fn no_part_of_a_deletion_expires_while_a_lost_node_prevents_its_recovery() {
    for is_given_up in [false, true] {
        let (mut host, kept) = deleted_on_two_nodes();
        host.lose(SECOND);
        host.cluster.pass(3 * KEEP_DELETED_DEFAULT_MS);
        host.cluster.refuse(recover("shop", &kept), "Wait for that node");
        assert!(!host.cluster.plan().changes.iter().any(|one| matches!(one.change, Change::PurgeVolume { .. })));
        if is_given_up {
            host.cluster.accept(Command::RemoveNode { node: SECOND });
            host.second = None;
        }
        host.work();
        assert!(host.has_after(KEEP_DELETED_DEFAULT_MS - 1, &kept));
        assert!(!host.has_after(1, &kept));
        assert_eq!(host.cluster.state.deleted_volumes().count(), 0);
    }
}

#[test]
fn the_nodes_reports_finish_a_recovery_whose_leader_has_died() {
    let (mut host, kept) = deleted_on_two_nodes();
    host.cluster.accept(recover("shop", &kept));
    host.cluster.restart();
    host.volumes = ["shop_data".to_owned()].into();
    host.second = Some(host.volumes.clone());
    host.work();
    assert_eq!(host.cluster.state.volumes().filter(|volume| volume.is_live()).count(), 2);
    assert!(holds(&host, "shop_data"));
}

#[test]
fn data_that_replaces_what_a_deleted_project_has_left_gets_a_holder() {
    let mut host = Host::new();
    let kept = host.delete_one();
    ask(&mut host, with_volumes("shop", [("v0".to_owned(), VolumeSpec::default())]));
    delete_shop(&mut host, false);
    assert!(!holds(&host, "shop_v0"));
    host.cluster.accept(recover("shop", &kept));
    assert!(holds(&host, "shop_v0"));
}

#[test]
fn a_recovery_leaves_no_emptied_volume_and_replaces_no_data_of_another_compose_project() {
    let mut host = Host::new();
    let kept = host.delete_one();
    let users = vec![ForeignUser { name: "look".to_owned(), running: false, writes: false }];
    host.details = [(kept.clone(), Found { users, ..Found::default() })].into();
    host.work();
    host.cluster.refuse(recover("shop", &kept), "remove that container first");
    host.volumes.insert("shop_v0".to_owned());
    host.details = [("shop_v0".to_owned(), Found { compose_project: "other".to_owned(), ..Found::default() })].into();
    host.work();
    host.cluster.refuse(recover("shop", &kept), "for project other");
}

#[test]
fn a_guest_cannot_pass_its_own_volume_off_as_replaced_data_of_a_shared_one() {
    let (mut host, forged) = (Host::new(), "shop_data.previous-1");
    ask(&mut host, with_volumes("shop", named("shop_data")));
    let grantee = Grantee::Project(name("guest"));
    ask(
        &mut host,
        Command::GrantVolume { project: name("shop"), name: "shop_data".to_owned(), grantee, granted: true },
    );
    host.volumes.insert(forged.to_owned());
    host.details = [(forged.to_owned(), Found { project: "guest".to_owned(), ..Found::default() })].into();
    host.work();
    assert_eq!(host.cluster.state.copies(&name("guest"), "shop_data").len(), 1);
    host.cluster.refuse(recover("guest", forged), "belongs to project shop");
}

#[test]
fn anonymous_data_whose_replica_is_unknown_can_only_be_mounted_by_its_name() {
    let (mut host, kept) = (Host::new(), format!("{}.deleted-7", "a".repeat(64)));
    host.volumes.insert(kept.clone());
    host.details = [(kept.clone(), Found { project: "shop".to_owned(), ..Found::default() })].into();
    host.work();
    host.cluster.refuse(recover("shop", &kept), &format!("`name: {kept}`"));
    ask(&mut host, with_volumes("shop", named(&kept)));
    assert!(host.cluster.state.records_of(&kept).any(|volume| host.cluster.state.is_volume_used(volume)));
}

#[test]
fn no_hint_leads_past_the_limit_at_which_the_wanted_data_is_purged() {
    let mut host = Host::new();
    let start = |host: &mut Host, letter: char| {
        host.cluster.accept(put(project("shop", [("db", service(1))])));
        host.cluster.settle();
        let volumes =
            (0..=DELETED_VOLUMES_MAX / 2).map(|number| (format!("/m{number}"), format!("{letter}{number:063}")));
        let status = TaskStatus { phase: Phase::Running, volumes: volumes.collect(), ..TaskStatus::default() };
        host.cluster.report(|_| Some(status.clone()));
        host.work();
    };
    start(&mut host, 'a');
    delete_shop(&mut host, true);
    let kept = first_volume(&host);
    start(&mut host, 'b');
    host.cluster.refuse(recover("shop", &kept), "its oldest would be purged");
    host.cluster.accept(configure(0));
    host.cluster.refuse(recover("shop", &kept), "ctl volume remove");
}
