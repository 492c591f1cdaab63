//! Events and the audit: whose each record is, and that one project cannot push out another's.

use proto_model::id::{ProjectName, ServiceKey};
use proto_model::limits::{AUDIT_CHANGES_KEPT, EVENTS_KEPT};

use super::world::World;
use crate::model::{Asker, EventSubject};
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
    state.record(&project("gateway"), "a-new-kind", String::new());
    state.record(EventSubject::cluster("gateway/x"), "a-new-kind", String::new());
    assert_eq!(Vec::from_iter(state.events().map(|event| state.project_of_event(event))), [Some("gateway"), None]);
}

#[test]
fn the_raise_gives_older_events_their_project_and_hides_who_preempted() {
    let mut world = World::of_version(POOLS - 1, None);
    let web: ServiceKey = "shop/web".parse().unwrap();
    let old_words = "the task makes room for bank/vault, whose project has a higher priority";
    world.0.record(&web, "task-stopping", old_words.to_owned());
    world.0.record(EventSubject::in_project(&web.project, "shop:/srv".to_owned()), "volume-missing", String::new());
    world.0.record(EventSubject::cluster("server/1"), "server-joined", String::new());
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
            (0..10).for_each(|_| state.record(&project("shop"), "project-applied", String::new()));
            (0..EVENTS_KEPT).for_each(|_| state.record(&project("noisy"), "project-applied", String::new()));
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
    state.record(&project("first"), "project-applied", String::new());
    (0..EVENTS_KEPT).for_each(|n| state.record(&project(&format!("p{}", n % 20)), "project-applied", String::new()));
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
