//! Clients that read, write and compare-and-set registers, and record what they were told.
//!
//! A register is a label of a node that has no agent. Each server has a reader, which asks only that server, and two
//! writers, which go on to the next one under the same request id until they know the outcome.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};

use proto::v1;
use proto::v1::change_answer::Answer;
use proto::v1::control_client::ControlClient;
use tests::crowd::node;
use tests::docker::amount;
use tests::lab::Lab;
use tests::sim::rng::Rng;
use tests::site::{PATIENCE, until};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::chaos::history::{self, Kind, Operation};

/// The first is changed only by compare-and-set, so that no lost write can hide behind a later one.
pub const REGISTERS: usize = 4;
const LABEL: &str = "value";
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// Writes that a client sends without waiting for an answer.
const PIPELINE: usize = 32;

fn now() -> u64 {
    static BEGUN: LazyLock<Instant> = LazyLock::new(Instant::now);
    BEGUN.elapsed().as_micros() as u64
}

/// The histories since the last check.
#[derive(Default)]
pub struct Registers {
    histories: Mutex<[Vec<Operation>; REGISTERS]>,
    reads: AtomicUsize,
    writes: AtomicUsize,
    /// Of request ids. The writers keep their ids from round to round: a server remembers 10 000 clients.
    sequence: AtomicU64,
}

impl Registers {
    fn record(&self, register: usize, called: u64, version: u64, kind: Kind) {
        self.histories.lock().expect("no panic")[register].push(Operation { called, returned: now(), version, kind });
    }

    /// Reads all registers in one call.
    async fn read(&self, mut server: ControlClient<Channel>) -> Option<()> {
        let (called, request) = (now(), v1::GetSnapshotRequest { project: "none".to_owned(), events: 0, tasks: None });
        let nodes = timeout(ANSWER_WITHIN, server.get_snapshot(request)).await.ok()?.ok()?.into_inner().nodes;
        for register in 0..REGISTERS {
            let found = nodes.iter().find(|one| one.info.as_ref().is_some_and(|info| info.id == node(register)));
            let found = found.expect("not linearizable: a register is gone");
            let value = found.labels.get(LABEL).cloned().unwrap_or_default();
            self.record(register, called, found.labels_revision, Kind::Read { value });
        }
        self.reads.fetch_add(1, Ordering::Relaxed);
        Some(())
    }
}

pub struct Clients {
    registers: Arc<Registers>,
    tasks: JoinSet<()>,
    stop: CancellationToken,
}

impl Clients {
    pub fn start(lab: &Lab, registers: &Arc<Registers>, rng: &mut Rng) -> Clients {
        let (mut tasks, stop) = (JoinSet::new(), CancellationToken::new());
        let rest = Duration::from_millis(amount("WHERRY_REST_MS", 300));
        for at in 0..3 {
            let (shared, server) = (registers.clone(), lab.connection(at));
            let reader = stop.clone().run_until_cancelled_owned(async move {
                loop {
                    shared.read(server.clone()).await;
                    sleep(rest).await;
                }
            });
            tasks.spawn(async { _ = reader.await });
            for is_pipelined in [false, true] {
                let servers = (0..3).map(|next| lab.connection((at + next) % 3)).collect();
                let rng = Rng::new(rng.range(0, 1 << 32));
                let writer = Writer { registers: registers.clone(), servers, client: tasks.len() as u64, rng };
                tasks.spawn(writer.run(is_pipelined, rest, stop.clone()));
            }
        }
        Clients { registers: registers.clone(), tasks, stop }
    }

    /// Waits until more writes are answered: a cluster that does nothing is linearizable too.
    pub async fn progress(&self) {
        let writes = || self.registers.writes.load(Ordering::Relaxed);
        let before = writes();
        until("writes are answered", async || (writes() > before + PIPELINE).then_some(())).await;
    }

