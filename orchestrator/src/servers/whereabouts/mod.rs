//! Finds the other servers when their addresses change, and tells a server that has moved from a clone.
//!
//! # Flow
//! Each server greets the others every second, and `known` and `rules` decide from the answers where Raft messages go. A server
//! sends none to a peer until that peer has recognized it. One that is told that it is a clone fences itself.
//!
//! # Guarantees
//! An address counts only after a member has answered there over TLS. Nothing here changes the membership: the leader
//! records new addresses when their servers announce them.

mod clones;
mod greeting;
pub mod known;
mod problems;
pub mod rules;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::id::ServerId;
use proto::sync::Mutex;
use proto::v1;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::engine::Command;
use crate::raft::{Peers, RaftHandle};
use clones::{CLONES_KEPT, Clones, Sighting};
use greeting::{Greeted, greet};
use known::Known;
use rules::{Answer, Member, Place, Process, Verdict, is_address};

pub use greeting::{recorded_addresses, refuse_clone};
pub use problems::is_own;

const EVERY: Duration = Duration::from_secs(1);
/// While a peer has not recognized this server.
const EAGERLY_EVERY: Duration = Duration::from_millis(250);
/// An only server that has moved asks its former address so often and so long, because no peer would notice that its
/// original has returned.
const FORMER_EVERY: Duration = Duration::from_secs(10);
const FORMER_FOR: Duration = Duration::from_secs(86_400);

/// Sends no Raft message to any member until it has recognized this process. Call it before `Peers` has credentials.
pub fn hold_messages(raft: &RaftHandle, peers: &Peers) {
    peers.set_routing(known::first_routing(&members(raft)));
}

fn members(raft: &RaftHandle) -> Vec<Member> {
    let metrics = raft.metrics();
    let others = metrics.members.into_iter().filter(|peer| peer.id != metrics.id);
    others
        .map(|peer| Member { id: peer.id, votes: metrics.voters.contains(&peer.id), recorded: peer.address })
        .collect()
}

/// What this server knows about where the servers are. Clones of the value share it.
#[derive(Debug, Clone)]
pub struct Whereabouts(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    raft: RaftHandle,
    peers: Arc<Peers>,
    /// Its address is empty if the server has only unix sockets.
    own: Process,
    listen: Option<IpAddr>,
    known: Mutex<Known>,
    clones: Mutex<Clones>,
    news: Notify,
    doubts: Notify,
    stop: CancellationToken,
}

// === What other modules ask ===

impl Whereabouts {
    pub fn new(
        raft: RaftHandle,
        peers: Arc<Peers>,
        address: String,
        listen: Option<IpAddr>,
        stop: CancellationToken,
    ) -> Whereabouts {
        // Without randomness, a clone is still told apart by its address.
        let instance = getrandom::u64().unwrap_or_else(|_| crc32fast::hash(address.as_bytes()).into());
        let own = Process { id: raft.id(), instance, address };
        let (known, clones, news, doubts) = Default::default();
        Whereabouts(Arc::new(Inner { raft, peers, own, listen, known, clones, news, doubts, stop }))
    }

    /// Also looks for the other servers at these addresses, whenever one is not at its recorded address.
    pub fn look_at(&self, addresses: Vec<String>) {
        self.0.known.lock().given = addresses;
        self.0.news.notify_one();
    }

    /// The addresses of the servers that expect this one elsewhere, and so need its announcement.
    pub(super) fn unconvinced(&self) -> Vec<String> {
        let is_recorded = self.is_recorded();
        let known = self.0.known.lock();
        let doubts = known.answers.iter().filter(|(_, answer)| match answer {
            Answer::Server { recognizes_us, .. } => !recognizes_us,
            Answer::Older => !is_recorded,
            Answer::Silent => false,
        });
        doubts.map(|(address, _)| address.clone()).collect()
    }

    /// Resolves when a server has said that it expects this one elsewhere.
    pub(super) async fn doubted(&self) {
        self.0.doubts.notified().await;
    }

    /// Whether server `id` still runs at its `recorded` address, so that its announcement of `announced` is a clone's.
    pub(super) async fn is_still_at(&self, id: ServerId, recorded: &str, announced: &str) -> bool {
        if recorded == announced || !is_address(recorded) {
            return false;
        }
        let there = self.process_at(recorded).await;
        self.0.known.lock().is_still_at(id, recorded, announced, there.as_ref())
    }

