//! One agent's session: after the hello, receives statuses and sends assignments and endpoints until closed or fenced.

use crate::engine::INVENTORIES;
use proto::convert::required;
use proto::endpoint::EndpointTable;
use proto::hello::{ENDPOINT_CHANGES, VOLUMES, has_feature};
use proto::id::{NodeId, SessionId, TaskId};
use proto::inventory::Inventory;
use proto::limits::{LEASE_MS, NODE_ADDRESSES_MAX, NODE_ROUTES_MAX};
use proto::node::{NodeConditions, NodeInfo};
use proto::revision::Revision;
use proto::sync::Mutex;
use proto::task_state::TaskStatus;
use proto::v1;
use proto::v1::agent_message::Message as FromAgent;
use proto::v1::server_message::Message as ToAgent;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};
use tokio_stream::StreamExt;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::delivery_state::DeliveryState;
use super::deregistration::DrainingTasks;
use super::lineage::LineageCheck;
use super::outgoing::{self, Outgoing, Queues};
use super::projections::{Projections, SharedTable};
use super::{Inner, Line};
use crate::access::{self, Caller};
use crate::engine::claim::Claim;
use crate::engine::lineage;
use crate::engine::{
    ALERTS, Command, ISOLATION, NETWORK_CONDITIONS, NODE_REMOVAL, Outcome, Rejection, SHIPPING, SHUTDOWNS, State,
    WIREGUARD,
};
use crate::enrolment;
use crate::leader::LeaseEvent;
use crate::leading;
use crate::raft::{Applied, ProposeError};

/// Reports queued for Raft per session. An agent keeps one batch in flight, so an overflow means a faulty agent.
const REPORTS_WAITING: usize = 16;
/// How often registrations that found no room are tried again.
const UNLISTED_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// How often the nodes' confirmations are looked at while a task waits for them.
const CONFIRMATIONS_EVERY: Duration = Duration::from_millis(25);

/// An agent message queued for Raft. Heartbeats bypass the queue, so a slow disk cannot expire a node's lease.
enum Report {
    Statuses(v1::StatusBatch),
    Conditions(v1::NodeConditions),
    Fingerprint(v1::NodeInfo),
    Leases(v1::RenewLeases),
}

/// State shared by the tokio tasks of one session.
struct Session {
    dispatcher: Arc<Inner>,
    node: NodeId,
    id: SessionId,
    queues: Queues,
    fence: CancellationToken,
    delivery: Mutex<DeliveryState>,
    /// The agent has the feature `ENDPOINT_CHANGES`.
    takes_changes: bool,
    /// The newest inventory that is not in the log yet. One that a newer one overtakes is dropped.
    inventory: watch::Sender<Option<v1::DataInventory>>,
    /// Notified when the node's assignment set may have changed or must be resent.
    news: Arc<Notify>,
    lineage: LineageCheck,
    heartbeats: watch::Sender<u64>,
    /// The agent began this session with older assignments, or a lower mark, than it had confirmed.
    is_reverted: AtomicBool,
    /// That revert could not be saved in State, so the next heartbeat tries again.
    is_revert_unsaved: AtomicBool,
    /// The hello had a fallen mark, which State does not know yet. A hello that the agent gave up long ago has one too,
    /// so only a heartbeat proves the revert. Until State has it, the node gets no streams, and so copies no volume.
    has_fallen_mark: AtomicBool,
    /// The agent's hello.
    theirs: Option<v1::Hello>,
}

