//! Changes the gateway's settings, and stores what the leader has got for its certificates.

use proto_model::node::FEATURE_GATEWAY_BUDGET;
use proto_model::route::{GatewaySettings, NODE_SETTINGS_SINCE_STATE_11, ZONE};
use proto_model::zone::is_in_zone;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{done, middlewares};
use crate::admission;
use crate::model::gateway::{
    CLOUDFLARE_RECORDS_KEPT, ChallengeRecord, DelegatedServer, GatewayChange, GatewayState, ManagedCertificate,
    NAME_SERVER_ADDRESSES_MAX, NAME_SERVERS_MAX,
};
use crate::model::{EventKind, EventSubject};
use crate::networking::zone::leads_to_node;
use crate::outcome::{FieldProblem, Outcome, Rejection};
use crate::state::State;
use crate::words::{first_few, span};

pub(super) fn change(state: &mut State, change: &GatewayChange) -> Outcome {
    let mut gateway = (*state.gateway).clone();
    match change {
        GatewayChange::Configure(changes) => {
            let configured = configure(&mut gateway, changes).and_then(|()| nodes_understand(state, changes));
            if let Err(message) = configured.and_then(|()| admission::zone::admit_setting(state, &gateway.settings)) {
                let problem = FieldProblem { field: "settings".to_owned(), message, hint: String::new() };
                return Outcome::Rejected(Rejection::Inadmissible(vec![problem]));
            }
        }
        GatewayChange::PutMiddlewares { middlewares, replace } => {
            return middlewares::put(state, middlewares, *replace);
        }
        GatewayChange::RemoveMiddlewares(names) => return middlewares::remove(state, names),
        GatewayChange::SetImagePort { service, port } => {
            let all = gateway.image_ports.update(service.clone(), port.clone());
            gateway.image_ports = all.into_iter().filter(|(key, _)| state.service(key).is_some()).collect();
        }
        GatewayChange::FoundAuthority(authority) => _ = gateway.local_authority.get_or_insert(authority.clone()),
        GatewayChange::SetAccount { directory, credentials } => {
            if gateway.settings.acme.directory.as_ref() == Some(directory) {
                gateway.acme_account.clone_from(credentials);
            }
        }
        GatewayChange::SetCertificate { name, certificate: None } => _ = gateway.certificates.remove(name),
        GatewayChange::SetDelegation { zone, name_servers } => set_delegation(state, &mut gateway, zone, name_servers),
        GatewayChange::ForgetRecord(record) => {
            if gateway.leftover_records().contains(&record) {
                gateway.cloudflare_records.remove(record);
            }
        }
        GatewayChange::SetCertificate { name, certificate: Some(now) } => {
            note_cloudflare_record(&mut gateway, now);
            if let Some(before) = gateway.certificates.insert(name.clone(), (**now).clone()) {
                record(state, name, &before, now);
            }
        }
    }
    let changed = *state.gateway != gateway;
    state.gateway = Arc::new(gateway);
    done(state, changed)
}

/// Naming the zone or any ACME setting, even with its present value, retries failed orders at once.
fn configure(gateway: &mut GatewayState, changes: &BTreeMap<String, String>) -> Result<(), String> {
    let (before, zone) = (gateway.settings.acme.clone(), gateway.settings.zone.clone());
    gateway.settings = gateway.settings.clone().with(changes)?;
    gateway.delegation.take_if(|_| zone != gateway.settings.zone);
    let acme = &gateway.settings.acme;
    if acme.cloudflare_token.is_none() {
        gateway.cloudflare_records.clear();
    }
    // Some authorities accept a binding only once, so its account stays when it is switched off.
    let is_bound_anew = acme.eab_kid.is_some() && acme.eab_kid != before.eab_kid;
    let is_other = is_bound_anew || (&before.directory, &before.email) != (&acme.directory, &acme.email);
    gateway.acme_account.take_if(|_| is_other);
    if changes.keys().any(|name| name.starts_with("acme") || name == ZONE) {
        for (name, certificate) in gateway.certificates.clone() {
            let order = certificate.order.filter(|_| before == *acme);
            gateway.certificates.insert(name, ManagedCertificate { order, failure: None, ..certificate });
        }
    }
    Ok(())
}

/// The orders that failed for lack of the delegation are retried at once.
fn set_delegation(state: &mut State, gateway: &mut GatewayState, zone: &str, found: &[DelegatedServer]) {
    let bounded = |server: &DelegatedServer| DelegatedServer {
        name: format!("{:.253}", server.name),
        addresses: server.addresses.iter().copied().take(NAME_SERVER_ADDRESSES_MAX).collect(),
    };
    let found = Vec::from_iter(found.iter().take(NAME_SERVERS_MAX).map(bounded));
    if gateway.settings.zone.as_deref() != Some(zone) || gateway.delegation.as_ref() == Some(&found) {
        return;
    }
    let names = first_few(found.iter().map(|server| &server.name), 4);
    let message =
        if found.is_empty() { format!("{zone} is not delegated") } else { format!("{zone} is delegated to {names}") };
    state.record(EventSubject::cluster("gateway"), EventKind::ZoneDelegation, message);
    let was_delegated = gateway.delegation.as_ref().is_some_and(|before| leads_to_node(state, before));
    if !was_delegated && leads_to_node(state, &found) {
        for (name, certificate) in gateway.certificates.clone().into_iter().filter(|(name, _)| is_in_zone(name, zone)) {
            gateway.certificates.insert(name, ManagedCertificate { failure: None, ..certificate });
        }
    }
    gateway.delegation = Some(found);
}

/// The record is in State before it is created, so that any later leader can delete it.
fn note_cloudflare_record(gateway: &mut GatewayState, certificate: &ManagedCertificate) {
    let Some(ChallengeRecord::Cloudflare(record)) = certificate.challenge_record() else { return };
    if gateway.settings.acme.cloudflare_token.is_some() && !gateway.cloudflare_records.contains(record) {
        if gateway.cloudflare_records.len() >= CLOUDFLARE_RECORDS_KEPT {
            gateway.cloudflare_records.remove_min();
        }
        gateway.cloudflare_records.insert(record.clone());
    }
}

/// An agent that does not know a setting would refuse every later table of names and routes.
fn nodes_understand(state: &State, changes: &BTreeMap<String, String>) -> Result<(), String> {
    let defaults = GatewaySettings::default().entries();
    let is_set = |name: &&str| changes.get(*name).is_some_and(|value| defaults.get(*name) != Some(value));
    let outdated = state.nodes().find(|node| !node.info.features.contains(FEATURE_GATEWAY_BUDGET));
    match NODE_SETTINGS_SINCE_STATE_11.into_iter().find(is_set).zip(outdated) {
        Some((name, node)) => {
            Err(format!("node {} does not support `{name}`; upgrade the node first", node.info.hostname))
        }
        None => Ok(()),
    }
}

fn record(state: &mut State, name: &str, before: &ManagedCertificate, now: &ManagedCertificate) {
    if now.directory.is_some() && now.content != before.content {
        let left = span(now.expires_at.0.saturating_sub(state.wall.0));
        state.record(
            EventSubject::cluster("gateway"),
            EventKind::CertificateIssued,
            format!("{name}: valid for {left}"),
        );
    } else if let Some(failure) = now.failure.as_ref().filter(|_| now.failure != before.failure) {
        state.record(
            EventSubject::cluster("gateway"),
            EventKind::CertificateFailed,
            format!("{name}: {}", failure.message),
        );
    }
}
