//! Answers `GetGateway` with routes, their states, the settings and the named middlewares, of which a viewer may see all.
//! Admits new settings.

use std::collections::BTreeMap;

use proto::id::{BlobDigest, ServiceKey};
use proto::route::rule::{Rule, host_name};
use proto::route::{EAB_KEY, GatewaySettings, HIDDEN, Middleware, Route, RouteScheme, SECRET_SETTINGS, wildcard_of};
use proto::states::{CertificateIssuer, RouteState};
use proto::v1;
use tonic::Status;

use super::{Api, zone};
use crate::access::{CallContext, ProjectSet};
use crate::certificates::{eab_key, expiry, uncovered_name};
use crate::engine::State;
use crate::engine::adoption::detached_routes;
use crate::engine::networking::routes::{routes, users_of};
use crate::engine::projection::gateway::port;
use crate::explain::route::{AllRoutes, RouteVerdict, certificate, ready_tasks, route_verdict};
use crate::pki::salt::salted;

impl Api {
    /// The changes as they go into the log, with the secret ones sealed.
    pub(super) async fn admit_settings(
        &self,
        call: &CallContext,
        mut changes: BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, Status> {
        // Before the log, too: a key that was given as `acme-roots` by mistake must not get there.
        self.present().gateway().settings.clone().with(&changes).map_err(Status::invalid_argument)?;
        for name in SECRET_SETTINGS {
            let Some(secret) = changes.get_mut(name).filter(|text| !["off", HIDDEN].contains(&text.as_str())) else {
                continue;
            };
            if name == EAB_KEY {
                eab_key(secret).map_err(Status::invalid_argument)?;
            }
            *secret = self.seal(call, salted(secret)?).await?.0;
        }
        Ok(changes)
    }

    pub(super) fn gateway(&self, projects: &ProjectSet, request: &v1::GetGatewayRequest) -> v1::GetGatewayResponse {
        let (state, host) = (self.present(), request.host.to_ascii_lowercase());
        let mut all = AllRoutes::of(&state);
        all.hides_foreign_publishers = !projects.is_all();
        let owner_of =
            |name: String| routes(&state).find(|(_, route)| route.claims().contains(&name)).map(|(key, _)| key);
        let owner = wildcard_of(&host).and_then(|wildcard| owner_of(host.clone()).or_else(|| owner_of(wildcard)));
        let asked = routes(&state)
            .filter(|(key, _)| projects.has(key.project.as_str()) && owner.is_none_or(|o| o.project == key.project));
        let statuses = asked.filter_map(|(key, route)| {
            let rule = route.rule.parse().ok().filter(|rule: &Rule| host.is_empty() || rule.may_match_host(&host))?;
            Some(self.route_status(&state, &all, key, route, &rule))
        });
        let root =
            state.gateway().local_authority.as_ref().and_then(|root| self.sealer.unseal(state.blob(&root.chain)?).ok());
        let statuses = Vec::from_iter(statuses);
        let resolved = request.resolved.as_ref().filter(|_| !statuses.is_empty() && host_name(&host).is_ok());
        let asked = state.services().filter(|service| projects.has(service.key.project.as_str()));
        let detached = asked.filter(|service| detached_routes(&state, service).is_some());
        v1::GetGatewayResponse {
            detached: detached.map(|service| (&service.key).into()).collect(),
            routes: statuses,
            zone: zone::status(&state),
            dns: resolved.map(|resolved| zone::dns_status(&state, &host, resolved)),
            settings: state.gateway().settings.entries(),
            root_certificate: root.map(|pem| String::from_utf8_lossy(&pem).into_owned()).unwrap_or_default(),
            revision: state.revision().0,
            middlewares: named_middlewares(&state, projects),
        }
    }

    fn route_status(
        &self,
        state: &State,
        all: &AllRoutes<'_>,
        key: &ServiceKey,
        route: &Route,
        rule: &Rule,
    ) -> v1::RouteStatus {
        let (now, secret) = (self.clock.wall(), route.certificate.first());
        let pem = secret.and_then(|secret| self.sealer.unseal(state.blob(&BlobDigest(secret.digest.clone()))?).ok());
        let own = secret.map(|secret| v1::CertificateStatus {
            name: secret.name.clone(),
            issuer: CertificateIssuer::Secret.to_string(),
            expires_at_unix_ms: pem.as_ref().and_then(|pem| expiry(pem)).unwrap_or_default().0,
        });
        let mut verdict = route_verdict(state, all, key, route, now);
        if let (Some(own), RouteState::Ready) = (&own, verdict.state)
            && let Some(flaw) = ((1..now.0).contains(&own.expires_at_unix_ms).then(|| "has expired".to_owned()))
                .or_else(|| {
                    uncovered_name(pem.as_ref()?, route.claims()).map(|host| format!("is not valid for {host}"))
                })
        {
            let cause = format!("the certificate in secret `{}` {flaw}", own.name);
            verdict = RouteVerdict {
                state: RouteState::Degraded,
                cause,
                next: "replace the certificate file, then run `ctl apply`".to_owned(),
            };
        }
        let resolved = state.gateway().resolve(route);
        let managed = all.managed_names(&resolved).into_iter().map(|name| {
            let current = certificate(state, &name);
            let issuer = match current {
                None => CertificateIssuer::NotYet,
                Some(one) if one.directory.is_some() => CertificateIssuer::Acme,
                Some(_) => CertificateIssuer::Local,
            };
            let expires_at_unix_ms = current.map_or(0, |c| c.expires_at.0);
            v1::CertificateStatus { name, issuer: issuer.to_string(), expires_at_unix_ms }
        });
        v1::RouteStatus {
            name: route.name.clone(),
            service: Some(key.into()),
            port: port(state, key, route).into(),
            rule: route.rule.clone(),
            urls: urls(&state.gateway().settings, &resolved, rule),
            middlewares: kinds(&resolved.middlewares),
            state: verdict.state.to_string(),
            cause: verdict.cause,
            next: verdict.next,
            ready_tasks: ready_tasks(state, key) as u32,
            certificates: managed.chain(own).collect(),
        }
    }
}

fn kinds<'a>(steps: impl IntoIterator<Item = &'a Middleware>) -> Vec<String> {
    steps.into_iter().map(|step| step.kind().to_owned()).collect()
}