/// Reads the hello, registers the node and starts the session.
pub(super) async fn open(
    dispatcher: Arc<Inner>,
    caller: &Caller,
    mut incoming: Streaming<v1::AgentMessage>,
) -> Result<Outgoing, Status> {
    let first = incoming.next().await.ok_or_else(|| {
        Status::invalid_argument(
            "the connection closed before the agent identified itself; the agent reconnects automatically",
        )
    })??;
    let Some(FromAgent::Hello(hello)) = first.message else {
        return Err(Status::invalid_argument(
            "the agent did not begin the connection with a `hello` message; this is a bug in Wherry",
        ));
    };
    let wants_token = hello.wants_join_token && *caller == Caller::Local;
    let takes_changes = has_feature(hello.hello.as_ref(), ENDPOINT_CHANGES);
    let version = dispatcher.state.borrow().version();
    let offers = [
        (WIREGUARD, hello.node.iter().any(|n| n.wireguard.is_some())),
        (INVENTORIES, has_feature(hello.hello.as_ref(), VOLUMES)),
    ];
    let said = super::claims::said(hello.claim.clone())?;
    let address = hello.node.as_ref().and_then(|node| node.addresses.first()?.parse().ok());
    let awaited = offers.into_iter().find(|(needed, offered)| *offered && version < *needed);
    let (theirs, mark) = (hello.hello.clone(), hello.mark);
    leading::begin(&dispatcher.raft).await.map_err(|error| Status::unavailable(error.message()))?;
    let node = accept_hello(&dispatcher, caller, hello).await?;
    let lineage = LineageCheck::new(&dispatcher.state.borrow(), node, theirs.as_ref());
    let claim = Claim { node, said, address };
    let state = dispatcher.state.borrow().clone();
    dispatcher.confirmed_sets.lock().retain(|node| state.node(node).is_some());
    let has_fallen_mark = dispatcher.marks.lock().has_fallen(&state, node, mark);
    let (id, Line { fence, news, heartbeats }) = dispatcher.begin_session(node);
    tracing::info!(%node, session = id.0, "agent connected");
    let (queues, responses) = outgoing::open(welcome(&dispatcher, id, version), fence.clone());
    if lineage.has_passed() {
        // The receiver is gone only when this server stops.
        let _ = dispatcher.leases.send(LeaseEvent::Heard(node));
    }
    let session = Arc::new(Session {
        dispatcher,
        node,
        id,
        queues,
        fence,
        delivery: Mutex::default(),
        takes_changes,
        inventory: watch::Sender::new(None),
        lineage,
        news,
        heartbeats,
        is_reverted: AtomicBool::new(false),
        is_revert_unsaved: AtomicBool::new(false),
        has_fallen_mark: AtomicBool::new(has_fallen_mark),
        theirs,
    });
    if !has_fallen_mark {
        session.plug();
    }
    tokio::spawn(session.fence.clone().run_until_cancelled_owned(session.clone().record_marks()));
    let record = super::claims::record(session.dispatcher.clone(), claim);
    tokio::spawn(session.fence.clone().run_until_cancelled_owned(record));
    if wants_token {
        tokio::spawn(session.clone().offer_token());
    }
    if let Some((needed, _)) = awaited {
        tokio::spawn(session.clone().end_at_upgrade(needed));
    }
    tokio::spawn(session.clone().log_inventories(session.inventory.subscribe()));
    let (reports, waiting) = mpsc::channel(REPORTS_WAITING);
    tokio::spawn(session.clone().write_changes());
    tokio::spawn(session.clone().log_reports(waiting));
    tokio::spawn(session.read(incoming, reports));
    Ok(responses)
}

async fn accept_hello(dispatcher: &Inner, caller: &Caller, hello: v1::AgentHello) -> Result<NodeId, Status> {
    let state = dispatcher.state.borrow().clone();
    let mine = proto::hello::hello(state.cluster(), state.epoch());
    let theirs = hello.hello.ok_or_else(|| Status::invalid_argument("the `hello` field is missing"))?;
    proto::hello::admit(&mine, &theirs).map_err(|e| Status::failed_precondition(e.to_string()))?;
    let info: NodeInfo = required("node", hello.node).map_err(|e| Status::invalid_argument(e.to_string()))?;
    let (node, info) = (info.id, storable(info, &state));
    caller.speaks_for(node)?;
    if state.was_node_removed(node) {
        return Err(access::removed(&state, node));
    }
    let claim = Claim { node, said: super::claims::said(hello.claim)?, address: info.addresses.first().copied() };
    super::claims::admit(dispatcher, caller, &claim).await?;
    super::inventory::admit(&state, node, &theirs)?;
    if state.node(node).is_some_and(|known| *known.info == info) {
        return Ok(node);
    }
    match dispatcher.raft.propose(None, Command::RegisterNode { info }).await {
        Ok(Applied { outcome: Outcome::Rejected(Rejection::NodeRemoved(node)), .. }) => {
            Err(access::removed(&dispatcher.state.borrow(), node))
        }
        Ok(Applied { outcome: Outcome::Rejected(why), .. }) => Err(Status::failed_precondition(why.to_string())),
        Ok(_) => Ok(node),
        Err(e) => Err(unavailable(&e)),
    }
}

