//! Opens a stream into a task, on a connection of its own. Never retries: a command must not run twice.

use std::time::Duration;

use prost::bytes::Bytes;
use proto::calls::tasks;
use proto::compat::causes::without_retry_advice;
use proto::streams::{Action, Input, Output};
use proto::v1;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use super::{Client, transport, wire};
use crate::exit::{Exit, Failure};
use crate::name::ResolvedName;

const OPENING: &str = "connecting to the node through a server";
/// Above the server's own limit, so that its message arrives.
const OPEN_WITHIN: Duration = Duration::from_secs(35);

#[derive(Debug)]
pub struct TaskStream {
    pub ready: v1::StreamReady,
    pub input: mpsc::Sender<Input>,
    pub output: TaskOutput,
}

#[derive(Debug)]
pub struct TaskOutput(Streaming<Bytes>);

impl Client {
    pub async fn open_stream(&self, name: &ResolvedName, action: Action) -> Result<TaskStream, Failure> {
        self.open_with(Some(name.key.clone()), name.slot, action).await
    }

    pub async fn open_volume(&self, copy: v1::CopyVolumeAction) -> Result<TaskStream, Failure> {
        self.open_with(None, None, Action::CopyVolume(copy)).await
    }

    /// Opens a stream that leads to a node of the server's choice, or to one that the action names.
    pub async fn open_action(&self, action: Action) -> Result<TaskStream, Failure> {
        self.open_with(None, None, action).await
    }

    /// Returns when the step is done.
    pub async fn take_over(&self, action: v1::TakeOverAction) -> Result<(), Failure> {
        self.open_with(None, None, Action::TakeOver(action)).await?.output.next().await.map(drop)
    }

    /// The neighbours of a Docker Compose project. `None` if the server or the agent is too old to list them.
    pub async fn neighbours(&self, project: &str, node: &str) -> Result<Option<v1::Neighbours>, Failure> {
        let (project, node, step) = (project.to_owned(), node.to_owned(), v1::TakeOverStep::Pull.into());
        let action = v1::TakeOverAction { project, node, step, list_neighbours: true, ..Default::default() };
        match self.open_action(Action::TakeOver(action)).await?.output.next().await? {
            Output::Neighbours(neighbours) => Ok(Some(neighbours)),
            _ => Ok(None),
        }
    }

    async fn open_with(
        &self,
        service: Option<v1::ServiceKey>,
        slot: Option<u32>,
        action: Action,
    ) -> Result<TaskStream, Failure> {
        let open = v1::StreamOpen { service, slot, task: 0, action: Some(action.clone()) };
        let (input, rest) = mpsc::channel(4);
        let inputs = tokio_stream::once(Input::Open(open)).chain(ReceiverStream::new(rest));
        let inputs = inputs.map(|input| wire::encode(&v1::StreamInput::from(input)));
        // A live copy is ready only when the node has copied the whole volume.
        let within = if matches!(&action, Action::CopyVolume(copy) if copy.live) { Duration::MAX } else { OPEN_WITHIN };
        let call = Box::pin(async {
            let row = match action {
                Action::Exec(_) => tasks::Exec,
                Action::Attach(_) => tasks::Attach,
                Action::CopyIn(_) => tasks::CopyIn,
                Action::CopyVolume(_) => tasks::CopyVolume,
                Action::TakeOver(_) => tasks::TakeOver,
                Action::CopyOut(_) => tasks::CopyOut,
                Action::PutArtifact(_) => tasks::PutArtifact,
                Action::Build(_) => tasks::Build,
                Action::Usage(_)
                | Action::PreviousLogs(_)
                | Action::SearchLogs(_)
                | Action::MeasureData(_)
                | Action::CheckHost(_)
                | Action::ReadLayer(_)
                | Action::Mirror(_)
                | Action::Source(_)
                | Action::Import(_)
                | Action::GetImages(_)
                | Action::Pull(_) => return Err(Status::invalid_argument("only servers can send this request")),
                Action::PortForward(_) => tasks::PortForward,
            };
            wire::streaming(self.transport.new_channel(), row, inputs).await
        });
        let answer = tokio::time::timeout(within, call).await.unwrap_or(Err(Status::deadline_exceeded("")));
        let answer = answer.map_err(|status| match status.code() {
            Code::Aborted | Code::PermissionDenied => Failure::refused(status.message()),
            _ => self.call_error(OPENING, OPEN_WITHIN, false, &transport::server_gone(status)).into(),
        })?;
        let mut output = TaskOutput(answer);
        match output.next().await? {
            Output::Ready(ready) => Ok(TaskStream { ready, input, output }),
            _ => Err(Failure::refused("the node sent an unexpected response to ctl")
                .hint("check for a version mismatch with `ctl version`")),
        }
    }
}

impl TaskOutput {
    /// The next message, up to `End`. A stream that is cut fails with `Exit::TimedOut`. Cancel-safe.
    pub async fn next(&mut self) -> Result<Output, Failure> {
        // The server's advice is for calls that are safe to repeat.
        let cut = |cause: &str| {
            Failure::new(Exit::TimedOut, format!("the stream was interrupted: {}", without_retry_advice(cause)))
        };
        let message = wire::next::<v1::StreamOutput>(&mut self.0).await;
        let message = message.map_err(|status| cut(&proto::peer::explain_status(&status)))?;
        match message.and_then(|message| message.output).ok_or_else(|| cut("the server closed the stream"))? {
            Output::End(end) if !end.problem.is_empty() => {
                Err(Failure::new(Exit::of_command(end.exit_code.max(1)), end.problem))
            }
            output => Ok(output),
        }
    }
}
