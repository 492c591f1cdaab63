//! Adds or replaces a source: has a node try the repository or prepare SSH, and seals the credentials.

use std::sync::Arc;
use std::time::Duration;

use proto::compat::versions::{SOURCES, UNATTENDED};
use proto::convert::parsed;
use proto::digest::hex;
use proto::id::{BlobDigest, ProjectName};
use proto::source::{GitUrl, Scheme};
use proto::v1;
use proto::v1::source_action::Step;
use tonic::Status;

use super::{settings, view};
use crate::access::CallContext;
use crate::api::Api;
use crate::api::changes::invalid;
use crate::api::refusal::{missing, wrong_field};
use crate::engine::git::sources::{bounded, build_nodes};
use crate::engine::model::source::{ForgeSettings, SourceChange, SourceSettings};
use crate::enrolment::draw;
use crate::pki::salt::salted;

/// Shorter than the deadline of a REST request.
const CHECK_WITHIN: Duration = Duration::from_secs(20);

impl Api {
    pub(super) async fn store_source(
        &self,
        call: &CallContext,
        mut request: v1::PutSourceRequest,
    ) -> Result<v1::PutSourceResponse, Status> {
        let project: ProjectName = parsed("project", &request.project).map_err(invalid)?;
        let options = request.options.take().ok_or_else(|| missing("options"))?;
        let url = settings::check(&project, &request, &options)?;
        self.require_sources()?;
        let earlier = self.present().source(&project).map(|source| source.settings.clone());
        // Without `replace` the command is refused, unless the request is a repeated one.
        let earlier = earlier.as_deref().filter(|_| request.replace);
        // No credential goes to another host than the one that it was given for.
        let kept = earlier.filter(|was| was.url.parse().is_ok_and(|was: GitUrl| was.origin() == url.origin()));
        let ca = kept.filter(|_| request.ca.is_empty()).map_or(&request.ca, |was| &was.ca).clone();
        let forge = self.forge_settings(call, &request, &options, &url, earlier).await?;
        let mut remote =
            v1::GitRemote { url: options.url.clone(), branch: options.branch.clone(), ca, ..Default::default() };
        let deploy_key = Box::pin(self.try_remote(&project, &request, &url, &mut remote, kept)).await?;
        let credential = self.seal_text(call, &remote.credential).await?;
        let webhook_secret = match earlier {
            Some(earlier) => earlier.webhook_secret.clone(),
            None => self.seal(call, salted(&hex(&draw()?.1))?).await?,
        };
        let v1::SourceOptions {
            url,
            branch,
            directory,
            files,
            profiles,
            directory_modes,
            prune,
            submodules,
            ignored_paths,
            ..
        } = options;
        let v1::GitRemote { ca, host_keys, .. } = remote;
        let settings = Arc::new(SourceSettings {
            url,
            branch,
            directory,
            files,
            profiles,
            directory_modes,
            ca,
            host_keys,
            deploy_key,
            credential,
            webhook_secret,
            forge,
            prune,
            submodules,
            ignored_paths,
            is_strict: earlier.map_or(self.present().version() >= UNATTENDED, |earlier| earlier.is_strict),
        });
        let change = SourceChange::Put { settings, replace: request.replace };
        self.change_source(call, request.request, &request.project, change).await?;
        let state = self.fresh_state().await?;
        let stored = state.source(&project).ok_or_else(|| {
            Status::not_found(
                "the source was added, but was then removed by another request; add it again if you need it",
            )
        })?;
        Ok(v1::PutSourceResponse {
            source: Some(view::summary(&state, &project, stored, self.clock.wall())),
            webhook_secret: self.sources.secret(&stored.settings.webhook_secret)?,
        })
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

    async fn seal_text(&self, call: &CallContext, text: &str) -> Result<Option<BlobDigest>, Status> {
        if text.is_empty() { Ok(None) } else { self.seal(call, salted(text)?).await.map(Some) }
    }

    async fn forge_settings(
        &self,
        call: &CallContext,
        request: &v1::PutSourceRequest,
        options: &v1::SourceOptions,
        url: &GitUrl,
        earlier: Option<&SourceSettings>,
    ) -> Result<Option<ForgeSettings>, Status> {
        let earlier = earlier.and_then(|earlier| earlier.forge.as_ref());
        let is_wanted = !(request.status_token.is_empty()
            && options.forge.is_empty()
            && options.api_url.is_empty()
            && options.checks.is_empty());
        let (kind, api_url) = match settings::forge(url, options, request.allow_http) {
            Err(_) if !is_wanted => return Ok(None),
            forge => forge?,
        };
        let kept = earlier.filter(|earlier| earlier.api_url == api_url).map(|earlier| earlier.token.clone());
        match self.seal_text(call, &request.status_token).await?.or(kept) {
            Some(token) => Ok(Some(ForgeSettings { kind, api_url, token, checks: options.checks.clone() })),
            None if is_wanted => Err(wrong_field(
                "status_token",
                "is needed to post statuses and to read checks",
                "add --status-token-file",
            )),
            None => Ok(None),
        }
    }

    /// Completes `remote` with its credential and host keys, and returns the public deploy key if there is one.
    async fn try_remote(
        &self,
        project: &ProjectName,
        request: &v1::PutSourceRequest,
        url: &GitUrl,
        remote: &mut v1::GitRemote,
        kept: Option<&SourceSettings>,
    ) -> Result<String, Status> {
        remote.credential = match kept.and_then(|kept| kept.credential.as_ref()) {
            Some(digest) if request.token.is_empty() => self.sources.secret(digest)?,
            _ => request.token.clone(),
        };
        remote.host_keys = match request.host_keys.as_str() {
            "" => kept.map(|kept| kept.host_keys.clone()).unwrap_or_default(),
            given => settings::host_keys(given)?,
        };
        // A new deploy key cannot be tried: the forge does not have it yet.
        let step = if url.scheme == Scheme::Ssh { Step::PrepareSsh(true) } else { Step::Poll(true) };
        let nodes = build_nodes(&self.present(), None);
        let asked = self.sources.ask_any(&nodes, project, Some(remote.clone()), step);
        let asked = tokio::time::timeout(CHECK_WITHIN, asked).await;
        let asked = asked.unwrap_or_else(|_| Err(Status::aborted("the nodes got no answer from it in time")));
        let (_, result) = asked.map_err(|status| {
            Status::failed_precondition(format!("cannot use branch {} of {url}: {}", remote.branch, status.message()))
        })?;
        if !result.host_keys.is_empty() {
            remote.host_keys = settings::host_keys(&result.host_keys)?;
        }
        if result.private_key.is_empty() {
            return Ok(kept.map(|kept| kept.deploy_key.clone()).unwrap_or_default());
        }
        remote.credential = result.private_key;
        Ok(bounded(&result.public_key))
    }
}
