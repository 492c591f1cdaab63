//! `PlanPromotion` and `PlanRestore`: gives the console the choices and questions that ctl gets from `proto::copies`.

use proto::convert::parsed;
use proto::copies::choice::{Operator, Refusal, choose};
use proto::copies::restore::{self, Restore};
use proto::copies::{promotion, title};
use proto::hint::CommandLine;
use proto::id::ProjectName;
use proto::{command, v1};
use tonic::Status;

use super::{backups, moves};
use crate::access::{CallContext, ProjectSet};
use crate::api::Api;
use crate::api::changes::invalid;
use crate::api::snapshot::snapshot;
use crate::api::volume_view::volume_view;

const AVAILABLE_MAX: usize = 200;

/// Collects what ctl would tell or ask at once.
#[derive(Default)]
struct Browser {
    notes: Vec<String>,
    origins: Vec<String>,
}

impl Operator for Browser {
    fn ctl(&self) -> CommandLine {
        command!("ctl")
    }

    fn tell(&mut self, notes: Vec<String>) {
        self.notes.extend(notes);
    }

    fn choose_origin(&mut self, origins: &[&str], _: &[String]) -> Option<usize> {
        self.origins = origins.iter().map(ToString::to_string).collect();
        None
    }
}

impl Api {
    pub(in crate::api) async fn promotion_plan(
        &self,
        asked: v1::PlanPromotionRequest,
    ) -> Result<v1::Confirmation, Status> {
        let (project, state) = (parsed("project", &asked.project).map_err(invalid)?, self.state_for_copies().await?);
        let (volume, _) = moves::find_promotion(&state, &project, &asked.volume)?;
        let view = volume_view(&state, &volume, self.clock.wall());
        let called = format!("{} on {}", title(&view), state.node_name(volume.key.node));
        let mut asked = promotion::confirmation(&self.view_of(&project)?, &view, &called)
            .ok_or_else(|| Status::failed_precondition(format!("{called} has no standby copy")))?;
        if let Some(note) = crate::engine::copies::reverted_words::promotion_note(&state, &volume) {
            asked.notes = vec![note];
        }
        Ok(asked)
    }

    pub(in crate::api) async fn restore_plan(
        &self,
        call: &CallContext,
        mut asked: v1::PlanRestoreRequest,
    ) -> Result<v1::PlanRestoreResponse, Status> {
        let project = parsed("project", &asked.project).map_err(invalid)?;
        // An empty prefix must not pass for a choice, which turns the checks of the newest snapshot off.
        asked.snapshot.take_if(|prefix| prefix.is_empty());
        let list = v1::ListBackupsRequest {
            project: asked.project.clone(),
            volume: asked.volume.clone(),
            snapshot: asked.snapshot.clone().unwrap_or_default(),
            without_spans: true,
            ..Default::default()
        };
        let (listed, mut browser) = (backups::list(self, call, list).await?, Browser::default());
        let planned = plan(&mut browser, &asked, &listed, &self.view_of(&project)?).unwrap_or_else(|why| {
            let refusal =
                [browser.notes, vec![why.message], why.lines, Vec::from_iter(why.hint.map(str::to_owned))].concat();
            v1::PlanRestoreResponse { refusal, origins: browser.origins, ..Default::default() }
        });
        Ok(v1::PlanRestoreResponse {
            available: listed.backups.into_iter().rev().take(AVAILABLE_MAX).collect(),
            ..planned
        })
    }

    fn view_of(&self, project: &ProjectName) -> Result<v1::Snapshot, Status> {
        let only = ProjectSet::Only([project.to_string()].into());
        snapshot(&self.present(), &self.views, Vec::new(), &Default::default(), &only, self.clock.wall())
    }
}

fn plan(
    browser: &mut Browser,
    asked: &v1::PlanRestoreRequest,
    listed: &v1::ListBackupsResponse,
    cluster: &v1::Snapshot,
) -> Result<v1::PlanRestoreResponse, Refusal> {
    let chosen = choose(browser, asked, listed, cluster)?;
    let planned = Restore { asked, chosen: &chosen, cluster, is_in_place: true };
    let keys = Vec::from_iter(chosen.iter().flat_map(|one| one.volumes.keys().cloned()));
    let (warnings, question) = (planned.warnings(&listed.backups)?, restore::question(&asked.project, &keys));
    Ok(v1::PlanRestoreResponse {
        confirmation: Some(v1::Confirmation { notes: browser.notes.clone(), warnings, question }),
        steps: chosen.iter().map(restore::request).collect(),
        warning_afterwards: planned.warning_afterwards(&browser.ctl()).unwrap_or_default(),
        chosen,
        ..Default::default()
    })
}
