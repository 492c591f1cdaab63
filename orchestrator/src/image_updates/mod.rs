//! Has nodes ask registries for newer images while this server leads. `engine/image_updates` decides what is due.
//!
//! # Guarantees
//! Nothing here outlives a term, and each step may be cut anywhere: the next leader finds the same work in State.

mod install;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use proto::chain::shorten;
use proto::id::{NodeId, ProjectName};
use proto::image_name::is_sha256;
use proto::revision::Time;
use proto::sync::WeakMap;
use proto::v1;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::access::CallContext;
use crate::copies::Copier;
use crate::engine::State;
use crate::engine::image_updates::{self, Due, Question};
use crate::engine::model::images::{ImageChange, Lookup};
use crate::engine::shipping::artifacts::is_capable;
use crate::explain::alerts::image_summary;
use crate::leading;
use crate::pki::sealer::Sealer;
use crate::raft::{Clock, RaftHandle};
use crate::registry_logins::RegistryLogins;
use crate::switchboard::Switchboard;

/// Between two looks, however often State changes. In a large cluster, looking takes at most a twentieth of the time.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_PER_WORK: u32 = 20;
/// The wall clock may jump while the leader sleeps.
const SLEEP_MAX: Duration = Duration::from_secs(600);
/// Agents need a moment to find a new leader, and an update that is begun before then would count as failed.
const SESSIONS_AWAITED: Duration = Duration::from_secs(5);
/// The first finding of a round of checks must not be the only one in the week's summary.
const SUMMARY_DELAY: Duration = Duration::from_secs(30);
pub(crate) const LOOKUPS_AT_ONCE: usize = 4;
/// Before a check counts as failed.
const NODES_ASKED: usize = 3;
/// A project has at most one of them.
const UPDATES_AT_ONCE: usize = 8;
/// So that the command fits a log entry.
const FORGOTTEN_AT_ONCE: usize = 200;
/// Of a cause in State, which may quote a registry or restic.
const CAUSE_MAX_BYTES: usize = 400;

#[derive(Debug, Clone)]
pub struct ImageUpdater {
    raft: RaftHandle,
    switchboard: Switchboard,
    sealer: Arc<Sealer>,
    copier: Copier,
    clock: Arc<dyn Clock>,
    /// The answers to one lookup must reach the log in order.
    turns: Arc<WeakMap<Lookup, tokio::sync::Mutex<()>>>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    Lookup(Lookup),
    Update(ProjectName),
    Forget,
    Summary,
}

impl ImageUpdater {
    pub fn new(
        raft: RaftHandle,
        switchboard: Switchboard,
        sealer: Arc<Sealer>,
        copier: Copier,
        clock: Arc<dyn Clock>,
    ) -> ImageUpdater {
        ImageUpdater { raft, switchboard, sealer, copier, clock, turns: Arc::default() }
    }

    pub async fn run(self, stop: CancellationToken) {
        leading::in_each_term(&self.raft, stop, || self.lead()).await;
    }

    fn state(&self) -> Arc<State> {
        self.raft.state().borrow().clone()
    }

    pub(crate) fn now(&self) -> Time {
        self.raft.now().unwrap_or_else(|| self.state().clock())
    }

    async fn commit(&self, change: ImageChange) -> Result<(), Status> {
        leading::commit(&self.raft, change.into()).await
    }

    async fn lead(&self) {
        sleep(SESSIONS_AWAITED).await;
        let (mut states, mut running, mut busy) = (self.raft.state(), FuturesUnordered::new(), BTreeSet::new());
        loop {
            let (state, wall, began) = (states.borrow_and_update().clone(), self.clock.wall(), Instant::now());
            let due = image_updates::due(&state, self.now(), wall);
            let sleep_for = due.next.map(|next| Duration::from_millis(next.0.saturating_sub(wall.0)).min(SLEEP_MAX));
            running.extend(self.begin(&state, due, &mut busy));
            drop(state);
            let pause = sleep(PAUSE_MIN.max(began.elapsed() * PAUSE_PER_WORK));
            let mut wait = Box::pin(async {
                pause.await;
                let _ = match sleep_for {
                    Some(time) => tokio::time::timeout_at(began + time, states.changed()).await.ok(),
                    None => Some(states.changed().await),
                };
            });
            let is_ended = tokio::select! {
                () = &mut wait => false,
                Some(work) = running.next() => busy.remove(&work),
            };
            // Work that has recorded nothing is due again, and no change of State would say so.
            let mut pause = Box::pin(sleep(if is_ended { PAUSE_MIN } else { Duration::ZERO }));
            loop {
                tokio::select! {
                    () = &mut pause => break,
                    Some(work) = running.next() => { busy.remove(&work); }
                }
            }
        }
    }

