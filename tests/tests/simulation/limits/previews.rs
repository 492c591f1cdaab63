//! The limits of previews, and what ends or holds one.

use orchestrator::engine::command::Omitted;
use orchestrator::engine::git::previews::{link, unannounced};
use orchestrator::engine::git::sources::stopped_service;
use orchestrator::engine::model::calls::NetworkChange;
use orchestrator::engine::model::gateway::GatewayChange;
use orchestrator::engine::model::preview::{PreviewChange, PreviewPhase, PreviewSettings, PullRequestMarks};
use orchestrator::engine::model::source::SourceChange;
use orchestrator::engine::model::{LifecycleAction, Quota, RecoveryStep, SettingsChange};
use orchestrator::engine::placement::filter::PREVIEW_TASKS_MAX;
use orchestrator::engine::{Command, Outcome, Rejection, assignments};
use orchestrator::explain;
use orchestrator::explain::alerts::{self, Moment};
use orchestrator::explain::preview::notices;
use proto::assignment::Desired;
use proto::id::{NodeId, ServerId, SessionId};
use proto::inventory::Inventory;
use proto::node::NodeConditions;
use proto::pool::Pool;
use proto::preview::{POLICIES_MAX, PREVIEWS_MAX, PREVIEWS_PER_PROJECT_MAX, PULL_REQUESTS_MAX, adapt};
use proto::route::{BasicAuth, Middleware};
use proto::spec::{BlobKind, FileMount, Mount, MountSource, ProjectSpec, ServiceSpec, VolumeSpec};
use proto::task_state::{Phase, TaskStatus};
use std::collections::BTreeMap;
use std::sync::Arc;
use tests::sim::commands::{due_for_previews, preview_settings, source_settings, what_runs};

use super::{Cluster, name, project, put, service};

const DEMO: &str = "shop-demo";

pub(super) fn of(parent: impl AsRef<str>, change: PreviewChange) -> Command {
    Command::ChangePreview { parent: name(parent), change: Box::new(change) }
}

fn enable(parent: impl AsRef<str>, settings: PreviewSettings) -> Command {
    of(parent, PreviewChange::Enable { settings, replace: false })
}

fn open(project: impl AsRef<str>) -> Command {
    of(project.as_ref().split('-').next().expect("a word"), PreviewChange::Open(name(&project)))
}

pub(super) fn with_data(project_name: &str) -> ProjectSpec {
    let (mut db, source) = (service(1), MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None });
    let mount = Mount { source, target: "/data".to_owned(), read_only: false, selinux: None };
    Arc::make_mut(&mut db.container).mounts.push(mount);
    ProjectSpec { volumes: [("data".to_owned(), VolumeSpec::default())].into(), ..project(project_name, [("db", db)]) }
}

impl Cluster {
    /// One node, on which `shop` runs with its data.
    pub(super) fn with_previews(settings: PreviewSettings) -> Cluster {
        let mut cluster = Cluster::with_nodes(1);
        cluster.accept(put(with_data("shop")));
        cluster.accept(enable("shop", settings));
        cluster.run();
        cluster
    }

    /// The release for the preview that has this spec's name now.
    fn release(&self, mut spec: ProjectSpec) -> Command {
        let terms = self.state.preview_terms(&spec.name).expect("it is open");
        adapt(&mut spec, &terms);
        let (spec, preview) = (Box::new(spec), Some(terms.id));
        Command::PutRelease {
            spec,
            expected_release: None,
            omitted: Omitted::Pruned,
            source: None,
            preview,
            context: Box::default(),
        }
    }

    pub(super) fn deploy(&mut self, spec: ProjectSpec) {
        self.accept(open(spec.name.as_str()));
        self.accept(self.release(spec));
        self.run();
    }

    /// The leader and the nodes do all that is due.
    pub(super) fn run(&mut self) {
        for _ in 0..8 {
            for command in due_for_previews(&self.state, self.wall()) {
                self.accept(command);
            }
            let asked = assignments(&self.state, NodeId(1), SessionId(1)).map(|set| set.asked_data);
            if let Some(inventory) = asked.map(|asked| Box::new(Inventory { asked, ..Inventory::default() })) {
                self.accept(Command::ReportInventory { node: NodeId(1), inventory });
            }
            self.start();
            let ended = TaskStatus { phase: Phase::Stopped, ..TaskStatus::default() };
            self.report(|task| {
                (task.desired != Desired::Run && task.status.phase != Phase::Stopped).then(|| ended.clone())
            });
            let removing = self.state.volumes().filter(|volume| volume.removing);
            let removed_volumes = Vec::from_iter(removing.map(|volume| volume.docker_name.clone()));
            if !removed_volumes.is_empty() {
                self.accept(conditions(NodeConditions { removed_volumes, ..NodeConditions::default() }));
                self.settle();
                self.accept(conditions(NodeConditions::default()));
            }
            self.pass(2_000);
        }
    }

