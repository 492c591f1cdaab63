//! Deploys projects from Git, on the leader: one task for each source has nodes poll and build, and tells the forge.
//!
//! `engine/git/sources` decides when and where, and `engine/apply/source` which commit may be released. Servers see neither
//! the repository nor its YAML. A poll that finds nothing new writes nothing to the log.

mod attempt;
mod forge;
mod poll;
mod pull_requests;
mod statuses;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::id::{BlobDigest, NodeId, ProjectName};
use proto::streams::{Action, Output};
use proto::sync::Mutex;
use proto::v1;
use proto::v1::source_action::Step;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};

use crate::engine::git::sources::NO_BUILD_NODE;
use crate::engine::model::source::{Source, SourceChange, SourceSettings};
use crate::engine::{Command, State};
use crate::leading;
use crate::pki::certificates::AuthorityWatch;
use crate::pki::salt::unsalted;
use crate::pki::sealer::Sealer;
use crate::raft::{Clock, RaftHandle};
use crate::switchboard::Switchboard;

pub use forge::status_name;

/// Above the node's own limit for a poll, so that its message arrives.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
/// With the check of the repository, this must fit the deadline of a REST request.
const FORGE_CHECKED_WITHIN: Duration = Duration::from_secs(3);
/// How many nodes are tried in turn. One may lack `git`, or be unable to reach the forge.
const NODES_ASKED: usize = 3;
/// Otherwise a new leader would poll all sources at once, and again each minute.
const STARTS_APART: Duration = Duration::from_millis(200);

#[derive(Debug, Clone)]
pub struct SourceControl {
    raft: RaftHandle,
    switchboard: Switchboard,
    sealer: Arc<Sealer>,
    authority: AuthorityWatch,
    clock: Arc<dyn Clock>,
    triggers: Arc<Mutex<BTreeMap<ProjectName, Arc<PollTriggers>>>>,
    forges: Arc<forge::Memory>,
}

/// Each makes a source's task poll now, instead of at its next interval.
#[derive(Debug, Default)]
struct PollTriggers {
    branch: Notify,
    pull_requests: Notify,
}

/// What the task of one source works with.
#[derive(Debug, Clone)]
struct Driver {
    control: SourceControl,
    project: ProjectName,
}

impl SourceControl {
    pub fn new(
        raft: RaftHandle,
        switchboard: Switchboard,
        sealer: Arc<Sealer>,
        authority: AuthorityWatch,
        clock: Arc<dyn Clock>,
    ) -> SourceControl {
        SourceControl { raft, switchboard, sealer, authority, clock, triggers: Arc::default(), forges: Arc::default() }
    }

    pub async fn run(self, stop: CancellationToken) {
        leading::in_each_term(&self.raft, stop, || self.lead()).await;
    }

    async fn lead(&self) {
        let (mut states, mut tasks) = (self.raft.state(), BTreeMap::<ProjectName, AbortOnDropHandle<()>>::new());
        loop {
            let state = states.borrow_and_update().clone();
            tasks.retain(|project, task| state.source(project).is_some() && !task.is_finished());
            self.triggers.lock().retain(|project, _| tasks.contains_key(project));
            let new =
                Vec::from_iter(state.sources().map(|(project, _)| project).filter(|name| !tasks.contains_key(*name)));
            tasks.extend((0..).zip(new).map(|(earlier, project)| (project.clone(), self.start(project, earlier))));
            drop(state);
            if states.changed().await.is_err() {
                return;
            }
        }
    }

    fn start(&self, project: &ProjectName, earlier: u32) -> AbortOnDropHandle<()> {
        let (driver, trigger) =
            (Driver { control: self.clone(), project: project.clone() }, Arc::<PollTriggers>::default());
        self.triggers.lock().insert(project.clone(), trigger.clone());
        AbortOnDropHandle::new(tokio::spawn(async move {
            tokio::time::sleep(STARTS_APART * earlier).await;
            tokio::select! {
                () = Box::pin(driver.poll_branch(&trigger.branch)) => {}
                () = Box::pin(driver.poll_pull_requests(&trigger.pull_requests)) => {}
                () = Box::pin(driver.post_statuses()) => {}
            }
        }))
    }

    /// Any number of calls during a poll lead to one more poll.
    pub fn poll_soon(&self, project: &ProjectName) {
        self.triggers.lock().get(project).into_iter().for_each(|trigger| trigger.branch.notify_one());
        self.list_soon(project);
    }

    /// The same for the list of its pull requests.
    pub fn list_soon(&self, project: &ProjectName) {
        self.triggers.lock().get(project).into_iter().for_each(|trigger| trigger.pull_requests.notify_one());
    }

