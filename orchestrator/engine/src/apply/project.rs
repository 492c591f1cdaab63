//! Operator commands that apply, scale and delete projects and services.

use proto_model::command;
use proto_model::compat::versions::KNOWN_NOTICES;
use proto_model::id::{ProjectName, ServiceKey};
use proto_model::limits::REPLICAS_MAX;
use proto_model::release_source::ReleaseSource;
use proto_model::source::Unattended;
use proto_model::spec::ProjectSpec;
use std::sync::Arc;

use super::leftovers::Leftovers;
use super::release::{admit_and_put, mark_removing, next_release, present, put_release, put_services};
use super::{
    done, image, lifecycle, partial, project_settings, refusal, release_sources, source_release, stand_ins, variables,
    volume,
};
use crate::admission;
use crate::command::{ApplyContext, Omitted};
use crate::model::{Deletion, EventKind, Origin, Project, Service, Volume};
use crate::notice::{NOTICES_KEPT, NoticeKind, Notices};
use crate::outcome::{FieldProblem, Outcome, Rejection};
use crate::state::State;
use crate::words::first_few;

/// Creates a project or changes it.
pub(super) fn put(
    state: &mut State,
    spec: &ProjectSpec,
    expected: Option<u64>,
    omitted: Omitted,
    source: Option<&ReleaseSource>,
    context: &ApplyContext,
) -> Outcome {
    let present = state.projects.get(&spec.name).cloned();
    if let Some(refusal) =
        refuse_put(present.as_deref(), spec, expected).or_else(|| super::doubts::refuse_put(state, spec))
    {
        return Outcome::Rejected(refusal);
    }
    if let Some(taken) =
        state.services_of(&spec.name).find(|s| s.is_one_off() && spec.services.contains_key(&s.key.service))
    {
        if taken.is_follower() {
            let hint = "give the service another name".to_owned();
            return refusal::refused(&taken.key, "the follower of a database has this name", hint);
        }
        return refusal::one_off(&taken.key);
    }
    let is_named = |service: &&Arc<Service>| service.is_stopped() && spec.services.contains_key(&service.key.service);
    let stopped = state.services_of(&spec.name).filter(is_named).map(|service| service.key.service.clone()).collect();
    let named = spec.services.keys().cloned().collect();
    let (before, name, mut notices) = (state.clone(), spec.name.clone(), Notices::after(context.known_notices.clone()));
    let leftovers = Leftovers::of(&before, spec, omitted, context);
    let mut whole = match present.as_deref().filter(|_| omitted == Omitted::Untouched) {
        Some(present) => match partial::completed(present.spec(), spec) {
            Ok(whole) => whole,
            Err(problem) => return Outcome::Rejected(Rejection::Inadmissible(vec![problem])),
        },
        None => leftovers.with_kept(&mut notices),
    };
    image::carry_over_pins(state, present.as_deref(), &mut whole);
    notices.add(NoticeKind::Information, super::image_records::keep_updates(state, present.as_deref(), &mut whole));
    let writers = leftovers.second_writers();
    if !writers.is_empty() {
        return Outcome::Rejected(Rejection::Inadmissible(writers));
    }
    leftovers.add_notices(&whole, &mut notices);
    let outcome = admit_and_put(state, present.as_deref(), whole.clone(), Origin::Applied, &mut notices);
    if let Outcome::Rejected(Rejection::Inadmissible(problems)) = outcome {
        return Outcome::Rejected(Rejection::Inadmissible(leftovers.blame(whole, problems)));
    }
    if let Some(warnings) = &context.source_warnings
        && let Err(problems) = source_release::settle(state, &leftovers, &notices, warnings)
    {
        *state = before;
        return Outcome::Rejected(Rejection::Inadmissible(problems));
    }
    if let Some((_, doubt)) = notices.that(Unattended::Stop).find(|_| context.stops_in_doubt) {
        let why = format!("{doubt}. Nothing was changed; a person must apply this with ctl");
        *state = before;
        return Outcome::Rejected(Rejection::WrongState(why));
    }
    if state.version >= KNOWN_NOTICES && matches!(outcome, Outcome::Project { changed: true, .. }) {
        keep_notices(state, &name, &notices, omitted, context.source_warnings.is_none());
    }
    super::doubts::note_applied(state, spec);
    release_sources::record(state, &name, &named, source, present.map_or(0, |present| present.release));
    project_settings::forget_pulled(state, &name, (omitted == Omitted::Untouched).then_some(&named));
    if omitted != Omitted::Untouched {
        variables::note_deployed(state, &name, context.variables_revision);
    }
    let outcome = lifecycle::start_with_dependencies(state, &name, stopped, outcome);
    lifecycle::start_containers(state, &name, &named, outcome)
}