    pub(super) fn previews(&self) -> Vec<String> {
        self.state.previews().map(|(project, _)| project.to_string()).collect()
    }

    /// The projects with a running task, and those with a volume.
    pub(super) fn present(&self) -> [Vec<String>; 2] {
        let running = self.state.tasks().filter(|task| task.desired == Desired::Run);
        let volumes = self.state.volumes().map(|volume| volume.key.project.to_string());
        [running.map(|task| task.service.project.to_string()).collect(), volumes.collect()]
    }

    pub(super) fn follow_forge(&mut self) {
        let change = Box::new(SourceChange::Put { settings: source_settings(&self.blob()), replace: false });
        self.accept(Command::ChangeSource { project: name("shop"), change });
    }

    pub(super) fn list(&mut self, open: Result<BTreeMap<u64, String>, String>) {
        self.accept(self.listing(open, PullRequestMarks::default()));
        self.run();
    }

    fn listing(&self, open: Result<BTreeMap<u64, String>, String>, marks: PullRequestMarks) -> Command {
        let configured = self.state.source(&name("shop")).expect("it has one").configured;
        of("shop", PreviewChange::Listed { configured, open, marks })
    }

    /// Each pull request has a commit of its own.
    fn list_marked(&mut self, numbers: &[u64], marks: PullRequestMarks) {
        self.accept(self.listing(Ok(numbers.iter().map(|number| (*number, format!("{number:040}"))).collect()), marks));
        self.run();
    }

    /// Posts the statuses that are due, and returns the numbers of their pull requests.
    fn announce(&mut self) -> Vec<u64> {
        let due = unannounced(&self.state, &name("shop"));
        for (number, commit) in due.clone() {
            self.accept(of("shop", PreviewChange::Announced { number, commit }));
        }
        due.into_iter().map(|(number, _)| number).collect()
    }

    fn notices(&self) -> String {
        notices(&self.state, &name("shop"), self.state.preview_policy(&name("shop")).expect("a policy")).join("\n")
    }
}

fn conditions(conditions: NodeConditions) -> Command {
    Command::ReportConditions { node: NodeId(1), conditions }
}

fn pull_requests(numbers: impl IntoIterator<Item = u64>, commit: &str) -> Result<BTreeMap<u64, String>, String> {
    Ok(numbers.into_iter().map(|number| (number, commit.repeat(40))).collect())
}

#[test]
fn projects_with_previews() {
    let refused = Cluster::of_version(11).ask(None, enable("shop", preview_settings(1)));
    assert!(matches!(refused, Outcome::Rejected(Rejection::TooNew { .. })), "{refused:?}");
    let (add, remove) =
        (|n| enable(format!("p{n}"), preview_settings(1)), |n| of(format!("p{n}"), PreviewChange::Disable));
    Cluster::new().fill_twice(POLICIES_MAX, "projects with previews are allowed", &add, &remove);
}

#[test]
fn previews_of_a_project_and_of_all() {
    let (mut cluster, each) = (Cluster::new(), PREVIEWS_PER_PROJECT_MAX as usize);
    for n in 0..=PREVIEWS_MAX / each {
        cluster.accept(enable(format!("p{n}"), preview_settings(PREVIEWS_PER_PROJECT_MAX)));
    }
    (0..PREVIEWS_MAX).for_each(|n| _ = cluster.accept(open(format!("p{}-v{n}", n / each))));
    cluster.restart();
    cluster.refuse(open("p0-more"), "may have at most 100 previews");
    cluster.refuse(open("p3-more"), "previews are allowed in a cluster");
    (0..each).for_each(|n| _ = cluster.accept(of("p0", PreviewChange::Remove(name(format!("p0-v{n}"))))));
    cluster.refuse(open("p0-more"), "are still being removed");
    cluster.run();
    cluster.accept(open("p0-more"));
}

