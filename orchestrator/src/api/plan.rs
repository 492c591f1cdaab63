//! `PlanProject`: a dry run of an apply, computed by the engine's `dry_run`.
//!
//! Reads only this server's State and never proposes.

use crate::access::CallContext;
use crate::engine::POOLS;
use crate::engine::admission::data::compose::after_retirement;
use proto::id::{ProjectName, ServiceKey, ServiceName};
use proto::spec::ProjectSpec;
use proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::Semaphore;
use tonic::Status;

use super::changes::applied;
use super::field_paths::APPLY;
use super::{Api, difference, refusal, spec};
use crate::engine::admission::isolation::unknown_blobs;
use crate::engine::adoption::unconfirmed_values;
use crate::engine::model::SettingsChange;
use crate::engine::model::blob::Content;
use crate::engine::notice::NoticeKind;
use crate::engine::outcome::ServiceChange;
use crate::engine::placement::data::DataRules;
use crate::engine::plan::{Change, Planned};
use crate::engine::{Command, Outcome, State};
use crate::errors;
use crate::explain::NoNode;
use crate::explain::dry_run::{DryRun, Step, concerns, in_words, project_of, simulate};

/// Plans that are computed at once. More would take the processors from the leader and the log.
static PLANNING: Semaphore = Semaphore::const_new(2);

// === impl Api ===

impl Api {
    /// Simulates an apply on a blocking thread, because it scans every task over many reconcile rounds.
    pub(super) async fn plan(
        &self,
        call: &CallContext,
        mut request: v1::ApplyProjectRequest,
    ) -> Result<v1::PlanProjectResponse, Status> {
        let turn = PLANNING.acquire().await;
        let state = self.present();
        let now = self.raft.now().unwrap_or(state.clock());
        let wall = self.clock.wall();
        let (take_over, grant) = (request.take_over, super::projects::grants("grant", &request.grant)?);
        let named = request.project.as_ref().and_then(|spec| spec.name.parse().ok());
        request.preview_id = named.and_then(|project| state.preview(&project)).map_or(0, |preview| preview.id.0);
        let (command, mut notices) = spec::admit(request, &state, call, self.place.dev)?;
        let (Command::PutProject { spec, .. } | Command::PutRelease { spec, .. }) = &command else {
            return Err(errors::unexpected(&"not a project"));
        };
        let by = Some(call.author(state.version())).filter(|by| by.project.is_some());
        let (project, mut before) = (spec.name.clone(), self.uploads(&state, spec, by.is_some())?);
        if !grant.is_empty() {
            let change = SettingsChange::Permissions { grant, revoke: Default::default() };
            before.push(Command::ChangeSettings { project: Some(project.clone()), change });
        }
        // The plan shows what confirming them would deploy.
        if let Some(doubt) = unconfirmed_values(&state, &project) {
            let owner = Some(state.settings_owner(&project).clone());
            before.push(Command::ChangeSettings { project: owner, change: SettingsChange::ConfirmVariables });
            notices.add(NoticeKind::Information, [format!("an apply would be refused, because {doubt}")]);
        }
        let mut compose_node = String::new();
        if take_over {
            let (node, inventory) = after_retirement(&state, &project).map_err(Status::failed_precondition)?;
            before.push(Command::ReportInventory { node, inventory: Box::new(inventory) });
            compose_node = node.to_string();
        }
        let foreseen = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let is_restricted = by.is_some();
            let dry_run = simulate(&state, by, before, command, &project, now, wall);
            dry_run
                .map(|p| (response(&state, &p, &project, is_restricted), p.outcome))
                .map_err(|r| refusal::rejected(&r, APPLY))
        });
        let (response, outcome) = foreseen.await.map_err(|e| errors::unexpected(&e))??;
        let mut apply = applied(outcome)?;
        apply.notices = notices.around(apply.notices);
        Ok(v1::PlanProjectResponse { apply: Some(apply), compose_node, ..response })
    }

    /// Stand-ins of the same size for the blobs that a real apply would upload first.
    fn uploads(&self, state: &State, spec: &ProjectSpec, is_restricted: bool) -> Result<Vec<Command>, Status> {
        let unknown = if is_restricted { unknown_blobs(state, spec) } else { BTreeSet::new() };
        let blobs = spec.services.values().flat_map(|service| service.blobs()).map(|(kind, _, digest)| (digest, kind));
        let absent: BTreeMap<_, _> =
            blobs.filter(|(digest, _)| state.blob(digest).is_none() || unknown.contains(digest)).collect();
        let announced = Vec::from_iter(self.announced.among(|digest| absent.contains_key(digest)));
        super::blobs::admit_uploads(state, is_restricted.then_some(&spec.name), &announced)?;
        // Before the pools, nothing bounds the sizes, and nothing depends on them.
        let upload = |(digest, size)| {
            let bytes = if state.version() >= POOLS { vec![0; size] } else { Vec::new() };
            Command::PutBlob { kind: absent[&digest], digest, content: Content::Plain { bytes } }
        };
        Ok(announced.into_iter().map(upload).collect())
    }
}

