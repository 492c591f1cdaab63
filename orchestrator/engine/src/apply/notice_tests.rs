//! Which notices a project remembers, and in which order they come.

use proto_model::compat::versions::KNOWN_NOTICES;
use proto_model::digest::hash_u64;
use proto_model::spec::{ContainerSpec, Mount, MountSource, ProjectSpec, ServiceSpec};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::world::World;
use crate::Command;
use crate::command::{ApplyContext, Omitted};
use crate::notice::{NOTICES_KEPT, NoticeKind, Notices};
use crate::outcome::Outcome;

fn spec(service: &str, image: &str) -> ProjectSpec {
    let source = MountSource::Volume { name: service.to_owned(), nocopy: false, subpath: None };
    let mounts = vec![Mount { source, target: "/data".to_owned(), read_only: false, selinux: None }];
    let container = Arc::new(ContainerSpec { image: image.to_owned(), mounts, ..ContainerSpec::default() });
    let own = ServiceSpec { container, ..ServiceSpec::default() };
    let (networks, directories, copies) = Default::default();
    let (services, volumes) =
        ([(service.parse().unwrap(), own)].into(), [(service.to_owned(), Default::default())].into());
    ProjectSpec { name: "shop".parse().unwrap(), services, volumes, networks, directories, copies }
}

/// The notices, and the hashes that the project has afterwards.
fn put(
    world: &mut World,
    spec: ProjectSpec,
    omitted: Omitted,
    said: impl IntoIterator<Item = u64>,
) -> (Vec<String>, BTreeSet<u64>) {
    let context = Box::new(ApplyContext { known_notices: said.into_iter().collect(), ..ApplyContext::default() });
    let (name, spec) = (spec.name.clone(), Box::new(spec));
    match world.say(Command::PutRelease { spec, expected_release: None, omitted, source: None, preview: None, context })
    {
        Outcome::Project { notices, .. } => (notices, world.0.project(&name).unwrap().known_notices.clone()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_project_has_the_hashes_of_its_last_release_up_to_a_limit() {
    let world = &mut World::of_version(KNOWN_NOTICES, None);
    assert_eq!(put(world, spec("web", "app:1"), Omitted::Kept, [1, 2]).1, [1, 2].into());
    assert_eq!(put(world, spec("web", "app:1"), Omitted::Kept, [3]).1, [1, 2].into(), "it made no release");
    assert_eq!(put(world, spec("web", "app:2"), Omitted::Kept, [2, 3]).1, [2, 3].into());
    assert_eq!(put(world, spec("web", "app:3"), Omitted::Untouched, [4]).1, [2, 3, 4].into());
    assert_eq!(put(world, spec("web", "app:4"), Omitted::Untouched, 10..999).1.len(), NOTICES_KEPT);
    let (notices, known) = put(world, spec("api", "app:1"), Omitted::Kept, []);
    let leftover = notices.iter().find(|text| text.contains("is not in the file any more")).expect("web stays");
    assert_eq!(known, [hash_u64(leftover)].into());
}

#[test]
fn only_a_reminder_may_be_left_out_and_data_comes_first() {
    let of = |all: &[(NoticeKind, &str)]| {
        let mut notices = Notices::default();
        all.iter().for_each(|(kind, text)| notices.add(*kind, [(*text).to_owned()]));
        notices
    };
    let mut engine =
        of(&[(NoticeKind::Reminder, "again"), (NoticeKind::OtherData, "empty"), (NoticeKind::Advice, "again")]);
    assert_eq!(Vec::from_iter(engine.known()), [hash_u64(&"again")]);
    engine.tidy();
    let api =
        of(&[(NoticeKind::Adapted, "default"), (NoticeKind::CopiesEnded, "no backup"), (NoticeKind::Advice, "again")]);
    assert_eq!(api.around(engine.texts()), ["no backup", "empty", "again", "default"]);
}
