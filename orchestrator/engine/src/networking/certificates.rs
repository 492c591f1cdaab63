//! Which certificates the routes need, and what is due for each. The leader's `certificates` module carries it out.

use proto_model::revision::{Time, Wall};
use proto_model::route::{AcmeSettings, ChallengeKind, LETS_ENCRYPT_STAGING, is_local_name, wildcard_of};
use std::collections::BTreeSet;

use crate::model::gateway::{GatewayState, ManagedCertificate, OrderFailure};
use crate::networking::routes::{Obstacles, routes};
use crate::state::State;

/// After the first, second, ... failure in a row. Let's Encrypt allows five failed checks of a name in an hour.
const RETRY_AFTER_S: [u64; 6] = [10, 120, 600, 1_800, 3_600, 4 * 3_600];
/// For an authority that does not say how long.
const RATE_LIMITED_FOR_S: u64 = 3_600;
/// The longest of Let's Encrypt's limits.
const ASKED_MAX_S: u64 = 7 * 86_400;
/// Of a certificate from the local authority.
pub const LOCAL_LIFE_MS: u64 = 90 * 86_400_000;
/// Such a certificate is valid from so long before it is issued, for clients whose clocks are behind.
pub const LOCAL_BACKDATED_MS: u64 = 3_600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertificateStep {
    /// Also for a name whose order has not succeeded yet: clients get a warning instead of no answer.
    IssueLocally,
    Order,
    /// Nothing is due, unless the authority hints at an earlier renewal.
    FollowHints,
    Forget,
}

/// Hosts and wildcards, among them that of the zone. A host is left out if it has a certificate in a secret; or if a
/// wildcard covers it, and no earlier certificate of its own is in use.
pub fn wanted(state: &State) -> BTreeSet<String> {
    let (obstacles, gateway) = (Obstacles::of(state), state.gateway());
    let on_ports = routes(state).map(|(_, route)| route.on_ports(&gateway.settings.entrypoints));
    let served = on_ports.filter(|route| obstacles.https.is_none() && obstacles.to(route).is_none());
    let (mut with_secret, of_zone) =
        (hosts_with_secret(state), gateway.zone_wildcard().filter(|_| obstacles.https.is_none()));
    // A secret for the zone's wildcard would serve only its own project.
    with_secret.retain(|name| Some(name) != of_zone.as_ref());
    // Otherwise each preview would use up one of the domain's rationed orders.
    let has_wildcards = obstacles.https.is_none() && gateway.settings.acme.challenge == ChallengeKind::Dns;
    let of_previews =
        state.preview_policies().filter(|_| has_wildcards).map(|(_, it)| format!("*.{}", it.settings.domain));
    let of_routes = served.flat_map(|route| route.certificate_names());
    let all: BTreeSet<String> = of_routes.chain(of_zone).chain(of_previews).collect();
    let is_issued = |name: &String| gateway.certificates.get(name).is_some_and(|own| own.directory.is_some());
    let is_covered = |name: &String| {
        let wildcard = wildcard_of(name).filter(|wildcard| wildcard != name && all.contains(wildcard));
        !is_issued(name)
            && wildcard.is_some_and(|wildcard| {
                gateway.settings.acme.challenge == ChallengeKind::Dns || covers_hosts(gateway, &wildcard)
            })
    };
    all.difference(&with_secret).filter(|name| !is_covered(name)).cloned().collect()
}

/// Whether the hosts below a wildcard need no order of their own. They wait for that of the zone unless it fails.
pub fn covers_hosts(gateway: &GatewayState, wildcard: &str) -> bool {
    gateway.certificates.get(wildcard).is_some_and(|certificate| {
        certificate.directory.is_some()
            || certificate.failure.is_none() && gateway.zone_wildcard().as_deref() == Some(wildcard)
    })
}

/// A certificate that one route names serves all routes of its hosts.
pub fn hosts_with_secret(state: &State) -> BTreeSet<String> {
    routes(state).filter(|(_, route)| !route.certificate.is_empty()).flat_map(|(_, route)| route.claims()).collect()
}

/// Trying one name against the staging authority must not cost the others the certificates that browsers trust.
pub fn is_kept_from_staging(wanted: &str, current: &ManagedCertificate) -> bool {
    wanted == LETS_ENCRYPT_STAGING && current.directory.as_ref().is_some_and(|issuer| issuer != wanted)
}

/// Where the certificate for `name` should come from; `None` is the local authority.
pub fn directory<'a>(acme: &'a AcmeSettings, name: &str) -> Option<&'a String> {
    acme.directory.as_ref().filter(|_| !is_local_name(name))
}

/// How long it is until a certificate is valid that was issued while the clock was ahead. An ACME authority dates its
/// certificates by its own clock.
pub fn valid_in_ms(certificate: &ManagedCertificate, now: Wall) -> Option<u64> {
    let from = certificate.expires_at.0.saturating_sub(LOCAL_LIFE_MS + LOCAL_BACKDATED_MS);
    (certificate.directory.is_none() && from > now.0).then(|| from - now.0)
}

