//! Keeps the standby copies that servers which went back have forgotten. The engine's `copies::forgotten` decides.

use proto::id::NodeId;
use proto::v1;
use proto::v1::mirror_action::Step;
use tonic::Status;

use super::progress::Progress;
use super::reverted::previous_volume;
use super::switch::Content;
use super::{Copier, NO_MIRROR, volume_labels};
use crate::engine::copies::forgotten::{self, Forgotten};
use crate::engine::copies::reverted;
use crate::engine::model::copies::{CopyChange, Mirror};

impl Copier {
    async fn forgotten_on(&self, node: NodeId) -> Result<Vec<Forgotten>, Status> {
        if !reverted::can_tell(&self.state(), node) {
            return Ok(Vec::new());
        }
        // A look-up that names nothing lists the contents of the standby copies.
        let answer = self.ask(node, NO_MIRROR, Step::LookUp(v1::LookUpStep::default())).await?;
        Ok(forgotten::among(&self.state(), node, &answer.generations))
    }

    /// Compares volumes with their forgotten copies on the node. State records the copies that are newer.
    pub(super) async fn compare_forgotten(&self, node: NodeId) -> Result<(), Status> {
        self.compare_each(&self.forgotten_on(node).await?).await
    }

    async fn compare_each(&self, copies: &[Forgotten]) -> Result<(), Status> {
        for copy in copies {
            let asked = self.state();
            if let Some(group) = copy.group(&asked) {
                Box::pin(self.compare(&asked, group.volumes(), Some(&copy.mirror))).await?;
            }
        }
        Ok(())
    }

    /// Must precede each sweep of the node.
    pub(super) async fn keep_forgotten(&self, node: NodeId) -> Result<(), Status> {
        let state = self.state();
        if state.recovery().is_some_and(|recovery| recovery.has_witnesses()) && !reverted::can_tell(&state, node) {
            return Err(Status::failed_precondition(
                "the node cannot list the standby copies that the servers may have forgotten; upgrade its agent",
            ));
        }
        let copies = self.forgotten_on(node).await?;
        self.compare_each(&copies).await?;
        for copy in copies {
            let _claim = self.claims.claim(&copy.mirror.name).await;
            self.set_aside_if_forgotten(&copy.mirror).await?;
        }
        Ok(())
    }

    /// The caller has claimed the mirror. It is looked up again, since it may have been used or recorded before that.
    pub(super) async fn set_aside_if_forgotten(&self, mirror: &Mirror) -> Result<(), Status> {
        let Some(copy) = self.forgotten_on(mirror.node).await?.into_iter().find(|copy| copy.mirror.is_at(mirror))
        else {
            return Ok(());
        };
        let state = self.state();
        let project = copy.project(&state);
        let labels = project.as_ref().map(|project| volume_labels(&state, project, "")).unwrap_or_default();
        let targets =
            Vec::from_iter(copy.volumes.iter().map(|name| previous_volume(name, &copy.mirror, labels.clone())));
        let previous = Vec::from_iter(targets.iter().map(|target| target.docker_name.clone()));
        Box::pin(self.install(&copy.mirror, Content::InMirror(targets), &Progress::default())).await.map_err(
            |status| {
                Status::failed_precondition(format!("cannot set a newer standby copy aside: {}", status.message()))
            },
        )?;
        self.commit(CopyChange::ForgottenSetAside { node: mirror.node, project, previous }).await
    }
}
