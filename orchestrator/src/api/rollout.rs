//! Rollout handlers: progress, history, and what operators decide.

use proto::compat::causes::{Cause, ROLLED_BACK_TO};
use proto::convert::{parsed, required};
use proto::id::{ProjectName, ServiceKey, ServiceName, Slot};
use proto::spec::{ServiceMode, ServiceSpec};
use proto::states::SlotState;
use proto::v1;
use std::collections::BTreeMap;
use tonic::Status;

use super::Api;
use super::changes::{applied, invalid};
use super::refusal::{both, missing};
use super::spec::admit_undo;
use crate::access::CallContext;
use crate::engine::model::{Origin, Project, Release, Rollout, Service};
use crate::engine::reconcile::SlotProgress;
use crate::engine::{Command, Outcome, Stamped, State, Steer, apply};
use crate::explain::rollout::slots;
use crate::explain::{canary, undo};

// === impl Api ===

impl Api {
    pub(super) async fn steer(
        &self,
        call: &CallContext,
        request: v1::SteerRolloutRequest,
    ) -> Result<v1::ApplyProjectResponse, Status> {
        let how = match request.action() {
            v1::RolloutAction::Pause => Ok(Steer::Pause),
            v1::RolloutAction::Resume => Ok(Steer::Resume),
            v1::RolloutAction::Undo => Ok(Steer::Undo { to: request.to_release }),
            v1::RolloutAction::Promote => Ok(Steer::Promote { full: false }),
            v1::RolloutAction::PromoteFull => Ok(Steer::Promote { full: true }),
            v1::RolloutAction::Abort => Ok(Steer::Abort),
            v1::RolloutAction::Unspecified => Err(missing("action")),
        };
        let (service, how): (ServiceKey, _) = both(required("service", request.service).map_err(invalid), how)?;
        let project = service.project.clone();
        let command = Command::SteerRollout { service, how };
        if matches!(how, Steer::Undo { .. }) {
            admit_undo(&project, &command, &self.present())?;
        }
        let outcome = self.change(call, request.request, command).await?;
        let Outcome::Done { revision, changed } = outcome else { return applied(outcome) };
        let release = self.present().project(&project).map_or(0, |p| p.release);
        let (services, notices) = (Vec::new(), Vec::new());
        Ok(v1::ApplyProjectResponse { revision: revision.0, release, changed, services, notices })
    }

    pub(super) async fn undo(
        &self,
        call: &CallContext,
        request: v1::UndoProjectRequest,
    ) -> Result<v1::ApplyProjectResponse, Status> {
        let project: ProjectName = parsed("project", &request.project).map_err(invalid)?;
        let command = Command::UndoProject { project: project.clone(), to: request.to_release };
        admit_undo(&project, &command, &self.present())?;
        applied(self.change(call, request.request, command).await?)
    }

    pub(super) fn history(&self, request: v1::GetHistoryRequest) -> Result<v1::GetHistoryResponse, Status> {
        let key: ServiceKey = required("service", request.service).map_err(invalid)?;
        let state = self.present();
        let found = state.service(&key).zip(state.project(&key.project));
        let (service, project) = found.ok_or_else(|| Status::not_found(format!("service `{key}` does not exist")))?;
        let at_unix_ms = self.clock.wall().max(state.wall()).0;
        Ok(v1::GetHistoryResponse { at_unix_ms, releases: releases(project, service) })
    }
}

pub(super) fn preview_undo(state: &State, request: &v1::PreviewUndoRequest) -> Result<v1::PreviewUndoResponse, Status> {
    let name: ProjectName = parsed("project", &request.project).map_err(invalid)?;
    let only = Some(&request.service).filter(|service| !service.is_empty());
    let only: Option<ServiceName> = only.map(|service| parsed("service", service)).transpose().map_err(invalid)?;
    let project = state.project(&name).ok_or_else(|| Status::not_found(format!("project `{name}` does not exist")))?;
    let effects = project.releases.iter().map(|release| v1::UndoEffect {
        release: release.number,
        other_data: undo::other_data(project.spec(), &release.spec, only.as_ref()),
    });
    let effects = effects.filter(|effect| !effect.other_data.is_empty()).collect();
    let command = match only {
        Some(service) => Command::SteerRollout {
            service: ServiceKey { project: name.clone(), service },
            how: Steer::Undo { to: None },
        },
        None => Command::UndoProject { project: name.clone(), to: None },
    };
    let mut after = state.clone();
    apply(&mut after, &Stamped { at: state.clock(), wall: state.wall(), request: None, by: None, command });
    let made =
        after.project(&name).and_then(|after| after.releases.last()).filter(|made| made.number > project.release);
    let default_release = match made.map(|made| &made.origin) {
        Some(Origin::Undone { to, .. } | Origin::ProjectUndone { to }) => *to,
        _ => 0,
    };
    Ok(v1::PreviewUndoResponse { default_release, effects })
}

/// The releases that changed this service's spec.
fn releases(project: &Project, service: &Service) -> Vec<v1::Release> {
    let name = &service.key.service;
    let mut before: Option<&ServiceSpec> = None;
    let mut views = Vec::new();
    for release in &project.releases {
        let spec = release.spec.services.get(name);
        let is_restarted = matches!(&release.origin, Origin::Restarted { services } if services.contains(name));
        if let Some(spec) = spec.filter(|spec| is_restarted || before != Some(*spec)) {
            views.push(release_view(project, service, release, spec));
        }
        before = spec;
    }
    views
}