#[test]
fn the_newest_pull_requests_get_the_places_and_a_failed_listing_removes_nothing() {
    let mut cluster = Cluster::with_previews(preview_settings(2));
    cluster.follow_forge();
    cluster.list(pull_requests(1..=3, "a"));
    assert!(
        cluster.notices().contains("no preview for pr-1: project shop may have at most 2"),
        "{}",
        cluster.notices()
    );
    let too_many = pull_requests(10..=10 + PULL_REQUESTS_MAX as u64, "a");
    for (listing, cause) in [(Err("502".to_owned()), "502"), (too_many, "more than 500 pull requests")] {
        cluster.list(listing);
        assert_eq!(cluster.previews(), ["shop-pr-2", "shop-pr-3"]);
        assert!(cluster.notices().contains(cause), "{}", cluster.notices());
    }
    cluster.list(pull_requests([1, 3], "a"));
    assert_eq!(cluster.previews(), ["shop-pr-1", "shop-pr-3"]);
}

#[test]
fn drafts_give_way_and_a_commit_without_a_place_is_told_once() {
    let drafts = |numbers: &[u64]| PullRequestMarks { drafts: numbers.iter().copied().collect(), ..Default::default() };
    let mut cluster = Cluster::with_previews(preview_settings(2));
    cluster.follow_forge();
    cluster.list_marked(&[1, 2, 3], drafts(&[2, 3]));
    assert_eq!(cluster.previews(), ["shop-pr-1", "shop-pr-3"]);
    assert_eq!(cluster.announce(), [2]);
    cluster.restart();
    cluster.list_marked(&[1, 2, 3], drafts(&[2, 3]));
    assert!(cluster.announce().is_empty());

    cluster.list_marked(&[1, 2, 3, 4], drafts(&[3]));
    assert_eq!(cluster.previews(), ["shop-pr-1", "shop-pr-4"]);
    assert!(cluster.notices().contains("no preview for pr-3: drafts give way"), "{}", cluster.notices());
    assert_eq!(cluster.announce(), [3]);
    cluster.list_marked(&[1, 2, 3, 4], drafts(&[1, 3]));
    assert_eq!(cluster.previews(), ["shop-pr-2", "shop-pr-4"]);
    assert_eq!(cluster.announce(), [1]);
    cluster.list_marked(&[1, 2, 3, 4], drafts(&[2, 3]));
    assert_eq!(cluster.announce(), [2]);
}

#[test]
fn a_label_chooses_the_pull_requests() {
    let label = || Some("preview".to_owned());
    let without = |number: u64| PullRequestMarks { label: label(), unlabelled: [number].into(), drafts: [].into() };
    let settings = PreviewSettings { label: label(), ..preview_settings(2) };
    let refused = Cluster::of_version(12).ask(None, enable("shop", settings.clone()));
    assert!(matches!(refused, Outcome::Rejected(Rejection::TooNew { .. })), "{refused:?}");
    let mut cluster = Cluster::with_previews(preview_settings(2));
    cluster.follow_forge();
    cluster.list(pull_requests([1], "a"));
    cluster.refuse(enable("shop", settings.clone()), "add --replace");
    cluster.accept(of("shop", PreviewChange::Enable { settings, replace: true }));
    cluster.refuse(cluster.listing(pull_requests([1, 2], "a"), PullRequestMarks::default()), "the label has changed");
    assert_eq!(cluster.previews(), ["shop-pr-1"]);

    cluster.list_marked(&[1, 2], without(1));
    assert_eq!(cluster.previews(), ["shop-pr-2"]);
    assert!(cluster.notices().contains("pr-1: only pull requests with the label"), "{}", cluster.notices());
    assert!(cluster.announce().is_empty());
    cluster.accept(enable("shop", preview_settings(2)));
    assert_eq!(cluster.previews(), ["shop-pr-1", "shop-pr-2"]);
}

#[test]
fn a_preview_without_a_link_says_how_to_choose_one() {
    let mut cluster = Cluster::with_previews(preview_settings(2));
    cluster.deploy(project(DEMO, [("web", service(1))]));
    assert!(cluster.notices().contains("ctl preview enable shop --link SERVICE:PORT"), "{}", cluster.notices());
    cluster.accept(enable("shop", PreviewSettings { link: "web:3000".parse().ok(), ..preview_settings(2) }));
    cluster.deploy(project(DEMO, [("web", service(1))]));
    assert_eq!(link(&cluster.state, &name(DEMO)).as_deref(), Some("https://web--shop-demo.apps.example.net"));
    assert!(!cluster.notices().contains("no link"), "{}", cluster.notices());
}

