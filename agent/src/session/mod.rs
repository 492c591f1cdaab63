//! The agent's session with a server: handshake, heartbeats and reports out; assignments and endpoints in.
//!
//! # Guarantees
//! An assignment set is accepted only if it is for this node and cluster and not older than the current one. It is
//! persisted before it is acted on. Losing the server never affects running containers.
//!
//! # Caveats
//! If a set cannot be persisted, the node continues with the previous one.

use agent_dataplane::fence::{self, Fence};
use agent_dataplane::protocol::DataplaneStatus;
use agent_dataplane::publish::publish;
use proto::assignment::{Assignment, AssignmentSet, Desired};
use proto::endpoint::{Deregistrations, EndpointChanges, EndpointTable};
use proto::hello::{ENDPOINT_CHANGES, HelloProblem, accept, has_feature, hello};
use proto::id::{NodeId, TaskId};
use proto::inventory::Inventory;
use proto::limits::HEARTBEAT_MS;
use proto::load::LoadReport;
use proto::machine::MachineClaim;
use proto::machine_file::this_machine;
use proto::node::{CONNECTED, NodeConditions};
use proto::peer::{explain_status, usable_addresses};
use proto::revision::{Epoch, Revision, Time};
use proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use crate::fingerprint::{Advertised, fingerprint};
use crate::identity;
use crate::ledger::Ledger;
use crate::log_streams::LogStreams;
use crate::reporter::{Batch, Reporter};
use crate::streams::StreamRequest;
use crate::view::View;
use facts::{Facts, FactsWatch};
use intake::Intake;
use pace::{Beat, Pace};

mod backoff;
mod facts;
mod intake;
mod inventory;
pub mod pace;
pub mod status_file;

use crate::link::Link;

/// Messages waiting to be written to the server.
const OUTGOING_MAX: usize = 64;

/// Why a session ended.
#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    #[error("the cluster at {address} is unavailable: {cause}")]
    Connect { address: String, cause: String },
    #[error("the server at {address} did not complete the handshake")]
    NoWelcome { address: String },
    /// The handshake showed that agent and server are incompatible.
    #[error(transparent)]
    Hello(#[from] HelloProblem),
    /// The cluster does not have this node any more.
    #[error("{cause}")]
    Removed {
        cause: String,
        /// The version of the server's state that shows the removal.
        at: (Epoch, Revision),
    },
    #[error("the cluster refuses this node: {cause}")]
    Refused { cause: String },
    /// The cluster was restored, and has not adopted this node yet.
    #[error("{cause}")]
    Held { cause: String, must_report: bool },
    /// Another machine acts as this node.
    #[error("{cause}")]
    Clone { cause: String },
    #[error("the connection to the server ended: {cause}")]
    Ended { cause: String },
}

#[derive(Debug)]
pub struct Session {
    pub link: Link,
    pub node: NodeId,
    /// Node labels from the agent's command line.
    pub labels: BTreeMap<String, String>,
    pub ledger: Arc<Ledger>,
    /// The most recently accepted assignment set.
    pub accepted: watch::Sender<Option<Arc<AssignmentSet>>>,
    /// The endpoint table, for DNS and port forwarding.
    pub endpoints: watch::Sender<Arc<EndpointTable>>,
    pub dataplane: watch::Receiver<Option<DataplaneStatus>>,
    /// `None` unless the last server had the feature `ENDPOINT_CHANGES`.
    pub deregistrations: watch::Sender<Option<Deregistrations>>,
    pub load: mpsc::Receiver<LoadReport>,
    pub reporter: Reporter,
    pub conditions: watch::Receiver<NodeConditions>,
    /// `None` until the first scan.
    pub inventory: watch::Receiver<Option<Arc<Inventory>>>,
    /// The worker's published state.
    pub view: watch::Receiver<View>,
    pub logs: LogStreams,
    /// Requests for `streams`.
    pub streams: mpsc::UnboundedSender<StreamRequest>,
    pub advertised: watch::Receiver<Advertised>,
    /// `HOST:PORT` of the servers. The route to them decides which of this host's addresses other nodes use.
    pub servers: Vec<String>,
    /// `CONNECTED`, or why the last session ended.
    pub status: watch::Sender<String>,
    /// What the leader last said about a shutdown.
    pub tasks_to_hand_over: watch::Sender<Option<u32>>,
}

