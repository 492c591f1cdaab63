//! One pass from volumes into a mirror on another node. The data comes through this server only if it must.

use proto::id::NodeId;
use proto::revision::Revision;
use proto::streams::{Input, Output};
use proto::v1::mirror_action::Step;
use proto::v1::{self, CaptureMode};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use super::{Copied, Copier, capture_step};
use crate::engine::copies::Group;
use crate::engine::model::copies::{CopyKind, CopyPlace, Mirror};

const SENDER_AWAITED: std::time::Duration = std::time::Duration::from_secs(2);

impl Copier {
    /// The caller has claimed the mirror.
    pub(super) async fn renew_standby(&self, group: &Group, to: NodeId) -> Copied {
        let name = group.mirror_name(CopyKind::Standby.as_str());
        let sent = Box::pin(self.transfer(group, to, &name, CaptureMode::Paused)).await;
        let copied = sent.map(|(mirror, result)| (self.good_copy(CopyPlace::Mirror(mirror), &result), Vec::new()));
        self.record(group, CopyKind::Standby, copied).await
    }

    pub(super) async fn transfer(
        &self,
        group: &Group,
        to: NodeId,
        name: &str,
        mode: CaptureMode,
    ) -> Result<(Mirror, v1::MirrorResult), Status> {
        let (from, capture) = (group.node(), capture_step(&self.state(), group, mode));
        let mirror = Mirror { node: to, name: name.to_owned(), generation: Revision(capture.generation) };
        Box::pin(self.refuse_if_reverted(group, Some(&mirror))).await?;
        let project = if mode == CaptureMode::Idle { String::new() } else { capture.project.clone() };
        let mut receiver = self.open(to, name, Step::Receive(v1::ReceiveStep { project })).await?;
        let Output::MirrorListener(listener) = self.next(to, &mut receiver.output).await? else {
            return Err(Status::aborted(
                "cannot copy the volume: the receiving node did not report its address; check the agent's log \
                 on that node",
            ));
        };
        let mut sender =
            self.open(from, name, Step::Send(v1::SendStep { capture: Some(capture), to: Some(listener) })).await?;
        let sending = async {
            let result = self.relay(from, &mut sender.output, &receiver.input).await?;
            Ok::<_, Status>((result, self.now()))
        };
        // The sender learns the receiver's errors too, while the receiver only sees that the sender has gone.
        let receiving = async {
            let received = self.relay(to, &mut receiver.output, &sender.input).await;
            if received.is_err() {
                tokio::time::sleep(SENDER_AWAITED).await;
            }
            received
        };
        let ((result, at), _) = tokio::try_join!(sending, receiving)?;
        self.note_marks(group, &result).await;
        tracing::debug!(volumes = group.title(), ?result, "copied volume data to another node");
        Ok((mirror, v1::MirrorResult { age_ms: result.age_ms + self.now().since_ms(at), ..result }))
    }

    async fn relay(
        &self,
        node: NodeId,
        output: &mut Streaming<v1::StreamOutput>,
        other: &mpsc::Sender<v1::StreamInput>,
    ) -> Result<v1::MirrorResult, Status> {
        loop {
            match self.next(node, output).await? {
                // If the other side has gone, its own stream says why.
                Output::Data(data) => drop(other.send(Input::Data(data).into()).await),
                Output::MirrorResult(result) => return Ok(result),
                _ => {}
            }
        }
    }
}