#[test]
fn an_expired_preview_returns_only_with_a_commit_or_a_reset() {
    let mut cluster = Cluster::with_previews(preview_settings(2));
    cluster.follow_forge();
    cluster.list(pull_requests([1, 2], "a"));
    cluster.pass(86_400_000);
    cluster.list(pull_requests([1, 2], "a"));
    assert_eq!(cluster.previews(), [""; 0]);
    cluster.accept(of("shop", PreviewChange::Reset(name("shop-pr-1"))));
    assert_eq!(cluster.previews(), ["shop-pr-1"]);
    cluster.list(pull_requests([1, 2], "b"));
    assert_eq!(cluster.previews(), ["shop-pr-1", "shop-pr-2"]);
}

#[test]
fn previews_outlast_the_source_of_their_pull_requests() {
    let mut cluster = Cluster::with_previews(preview_settings(2));
    cluster.follow_forge();
    cluster.list(pull_requests([1], "a"));
    cluster.accept(Command::ChangeSource { project: name("shop"), change: Box::new(SourceChange::Remove) });
    cluster.run();
    assert_eq!((cluster.previews(), cluster.state.sources().count()), (vec!["shop-pr-1".to_owned()], 0));
    cluster.follow_forge();
    cluster.list(pull_requests([1], "a"));
    cluster.list(pull_requests([], "a"));
    assert_eq!(cluster.previews(), [""; 0]);
}

#[test]
fn a_restored_preview_does_not_capture_a_later_project_of_its_name() {
    for is_replaced in [false, true] {
        let mut cluster = Cluster::with_previews(preview_settings(2));
        cluster.deploy(with_data(DEMO));
        let backup = cluster.state.clone();
        if is_replaced {
            cluster.accept(of("shop", PreviewChange::Remove(name(DEMO))));
            cluster.run();
            cluster.accept(put(with_data(DEMO)));
        }
        cluster.deploy(with_data("shop-other"));
        let lost = std::mem::replace(&mut cluster.state, backup);
        cluster.accept(Command::Recover { step: RecoveryStep::Restore { server: ServerId(9), new_key: false } });
        let reports = what_runs(&cluster.state, &lost, lost.node(NodeId(1)).expect("it has joined"));
        for command in reports.into_iter().chain([Command::Recover { step: RecoveryStep::Adopt { force: false } }]) {
            cluster.accept(command);
        }
        assert_eq!(cluster.state.preview(&name(DEMO)).is_some(), !is_replaced);
        cluster.pass(2 * 86_400_000);
        cluster.run();
        let has_data = cluster.state.volumes_in(&name(DEMO)).any(|volume| volume.docker_name == "shop-demo_data");
        assert_eq!([cluster.state.project(&name(DEMO)).is_some(), has_data], [is_replaced; 2]);
    }
}

#[test]
fn a_late_release_brings_no_preview_back() {
    let mut cluster = Cluster::with_previews(preview_settings(2));
    cluster.deploy(with_data(DEMO));
    assert_eq!(cluster.present(), [["shop", DEMO]; 2]);
    let late = cluster.release(with_data(DEMO));
    cluster.accept(of("shop", PreviewChange::Remove(name(DEMO))));
    cluster.refuse(late.clone(), "was removed while this release was prepared");
    cluster.run();
    assert_eq!((cluster.previews().len(), cluster.present()), (0, [0, 1].map(|_| vec!["shop".to_owned()])));
    cluster.refuse(late.clone(), "was removed while this release was prepared");
    cluster.accept(open(DEMO));
    cluster.refuse(late, "was removed while this release was prepared");
}

#[test]
fn previews_and_other_projects_keep_their_names() {
    let mut cluster = Cluster::with_previews(preview_settings(2));
    cluster.accept(put(with_data("shop-staging")));
    cluster.refuse(open("shop-staging"), "belongs to a project");
    cluster.refuse(of("shop", PreviewChange::Remove(name("shop-staging"))), "there is no preview");
    for reserved in ["shop-pr-7", "shop-previews"] {
        cluster.refuse(put(with_data(reserved)), "is reserved for the previews");
    }
    cluster.deploy(with_data(DEMO));
    cluster.refuse(put(with_data(DEMO)), "ctl apply --preview demo -p shop");
    cluster.refuse(enable(DEMO, preview_settings(1)), "a preview cannot have previews");
}

