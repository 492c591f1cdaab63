//! The limits of image checks, of automatic updates and of the weekly summary.

use orchestrator::engine::image_updates::{
    CHECK_EVERY_MS, Due, UPDATE_WINDOW_MS, due, questions, spared_snapshots, used_by,
};
use orchestrator::engine::model::images::{
    BACKUPS_SPARED_MS, Credentials, ImageChange, ImageUpdate, REJECTED_KEPT, UPDATE_BACKUPS_KEPT, UpdateSnapshot,
};
use orchestrator::engine::model::{AlertChange, SettingsChange, StoredLogin};
use orchestrator::engine::{Command, Outcome, Rejection, Stamped, apply};
use orchestrator::explain::alerts::{SUMMARY_EVERY_MS, SUMMARY_LINES_MAX, SUMMARY_PROJECTS_MAX, image_summary};
use orchestrator::explain::images::status;
use orchestrator::raft::codec::seal_commands;
use proto::limits::{ALERT_CHANNELS_MAX, CHECKED_IMAGES_MAX, LOG_ENTRY_MAX_BYTES, RELEASES_KEPT};
use proto::revision::Wall;
use proto::spec::{AutoUpdate, MIN_AGE_DEFAULT_MS, ServiceSpec, auto_update_problems};
use proto::states::ImageState;
use std::sync::Arc;
use tests::sim::commands::channel;

use super::{Cluster, name, project, put, put_web, service, with_image};

/// From the cluster's start at 08:00 to the default schedule's first time.
const UNTIL_NIGHT_MS: u64 = 20 * 3_600_000;

fn digest(number: usize) -> String {
    format!("sha256:{number:064}")
}

fn pinned(image: &str, min_age_ms: Option<u64>) -> ServiceSpec {
    let auto_update = min_age_ms.map(|min_age_ms| AutoUpdate { min_age_ms, ..AutoUpdate::default() });
    let mut spec = with_image(image, ServiceSpec { auto_update, ..service(1) });
    Arc::make_mut(&mut spec.container).image_digest = digest(0);
    spec
}

impl Cluster {
    fn with_checks() -> Cluster {
        let mut cluster = Cluster::new();
        cluster.accept(ImageChange::Configure { checks: true }.into());
        cluster
    }

    /// `shop/web` runs, and has `auto_update`.
    fn with_auto_update(min_age_ms: u64) -> Cluster {
        let mut cluster = Cluster::with_nodes(1);
        cluster.accept(put_web(pinned("app:1", Some(min_age_ms))));
        for _ in 0..3 {
            cluster.start();
            cluster.pass(60_000);
        }
        cluster.answer(Ok(digest(1)));
        cluster
    }

    fn due_for_images(&self) -> Due {
        due(&self.state, self.now, self.wall())
    }

    /// To every question, whether it is due or not.
    fn answer(&mut self, answer: Result<String, String>) {
        for (lookup, question) in questions(&self.state, self.wall()) {
            self.accept(ImageChange::Checked { lookup, pins: question.pins, answer: answer.clone() }.into());
        }
    }

    fn image_update(&self, number: usize) -> Command {
        let shop = self.state.project(&name("shop")).expect("it was applied");
        let (uid, expected_release, images) = (shop.uid, shop.release, [("app:1".to_owned(), digest(number))].into());
        let update = ImageUpdate { uid, expected_release, images, snapshots: Vec::new(), is_automatic: true };
        ImageChange::Update { project: shop.name.clone(), update }.into()
    }

    fn image_states(&self) -> Vec<ImageState> {
        let all = self.state.projects().flat_map(|project| used_by(&self.state, project));
        all.map(|used| status(&self.state, &used, self.now, self.wall()).state).collect()
    }
}

#[test]
fn projects_share_one_lookup_a_day_unless_they_have_a_login() {
    let mut cluster = Cluster::with_checks();
    for number in 0..100 {
        let image = ["nginx:1", "docker.io/library/nginx:1"][number % 2];
        cluster.accept(put(project(&format!("p{number}"), [("web", pinned(image, None))])));
    }
    for _ in 0..2 {
        assert_eq!(cluster.due_for_images().lookups.len(), 1);
        cluster.answer(Ok(digest(1)));
        cluster.pass(CHECK_EVERY_MS - 1);
        assert_eq!(cluster.due_for_images(), Due { next: Some(Wall(cluster.wall().0 + 1)), ..Due::default() });
        cluster.pass(1);
    }
    cluster.answer(Ok(digest(1)));
    let login = StoredLogin { username: "ada".to_owned(), password: cluster.blob() };
    let change = SettingsChange::PutLogin { registry: "docker.io".to_owned(), login };
    cluster.accept(Command::ChangeSettings { project: Some(name("p0")), change });
    let asked = Vec::from_iter(cluster.due_for_images().lookups.into_keys().map(|lookup| lookup.credentials));
    assert_eq!(asked, [Credentials::OfProject(name("p0"))]);
    assert_eq!(cluster.image_states()[..2], [ImageState::Unknown, ImageState::Behind]);
}

