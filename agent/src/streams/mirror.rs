//! Joins a stream to a step of `copies`. Closing the stream cancels the step.

use proto::streams::{Input, Output};
use proto::v1;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::{Inputs, Outputs, StreamError, Streams, problem, volume};
use crate::copies::{CopyError, LeaderStream, StepContext};
use crate::runtime::Identity;

/// How long a stopping agent waits for a cancelled step. Otherwise the step takes as long as it needs.
const CLEAN_UP_WITHIN: Duration = Duration::from_secs(15);

impl Streams {
    pub(super) async fn mirror(
        &self,
        action: v1::MirrorAction,
        inputs: &mut Inputs,
        outputs: &Outputs,
    ) -> Result<(), StreamError> {
        let (to_step, from_leader) = mpsc::channel(2);
        let leader = LeaderStream { inputs: from_leader, outputs: outputs.sender.clone() };
        let step = tokio::spawn(self.copies.clone().perform(self.step_context(outputs)?, action, leader));
        let result = attend(step, Some(to_step), inputs, outputs).await?;
        outputs.while_open(outputs.send(Output::MirrorResult(result))).await
    }

    /// Sends a volume that is in use as a tar archive.
    pub(super) async fn read_live(
        &self,
        copy: v1::CopyVolumeAction,
        inputs: &mut Inputs,
        outputs: &Outputs,
    ) -> Result<(), StreamError> {
        let has_volume = |capture: &v1::CaptureStep| capture.volumes.iter().any(|check| check.name == copy.docker_name);
        let capture = copy.capture.filter(|capture| !copy.write && has_volume(capture));
        let capture = capture.ok_or_else(|| {
            problem(
                "the server sent an invalid request to back up a running service's volume; check that the \
             servers and nodes run the same version",
            )
        })?;
        let step = tokio::spawn(self.copies.clone().capture_temporarily(self.step_context(outputs)?, capture));
        let captured = attend(step, None, inputs, outputs).await?;
        outputs.while_open(volume::read_copy(&captured.dir.join(&copy.docker_name), outputs)).await
    }

    fn step_context(&self, outputs: &Outputs) -> Result<StepContext, StreamError> {
        let set = self.sets.borrow().clone().ok_or_else(|| problem("the node is not ready yet; try again"))?;
        Ok(StepContext {
            runtime: Arc::clone(&self.runtime),
            identity: Identity::of(&set),
            gateway: set.network.gateway,
            assignments: set,
            data_dir: self.data_dir.clone(),
            views: self.views.clone(),
            cancel: outputs.close.child_token(),
        })
    }
}

/// Passes the inputs on until the step has ended.
async fn attend<T>(
    mut step: JoinHandle<Result<T, CopyError>>,
    to_step: Option<mpsc::Sender<Input>>,
    inputs: &mut Inputs,
    outputs: &Outputs,
) -> Result<T, StreamError> {
    let pass_on = async {
        let Some(to_step) = &to_step else { return std::future::pending().await };
        loop {
            // Most steps take no input.
            let _ = to_step.send(inputs.next().await?).await;
        }
    };
    let closed = tokio::select! {
        ended = &mut step => return Ok(ended.map_err(std::io::Error::from)??),
        closed = outputs.while_open::<()>(pass_on) => closed,
    };
    outputs.close.cancel();
    let _ = tokio::time::timeout(CLEAN_UP_WITHIN, step).await;
    closed.and(Err(StreamError::Closed))
}
