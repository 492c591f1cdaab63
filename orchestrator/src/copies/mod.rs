//! Has nodes copy volumes while this server leads. `engine/copies` decides what is due.
//!
//! # Flow
//! Every copy is a *mirror* on some node (`mirror.proto`). `transfer` fills one on another node, `backups` fills one
//! beside the volumes and uploads it, or downloads one, and `switch` makes one the content of the volumes. `schedule`
//! does what is due by itself, and `api/copies` what operators ask for.
//!
//! # Guarantees
//! Nothing here outlives a term, and each step may be cut anywhere: State changes only after a node has synced the
//! data, and locks expire. Services are stopped only after the bulk of the data has arrived.

mod backups;
mod chain_end;
mod claims;
mod forgotten;
mod listing;
mod progress;
mod recover;
mod restore_test;
mod reverted;
mod schedule;
mod seed;
mod snapshot_tags;
mod switch;
mod sync;
mod transfer;
mod wal;

use proto::chain::shorten;
use proto::id::{NodeId, ProjectName};
use proto::revision::{Time, Wall};
use proto::streams::{Action, Output};
use proto::sync::WeakMap;
use proto::v1::mirror_action::Step;
use proto::{label, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::Status;

use crate::engine::copies::Group;
use crate::engine::model::copies::{CopyChange, CopyKind, CopyPlace, GoodCopy};
use crate::engine::{Command, State};
use crate::leading;
use crate::pki::sealer::Sealer;
use crate::raft::{Clock, RaftHandle};
use crate::switchboard::Switchboard;
use crate::switchboard::streams::NodeStream;
pub(crate) use backups::{Restore, sealed_text};
use claims::Claims;
pub(crate) use listing::{Clusters, cut_list};
pub(crate) use progress::Progress;

/// Of a cause in State, which may quote restic or a hook.
const CAUSE_MAX_BYTES: usize = 600;
/// For the steps that need no mirror.
const NO_MIRROR: &str = "none";

#[derive(Debug, Clone)]
pub struct Copier {
    raft: RaftHandle,
    switchboard: Switchboard,
    sealer: Arc<Sealer>,
    clock: Arc<dyn Clock>,
    claims: Claims,
    passes: Arc<chain_end::Passes>,
    /// The projects for which an image update is being prepared. None of their snapshots is removed meanwhile.
    pub(crate) updating: Arc<WeakMap<ProjectName, ()>>,
}

/// A good copy, and what has gone wrong around it.
pub(crate) type Copied = Result<(GoodCopy, Vec<String>), Status>;

impl Copier {
    pub fn new(raft: RaftHandle, switchboard: Switchboard, sealer: Arc<Sealer>, clock: Arc<dyn Clock>) -> Copier {
        Copier {
            raft,
            switchboard,
            sealer,
            clock,
            claims: Claims::default(),
            passes: Arc::default(),
            updating: Arc::default(),
        }
    }

    fn state(&self) -> Arc<State> {
        self.raft.state().borrow().clone()
    }

    fn now(&self) -> Time {
        self.raft.now().unwrap_or_else(|| self.state().clock())
    }

    async fn until(&self, holds: impl Fn(&State) -> bool) {
        if self.raft.state().wait_for(|state| holds(state)).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    async fn commit(&self, change: CopyChange) -> Result<(), Status> {
        leading::commit(&self.raft, Command::ChangeCopies { change: Box::new(change) }).await
    }

    /// Records the outcome, and passes it on.
    async fn record(&self, group: &Group, kind: CopyKind, copied: Copied) -> Copied {
        let (outcome, warnings) = for_log(&copied);
        let recorded = self.commit(CopyChange::Copied { set: group.set(), kind, outcome, warnings }).await;
        copied.and_then(|copied| recorded.map(|()| copied))
    }

    /// For a result that has just arrived. The node tells an age, so that its clock does not matter.
    fn good_copy(&self, place: CopyPlace, result: &v1::MirrorResult) -> GoodCopy {
        let (taken, taken_at) =
            (self.now().0.saturating_sub(result.age_ms), self.clock.wall().0.saturating_sub(result.age_ms));
        GoodCopy { place, taken: Time(taken), taken_at: Wall(taken_at), bytes: result.bytes, pause_ms: result.pause_ms }
    }

    async fn open(&self, node: NodeId, mirror: &str, step: Step) -> Result<NodeStream, Status> {
        if mirror != NO_MIRROR && !matches!(step, Step::Install(_)) {
            self.claims.before_writing(node, mirror).await;
        }
        let state = self.state();
        let owner = format!("{}-{}", state.cluster().map(|id| id.to_string()).unwrap_or_default(), state.epoch().0);
        let action = Action::Mirror(v1::MirrorAction { mirror: mirror.to_owned(), owner, step: Some(step) });
        let opened = self.switchboard.open_stream(node, v1::StreamOpen { action: Some(action), ..Default::default() });
        Box::pin(opened).await.map_err(|error| error.status(&state.node_name(node)))
    }

    /// A step may be silent for hours, so the node's liveness is its only deadline.
    async fn next(&self, node: NodeId, output: &mut tonic::Streaming<v1::StreamOutput>) -> Result<Output, Status> {
        let message = tokio::select! {
            message = output.message() => message.ok().flatten().and_then(|message| message.output),
            () = self.until(|state| !state.is_node_up(node)) => None,
        };
        let host = || self.state().node_name(node);
        match message {
            Some(Output::End(end)) => Err(Status::failed_precondition(format!("{}: {}", host(), end.problem))),
            Some(output) => Ok(output),
            None => Err(Status::aborted(format!("the connection to {} was lost", host()))),
        }
    }

    async fn result(
        &self,
        node: NodeId,
        output: &mut tonic::Streaming<v1::StreamOutput>,
        progress: &Progress,
    ) -> Result<v1::MirrorResult, Status> {
        loop {
            match self.next(node, output).await? {
                Output::MirrorResult(result) => return Ok(result),
                Output::Stderr(warning) => {
                    progress.warn(format!("{}: {}", self.state().node_name(node), String::from_utf8_lossy(&warning)))
                }
                _ => {}
            }
        }
    }

    async fn ask(&self, node: NodeId, mirror: &str, step: Step) -> Result<v1::MirrorResult, Status> {
        self.follow(node, mirror, step, &Progress::default()).await
    }

    /// Like `ask`, and passes the node's warnings on.
    async fn follow(
        &self,
        node: NodeId,
        mirror: &str,
        step: Step,
        progress: &Progress,
    ) -> Result<v1::MirrorResult, Status> {
        let mut stream = Box::pin(self.open(node, mirror, step)).await?;
        Box::pin(self.result(node, &mut stream.output, progress)).await
    }
}

fn for_log(copied: &Copied) -> (Result<GoodCopy, String>, Vec<String>) {
    let short = |text: &str| shorten(&text.replace(char::is_control, " "), CAUSE_MAX_BYTES);
    match copied {
        Ok((copy, warnings)) => (Ok(copy.clone()), warnings.iter().take(4).map(|warning| short(warning)).collect()),
        Err(status) => (Err(short(status.message())), Vec::new()),
    }
}

pub(crate) fn capture_step(state: &State, group: &Group, mode: v1::CaptureMode) -> v1::CaptureStep {
    v1::CaptureStep {
        volumes: group.data_checks().iter().map(Into::into).collect(),
        mode: mode.into(),
        max_pause_ms: group.max_pause_ms(state),
        generation: state.revision().0,
        project: group.project().to_string(),
        ..Default::default()
    }
}

/// The labels with which a node creates the project's volume of this key.
pub(crate) fn volume_labels(state: &State, project: &ProjectName, key: &str) -> BTreeMap<String, String> {
    let spec = state.services_of(project).find_map(|service| service.volumes.get(key));
    let mut labels = spec.map(|spec| spec.labels.clone()).unwrap_or_default();
    labels.retain(|key, _| !key.starts_with("wherry."));
    labels.insert(label::LABELS.to_owned(), label::VERSION.to_owned());
    labels.insert(label::PROJECT.to_owned(), project.to_string());
    labels.extend(state.cluster().map(|cluster| (label::CLUSTER.to_owned(), cluster.to_string())));
    labels
}