impl Session {
    /// Keeps a session open until `stop`, reconnecting with backoff. Cancels `stop` if this machine is a clone.
    pub async fn run(self, stop: CancellationToken) {
        let ledger = Arc::clone(&self.ledger);
        let mark = tokio::task::spawn_blocking(move || ledger.mark()).await.unwrap_or(0);
        let intake = Intake::new(self.accepted.clone(), mark);
        tokio::select! {
            () = intake.clone().run(Arc::clone(&self.ledger), self.endpoints.subscribe()) => {}
            () = self.hold_on(&intake, &stop) => {}
        }
    }

    async fn hold_on(mut self, intake: &Intake, stop: &CancellationToken) {
        let mut backoff = backoff::Backoff::new();
        loop {
            let begun = Instant::now();
            let (ended, was_welcome) = tokio::select! {
                ended = self.hold(intake) => ended,
                () = stop.cancelled() => return,
            };
            // A server that holds the node back has accepted its certificate.
            let is_held = matches!(ended, SessionError::Held { .. });
            publish(&self.status, if is_held { CONNECTED.to_owned() } else { ended.to_string() });
            self.reporter.lock().put_back();
            self.logs.close_all();
            let pause = match was_welcome {
                true => backoff.after_session(begun.elapsed()),
                false => backoff.after_attempt(begun.elapsed()),
            };
            match &ended {
                SessionError::Removed { cause, at } => self.dismiss(intake, cause, *at),
                SessionError::Clone { cause } => {
                    tracing::error!("{cause}; this host's containers are being stopped, but its volumes stay");
                    self.ledger.keep_machine(Some(cause));
                    return stop.cancel();
                }
                SessionError::Refused { .. } => tracing::error!(remedy = self.join_again(), "{ended}"),
                _ => {
                    tracing::info!(error = %ended, "no connection to a server; containers keep running \
                        while the agent reconnects")
                }
            }
            tokio::select! {
                () = tokio::time::sleep(jittered(pause)) => {}
                () = stop.cancelled() => return,
            }
        }
    }

    /// Returns why the session ended or did not begin, and whether a server had welcomed the agent.
    async fn hold(&mut self, intake: &Intake) -> (SessionError, bool) {
        let (out, outgoing) = mpsc::channel(OUTGOING_MAX);
        let facts = self.facts();
        let (within, mark) = (self.link.welcome_within(), intake.mark());
        let opened = tokio::time::timeout(within, self.open(&facts, mark, &out, outgoing)).await;
        let opened = opened.unwrap_or_else(|_| Err(SessionError::NoWelcome { address: self.link.address() }));
        match opened {
            Ok((incoming, takes_inventory)) => {
                (Connection::new(self, intake, out, facts, takes_inventory).carry(incoming).await, true)
            }
            Err(held @ SessionError::Held { must_report, .. }) => {
                if must_report {
                    self.report_inventory().await;
                }
                (held, false)
            }
            Err(error) => {
                self.link.pass_over();
                (error, false)
            }
        }
    }

