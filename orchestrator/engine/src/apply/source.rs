//! Changes a project's Git source, and ties its attempts to the project's releases.
//!
//! # Guarantees
//! Only the running attempt can make a release, and only one. A newer commit ends an attempt that has made none. A
//! person's apply or undo ends any attempt, and the source then waits for the next commit or for a sync.

use proto_model::command;
use proto_model::compat::versions::PROJECT_IDENTITY;
use proto_model::git_refs::DEFAULT_REF;
use proto_model::id::{NodeId, ProjectName, ServiceKey};
use proto_model::release_source::SOURCE_TEXT_MAX_BYTES;
use proto_model::revision::Revision;
use proto_model::source::{ATTEMPTS_KEPT, SOURCES_MAX, is_branch};
use proto_model::spec::ProjectSpec;
use proto_model::states::AttemptState;
use std::sync::Arc;

use super::done;
use crate::admission::data::other_data;
use crate::command::{Command, Omitted, Stamped, Steer};
use crate::git::sources::{INTERRUPTIONS_MAX, bounded, can_begin, running_attempt, running_commit, stopped_service};
use crate::model::source::{
    Attempt, AttemptToken, BranchHead, CALLER_PREFIX, DeployStatus, Ending, PollProblem, Source, SourceChange,
    SourceSettings, caller_name,
};
use crate::model::{Asker, EventKind, LifecycleAction, Origin};
use crate::outcome::{FieldProblem, Outcome, Rejection};
use crate::state::State;

const OUTDATED: &str = "the source has changed in the meantime";

/// A copy of a source that is being changed. Events go to State at once, so every refusal comes before them.
struct Edit<'a> {
    state: &'a mut State,
    project: &'a ProjectName,
    source: Source,
}

pub(super) fn change(state: &mut State, project: &ProjectName, change: &SourceChange) -> Outcome {
    match changed(state, project, change) {
        Ok(changed) => done(state, changed),
        Err(why) => Outcome::Rejected(Rejection::WrongState(why)),
    }
}

fn changed(state: &mut State, project: &ProjectName, change: &SourceChange) -> Result<bool, String> {
    if let SourceChange::Put { settings, replace } = change {
        add_if_absent(state, project, settings, *replace)?;
    }
    let source = (**state.stored_source(project).ok_or_else(|| no_source(project))?).clone();
    let mut edit = Edit { state, project, source };
    match change {
        SourceChange::Put { settings, .. } => edit.configure(settings),
        SourceChange::Remove => return Ok(edit.state.sources.remove(project).is_some()),
        SourceChange::Pause => edit.pause(),
        SourceChange::Resume => edit.resume(),
        SourceChange::Sync if edit.source.is_paused => return Err(paused(project)),
        SourceChange::Redeploy if edit.source.is_of_deleted_project => return Err(paused(project)),
        SourceChange::Sync => (edit.source.sync, edit.source.redeploy) = (Some(edit.state.revision), None),
        SourceChange::Redeploy => edit.redeploy()?,
        SourceChange::Polled { configured, .. }
        | SourceChange::FoundBranch { configured, .. }
        | SourceChange::Begin { configured, .. }
            if *configured != edit.source.configured =>
        {
            return Err(OUTDATED.to_owned());
        }
        SourceChange::Polled { .. } if edit.source.is_paused => return Err(OUTDATED.to_owned()),
        SourceChange::Polled { sync, commit, .. } => edit.polled(*sync, commit),
        SourceChange::FoundBranch { branch, .. } if edit.source.settings.branch == DEFAULT_REF && is_branch(branch) => {
            Arc::make_mut(&mut edit.source.settings).branch.clone_from(branch);
        }
        SourceChange::FoundBranch { .. } => return Err(OUTDATED.to_owned()),
        SourceChange::Await { commit, awaited } => edit.due(commit)?.awaited = bounded(awaited),
        SourceChange::Begin { commit, node, token, .. } => edit.begin(commit, *node, token)?,
        SourceChange::RenewToken { attempt, token } => {
            let released = Some(edit.running(*attempt)?).filter(|attempt| attempt.release.is_some());
            released.ok_or(OUTDATED)?.token = Some(token.clone());
        }
        SourceChange::End { attempt, ending, cause, subject } => edit.ended(*attempt, *ending, cause, subject)?,
        SourceChange::Reported { attempt, problem } => {
            let mut ended = edit.source.attempts.iter_mut().filter(|one| one.ended_at.is_some());
            ended.find(|one| one.id == *attempt).ok_or(OUTDATED)?.is_reported = true;
            edit.source.status_problem = bounded(problem);
        }
    }
    Ok(edit.store())
}

