//! Git sources in State: which attempt may release, who wins over polling, retries, and limits.

use proto_model::compat::versions::{CALLS, SOURCES};
use proto_model::id::{BlobDigest, NodeId, ProjectName, ServerId};
use proto_model::node::{FEATURE_CALLS, FEATURE_SOURCES};
use proto_model::release_source::{ReleaseSource, SOURCE_TEXT_MAX_BYTES};
use proto_model::revision::Wall;
use proto_model::source::ATTEMPTS_KEPT;
use proto_model::spec::{BlobKind, ContainerSpec, ProjectSpec, ServiceSpec};
use proto_model::states::{AlertKind, AttemptState, SourceState};
use std::sync::Arc;

use crate::alerts::{Moment, conditions};
use crate::source::status;
use orchestrator_engine::apply::world::{World, stamped};
use orchestrator_engine::command::Omitted;
use orchestrator_engine::git::sources::{
    BUILDING_PER_NODE_MAX, INTERRUPTIONS_MAX, PROBLEM_MAX_BYTES, build_nodes, build_nodes_for, is_news, retry_in_ms,
};
use orchestrator_engine::model::calls::NetworkChange;
use orchestrator_engine::model::source::{AttemptToken, Ending, Source, SourceChange, SourceSettings, caller_name};
use orchestrator_engine::model::{Asker, Content, RecoveryStep};
use orchestrator_engine::outcome::{Outcome, Rejection};
use orchestrator_engine::{Command, Stamped, apply};

pub(super) struct Lab {
    pub world: World,
    pub project: ProjectName,
}

impl Lab {
    pub(super) fn new() -> Lab {
        Lab::of_version(SOURCES)
    }

    fn of_version(version: u32) -> Lab {
        let mut world = World::of_version(version, None);
        let content = Content::Plain { bytes: Vec::new() };
        world.done(Command::PutBlob { digest: BlobDigest("9".repeat(64)), kind: BlobKind::Config, content });
        world.register(1, "alpha", &[FEATURE_SOURCES, "allow.cluster"]);
        let mut lab = Lab { world, project: "shop".parse().unwrap() };
        lab.put();
        lab
    }

    fn put(&mut self) {
        let (url, branch, directory, files, profiles, directory_modes, ca, host_keys, deploy_key, credential, forge) =
            Default::default();
        let webhook_secret = BlobDigest("9".repeat(64));
        let settings = SourceSettings {
            url,
            branch,
            directory,
            files,
            profiles,
            directory_modes,
            ca,
            host_keys,
            deploy_key,
            credential,
            webhook_secret,
            forge,
            prune: false,
            submodules: Vec::new(),
            ignored_paths: Vec::new(),
            hosts: Vec::new(),
            is_strict: false,
        };
        assert!(self.change(SourceChange::Put { settings: Arc::new(settings), replace: true }));
    }

    pub(super) fn source(&self) -> Arc<Source> {
        self.world.0.source(&self.project).unwrap().clone()
    }

    pub(super) fn state(&self) -> SourceState {
        status(&self.world.0, &self.project, &self.source(), Wall(0)).state
    }

    fn attempts(&self) -> Vec<AttemptState> {
        self.source().attempts.iter().map(|attempt| attempt.state).collect()
    }

    /// Whether it is accepted.
    pub(super) fn change(&mut self, change: SourceChange) -> bool {
        let command = Command::ChangeSource { project: self.project.clone(), change: Box::new(change) };
        !matches!(self.world.say(command), Outcome::Rejected(_))
    }

    /// As the leader does it. Returns whether an attempt has begun.
    pub(super) fn poll(&mut self, commit: &str) -> bool {
        let (configured, sync, commit) = (self.source().configured, self.source().sync, commit.to_owned());
        self.change(SourceChange::Polled { configured, sync, commit: Ok(commit.clone()) });
        let token = AttemptToken { id: self.world.0.revision().0, hash: String::new() };
        self.change(SourceChange::Begin { configured, commit, node: NodeId(1), token })
    }

    pub(super) fn end(&mut self, ending: Ending) -> bool {
        let (attempt, cause) = (self.source().attempts.last().unwrap().id, "é\n".repeat(PROBLEM_MAX_BYTES));
        self.change(SourceChange::End { attempt, ending, subject: cause.clone(), cause })
    }

    pub(super) fn by(&mut self, who: String, command: Command) -> bool {
        let by = Some(Asker { who, from: String::new(), project: None });
        let outcome = apply(&mut self.world.0, &Stamped { by, ..stamped(0, command) });
        assert!(!matches!(outcome, Outcome::Rejected(Rejection::Inadmissible(_))), "{outcome:?}");
        !matches!(outcome, Outcome::Rejected(_))
    }