/// The facts that all servers understand.
fn storable(info: NodeInfo, state: &State) -> NodeInfo {
    let routes =
        info.routes.iter().copied().take(if state.version() >= SHIPPING { NODE_ROUTES_MAX } else { 0 }).collect();
    let count = if state.version() >= ISOLATION { NODE_ADDRESSES_MAX } else { 0 };
    let other_addresses = info.other_addresses.iter().copied().take(count).collect();
    NodeInfo { wireguard: info.wireguard.filter(|_| state.version() >= WIREGUARD), routes, other_addresses, ..info }
}

fn welcome(dispatcher: &Inner, session: SessionId, version: u32) -> v1::ServerMessage {
    let state = dispatcher.state.borrow();
    let mut hello = proto::hello::hello(state.cluster(), state.epoch());
    hello.features.push(ENDPOINT_CHANGES.to_owned());
    hello.features.extend((version >= INVENTORIES).then(|| VOLUMES.to_owned()));
    let welcome = v1::Welcome { hello: Some(hello), session: session.0, lease_ms: LEASE_MS };
    v1::ServerMessage { message: Some(ToAgent::Welcome(welcome)) }
}

fn unavailable(error: &ProposeError) -> Status {
    Status::unavailable(error.to_string())
}

// === impl Session ===

impl Session {
    fn plug(&self) {
        let switchboard = &self.dispatcher.switchboard;
        switchboard.plug(self.node, self.id, self.queues.messages.clone());
        if has_feature(self.theirs.as_ref(), proto::hello::STREAMS) {
            switchboard.knows_streams(self.node);
        }
        if has_feature(self.theirs.as_ref(), proto::hello::IMAGES) {
            switchboard.knows_images(self.node);
        }
    }

    async fn record_marks(self: Arc<Self>) {
        loop {
            tokio::time::sleep(super::node_marks::RECORD_EVERY).await;
            self.record_mark();
        }
    }

    /// A failure only leaves later leaders with less evidence.
    fn record_mark(&self) {
        let state = self.dispatcher.state.borrow().clone();
        let Some(command) = self.dispatcher.marks.lock().record(&state, self.node) else { return };
        let raft = self.dispatcher.raft.clone();
        tokio::spawn(async move { raft.propose(None, command).await });
    }

    /// False once the agent is gone.
    async fn send(&self, message: ToAgent) -> bool {
        self.queues.messages.send(v1::ServerMessage { message: Some(message) }).await.is_ok()
    }

    /// Like `send`, for what `write_changes` sends. Waits until the agent has taken earlier updates.
    async fn update(&self, message: ToAgent) -> bool {
        self.queues.updates.send(v1::ServerMessage { message: Some(message) }).await.is_ok()
    }