#[test]
fn a_seeded_preview_starts_only_on_its_data() {
    let seeded = |seed: &str, login: Option<&str>| PreviewSettings {
        seed: Some(name(seed)),
        login: login.map(str::to_owned),
        ..preview_settings(2)
    };
    let mut cluster = Cluster::with_previews(seeded("staging", Some("team")));
    cluster.refuse(enable("shop", seeded("shop", Some("team"))), "cannot be the project itself");
    cluster.refuse(enable("shop", seeded("staging", None)), "need a login");
    cluster.deploy(with_data(DEMO));
    cluster.refuse(enable("shop", seeded("other", Some("team"))), "add --replace");
    let since = |cluster: &Cluster| cluster.state.preview(&name(DEMO)).expect("it is open").since;
    let done = |since| of("shop", PreviewChange::Seeded { preview: name(DEMO), since, outcome: Ok(String::new()) });
    let mut earlier = None;
    for _ in 0..2 {
        assert_eq!(cluster.present(), [["shop"]; 2]);
        assert_eq!(cluster.state.preview(&name(DEMO)).map(|preview| preview.phase), Some(PreviewPhase::Seeding));
        let start = Command::ChangeLifecycle {
            project: name(DEMO),
            services: [].into(),
            action: LifecycleAction::Start,
            message: None,
        };
        cluster.refuse(start, "is waiting for its data");
        assert_eq!(stopped_service(&cluster.state, &name(DEMO)), None, "that would keep a new commit out");
        let told = format!("{:?}", explain::project::why(&cluster.state, &name(DEMO), cluster.wall()));
        assert!(!told.contains("an operator") && !told.contains("ctl apply"), "{told}");
        if let Some(earlier) = earlier.replace(since(&cluster)) {
            cluster.refuse(done(earlier), "has changed in the meantime");
        }
        cluster.accept(done(since(&cluster)));
        cluster.run();
        assert_eq!(cluster.present(), [["shop", DEMO]; 2]);
        cluster.accept(of("shop", PreviewChange::Reset(name(DEMO))));
        cluster.run();
    }
}

#[test]
fn a_preview_yields_to_production_and_raises_no_alert() {
    let mut cluster = Cluster::with_previews(preview_settings(2));
    let memory_bytes = cluster.state.node(NodeId(1)).expect("it has joined").info.memory_bytes / 3 * 2;
    let large = |mut spec: ProjectSpec| {
        spec.services
            .values_mut()
            .for_each(|service: &mut ServiceSpec| service.reservations.memory_bytes = memory_bytes);
        spec
    };
    cluster.deploy(large(with_data(DEMO)));
    cluster.accept(put(large(project("blog", [("web", service(1))]))));
    cluster.run();
    assert_eq!(cluster.present()[0], ["shop", "blog"]);

    cluster.accept(put(large(project("wiki", [("web", service(1))]))));
    cluster.run();
    cluster.pass(3_600_000);
    let moment = Moment { now: cluster.now, wall: cluster.wall(), silent_servers: [].into() };
    let found = format!("{:?}", alerts::conditions(&cluster.state, &moment));
    assert!(found.contains("wiki") && !found.contains(DEMO), "{found}");
}

#[test]
fn previews_leave_a_disk_that_is_filling_up() {
    let mut cluster = Cluster::with_previews(preview_settings(2));
    cluster.deploy(with_data(DEMO));
    for (warning, running) in [("it is running out of space", &["shop"][..]), ("", &["shop", DEMO])] {
        cluster.accept(conditions(NodeConditions { disk_warning: warning.to_owned(), ..NodeConditions::default() }));
        cluster.run();
        assert_eq!(cluster.present()[0], running);
    }
}

#[test]
fn only_an_open_preview_has_the_policy_of_one() {
    let mut cluster = Cluster::with_previews(preview_settings(3));
    let ordinary = cluster.state.policy(&name("shop"));
    assert!(ordinary.raises_alerts && ordinary.protects_data && !ordinary.restricts_admins);
    assert_eq!(cluster.state.policy(&name(DEMO)), ordinary, "its name alone decides nothing");

    cluster.accept(open(DEMO));
    let preview = cluster.state.policy(&name(DEMO));
    assert!(!preview.raises_alerts && !preview.protects_data && preview.restricts_admins);
    assert_eq!((preview.share_divisor, ordinary.share_divisor), (3, 1));
    assert_eq!(cluster.state.policy(&name("shop")), ordinary);
}

