//! Admits and shows the settings of the published console.

use proto::convert::parsed;
use proto::id::ProjectName;
use proto::identity::OperatorRole;
use proto::route::rule::{is_one_host, typed_host_name};
use proto::v1;
use std::collections::BTreeSet;
use tonic::Status;

use crate::access::CallContext;
use crate::api::Api;
use crate::api::changes::invalid;
use crate::api::refusal::{missing, wrong_field};
use crate::engine::model::console::{ConsoleChange, GroupRole, OpenIdProvider};
use crate::engine::projection::console;
use crate::explain::route::{AllRoutes, route_verdict};
use crate::openid;
use crate::pki::salt::salted;

const SCOPES_MAX_BYTES: usize = 1_000;

impl Api {
    pub(super) fn publication(&self) -> v1::Publication {
        let state = self.present();
        let Some(published) = &state.gateway().console else { return v1::Publication::default() };
        let verdict =
            route_verdict(&state, &AllRoutes::of(&state), &published.service, &published.route, self.clock.wall());
        v1::Publication {
            url: console::url(&state).unwrap_or_default(),
            host: published.host.clone(),
            provider: published.provider.clone().map(provider_view),
            state: verdict.state.to_string(),
            cause: verdict.cause,
            next: verdict.next,
        }
    }

    pub(super) async fn publish_console(&self, call: &CallContext, request: v1::PublishRequest) -> Result<(), Status> {
        let change = match (request.host.as_str(), request.provider) {
            ("", None) => ConsoleChange::Unpublish,
            (text, None) => ConsoleChange::Publish { host: host(text)?, provider: None },
            (text, Some(provider)) => {
                ConsoleChange::Publish { host: host(text)?, provider: Some(self.admit_provider(call, provider).await?) }
            }
        };
        self.change(call, request.request, change.into()).await.map(drop)
    }

    /// Asks the provider once, so that a wrong issuer is noticed now and not at the first sign-in.
    async fn admit_provider(&self, call: &CallContext, given: v1::OpenIdProvider) -> Result<OpenIdProvider, Status> {
        let nonempty = |text: String| (!text.is_empty()).then_some(text);
        if given.ca.contains("PRIVATE KEY") || !given.ca.is_empty() && !given.ca.contains("BEGIN CERTIFICATE") {
            return Err(wrong_field(
                "provider.ca",
                "the OpenID provider's CA file must contain PEM certificates and no private key",
                "",
            ));
        }
        let mut provider = OpenIdProvider {
            issuer: given.issuer,
            client_id: nonempty(given.client_id).ok_or_else(|| missing("provider.client_id"))?,
            client_secret: None,
            groups_claim: nonempty(given.groups_claim).unwrap_or_else(|| "groups".to_owned()),
            groups: groups(&given.groups)?,
            ca: nonempty(given.ca),
            scopes: scopes(given.scopes)?,
        };
        for GroupRole { group, .. } in &provider.groups {
            let refused = |why: String| wrong_field("provider.groups", &format!("group {group:.80}: {why}"), "");
            provider.roles_of(group).check().map_err(refused)?;
        }
        openid::discover(&provider).await.map_err(|why| {
            let hint = if why.contains("UnknownIssuer") {
                "; specify the provider's CA certificate with --issuer-ca-file"
            } else {
                ""
            };
            wrong_field("provider.issuer", &format!("{why}{hint}"), "")
        })?;
        if !given.client_secret.is_empty() {
            provider.client_secret = Some(self.seal(call, salted(&given.client_secret)?).await?);
        }
        Ok(provider)
    }
}

/// A role, and the project to which it is restricted. `field` says where a problem is.
pub(super) fn rights(field: &str, role: &str, project: &str) -> Result<(OperatorRole, Option<ProjectName>), Status> {
    let project = (!project.is_empty()).then(|| parsed(field, project).map_err(invalid)).transpose()?;
    match parsed(field, role).map_err(invalid)? {
        OperatorRole::Admin if project.is_some() => {
            Err(wrong_field(field, "the admin role cannot be restricted to a project", "use the deployer role instead"))
        }
        role => Ok((role, project)),
    }
}

fn host(text: &str) -> Result<String, Status> {
    let wrong = || wrong_field("host", &format!("`{text:.80}` is not a host name such as console.example.com"), "");
    typed_host_name(text).ok().filter(|name| is_one_host(name)).ok_or_else(wrong)
}

/// Without `openid`, a provider sends no ID token.
fn scopes(mut given: Vec<String>) -> Result<Vec<String>, Status> {
    let is_scope = |scope: &String| !scope.is_empty() && scope.bytes().all(|byte| byte.is_ascii_graphic());
    if !given.iter().all(is_scope) || given.join(" ").len() > SCOPES_MAX_BYTES {
        let message = format!("must be ASCII words, of at most {SCOPES_MAX_BYTES} bytes together");
        return Err(wrong_field("provider.scopes", &message, "for example, use --scopes openid,profile,email"));
    }
    if !given.is_empty() && !given.iter().any(|scope| scope == "openid") {
        given.insert(0, "openid".to_owned());
    }
    Ok(given)
}

fn groups(given: &[v1::GroupRole]) -> Result<Vec<GroupRole>, Status> {
    const FIELD: &str = "provider.groups";
    let names = BTreeSet::from_iter(given.iter().map(|one| one.group.as_str()));
    if names.is_empty() || names.contains("") {
        return Err(wrong_field(FIELD, "a group's name is missing", ""));
    }
    let group = |one: &v1::GroupRole| {
        rights(FIELD, &one.role, &one.project).map(|(role, project)| GroupRole {
            group: one.group.clone(),
            role,
            project,
        })
    };
    given.iter().map(group).collect()
}

fn provider_view(
    OpenIdProvider { issuer, client_id, groups_claim, groups, ca, scopes, .. }: OpenIdProvider,
) -> v1::OpenIdProvider {
    let groups = groups.into_iter().map(|GroupRole { group, role, project }| v1::GroupRole {
        group,
        role: role.as_str().to_owned(),
        project: project.map(|project| project.to_string()).unwrap_or_default(),
    });
    let (groups, ca) = (groups.collect(), ca.unwrap_or_default());
    v1::OpenIdProvider { issuer, client_id, client_secret: String::new(), groups_claim, groups, ca, scopes }
}