    /// Connects and performs the handshake. Also returns whether the server takes inventories.
    async fn open(
        &mut self,
        facts: &Facts,
        mark: u64,
        out: &mpsc::Sender<v1::AgentMessage>,
        outgoing: mpsc::Receiver<v1::AgentMessage>,
    ) -> Result<(Streaming<v1::ServerMessage>, bool), SessionError> {
        let known = self.accepted.borrow().as_ref().map(|set| (set.cluster, set.epoch));
        let mut mine = hello(known.map(|k| k.0), known.map_or(Epoch(0), |k| k.1));
        mine.features.extend([ENDPOINT_CHANGES, proto::hello::INVENTORY, proto::hello::VOLUMES].map(str::to_owned));
        let node = fingerprint(self.node, facts.0.as_ref(), &self.labels, &facts.1);
        let wants_join_token = self.wants_token().await;
        let claim = Some((&MachineClaim { machine: this_machine(), was_refused: false }).into());
        let (hello, node) = (Some(mine.clone()), Some((&node).into()));
        let said = v1::AgentHello { claim, hello, node, wants_join_token, mark };
        let connect = |cause: String| SessionError::Connect { address: self.link.address(), cause };
        out.try_send(message(v1::agent_message::Message::Hello(said))).map_err(|e| connect(e.to_string()))?;
        let opened = self.link.client().session(ReceiverStream::new(outgoing)).await;
        let mut incoming = opened.map_err(|status| refused(&status, connect))?.into_inner();
        match incoming.message().await {
            Ok(Some(v1::ServerMessage { message: Some(v1::server_message::Message::Welcome(welcome)) })) => {
                let keeps_track = has_feature(welcome.hello.as_ref(), ENDPOINT_CHANGES);
                let takes_inventory = has_feature(welcome.hello.as_ref(), proto::hello::VOLUMES);
                accept(&mine, &welcome.hello.unwrap_or_default())?;
                self.deregistrations.send_replace(keeps_track.then(Deregistrations::new));
                let ledger = Arc::clone(&self.ledger);
                // The machine may have been in doubt so far. A slow disk must not delay the first heartbeat.
                tokio::task::spawn_blocking(move || ledger.keep_machine(None));
                tracing::info!(session = welcome.session, "connected to a server");
                publish(&self.status, CONNECTED.to_owned());
                Ok((incoming, takes_inventory))
            }
            Ok(_) => Err(SessionError::NoWelcome { address: self.link.address() }),
            Err(status) => Err(refused(&status, |cause| SessionError::Ended { cause })),
        }
    }

    /// Handles this node's removal from the cluster: stops all tasks and keeps their volumes, and stops answering for
    /// the DNS zone. Ignored if `at` is older than our assignments, because a lagging server may not know that the node
    /// has rejoined.
    fn dismiss(&self, intake: &Intake, cause: &str, at: (Epoch, Revision)) {
        let Some(current) = intake.newest() else { return tracing::error!(remedy = self.join_again(), "{cause}") };
        let nothing = nothing_of(&current);
        // Without peers it would list only itself. A name server that is silent does less harm.
        if at >= (current.epoch, current.revision) && self.endpoints.borrow().gateway.zone.is_some() {
            self.endpoints.send_modify(|table| Arc::make_mut(&mut Arc::make_mut(table).gateway).zone = None);
        }
        if *current != nothing && at >= (current.epoch, current.revision) {
            tracing::error!(
                remedy = self.join_again(),
                "{cause}; this node's containers are being stopped, but its volumes stay on this host"
            );
            intake.take(nothing);
        }
    }

    /// Instructions for the operator on how a removed node can rejoin.
    fn join_again(&self) -> String {
        match &self.link {
            Link::Remote(_) => {
                "to use this host in the cluster, join again with a new join token from `ctl token create \
                 agent`"
                    .to_owned()
            }
            Link::Unix(_) | Link::Host(_) => {
                let dir = self.ledger.dir().display();
                format!("to rejoin the cluster as a new node, stop this agent, remove {dir}, and start the agent again")
            }
        }
    }

    /// Whether to ask the local server for a join token, which is needed to fail over to the other servers.
    async fn wants_token(&self) -> bool {
        let Link::Host(_) = &self.link else { return false };
        let ledger = Arc::clone(&self.ledger);
        tokio::task::spawn_blocking(move || !identity::is_known(&ledger)).await.unwrap_or(false)
    }
}

/// A copy of `set` that stops every task and publishes no ports.
pub fn nothing_of(set: &AssignmentSet) -> AssignmentSet {
    let stop = |task: &Assignment| Assignment { desired: Desired::Stop, drain_ms: 0, drain_max_ms: 0, ..task.clone() };
    let tasks = set.tasks.iter().map(|(id, task)| (*id, stop(task))).collect();
    let (forwards, remove_volumes, keep_removed_as, asked_data, hold_volumes) = Default::default();
    AssignmentSet { tasks, forwards, remove_volumes, keep_removed_as, asked_data, hold_volumes, ..set.clone() }
}