pub(super) fn no_source(project: &ProjectName) -> String {
    format!("project {project} has no source; see `ctl source list`")
}

fn paused(project: &ProjectName) -> String {
    format!("the source is paused; run `{}` first", command!("ctl source resume {}", project))
}

fn add_if_absent(
    state: &mut State,
    project: &ProjectName,
    settings: &Arc<SourceSettings>,
    replace: bool,
) -> Result<(), String> {
    if settings.blobs().any(|digest| state.blob(digest).is_none()) {
        return Err("the server failed to store the source's credentials; try again".to_owned());
    }
    match state.stored_source(project) {
        Some(_) if replace => Ok(()),
        Some(_) => Err(format!("project {project} already has a source; use --replace to change it")),
        None if state.policy(project).counts_toward_source_limit
            && state.sources.keys().filter(|other| state.policy(other).counts_toward_source_limit).count()
                >= SOURCES_MAX =>
        {
            Err(format!("at most {SOURCES_MAX} sources are allowed; remove a source first"))
        }
        None => {
            let source = Source {
                settings: settings.clone(),
                configured: state.revision,
                is_paused: false,
                sync: None,
                head: None,
                poll_problem: None,
                status_problem: String::new(),
                attempts: Vec::new(),
                redeploy: None,
                own_services: Default::default(),
                leftovers: Default::default(),
                is_of_deleted_project: false,
                scaled_to_zero: Default::default(),
                is_restricted: state.version >= proto_model::compat::versions::CALLS,
            };
            state.sources.insert(project.clone(), Arc::new(source));
            Ok(())
        }
    }
}