/// A partial apply says nothing of the other services, so their notices stay known. Nobody reads those of a Git source.
fn keep_notices(state: &mut State, name: &ProjectName, notices: &Notices, omitted: Omitted, are_read: bool) {
    let Some(project) = state.projects.get_mut(name).map(Arc::make_mut) else { return };
    let earlier = std::mem::take(&mut project.known_notices);
    let read = notices.known().filter(|hash| are_read || earlier.contains(hash));
    let untouched = earlier.iter().copied().filter(|_| omitted == Omitted::Untouched);
    project.known_notices = read.chain(untouched).take(NOTICES_KEPT).collect();
}

/// The detail for the audit.
pub(super) fn describe(spec: &ProjectSpec, omitted: Omitted, source: Option<&ReleaseSource>) -> String {
    let scope = match omitted {
        Omitted::Kept => None,
        Omitted::Pruned => Some("prune".to_owned()),
        Omitted::Untouched => Some(format!("only {}", first_few(spec.services.keys(), 3))),
    };
    let commit = source.filter(|source| !source.commit.is_empty()).map(|source| format!("commit {:.7}", source.commit));
    Vec::from_iter(scope.into_iter().chain(commit)).join("; ")
}

fn refuse_put(present: Option<&Project>, spec: &ProjectSpec, expected: Option<u64>) -> Option<Rejection> {
    if present.is_some_and(|p| p.deletion.is_some()) {
        return Some(Rejection::Deleting(spec.name.clone()));
    }
    other_release(&spec.name, present, expected)
}

pub(super) fn other_release(name: &ProjectName, project: Option<&Project>, expected: Option<u64>) -> Option<Rejection> {
    let present = project.map_or(0, |project| project.release);
    let expected = expected.filter(|expected| *expected != present)?;
    Some(Rejection::ReleaseMoved { project: name.clone(), present, expected })
}

/// Removes a project: its tasks stop, dependants first, then it is forgotten.
pub(super) fn delete(state: &mut State, name: &ProjectName, volumes: bool, expected: Option<u64>) -> Outcome {
    if let Some(refusal) = state.project(name).and_then(|present| other_release(name, Some(present), expected)) {
        return Outcome::Rejected(refusal);
    }
    if volumes {
        volume::retry_removals(state, name);
    }
    let Some(present) = state.projects.get(name).cloned() else {
        return if volumes { delete_kept(state, name) } else { Outcome::Rejected(Rejection::NoProject(name.clone())) };
    };
    let deletion = Deletion { volumes: volumes || present.deletion.is_some_and(|d| d.volumes) };
    if present.deletion == Some(deletion) {
        return done(state, false);
    }
    let project = Project { deletion: Some(deletion), modified: state.revision, ..(*present).clone() };
    state.record(name, EventKind::ProjectDeleting, String::new());
    state.projects.insert(name.clone(), Arc::new(project));
    for service in Vec::from_iter(state.services_of(name).cloned()) {
        match service.removing {
            true => _ = stand_ins::end(state, &service.key),
            false => mark_removing(state, &service),
        }
    }
    done(state, true)
}

/// Removes the volumes left behind by a project that was deleted without them.
fn delete_kept(state: &mut State, name: &ProjectName) -> Outcome {
    let had_paths = volume::forget_paths(state, name);
    let kept: Vec<Arc<Volume>> = state.volumes_in(name).filter(|v| state.goes_with_project(v)).cloned().collect();
    if kept.is_empty() && !had_paths {
        return Outcome::Rejected(Rejection::NoProject(name.clone()));
    }
    let going: Vec<&Arc<Volume>> = kept.iter().filter(|v| !v.removing).collect();
    for volume in &going {
        volume::deleted::keep(state, volume);
        state.insert_volume(Volume { removing: true, modified: state.revision, ..(***volume).clone() });
    }
    done(state, had_paths || !going.is_empty())
}

