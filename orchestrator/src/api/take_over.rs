//! Opens the stream for one step of a take-over from Docker Compose. Nothing reaches a node before the audit has it.

use proto::convert::parsed;
use proto::id::ProjectName;
use proto::streams::Action;
use proto::v1::{self, TakeOverStep};
use tonic::Status;

use super::Api;
use super::changes::invalid;
use super::nodes::named;
use super::streams::{Inputs, Outputs};
use super::volume_copy::{opening, wrong_opening};
use crate::engine::Command;
use crate::engine::admission::data::compose::check_hand_back;

impl Api {
    pub(super) async fn open_take_over(&self, request: Inputs) -> Result<Outputs, Status> {
        let (call, action, inputs) = opening(request).await?;
        let Action::TakeOver(mut action) = action else { return Err(wrong_opening("`take_over`")) };
        let project: ProjectName = parsed("project", &action.project).map_err(invalid)?;
        let state = self.fresh_state().await?;
        let node = named(&state, &action.node)?;
        let detail = match action.step() {
            TakeOverStep::Unspecified => return Err(super::refusal::missing("step")),
            TakeOverStep::Pull if action.list_neighbours && action.containers.is_empty() => "list neighbours",
            TakeOverStep::Pull => "pull images",
            TakeOverStep::Retire | TakeOverStep::Restore if state.project(&project).is_some() => {
                return Err(Status::failed_precondition(format!(
                    "cannot change Docker Compose's containers while project {project} still exists in the cluster"
                )));
            }
            TakeOverStep::Retire => "retire Compose's containers",
            TakeOverStep::CheckRestore => "check Compose's containers",
            TakeOverStep::Restore => "restore Compose's containers",
        };
        if matches!(action.step(), TakeOverStep::CheckRestore | TakeOverStep::Restore) {
            check_hand_back(&state, &project, node).map_err(Status::failed_precondition)?;
        }
        let host = state.node_name(node);
        let note = call.note(&action.project, format!("node/{host}"), detail.to_owned());
        self.change(&call, None, Command::NoteAccess { note }).await?;
        action.access.clear();
        for container in &action.containers {
            action.access.push(self.logins(&call, &project).for_node(&container.image, &host).await?);
        }
        let open = v1::StreamOpen { action: Some(Action::TakeOver(action)), ..Default::default() };
        let opened = self.switchboard.open_stream(node, open).await.map_err(|error| error.status(&host))?;
        Ok(self.relay(inputs, opened, host))
    }
}
