//! A stream of the cluster's snapshots that reconnects by itself.

use proto::v1;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::client::{CallError, Client};

const WATCHING: &str = "watching the cluster's state";

/// Its background task is aborted on drop.
#[derive(Debug)]
pub struct Watch {
    snapshots: mpsc::Receiver<Result<v1::Snapshot, CallError>>,
    _reader: AbortOnDropHandle<()>,
}

/// What a watch does while no server with a leader can be reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OnOutage {
    /// It ends with the error after the read timeout.
    GiveUp,
    /// It yields the error of each attempt, and goes on.
    Report,
}

impl Watch {
    /// Watches one project, or all if `project` is empty. It fails if no server is reachable for the read timeout.
    pub fn new(client: &Client, project: &str, events: u32) -> Watch {
        Watch::start(client, project, events, OnOutage::GiveUp)
    }

    /// A watch that goes on after every error that `may_pass`. Each of them says that the last snapshot is out of date.
    pub(super) fn through_outages(client: &Client, project: &str, events: u32) -> Watch {
        Watch::start(client, project, events, OnOutage::Report)
    }

    fn start(client: &Client, project: &str, events: u32, on_outage: OnOutage) -> Watch {
        let (sender, snapshots) = mpsc::channel(1);
        let reader = tokio::spawn(read(client.clone(), project.to_owned(), events, on_outage, sender));
        Watch { snapshots, _reader: AbortOnDropHandle::new(reader) }
    }

    /// The next snapshot. Cancel-safe.
    pub async fn next(&mut self) -> Result<v1::Snapshot, CallError> {
        let ended = CallError::Failed { what: WATCHING, message: "ctl stopped receiving status updates".to_owned() };
        self.snapshots.recv().await.unwrap_or(Err(ended))
    }
}

async fn read(
    client: Client,
    project: String,
    events: u32,
    on_outage: OnOutage,
    sender: mpsc::Sender<Result<v1::Snapshot, CallError>>,
) {
    let mut lost_since: Option<Instant> = None;
    loop {
        let problem = match client.watch(&project, events).await {
            Ok(mut stream) => loop {
                match stream.message().await {
                    Ok(Some(snapshot)) => {
                        lost_since = None;
                        client.learn(&snapshot);
                        if sender.send(Ok(snapshot)).await.is_err() {
                            return;
                        }
                    }
                    Ok(None) => break client.stream_ended(),
                    Err(status) => break client.stream_error(WATCHING, &status),
                }
            },
            Err(problem) => problem,
        };
        if on_outage == OnOutage::Report && problem.may_pass() {
            lost_since = None;
            let _ = sender.send(Err(problem.clone())).await;
        }
        if let Err(problem) = client.pause_to_reconnect(problem, &mut lost_since).await {
            let _ = sender.send(Err(problem)).await;
            return;
        }
    }
}