/// `next_step`, but a certificate from ACME is not given up while only a doubted clock says that it has expired.
pub fn next_safe_step(state: &State, name: &str, is_wanted: bool, now: Time, wall: Wall) -> Option<CertificateStep> {
    let (gateway, earliest) = (state.gateway(), state.earliest_at(now, wall));
    let Some(current) = gateway
        .certificates
        .get(name)
        .filter(|current| current.directory.is_some() && (earliest.0..=wall.0).contains(&current.expires_at.0))
    else {
        return next_step(gateway, name, is_wanted, wall);
    };
    // If the clock is right, the order replaces it sooner than the doubt ends.
    let is_orderable = directory(&gateway.settings.acme, name).is_some_and(|from| !is_kept_from_staging(from, current));
    (is_wanted && is_orderable && !awaits_retry(current, wall)).then_some(CertificateStep::Order)
}

/// No pause is longer than `ASKED_MAX_S`, unless it began while the clock was ahead.
fn awaits_retry(certificate: &ManagedCertificate, now: Wall) -> bool {
    let left_ms = certificate.failure.as_ref().map_or(0, |failure| failure.retry_at.0.saturating_sub(now.0));
    (1..=ASKED_MAX_S * 1_000).contains(&left_ms)
}

pub fn next_step(gateway: &GatewayState, name: &str, is_wanted: bool, now: Wall) -> Option<CertificateStep> {
    let is_valid = |current: &&ManagedCertificate| now < current.expires_at && valid_in_ms(current, now).is_none();
    let Some(current) = gateway.certificates.get(name).filter(is_valid) else {
        return Some(if is_wanted { CertificateStep::IssueLocally } else { CertificateStep::Forget });
    };
    let (is_local, is_due) = (current.directory.is_none(), now >= current.renew_at);
    match directory(&gateway.settings.acme, name) {
        // One from ACME is kept while it is valid: the route may come back, and orders are rationed.
        _ if !is_wanted => is_local.then_some(CertificateStep::Forget),
        _ if is_local && is_due => Some(CertificateStep::IssueLocally),
        None => None,
        Some(wanted) if is_kept_from_staging(wanted, current) => None,
        Some(_) if awaits_retry(current, now) => None,
        wanted if is_due || wanted != current.directory.as_ref() => Some(CertificateStep::Order),
        Some(_) => Some(CertificateStep::FollowHints),
    }
}

/// When a third of the time from `now` is left.
pub fn renewal_time(now: Wall, expires_at: Wall) -> Wall {
    Wall(now.0 + expires_at.0.saturating_sub(now.0) / 3 * 2)
}

/// `asked_s` is the authority's `Retry-After`.
pub fn failure(earlier: Option<&OrderFailure>, message: &str, asked_s: Option<u64>, now: Wall) -> OrderFailure {
    let before = earlier.map_or(0, |failure| failure.in_a_row);
    let pause_s = RETRY_AFTER_S[(before as usize).min(RETRY_AFTER_S.len() - 1)];
    let asked_s = asked_s.or_else(|| message.contains(":rateLimited").then_some(RATE_LIMITED_FOR_S));
    let pause_s = pause_s.max(asked_s.unwrap_or(0).min(ASKED_MAX_S));
    let message = message.chars().take(500).map(|c| if c.is_control() { ' ' } else { c }).collect();
    OrderFailure { message, in_a_row: before.saturating_add(1), retry_at: Wall(now.0 + pause_s * 1_000) }
}

#[cfg(test)]
mod tests {
    use super::CertificateStep::*;
    use super::*;
    use crate::model::gateway::KeyAndChain;
    use proto_model::id::BlobDigest;

    #[test]
    fn a_certificate_is_renewed_in_time_and_kept_while_it_is_valid() {
        let (mut gateway, directory, blob) =
            (GatewayState::default(), Some("https://acme.test".to_owned()), BlobDigest(String::new()));
        gateway.settings.acme.directory.clone_from(&directory);
        let (content, expires_at) = (KeyAndChain { key: blob.clone(), chain: blob }, Wall(90_000));
        let renew_at = renewal_time(Wall(0), expires_at);
        let issued = ManagedCertificate { content, directory, expires_at, renew_at, order: None, failure: None };
        let mut steps = |name: &str, current: &ManagedCertificate, is_wanted| {
            gateway.certificates.insert(name.to_owned(), current.clone());
            [59, 60, 70, 90].map(|second| next_step(&gateway, name, is_wanted, Wall(second * 1_000)))
        };
        assert_eq!(steps("a.test", &issued, true), [FollowHints, Order, Order, IssueLocally].map(Some));
        assert_eq!(steps("a.test", &issued, false), [None, None, None, Some(Forget)]);
        let failed = ManagedCertificate { failure: Some(failure(None, "no", None, renew_at)), ..issued.clone() };
        assert_eq!(steps("a.test", &failed, true)[1..3], [None, Some(Order)]);
        let local = ManagedCertificate { directory: None, ..issued.clone() };
        assert_eq!(steps("a.test", &local, true)[0], Some(Order));
        assert_eq!(steps("a.localhost", &local, true)[..2], [None, Some(IssueLocally)]);

        gateway.settings.acme.directory = Some(LETS_ENCRYPT_STAGING.to_owned());
        gateway.certificates.insert("b.test".to_owned(), issued);
        assert_eq!(["a.test", "b.test"].map(|name| next_step(&gateway, name, true, Wall(0))), [Some(Order), None]);
        let pause_s =
            |asked| failure(None, "(urn:ietf:params:acme:error:rateLimited)", asked, Wall(0)).retry_at.0 / 1_000;
        assert_eq!([None, Some(0), Some(90), Some(u64::MAX)].map(pause_s), [3_600, 10, 90, ASKED_MAX_S]);
    }
}
