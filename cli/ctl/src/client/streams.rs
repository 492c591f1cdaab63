//! Opens a stream into a task, on a connection of its own. Never retries: a command must not run twice.

use std::time::Duration;

use proto::streams::{Action, Input, Output};
use proto::v1::{self, tasks_client::TasksClient};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use super::{Client, transport};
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
pub struct TaskOutput(Streaming<v1::StreamOutput>);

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
        let inputs = tokio_stream::once(Input::Open(open)).chain(ReceiverStream::new(rest)).map(v1::StreamInput::from);
        let mut tasks = TasksClient::new(self.transport.new_channel());
        // A live copy is ready only when the node has copied the whole volume.
        let within = if matches!(&action, Action::CopyVolume(copy) if copy.live) { Duration::MAX } else { OPEN_WITHIN };
        let call = Box::pin(async {
            match action {
                Action::Exec(_) => tasks.exec(inputs).await,
                Action::Attach(_) => tasks.attach(inputs).await,
                Action::CopyIn(_) => tasks.copy_in(inputs).await,
                Action::CopyVolume(_) => tasks.copy_volume(inputs).await,
                Action::TakeOver(_) => tasks.take_over(inputs).await,
                Action::CopyOut(_) => tasks.copy_out(inputs).await,
                Action::PutArtifact(_) => tasks.put_artifact(inputs).await,
                Action::Build(_) => tasks.build(inputs).await,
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
                | Action::Pull(_) => Err(Status::invalid_argument("only servers can send this request")),
                Action::PortForward(_) => tasks.port_forward(inputs).await,
            }
        });
        let answer = tokio::time::timeout(within, call).await.unwrap_or(Err(Status::deadline_exceeded("")));
        let answer = answer.map_err(|status| match status.code() {
            Code::Aborted | Code::PermissionDenied => Failure::refused(status.message()),
            _ => self.call_error(OPENING, OPEN_WITHIN, false, &transport::server_gone(status)).into(),
        })?;
        let mut output = TaskOutput(answer.into_inner());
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
            Failure::new(
                Exit::TimedOut,
                format!("the stream was interrupted: {}", cause.trim_end_matches("; ask again")),
            )
        };
        let message = self.0.message().await.map_err(|status| cut(&proto::peer::explain_status(&status)))?;
        match message.and_then(|message| message.output).ok_or_else(|| cut("the server closed the stream"))? {
            Output::End(end) if !end.problem.is_empty() => {
                Err(Failure::new(Exit::of_command(end.exit_code.max(1)), end.problem))
            }
            output => Ok(output),
        }
    }
}