    fn apply(&mut self, who: String) -> bool {
        let (volumes, networks, directories, copies) = Default::default();
        let container = Arc::new(ContainerSpec { image: "nginx".to_owned(), ..ContainerSpec::default() });
        let services = [("web".parse().unwrap(), ServiceSpec { container, ..ServiceSpec::default() })].into();
        let spec = ProjectSpec { name: self.project.clone(), services, volumes, networks, directories, copies };
        self.by(who, Command::PutProject { spec: Box::new(spec), expected_release: None, prune: false })
    }

    fn release(&mut self, attempt: u64) -> bool {
        self.apply(caller_name(&self.project, attempt))
    }

    fn alerts(&self, wall: u64) -> Vec<AlertKind> {
        let moment = Moment { wall: Wall(wall), ..Moment::default() };
        conditions(&self.world.0, &moment).into_values().map(|condition| condition.alert.kind).collect()
    }
}

#[test]
fn only_the_newest_attempt_releases_and_a_newer_commit_waits_for_its_rollout() {
    let mut lab = Lab::new();
    assert!(lab.poll("a") && lab.poll("b"));
    assert!(!lab.release(1), "it was superseded");
    assert!(lab.release(2) && !lab.release(2), "it releases once");
    assert!(!lab.end(Ending::Interrupted), "another attempt would deploy it again");
    assert!(!lab.poll("c") && lab.end(Ending::Deployed) && lab.poll("c"));
    assert_eq!(lab.attempts(), [AttemptState::Superseded, AttemptState::Deployed, AttemptState::Building]);
    let delete = Command::DeleteProject { project: lab.project.clone(), volumes: true, expected_release: None };
    assert!(!lab.by(caller_name(&lab.project, 3), delete));
}

#[test]
fn a_sync_ends_a_rollout_that_hangs() {
    let mut lab = Lab::new();
    assert!(lab.poll("a") && lab.release(1) && !lab.poll("b"));
    assert!(lab.change(SourceChange::Sync) && lab.poll("b"));
    assert_eq!(lab.attempts(), [AttemptState::Superseded, AttemptState::Building]);
}

#[test]
fn a_sync_outlasts_a_failed_poll_and_new_settings_outlast_a_pause() {
    let mut lab = Lab::new();
    assert!(lab.poll("a") && lab.end(Ending::Failed) && lab.change(SourceChange::Sync));
    let (configured, sync) = (lab.source().configured, lab.source().sync);
    assert!(lab.change(SourceChange::Polled { configured, sync, commit: Err("no answer".to_owned()) }));
    assert!(lab.poll("a") && lab.end(Ending::Failed) && lab.change(SourceChange::Pause));
    lab.put();
    assert!(!lab.poll("a") && lab.change(SourceChange::Resume) && lab.poll("a"));
}

#[test]
fn a_failed_commit_is_repeated_only_by_a_sync_and_does_not_block_its_fix() {
    let mut lab = Lab::new();
    assert!(lab.poll("a") && lab.end(Ending::Failed) && !lab.poll("a"));
    assert!(lab.source().attempts[0].cause.len() <= PROBLEM_MAX_BYTES);
    assert!(lab.source().attempts[0].subject.len() <= SOURCE_TEXT_MAX_BYTES);
    assert_eq!(lab.alerts(0), [AlertKind::SourceFailed]);
    assert!(!is_news(&lab.source(), &Ok("a".to_owned())));
    assert!(lab.change(SourceChange::Sync) && lab.poll("a") && lab.end(Ending::Failed) && lab.poll("b"));
    assert_eq!(lab.alerts(0), []);
}

#[test]
fn a_person_wins_over_polls_and_new_settings_until_the_next_commit() {
    let mut lab = Lab::new();
    assert!(lab.poll("a") && lab.apply("operator/ada".to_owned()));
    assert!(!lab.release(1) && !lab.poll("a"));
    lab.put();
    assert!(lab.change(SourceChange::Pause) && lab.change(SourceChange::Resume) && !lab.poll("a"));
    assert_eq!(lab.state(), SourceState::Overridden);
    assert!(lab.poll("b"));
}

