//! Events and the audit: whose each record is, and that one project cannot push out another's.

use proto_model::id::{ProjectName, ServiceKey};
use proto_model::limits::{AUDIT_CHANGES_KEPT, EVENTS_KEPT};

use super::world::World;
use crate::model::{Asker, EventKind, EventSubject};
use crate::{Command, POOLS, Reason, State};

fn project(name: &str) -> ProjectName {
    name.parse().unwrap()
}

fn restarted(state: &State) -> State {
    rmp_serde::from_slice(&rmp_serde::to_vec_named(state).unwrap()).unwrap()
}

fn count_of(state: &State, name: &str) -> usize {
    state.events().filter(|event| state.project_of_event(event) == Some(name)).count()
}

#[test]
fn an_event_belongs_to_its_project_whatever_its_subject_and_kind() {
    let mut state = World::of_version(POOLS, None).0;
    state.record(&project("gateway"), EventKind::Unknown("a-new-kind".to_owned()), String::new());
    state.record(EventSubject::cluster("gateway/x"), EventKind::Unknown("a-new-kind".to_owned()), String::new());
    assert_eq!(Vec::from_iter(state.events().map(|event| state.project_of_event(event))), [Some("gateway"), None]);
}

#[test]
fn the_raise_gives_older_events_their_project_and_hides_who_preempted() {
    let mut world = World::of_version(POOLS - 1, None);
    let web: ServiceKey = "shop/web".parse().unwrap();
    let old_words = "the task makes room for bank/vault, whose project has a higher priority";
    world.0.record(&web, EventKind::TaskStopping, old_words.to_owned());
    world.0.record(
        EventSubject::in_project(&web.project, "shop:/srv".to_owned()),
        EventKind::VolumeMissing,
        String::new(),
    );
    world.0.record(EventSubject::cluster("server/1"), EventKind::ServerJoined, String::new());
    assert!(world.0.events().all(|event| event.project.is_none()), "older servers could not read the field");

    world.done(Command::RaiseVersion { to: POOLS });
    let state = restarted(&world.0);
    let projects = Vec::from_iter(state.events().map(|event| state.project_of_event(event)));
    assert_eq!(projects, [Some("shop"), Some("shop"), None]);
    let today = Reason::Preempted { by: "bank/vault".parse().unwrap() }.to_string();
    assert!(!today.contains("bank") && !today.contains("vault"), "{today}");
    assert_eq!(state.events().next().unwrap().message, today);
}

#[test]
fn a_flood_of_events_pushes_out_only_its_own() {
    for (version, kept) in [(POOLS - 1, 0), (POOLS, 30)] {
        let mut state = World::of_version(version, None).0;
        for _ in 0..3 {
            (0..10).for_each(|_| state.record(&project("shop"), EventKind::ProjectApplied, String::new()));
            (0..EVENTS_KEPT).for_each(|_| state.record(&project("noisy"), EventKind::ProjectApplied, String::new()));
            assert!(restarted(&state) == state);
            state = restarted(&state);
        }
        assert_eq!((count_of(&state, "shop"), state.events().count()), (kept, EVENTS_KEPT));
        assert_eq!(state.events_after(0).next_back().unwrap().0, state.events_made());
    }
}

#[test]
fn within_their_shares_the_oldest_event_goes_first() {
    let mut state = World::of_version(POOLS, None).0;
    state.record(&project("first"), EventKind::ProjectApplied, String::new());
    (0..EVENTS_KEPT)
        .for_each(|n| state.record(&project(&format!("p{}", n % 20)), EventKind::ProjectApplied, String::new()));
    assert_eq!(count_of(&state, "first"), 0);
}

#[test]
fn a_deployer_cannot_push_other_records_out_of_the_audit() {
    let mut state = World::of_version(POOLS, None).0;
    let mut change = |who: &str| {
        let by = Asker { who: format!("operator/{who}"), from: String::new(), project: Some(project(who)) };
        let settings = crate::model::SettingsChange::Quota(Default::default());
        let command = Command::ChangeSettings { project: Some(project(who)), change: settings };
        crate::apply(&mut state, &crate::Stamped { by: Some(by), ..super::world::stamped(0, command) });
    };
    change("shop");
    (0..AUDIT_CHANGES_KEPT + 5).for_each(|_| change("noisy"));
    let state = restarted(&state);
    assert_eq!(state.audit().lost().changes, 6);
    assert_eq!(Vec::from_iter(state.audit().after(0).take(2).map(|record| record.number)), [1, 8]);
}