    /// Ends the clients, reads through every server, and checks the histories. Returns the numbers of writes and reads.
    pub async fn check(self, lab: &Lab) -> [usize; 2] {
        self.stop.cancel();
        self.tasks.join_all().await;
        for at in 0..3 {
            until("a last read", || self.registers.read(lab.control(at))).await;
        }
        for (register, operations) in self.registers.histories.lock().expect("no panic").iter_mut().enumerate() {
            let checked = history::check(std::mem::take(operations));
            operations.extend(checked.unwrap_or_else(|why| panic!("not linearizable: register {register}: {why}")));
        }
        [&self.registers.writes, &self.registers.reads].map(|count| count.swap(0, Ordering::Relaxed))
    }
}

struct Writer {
    registers: Arc<Registers>,
    /// Its own host's first.
    servers: Vec<ControlClient<Channel>>,
    client: u64,
    rng: Rng,
}

struct PendingWrite {
    register: usize,
    called: u64,
    request: v1::LabelNodeRequest,
}

impl Writer {
    async fn run(mut self, is_pipelined: bool, rest: Duration, stop: CancellationToken) {
        while !stop.is_cancelled() {
            let count = if is_pipelined { PIPELINE } else { 1 };
            let mut pending: VecDeque<_> = (0..count).map(|_| self.next(!is_pipelined)).collect();
            let begun = Instant::now();
            for server in self.servers.iter().cycle() {
                let answer = timeout(ANSWER_WITHIN, self.send(server.clone(), &mut pending)).await;
                if pending.is_empty() {
                    break;
                }
                assert!(begun.elapsed() < 3 * PATIENCE, "no server tells the outcome: {answer:?}");
                sleep(Duration::from_millis(50)).await;
            }
            sleep(rest).await;
        }
    }

    fn next(&mut self, compares: bool) -> PendingWrite {
        let sequence = self.registers.sequence.fetch_add(1, Ordering::Relaxed) + 1;
        let register =
            if compares && self.rng.chance(700) { 0 } else { self.rng.range(1, REGISTERS as u64 - 1) as usize };
        let seen = self.registers.histories.lock().expect("no panic")[register].last().map_or(0, |op| op.version);
        let request = v1::LabelNodeRequest {
            request: Some(v1::RequestId { client: self.client, sequence }),
            node: node(register),
            set: [(LABEL.to_owned(), sequence.to_string())].into(),
            remove: Vec::new(),
            expected_revision: compares.then_some(seen),
        };
        PendingWrite { register, called: now(), request }
    }

    /// One write by its own call, several by a stream.
    async fn send(
        &self,
        mut server: ControlClient<Channel>,
        pending: &mut VecDeque<PendingWrite>,
    ) -> Result<(), Status> {
        if pending.len() == 1 {
            let answer = server.label_node(pending[0].request.clone()).await;
            return self.settle(pending, answer.map(tonic::Response::into_inner));
        }
        let change =
            |write: &PendingWrite| v1::Change { change: Some(v1::change::Change::LabelNode(write.request.clone())) };
        let changes: Vec<_> = pending.iter().map(change).collect();
        let mut answers = server.make_changes(tokio_stream::iter(changes)).await?.into_inner();
        while let Some(v1::ChangeAnswer { answer }) = answers.message().await? {
            let Some(Answer::Changed(changed)) = answer else { return Err(Status::unknown(format!("{answer:?}"))) };
            self.settle(pending, Ok(changed))?;
        }
        Ok(())
    }

    /// Records the first pending write, if this answer tells its outcome.
    fn settle(
        &self,
        pending: &mut VecDeque<PendingWrite>,
        answer: Result<v1::ChangeResponse, Status>,
    ) -> Result<(), Status> {
        let PendingWrite { register, called, request } = &pending[0];
        let (version, kind) = match (answer, request.expected_revision) {
            (Ok(changed), expected) => (changed.revision, Kind::Write { value: request.set[LABEL].clone(), expected }),
            (Err(status), Some(expected)) if status.code() == Code::Aborted => {
                let present = status.message().split([' ', ',']).find_map(|word| word.parse().ok());
                (present.expect("a conflict names the present revision"), Kind::Conflict { expected })
            }
            (Err(status), _) => return Err(status),
        };
        self.registers.record(*register, *called, version, kind);
        self.registers.writes.fetch_add(1, Ordering::Relaxed);
        pending.pop_front();
        Ok(())
    }
}