impl<'a> Edit<'a> {
    fn of(state: &'a mut State, project: &'a ProjectName) -> Option<Edit<'a>> {
        let source = (**state.source(project)?).clone();
        Some(Edit { state, project, source })
    }

    /// Returns whether the source has changed.
    fn store(&mut self) -> bool {
        let is_changed = self.state.stored_source(self.project).is_none_or(|known| **known != self.source);
        if is_changed {
            self.state.sources.insert(self.project.clone(), Arc::new(self.source.clone()));
        }
        is_changed
    }

    fn due(&mut self, commit: &str) -> Result<&mut BranchHead, &'static str> {
        self.source
            .head
            .as_mut()
            .filter(|head| head.status == DeployStatus::Due && head.commit == commit)
            .ok_or(OUTDATED)
    }

    fn running(&mut self, id: Revision) -> Result<&mut Attempt, &'static str> {
        self.source.attempts.last_mut().filter(|last| last.token.is_some() && last.id == id).ok_or(OUTDATED)
    }

    fn make_due(&mut self, commit: String) {
        let since = self.state.wall;
        self.source.head =
            Some(BranchHead { commit, since, status: DeployStatus::Due, interruptions: 0, awaited: String::new() });
    }

    /// For a sync that no poll can complete now. Its commit is deployed when polls succeed again.
    fn make_head_due(&mut self) {
        if let Some(head) = self.source.head.clone().filter(|_| self.source.building().is_none()) {
            self.make_due(head.commit);
        }
    }

    /// New settings may fix a failed commit, so they count as a sync. Renewing a token must not revert an undo, though.
    fn configure(&mut self, settings: &Arc<SourceSettings>) {
        self.cancel_build("the source's settings were changed");
        let source = &mut self.source;
        let is_overridden = source.head.as_ref().is_some_and(|head| matches!(head.status, DeployStatus::Overridden(_)));
        (source.settings, source.configured) = (settings.clone(), self.state.revision);
        (source.poll_problem, source.status_problem) = (None, String::new());
        source.sync = (!is_overridden && !source.is_paused).then_some(self.state.revision);
        if !is_overridden && source.is_paused {
            self.make_head_due();
        }
    }

    fn pause(&mut self) {
        self.cancel_build("the source was paused");
        (self.source.is_paused, self.source.sync) = (true, None);
    }

    /// The source of a deleted project becomes that of the next one, which gets its settings but not its history.
    fn resume(&mut self) {
        let source = &mut self.source;
        source.is_paused = false;
        if std::mem::take(&mut source.is_of_deleted_project) {
            (source.attempts, source.poll_problem, source.status_problem) = Default::default();
            self.override_head("the project was deleted".to_owned());
        }
    }

    /// The branch's commit stays due.
    fn cancel_build(&mut self, cause: &str) {
        self.source.redeploy = None;
        if let Some(attempt) = self.source.building().cloned() {
            self.end(AttemptState::Cancelled, cause);
            if !attempt.is_redeploy {
                self.make_due(attempt.commit);
            }
        }
    }

    fn redeploy(&mut self) -> Result<(), String> {
        let sync = command!("ctl source sync {}", self.project);
        let commit = running_commit(self.state, self.project, &self.source)
            .map_err(|why| format!("{why}; to deploy the newest commit, run `{sync}`"))?
            .to_owned();
        if let Some(attempt) = self.source.building() {
            return Err(format!("attempt {} is being built; try again when it has ended", attempt.number));
        }
        if let Some(key) = stopped_service(self.state, self.project) {
            let (why, start) = crate::git::stopped::in_words(self.state, key);
            return Err(format!("{why}; run `{start}` first"));
        }
        // A rollout may hang because of the very variable that has been corrected.
        self.end(AttemptState::Superseded, "a sync has asked for another attempt");
        self.source.redeploy = Some(commit);
        Ok(())
    }

    fn polled(&mut self, sync: Option<Revision>, commit: &Result<String, String>) {
        let is_sync = self.source.sync.take_if(|wanted| Some(*wanted) == sync).is_some();
        let earlier = self.source.poll_problem.take();
        match commit {
            Err(text) => {
                if earlier.is_none() {
                    self.state.record(self.project, EventKind::SourceUnreachable, bounded(text));
                }
                if is_sync {
                    self.make_head_due();
                }
                let since = earlier.map_or(self.state.wall, |earlier| earlier.since);
                self.source.poll_problem = Some(PollProblem { text: bounded(text), since });
            }
            Ok(commit) if is_sync || self.source.head.as_ref().is_none_or(|head| head.commit != *commit) => {
                // A rollout that hangs must not keep its own fix out.
                if is_sync {
                    self.end(AttemptState::Superseded, "a sync has asked for another attempt");
                } else if self.source.building().is_some_and(|attempt| !attempt.is_redeploy) {
                    self.end(AttemptState::Superseded, &format!("the branch has moved to {commit:.7}"));
                }
                self.make_due(commit.clone());
            }
            Ok(_) => {}
        }
    }

    fn begin(&mut self, commit: &str, node: NodeId, token: &AttemptToken) -> Result<(), &'static str> {
        if !can_begin(self.state, self.project, &self.source, node) {
            return Err(OUTDATED);
        }
        let is_redeploy = match self.source.redeploy.take() {
            Some(wanted) if wanted != commit => return Err(OUTDATED),
            Some(_) => true,
            None => self.due(commit).map(|_| false)?,
        };
        if let Some(head) = self.source.head.as_mut().filter(|head| head.commit == commit) {
            (head.status, head.awaited) = (DeployStatus::Attempted, String::new());
        }
        let of_head = self.source.head_attempt().map(|attempt| attempt.id).filter(|_| is_redeploy);
        let running = running_attempt(self.state, self.project, &self.source);
        let spared = [of_head, running.filter(|attempt| !attempt.warnings.is_empty()).map(|attempt| attempt.id)];
        // A commit that has been deployed keeps its status.
        let is_reported = is_redeploy && running.is_none_or(|attempt| attempt.state == AttemptState::Deployed);
        let attempts = &mut self.source.attempts;
        let number = attempts.last().map_or(1, |last| last.number + 1);
        if attempts.len() >= ATTEMPTS_KEPT {
            attempts
                .remove(attempts.iter().position(|attempt| !spared.contains(&Some(attempt.id))).unwrap_or_default());
        }
        attempts.push(Attempt {
            id: self.state.revision,
            number,
            commit: commit.to_owned(),
            subject: String::new(),
            node,
            state: AttemptState::Building,
            cause: String::new(),
            release: None,
            began_at: self.state.wall,
            ended_at: None,
            token: Some(token.clone()),
            is_reported,
            is_redeploy,
            warnings: Vec::new(),
        });
        let message = format!("attempt {number} for commit {commit:.7}, on {}", self.state.node_name(node));
        self.state.record(self.project, EventKind::Source(AttemptState::Building), message);
        Ok(())
    }

    fn ended(&mut self, id: Revision, ending: Ending, cause: &str, subject: &str) -> Result<(), &'static str> {
        let Attempt { release, is_redeploy, .. } = *self.running(id)?;
        let latest = self.state.project(self.project).and_then(|project| project.releases.last());
        // Such as by `ctl scale`, after which the attempt has stopped watching its rollout.
        let was_replaced = latest
            .zip(release)
            .is_some_and(|(latest, own)| latest.number > own && !matches!(latest.origin, Origin::RolledBack { .. }));
        let outcome = match (ending, release) {
            // Another attempt would deploy the commit a second time.
            (Ending::Interrupted, Some(_)) | (Ending::Deployed, None) => return Err(OUTDATED),
            (Ending::Deployed, Some(_)) => AttemptState::Deployed,
            (Ending::Failed, _) if was_replaced => AttemptState::Cancelled,
            (Ending::Failed, _) => AttemptState::Failed,
            (Ending::Interrupted, None) if is_redeploy => AttemptState::Failed,
            (Ending::Interrupted, None) => self.interrupted(),
        };
        if !subject.is_empty() {
            self.running(id)?.subject = proto_model::chain::shorten(&bounded(subject), SOURCE_TEXT_MAX_BYTES);
        }
        self.end(outcome, cause);
        Ok(())
    }

    fn interrupted(&mut self) -> AttemptState {
        let Some(head) = self.source.head.as_mut() else { return AttemptState::Failed };
        head.interruptions += 1;
        if head.interruptions >= INTERRUPTIONS_MAX {
            return AttemptState::Failed;
        }
        head.status = DeployStatus::Due;
        AttemptState::Interrupted
    }

    /// Ends the running attempt, if there is one.
    fn end(&mut self, outcome: AttemptState, cause: &str) {
        let Some(attempt) = self.source.attempts.last_mut().filter(|last| last.token.is_some()) else { return };
        (attempt.state, attempt.cause) = (outcome, bounded(cause));
        (attempt.token, attempt.ended_at) = (None, Some(self.state.wall));
        let how = match (attempt.release, outcome) {
            (Some(release), AttemptState::Deployed) => format!("release {release}"),
            _ => attempt.cause.clone(),
        };
        let message = format!("attempt {} for commit {:.7}: {how}", attempt.number, attempt.commit);
        self.state.record(self.project, EventKind::Source(outcome), message);
    }

    fn override_head(&mut self, how: String) {
        self.end(AttemptState::Cancelled, &how);
        (self.source.sync, self.source.redeploy) = (None, None);
        self.source.head.iter_mut().for_each(|head| head.status = DeployStatus::Overridden(bounded(&how)));
    }
}