#[test]
fn a_failed_check_makes_an_image_unknown_and_is_repeated_sooner() {
    let mut cluster = Cluster::with_checks();
    cluster.accept(put_web(pinned("app:1", None)));
    cluster.start();
    cluster.answer(Ok(digest(0)));
    assert_ne!(cluster.image_states(), [ImageState::Unknown]);
    for minutes in [15, 30, 60, 120, 240, 480, 960, 1_440, 1_440] {
        // The second is on request, and does not count.
        (0..2).for_each(|_| cluster.answer(Err("429".to_owned())));
        assert_eq!(cluster.image_states(), [ImageState::Unknown]);
        assert_eq!(cluster.due_for_images().next, Some(Wall(cluster.wall().0 + minutes * 60_000)));
        cluster.pass(minutes * 60_000);
    }
}

#[test]
fn the_checked_images_of_a_project() {
    let mut cluster = Cluster::with_checks();
    let images = |count: usize, first_automatic: usize| {
        let one = |n| (format!("s{n}"), pinned(&format!("app{n:03}:1"), (n >= first_automatic).then_some(0)));
        project("shop", (0..count).map(one))
    };
    cluster.accept(put(images(CHECKED_IMAGES_MAX + 1, CHECKED_IMAGES_MAX)));
    let lookups = cluster.due_for_images().lookups;
    assert_eq!(lookups.len(), CHECKED_IMAGES_MAX);
    assert!(lookups.keys().any(|lookup| lookup.image == format!("app{CHECKED_IMAGES_MAX}:1")), "it has `auto_update`");
    cluster.answer(Ok(digest(1)));
    cluster.restart();
    assert_eq!(cluster.image_states().iter().filter(|state| **state == ImageState::Unknown).count(), 1);
    assert_eq!([0, 1].map(|more| auto_update_problems(&images(CHECKED_IMAGES_MAX + more, 0)).len()), [0, 1]);

    cluster.accept(put_web(service(1)));
    cluster.accept(ImageChange::Forget(cluster.due_for_images().unused).into());
    assert!(cluster.state.image_checks().by_lookup.is_empty());
}

#[test]
fn the_oldest_rejected_digest_is_forgotten() {
    let mut cluster = Cluster::with_auto_update(0);
    for number in 1..=REJECTED_KEPT + 1 {
        cluster.answer(Ok(digest(number)));
        cluster.accept(cluster.image_update(number));
        let to = cluster.state.project(&name("shop")).map(|shop| shop.release - 1);
        cluster.accept(Command::UndoProject { project: name("shop"), to });
    }
    cluster.restart();
    cluster.answer(Ok(digest(2)));
    assert_eq!(cluster.image_states(), [ImageState::Rejected]);
    cluster.refuse(cluster.image_update(2), "was rolled back");
    cluster.answer(Ok(digest(1)));
    cluster.accept(cluster.image_update(1));
}

#[test]
fn the_backup_from_before_the_first_failed_update_outlasts_the_history() {
    let mut cluster = Cluster::with_auto_update(0);
    let update = |cluster: &mut Cluster, number: usize| {
        cluster.answer(Ok(digest(number)));
        let Command::ChangeImages { change } = cluster.image_update(number) else { unreachable!() };
        let ImageChange::Update { project, mut update } = (*change).clone() else { unreachable!() };
        update.snapshots = vec![UpdateSnapshot { id: format!("{number:08}"), target: "far".to_owned() }];
        cluster.accept(ImageChange::Update { project, update }.into());
    };
    let spared = |cluster: &Cluster| Vec::from_iter(spared_snapshots(&cluster.state, &name("shop")).cloned());
    for number in 1..=RELEASES_KEPT {
        update(&mut cluster, number);
        let to = cluster.state.project(&name("shop")).map(|shop| shop.release - 1);
        cluster.accept(Command::UndoProject { project: name("shop"), to });
    }
    cluster.restart();
    let used = used_by(&cluster.state, cluster.state.project(&name("shop")).unwrap());
    let detail = status(&cluster.state, &used[0], cluster.now, cluster.wall()).detail;
    assert!([1, RELEASES_KEPT].iter().all(|number| detail.contains(&format!("--snapshot {number:08}"))), "{detail}");

    (RELEASES_KEPT + 1..=UPDATE_BACKUPS_KEPT + 1).for_each(|number| update(&mut cluster, number));
    let kept = (1..=UPDATE_BACKUPS_KEPT + 1).filter(|number| *number != RELEASES_KEPT + 1);
    assert_eq!(spared(&cluster), Vec::from_iter(kept.map(|number| format!("{number:08}"))));
    cluster.pass(BACKUPS_SPARED_MS);
    cluster.answer(Ok(digest(1)));
    assert!(spared(&cluster).is_empty());
}

