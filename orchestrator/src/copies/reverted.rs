//! Asks nodes whether volumes were reverted, regularly and before each copy, and sets newer standby copies aside. The
//! engine's `copies::reverted` decides.

use proto::inventory::PREVIOUS;
use proto::v1::mirror_action::Step;
use proto::{label, v1};
use std::collections::BTreeMap;
use tonic::Status;

use super::progress::Progress;
use super::switch::Content;
use super::{Copier, NO_MIRROR, volume_labels};
use crate::engine::State;
use crate::engine::copies::reverted::{self, Generations};
use crate::engine::copies::{Group, forgotten, reverted_words};
use crate::engine::model::Volume;
use crate::engine::model::copies::{CopyChange, Mirror};

impl Copier {
    /// Compares the marks of one node's volumes with State and with their standby copies, and records the outcome.
    pub(super) async fn compare(
        &self,
        asked: &State,
        volumes: &[Volume],
        target: Option<&Mirror>,
    ) -> Result<(), Status> {
        let Some(source) = volumes.first().map(|volume| volume.key.node) else { return Ok(()) };
        if !reverted::can_tell(asked, source) {
            return Ok(());
        }
        let mut generations = Generations::new();
        for (node, names) in reverted::witnesses(asked, volumes, target) {
            let step =
                v1::LookUpStep { mirrors: names.into_iter().map(|name| (name, 0)).collect(), volumes: Vec::new() };
            match self.ask(node, NO_MIRROR, Step::LookUp(step)).await {
                Ok(answer) => generations.extend(answer.generations.into_iter().map(|(name, at)| ((node, name), at))),
                Err(status) if target.is_some_and(|target| target.node == node) => return Err(status),
                // Its copy is not about to be overwritten, and State is a witness too.
                Err(_) => {}
            }
        }
        self.compare_marks(asked, volumes, target, &generations).await
    }

    /// The second half of `compare`, which asks only the volumes' own node.
    pub(super) async fn compare_marks(
        &self,
        asked: &State,
        volumes: &[Volume],
        target: Option<&Mirror>,
        generations: &Generations,
    ) -> Result<(), Status> {
        let Some(source) = volumes.first().map(|volume| volume.key.node) else { return Ok(()) };
        let names = volumes.iter().map(|volume| volume.docker_name.clone()).collect();
        let step = Step::LookUp(v1::LookUpStep { mirrors: BTreeMap::new(), volumes: names });
        let v1::MirrorResult { mut marks, replaced, .. } = self.ask(source, NO_MIRROR, step).await?;
        marks.retain(|name, _| !replaced.contains(name));
        let doubts = reverted::after_replacements(asked, volumes, &replaced);
        for change in reverted::after_answers(asked, volumes, target, generations, &marks).into_iter().chain(doubts) {
            self.commit(change).await?;
        }
        Ok(())
    }

    /// Must precede each copy of the group. `target` is the mirror on another node that the copy will overwrite.
    pub(super) async fn refuse_if_reverted(&self, group: &Group, target: Option<&Mirror>) -> Result<(), Status> {
        let before = self.state();
        if target.is_some() && forgotten::may_concern(&before, group) {
            for node in before.nodes() {
                // The copy of a node that does not answer is set aside later.
                let _ = Box::pin(self.compare_forgotten(node.info.id)).await;
            }
        }
        let asked = self.state();
        Box::pin(self.compare(&asked, present(&asked, group)?.volumes(), target)).await?;
        let state = self.state();
        let group = present(&state, group)?;
        if let Some(volume) = group.volumes().iter().find(|volume| volume.is_reverted) {
            let (cause, choices) = (reverted_words::cause(&state, volume), reverted_words::choices(&state, volume));
            return Err(Status::failed_precondition(format!("{cause}; {choices}")));
        }
        let Some(target) = target else { return Ok(()) };
        if let Some((members, mirror)) = reverted::newer_standby(&state, &group) {
            Box::pin(self.set_aside(&state, &members, &mirror)).await?;
        }
        if !forgotten::is_recorded(&self.state(), target) {
            Box::pin(self.set_aside_if_forgotten(target)).await?;
        }
        Ok(())
    }

    /// Makes volumes of a standby copy that is newer than the data that an operator has chosen. It can be repeated.
    async fn set_aside(&self, state: &State, members: &Group, mirror: &Mirror) -> Result<(), Status> {
        let target = |volume: &Volume| {
            previous_volume(&volume.docker_name, mirror, volume_labels(state, members.project(), &volume.key.name))
        };
        let exists = state.node(mirror.node).is_some() && !members.first().standby.is_missing;
        let targets = Vec::from_iter(members.volumes().iter().filter(|_| exists).map(target));
        let previous = Vec::from_iter(targets.iter().map(|target| target.docker_name.clone()));
        if exists {
            self.install(mirror, Content::InMirror(targets), &Progress::default()).await.map_err(|status| {
                let cause = status.message();
                Status::failed_precondition(format!("cannot set the newer standby copy aside: {cause}"))
            })?;
        }
        self.commit(CopyChange::StandbySetAside { set: members.set(), previous }).await
    }

    /// Records the marks that a copy has raised.
    pub(super) async fn note_marks(&self, group: &Group, result: &v1::MirrorResult) {
        if !result.marks.is_empty() && reverted::can_tell(&self.state(), group.node()) {
            // The next comparison brings them again.
            let _ = self.commit(CopyChange::Marked { set: group.set(), marks: result.marks.clone() }).await;
        }
    }
}

/// The volume in which the mirror's copy of `from` is set aside.
pub(super) fn previous_volume(from: &str, mirror: &Mirror, mut labels: BTreeMap<String, String>) -> v1::TargetVolume {
    labels.insert(label::PREVIOUS_OF.to_owned(), from.to_owned());
    let docker_name = format!("{from}{PREVIOUS}standby-{}", mirror.generation.0);
    v1::TargetVolume { from: from.to_owned(), docker_name, labels }
}

fn present(state: &State, group: &Group) -> Result<Group, Status> {
    group.in_state(state).ok_or_else(|| {
        Status::failed_precondition(
            "a volume was removed or replaced before it was copied; `ctl volume list` shows the remaining volumes",
        )
    })
}