fn response(state: &State, dry_run: &DryRun, project: &ProjectName, is_restricted: bool) -> v1::PlanProjectResponse {
    let mut response = v1::PlanProjectResponse {
        present_release: state.project(project).map_or(0, |p| p.release),
        revision: state.revision().0,
        differences: differences(state, dry_run, project),
        unplaced: unplaced(dry_run, project),
        cut: dry_run.is_cut,
        nodes: nodes(&dry_run.end, project),
        ..v1::PlanProjectResponse::default()
    };
    for (index, step) in dry_run.steps.iter().enumerate() {
        let changes = changes(step, u32::try_from(index + 1).unwrap_or(u32::MAX), project, is_restricted);
        if index == 0 {
            response.changes.extend(changes);
        } else {
            response.foreseen.extend(changes.into_iter().filter(|c| !c.elsewhere));
        }
    }
    response
}

fn nodes(end: &State, project: &ProjectName) -> Vec<v1::PlannedNode> {
    let tasks = end.services_of(project).flat_map(|service| end.tasks_of(&service.key)).filter(|task| task.is_wanted());
    let pairs: BTreeSet<_> = tasks.map(|task| (&task.service.service, task.node)).collect();
    pairs
        .iter()
        .map(|(service, node)| v1::PlannedNode { service: service.to_string(), node: node.to_string() })
        .collect()
}

/// A token that is restricted to the project does not see the changes of other projects.
fn changes(step: &Step, number: u32, project: &ProjectName, is_restricted: bool) -> Vec<v1::PlannedChange> {
    let change = |planned: &Planned| v1::PlannedChange {
        change: in_words(&step.from, &planned.change),
        kind: planned.reason.kind().to_owned(),
        reason: with_host_names(&step.from, planned.reason.to_string()),
        step: number,
        elsewhere: !concerns(&step.from, planned, project),
    };
    let is_foreign = |planned: &Planned| project_of(&step.from, &planned.change).is_some_and(|p| p != *project);
    let visible = step.plan.changes.iter().filter(|planned| !(is_restricted && is_foreign(planned)));
    visible.filter(|planned| !awaits_volume_lookup(&step.from, planned)).map(change).collect()
}

/// An update that adds a volume is held until the nodes have looked for it. That is no lack of nodes.
fn awaits_volume_lookup(state: &State, planned: &Planned) -> bool {
    let Change::HoldSlot { service, .. } = &planned.change else { return false };
    state.service(service).is_some_and(|service| DataRules::of(state, service).brief_wait(state).is_some())
}

fn unplaced(dry_run: &DryRun, project: &ProjectName) -> Vec<v1::UnplacedSlot> {
    let mut slots = Vec::new();
    let mut judged: BTreeMap<&ServiceName, NoNode> = BTreeMap::new();
    for unplaced in dry_run.unplaced.iter().filter(|u| u.service.project == *project) {
        let Some(service) = dry_run.end.service(&unplaced.service) else { continue };
        // All slots of a service are unschedulable for the same reason, so compute it once.
        let none = judged.entry(&unplaced.service.service).or_insert_with(|| NoNode::of(&dry_run.end, service, None));
        slots.push(v1::UnplacedSlot {
            service: Some((&unplaced.service).into()),
            slot: unplaced.slot.0,
            why: none.one_line(),
            nodes: none.nodes,
            filters: none
                .filters
                .iter()
                .map(|f| v1::FilterCount {
                    filter: f.filter.to_owned(),
                    nodes: f.nodes,
                    example: f.example.clone(),
                    refusal: f.refusal.to_string(),
                })
                .collect(),
        });
    }
    slots
}

fn differences(state: &State, dry_run: &DryRun, project: &ProjectName) -> Vec<v1::ServiceDifference> {
    let Outcome::Project { services, .. } = &dry_run.outcome else { return Vec::new() };
    let mut all = Vec::new();
    for (name, change) in services {
        let key = ServiceKey { project: project.clone(), service: name.clone() };
        let before = state.service(&key).filter(|_| *change != ServiceChange::Created);
        let Some(after) = dry_run.applied.service(&key) else { continue };
        if matches!(change, ServiceChange::Unchanged | ServiceChange::Removed) {
            continue;
        }
        let fields = difference::between(before.map(|s| &**s), after);
        all.push(v1::ServiceDifference { service: name.to_string(), fields });
    }
    all
}

/// Replaces node ids in `text` with hostnames, which users know better.
fn with_host_names(state: &State, text: String) -> String {
    state.nodes().fold(text, |text, node| text.replace(&node.info.id.to_string(), &node.info.hostname))
}