/// Converts a gRPC error: `Removed` if its metadata says that the node was removed, else `otherwise`.
fn refused(status: &Status, otherwise: impl FnOnce(String) -> SessionError) -> SessionError {
    let said = status.metadata().get(proto::NODE_REMOVED).and_then(|value| value.to_str().ok()?.split_once(' '));
    let at = said.and_then(|(epoch, revision)| Some((Epoch(epoch.parse().ok()?), Revision(revision.parse().ok()?))));
    match at {
        Some(at) => SessionError::Removed { cause: status.message().to_owned(), at },
        None if let Some(next) = status.metadata().get(proto::ADOPTION) => {
            SessionError::Held { cause: status.message().to_owned(), must_report: next == proto::ADOPTION_REPORT }
        }
        None if status.metadata().get(proto::NODE_HELD).is_some_and(|word| word == proto::NODE_HELD_CLONE) => {
            SessionError::Clone { cause: status.message().to_owned() }
        }
        None if status.code() == tonic::Code::Unauthenticated => {
            SessionError::Refused { cause: explain_status(status) }
        }
        None => otherwise(explain_status(status)),
    }
}

/// May this set replace the current one?
pub fn acceptable(set: &AssignmentSet, node: NodeId, current: Option<&AssignmentSet>) -> Result<(), &'static str> {
    if set.node != node {
        return Err("the task list is for another node; if this repeats, report it as a bug");
    }
    let Some(current) = current else { return Ok(()) };
    if set.cluster != current.cluster {
        return Err("the task list comes from another cluster; check that the agent connects to the right servers");
    }
    if (set.epoch, set.revision) < (current.epoch, current.revision) {
        return Err("the task list is older than the list that this node already has");
    }
    Ok(())
}

/// May this table replace the current one? An older one may not.
pub fn may_replace(table: &EndpointTable, current: &EndpointTable) -> bool {
    (table.epoch, table.revision) >= (current.epoch, current.revision)
}

fn message(message: v1::agent_message::Message) -> v1::AgentMessage {
    v1::AgentMessage { message: Some(message) }
}

fn jittered(pause: Duration) -> Duration {
    let random = getrandom::u32().unwrap_or(0);
    pause.mul_f64(0.5 + f64::from(random) / f64::from(u32::MAX))
}

/// The state of one established session.
struct Connection<'a> {
    session: &'a mut Session,
    intake: &'a Intake,
    out: mpsc::Sender<v1::AgentMessage>,
    heartbeats: u64,
    begun: Instant,
    pace: Pace,
    facts_sent: Facts,
    facts_watch: FactsWatch,
    /// The server has the feature `VOLUMES`. An older one would end the session at an inventory.
    takes_inventory: bool,
    /// What the next changes apply to. After an error it is `None`, until heartbeats make the server send it whole.
    table: Option<EndpointTable>,
}