pub(super) fn release_view(project: &Project, service: &Service, release: &Release, spec: &ServiceSpec) -> v1::Release {
    let present = service.rollout.as_ref().filter(|r| r.release == release.number);
    let noted = release.outcome_of(&service.key.service);
    let rolled_back = project.releases.iter().find_map(|later| match &later.origin {
        Origin::RolledBack { of, cause, .. } if *of == release.number => Some(cause.clone()),
        _ => None,
    });
    // The oldest release that is kept is also listed for services that it did not apply.
    let is_applied = release.origin == Origin::Applied
        && (project.releases[0].number < release.number || !release.has_mixed_sources());
    let made_from = release.source.as_ref().filter(|_| is_applied);
    v1::Release {
        number: release.number,
        at_unix_ms: release.at.0,
        what: origin_words(&release.origin),
        restart: matches!(release.origin, Origin::Restarted { .. }),
        source: made_from.or(release.source_of(&service.key.service)).map(Into::into),
        rollback_of: release.rollback_of().unwrap_or(0),
        image: spec.container.image.clone(),
        replicas: spec.replicas,
        global: spec.mode == ServiceMode::Global,
        outcome: present.map(|r| r.status().as_str()).or(noted.map(|n| n.0)).unwrap_or_default().to_owned(),
        cause: present
            .map(|r| r.cause().to_owned())
            .filter(|c| !c.is_empty())
            .or(rolled_back)
            .or(noted.map(|n| n.1.to_owned()))
            .unwrap_or_default(),
    }
}

pub(super) fn origin_words(origin: &Origin) -> String {
    match origin {
        Origin::Applied => "applied".to_owned(),
        Origin::Restarted { .. } => "restarted".to_owned(),
        Origin::Scaled { service, replicas } => format!("{service} scaled to {replicas}"),
        Origin::ImagesUpdated { .. } => "images updated".to_owned(),
        Origin::Adopted => "adopted".to_owned(),
        Origin::ServiceDeleted { service } => format!("{service} deleted"),
        Origin::Undone { service, to } => format!("{service} undone to release {to}"),
        Origin::ProjectUndone { to } => format!("undone to release {to}"),
        Origin::RolledBack { of, to, .. } => format!("release {of}{ROLLED_BACK_TO}{to}"),
    }
}

/// The API view of a service's latest rollout.
pub(super) fn view(state: &State, service: &Service) -> Option<v1::Rollout> {
    let rollout = service.rollout.as_ref()?;
    let back = rollout.back.as_ref();
    let first_log = || rollout.first_failure().map(|(_, f)| f.log.clone()).unwrap_or_default();
    let registered = state.tasks_of(&service.key).filter(|task| task.status.cause() == Cause::StillRegistered);
    let waits: BTreeMap<Slot, &String> = registered.map(|task| (task.slot, &task.status.message)).collect();
    let slot_view = |(slot, progress)| slot_view(rollout, slot, progress, waits.get(&slot).copied());
    Some(v1::Rollout {
        state: rollout.status().to_string(),
        cause: rollout.cause().to_owned(),
        release: rollout.release,
        from_release: rollout.from.as_ref().map_or(0, |f| f.release),
        began_at_unix_ms: rollout.began_at.0,
        ended_at_unix_ms: rollout.ended_at.map(|at| at.0),
        slots: slots(state, service).into_iter().map(slot_view).collect(),
        failed_release: back.map_or(0, |b| b.of),
        restored_release: back.map_or(0, |b| b.to),
        log: back.map_or_else(first_log, |b| b.log.clone()),
        canary: service.open_canary().map(|open| v1::Canary {
            step: open.step + 1,
            steps: open.spec.steps.len() as u32,
            percent: open.percent,
            summary: canary::summary(open),
        }),
        canary_results: rollout.canary.as_ref().map(|canary| canary.results.clone()).unwrap_or_default(),
        awaits_promotion: canary::awaits_promotion(state, service),
        stop_first: state.stop_first(service).map(|why| why.to_string()).unwrap_or_default(),
    })
}

fn slot_view(rollout: &Rollout, slot: Slot, progress: SlotProgress, waits: Option<&String>) -> v1::RolloutSlot {
    let failure = rollout.failed.get(&slot);
    let word = match (failure, progress) {
        (Some(_), _) => SlotState::Failed,
        (None, SlotProgress::Waits) => SlotState::Waits,
        (None, SlotProgress::Begun) => SlotState::Begun,
        (None, SlotProgress::Ready) if rollout.is_done() => SlotState::Done,
        (None, SlotProgress::Ready) => SlotState::Ready,
        (None, SlotProgress::Done) => SlotState::Done,
    };
    v1::RolloutSlot {
        slot: slot.0,
        state: word.to_string(),
        cause: failure.map(|f| f.cause.clone()).or(waits.map(|why| format!("the old task {why}"))).unwrap_or_default(),
        log: failure.map(|f| f.log.clone()).unwrap_or_default(),
    }
}
