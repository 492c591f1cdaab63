//! `ChangeVolume`: finds the copy that a request means, and proposes the change.

use proto::compat::versions::COMPLETIONS;
use proto::convert::parsed;
use proto::id::ProjectName;
use proto::inventory::{ANY_WRITER, is_path};
use proto::syntax::is_docker_name;
use proto::v1;
use tonic::Status;

use super::changes::{changed, invalid};
use super::{Api, refusal};
use crate::access::CallContext;
use crate::engine::Command;
use crate::engine::command::VolumeAction;
use crate::engine::model::Grantee;
use crate::engine::placement::holders::Reader;
use crate::engine::placement::moves;

/// Bytes of the name of a volume or container, or of a path, as Linux limits them.
const NAME_MAX_BYTES: usize = 4_096;

impl Api {
    pub(super) async fn act_on_volume(
        &self,
        call: &CallContext,
        request: v1::ChangeVolumeRequest,
    ) -> Result<v1::ChangeResponse, Status> {
        use v1::VolumeAction as Asked;
        let project: ProjectName = parsed("project", &request.project).map_err(invalid)?;
        let action = match request.action() {
            Asked::Unspecified => return Err(refusal::missing("action")),
            Asked::Share | Asked::Unshare | Asked::AllowWriter | Asked::DenyWriter => {
                self.read_barrier().await?;
                return changed(&self.change(call, request.request, self.grant(project, &request)?).await?);
            }
            Asked::Abandon => VolumeAction::Abandon,
            Asked::Remove => VolumeAction::Remove,
            Asked::ForceRemove => VolumeAction::ForceRemove,
            Asked::Lock => VolumeAction::Lock,
            Asked::Unlock => VolumeAction::Unlock,
            Asked::Move if request.unchanged && self.present().version() >= COMPLETIONS => {
                VolumeAction::MoveUnchangedTo(self.node_called(&request.to_node).await?)
            }
            Asked::Move => VolumeAction::MoveTo(self.node_called(&request.to_node).await?),
            Asked::Use => VolumeAction::Use,
            Asked::UseEmpty => VolumeAction::UseEmpty,
        };
        let node = self.node_called(&request.node).await?;
        let state = self.present();
        let volume = state.key_called(&project, &request.name, node);
        volume.data_name().map_or(Ok(()), valid_name)?;
        // A lock stops tasks, so a move that cannot succeed is refused before it.
        let source = state.volume(&volume).filter(|source| source.locked_until.is_none());
        if let Some(source) = source.filter(|_| action == VolumeAction::Lock && !request.to_node.is_empty()) {
            let to = super::nodes::named(&state, &request.to_node)?;
            moves::can_follow(&state, source, to, Reader::OfCluster).map_err(Status::failed_precondition)?;
        }
        self.check_path_choice(&state, &volume, action).await?;
        changed(&self.change(call, request.request, Command::ChangeVolume { volume, action }).await?)
    }

    fn grant(&self, project: ProjectName, request: &v1::ChangeVolumeRequest) -> Result<Command, Status> {
        use v1::VolumeAction::{AllowWriter, Share, Unshare};
        let name = self.present().data_called(&project, &request.name);
        valid_name(&name)?;
        let text = &request.grantee;
        let grantee = match request.action() {
            Share | Unshare => Grantee::Project(parsed("grantee", text).map_err(invalid)?),
            _ if text == ANY_WRITER || is_docker_name(text) && text.len() <= NAME_MAX_BYTES => {
                Grantee::Writer(text.clone())
            }
            _ => {
                return Err(refusal::wrong_field(
                    "grantee",
                    "is not the name of a container",
                    "specify the writing container by the name that `docker ps` shows",
                ));
            }
        };
        Ok(Command::GrantVolume { project, name, grantee, granted: matches!(request.action(), Share | AllowWriter) })
    }
}

/// The name goes on to Docker.
fn valid_name(name: &str) -> Result<(), Status> {
    match name.len() <= NAME_MAX_BYTES && (is_docker_name(name) || is_path(name) && !name.contains('\0')) {
        true => Ok(()),
        false => Err(refusal::wrong_field(
            "name",
            "is neither a volume's name nor an absolute path",
            "a host path starts with a slash, as in `shop:/srv/db`",
        )),
    }
}
