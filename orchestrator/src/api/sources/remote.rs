//! Has a node reach the repository that a request names, with the credentials that it gives or that are kept.

use std::time::Duration;

use proto::compat::versions::{SOURCES, UNATTENDED};
use proto::git_refs::{DEFAULT_REF, USUAL_BRANCH, describe, is_followable};
use proto::id::{NodeId, ProjectName};
use proto::source::{GitUrl, UrlReading, is_branch, is_full_commit, is_relative_path, readings};
use proto::v1;
use proto::v1::source_action::Step;
use tonic::Status;

use super::{host_keys, settings};
use crate::api::Api;
use crate::api::refusal::missing;
use crate::engine::git::sources::build_nodes;
use crate::engine::model::source::SourceSettings;

/// Shorter than the deadline of a REST request.
pub(super) const CHECK_WITHIN: Duration = Duration::from_secs(20);

/// A checked request.
pub(super) struct Remote<'a> {
    pub project: &'a ProjectName,
    pub options: v1::SourceOptions,
    pub url: GitUrl,
    pub git: v1::GitRemote,
    /// The earlier settings, if they are for the same host. No credential goes to another than it was given for.
    pub kept: Option<&'a SourceSettings>,
    readings: Vec<UrlReading>,
}

impl Api {
    pub(super) fn remote<'a>(
        &self,
        project: &'a ProjectName,
        request: &v1::PutSourceRequest,
        earlier: Option<&'a SourceSettings>,
    ) -> Result<Remote<'a>, Status> {
        let mut options = request.options.clone().ok_or_else(|| missing("options"))?;
        let readings = readings(&options.url);
        options.url.clone_from(&readings[0].url);
        let url = settings::check(project, request, &options)?;
        self.require_sources()?;
        let kept = earlier.filter(|was| was.url.parse().is_ok_and(|was: GitUrl| was.origin() == url.origin()));
        let credential = match kept.and_then(|kept| kept.credential.as_ref()) {
            Some(digest) if request.token.is_empty() => self.sources.secret(digest)?,
            _ => request.token.clone(),
        };
        let host_keys = match request.host_keys.as_str() {
            "" => kept.map(|kept| kept.host_keys.clone()).unwrap_or_default(),
            given => host_keys::of_host(given, &url)?,
        };
        let ca = kept.filter(|_| request.ca.is_empty()).map_or(&request.ca, |was| &was.ca).clone();
        let git = v1::GitRemote { url: options.url.clone(), branch: options.branch.clone(), credential, host_keys, ca };
        Ok(Remote { project, options, url, git, kept, readings })
    }

    /// For a request without a branch, until a node has found it.
    pub(super) fn default_branch(&self) -> &'static str {
        if self.present().version() >= UNATTENDED { DEFAULT_REF } else { USUAL_BRANCH }
    }

    /// Finds the newest commit, and completes `remote` with what its URL means. Returns the node that has seen the commit.
    pub(super) async fn poll_remote(&self, remote: &mut Remote<'_>) -> Result<(NodeId, String), Status> {
        let mut problem = None;
        for UrlReading { url, branch, directory } in remote.readings.clone() {
            let is_valid = directory.is_empty() || is_relative_path(&directory) && !directory.contains("..");
            let all = [remote.options.branch.as_str(), &branch, self.default_branch()];
            let branch = all.into_iter().find(|branch| !branch.is_empty()).unwrap_or_default().to_owned();
            if !is_valid || !is_followable(&branch) {
                continue;
            }
            let git = v1::GitRemote { url: url.clone(), branch, ..remote.git.clone() };
            match self.poll_once(remote.project, git).await {
                Ok((git, node, result)) if is_full_commit(&result.commit) => {
                    let is_found = git.branch == DEFAULT_REF && is_branch(&result.branch);
                    remote.options.branch = if is_found { result.branch } else { git.branch.clone() };
                    if remote.options.directory.is_empty() {
                        remote.options.directory = directory;
                    }
                    remote.url = url.parse().map_err(Status::invalid_argument)?;
                    (remote.options.url, remote.git) =
                        (url, v1::GitRemote { branch: remote.options.branch.clone(), ..git });
                    return Ok((node, result.commit));
                }
                Ok(_) => problem = Some(Status::internal("the node reported an invalid commit")),
                Err(status) => problem = Some(status),
            }
        }
        Err(problem.unwrap_or_else(|| missing("options.url")))
    }

    /// An agent of version 0.4.0 knows no default branch. Returns the remote that has answered.
    async fn poll_once(
        &self,
        project: &ProjectName,
        git: v1::GitRemote,
    ) -> Result<(v1::GitRemote, NodeId, v1::SourceResult), Status> {
        let first = match self.ask_builders(project, &git, Step::Poll(true)).await {
            Ok((node, result)) => return Ok((git, node, result)),
            Err(status) if git.branch != DEFAULT_REF => return Err(status),
            Err(status) => status,
        };
        let git = v1::GitRemote { branch: USUAL_BRANCH.to_owned(), ..git };
        let (node, result) = self.ask_builders(project, &git, Step::Poll(true)).await.map_err(|_| first)?;
        Ok((git, node, result))
    }

    pub(super) async fn ask_builders(
        &self,
        project: &ProjectName,
        git: &v1::GitRemote,
        step: Step,
    ) -> Result<(NodeId, v1::SourceResult), Status> {
        let nodes = build_nodes(&self.present(), None);
        let asked = Box::pin(self.sources.ask_any(&nodes, project, Some(git.clone()), step)).await;
        asked.map_err(|status| unusable(git, status.message()))
    }

    fn require_sources(&self) -> Result<(), Status> {
        let state = self.present();
        let why = if state.version() < SOURCES {
            "some servers are too old for sources; upgrade them with `ctl cluster upgrade`"
        } else if self.place.dev || self.place.reached[1].is_empty() {
            "sources need servers that listen on the network; set a host up with `ctl cluster init`"
        } else if state.is_paused() {
            "the cluster is paused after a restore; run `ctl cluster adopt` to resume"
        } else {
            return Ok(());
        };
        Err(Status::failed_precondition(why))
    }
}

fn unusable(git: &v1::GitRemote, why: &str) -> Status {
    let url = git.url.parse::<GitUrl>().map(|url| url.to_string()).unwrap_or_default();
    Status::failed_precondition(format!("cannot use {} of {url}: {why}", describe(&git.branch)))
}

pub(super) fn too_slow(git: &v1::GitRemote) -> Status {
    unusable(git, "the nodes got no answer from it in time")
}