/// Written out, because released servers have stored and sent exactly these.
const RELEASED_KINDS: &str = "
    alert-fired alert-resolved alert-undelivered alerts-dropped backup-failed backup-saved backup-warned brake-off
    brake-on canary-passed canary-promoted canary-rejected canary-step certificate-failed certificate-issued
    certificate-problem certificate-renewed cluster-restored disk-filling disk-problem disk-usable engine-problem
    engine-usable enrolled errors-began errors-ended export-tested failover-changed gate-opened gateway-problem
    job-cancelled job-clock-changed job-failed job-lost job-missed job-overdue job-skipped job-started job-succeeded
    job-timed-out key-rotated key-rotation-begun leader-elected move-cancelled network-problem network-repaired
    network-usable node-activated node-adopted node-down node-draining node-labelled node-registered node-removed
    node-shutting-down node-up port-problem preview-opened preview-removed preview-removing preview-resetting
    preview-seed-failed preview-seeded project-applied project-deleting project-removed restore-test-failed
    restore-test-passed restore-test-warned revoked rolled-back rolling-back rollout-done rollout-failed
    rollout-paused rollout-resumed scale-limited scale-metric-unreadable server-joined server-promoted
    server-removed service-adopted service-created service-removed service-removing service-replaced service-scaled
    service-sleeping service-started service-stopped service-unchanged service-updated service-woken slot-failed
    slot-held source-building source-cancelled source-deployed source-failed source-interrupted source-superseded
    source-unreachable standby-failed standby-missing standby-ready standby-warned state-mismatch stranger-judged
    task-created task-exited task-failed task-fenced task-healthy task-killed task-out-of-memory task-restarted
    task-running task-starting task-stopped task-stopping task-unhealthy task-warned volume-abandoned volume-access
    volume-chosen volume-foreign-writer volume-forgotten volume-kept volume-lost volume-missing volume-moved
    volume-promoted volume-removed volume-restored volume-reused volume-set-aside volume-unlocked zone-delegation";

/// Decodes a stored word, and checks that it is stored and shown the same again.
fn round_trip(word: &str) -> EventKind {
    let stored = rmp_serde::to_vec_named(word).unwrap();
    let kind: EventKind = rmp_serde::from_slice(&stored).unwrap();
    assert_eq!(rmp_serde::to_vec_named(&kind).unwrap(), stored, "{word}");
    assert_eq!(kind.to_string(), word);
    kind
}

#[test]
fn every_released_kind_is_known_and_keeps_its_bytes() {
    for word in RELEASED_KINDS.split_whitespace() {
        assert!(!matches!(round_trip(word), EventKind::Unknown(_)), "{word}");
    }
}

#[test]
fn an_unknown_kind_keeps_its_bytes() {
    for word in ["", "a-new-kind", "job-", "job-postponed", "Task-Created"] {
        assert_eq!(round_trip(word), EventKind::Unknown(word.to_owned()));
    }
}

#[test]
fn servers_that_keep_different_events_store_the_same_outages() {
    use crate::model::{ErrorStep, Fault, LifecycleAction, LoadStep};
    use proto_model::spec::{ContainerSpec, ProjectSpec, ServiceSpec};

    let mut world = World::of_version(proto_model::compat::versions::OUTAGES, None);
    let (db, web): (ServiceKey, ServiceKey) = ("shop/db".parse().unwrap(), "shop/web".parse().unwrap());
    let container = std::sync::Arc::new(ContainerSpec { image: "app".to_owned(), ..ContainerSpec::default() });
    let own = ServiceSpec { container, ..ServiceSpec::default() };
    let services = [(db.service.clone(), own.clone()), (web.service.clone(), own)].into();
    let (volumes, networks, directories, copies) = Default::default();
    let spec = Box::new(ProjectSpec { name: project("shop"), services, volumes, networks, directories, copies });
    world.say(Command::PutProject { spec, expected_release: None, prune: false });
    let (services, action) = ([db.service.clone()].into(), LifecycleAction::Stop);
    world.say(Command::ChangeLifecycle { project: project("shop"), services, action, message: None });

    let mut forgetful = world.0.clone();
    (0..EVENTS_KEPT).for_each(|_| forgetful.record(&web, EventKind::TaskRunning, String::new()));
    let begin = LoadStep::Errors(ErrorStep::Begin { ago_ms: 0, figures: Default::default() });
    let begin = super::world::stamped(world.0.wall().0, Command::StepLoad { steps: vec![(web.clone(), begin)] });
    for state in [&mut world.0, &mut forgetful] {
        crate::apply(state, &begin);
        assert_eq!(state.alerts().open_incident(&web).expect("it has begun").outages[0].fault, Fault::Stopped);
    }
    assert_eq!(world.0.hash(), forgetful.hash());
}
