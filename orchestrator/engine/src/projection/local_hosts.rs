//! Which hosts of routes resolve, in containers, to the gateway of their own node instead of by public DNS.
//!
//! Behind a router without hairpin NAT, a container cannot reach the public address. But the short way must not change
//! what a request gets, so a host takes it unasked only if nothing suggests that the way from outside differs.

use proto_model::gateway::ServiceRoute;
use proto_model::route::rule::{Rule, is_one_host};
use proto_model::route::{LETS_ENCRYPT_STAGING, Middleware, is_local_name, wildcard_of};
use std::collections::{BTreeMap, BTreeSet};

use crate::model::gateway::GatewayState;

/// Each host with the project whose containers get the answer, or with an empty name if all do.
pub(crate) fn local_hosts<'a>(
    gateway: &GatewayState,
    served: impl Iterator<Item = &'a ServiceRoute>,
) -> BTreeMap<String, String> {
    let (mut owners, mut by_address, mut projects_by_address) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
    for ServiceRoute { service, route, .. } in served {
        let Ok(rule) = route.rule.parse::<Rule>() else { continue };
        // The gateway would see the container's address, which such a route was not written for.
        let reads_address =
            rule.reads_client_address() || route.middlewares.iter().any(|step| matches!(step, Middleware::Allow(_)));
        for claim in rule.claims() {
            if reads_address && is_one_host(&claim) {
                by_address.insert(claim.clone());
            } else if reads_address {
                projects_by_address.insert(&service.project);
            }
            owners.insert(claim, &service.project);
        }
    }
    let settings = &gateway.settings;
    let is_direct = !settings.local_dns.is_off
        && settings.trusted_proxies.is_empty()
        && [true, false].into_iter().all(|https| settings.port_suffix(https).is_empty());
    let own = owners.iter().filter(|(host, project)| {
        is_direct
            && is_as_from_outside(gateway, host)
            && !by_address.contains(*host)
            && !projects_by_address.contains(*project)
    });
    let has_route = |host: &&String| {
        owners.contains_key(*host) || wildcard_of(host).is_some_and(|wildcard| owners.contains_key(&wildcard))
    };
    let approved = settings.local_dns.hosts.iter().filter(has_route).map(|host| (host.clone(), String::new()));
    own.map(|(host, project)| (host.clone(), project.to_string())).chain(approved).collect()
}

/// A public name without a certificate from a CA may be behind a CDN, which shows clients a better one than the gateway.
fn is_as_from_outside(gateway: &GatewayState, host: &str) -> bool {
    let is_trusted = |name: &str| {
        let issuer = gateway.certificates.get(name).and_then(|certificate| certificate.directory.as_ref());
        issuer.is_some_and(|issuer| issuer != LETS_ENCRYPT_STAGING)
    };
    let is_private = is_local_name(host) || host.ends_with(".test");
    let is_name = is_one_host(host) && host.contains('.') && host.parse::<std::net::Ipv4Addr>().is_err();
    is_name && (is_private || is_trusted(host) || wildcard_of(host).is_some_and(|wildcard| is_trusted(&wildcard)))
}