/// One service that mounts so many volumes.
fn with_volumes(project_name: &str, count: usize) -> ProjectSpec {
    let mut spec = with_data(project_name);
    let container = Arc::make_mut(&mut spec.services.values_mut().next().expect("it has one").container);
    for key in (1..count).map(|number| format!("v{number}")) {
        let source = MountSource::Volume { name: key.clone(), nocopy: false, subpath: None };
        container.mounts.push(Mount { source, target: format!("/{key}"), read_only: false, selinux: None });
        spec.volumes.insert(key, VolumeSpec::default());
    }
    spec
}

#[test]
fn previews_leave_most_of_the_clusters_volumes_to_other_projects() {
    let mut cluster = Cluster::with_previews(preview_settings(4));
    for parent in ["blog", "wiki"] {
        cluster.accept(enable(parent, preview_settings(4)));
    }
    for preview in ["shop-a", "shop-b", "blog-a", "wiki-a"] {
        cluster.accept(open(preview));
    }
    cluster.accept(cluster.release(with_volumes("shop-a", 400)));
    cluster.accept(cluster.release(with_volumes("shop-a", 1)));
    cluster.refuse(cluster.release(with_volumes("shop-b", 400)), "previews of shop would have more than a sixth");
    cluster.accept(cluster.release(with_volumes("shop-b", 2)));
    cluster.accept(cluster.release(with_volumes("blog-a", 400)));
    cluster.refuse(cluster.release(with_volumes("wiki-a", 400)), "more than a third of the volumes");
    cluster.accept(put(with_volumes("bank", 900)));
}

#[test]
fn previews_leave_most_of_a_pool_to_other_projects() {
    let mut cluster = Cluster::with_previews(preview_settings(2));
    let (digest, mut spec) = (cluster.blob(), with_data(DEMO));
    let change = SettingsChange::PutSecret { name: "config".to_owned(), digest: digest.clone(), replace: false };
    cluster.accept(Command::ChangeSettings { project: Some(name("shop-previews")), change });
    let (key, target) = ("config".to_owned(), "/config".to_owned());
    let file = FileMount { kind: BlobKind::Config, name: key, digest, target, uid: 0, gid: 0, mode: 0o444 };
    Arc::make_mut(&mut spec.services.values_mut().next().expect("it has one").container).files.push(file);
    cluster.accept(open(DEMO));
    let limit = |bytes| Command::ChangeSettings {
        project: None,
        change: SettingsChange::Limit { pool: Pool::Files, bytes: Some(bytes) },
    };
    cluster.accept(limit(2_048));
    cluster.refuse(cluster.release(spec.clone()), "more than a third of the configs and secrets");
    cluster.accept(limit(4_096));
    cluster.accept(cluster.release(spec));
}

#[test]
fn previews_share_a_quota_as_large_as_their_projects_unless_they_have_their_own() {
    let mut cluster = Cluster::with_previews(preview_settings(4));
    let quota = |project: &str, replicas| Command::ChangeSettings {
        project: Some(name(project)),
        change: SettingsChange::Quota(Quota { replicas: Some(replicas), ..Quota::default() }),
    };
    cluster.accept(quota("shop", 2));
    cluster.deploy(with_data("shop-a"));
    cluster.deploy(with_data("shop-b"));
    cluster.accept(open("shop-c"));
    cluster.refuse(cluster.release(with_data("shop-c")), "the previews could use 3 replicas together");
    cluster.accept(quota("shop-previews", 1));
    cluster.accept(cluster.release(with_data("shop-c")));
}

#[test]
fn a_preview_stops_soon_whatever_its_file_says() {
    let mut cluster = Cluster::with_previews(preview_settings(1));
    let mut spec = with_data(DEMO);
    Arc::make_mut(&mut spec.services.values_mut().next().expect("it has one").container).stop_grace_ms = 3_600_000;
    cluster.deploy(spec);
    cluster.accept(of("shop", PreviewChange::Remove(name(DEMO))));
    due_for_previews(&cluster.state, cluster.wall()).into_iter().for_each(|command| _ = cluster.accept(command));
    cluster.settle();
    let set = assignments(&cluster.state, NodeId(1), SessionId(1)).expect("the node has joined");
    let stopping = set.tasks.values().filter(|task| task.desired == Desired::Stop);
    assert_eq!(Vec::from_iter(stopping.map(|task| task.container.stop_grace_ms)), [10_000]);
}