    fn delivery(&self) -> std::sync::MutexGuard<'_, DeliveryState> {
        // Poisoning is harmless: every method leaves the value consistent.
        self.delivery.lock()
    }

    /// Sends the assignment set and the endpoint table when they change, skipping intermediate versions.
    async fn write_changes(self: Arc<Self>) {
        let released = self.lineage.may_instruct(self.dispatcher.state.clone());
        if self.fence.run_until_cancelled(released).await != Some(true) {
            return;
        }
        let Projections { mut sets, mut tables, mut servers } = self.dispatcher.projections.clone();
        // The projections follow State a moment later, and what they had before must not be sent.
        if sets.wait_for(|sets| lineage::may_instruct(sets.state(), self.node)).await.is_err() {
            return;
        }
        self.news.notify_one();
        servers.mark_changed();
        let mut version = sets.borrow().state().version();
        let (mut sent_table, mut draining) = (Arc::<SharedTable>::default(), DrainingTasks::default());
        let mut confirmations = tokio::time::interval(CONFIRMATIONS_EVERY);
        confirmations.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = self.fence.cancelled() => return,
                () = self.queues.messages.closed() => return,
                () = self.news.notified() => {
                    let sets = sets.borrow().clone();
                    let state = sets.state();
                    // Older State versions dropped some reported fields. Resend the set so the agent reports them
                    // again.
                    if std::mem::replace(&mut version, state.version()) != state.version() {
                        *self.delivery() = DeliveryState::default();
                    }
                    if self.delivery().table().is_none() {
                        tables.mark_changed();
                    }
                    let Some(set) = sets.of(self.node, self.id) else {
                        if self.dispatcher.state.borrow().was_node_removed(self.node) {
                            // The agent learns of the removal when it reconnects.
                            return self.fence.cancel();
                        }
                        continue;
                    };
                    if !self.delivery().is_news(&set) { continue }
                    draining.follow(&set);
                    if !self.update(ToAgent::Assignments((&set).into())).await { return }
                }
                changed = servers.changed() => {
                    if changed.is_err() { return }
                    let addresses = servers.borrow_and_update().clone();
                    if !self.update(ToAgent::Servers(v1::KnownServers { addresses })).await { return }
                }
                changed = tables.changed() => {
                    if changed.is_err() { return }
                    let table = tables.borrow_and_update().clone();
                    if !self.update(self.table_message(&table, &sent_table.table)).await { return }
                    sent_table = table;
                }
                _ = confirmations.tick(), if self.takes_changes && draining.any_waits() => {
                    let Some(news) = draining.check(&sent_table.table, &self.dispatcher.loaded()) else { continue };
                    let waits_for = news.into_iter().map(|(task, items)| (task.0, v1::StringList { items })).collect();
                    if !self.update(ToAgent::Deregistrations(v1::Deregistrations { waits_for })).await { return }
                }
            }
        }
    }

    /// The whole table at first, and after the agent missed something; else its changes.
    fn table_message(&self, shared: &SharedTable, previous: &EndpointTable) -> ToAgent {
        let table = &shared.table;
        let has_previous = {
            let mut delivery = self.delivery();
            let had = delivery.table();
            delivery.sent_table(table);
            had.is_some()
        };
        match self.takes_changes && has_previous {
            true => ToAgent::EndpointChanges(shared.changes_since(previous)),
            false => ToAgent::Endpoints(table.into()),
        }
    }

    /// Makes the agent say hello again once what it offers can be stored: its WireGuard key, or its inventory.
    async fn end_at_upgrade(self: Arc<Self>, needed: u32) {
        let mut states = self.dispatcher.state.clone();
        self.fence.run_until_cancelled(async { states.wait_for(|s| s.version() >= needed).await.is_ok() }).await;
        self.fence.cancel();
    }

    /// Sends the agent on this host a join token, once servers have TCP addresses, so that it can fail over to them.
    async fn offer_token(self: Arc<Self>) {
        let mut states = self.dispatcher.state.clone();
        let is_possible = states.wait_for(|s| s.version() >= NODE_REMOVAL && !super::addresses(s).is_empty());
        let servers = tokio::select! {
            () = self.fence.cancelled() => return,
            () = self.queues.messages.closed() => return,
            known = is_possible => match known {
                Ok(state) => super::addresses(&state),
                Err(_) => return,
            },
        };
        let Inner { raft, authority, clock, .. } = &*self.dispatcher;
        match enrolment::offer(raft, authority, self.node, clock.wall(), servers).await {
            Ok(offer) => drop(self.send(ToAgent::JoinOffer(offer)).await),
            Err(error) => {
                tracing::warn!(
                    node = %self.node, %error,
                    "cannot give this host's agent access to the other servers, so the agent depends on this \
                     server for now. The agent asks again when it reconnects"
                )
            }
        }
    }

    async fn read(self: Arc<Self>, mut incoming: Streaming<v1::AgentMessage>, reports: mpsc::Sender<Report>) {
        loop {
            let next = tokio::select! {
                () = self.fence.cancelled() => break,
                next = incoming.next() => next,
            };
            let Some(Ok(v1::AgentMessage { message: Some(message) })) = next else { break };
            if !self.dispatcher.is_current(self.node, self.id) {
                break;
            }
            if let Err(problem) = self.take(message, &reports).await {
                tracing::warn!(
                    node = %self.node, problem,
                    "rejected a message from the agent; disconnecting the agent, which reconnects automatically"
                );
                break;
            }
        }
        self.end();
    }

    fn end(&self) {
        self.fence.cancel();
        self.dispatcher.switchboard.unplug(self.node, self.id);
        if self.dispatcher.end_session(self.node, self.id) {
            tracing::info!(node = %self.node, session = self.id.0, "agent disconnected");
            self.dispatcher.loaded().remove(&self.node);
            self.record_mark();
            // The grace is for an agent that restarts while its containers run on.
            let state = self.dispatcher.state.borrow().clone();
            if !state.is_node_revoked(self.node) && !state.is_node_shutting_down(self.node) {
                let _ = self.dispatcher.leases.send(LeaseEvent::Closed(self.node));
            }
        }
    }

    /// `lineage` holds the assignments back until the first heartbeat, which therefore names the set on the disk.
    /// The agent raises its mark only after an echo, so the proof outlasts a session that ends here.
    async fn check_for_revert(&self, beat: &v1::Heartbeat) -> Result<(), &'static str> {
        let (node, has, sent) = (self.node, Revision(beat.assignment_revision), self.delivery().set_revision());
        let has_older_set = self.dispatcher.confirmed_sets.lock().hear(node, self.id, has, sent);
        let has_fallen_mark = self.has_fallen_mark.swap(false, Ordering::Relaxed);
        if has_older_set || has_fallen_mark || self.is_revert_unsaved.load(Ordering::Relaxed) {
            tracing::warn!(%node, "the node has started from an earlier copy of its directory; check its volumes");
            let noted = self.dispatcher.raft.propose(None, Command::NoteNodeRevert { node }).await;
            let can_be_saved = self.dispatcher.state.borrow().version() >= proto::compat::versions::REVERTED_NODES;
            self.is_revert_unsaved.store(noted.is_err() && can_be_saved, Ordering::Relaxed);
            self.is_reverted.store(true, Ordering::Relaxed);
            if has_fallen_mark {
                noted.map_err(|_| "cannot save in the cluster state that the node was reverted")?;
                if self.dispatcher.is_current(node, self.id) {
                    self.plug();
                }
            }
        }
        self.dispatcher.marks.lock().hear(node, beat.mark);
        Ok(())
    }

    /// Handles one message; an error ends the session.
    async fn take(&self, message: FromAgent, reports: &mpsc::Sender<Report>) -> Result<(), &'static str> {
        let report = match message {
            FromAgent::Hello(_) => return Err("the agent sent a second `hello` message"),
            FromAgent::Heartbeat(beat) => {
                self.heartbeats.send_modify(|count| *count += 1);
                self.check_for_revert(&beat).await?;
                self.lineage.take(&self.dispatcher.raft, &self.dispatcher.state, &beat).await?;
                let _ = self.dispatcher.leases.send(LeaseEvent::Heard(self.node));
                self.dispatcher.clocks.hear(self.node, beat.at_unix_ms);
                if !beat.has_backlog {
                    self.dispatcher.switchboard.note_caught_up(self.node, self.id);
                }
                let has = (Revision(beat.assignment_revision), Revision(beat.endpoint_revision));
                if !self.takes_changes {
                    self.dispatcher.loaded().insert(self.node, has.1);
                }
                if self.delivery().beat(has.0, has.1) {
                    tracing::warn!(
                        node = %self.node,
                        "the node missed a change to its tasks or to service addresses; resending automatically"
                    );
                    self.news.notify_one();
                }
                // Every node sends this every second: copy State only for one that shuts down.
                let state = Some(self.dispatcher.state.borrow())
                    .filter(|state| state.is_node_shutting_down(self.node))
                    .map(|state| state.clone());
                let left =
                    state.and_then(|state| crate::engine::placement::shutdown::tasks_to_hand_over(&state, self.node));
                let tasks_to_hand_over = left.map(|count| u32::try_from(count).unwrap_or(u32::MAX));
                let revision = self.dispatcher.state.borrow().revision().0;
                let echo = v1::HeartbeatEcho { number: beat.number, tasks_to_hand_over, revision };
                self.send(ToAgent::Heartbeat(echo)).await;
                return Ok(());
            }
            FromAgent::LoadedEndpoints(revision) => {
                self.dispatcher.loaded().insert(self.node, Revision(revision));
                return Ok(());
            }
            FromAgent::Load(report) => {
                let state = self.dispatcher.state.borrow().clone();
                // Containers decide much of what it holds, and must not be able to end their node's session.
                match report.try_into() {
                    Ok(report) => self.dispatcher.load.report(&state, self.node, report),
                    Err(error) => tracing::warn!(node = %self.node, %error, "ignored a malformed load report"),
                }
                return Ok(());
            }
            FromAgent::Images(answers) => {
                self.dispatcher.switchboard.answer_images(self.node, answers);
                return Ok(());
            }
            FromAgent::Data(inventory) => {
                self.inventory.send_replace(Some(inventory));
                return Ok(());
            }
            // The answer would end the leases of a witness's tasks that State does not know yet.
            FromAgent::RenewLeases(_) if !self.lineage.has_passed() => return Ok(()),
            // Renewals must not fill the queue while the disk is slow.
            FromAgent::RenewLeases(_) if reports.capacity() < REPORTS_WAITING / 2 => return Ok(()),
            FromAgent::RenewLeases(asked) => Report::Leases(asked),
            FromAgent::Statuses(batch) => Report::Statuses(batch),
            FromAgent::Conditions(conditions) => Report::Conditions(conditions),
            FromAgent::Fingerprint(info) => Report::Fingerprint(info),
        };
        reports.try_send(report).map_err(|_| "too many pending reports from the agent")
    }

    /// Proposes reports in order. An invalid report ends the session; the agent resends those that fail to commit.
    async fn log_reports(self: Arc<Self>, mut reports: mpsc::Receiver<Report>) {
        // The agent sends only changes, so its last registrations are kept in case room for them appears.
        let (mut registered, mut look_again) = (None::<v1::NodeConditions>, tokio::time::Instant::now());
        loop {
            let (report, is_repeated) = tokio::select! {
                report = reports.recv() => match report {
                    Some(report) => (report, false),
                    None => return,
                },
                () = tokio::time::sleep_until(look_again), if registered.is_some() => {
                    look_again = tokio::time::Instant::now() + UNLISTED_AGAIN_AFTER;
                    let state = self.dispatcher.state.borrow();
                    let waits = state.node(self.node).is_some_and(|node| !node.conditions.unlisted_tasks.is_empty());
                    let Some(conditions) = registered.take_if(|_| waits) else { continue };
                    (Report::Conditions(conditions), true)
                }
            };
            let logged = match report {
                Report::Statuses(batch) => self.take_statuses(batch).await,
                Report::Conditions(conditions) => {
                    registered = (!conditions.registrations.is_empty()).then(|| conditions.clone());
                    self.take_conditions(conditions, is_repeated).await
                }
                Report::Fingerprint(info) => self.take_fingerprint(info).await,
                Report::Leases(asked) => {
                    if let Some(leases) = super::task_leases::renew(&self.dispatcher.raft, self.node, asked).await {
                        self.send(ToAgent::Leases(leases)).await;
                    }
                    Ok(())
                }
            };
            if let Err(problem) = logged {
                tracing::warn!(
                    node = %self.node, problem,
                    "rejected a report from the agent; disconnecting the agent, which reconnects automatically"
                );
                self.fence.cancel();
                return;
            }
        }
    }

    /// Inventories are not acknowledged. If one cannot be committed the session ends, and the next one sends it again.
    async fn log_inventories(self: Arc<Self>, mut inventories: watch::Receiver<Option<v1::DataInventory>>) {
        while let Some(Ok(())) = self.fence.run_until_cancelled(inventories.changed()).await {
            let Some(Ok(inventory)) = inventories.borrow_and_update().clone().map(Inventory::try_from) else {
                continue;
            };
            let is_known =
                self.dispatcher.state.borrow().inventory(self.node).is_some_and(|known| **known == inventory);
            let command = Command::ReportInventory { node: self.node, inventory: Box::new(inventory) };
            if !is_known && !self.propose(command).await {
                self.fence.cancel();
            }
        }
    }

    /// A node that is still down when its shutdown ends counts as lost, and its services would start elsewhere without
    /// their data. A paused cluster replaces nothing, and needs the report. False if the session ends first.
    async fn may_end_shutdown(&self) -> bool {
        let (mut states, node) = (self.dispatcher.state.clone(), self.node);
        let is_safe =
            |state: &Arc<State>| state.is_node_up(node) || !state.is_node_shutting_down(node) || state.is_paused();
        if is_safe(&states.borrow()) {
            return true;
        }
        let waited = async { states.wait_for(is_safe).await.is_ok() };
        self.fence.run_until_cancelled(waited).await == Some(true)
    }

    async fn take_conditions(&self, conditions: v1::NodeConditions, is_repeated: bool) -> Result<(), String> {
        let mut conditions = NodeConditions::try_from(conditions).map_err(|e| e.to_string())?;
        if !conditions.shutting_down && !self.may_end_shutdown().await {
            return Ok(());
        }
        if self.dispatcher.state.borrow().version() < NETWORK_CONDITIONS {
            conditions.disk_problem.clear();
            conditions.certificate_problem.clear();
            conditions.gateway_problem.clear();
            conditions.network_problem.clear();
            conditions.network_repair.clear();
        }
        if !self.dispatcher.state.borrow().has_inventories() {
            conditions.kept_volumes.clear();
        }
        if self.dispatcher.state.borrow().version() < ALERTS {
            conditions.disk_warning.clear();
            conditions.closed_ports.clear();
            conditions.dataplane_failed = false;
        }
        conditions.exports.retain(|name, _| self.dispatcher.state.borrow().export(name).is_some());
        crate::engine::admission::registrations::retain_admissible(
            &self.dispatcher.state.borrow(),
            self.node,
            &mut conditions.registrations,
        );
        conditions.shutting_down &= self.dispatcher.state.borrow().version() >= SHUTDOWNS;
        let state = self.dispatcher.state.borrow().clone();
        conditions.is_reverted |= self.is_reverted.load(Ordering::Relaxed);
        conditions.is_reverted &= state.version() >= proto::compat::versions::REVERTED_NODES;
        conditions.out_of_memory &= state.version() >= proto::compat::versions::MEMORY_STALLS;
        conditions.unlisted_tasks.clear();
        crate::engine::copies::sync::admit_reports(&state, self.node, &mut conditions.sync);
        crate::engine::admission::registrations::withhold_excess(&state, self.node, &mut conditions);
        let is_known = is_repeated && state.node(self.node).is_some_and(|node| node.conditions == conditions);
        drop(state);
        if is_known || self.propose(Command::ReportConditions { node: self.node, conditions }).await {
            Ok(())
        } else {
            // Conditions are not acknowledged: a new session sends them again.
            Err("cannot save the node's health report in the cluster state".to_owned())
        }
    }

    /// Commits a status batch and acknowledges it. On failure there is no acknowledgement, and the agent resends it.
    async fn take_statuses(&self, batch: v1::StatusBatch) -> Result<(), String> {
        let mut reports = Vec::with_capacity(batch.reports.len());
        for report in batch.reports {
            let status: TaskStatus = required("status", report.status).map_err(|e| e.to_string())?;
            reports.push((TaskId(report.task), status));
        }
        let version = self.dispatcher.state.borrow().version();
        if self.propose(Command::report_statuses(self.node, reports, version)).await {
            self.send(ToAgent::Acknowledged(v1::Acknowledged { number: batch.number })).await;
        }
        Ok(())
    }

    async fn take_fingerprint(&self, info: v1::NodeInfo) -> Result<(), String> {
        let info = NodeInfo::try_from(info).map_err(|e| e.to_string())?;
        if info.id != self.node {
            return Err(format!("the agent sent the host information of another node, {}", info.id));
        }
        let info = storable(info, &self.dispatcher.state.borrow());
        let logged = self.propose(Command::RegisterNode { info }).await;
        logged.then_some(()).ok_or_else(|| "cannot save the node's host information in the cluster state".to_owned())
    }

    async fn propose(&self, command: Command) -> bool {
        match self.dispatcher.raft.propose(None, command).await {
            Ok(_) => true,
            Err(error) => {
                tracing::warn!(
                    node = %self.node, %error,
                    "cannot save the agent's report in the cluster state; the agent sends the report again \
                     automatically"
                );
                false
            }
        }
    }
}
