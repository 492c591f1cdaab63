//! Carries out one step of a take-over from Docker Compose, or of handing a project back. ctl orders the steps.

use proto::spec::{ContainerSpec, PullPolicy};
use proto::streams::Output;
use proto::v1::{self, TakeOverStep};

use super::{Outputs, StreamError, problem};
use crate::runtime::ContainerRuntime;
use crate::runtime::translate::{image::is_for, image_reference};

pub(super) async fn step(
    runtime: &dyn ContainerRuntime,
    action: v1::TakeOverAction,
    outputs: &Outputs,
) -> Result<(), StreamError> {
    let access = runtime.access().ok_or_else(|| problem("this node's containers are simulated"))?;
    outputs.send(Output::Ready(v1::StreamReady::default())).await?;
    match action.step() {
        TakeOverStep::Pull => {
            for container in action.containers {
                pull(runtime, &container.try_into().map_err(|error| problem(format!("{error}")))?).await?;
            }
        }
        TakeOverStep::Retire => {
            let depends_on = action.depends_on.into_iter().map(|(service, list)| (service, list.items)).collect();
            access.retire_compose(&action.project, &depends_on).await?;
        }
        TakeOverStep::Restore => access.restore_compose(&action.project).await?,
        TakeOverStep::CheckRestore => {}
        TakeOverStep::Unspecified => return Err(problem("the node's agent is too old for this; upgrade it")),
    }
    Ok(())
}

async fn pull(runtime: &dyn ContainerRuntime, spec: &ContainerSpec) -> Result<(), StreamError> {
    let (reference, platform) = (image_reference(spec), spec.platform.as_deref());
    if runtime.image(&reference).await?.is_some_and(|image| is_for(&image.platform, platform)) {
        return Ok(());
    }
    if !spec.image_id.is_empty() || spec.pull == PullPolicy::Never {
        let image = &spec.image;
        return Err(problem(format!(
            "image `{image}` is not on this node and cannot be pulled; push it to a registry, or keep its service on \
             Compose's host with a placement constraint"
        )));
    }
    Ok(runtime.pull(&reference, platform).await?)
}