/// Refuses the commands of an attempt that has ended since a server accepted its token, and its second release.
pub(super) fn refuse_outdated(state: &State, stamped: &Stamped) -> Option<Outcome> {
    let by = stamped.by.as_ref().filter(|by| by.who.starts_with(CALLER_PREFIX))?;
    let is_building = |project: &ProjectName| {
        let attempt = state.source(project).and_then(|source| source.building());
        attempt.is_some_and(|attempt| caller_name(project, attempt.number) == by.who)
    };
    let why = match &stamped.command {
        Command::PutBlob { .. } | Command::NoteAccess { .. } => return None,
        Command::PutProject { spec, prune, .. } if is_building(&spec.name) => {
            return refuse_other_data(state, spec, *prune);
        }
        Command::PutRelease { spec, context, .. } if is_building(&spec.name) && context.source_warnings.is_some() => {
            return None;
        }
        Command::PutRelease { spec, omitted, .. } if is_building(&spec.name) => {
            return refuse_other_data(state, spec, *omitted == Omitted::Pruned);
        }
        Command::PutProject { .. } | Command::PutRelease { .. } => "this attempt of the source can no longer release",
        _ => "a source may only apply its project",
    };
    Some(Outcome::Rejected(Rejection::WrongState(why.to_owned())))
}

/// The rule of State 12, which `source_release` has replaced. A source pruned only in the dry run of an outline, which
/// lacks some mounts, and in a preview, whose data is disposable.
fn refuse_other_data(state: &State, spec: &ProjectSpec, prunes: bool) -> Option<Outcome> {
    let hint = "a source leaves no data behind; if the change is intended, apply this commit once from a clone";
    let problem = |message| FieldProblem { field: "services".to_owned(), message, hint: hint.to_owned() };
    let problems = Vec::from_iter(other_data(state, spec).into_iter().map(problem));
    (!prunes && !problems.is_empty()).then_some(Outcome::Rejected(Rejection::Inadmissible(problems)))
}