    /// What is due, is not under way, and need not wait for its turn.
    fn begin(&self, state: &State, due: Due, busy: &mut BTreeSet<Work>) -> Vec<BoxFuture<'_, Work>> {
        let mut begun = Vec::new();
        let mut admit = |work: &Work, most: usize| {
            let alike = busy.iter().filter(|other| std::mem::discriminant(*other) == std::mem::discriminant(work));
            alike.count() < most && busy.insert(work.clone())
        };
        if !due.unused.is_empty() && admit(&Work::Forget, 1) {
            let unused = due.unused.into_iter().take(FORGOTTEN_AT_ONCE).collect();
            begun.push(logged(Work::Forget, Box::pin(self.commit(ImageChange::Forget(unused)))));
        }
        let has_summary = due.lookups.is_empty() && image_summary(state, self.now(), self.clock.wall()).is_some();
        if has_summary && admit(&Work::Summary, 1) {
            begun.push(logged(Work::Summary, Box::pin(self.summarize())));
        }
        for (lookup, question) in due.lookups {
            let work = Work::Lookup(lookup.clone());
            if admit(&work, LOOKUPS_AT_ONCE) {
                begun.push(logged(work, Box::pin(async move { self.check(None, &lookup, &question).await.map(drop) })));
            }
        }
        // Updates that fail slowly every night must not keep the others out of their window.
        let mut updates = Vec::from_iter(due.updates);
        updates
            .sort_by_key(|(project, (image, _))| Some(state.project(project)?.images.get(image)?.failure.as_ref()?.at));
        for (project, (image, digest)) in updates {
            let work = Work::Update(project.clone());
            if admit(&work, UPDATES_AT_ONCE) {
                begun.push(logged(work, Box::pin(self.update_automatically(project, image, digest))));
            }
        }
        begun
    }

    async fn summarize(&self) -> Result<(), Status> {
        sleep(SUMMARY_DELAY).await;
        match image_summary(&self.state(), self.now(), self.clock.wall()) {
            Some(summary) => self.commit(summary).await,
            None => Ok(()),
        }
    }

    /// Asks the registry, and records its answer: a digest, or why there is none. `question` is from before this call.
    pub(crate) async fn check(
        &self,
        call: Option<&CallContext>,
        lookup: &Lookup,
        question: &Question,
    ) -> Result<Result<String, String>, Status> {
        let _turn = self.turns.get_or_create(lookup.clone(), Default::default).lock_owned().await;
        let answer = self.ask(call, lookup, question).await.map_err(|problem| for_log(&problem));
        let (lookup, pins) = (lookup.clone(), question.pins.clone());
        self.commit(ImageChange::Checked { lookup, pins, answer: answer.clone() }).await.map(|()| answer)
    }

    /// After a failure another node asks, since the first may be the one that is cut off or rate-limited.
    async fn ask(&self, call: Option<&CallContext>, lookup: &Lookup, question: &Question) -> Result<String, String> {
        let state = self.state();
        let has_them =
            |name: &&ProjectName| lookup.credentials == image_updates::credentials(&state, name, &lookup.image);
        let project = question.projects.iter().find(has_them).ok_or("the registry login has just been changed")?;
        let failures = state.image_checks().by_lookup.get(lookup).map_or(0, |check| check.failures_in_a_row as usize);
        let mut nodes = self.nodes(&state, &question.nodes);
        let first = failures.saturating_mul(NODES_ASKED) % nodes.len().max(1);
        nodes.rotate_left(first);
        let mut problem = "no node is available to ask the registry".to_owned();
        for node in nodes.into_iter().take(NODES_ASKED) {
            let (image, host) = (lookup.image.clone(), state.node_name(node));
            let access = self.logins(call, project).for_node(&image, &host).await;
            let access = Some(access.map_err(|status| status.message().to_owned())?);
            let asked = v1::ImageQuestion { image, in_registry: true, access, ..Default::default() };
            problem = match self.switchboard.ask_images(node, vec![asked]).await.and_then(|mut all| all.pop()) {
                Some(answer) if is_sha256(&answer.digest) => return Ok(answer.digest),
                Some(answer) => format!("on {host}, {}", answer.problem),
                None => format!("node {host} or the registry did not respond in time"),
            };
        }
        Err(problem)
    }

    /// The connected ones among `preferred`; if there are none, all that are connected.
    fn nodes(&self, state: &State, preferred: &BTreeSet<NodeId>) -> Vec<NodeId> {
        let capable = state.nodes().filter(|node| is_capable(node)).map(|node| node.info.id);
        let connected = capable.filter(|node| self.switchboard.has_session(*node));
        let (own, others): (Vec<_>, Vec<_>) = connected.partition(|node| preferred.contains(node));
        if own.is_empty() { others } else { own }
    }

    fn logins<'a>(&'a self, call: Option<&'a CallContext>, project: &'a ProjectName) -> RegistryLogins<'a> {
        RegistryLogins { raft: &self.raft, sealer: &self.sealer, call, project }
    }
}

fn logged(work: Work, future: BoxFuture<'_, Result<(), Status>>) -> BoxFuture<'_, Work> {
    Box::pin(async move {
        if let Err(status) = future.await {
            tracing::debug!(cause = status.message(), "cannot record an image check or update");
        }
        work
    })
}

fn for_log(cause: &str) -> String {
    shorten(&cause.replace(char::is_control, " "), CAUSE_MAX_BYTES)
}