    pub fn problems(&self) -> Vec<v1::ServerProblem> {
        let Inner { raft, own, listen, .. } = &*self.0;
        let (state, members, is_recorded) = (raft.state().borrow().clone(), members(raft), self.is_recorded());
        let name = |id| state.server(id).map_or_else(|| id.to_string(), |server| state.server_name(server).to_owned());
        let leads = raft.leadership().borrow().leading().is_some();
        let mut all = self.0.clones.lock().problems(&state);
        let known = self.0.known.lock();
        let place = |member: &Member| rules::place(member, &known.answers);
        let missing = members.iter().filter(|member| member.votes && place(member) == Place::Missing);
        let mut missing = Vec::from_iter(missing.map(|member| name(member.id)));
        missing.sort();
        let has_moves = !is_recorded || members.iter().any(|member| matches!(place(member), Place::Moved(_)));
        if let Some(gone) = listen.filter(|ip| !is_own(*ip)) {
            all.push(problems::address_gone(&name(own.id), gone, members.is_empty()));
        } else if has_moves && !leads && !missing.is_empty() {
            all.push(problems::waiting(&own.address, &missing));
        }
        all
    }

    /// Identifies this process.
    pub(super) fn instance(&self) -> u64 {
        self.0.own.instance
    }

    /// Whether this server's own membership has its present address, or none.
    fn is_recorded(&self) -> bool {
        let Inner { raft, own, .. } = &*self.0;
        let mut members = raft.metrics().members.into_iter();
        !members.any(|peer| peer.id == own.id && is_address(&peer.address) && peer.address != own.address)
    }

    /// Who answers at an address now.
    async fn process_at(&self, address: &str) -> Option<Process> {
        if !self.0.known.lock().is_worth_asking(address) {
            return None;
        }
        match greet(&self.0.peers, address, v1::GreetRequest::default()).await.0 {
            Answer::Server { process, .. } => Some(process),
            Answer::Silent | Answer::Older => None,
        }
    }
}

// === Answering a greeting ===

impl Whereabouts {
    /// `id` is from the caller's certificate, and `from` is the other end of the connection.
    pub(super) async fn answer(
        &self,
        id: ServerId,
        from: &str,
        request: v1::GreetRequest,
    ) -> Result<v1::GreetResponse, Status> {
        let Inner { raft, own, stop, .. } = &*self.0;
        // Its successor on this host must not take it for an original.
        if stop.is_cancelled() {
            return Err(Status::unavailable("this server is shutting down"));
        }
        let (server, instance, address) = (own.id.0, own.instance, own.address.clone());
        let mut response = v1::GreetResponse { server, instance, address, ..Default::default() };
        let member = members(raft).into_iter().find(|member| member.id == id);
        if !is_address(&request.address) || member.is_none() && id != own.id {
            return Ok(response);
        }
        let caller = Process { id, instance: request.instance, address: request.address.clone() };
        // A clone that merely boots still claims its original's address.
        let seen_at = |original: &str| match from.parse::<SocketAddr>() {
            Ok(from) if caller.address == original => from.ip().to_string(),
            _ => caller.address.clone(),
        };
        let Some(member) = member else {
            if caller.instance != own.instance && request.is_starting {
                response.clone_at = seen_at(&own.address);
                self.note_clone(id, &response.clone_at, Sighting::Refused);
            } else if caller.instance != own.instance {
                self.note_clone(id, &seen_at(&own.address), Sighting::Running);
            }
            return Ok(response);
        };
        for clone in request.clones.iter().take(CLONES_KEPT) {
            if is_address(&clone.address) || clone.address.parse::<IpAddr>().is_ok() {
                self.note_clone(ServerId(clone.server), &clone.address, Sighting::Reported);
            }
        }
        response.found = self.0.known.lock().found(&members(raft));
        let expected = self.0.peers.routing().address(id, &member.recorded).to_owned();
        match self.judge(&caller, request.recorded_at > raft.membership_index(), &expected).await {
            Verdict::Recognized => {}
            Verdict::Unexpected => response.expected_at = expected,
            Verdict::Clone => {
                response.clone_at = seen_at(&expected);
                response.expected_at = expected;
                self.note_clone(id, &response.clone_at, Sighting::Refused);
            }
        }
        Ok(response)
    }

    async fn judge(&self, caller: &Process, has_newer_record: bool, expected: &str) -> Verdict {
        let mut there = self.0.known.lock().last_at(expected, caller);
        if there.is_none() {
            there = self.process_at(expected).await;
        }
        let (verdict, is_news) = self.0.known.lock().judge(caller, has_newer_record, expected, there.as_ref());
        if is_news {
            self.0.news.notify_one();
        }
        verdict
    }

    fn note_clone(&self, id: ServerId, address: &str, how: Sighting) {
        self.0.clones.lock().note(id, address, how);
        // Reports arrive with each greeting, so answering them with greetings would never end.
        if how != Sighting::Reported {
            self.0.news.notify_one();
        }
    }
}

// === Greeting the others ===

