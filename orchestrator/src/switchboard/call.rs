//! A stream that the server itself has opened to a node, with deadlines and with errors that name the node.

use proto::compat::causes::refusal_prefix;
use proto::id::NodeId;
use proto::streams::{Action, Input, Output};
use proto::v1;
use std::fmt::Display;
use std::time::Duration;
use tonic::Status;

use super::Switchboard;
use super::streams::NodeStream;

/// How long a transfer may make no progress.
pub const SILENCE_MAX: Duration = Duration::from_secs(120);
/// The engine gives up by itself when a pull makes no progress.
pub const PULL_WITHIN: Duration = Duration::from_secs(3_600);

#[derive(Debug)]
pub struct NodeCall {
    stream: NodeStream,
    host: String,
}

impl Switchboard {
    pub async fn call(&self, node: NodeId, host: String, action: Action) -> Result<NodeCall, Status> {
        let opened = self.open_stream(node, v1::StreamOpen { action: Some(action), ..Default::default() }).await;
        Ok(NodeCall { stream: opened.map_err(|error| error.status(&host))?, host })
    }
}

impl NodeCall {
    /// The next message. The agent's own problems are FAILED_PRECONDITION, and those of the connection ABORTED.
    pub async fn next(&mut self, within: Duration) -> Result<Output, Status> {
        let message = tokio::time::timeout(within, self.stream.output.message()).await;
        self.meaning(message.ok().and_then(Result::ok).flatten())
    }

    /// Fails if the agent has given up meanwhile.
    pub async fn send(&mut self, input: Input) -> Result<(), Status> {
        let message = tokio::select! {
            biased;
            message = self.stream.output.message() => message.ok().flatten(),
            Ok(()) = self.stream.input.send(input.into()) => return Ok(()),
            () = tokio::time::sleep(SILENCE_MAX) => None,
        };
        self.meaning(message)
            .and(Err(self.failed(&"the agent ended the transfer before it had received all of the data; try again")))
    }

    pub fn failed(&self, why: &dyn Display) -> Status {
        Status::failed_precondition(format!("{}{why}", refusal_prefix(&self.host)))
    }

    fn meaning(&self, message: Option<v1::StreamOutput>) -> Result<Output, Status> {
        match message.and_then(|message| message.output) {
            Some(Output::End(end)) if !end.problem.is_empty() => Err(self.failed(&end.problem)),
            Some(output) => Ok(output),
            None => Err(Status::aborted(format!("the connection to node {} was lost", self.host))),
        }
    }
}
