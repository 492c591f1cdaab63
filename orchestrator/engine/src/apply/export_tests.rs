//! Exports in State: replacement, and the events that each gets.

use proto_model::export::{Export, Signal};
use proto_model::id::BlobDigest;
use proto_model::limits::EVENTS_KEPT;
use proto_model::node::FEATURE_EXPORT;
use proto_model::revision::Wall;
use proto_model::spec::BlobKind;

use super::world::World;
use crate::Command;
use crate::model::export::ExportChange;
use crate::model::{Content, EventKind, EventSubject};
use crate::projection::exports::{for_nodes, next_events};

fn settings() -> Export {
    let (project, excluded, sample_ppm, since) = Default::default();
    Export {
        receiver: BlobDigest("9".repeat(64)),
        signals: Signal::ALL.into(),
        project,
        excluded,
        sample_ppm,
        multiline: false,
        since,
        widened: since,
    }
}

fn change(change: ExportChange) -> Command {
    Command::ChangeExport { name: "store".to_owned(), change: Box::new(change) }
}

fn put(settings: Export, replace: bool) -> Command {
    change(ExportChange::Put { settings, origin: "http://store".to_owned(), replace })
}

fn world(settings: Export) -> World {
    let mut world = World::of_version(11, None);
    let content = Content::Plain { bytes: Vec::new() };
    world.done(Command::PutBlob { digest: settings.receiver.clone(), kind: BlobKind::Config, content });
    world.register(1, "alpha", &[FEATURE_EXPORT]);
    world.at(1_000, put(settings, false));
    world
}

#[test]
fn a_replacement_keeps_the_positions_and_the_project() {
    let of_shop = Export { project: "shop".parse().ok(), ..settings() };
    let mut world = world(of_shop.clone());
    let before = world.0.export("store").cloned().unwrap();
    world.register(2, "beta", &[]);
    assert!(world.refused(put(of_shop.clone(), false)).to_string().contains("--replace"));
    assert!(world.refused(put(settings(), true)).to_string().contains("with --project shop"));
    assert_eq!(for_nodes(&world.0).len(), 1);
    world.at(2_000, put(Export { signals: [Signal::Events].into(), ..of_shop.clone() }, true));
    let after = world.0.export("store").unwrap();
    assert_eq!((after.settings.since, &after.events), (Wall(1_000), &before.events));
    assert!(for_nodes(&world.0).is_empty());
    for wall in [3_000, 4_000] {
        world.at(wall, put(of_shop.clone(), true));
        assert_eq!(for_nodes(&world.0)["store"].widened, Wall(3_000));
    }
}

#[test]
fn a_project_gets_only_its_own_events() {
    let excluded = ["shop/otel".parse().unwrap()].into();
    let mut state = world(Export { project: "shop".parse().ok(), excluded, ..settings() }).0;
    state.record(EventSubject::cluster("shop"), EventKind::ProjectApplied, String::new());
    for subject in [
        "shop",
        "shop/otel-run-6c7c27.1",
        "shop2/web",
        "shop.example.com",
        "shop/otel",
        "shop/otel.1",
        "shop/otel2.1",
        "blog/shop",
    ] {
        state.record(EventSubject::cluster(subject), EventKind::TaskRunning, String::new());
    }
    let export = state.export("store").unwrap();
    let batch = next_events(&state, &export.settings, &mut export.events.clone(), Wall(0));
    assert_eq!(Vec::from_iter(batch.events.iter().map(|(_, event)| &event.subject)), ["shop", "shop/otel2.1"]);
    assert_eq!(batch.through, state.events_made());
}

#[test]
fn dropped_events_are_counted_once() {
    let mut state = world(settings()).0;
    (0..EVENTS_KEPT + 7)
        .for_each(|number| state.record(EventSubject::cluster("shop"), EventKind::TaskRunning, number.to_string()));
    let mut progress = state.export("store").unwrap().events.clone();
    for _ in 0..2 {
        let batch = next_events(&state, &settings(), &mut progress, Wall(5));
        assert_eq!((&*batch.events[0].1.message, batch.events.len(), progress.status.lost_records), ("7", 500, 7));
    }
}

#[test]
fn events_that_were_dropped_between_kept_ones_are_counted_too() {
    let mut world = world(settings());
    world.done(Command::RaiseVersion { to: crate::POOLS });
    let (mut state, noisy) = (world.0, "noisy".parse::<proto_model::id::ProjectName>().unwrap());
    state.record(EventSubject::cluster("alpha"), EventKind::TaskRunning, "old".to_owned());
    (0..EVENTS_KEPT + 7).for_each(|number| state.record(&noisy, EventKind::TaskRunning, number.to_string()));
    let mut progress = state.export("store").unwrap().events.clone();
    let batch = next_events(&state, &settings(), &mut progress, Wall(5));
    // The node's registration and the old event are kept in the place of two more.
    assert_eq!((&*batch.events[0].1.message, &*batch.events[1].1.message), ("old", "9"));
    assert_eq!((batch.events.len(), batch.missed, progress.status.lost_records), (500, 9, 0));
}