/// Notes an attempt's release, or that a person has taken the project over.
pub(super) fn follow(state: &mut State, by: &Asker, command: &Command, outcome: &Outcome) {
    let (project, deed) = match command {
        _ if matches!(outcome, Outcome::Rejected(_)) => return,
        Command::PutProject { spec, .. } | Command::PutRelease { spec, .. } => (&spec.name, "applied"),
        Command::UndoProject { project, .. } => (project, "rolled back"),
        Command::SteerRollout { service, how: Steer::Undo { .. } | Steer::Abort } => (&service.project, "rolled back"),
        Command::ChangeLifecycle { project, action: LifecycleAction::Stop, .. } => (project, "stopped a service of"),
        Command::DeleteProject { project, .. } => (project, "deleted"),
        Command::DeleteService { service } => return forget_removed(state, &service.project),
        Command::ScaleService { service, replicas } => return follow_scale(state, by, service, *replicas),
        _ => return,
    };
    let Some(mut edit) = Edit::of(state, project) else { return };
    let how = format!("{} has {deed} the project", by.who);
    if matches!(command, Command::ChangeLifecycle { .. }) {
        // No attempt begins until the service is started again.
        edit.cancel_build(&how);
        edit.end(AttemptState::Cancelled, &how);
    } else if !by.who.starts_with(CALLER_PREFIX) {
        edit.override_head(how);
        if let Command::PutProject { spec, .. } | Command::PutRelease { spec, .. } = command {
            edit.source.scaled_to_zero.retain(|name| !spec.services.contains_key(name));
        }
        // The next push must not bring it back.
        edit.source.is_paused |= matches!(command, Command::DeleteProject { .. });
    } else if let (Some(attempt), Outcome::Project { release, .. }) = (edit.source.attempts.last_mut(), outcome) {
        (attempt.state, attempt.release) = (AttemptState::RollingOut, Some(*release));
        // An undo has started them, or this attempt would not have begun.
        edit.source.scaled_to_zero.clear();
        if let Command::PutRelease { source: Some(source), .. } = command {
            attempt.subject.clone_from(&source.subject);
        }
    }
    edit.store();
    if !by.who.starts_with(CALLER_PREFIX) {
        forget_removed(state, project);
    }
}

/// Scaling to zero stops a service, so it holds the source back as `ctl stop` does. An autoscaled service only sleeps.
fn follow_scale(state: &mut State, by: &Asker, key: &ServiceKey, replicas: u32) {
    let releases = state.project(&key.project).map_or(&[][..], |project| &project.releases);
    let applied = releases.iter().rfind(|release| release.origin == Origin::Applied);
    let file_has_none = applied.and_then(|it| it.spec.services.get(&key.service)).is_some_and(|it| it.replicas == 0);
    let is_fixed = state.service(key).is_some_and(|service| service.spec.scale.is_none());
    let holds = state.version >= PROJECT_IDENTITY && replicas == 0 && is_fixed && !file_has_none;
    let Some(mut edit) = Edit::of(state, &key.project) else { return };
    if holds {
        let how = format!("{} has scaled {key} to zero", by.who);
        edit.cancel_build(&how);
        edit.end(AttemptState::Cancelled, &how);
        edit.source.scaled_to_zero.insert(key.service.clone());
    } else {
        edit.source.scaled_to_zero.remove(&key.service);
    }
    edit.store();
}

/// A service that a person has removed is not the source's if it is ever deployed again.
fn forget_removed(state: &mut State, project: &ProjectName) {
    let spec = state.project(project).filter(|own| own.deletion.is_none()).map(|own| Arc::clone(own.spec()));
    let is_deployed = |name: &_| spec.as_ref().is_some_and(|spec| spec.services.contains_key(name));
    if let Some(mut edit) = Edit::of(state, project) {
        edit.source.own_services.retain(is_deployed);
        edit.source.leftovers.retain(is_deployed);
        edit.source.scaled_to_zero.retain(is_deployed);
        edit.store();
    }
}

/// A backup does not know what people have done since, such as an undo, so a person must resume each source.
pub(super) fn pause_after_restore(state: &mut State) {
    for project in Vec::from_iter(state.sources.keys().cloned()) {
        halt(state, &project, "the cluster was restored");
    }
}

/// Ends the running attempt, and pauses the source.
pub(super) fn halt(state: &mut State, project: &ProjectName, cause: &str) {
    if let Some(mut edit) = Edit::of(state, project) {
        edit.cancel_build(cause);
        edit.end(AttemptState::Cancelled, cause);
        edit.pause();
        edit.store();
    }
}

/// The call and the detail for the audit; `None` for the leader's own changes.
pub(super) fn describe(change: &SourceChange) -> Option<(&'static str, String)> {
    Some(match change {
        SourceChange::Put { settings, .. } => ("PutSource", format!("{} of {}", settings.branch, settings.url)),
        SourceChange::Remove => ("RemoveSource", String::new()),
        SourceChange::Pause => ("SteerSource", "pause".to_owned()),
        SourceChange::Resume => ("SteerSource", "resume".to_owned()),
        SourceChange::Sync => ("SteerSource", "sync".to_owned()),
        SourceChange::Redeploy => ("SteerSource", "redeploy".to_owned()),
        _ => return None,
    })
}
