//! Brings back data that is set aside. The engine's `copies::recover` decides which.

use futures_util::FutureExt;
use proto::id::ProjectName;
use proto::{command, label, v1};
use tonic::Status;

use super::progress::Progress;
use super::switch::Content;
use super::{Copier, volume_labels};
use crate::engine::copies::recover::{Source, Step};
use crate::engine::model::copies::{Mirror, SwitchCause};
use crate::engine::model::deleted::{FormerVolume, SetAsideChange};
use crate::engine::model::volume::title;
use crate::engine::words::first_few;
use crate::engine::{Command, State};
use crate::leading;

impl Copier {
    pub(crate) async fn recover(
        &self,
        project: &ProjectName,
        steps: &[Step],
        progress: &Progress,
    ) -> Result<(), Status> {
        let busy =
            || Status::failed_precondition("volumes of this project are being recovered; wait for that to finish");
        let _alone = self.claims.try_claim(&format!("recover-{project}")).ok_or_else(busy)?;
        let (mut placed, mut result) = (Vec::new(), Ok(()));
        for (number, step) in steps.iter().enumerate() {
            // A name of its own, so that the node finds no journal of an earlier recovery.
            let name = format!("recover-{}", proto::digest::short_hash(&(project, self.state().revision(), number)));
            result = self.recover_on_node(step, name, progress).await;
            result = result.map_err(|status| with_progress(&self.state(), status, &steps[..number], step));
            if result.is_err() {
                break;
            }
            placed.extend(step.sources.iter().filter(|_| step.replaced.is_none()).map(|source| source.to.clone()));
        }
        if !placed.is_empty() {
            let change = SetAsideChange::Recovered { volumes: placed.clone() };
            leading::commit(&self.raft, Command::ChangeSetAside { change }).await?;
        }
        result?;
        let state = self.state();
        let is_used = |to: &FormerVolume| {
            state.record_on(project, &to.docker_name, to.key.node).is_some_and(|volume| volume.is_live())
        };
        match placed.iter().find(|to| !to.abandoned && !is_used(to)) {
            Some(unused) => Err(Status::aborted(format!(
                "{} is back, but a service has begun to use another copy meanwhile; `ctl volume list` shows both",
                unused.key.title()
            ))),
            None => Ok(()),
        }
    }

    async fn recover_on_node(&self, step: &Step, name: String, progress: &Progress) -> Result<(), Status> {
        let state = self.state();
        let mirror = Mirror { node: step.node, name, generation: state.revision() };
        let _claim = self.claims.claim(&mirror.name).await;
        self.claims.before_writing(step.node, &mirror.name).await;
        let moving = step.sources.iter().filter(|source| source.from != source.to.docker_name);
        let content = Content::SetAside(moving.map(|source| target(&state, source)).collect());
        let Some(group) = &step.replaced else { return self.install(&mirror, content, progress).await.map(drop) };
        progress.cancellable(self.ship_now(group, progress).map(Ok)).await?;
        self.switch(group, content, SwitchCause::Import, progress, async { Ok(mirror.clone()) }).await
    }
}

/// The failure of a step, with the command for the rest if earlier steps are `done`.
fn with_progress(state: &State, status: Status, done: &[Step], failed: &Step) -> Status {
    let Some(Source { from, to }) = failed.sources.first().filter(|_| !done.is_empty()) else { return status };
    let back = done.iter().flat_map(|step| &step.sources).map(|source| source.to.key.title());
    let rest = command!("ctl volume recover {} --node {}", title(&to.key.project, from), state.node_name(failed.node));
    let message = format!(
        "{}. Only a part is back: {}. The rest is still set aside; bring it back with `{rest}`",
        status.message(),
        first_few(back, 3)
    );
    Status::new(status.code(), message)
}

fn target(state: &State, Source { from, to }: &Source) -> v1::TargetVolume {
    let mut labels = volume_labels(state, &to.key.project, &to.key.name);
    if let Some((service, slot, path)) = to.key.slot() {
        let of_slot = [
            (label::SERVICE, service.service.to_string()),
            (label::SLOT, slot.to_string()),
            (label::PATH, path.to_owned()),
        ];
        labels.extend(of_slot.map(|(key, value)| (key.to_owned(), value)));
    }
    v1::TargetVolume { from: from.clone(), docker_name: to.docker_name.clone(), labels }
}