    fn state(&self) -> Arc<State> {
        self.raft.state().borrow().clone()
    }

    pub fn secret(&self, digest: &BlobDigest) -> Result<String, Status> {
        let state = self.state();
        let blob =
            state.blob(digest).ok_or_else(|| Status::data_loss("a credential is missing; add the source again"))?;
        Ok(unsalted(&self.sealer.unseal(blob).map_err(|error| Status::data_loss(error.to_string()))?))
    }

    /// What a build may read of a sealed variable. For a preview, that is one of its group.
    pub fn build_secret(&self, project: &ProjectName, name: &str) -> Result<String, Status> {
        let state = self.state();
        let variable = state.settings_of(Some(state.settings_owner(project))).and_then(|own| own.variables.get(name));
        let blob = variable.and_then(|variable| state.blob(variable.value.digest()?));
        let blob =
            blob.ok_or_else(|| Status::not_found(format!("project {project} has no sealed variable {name:.255}")))?;
        let value = self.sealer.unseal(blob).map_err(|error| Status::data_loss(error.to_string()))?;
        Ok(String::from_utf8_lossy(&value).into_owned())
    }

    /// Why the forge's API cannot be used with these settings, if it cannot.
    pub async fn forge_problem(&self, settings: &SourceSettings) -> Option<String> {
        settings.forge.as_ref()?;
        let asked = async { forge::Forge::of(self, settings)?.check_access().await };
        let asked = tokio::time::timeout(FORGE_CHECKED_WITHIN, Box::pin(asked)).await;
        asked.unwrap_or_else(|_| Err("it has not answered in time".into())).err().map(|error| error.to_string())
    }

    fn remote(&self, settings: &SourceSettings) -> Result<v1::GitRemote, Status> {
        Ok(v1::GitRemote {
            url: settings.url.clone(),
            branch: settings.branch.clone(),
            credential: settings.credential.as_ref().map(|digest| self.secret(digest)).transpose()?.unwrap_or_default(),
            host_keys: settings.host_keys.clone(),
            ca: settings.ca.clone(),
        })
    }

    /// An error means that the node gave no result, and says nothing about the repository.
    async fn ask(&self, node: NodeId, action: v1::SourceAction, within: Duration) -> Result<v1::SourceResult, Status> {
        let (host, mut states) = (self.state().node_name(node), self.raft.state());
        let asked = async {
            let mut call = self.switchboard.call(node, host.clone(), Action::Source(action)).await?;
            match call.next(within).await? {
                Output::SourceResult(result) => Ok(result),
                _ => Err(call.failed(&"the agent sent an unexpected response")),
            }
        };
        tokio::select! {
            result = Box::pin(asked) => result,
            _ = states.wait_for(|state| !state.is_node_up(node)) => Err(Status::aborted(format!("node {host} is down"))),
        }
    }

    /// Runs a short step on the first node on which it succeeds. The error is ABORTED if none of them has answered.
    pub async fn ask_any(
        &self,
        nodes: &[NodeId],
        project: &ProjectName,
        remote: Option<v1::GitRemote>,
        step: Step,
    ) -> Result<(NodeId, v1::SourceResult), Status> {
        let action = v1::SourceAction { project: project.to_string(), remote, step: Some(step) };
        let mut first = None::<Status>;
        for node in nodes.iter().take(NODES_ASKED) {
            let error = match self.ask(*node, action.clone(), ANSWER_WITHIN).await {
                Ok(result) if result.problem.is_empty() => return Ok((*node, result)),
                Ok(result) => {
                    Status::failed_precondition(format!("on {}: {}", self.state().node_name(*node), result.problem))
                }
                Err(error) => error,
            };
            first = first.filter(|first| first.code() != Code::Aborted).or(Some(error));
        }
        Err(first.unwrap_or_else(|| Status::failed_precondition(NO_BUILD_NODE)))
    }
}

impl Driver {
    fn source(&self) -> Option<Arc<Source>> {
        self.control.state().source(&self.project).cloned()
    }

    /// Returns whether State has the change. A refusal means that it is outdated.
    async fn commit(&self, change: SourceChange) -> bool {
        let command = Command::ChangeSource { project: self.project.clone(), change: Box::new(change) };
        let committed = leading::commit(&self.control.raft, command).await;
        let note =
            |status: &Status| tracing::debug!(cause = status.message(), "cannot record the progress of a source");
        committed.inspect_err(note).is_ok()
    }

    /// Returns when the condition holds, or the source is gone.
    async fn until(&self, holds: impl Fn(&State, &Source) -> bool) {
        let mut states = self.control.raft.state();
        let _ = states.wait_for(|state| state.source(&self.project).is_none_or(|source| holds(state, source))).await;
    }
}