fn named_middlewares(state: &State, projects: &ProjectSet) -> Vec<v1::NamedMiddleware> {
    let (users, is_asked) = (users_of(state), |key: &&&ServiceKey| projects.has(key.project.as_str()));
    let all = state.gateway().middlewares.iter().map(|(name, middleware)| {
        let expanded = state.gateway().expand(&middleware.steps);
        let members = expanded.names.iter().filter_map(|name| state.gateway().middlewares.get(*name));
        let logins = members.chain([middleware]).flat_map(|one| one.auth_services.values());
        v1::NamedMiddleware {
            name: name.clone(),
            steps: kinds(expanded.steps.iter().map(|(step, _)| *step)),
            outdated: state.gateway().outdated_middlewares.contains(name),
            auth_services: logins.map(Into::into).collect(),
            used_by: users.get(name.as_str()).into_iter().flatten().filter(is_asked).map(|key| (*key).into()).collect(),
        }
    });
    all.collect()
}

fn urls(settings: &GatewaySettings, route: &Route, rule: &Rule) -> Vec<String> {
    let scheme = match route.scheme {
        RouteScheme::Http => "http",
        RouteScheme::Https | RouteScheme::Both => "https",
        RouteScheme::Passthrough => "tls",
    };
    let (port, path) = (settings.port_suffix(scheme != "http"), rule.paths().first().copied().unwrap_or_default());
    rule.claims().iter().map(|host| format!("{scheme}://{host}{port}{path}")).collect()
}