/// Removes one service, as if the manifest no longer named it and pruning were asked for.
pub(super) fn delete_service(state: &mut State, key: &ServiceKey) -> Outcome {
    let Some((project, service)) = present(state, key) else {
        return Outcome::Rejected(Rejection::NoService(key.clone()));
    };
    if service.removing {
        let changed = stand_ins::end(state, key);
        return done(state, changed);
    }
    let dependant = state
        .services_of(&key.project)
        .find(|s| !s.removing && s.spec.depends_on.get(&key.service).is_some_and(|d| d.required));
    if let Some(dependant) = dependant {
        return Outcome::Rejected(Rejection::Inadmissible(vec![FieldProblem {
            field: format!("services.{}", key.service),
            message: format!("`{}` depends on this service", dependant.key.service),
            hint: format!("delete {} first, or apply a file that contains neither service", dependant.key),
        }]));
    }
    mark_removing(state, &service);
    if service.is_one_off() {
        return done(state, true);
    }
    let mut spec = (**project.spec()).clone();
    spec.services.remove(&key.service);
    put_release(state, Some(&project), spec, Origin::ServiceDeleted { service: key.service.clone() });
    done(state, true)
}

/// Sets the number of replicas, as a new release.
pub(super) fn scale(state: &mut State, key: &ServiceKey, replicas: u32) -> Outcome {
    let Some((project, service)) = present(state, key).filter(|(_, s)| !s.removing) else {
        return Outcome::Rejected(Rejection::NoService(key.clone()));
    };
    if let Some(refusal) = refusal::unless_started(&service) {
        return refusal;
    }
    if service.spec.job.is_some() {
        return refusal::refused(
            key,
            "a job has no replicas, so it cannot be scaled",
            format!("use `{}` to run the job", command!("ctl run {}", key)),
        );
    }
    if replicas > REPLICAS_MAX {
        return Outcome::Rejected(Rejection::Inadmissible(vec![FieldProblem {
            field: format!("services.{}.deploy.replicas", key.service),
            message: format!("{replicas} replicas are requested, but at most {REPLICAS_MAX} are allowed"),
            hint: "reduce the number of replicas".to_owned(),
        }]));
    }
    if service.is_global() {
        return Outcome::Rejected(Rejection::Inadmissible(vec![FieldProblem {
            field: format!("services.{}.deploy.mode", key.service),
            message: format!("`{}` is global: it has one task on each eligible node", key.service),
            hint: "restrict the nodes with `deploy.placement.constraints`, or set `mode: replicated`; then apply again"
                .to_owned(),
        }]));
    }
    if let Some(scale) = &service.spec.scale {
        return super::scaling::scale_by_hand(state, &service, scale, replicas);
    }
    if service.spec.replicas == replicas {
        return done(state, false);
    }
    let mut spec = (**project.spec()).clone();
    let Some(wanted) = spec.services.get_mut(&key.service) else {
        return Outcome::Rejected(Rejection::NoService(key.clone()));
    };
    wanted.replicas = replicas;
    let mut problems = admission::admit(state, &spec);
    problems.extend(crate::quota::admit(state, &spec));
    problems.extend(admission::pools::admit(state, &spec));
    if !problems.is_empty() {
        return Outcome::Rejected(Rejection::Inadmissible(problems));
    }
    put_services(state, &spec, next_release(Some(&project)), &[]);
    rescale(state, key, &service, replicas);
    let origin = Origin::Scaled { service: key.service.clone(), replicas };
    put_release(state, Some(&project), spec, origin);
    done(state, true)
}

/// Applies the new replica count to the rollback target too, so that a rollback does not undo manual scaling.
fn rescale(state: &mut State, key: &ServiceKey, before: &Service, replicas: u32) {
    let Some(mut service) = state.services.get(key).map(|s| (**s).clone()) else { return };
    service.rollout = before.rollout.clone();
    if let Some(rollout) = &mut service.rollout {
        rollout.failed.retain(|slot, _| slot.0 <= replicas);
        rollout.unplaced.retain(|slot, _| slot.0 <= replicas);
    }
    if let Some(from) = service.rollout.as_mut().and_then(|r| r.from.as_mut()) {
        let mut earlier = (**from).clone();
        Arc::make_mut(&mut earlier.spec).replicas = replicas;
        *from = Arc::new(earlier);
    }
    state.services.insert(key.clone(), Arc::new(service));
}
