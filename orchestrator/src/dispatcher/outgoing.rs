//! The queues of a session's messages to its agent, merged into the stream of its responses.

use std::pin::Pin;

use proto::v1::ServerMessage;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Small messages that may wait for a slow agent.
const MESSAGES_WAITING: usize = 64;

pub(super) type Outgoing = Pin<Box<dyn Stream<Item = Result<ServerMessage, Status>> + Send>>;

pub(super) struct Queues {
    /// For answers and requests. They overtake `updates`.
    pub(super) messages: mpsc::Sender<ServerMessage>,
    /// For assignment sets and endpoint tables. It holds only one: they are large, and a writer that waits skips
    /// intermediate versions.
    pub(super) updates: mpsc::Sender<ServerMessage>,
}

/// The stream begins with `first`, and ends with an error once the session is fenced off.
pub(super) fn open(first: ServerMessage, fence: CancellationToken) -> (Queues, Outgoing) {
    let (messages, mut next_messages) = mpsc::channel(MESSAGES_WAITING);
    let (updates, mut next_updates) = mpsc::channel(1);
    let (sender, merged) = mpsc::channel(1);
    tokio::spawn(async move {
        loop {
            let next = tokio::select! {
                biased;
                () = fence.cancelled() => {
                    let why = "the server closed this connection; if this repeats, check the server's log";
                    let _ = sender.send(Err(Status::aborted(why))).await;
                    return;
                }
                message = next_messages.recv() => message,
                Some(update) = next_updates.recv() => Some(update),
            };
            let Some(message) = next else { return };
            if sender.send(Ok(message)).await.is_err() {
                return;
            }
        }
    });
    (Queues { messages, updates }, Box::pin(tokio_stream::once(Ok(first)).chain(ReceiverStream::new(merged))))
}

#[cfg(test)]
mod tests {
    use proto::v1::Acknowledged;
    use proto::v1::server_message::Message;

    use super::*;

    fn numbered(number: u64) -> ServerMessage {
        ServerMessage { message: Some(Message::Acknowledged(Acknowledged { number })) }
    }

    #[tokio::test]
    async fn an_unread_stream_holds_three_updates_and_still_takes_messages() {
        let fence = CancellationToken::new();
        let (queues, mut stream) = open(numbered(999), fence.clone());
        let mut taken = 0;
        for number in 0..200 {
            taken += usize::from(queues.updates.try_send(numbered(number)).is_ok());
            tokio::task::yield_now().await;
        }
        assert_eq!(taken, 3);
        queues.messages.try_send(numbered(1_000)).unwrap();
        for number in [999, 0, 1, 1_000, 2] {
            assert_eq!(stream.next().await.unwrap().unwrap(), numbered(number));
        }
        fence.cancel();
        assert_eq!(stream.next().await.unwrap().unwrap_err().code(), tonic::Code::Aborted);
    }
}
