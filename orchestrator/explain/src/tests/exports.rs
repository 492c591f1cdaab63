//! The alerts of exports.

use proto_model::export::{Export, ExportStatus, Signal};
use proto_model::id::{BlobDigest, NodeId};
use proto_model::node::{FEATURE_EXPORT, NodeConditions};
use proto_model::revision::Wall;
use proto_model::spec::BlobKind;

use orchestrator_engine::Command;
use orchestrator_engine::apply::world::World;
use orchestrator_engine::model::Content;
use orchestrator_engine::model::export::ExportChange;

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
fn alerts_end_with_time_and_do_not_pass_to_a_new_export_of_the_name() {
    use crate::alerts::{Moment, conditions};

    let causes = |world: &World, wall| {
        let found = conditions(&world.0, &Moment { wall: Wall(wall), ..Moment::default() });
        Vec::from_iter(found.into_values().map(|condition| condition.alert.cause))
    };
    let mut world = world(settings());
    let (problem, last_loss) = ("refused".to_owned(), "a log was rotated".to_owned());
    let status =
        ExportStatus { since: Wall(1_000), problem, lost_records: 3, gaps: 0, last_loss, last_loss_at: Wall(2_000) };
    let reported = NodeConditions { exports: [("store".to_owned(), status)].into(), ..NodeConditions::default() };
    world.done(Command::ReportConditions { node: NodeId(1), conditions: reported });
    assert_eq!(causes(&world, 3_000), ["on alpha, a log was rotated", "alpha: refused"]);
    assert_eq!(causes(&world, 4_000_000), ["alpha: refused"]);
    world.done(change(ExportChange::Remove));
    world.at(2_500, put(settings(), false));
    world.register(2, "beta", &[]);
    assert_eq!(causes(&world, 3_000), ["beta: the agent is too old to export data; upgrade the agent"]);
}
