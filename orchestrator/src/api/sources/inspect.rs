//! Has a node list what the newest commit of a repository needs, before or after its source is stored.

use proto::convert::parsed;
use proto::id::{ProjectName, ServiceKey};
use proto::preview::group_of;
use proto::source::Scheme;
use proto::v1;
use proto::v1::source_action::Step;
use proto::zone::automatic_host;
use tonic::Status;

use super::remote::{CHECK_WITHIN, Remote, too_slow};
use crate::api::Api;
use crate::api::changes::invalid;
use crate::api::deployment::deployment;

impl Api {
    pub(super) async fn inspect(&self, request: v1::InspectSourceRequest) -> Result<v1::InspectSourceResponse, Status> {
        let v1::InspectSourceRequest { project, options, token, ca, allow_http, for_previews } = request;
        let project: ProjectName = parsed("project", &project).map_err(invalid)?;
        let request = v1::PutSourceRequest { options, token, ca, allow_http, ..Default::default() };
        let earlier = self.fresh_state().await?.stored_source(&project).map(|source| source.settings.clone());
        let mut remote = self.remote(&project, &request, earlier.as_deref())?;
        if remote.url.scheme == Scheme::Ssh && remote.git.credential.is_empty() {
            return Err(Status::failed_precondition("SSH needs a deploy key, so add the source first"));
        }
        let listed = tokio::time::timeout(CHECK_WITHIN, Box::pin(self.list_needs(&mut remote, for_previews))).await;
        let (commit, mut needs) = listed.map_err(|_| too_slow(&remote.git))??;
        let (mut options, zone) = (remote.options, self.present().gateway().settings.zone.clone());
        if let Some(chosen) = needs.choices.iter().find(|choice| choice.is_chosen) {
            (options.directory, options.files) = (chosen.directory.clone(), chosen.files.clone());
        }
        for offer in &mut needs.hosts {
            let key = offer.service.parse().ok().map(|service| ServiceKey { project: project.clone(), service });
            offer.automatic_host =
                key.zip(zone.as_ref()).map(|(key, zone)| automatic_host(&key, zone)).unwrap_or_default();
        }
        Ok(v1::InspectSourceResponse {
            options: Some(options),
            commit,
            needs: Some(needs),
            zone: zone.unwrap_or_default(),
        })
    }

    async fn list_needs(
        &self,
        remote: &mut Remote<'_>,
        for_previews: bool,
    ) -> Result<(String, v1::SourceNeeds), Status> {
        let (_, commit) = self.poll_remote(remote).await?;
        let v1::SourceOptions { directory, files, profiles, directory_modes, submodules, ignored_paths, hosts, .. } =
            remote.options.clone();
        let of = v1::DeployStep {
            commit: commit.clone(),
            directory,
            files,
            profiles,
            directory_modes,
            submodules,
            ignored_paths,
            is_strict: true,
            parent: if for_previews { remote.project.to_string() } else { String::new() },
            ..Default::default()
        };
        let group = for_previews.then(|| group_of(remote.project)).transpose().map_err(Status::invalid_argument)?;
        let known = deployment(&self.present(), group.as_ref().unwrap_or(remote.project), false);
        let deployment = Some(v1::GetDeploymentResponse { source_hosts: hosts, artifacts: Vec::new(), ..known });
        let step = Step::Inspect(Box::new(v1::InspectStep { of: Some(of), deployment }));
        let (_, result) = self.ask_builders(remote.project, &remote.git, step).await?;
        Ok((commit, result.needs.map(|needs| *needs).unwrap_or_default()))
    }
}