#[test]
fn a_clean_clone_of_the_newest_commit_overrides_nothing() {
    let mut lab = Lab::new();
    assert!(lab.poll("a") && lab.end(Ending::Failed) && lab.apply("operator/ada".to_owned()));
    let cases = [
        ("a", false, SourceState::UpToDate),
        ("a", true, SourceState::Overridden),
        ("b", false, SourceState::Overridden),
    ];
    for (commit, dirty, expected) in cases {
        let command = Command::PutRelease {
            spec: Box::new((**lab.world.0.project(&lab.project).unwrap().spec()).clone()),
            expected_release: None,
            omitted: Omitted::Kept,
            source: Some(ReleaseSource { commit: commit.to_owned(), dirty: Some(dirty), ..ReleaseSource::default() }),
            preview: None,
            context: Box::default(),
        };
        assert!(lab.by("operator/ada".to_owned(), command));
        assert_eq!(lab.state(), expected, "commit {commit}, dirty: {dirty}");
    }
}

#[test]
fn a_poll_that_began_before_a_sync_or_new_settings_does_not_count_for_them() {
    let mut lab = Lab::new();
    let (configured, commit) = (lab.source().configured, Ok("a".to_owned()));
    assert!(lab.poll("a") && lab.end(Ending::Failed) && lab.change(SourceChange::Sync));
    assert!(lab.change(SourceChange::Polled { configured, sync: None, commit: commit.clone() }));
    assert!(lab.source().sync.is_some() && lab.source().due().is_none());
    lab.put();
    assert!(!lab.change(SourceChange::Polled { configured, sync: None, commit }));
}

#[test]
fn a_restricted_source_prefers_a_node_that_can_restrict_it() {
    let mut lab = Lab::of_version(CALLS);
    lab.world.register(2, "beta", &[FEATURE_SOURCES, FEATURE_CALLS, "allow.cluster"]);
    let first = |lab: &Lab| build_nodes_for(&lab.world.0, &lab.project, Some(&lab.source()))[0];
    assert_eq!(first(&lab), NodeId(2));
    let change = Box::new(NetworkChange { restrict_egress: Some(false), ..NetworkChange::default() });
    lab.world.done(Command::ConfigureNetwork { change });
    assert_eq!(first(&lab), NodeId(1));
}

#[test]
fn interrupted_attempts_are_repeated_ever_more_slowly_and_not_for_ever() {
    let (mut lab, mut delays) = (Lab::new(), Vec::new());
    lab.world.register(2, "beta", &[FEATURE_SOURCES, "allow.cluster"]);
    lab.world.register(3, "gamma", &[FEATURE_SOURCES, "allow.cluster", "deny.build"]);
    for _ in 0..INTERRUPTIONS_MAX {
        assert!(lab.poll("a") && lab.end(Ending::Interrupted));
        delays.push((retry_in_ms(&lab.source(), Wall(0)) / 1_000, build_nodes(&lab.world.0, Some(&lab.source()))[0].0));
    }
    assert_eq!(delays, [(1, 2), (4, 2), (16, 2), (64, 2), (256, 2), (0, 1)]);
    assert!(lab.state() == SourceState::Failed && !lab.poll("a"));
    (0..ATTEMPTS_KEPT).for_each(|number| assert!(lab.poll(&number.to_string())));
    assert_eq!(
        (lab.attempts().len(), lab.source().attempts[0].number),
        (ATTEMPTS_KEPT, u64::from(INTERRUPTIONS_MAX) + 1)
    );
}

#[test]
fn a_node_has_few_checkouts_and_a_source_that_gets_nowhere_raises_an_alert() {
    let mut lab = Lab::new();
    for number in 0..=BUILDING_PER_NODE_MAX {
        lab.project = format!("p{number}").parse().unwrap();
        lab.put();
        assert_eq!(lab.poll("a"), number < BUILDING_PER_NODE_MAX);
    }
    assert_eq!((lab.alerts(0), lab.alerts(3_600_000)), (vec![], vec![AlertKind::SourceStalled]));
    let failed = |ms: u32| Err(format!("no answer after {ms} ms"));
    lab.change(SourceChange::Polled { configured: lab.source().configured, sync: None, commit: failed(1) });
    assert_eq!((lab.state(), lab.alerts(0)), (SourceState::Unreachable, vec![AlertKind::SourceStalled]));
    assert!(!is_news(&lab.source(), &failed(20)));
}

#[test]
fn a_restore_pauses_a_source_and_a_rehearsal_drops_it() {
    let mut lab = Lab::new();
    assert!(lab.poll("a"));
    lab.world.done(Command::Recover { step: RecoveryStep::Restore { server: ServerId(1), new_key: false } });
    assert_eq!((lab.state(), lab.attempts()), (SourceState::Paused, vec![AttemptState::Cancelled]));
    lab.world.done(Command::Recover { step: RecoveryStep::Rehearse });
    assert_eq!(lab.world.0.sources().count(), 0);
}
