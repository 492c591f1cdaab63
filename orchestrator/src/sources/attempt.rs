//! Has a node carry out an attempt, and records how it ended.
//!
//! An attempt ends with its stream: the node stops the build when the stream closes. One that has made its release is
//! never built again. If its node or the leader is lost, another node only watches the rollout.

use std::time::Duration;

use proto::id::NodeId;
use proto::join_token::{JoinToken, TokenKind};
use proto::revision::Revision;
use proto::v1;
use proto::v1::source_action::Step;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::Driver;
use crate::engine::git::sources::{build_nodes, running_attempt};
use crate::engine::model::source::{Attempt, AttemptToken, Ending, Source, SourceChange};
use crate::enrolment::draw;

/// Above the node's own limit for an attempt.
const ENDED_WITHIN: Duration = Duration::from_secs(3 * 3_600);
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// How often nodes are asked to watch a rollout again. The pause doubles each time.
const WATCHES_MAX: u32 = 10;

impl Driver {
    /// Without a `token`, the attempt was begun by an earlier leader.
    pub(super) fn spawn_attempt(&self, id: Revision, token: Option<String>) -> AbortOnDropHandle<()> {
        let driver = self.clone();
        AbortOnDropHandle::new(tokio::spawn(async move {
            tokio::select! {
                () = Box::pin(driver.run_attempt(id, token)) => {}
                () = driver.until(|_, source| source.running().is_none_or(|attempt| attempt.id != id)) => {}
            }
        }))
    }

    async fn run_attempt(&self, id: Revision, mut token: Option<String>) {
        let (mut result, mut watches) = (interrupted("the cluster's leader has changed"), 0);
        while let Some(source) = self.source()
            && let Some(attempt) = source.running().filter(|attempt| attempt.id == id)
        {
            if let Some(token) = token.take() {
                result = self.deploy(&source, attempt, attempt.node, token).await;
            } else if result.can_retry && attempt.release.is_some() && watches < WATCHES_MAX {
                sleep(AGAIN_AFTER * 2_u32.pow(watches)).await;
                result = self.watch_again(&source, attempt).await.unwrap_or(result);
                watches += 1;
            } else {
                let (ending, cause) = match (result.problem.is_empty(), result.can_retry, attempt.release) {
                    (true, _, Some(_)) => (Ending::Deployed, String::new()),
                    (true, _, None) => (Ending::Failed, "the node reported success without a release".to_owned()),
                    (false, true, None) => (Ending::Interrupted, result.problem.clone()),
                    (false, true, Some(_)) => {
                        (Ending::Failed, format!("no node could watch its rollout: {}", result.problem))
                    }
                    (false, false, _) => (Ending::Failed, result.problem.clone()),
                };
                self.commit(SourceChange::End { attempt: id, ending, cause, subject: result.subject.clone() }).await;
                sleep(AGAIN_AFTER).await;
            }
        }
    }

    async fn watch_again(&self, source: &Source, attempt: &Attempt) -> Option<v1::SourceResult> {
        let nodes = build_nodes(&self.control.state(), Some(source));
        let node = *nodes.iter().find(|node| **node == attempt.node).or(nodes.first())?;
        let (token, text) = self.new_token().ok()?;
        self.commit(SourceChange::RenewToken { attempt: attempt.id, token }).await.then_some(())?;
        Some(self.deploy(source, attempt, node, text).await)
    }

    async fn deploy(&self, source: &Source, attempt: &Attempt, node: NodeId, api_token: String) -> v1::SourceResult {
        let (control, settings) = (&self.control, &source.settings);
        let running = running_attempt(&control.state(), &self.project, source);
        let step = v1::DeployStep {
            attempt_id: attempt.id.0,
            commit: attempt.commit.clone(),
            directory: settings.directory.clone(),
            files: settings.files.clone(),
            profiles: settings.profiles.clone(),
            directory_modes: settings.directory_modes.clone(),
            submodules: settings.submodules.clone(),
            ignored_paths: settings.ignored_paths.clone(),
            is_strict: settings.is_strict,
            rebuilds: !attempt.is_redeploy && running.is_some_and(|running| running.commit == attempt.commit),
            api_token,
            servers: self.own_address().into_iter().collect(),
            node: control.state().node_name(node),
            release: attempt.release,
            parent: control.state().preview(&self.project).map(|it| it.parent.to_string()).unwrap_or_default(),
        };
        let asked = async {
            let (project, remote) = (self.project.to_string(), Some(control.remote(settings)?));
            control.ask(node, v1::SourceAction { project, remote, step: Some(Step::Deploy(step)) }, ENDED_WITHIN).await
        };
        Box::pin(asked).await.unwrap_or_else(|status| interrupted(status.message()))
    }

    /// The port for agents, which every node reaches. The attempt depends on this server anyway, and should on no other.
    fn own_address(&self) -> Option<String> {
        Some(self.control.state().server(self.control.raft.id())?.info.peers.clone())
    }

    /// What State keeps of a new token, and its text.
    pub(super) fn new_token(&self) -> Result<(AttemptToken, String), Status> {
        let cluster = self.control.state().cluster().ok_or_else(|| Status::unavailable("there is no cluster yet"))?;
        let ((id, secret), pin) = (draw()?, self.control.authority.now()?.pin());
        let token = AttemptToken { id, hash: proto::digest::sha256_hex(&secret) };
        Ok((token, JoinToken { kind: TokenKind::Program, cluster, pin, id, secret }.reveal()))
    }
}

fn interrupted(problem: &str) -> v1::SourceResult {
    v1::SourceResult { problem: problem.to_owned(), can_retry: true, ..Default::default() }
}
