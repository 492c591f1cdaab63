//! Carries out one step of a take-over from Docker Compose, or of handing a project back. ctl orders the steps.

use proto::login::RegistryAccess;
use proto::spec::{ContainerSpec, PullPolicy};
use proto::streams::Output;
use proto::v1::{self, TakeOverStep};

use super::{Outputs, StreamError, problem};
use crate::copies::AGENT_TOO_OLD;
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
            if action.list_neighbours {
                outputs.send(Output::Neighbours(access.compose_neighbours(&action.project).await?)).await?;
            }
            let mut access = action.access.into_iter();
            for container in action.containers {
                let spec = container.try_into().map_err(|error| problem(format!("{error}")))?;
                pull(runtime, &spec, &access.next().unwrap_or_default().into()).await?;
            }
        }
        TakeOverStep::Retire => {
            let depends_on = action.depends_on.into_iter().map(|(service, list)| (service, list.items)).collect();
            access.retire_compose(&action.project, &depends_on).await?;
        }
        TakeOverStep::Restore => access.restore_compose(&action.project).await?,
        TakeOverStep::CheckRestore => {}
        TakeOverStep::Unspecified => return Err(problem(AGENT_TOO_OLD)),
    }
    Ok(())
}

async fn pull(
    runtime: &dyn ContainerRuntime,
    spec: &ContainerSpec,
    access: &RegistryAccess,
) -> Result<(), StreamError> {
    let (reference, platform) = (image_reference(spec), spec.platform.as_deref());
    // An image that is pinned by its id comes from another node, once a task needs it.
    if !spec.image_id.is_empty()
        || runtime.image(&reference).await?.is_some_and(|image| is_for(&image.platform, platform))
    {
        return Ok(());
    }
    if spec.pull == PullPolicy::Never {
        let image = &spec.image;
        return Err(problem(format!(
            "image `{image}` is not on this node and cannot be pulled, because the service's `pull_policy` forbids \
             pulling; push the image to a registry and remove `pull_policy`, or use a placement constraint to keep \
             the service on its current host"
        )));
    }
    Ok(runtime.pull(&reference, platform, access).await?)
}