#[test]
fn previews_leave_half_of_a_nodes_addresses_to_other_projects() {
    let mut cluster = Cluster::with_previews(preview_settings(1));
    cluster.deploy(project(DEMO, (0..PREVIEW_TASKS_MAX + 9).map(|number| (format!("s{number}"), service(1)))));
    assert_eq!(cluster.state.tasks().count(), PREVIEW_TASKS_MAX as usize);
    cluster.accept(put(project("blog", [("web", service(120))])));
    cluster.settle();
    assert_eq!(cluster.state.tasks().count(), PREVIEW_TASKS_MAX as usize + 120);
}

#[test]
fn the_name_of_a_deleted_seed_is_not_free_for_another_team() {
    let mut cluster = Cluster::with_nodes(1);
    let (seed, login) = (Some(name("staging")), Some("team".to_owned()));
    let users = vec!["ada:$apr1$sample$pFzWs7dlFl5Xh9OkZ770E1".to_owned()];
    let middlewares =
        [("team".to_owned(), vec![Middleware::BasicAuth(BasicAuth { users, ..BasicAuth::default() })])].into();
    cluster.accept(Command::ChangeGateway { change: GatewayChange::PutMiddlewares { middlewares, replace: true } });
    cluster.accept(put(project("staging", [("web", service(1))])));
    cluster.accept(enable("shop", PreviewSettings { seed, login, ..preview_settings(1) }));
    cluster.accept(Command::DeleteProject { project: name("staging"), volumes: true, expected_release: None });
    cluster.run();
    assert!(cluster.state.is_withheld_from(&name("staging"), "operator/bob"));
    cluster.accept(of("shop", PreviewChange::Disable));
    assert!(!cluster.state.is_withheld_from(&name("staging"), "operator/bob"));
}

#[test]
fn sources_and_previews_from_state_12_keep_their_access_until_an_admin_decides() {
    let mut cluster = Cluster::of_version(12);
    cluster.add_nodes(1..=1);
    cluster.accept(put(with_data("shop")));
    cluster.follow_forge();
    cluster.accept(enable("shop", preview_settings(2)));
    cluster.accept(Command::RaiseVersion { to: 13 });
    cluster.accept(enable("shop", preview_settings(3)));
    cluster.accept(enable("wiki", preview_settings(3)));
    ["shop-demo", "wiki-demo"].into_iter().for_each(|preview| drop(cluster.accept(open(preview))));
    let restricted =
        |cluster: &Cluster| ["shop", "shop-demo", "wiki-demo"].map(|it| cluster.state.restricts_egress(&name(it)));
    assert_eq!(restricted(&cluster), [false, false, true]);
    assert!(explain::calls::finding(&cluster.state).expect("it is offered").message.contains("previews of shop can"));

    for choice in [false, true] {
        let change = Box::new(NetworkChange { restrict_egress: Some(choice), ..NetworkChange::default() });
        cluster.accept(Command::ConfigureNetwork { change });
        assert_eq!((restricted(&cluster), explain::calls::finding(&cluster.state)), ([choice; 3], None));
    }
    assert_eq!(
        cluster.state.egress_policy().restricted,
        [name("shop-demo"), name("wiki-demo")].into(),
        "not production"
    );
}

#[test]
fn a_preview_is_restricted_until_it_is_gone_and_runs_on_no_older_agent() {
    let mut cluster = Cluster::with_previews(preview_settings(1));
    let mut info = (*cluster.state.node(NodeId(1)).expect("it has joined").info).clone();
    info.features.remove(proto::node::FEATURE_CALLS);
    cluster.accept(Command::RegisterNode { info: info.clone() });
    cluster.deploy(with_data(DEMO));
    assert_eq!(cluster.present()[0], ["shop"]);
    info.features.insert(proto::node::FEATURE_CALLS.to_owned());
    cluster.accept(Command::RegisterNode { info });
    cluster.run();
    assert_eq!(cluster.present()[0], ["shop", DEMO]);
    cluster.accept(of("shop", PreviewChange::Disable));
    assert!(cluster.state.egress_policy().restricted.contains(&name(DEMO)));
}
