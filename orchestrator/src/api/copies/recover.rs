//! `RecoverVolume`.

use proto::convert::parsed;
use proto::id::ProjectName;
use proto::v1;
use tonic::Status;

use super::Progressing;
use crate::access::CallContext;
use crate::api::changes::invalid;
use crate::api::nodes::named;
use crate::api::{Answer, Api};
use crate::engine::Command;
use crate::engine::copies::recover::{self, Source};
use crate::engine::model::deleted::SetAsideChange;

pub(super) async fn run(api: &Api, call: &CallContext, request: v1::RecoverVolumeRequest) -> Answer<Progressing> {
    let project: ProjectName = parsed("project", &request.project).map_err(invalid)?;
    let (state, docker_name) = (api.state_for_copies().await?, request.docker_name);
    let node = named(&state, &request.node)?;
    let steps = recover::steps(&state, &project, &docker_name, node).map_err(Status::failed_precondition)?;
    let change = SetAsideChange::Recover { project: project.clone(), docker_name, node };
    api.change(call, None, Command::ChangeSetAside { change }).await?;
    api.with_progress(async move |api, progress| {
        Box::pin(api.copier.recover(&project, &steps, &progress)).await?;
        let mut lines = Vec::new();
        for step in &steps {
            let host = state.node_name(step.node);
            let back = |Source { to, .. }: &Source| {
                format!(
                    "{} is back on {host}{}",
                    to.key.title(),
                    if to.abandoned { ", as an abandoned copy" } else { "" }
                )
            };
            lines.extend(step.sources.iter().map(back));
            let left = step.replaced.iter().filter(|group| group.node() != step.node);
            lines.extend(left.map(|group| {
                format!("the data that {} had on {} is set aside there", group.title(), state.node_name(group.node()))
            }));
        }
        Ok(lines.join("\n"))
    })
}