#[test]
fn an_update_begins_only_within_the_window() {
    let mut cluster = Cluster::with_auto_update(0);
    cluster.pass(UNTIL_NIGHT_MS - cluster.now.0 - 1);
    for (is_due, ms) in [(false, 1), (true, UPDATE_WINDOW_MS - 1), (true, 1), (false, 0)] {
        assert_eq!(!cluster.due_for_images().updates.is_empty(), is_due, "at {:?}", cluster.now);
        cluster.pass(ms);
    }
}

#[test]
fn a_jump_of_the_clock_does_not_shorten_min_age() {
    let mut cluster = Cluster::with_auto_update(MIN_AGE_DEFAULT_MS);
    let ahead_ms = MIN_AGE_DEFAULT_MS + UNTIL_NIGHT_MS;
    let (at, wall) = (cluster.now, Wall(cluster.wall().0 + ahead_ms));
    let (lookup, question) = questions(&cluster.state, wall).pop_first().unwrap();
    let check = ImageChange::Checked { lookup, pins: question.pins, answer: Ok(digest(1)) };
    let (mut jumped, update) = (cluster.state.clone(), cluster.image_update(1));
    apply(&mut jumped, &Stamped { at, wall, request: None, by: None, command: check.into() });
    assert!(due(&jumped, at, wall).updates.is_empty());
    let outcome = apply(&mut jumped, &Stamped { at, wall, request: None, by: None, command: update.clone() });
    assert!(matches!(&outcome, Outcome::Rejected(why) if why.to_string().contains("min_age")), "{outcome:?}");

    cluster.pass(ahead_ms);
    cluster.answer(Ok(digest(1)));
    assert_eq!(cluster.due_for_images().updates.len(), 1);
    cluster.accept(update);
}

#[test]
fn a_summary_at_its_limits_fits_a_log_entry() {
    let (mut cluster, without_channel) = (Cluster::with_checks(), SUMMARY_PROJECTS_MAX + 1);
    let url = cluster.blob();
    let put_channel = |name: &str, project| {
        let channel = Box::new(channel(url.clone(), project));
        Command::ChangeAlerts { change: AlertChange::PutChannel { name: name.to_owned(), channel, replace: false } }
    };
    cluster.accept(put_channel("ops", None));
    for number in 0..without_channel + ALERT_CHANNELS_MAX - 1 {
        let own = format!("p{number:03}-{}", "x".repeat(30));
        let one = |n| (format!("s{n}"), pinned(&format!("{}{n}:1", "x".repeat(240)), None));
        cluster.accept(put(project(&own, (0..SUMMARY_LINES_MAX + 2).map(one))));
        if number >= without_channel {
            cluster.accept(put_channel(&format!("c{number}"), Some(name(&own))));
        }
    }
    // As long as the leader lets a cause be.
    let fail = |cluster: &mut Cluster| cluster.answer(Err("\u{1f6a7}".repeat(100)));
    let summary = |cluster: &Cluster| image_summary(&cluster.state, cluster.now, cluster.wall());
    fail(&mut cluster);
    let change = summary(&cluster).unwrap();
    let ImageChange::Summarize { summary: alert, .. } = &change else { panic!("{change:?}") };
    assert_eq!(alert.affected.len(), SUMMARY_PROJECTS_MAX + ALERT_CHANNELS_MAX - 1);
    assert!(alert.next.contains("left out"), "{}", alert.next);
    assert!(alert.affected.values().all(|lines| lines[SUMMARY_LINES_MAX].ends_with(": and 2 more")));
    let stamped = Stamped { at: cluster.now, wall: cluster.wall(), request: None, by: None, command: change.into() };
    assert!(seal_commands(std::slice::from_ref(&stamped)).unwrap().len() < LOG_ENTRY_MAX_BYTES);

    // The second is a former leader's.
    cluster.accept(stamped.command.clone());
    cluster.accept(stamped.command);
    assert!(cluster.state.alerts().channels.values().all(|channel| channel.queue.iter().count() == 1));
    for (ms, is_due) in [(SUMMARY_EVERY_MS - 1, false), (1, true)] {
        cluster.pass(ms);
        fail(&mut cluster);
        assert_eq!(summary(&cluster).is_some(), is_due);
    }
}

#[test]
fn state_12_knows_nothing_of_image_updates() {
    let mut cluster = Cluster::of_version(12);
    cluster.accept(put_web(pinned("app:1", None)));
    let configure = ImageChange::Configure { checks: true }.into();
    for command in [configure, cluster.image_update(1), put_web(pinned("app:1", Some(0)))] {
        let outcome = cluster.ask(None, command);
        assert!(matches!(outcome, Outcome::Rejected(Rejection::TooNew { .. })), "{outcome:?}");
    }
    let mut newer = pinned("app:1", None);
    Arc::make_mut(&mut newer.container).image_digest = digest(1);
    cluster.accept(put_web(newer));
    cluster.accept(Command::UndoProject { project: name("shop"), to: Some(1) });
    assert!(cluster.state.projects().all(|project| project.images.is_empty()));
    assert_eq!(cluster.due_for_images(), Due::default());
}
