//! A channel whose receiver is away while one project raises more alerts than its queue holds.

use proto_model::id::BlobDigest;
use proto_model::spec::BlobKind;
use proto_model::states::{AlertKind, ChannelType, Severity};
use std::sync::Arc;

use super::alert_queue::QUEUE_MAX;
use super::world::World;
use crate::model::{Alert, AlertChange, AlertChannel, AlertStep, Content, EventKind, Notification};
use crate::{Command, POOLS};

fn change(world: &mut World, change: AlertChange) {
    world.done(Command::ChangeAlerts { change });
}

fn fire(world: &mut World, project: &str, count: usize) {
    let step = |number| {
        let [summary, cause, next, command] = Default::default();
        let (kind, severity, subject) = (AlertKind::BackupFailed, Severity::Warning, format!("{project}/v{number}"));
        let (project, affected) = (project.parse().ok(), Default::default());
        let alert = Alert { kind, severity, subject, project, summary, cause, next, command, affected };
        (format!("backup/{}", alert.subject), AlertStep::Fire(Arc::new(alert)))
    };
    change(world, AlertChange::Track((0..count).map(step).collect()));
}

/// The projects `shop` and `noisy` have raised 3 and 250 alerts.
fn flooded(version: u32, channel_type: ChannelType) -> World {
    let (mut world, url) = (World::of_version(version, None), BlobDigest("9".repeat(64)));
    let content = Content::Plain { bytes: Vec::new() };
    world.done(Command::PutBlob { digest: url.clone(), kind: BlobKind::Config, content });
    let (project, host, queue, delivered_at, last_error) = Default::default();
    let channel = Box::new(AlertChannel { channel_type, project, url, host, queue, delivered_at, last_error });
    change(&mut world, AlertChange::PutChannel { name: "team".to_owned(), channel, replace: false });
    fire(&mut world, "shop", 3);
    fire(&mut world, "noisy", 250);
    world
}

/// Empties the queue as a receiver does that takes four at a time.
fn deliver(world: &mut World) -> Vec<Notification> {
    let mut got = Vec::new();
    loop {
        let batch = Vec::from_iter(world.0.alerts().channels["team"].queue.iter().take(4).cloned());
        let Some(through) = batch.last().map(|last| last.number) else { return got };
        change(world, AlertChange::Delivered { name: "team".to_owned(), through, error: String::new() });
        got.extend(batch);
    }
}

#[test]
fn a_flood_pushes_out_only_its_own_alerts_and_the_receiver_is_told() {
    let mut world = flooded(POOLS, ChannelType::Slack);
    assert_eq!(world.0.events().filter(|event| event.kind == EventKind::AlertsDropped).count(), 1);
    let got = deliver(&mut world);
    let subjects = Vec::from_iter(got.iter().map(|one| one.alert.subject.as_str()));
    assert_eq!((&subjects[..4], got.len()), (&["shop/v0", "shop/v1", "shop/v2", "noisy/v53"][..], QUEUE_MAX + 1));
    assert_eq!(got[QUEUE_MAX].alert.summary, "channel team has dropped 53 of its notifications");
    assert!(world.0.alerts().dropped.is_empty() && world.replayed() == world.0);
}

#[test]
fn the_report_leaves_no_incident_open() {
    let got = deliver(&mut flooded(POOLS, ChannelType::PagerDuty));
    let reports = got.iter().filter(|one| one.alert.kind == AlertKind::AlertsDropped);
    assert_eq!(Vec::from_iter(reports.map(|one| one.ended.is_some())), [false, true]);
}

#[test]
fn older_entries_still_drop_the_oldest() {
    let got = deliver(&mut flooded(POOLS - 1, ChannelType::Slack));
    assert_eq!((got[0].alert.subject.as_str(), got.len()), ("noisy/v50", QUEUE_MAX));
}
