//! The commands of image updates, known since version 13, under the names of their fixtures.

use orchestrator_engine::model::Alert;
use orchestrator_engine::model::images::{
    Credentials, EquivalentImage, ImageChange, ImageUpdate, Lookup, UpdateSnapshot,
};
use orchestrator_engine::{Command, Outcome, Stamped, State, apply};
use proto::id::ProjectName;
use proto::revision::{Time, Wall};
use proto::spec::{AutoUpdate, ContainerSpec, ProjectSpec, ServiceSpec};
use proto::states::{AlertKind, Severity};
use std::sync::Arc;

use super::sample::every_command;

fn accept(state: &mut State, command: Command) {
    let outcome = apply(state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
}

/// The commands, and a State with an update that was undone, and with every part of an image's record.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let (image, digest) = (|| "app:1".to_owned(), |number: u8| format!("sha256:{number:064}"));
    let (shop, pins) = (|| "shop".parse::<ProjectName>().expect("a name"), || [digest(1)].into());
    let container = Arc::new(ContainerSpec { image: image(), image_digest: digest(1), ..ContainerSpec::default() });
    let auto_update = Some(AutoUpdate { min_age_ms: 0, ..AutoUpdate::default() });
    let web = ServiceSpec { container, auto_update, ..ServiceSpec::default() };
    let (services, (volumes, networks, directories, copies)) =
        ([("web".parse().expect("a name"), web)].into(), Default::default());
    let spec = Box::new(ProjectSpec { name: shop(), services, volumes, networks, directories, copies });
    let put = Command::PutProject { spec, expected_release: None, prune: true };
    let mut state = State::empty();
    for command in [every_command().remove(0).1, Command::RaiseVersion { to: 13 }, put.clone()] {
        accept(&mut state, command);
    }
    let update = ImageUpdate {
        uid: state.project(&shop()).expect("it was applied").uid,
        expected_release: 1,
        images: [(image(), digest(2))].into(),
        snapshots: vec![UpdateSnapshot { id: "7f".repeat(32), target: "offsite".to_owned() }],
        is_automatic: true,
    };
    let found = EquivalentImage { digest: digest(3), pins: pins(), architectures: ["x86_64".to_owned()].into() };
    let summary = Arc::new(Alert {
        kind: AlertKind::ImageSummary,
        severity: Severity::Warning,
        subject: "images".to_owned(),
        project: None,
        summary: "the weekly summary".to_owned(),
        cause: String::new(),
        next: String::new(),
        command: "ctl get images".to_owned(),
        affected: [(shop(), vec!["shop: image app:1 is behind".to_owned()])].into(),
    });
    let lookup = |credentials| Lookup { image: image(), credentials };
    let checked = |credentials, answer| ImageChange::Checked { lookup: lookup(credentials), pins: pins(), answer };
    let failed = ImageChange::Failed { project: shop(), image: image(), digest: digest(4), cause: "full".to_owned() };
    let changes = [
        ("configure-image-checks-13", ImageChange::Configure { checks: true }),
        ("image-checked-13", checked(Credentials::Anonymous, Ok(digest(2)))),
        ("image-check-failed-13", checked(Credentials::OfProject(shop()), Err("429".to_owned()))),
        ("forget-image-checks-13", ImageChange::Forget(vec![lookup(Credentials::OfCluster)])),
        ("update-images-13", ImageChange::Update { project: shop(), update }),
        ("image-equivalent-13", ImageChange::FoundEquivalent { project: shop(), image: image(), found }),
        ("image-update-failed-13", failed),
        ("summarize-images-13", ImageChange::Summarize { previous: None, summary }),
    ];
    let mut commands = Vec::from_iter(changes.map(|(name, change)| (name, Command::from(change))));
    commands.iter().for_each(|(_, command)| accept(&mut state, command.clone()));
    accept(&mut state, Command::UndoProject { project: shop(), to: Some(1) });
    assert!(state.projects().all(|project| project.images["app:1"].rejected == [digest(2)]));
    commands.push(("put-project-auto-update-13", put));
    (commands, state)
}
