//! Remembers where each deleted project ended, and checks that State gives nothing of it to the next one of that name.

use orchestrator::engine::model::source::CALLER_PREFIX;
use orchestrator::engine::model::{Origin, Project};
use orchestrator::engine::{Stamped, State};
use proto::compat::versions::PROJECT_IDENTITY;
use proto::id::ProjectName;
use proto::revision::Revision;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Predecessors {
    deleters: BTreeMap<ProjectName, String>,
    ends: BTreeMap<ProjectName, End>,
}

#[derive(Debug)]
struct End {
    revision: Revision,
    next_task: u64,
    deleter: Option<String>,
}

type Rules = Vec<(bool, &'static str)>;

impl Predecessors {
    /// After each command. Returns whether it has recreated a project.
    pub(super) fn follow(&mut self, before: &State, stamped: &Stamped, state: &State) -> Result<bool, String> {
        if state.version() < PROJECT_IDENTITY {
            return Ok(false);
        }
        let (mut has_recreated, mut broken) = (false, Vec::new());
        for old in before.projects() {
            let name = &old.name;
            match state.project(name) {
                Some(new) if new.deletion.is_none() => _ = self.deleters.remove(name),
                Some(_) if old.deletion.is_none() && state.preview(name).is_none() => {
                    self.deleters.extend(stamped.by.as_ref().map(|by| (name.clone(), by.who.clone())));
                }
                Some(_) => {}
                None => {
                    let (revision, deleter) = (state.revision(), self.deleters.remove(name));
                    self.ends.insert(name.clone(), End { revision, next_task: state.next_task().0, deleter });
                    broken.extend(at_end(state, name).into_iter().map(|rule| (name.clone(), rule)));
                }
            }
        }
        for (name, end) in &self.ends {
            let mut rules = ever_after(state, name, end);
            if let Some(new) = state.project(name).filter(|_| before.project(name).is_none()) {
                has_recreated = true;
                rules.extend(at_creation(before, stamped, state, new, end));
            }
            broken.extend(rules.into_iter().map(|rule| (name.clone(), rule)));
        }
        match broken.into_iter().find(|(_, (holds, _))| !holds) {
            Some((name, (_, what))) => {
                Err(format!("predecessor: the next project {name} gets the deleted one's {what}"))
            }
            None => Ok(has_recreated),
        }
    }
}

fn at_end(state: &State, name: &ProjectName) -> Rules {
    let alerts = state.alerts();
    let mut fired = alerts.tracked.values().filter_map(|tracked| tracked.fired.as_ref());
    vec![
        (fired.all(|alert| alert.project.as_ref() != Some(name)), "alerts"),
        (state.jobs().all(|(key, _)| key.project != *name), "runs"),
        (alerts.incidents.keys().all(|key| key.project != *name), "incidents"),
        (alerts.failures.keys().all(|(key, _)| key.project != *name), "failures"),
        (alerts.silences.keys().all(|subject| subject.split('/').next() != Some(name.as_str())), "silences"),
        (state.settings_of(Some(name)).is_none_or(|settings| settings.pulled.is_empty()), "pulled images"),
        (state.source(name).is_none() || state.preview(name).is_some(), "source"),
    ]
}

fn ever_after(state: &State, name: &ProjectName, end: &End) -> Rules {
    let source = state.source(name).filter(|_| state.preview(name).is_none());
    vec![
        (source.is_none_or(|source| source.attempts.iter().all(|attempt| attempt.id > end.revision)), "attempts"),
        (state.previews_of(name).all(|(_, preview)| preview.is_removing() || preview.id > end.revision), "previews"),
    ]
}

fn at_creation(before: &State, stamped: &Stamped, state: &State, new: &Project, end: &End) -> Rules {
    let hidden_until = state.ends_of_predecessors(0).get(new.name.as_str()).copied().unwrap_or_default();
    let events = || state.events().filter(|event| state.project_of_event(event) == Some(new.name.as_str()));
    // A node that was away may bring the very project back.
    let is_adopted = new.releases.iter().any(|release| release.origin == Origin::Adopted);
    let restricted = stamped.by.as_ref().filter(|by| by.project.is_some() && !by.who.starts_with(CALLER_PREFIX));
    let is_stranger = restricted.zip(end.deleter.as_ref()).is_some_and(|(by, deleter)| by.who != *deleter);
    let mut kept = before.volumes_in(&new.name).filter(|volume| !volume.external && !volume.is_path());
    vec![
        (events().all(|event| event.revision > end.revision || event.revision <= hidden_until), "events"),
        (is_adopted || state.first_task_of(new) >= end.next_task, "logs"),
        (!is_stranger || kept.all(|volume| volume.uid.created > end.revision), "volumes"),
    ]
}
