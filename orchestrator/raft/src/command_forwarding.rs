//! Forwards commands from a follower to the leader, batching many into one message.
//!
//! Does no authorization; the leader rechecks each command's caller. Fed by `RaftHandle::propose_for`.
//!
//! # Guarantees
//! If the leader does not respond, a command with a request id is retried on the current leader, which deduplicates it.
//! For a command without one, the outcome is reported as unknown.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};

use super::error::ProposeError;
use super::inbox::{Inbox, Proposal, answer_all};
use super::leadership::Leadership;
use super::meter::Meter;
use super::peer::Peer;
use super::transport::{Transport, TransportError};
use super::wire::{ForwardError, ForwardedCommand, ForwardedCommands, Requester};

/// Maximum batches in flight. The next batch fills while these wait to commit.
const UNDER_WAY: usize = 4;

impl From<ProposeError> for ForwardError {
    fn from(error: ProposeError) -> ForwardError {
        match error {
            ProposeError::NotLeader { .. } | ProposeError::Stopped => ForwardError::NotLeading,
            ProposeError::Forbidden { is_known, why } => ForwardError::Forbidden { is_known, why },
            other => ForwardError::Unknown { cause: other.to_string() },
        }
    }
}

impl From<ForwardError> for ProposeError {
    fn from(why: ForwardError) -> ProposeError {
        match why {
            ForwardError::Forbidden { is_known, why } => ProposeError::Forbidden { is_known, why },
            ForwardError::NotLeading => ProposeError::NotLeader { leader: None },
            ForwardError::Unknown { cause } => ProposeError::Unknown { cause },
        }
    }
}

/// A command queued for forwarding.
#[derive(Debug)]
pub(super) struct PendingCommand {
    pub(super) requester: Requester,
    pub(super) proposal: Proposal,
    /// The command has a request id, so retrying it is safe.
    pub(super) is_recognised: bool,
}

impl AsRef<Proposal> for PendingCommand {
    fn as_ref(&self) -> &Proposal {
        &self.proposal
    }
}

impl From<PendingCommand> for Proposal {
    fn from(waiting: PendingCommand) -> Proposal {
        waiting.proposal
    }
}

impl From<&PendingCommand> for ForwardedCommand {
    fn from(PendingCommand { requester, proposal, .. }: &PendingCommand) -> ForwardedCommand {
        ForwardedCommand { asked: requester.clone(), version: proposal.version, command: proposal.encoded.clone() }
    }
}

/// The task that forwards queued commands until all senders are dropped.
pub(super) struct CommandForwarder {
    pub(super) inbox: Inbox<PendingCommand>,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) leadership: watch::Receiver<Leadership>,
    pub(super) meter: Arc<Meter>,
    pub(super) timeout: Duration,
}

// === impl CommandForwarder ===

impl CommandForwarder {
    pub(super) async fn run(mut self) {
        let permits = Arc::new(Semaphore::new(UNDER_WAY));
        while let Some(first) = self.inbox.first().await {
            // Commands that arrive while waiting for a permit join this batch.
            let Ok(permit) = permits.clone().acquire_owned().await else { return };
            let waiting = self.inbox.with_others(first);
            let leader = self.leadership.borrow().leader().cloned();
            let Some(leader) = leader else {
                answer_all(waiting, &ProposeError::NotLeader { leader: None });
                continue;
            };
            let (transport, meter, timeout) = (self.transport.clone(), self.meter.clone(), self.timeout);
            let leadership = self.leadership.clone();
            tokio::spawn(async move {
                pass(&*transport, &leader, leadership, waiting, timeout, &meter).await;
                drop(permit);
            });
        }
    }
}

async fn pass(
    transport: &dyn Transport,
    leader: &Peer,
    mut leadership: watch::Receiver<Leadership>,
    waiting: Vec<PendingCommand>,
    timeout: Duration,
    meter: &Meter,
) {
    let commands = waiting.len();
    let passed = ForwardedCommands { commands: waiting.iter().map(ForwardedCommand::from).collect() };
    // A leader that is cut off closes no connection. What can be sent again does not wait for it.
    let is_replaced = |now: &Leadership| now.leading().is_some() || now.leader().is_some_and(|new| new.id != leader.id);
    let replaced = async { leadership.wait_for(is_replaced).await.is_ok() };
    let answer = tokio::select! {
        answer = transport.propose(leader, passed, timeout) => answer,
        true = replaced, if waiting.iter().all(|one| one.is_recognised) => {
            Err(TransportError::Unreachable { to: leader.id, cause: "another server is now the leader".to_owned() })
        }
    };
    match answer {
        Ok(became) if became.each.len() == commands => {
            meter.count_passed_on(commands as u64);
            for (waiting, became) in waiting.into_iter().zip(became.each) {
                // Sending fails only if the caller timed out, and it has then reported an unknown outcome.
                let _ = waiting.proposal.answer.send(became.map_err(ProposeError::from));
            }
        }
        Ok(became) => {
            let cause = format!("protocol error: the leader answered {} of {} commands", became.each.len(), commands);
            answer_all(waiting, &ProposeError::Unknown { cause });
        }
        Err(error) => unanswered(waiting, &error),
    }
}

