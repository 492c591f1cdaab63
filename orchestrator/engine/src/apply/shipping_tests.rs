//! Shipped images stay while a release uses them, belong to one project, and are kept on two nodes.

use proto_model::artifact::{ArtifactOrigin, ImageManifest, Manifest};
use proto_model::id::{BlobDigest, NodeId, ProjectName};
use proto_model::needs::{Ability, Permission};
use proto_model::pool::Pool;
use proto_model::spec::{ContainerSpec, Directory, DirectoryMode, Mount, MountSource, ProjectSpec, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::world::World;
use crate::Command;
use crate::model::{ArtifactChange, ArtifactKey, SettingsChange};
use crate::outcome::{Outcome, Rejection};
use crate::shipping::artifacts::{Maintenance, next_holders, pending_maintenance, second_holder, sources, used};
use crate::state::{POOLS, SHIPPING};

fn digest(digit: char) -> String {
    format!("sha256:{}", digit.to_string().repeat(64))
}

fn project(name: &str) -> ProjectName {
    name.parse().expect("a name")
}

fn image(config: char, layer: char) -> Manifest {
    let (config, layers) = (digest(config), vec![digest(layer)]);
    let one = ImageManifest { platform: "linux/amd64".into(), config, layers, engine_id: digest('e'), created_ms: 1 };
    Manifest::of_images("web:1", ArtifactOrigin::Built, vec![one])
}

fn held(name: &str, manifest: Manifest, node: u64) -> Command {
    let change = ArtifactChange::AddHolder { manifest, node: NodeId(node), sizes: Vec::new() };
    Command::ChangeArtifact { project: project(name), change }
}

fn three_nodes() -> World {
    let mut world = World::of_version(SHIPPING, None);
    for id in 1..=3 {
        world.register(id, &format!("h{id}"), &[Ability::Artifacts.feature()]);
    }
    world
}

fn release(world: &mut World, id: char) {
    let outcome = try_release(world, &[id]);
    assert!(matches!(outcome, Outcome::Project { .. }), "{outcome:?}");
}

fn service_of(id: char) -> ServiceSpec {
    let container = ContainerSpec { image: "web:1".to_owned(), image_id: digest(id), ..ContainerSpec::default() };
    ServiceSpec { container: Arc::new(container), replicas: 1, ..ServiceSpec::default() }
}

fn try_release(world: &mut World, ids: &[char]) -> Outcome {
    let services =
        ["web", "api"].into_iter().zip(ids).map(|(name, id)| (name.parse().expect("a name"), service_of(*id)));
    let spec = ProjectSpec {
        name: project("shop"),
        services: services.collect(),
        volumes: BTreeMap::new(),
        networks: BTreeSet::new(),
        directories: BTreeMap::new(),
        copies: BTreeMap::new(),
    };
    world.say(Command::PutProject { spec: Box::new(spec), expected_release: None, prune: false })
}

/// An image of one layer, which is a digit, and of an empty configuration, which is a letter.
fn measured(name: &str, config: char, layer: char, bytes: u64, node: u64) -> Command {
    let change =
        ArtifactChange::AddHolder { manifest: image(config, layer), node: NodeId(node), sizes: vec![bytes, 0] };
    Command::ChangeArtifact { project: project(name), change }
}

#[test]
fn images_have_a_share_and_a_sum_in_which_a_shared_layer_counts_once() {
    let (mut world, share) = (three_nodes(), Pool::Images.default_share());
    assert!(matches!(world.refused(measured("shop", 'a', '1', 1, 1)), Rejection::TooNew { .. }));
    world.done(Command::RaiseVersion { to: POOLS });
    world.done(measured("shop", 'a', '1', share, 1));
    world.done(measured("shop", 'b', '1', share, 1));
    assert_eq!(used(&world.0, &project("shop")), share);
    assert!(world.refused(measured("shop", 'c', '2', 1, 1)).to_string().contains("the project's share of 200.0 GiB"));
    for other in 1..Pool::Images.default_limit() / share {
        world.done(measured(&format!("p{other}"), 'a', '1', share, 1));
    }
    assert!(world.refused(measured("blog", 'a', '1', 1, 1)).to_string().contains("--all-projects"));
    let change = SettingsChange::Limit { pool: Pool::Images, bytes: Some(u64::MAX) };
    world.done(Command::ChangeSettings { project: None, change });
    world.done(measured("blog", 'a', '1', 1, 1));
    assert_eq!(world.replayed(), world.0);
}

#[test]
fn a_project_over_its_share_keeps_its_images_and_ships_releases_that_do_not_grow() {
    let (mut world, size) = (three_nodes(), 2 * Pool::Images.default_share());
    world.done(held("shop", image('a', '1'), 1));
    world.done(held("shop", image('a', '1'), 2));
    release(&mut world, 'a');
    world.done(Command::RaiseVersion { to: POOLS });
    assert_eq!(Vec::from_iter(pending_maintenance(&world.0).into_values()), [Maintenance::Measure]);
    world.done(measured("shop", 'a', '1', size, 1));
    world.done(held("shop", image('a', '1'), 3));
    assert_eq!((used(&world.0, &project("shop")), pending_maintenance(&world.0)), (size, [].into()));
    world.refused(measured("shop", 'b', '2', size + 1, 1));
    for (config, layer) in [('b', '2'), ('c', '3'), ('d', '4')] {
        world.done(measured("shop", config, layer, size, 1));
    }
    world.refused(measured("shop", 'f', '5', 1, 1));
    assert!(matches!(try_release(&mut world, &['a', 'b']), Outcome::Rejected(Rejection::Inadmissible(_))));
    release(&mut world, 'b');
    release(&mut world, 'a');
    // Nor can it grow by naming an image first, and uploading it afterwards.
    assert!(matches!(try_release(&mut world, &['a', 'f']), Outcome::Project { .. }));
    world.refused(measured("shop", 'f', '5', 1, 1));
}

#[test]
fn renewals_take_no_room_from_others_and_do_not_add_up_to_a_larger_release() {
    let (mut world, share) = (three_nodes(), Pool::Images.default_share());
    world.done(Command::RaiseVersion { to: POOLS });
    let change = SettingsChange::Limit { pool: Pool::Images, bytes: Some(2 * share) };
    world.done(Command::ChangeSettings { project: None, change });
    for (config, layer) in [('a', '1'), ('b', '2'), ('c', '3')] {
        world.done(measured("shop", config, layer, share, 1));
        release(&mut world, config);
    }
    world.done(measured("blog", 'a', '1', share, 1));
    // An image that a release names before its upload counts with the layers that the project has.
    assert!(matches!(try_release(&mut world, &['f']), Outcome::Project { .. }));
    world.refused(measured("shop", 'f', '1', share + 1, 1));
    world.0.projects.remove(&project("shop"));
    world.0.services.clear();
    assert!(matches!(try_release(&mut world, &['a', 'b', 'c']), Outcome::Rejected(Rejection::Inadmissible(_))));
}

#[test]
fn the_manifests_of_a_project_list_a_bounded_number_of_layers() {
    let mut world = three_nodes();
    world.done(Command::RaiseVersion { to: POOLS });
    let mut is_recorded = |number: usize| {
        let mut one = image('a', '1').images.remove(0);
        (one.config, one.layers) = (format!("sha256:{number:064}"), vec![digest('1'); 250]);
        let manifest = Manifest::of_images("web:1", ArtifactOrigin::Built, vec![one]);
        matches!(world.say(held("shop", manifest, 1)), Outcome::Done { .. })
    };
    assert_eq!((0..401).position(|number| !is_recorded(number)), Some(400));
}

#[test]
fn a_pinned_image_is_imported_and_copied_until_two_nodes_have_it() {
    let (mut world, key) = (three_nodes(), ArtifactKey::of(&project("shop"), &digest('a')));
    release(&mut world, 'a');
    assert_eq!(pending_maintenance(&world.0), [(key.clone(), Maintenance::Import("web:1".to_owned()))].into());
    world.done(held("shop", image('a', '1'), 2));
    assert_eq!(pending_maintenance(&world.0), [(key.clone(), Maintenance::Copy)].into());
    let artifact = world.0.artifact(&key).expect("it is recorded");
    assert_eq!(next_holders(&world.0, &key.project, artifact), [NodeId(1), NodeId(3)]);
    assert_eq!(second_holder(&world.0, &key.project, &image('b', '1'), NodeId(1)), Some(NodeId(2)), "it has the layer");
    assert_eq!(second_holder(&world.0, &key.project, &image('b', '1'), NodeId(2)), Some(NodeId(1)));
    world.done(held("shop", image('a', '1'), 3));
    assert_eq!(pending_maintenance(&world.0), [].into());
    let change = ArtifactChange::RemoveHolder { id: digest('a'), node: NodeId(2) };
    world.done(Command::ChangeArtifact { project: project("shop"), change });
    assert_eq!(pending_maintenance(&world.0), [(key, Maintenance::Copy)].into());
    assert_eq!(world.replayed(), world.0);
}

#[test]
fn only_what_no_kept_release_uses_and_nobody_has_sent_since_is_forgotten() {
    let mut world = three_nodes();
    let forget = |world: &World, id: char| {
        let modified = world.0.artifact(&ArtifactKey::of(&project("shop"), &digest(id))).expect("recorded").modified;
        Command::ChangeArtifact {
            project: project("shop"),
            change: ArtifactChange::Forget { id: digest(id), modified },
        }
    };
    for id in ['a', 'b', 'c'] {
        world.done(held("shop", image(id, '1'), 1));
    }
    release(&mut world, 'a');
    release(&mut world, 'b');
    assert!(!world.done(forget(&world, 'a')), "a rollback needs it");
    let late = forget(&world, 'c');
    world.done(held("shop", image('c', '1'), 1));
    assert!(!world.done(late), "an apply is about to use it");
    assert!(world.done(forget(&world, 'c')));
}

#[test]
fn a_digest_gives_neither_another_projects_layer_nor_other_content() {
    let mut world = three_nodes();
    world.done(held("shop", image('a', '1'), 1));
    assert_eq!(sources(&world.0, &project("shop"), &digest('1')), [(NodeId(1), digest('a'))].into());
    assert_eq!(sources(&world.0, &project("blog"), &digest('1')), [].into());
    assert!(matches!(world.refused(held("shop", image('a', '2'), 2)), Rejection::WrongState(_)));
}

#[test]
fn grants_are_per_project_and_a_secret_needs_its_content() {
    let mut world = three_nodes();
    let change = |change| Command::ChangeSettings { project: Some(project("shop")), change };
    let build = || BTreeSet::from([Permission::Build]);
    assert!(world.done(change(SettingsChange::Permissions { grant: build(), revoke: BTreeSet::new() })));
    assert_eq!(world.0.settings_of(Some(&project("shop"))).expect("it has a grant").granted, build());
    assert!(world.0.settings_of(Some(&project("blog"))).is_none());
    let lost = SettingsChange::PutSecret { name: "key".into(), digest: BlobDigest("0".repeat(64)), replace: false };
    assert!(matches!(world.refused(change(lost)), Rejection::WrongState(_)));
    assert!(world.done(change(SettingsChange::Permissions { grant: BTreeSet::new(), revoke: build() })));
    assert!(world.0.settings_of(Some(&project("shop"))).is_none(), "nothing is left of it");
}

#[test]
fn an_old_ctl_cannot_replace_the_volume_of_a_directory_by_its_own_path() {
    let mut world = three_nodes();
    let put = |source, directories| {
        let mounts = vec![Mount { source, target: "/data".to_owned(), read_only: false, selinux: None }];
        let container = ContainerSpec { image: "db:1".to_owned(), mounts, ..ContainerSpec::default() };
        let service = ServiceSpec { container: Arc::new(container), replicas: 1, ..ServiceSpec::default() };
        let spec = ProjectSpec {
            name: project("shop"),
            services: [("db".parse().expect("a name"), service)].into(),
            volumes: [("dir-data".to_owned(), Default::default())].into(),
            networks: BTreeSet::new(),
            directories,
            copies: BTreeMap::new(),
        };
        Command::PutProject { spec: Box::new(spec), expected_release: None, prune: false }
    };
    let volume = MountSource::Volume { name: "dir-data".to_owned(), nocopy: true, subpath: None };
    let outcome = world.say(put(volume, [("./data".to_owned(), Directory::of(DirectoryMode::Empty))].into()));
    assert!(matches!(outcome, Outcome::Project { .. }), "{outcome:?}");
    let path = MountSource::Bind { path: "/home/ada/shop/data".to_owned(), create: true, propagation: None };
    assert!(format!("{:?}", world.refused(put(path, BTreeMap::new()))).contains("as new as the cluster"));
}
