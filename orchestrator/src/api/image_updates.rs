//! `GetImages`, `CheckImages` and `UpdateImages`.

use futures_util::{StreamExt, TryStreamExt, stream};
use proto::compat::versions::IMAGE_UPDATES;
use proto::id::ProjectName;
use proto::image_name::{has_exact_version, is_sha256};
use proto::limits::CHECKED_IMAGES_MAX;
use proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::Status;

use super::changes::applied;
use super::refusal::wrong_field;
use super::{Api, spec};
use crate::access::{CallContext, ProjectSet};
use crate::engine::State;
use crate::engine::image_updates::{UsedImage, questions, used_by};
use crate::engine::model::images::{ImageChange, UpdateSnapshot};
use crate::explain::images::{ImageStatus, risk, status};
use crate::image_updates::LOOKUPS_AT_ONCE;

impl Api {
    async fn state_for_images(&self) -> Result<Arc<State>, Status> {
        let why = "some servers are too old for image updates; upgrade those servers with `ctl cluster upgrade`";
        Some(self.fresh_state().await?).filter(|it| it.version() >= IMAGE_UPDATES).ok_or(Status::unimplemented(why))
    }

    pub(super) async fn images(&self, asked: &ProjectSet) -> Result<v1::GetImagesResponse, Status> {
        let state = self.state_for_images().await?;
        let (now, wall) = (self.updater.now(), self.clock.wall());
        let projects = state.projects().filter(|project| asked.has(project.name.as_str()));
        let all = projects.flat_map(|project| used_by(&state, project));
        let mut images = Vec::from_iter(all.map(|used| view(&state, &used, status(&state, &used, now, wall))));
        images.sort_by(|one, other| (&one.project, &one.image).cmp(&(&other.project, &other.image)));
        let image_checks = state.settings().image_checks == Some(true);
        Ok(v1::GetImagesResponse { images, revision: state.revision().0, at_unix_ms: wall.0, image_checks })
    }

    pub(super) async fn ask_registries(&self, call: &CallContext, asked: &ProjectSet) -> Result<(), Status> {
        let (all, mut checks) = (questions(&*self.state_for_images().await?, self.clock.wall()), Vec::new());
        for (lookup, mut question) in all {
            // The audit must not name another project for this caller.
            question.projects.retain(|project| asked.has(project.as_str()));
            if !question.projects.is_empty() {
                checks.push(async move { self.updater.check(Some(call), &lookup, &question).await.map(drop) });
            }
        }
        stream::iter(checks).buffer_unordered(LOOKUPS_AT_ONCE).try_collect().await
    }

    pub(super) async fn install_images(
        &self,
        call: &CallContext,
        project: ProjectName,
        images: BTreeMap<String, String>,
        retry: bool,
    ) -> Result<v1::ApplyProjectResponse, Status> {
        let is_valid = images.iter().all(|(image, digest)| spec::is_reference(image) && is_sha256(digest));
        if !is_valid || !(1..=CHECKED_IMAGES_MAX).contains(&images.len()) {
            let why = format!("must map 1 to {CHECKED_IMAGES_MAX} image names to their digests");
            return Err(wrong_field("images", &why, "take them from `GetImages`"));
        }
        self.state_for_images().await?;
        let _suspended = self.updater.suspend_retention(&project);
        let Some(update) = self.updater.prepare(Some(call), &project, images, retry).await? else {
            let state = self.present();
            let release = state.project(&project).map_or(0, |project| project.release);
            return Ok(v1::ApplyProjectResponse { revision: state.revision().0, release, ..Default::default() });
        };
        // The backup may have taken hours, in which the caller may have lost the right to deploy.
        call.still()?;
        let saved = |one: &UpdateSnapshot| {
            format!("snapshot {:.8} in {} has the data from before the update", one.id, one.target)
        };
        let notices = Vec::from_iter(update.snapshots.iter().map(saved));
        let mut response = applied(self.change(call, None, ImageChange::Update { project, update }.into()).await?)?;
        response.notices.splice(..0, notices);
        Ok(response)
    }
}

fn view(state: &State, used: &UsedImage<'_>, status: ImageStatus) -> v1::ImageStatus {
    let check = used.check(state).cloned().unwrap_or_default();
    let risk = status.behind_since.and_then(|_| risk(state, used));
    v1::ImageStatus {
        project: used.project.name.to_string(),
        image: used.name.to_owned(),
        services: used.services.iter().map(ToString::to_string).collect(),
        state: status.state.to_string(),
        detail: status.detail,
        digests: used.pins.iter().cloned().collect(),
        latest_digest: check.digest,
        first_seen_unix_ms: check.first_seen.0,
        behind_since_unix_ms: status.behind_since.map_or(0, |since| since.0),
        checked_at_unix_ms: check.checked_at.0,
        auto_update: used.auto_update.map(Into::into),
        update_at_unix_ms: status.update_at.map_or(0, |at| at.0),
        risk: risk.unwrap_or_default(),
        has_exact_version: used.lookup.is_some() && has_exact_version(used.name),
    }
}
