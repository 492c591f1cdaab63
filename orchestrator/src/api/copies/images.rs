//! Has the target of a move get the images of the running services, so that they are not stopped for a download.

use proto::compat::causes::refusal_prefix;
use proto::id::NodeId;
use proto::streams::Action;
use proto::task_state::Phase;
use proto::{command, v1};
use std::collections::BTreeMap;
use tonic::{Code, Status};

use crate::access::CallContext;
use crate::api::Api;
use crate::copies::Progress;
use crate::engine::copies::Group;
use crate::engine::model::{ArtifactKey, Service, Task};
use crate::switchboard::call::PULL_WITHIN;
use crate::switchboard::call::SILENCE_MAX;

/// Fails if `to` cannot get an image of a service that runs now.
///
/// Another project may mount the volumes too. Its images are left to its tasks, since the caller has no right to them.
pub(super) async fn get_for_move(
    api: &Api,
    call: &CallContext,
    group: &Group,
    to: NodeId,
    progress: &Progress,
) -> Result<(), Status> {
    let (state, mut states) = (api.present(), api.state.clone());
    let host = state.node_name(to);
    let runs = |task: &Task| task.node == group.node() && task.is_wanted() && task.status.phase == Phase::Running;
    let is_running = |service: &Service| state.tasks_of(&service.key).any(|task| runs(task));
    let own = group.services(&state).filter(|service| service.key.project == *group.project());
    let services = Vec::from_iter(own.filter(|service| is_running(service)));
    for service in services {
        progress.say(format!("making sure that {host} has the image of {}", service.key));
        let got = tokio::select! {
            got = Box::pin(get(api, call, service, to)) => got,
            _ = async { states.wait_for(|state| !state.is_node_up(to)).await.is_ok() } => {
                Err(Status::aborted(format!("the connection to {host} was lost")))
            }
        };
        got.map_err(|status| with_hint(status, service, &host))?;
    }
    Ok(())
}

/// Only for a node's refusal. The other failures concern the connection, and not the image.
fn with_hint(status: Status, service: &Service, host: &str) -> Status {
    if status.code() != Code::FailedPrecondition {
        return status;
    }
    Status::failed_precondition(format!(
        "{host} cannot get the image of {}, so nothing was stopped or moved: {}. Fix that and try again. To move \
         the data anyway, run `{}` first; the service cannot start there until that is fixed",
        service.key,
        status.message().trim_start_matches(&refusal_prefix(host)),
        command!("ctl stop {}", service.key)
    ))
}

async fn get(api: &Api, call: &CallContext, service: &Service, node: NodeId) -> Result<(), Status> {
    let (state, project, spec) = (api.present(), &service.key.project, &*service.spec.container);
    let host = state.node_name(node);
    let pulled = Vec::from_iter(spec.mounted_images().chain(spec.image_id.is_empty().then_some(&spec.image)));
    let mut access = BTreeMap::new();
    for image in pulled {
        access.insert(image.clone(), api.logins(call, project).for_node(image, &host).await?);
    }
    let granted = state.granted(project).iter().map(ToString::to_string).collect();
    let container = Some(Box::new(spec.into()));
    let action = v1::GetImagesAction { project: project.to_string(), container, granted, access };
    let mut shipped = Vec::from_iter(spec.mounted_builds());
    shipped.extend((!spec.image_id.is_empty()).then_some((&*spec.image_id, &*spec.image)));
    match ask(api, node, &host, action.clone()).await {
        // The node's engine may lack a shipped image, and the node may not ask for it before it has the task.
        Err(status) if status.code() == Code::FailedPrecondition && !shipped.is_empty() => {
            for (id, name) in shipped {
                match Box::pin(api.artifacts.fetch(&ArtifactKey::of(project, id), name, node)).await {
                    Ok(()) => {}
                    // The node's message names the image and the remedy.
                    Err(unsent) if unsent.code() == Code::NotFound => return Err(status),
                    Err(unsent) => return Err(unsent),
                }
            }
            ask(api, node, &host, action).await
        }
        answer => answer,
    }
}

async fn ask(api: &Api, node: NodeId, host: &str, action: v1::GetImagesAction) -> Result<(), Status> {
    let mut call = Box::pin(api.switchboard.call(node, host.to_owned(), Action::GetImages(action))).await?;
    match call.next(SILENCE_MAX).await {
        // Only an agent that does not know the action fails before it is ready. Its task will get the images.
        Err(status) if status.code() == Code::FailedPrecondition => Ok(()),
        Err(status) => Err(status),
        Ok(_) => call.next(PULL_WITHIN).await.map(drop),
    }
}