fn unanswered(waiting: Vec<PendingCommand>, error: &TransportError) {
    for one in waiting {
        let _ = one.proposal.answer.send(Err(match one.is_recognised {
            true => ProposeError::NotLeader { leader: None },
            false => ProposeError::Unknown { cause: error.to_string() },
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_trait::async_trait;
    use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
    use orchestrator_engine::Outcome;
    use proto::id::ServerId;
    use proto::limits::BATCH_MAX_COMMANDS;
    use proto::revision::Revision;
    use std::sync::Mutex;
    use tokio::sync::{mpsc, oneshot};

    use crate::type_config::{Encoded, Snapshot, Vote};
    use crate::wire::{ForwardedOutcomes, PreVote};
    use crate::{Applied, NoPeers, TypeConfig};

    /// A leader that answers each message in the same way, after a while.
    #[derive(Debug)]
    struct Leader {
        messages: Mutex<Vec<usize>>,
        answer: Result<Result<Applied, ForwardError>, TransportError>,
    }

    #[async_trait]
    impl Transport for Leader {
        async fn append_entries(
            &self,
            to: &Peer,
            _: AppendEntriesRequest<TypeConfig>,
            _: Duration,
        ) -> Result<AppendEntriesResponse<u64>, TransportError> {
            NoPeers::refuse(to)
        }
        async fn vote(&self, to: &Peer, _: VoteRequest<u64>, _: Duration) -> Result<VoteResponse<u64>, TransportError> {
            NoPeers::refuse(to)
        }
        async fn snapshot(
            &self,
            to: &Peer,
            _: Vote,
            _: Snapshot,
            _: Duration,
        ) -> Result<SnapshotResponse<u64>, TransportError> {
            NoPeers::refuse(to)
        }
        async fn canvass(&self, to: &Peer, _: PreVote, _: Duration) -> Result<bool, TransportError> {
            NoPeers::refuse(to)
        }
        async fn take_lead(&self, to: &Peer, _: Duration) -> Result<(), TransportError> {
            NoPeers::refuse(to)
        }
        async fn propose(
            &self,
            _: &Peer,
            passed: ForwardedCommands,
            _: Duration,
        ) -> Result<ForwardedOutcomes, TransportError> {
            tokio::time::sleep(Duration::from_millis(10)).await;
            self.messages.lock().unwrap().push(passed.commands.len());
            let answer = self.answer.clone()?;
            Ok(ForwardedOutcomes { each: vec![answer; passed.commands.len()] })
        }
    }

    fn applied() -> Applied {
        Applied { revision: Revision(7), outcome: Outcome::Done { revision: Revision(7), changed: true } }
    }

    type Answers = Vec<Result<Applied, ProposeError>>;

    /// So many commands at once, every other one under a request id.
    async fn passed_on(count: usize, leader: Arc<Leader>, known: bool) -> Answers {
        let (sender, inbox) = mpsc::channel(1_024);
        let peer = known.then(|| Peer { id: ServerId(1), address: "10.0.0.1:7421".to_owned() });
        let (_leads, leadership) = watch::channel(Leadership::Following { leader: peer });
        let meter = Arc::new(Meter::new(Duration::from_secs(1)));
        let inbox = Inbox::new(inbox);
        let passing = CommandForwarder { inbox, transport: leader, leadership, meter, timeout: Duration::from_secs(1) };
        let mut answers = Vec::new();
        for number in 0..count {
            let requester = Requester { who: "local".to_owned(), call: "LabelNode".to_owned(), project: None };
            let (answer, outcome) = oneshot::channel();
            let proposal = Proposal { version: 8, encoded: Encoded(vec![0; 8].into()), answer };
            sender.send(PendingCommand { requester, proposal, is_recognised: number % 2 == 0 }).await.unwrap();
            answers.push(outcome);
        }
        drop(sender);
        tokio::spawn(passing.run());
        let mut became = Vec::new();
        for answer in answers {
            became.push(answer.await.unwrap());
        }
        became
    }

    fn leader(answer: Result<Result<Applied, ForwardError>, TransportError>) -> Arc<Leader> {
        Arc::new(Leader { messages: Mutex::default(), answer })
    }

    #[tokio::test(start_paused = true)]
    async fn many_go_in_one_message_and_each_has_its_answer() {
        let leader = leader(Ok(Ok(applied())));
        let became = passed_on(600, leader.clone(), true).await;
        assert!(became.iter().all(|b| *b == Ok(applied())) && became.len() == 600);
        let messages = leader.messages.lock().unwrap().clone();
        assert_eq!(messages.iter().sum::<usize>(), 600);
        assert!(messages.len() <= 600_usize.div_ceil(BATCH_MAX_COMMANDS), "{messages:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_not_answered_is_asked_for_again_only_if_it_is_recognised() {
        let cause = "the connection broke".to_owned();
        let became = passed_on(2, leader(Err(TransportError::Unreachable { to: ServerId(1), cause })), true).await;
        assert!(matches!(became[0], Err(ProposeError::NotLeader { .. })), "{became:?}");
        assert!(matches!(became[1], Err(ProposeError::Unknown { .. })), "{became:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_is_handed_on_and_nobody_is_asked_while_nobody_leads() {
        let why = ForwardError::Forbidden { is_known: true, why: "no".to_owned() };
        let became = passed_on(1, leader(Ok(Err(why))), true).await;
        assert_eq!(became, [Err(ProposeError::Forbidden { is_known: true, why: "no".to_owned() })]);
        let idle = leader(Ok(Ok(applied())));
        let became = passed_on(3, idle.clone(), false).await;
        assert!(became.iter().all(|b| matches!(b, Err(ProposeError::NotLeader { .. }))), "{became:?}");
        assert!(idle.messages.lock().unwrap().is_empty());
    }
}