impl<'a> Connection<'a> {
    fn new(
        session: &'a mut Session,
        intake: &'a Intake,
        out: mpsc::Sender<v1::AgentMessage>,
        facts_sent: Facts,
        takes_inventory: bool,
    ) -> Connection<'a> {
        let pace = Pace::new(Time(0));
        Connection {
            session,
            intake,
            out,
            heartbeats: 0,
            begun: Instant::now(),
            pace,
            facts_sent,
            facts_watch: FactsWatch::default(),
            takes_inventory,
            table: None,
        }
    }

    /// Time since the connection was opened.
    fn now(&self) -> Time {
        Time(u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    async fn carry(mut self, mut incoming: Streaming<v1::ServerMessage>) -> SessionError {
        let ended = |cause: String| SessionError::Ended { cause };
        let mut heartbeat = tokio::time::interval(Duration::from_millis(HEARTBEAT_MS));
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.session.conditions.mark_changed();
        self.session.inventory.mark_changed();
        self.session.dataplane.mark_changed();
        // Reports from the time without a server are out of date.
        while self.session.load.try_recv().is_ok() {}
        let reporter = self.session.reporter.clone();
        reporter.lock().begin_session();
        let link = self.session.link.clone();
        let renewed = link.renewed();
        tokio::pin!(renewed);
        loop {
            let may_go = self.pace.batch_at();
            let due = self.begun + Duration::from_millis(may_go.unwrap_or_default().0);
            let waiting = reporter.lock().has_waiting() && may_go.is_some();
            let done = tokio::select! {
                got = incoming.message() => match got {
                    Ok(Some(got)) => {
                        self.received(got);
                        true
                    }
                    Ok(None) => return ended("the server closed the connection".into()),
                    Err(status) => return refused(&status, ended),
                },
                _ = heartbeat.tick() => self.beat().await,
                changed = self.session.conditions.changed() => match changed {
                    Ok(()) => self.conditions().await,
                    Err(_) => return ended("the agent is stopping".into()),
                },
                Ok(()) = self.session.inventory.changed(), if self.takes_inventory => self.inventory().await,
                Ok(()) = self.session.dataplane.changed() => self.confirm_endpoints().await,
                Some(load) = self.session.load.recv() => self.send(v1::agent_message::Message::Load((&load).into())).await,
                () = reporter.filled() => true,
                () = &mut renewed => return ended("reconnecting with a renewed certificate".into()),
                () = tokio::time::sleep_until(due), if waiting => self.batch().await,
            };
            if !done {
                return ended("the server stopped accepting messages".into());
            }
        }
    }

    async fn send(&self, one: v1::agent_message::Message) -> bool {
        self.out.send(message(one)).await.is_ok()
    }

    async fn beat(&mut self) -> bool {
        if self.session.servers.len() > 1 && self.pace.should_fail_over(self.now()) {
            self.session.link.pass_over();
            return false;
        }
        self.renew_leases();
        match self.pace.beat(self.now()) {
            Beat::Leave => return false,
            Beat::PutBack => self.session.reporter.lock().put_back(),
            Beat::Go => {}
        }
        if !self.fingerprint().await {
            return false;
        }
        self.heartbeats += 1;
        let endpoint_revision = self.session.endpoints.borrow().revision.0;
        let assignment_revision = self.session.accepted.borrow().as_ref().map_or(0, |set| set.revision.0);
        let beat = v1::Heartbeat {
            at_unix_ms: proto::peer::now_ms(),
            number: self.heartbeats,
            endpoint_revision,
            assignment_revision,
            seen_revision: self.intake.seen_revision(),
            mark: self.intake.mark(),
            has_backlog: self.session.reporter.lock().has_backlog(),
        };
        self.send(v1::agent_message::Message::Heartbeat(beat)).await
    }

    fn renew_leases(&self) {
        let is_fenced = self.intake.newest().is_some_and(|set| set.tasks.values().any(|task| task.fenced));
        if let Some(uptime_ms) = is_fenced.then(fence::uptime_ms).flatten() {
            // If the queue is full, the next heartbeat asks again.
            let _ = self.out.try_send(message(v1::agent_message::Message::RenewLeases(v1::RenewLeases { uptime_ms })));
        }
    }

    /// Sends the fingerprint again if Docker or the host's address has changed since the hello.
    async fn fingerprint(&mut self) -> bool {
        let Some(facts) = self.facts_watch.reread(self.session).filter(|facts| *facts != self.facts_sent) else {
            return true;
        };
        let node = fingerprint(self.session.node, facts.0.as_ref(), &self.session.labels, &facts.1);
        self.facts_sent = facts;
        self.send(v1::agent_message::Message::Fingerprint((&node).into())).await
    }

    async fn conditions(&mut self) -> bool {
        let conditions = v1::NodeConditions::from(&*self.session.conditions.borrow_and_update());
        self.send(v1::agent_message::Message::Conditions(conditions)).await
    }

    async fn inventory(&mut self) -> bool {
        let Some(inventory) = self.session.inventory.borrow_and_update().clone() else { return true };
        self.send(v1::agent_message::Message::Data((&*inventory).into())).await
    }

    async fn confirm_endpoints(&self) -> bool {
        let is_understood = self.session.deregistrations.borrow().is_some();
        let loaded = self.session.dataplane.borrow().as_ref().map_or(0, |status| status.endpoints.0);
        !is_understood || self.send(v1::agent_message::Message::LoadedEndpoints(loaded)).await
    }

    async fn batch(&mut self) -> bool {
        let Some(Batch { number, reports }) = self.session.reporter.lock().take() else { return true };
        self.pace.sent(self.now());
        let reports = reports.iter().map(|(task, s)| v1::TaskReport { task: task.0, status: Some(s.into()) }).collect();
        self.send(v1::agent_message::Message::Statuses(v1::StatusBatch { number, reports })).await
    }

    /// Handles a message from the server. Must not block, or heartbeats would be delayed.
    fn received(&mut self, got: v1::ServerMessage) {
        use v1::server_message::Message;
        self.pace.heard(self.now());
        match got.message {
            Some(Message::Assignments(set)) => match AssignmentSet::try_from(set) {
                Ok(set) => self.take_set(set),
                Err(error) => {
                    tracing::error!(%error, "cannot decode the server's changes to this node's tasks, \
                        so they are not applied; check that the agent and the servers run the same version")
                }
            },
            Some(Message::Endpoints(table)) => self.take_table(table.try_into()),
            Some(Message::EndpointChanges(changes)) => {
                let Some(mut table) = self.table.take() else { return };
                self.take_table(EndpointChanges::try_from(changes).map(|changes| table.apply(changes)).map(|()| table));
            }
            Some(Message::Deregistrations(told)) => {
                let told = told.waits_for.into_iter().map(|(task, nodes)| (TaskId(task), nodes.items));
                self.session.deregistrations.send_replace(Some(told.collect()));
            }
            Some(Message::Acknowledged(ack)) => {
                if self.session.reporter.lock().acknowledged(ack.number) {
                    self.pace.acknowledged();
                }
            }
            Some(Message::OpenLog(open)) => self.session.logs.open(open, &self.session.view.borrow().containers),
            Some(Message::AskImages(asked)) => self.answer_images(asked),
            Some(Message::CloseLog(close)) => self.session.logs.close(close.stream),
            Some(Message::OpenStream(open)) => _ = self.session.streams.send(StreamRequest::Open(open.stream)),
            Some(Message::CloseStream(close)) => _ = self.session.streams.send(StreamRequest::Close(close.stream)),
            Some(Message::Servers(known)) => self.learn(known.addresses),
            Some(Message::Leases(leases)) => Fence::of(self.session.ledger.dir()).renew(leases.until_uptime_ms),
            Some(Message::JoinOffer(offer)) => {
                if let Link::Host(host) = &self.session.link {
                    host.offered(offer);
                }
            }
            Some(Message::Heartbeat(echo)) => {
                self.intake.take_echo(echo.revision);
                publish(&self.session.tasks_to_hand_over, echo.tasks_to_hand_over);
            }
            Some(Message::Welcome(_)) | None => {}
        }
    }

    /// Validates an assignment set and queues it for writing. It takes effect once persisted.
    fn take_set(&self, set: AssignmentSet) {
        match acceptable(&set, self.session.node, self.intake.newest().as_deref()) {
            Ok(()) => {
                self.intake.take(set);
                self.renew_leases();
            }
            Err(reason) => tracing::warn!(
                reason,
                revision = set.revision.0,
                "ignored the server's list of tasks to run; this node keeps its current tasks"
            ),
        }
    }

    /// Saves the current server addresses, since those given at startup may all be replaced over time.
    fn learn(&mut self, servers: Vec<String>) {
        let servers = usable_addresses(servers);
        if !servers.is_empty() && self.session.servers != servers {
            self.session.servers.clone_from(&servers);
            self.intake.take_servers(servers.clone());
        }
        if let Some(remote) = self.session.link.remote() {
            remote.learn(servers);
        }
    }

    /// Answers in a separate task, because Docker or a registry may be slow.
    fn answer_images(&self, asked: v1::AskImages) {
        let (runtime, out) = (self.session.logs.runtime(), self.out.clone());
        let containers = self.session.view.borrow().containers.clone();
        tokio::spawn(async move {
            let answers = crate::images::answer(runtime, asked, containers).await;
            // The session may have ended meanwhile.
            let _ = out.send(message(v1::agent_message::Message::Images(answers))).await;
        });
    }

    /// Publishes the endpoint table, unless it is older than the current one.
    fn take_table(&mut self, table: Result<EndpointTable, proto::convert::ConvertError>) {
        self.table = table
            .inspect_err(|error| {
                tracing::error!(%error, "cannot decode container addresses from \
                the server, so DNS answers may be outdated; check that the agent and the servers run \
                the same version")
            })
            .ok();
        self.pace.got_table();
        let Some(table) = self.table.clone() else { return };
        self.session.endpoints.send_if_modified(|now| {
            let newer = may_replace(&table, now) && **now != table;
            if newer {
                *now = Arc::new(table);
            }
            newer
        });
    }
}

#[cfg(test)]
mod tests;
