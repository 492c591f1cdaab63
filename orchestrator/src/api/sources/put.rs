//! Adds or replaces a source: has a node try the repository or prepare SSH, and seals the credentials.

use std::sync::Arc;

use proto::compat::versions::UNATTENDED;
use proto::convert::parsed;
use proto::digest::hex;
use proto::id::{BlobDigest, ProjectName};
use proto::route::Route;
use proto::source::{GitUrl, Scheme};
use proto::source_hosts::SourceHost;
use proto::v1;
use proto::v1::source_action::Step;
use tonic::Status;

use super::remote::{CHECK_WITHIN, Remote, too_slow};
use super::{host_keys, settings, view};
use crate::access::CallContext;
use crate::api::Api;
use crate::api::changes::invalid;
use crate::api::refusal::wrong_field;
use crate::engine::git::sources::bounded;
use crate::engine::model::source::{ForgeSettings, SourceChange, SourceSettings};
use crate::enrolment::draw;
use crate::pki::salt::salted;

const NO_ZONE: &str = "the cluster has no zone, so no commit is deployed until each --host has a name, as in \
    web=shop.example.com, or you run `ctl gateway settings zone=DOMAIN`";

impl Api {
    /// No commit could be deployed with a new name that another project has.
    fn check_hosts_are_free(
        &self,
        project: &ProjectName,
        hosts: &[String],
        earlier: Option<&SourceSettings>,
    ) -> Result<(), Status> {
        let state = self.present();
        let new = hosts.iter().filter(|text| earlier.is_none_or(|earlier| !earlier.hosts.contains(text)));
        for host in new.filter_map(|text| text.parse::<SourceHost>().ok()?.host) {
            let has_it = |route: &Route| !route.from_labels && route.claims().contains(&host);
            if let Some(owner) =
                state.services().find(|it| it.key.project != *project && it.spec.routes.iter().any(has_it))
            {
                let message = format!("host {host} belongs to `{}`; choose another host name", owner.key);
                return Err(Status::failed_precondition(message));
            }
        }
        Ok(())
    }

    pub(super) async fn store_source(
        &self,
        call: &CallContext,
        request: v1::PutSourceRequest,
    ) -> Result<v1::PutSourceResponse, Status> {
        let project: ProjectName = parsed("project", &request.project).map_err(invalid)?;
        let earlier = self.present().stored_source(&project).map(|source| source.settings.clone());
        // Without `replace` the command is refused, unless the request is a repeated one.
        let earlier = earlier.as_deref().filter(|_| request.replace);
        let mut remote = self.remote(&project, &request, earlier)?;
        self.check_hosts_are_free(&project, &remote.options.hosts, earlier)?;
        let forge = self.forge_settings(call, &request, &remote.options, &remote.url, earlier).await?;
        let tried = tokio::time::timeout(CHECK_WITHIN, Box::pin(self.try_remote(&mut remote))).await;
        let deploy_key = tried.map_err(|_| too_slow(&remote.git))??;
        let Remote { options, git: remote, .. } = remote;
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
            hosts,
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
            hosts,
            is_strict: earlier.map_or(self.present().version() >= UNATTENDED, |earlier| earlier.is_strict),
        });
        let change = SourceChange::Put { settings, replace: request.replace };
        self.change_source(call, request.request, &request.project, change).await?;
        let state = self.fresh_state().await?;
        let stored = state.stored_source(&project).ok_or_else(|| {
            Status::not_found(
                "the source was added, but was then removed by another request; add it again if you need it",
            )
        })?;
        let mut notes = Vec::from_iter(Box::pin(self.sources.forge_problem(&stored.settings)).await.map(|why| {
            format!("the forge's API does not work, so commits get no statuses, and checks and pull requests cannot be read: {why}")
        }));
        let is_automatic = |text: &String| text.parse().is_ok_and(|one: SourceHost| one.host.is_none());
        if state.gateway().settings.zone.is_none() && stored.settings.hosts.iter().any(is_automatic) {
            notes.push(NO_ZONE.to_owned());
        }
        Ok(v1::PutSourceResponse {
            notes,
            source: Some(view::summary(&state, &project, stored, self.clock.wall())),
            webhook_secret: self.sources.secret(&stored.settings.webhook_secret)?,
        })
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

    /// Completes `remote`, and returns the public deploy key if there is one.
    async fn try_remote(&self, remote: &mut Remote<'_>) -> Result<String, Status> {
        if remote.url.scheme != Scheme::Ssh {
            return self.poll_remote(remote).await.map(|_| String::new());
        }
        if remote.options.branch.is_empty() {
            remote.options.branch = self.default_branch().to_owned();
        }
        // A new deploy key cannot be tried: the forge does not have it yet.
        let (_, result) = self.ask_builders(remote.project, &remote.git, Step::PrepareSsh(true)).await?;
        if !result.host_keys.is_empty() {
            remote.git.host_keys = host_keys::of_host(&result.host_keys, &remote.url)?;
        }
        if result.private_key.is_empty() {
            return Ok(remote.kept.map(|kept| kept.deploy_key.clone()).unwrap_or_default());
        }
        remote.git.credential = result.private_key;
        Ok(bounded(&result.public_key))
    }
}