impl Whereabouts {
    /// Greets until stopped or fenced. `former` are the other addresses that this server had when it started.
    pub async fn run(self, former: BTreeSet<String>, data_dir: PathBuf) {
        let Inner { raft, own, stop, .. } = &*self.0;
        if own.address.is_empty() {
            return;
        }
        let work = async {
            tokio::select! {
                cause = self.until_refused() => cause,
                never = self.watch_former(&former) => never,
            }
        };
        if let Some(cause) = stop.run_until_cancelled(work).await {
            greeting::fence(&data_dir, &cause).await;
            raft.halt(&cause);
        }
    }

    async fn until_refused(&self) -> String {
        let Inner { raft, peers, own, known, clones, news, .. } = &*self.0;
        let (mut calls, mut called) = (FuturesUnordered::new(), BTreeSet::new());
        let (mut due, mut states) = (Instant::now(), raft.state());
        loop {
            let is_alone = states.borrow_and_update().servers().all(|server| server.info.id == own.id)
                && members(raft).is_empty()
                && clones.lock().unrecorded().is_none();
            tokio::select! {
                Some(greeted) = calls.next() => {
                    let (address, (answer, clone_at)): (String, Greeted) = greeted;
                    called.remove(&address);
                    if let Some((original, clone)) = clone_at {
                        return clones::refusal(own.id, &original, &clone);
                    }
                    self.learn(address, answer);
                    continue;
                }
                () = news.notified() => {}
                () = sleep_until(due), if !is_alone => {}
                Ok(()) = states.changed(), if is_alone => continue,
            }
            let (members, routing) = (members(raft), peers.routing());
            let wanted = known.lock().wanted(own, &members, &routing);
            for address in wanted.into_iter().filter(|address| called.insert(address.clone())) {
                calls.push(async move {
                    let outcome = self.greet_peer(&address).await;
                    (address, outcome)
                });
            }
            self.record_clone();
            due = Instant::now() + if peers.routing().held.is_empty() { EVERY } else { EAGERLY_EVERY };
        }
    }

    fn request(&self) -> v1::GreetRequest {
        let Inner { raft, own, clones, .. } = &*self.0;
        let recorded_at = if self.is_recorded() { raft.membership_index() } else { 0 };
        let clones = clones.lock().to_pass_on();
        v1::GreetRequest {
            instance: own.instance,
            address: own.address.clone(),
            recorded_at,
            clones,
            is_starting: false,
        }
    }

    /// A server that is not a member counts as silent.
    async fn greet_peer(&self, address: &str) -> Greeted {
        let (answer, refusal) = greet(&self.0.peers, address, self.request()).await;
        let is_member = |id| members(&self.0.raft).iter().any(|member| member.id == id);
        match &answer {
            Answer::Server { process, .. } if !is_member(process.id) => (Answer::Silent, None),
            _ => (answer, refusal),
        }
    }

    fn learn(&self, address: String, answer: Answer) {
        let (members, is_recorded, earlier) = (members(&self.0.raft), self.is_recorded(), self.0.peers.routing());
        let is_doubted = matches!(answer, Answer::Server { recognizes_us: false, .. });
        let routing = self.0.known.lock().learn((address, answer), &members, is_recorded, &earlier);
        for (id, (from, to)) in routing.moved.iter().filter(|(id, route)| earlier.moved.get(id) != Some(route)) {
            tracing::info!(server = %id, from, to, "found a server at a new address");
        }
        self.0.peers.set_routing(routing);
        if is_doubted {
            self.0.doubts.notify_one();
        }
    }

    /// On the leader, writes one clone's event. If that fails, the clone is still in the log file and in `ctl doctor`.
    fn record_clone(&self) {
        let raft = self.0.raft.clone();
        let mut clones = self.0.clones.lock();
        let Some((id, address)) = clones.unrecorded() else { return };
        if raft.leadership().borrow().leading().is_some() {
            clones.mark_recorded(id, &address);
            tokio::spawn(async move { raft.propose(None, Command::NoteServerClone { id, address }).await.is_ok() });
        }
    }

    /// Never returns.
    async fn watch_former(&self, former: &BTreeSet<String>) -> String {
        let Inner { raft, peers, own, .. } = &*self.0;
        let end = Instant::now() + FORMER_FOR;
        while !former.is_empty() && raft.metrics().voters.len() <= 1 && Instant::now() < end {
            tokio::time::sleep(FORMER_EVERY).await;
            for address in former {
                if let (Answer::Server { process, .. }, _) = greet(peers, address, self.request()).await
                    && process.id == own.id
                    && process.instance != own.instance
                {
                    self.note_clone(own.id, address, Sighting::Running);
                }
            }
        }
        std::future::pending().await
    }
}
