//! Chooses where the TXT record of a DNS challenge goes, publishes it there, and removes it afterwards.
//!
//! A record in the cluster's own zone ends with its order. One at Cloudflare is in State before it is created, and
//! `sweep` deletes it once no order needs it, whichever leader that falls to.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use proto::zone::{TxtRecord, is_in_zone};
use tokio::time::{sleep, timeout};

use super::cloudflare::{Cloudflare, HostedZone};
use super::{CertificateStore, Failure, dns_hook};
use crate::dns_lookup;
use crate::engine::model::gateway::{ChallengeRecord, GatewayChange};
use crate::engine::networking::zone::is_preferred_for_challenges;

/// After this, the authority is asked anyway: a network may keep the leader from asking name servers.
const SERVED_WITHIN: Duration = Duration::from_secs(90);
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Cloudflare's other locations may be a little behind the one that answers the leader.
const LOCATIONS_FOLLOW_WITHIN: Duration = Duration::from_secs(5);
/// The first and the longest pause after a record could not be deleted.
const SWEEP_PAUSES: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(3_600)];

pub(super) enum Publisher {
    /// With the record's name, which may be the target of a CNAME.
    Zone(String),
    Cloudflare(Cloudflare, HostedZone),
    Hook,
}

fn record_name(name: &str) -> String {
    format!("_acme-challenge.{}", name.trim_start_matches("*."))
}

impl Publisher {
    pub(super) async fn choose(store: &CertificateStore, name: &str) -> Result<Publisher, Failure> {
        let (state, record) = (store.state(), record_name(name));
        let zone = state.gateway().settings.zone.as_ref();
        let in_zone = match zone {
            Some(zone) if is_in_zone(&record, zone) => Some(record.clone()),
            Some(zone) => {
                let target = Box::pin(dns_lookup::alias(&record)).await;
                let target = target.inspect_err(|error| tracing::warn!(%error, "cannot look for a CNAME of {record}"));
                target.ok().flatten().filter(|target| is_in_zone(target, zone))
            }
            None => None,
        };
        let failures = store.get(name)?.failure.map_or(0, |failure| failure.in_a_row);
        if let Some(target) = in_zone.as_ref().filter(|_| is_preferred_for_challenges(&state, failures)) {
            return Ok(Publisher::Zone(target.clone()));
        }
        let mut at_cloudflare = "set `acme-cloudflare-token` if Cloudflare hosts the domain";
        if let Some(api) = Cloudflare::of(store)? {
            match api.zone_of(&record).await? {
                Some(hosted) => return Ok(Publisher::Cloudflare(api, hosted)),
                None => at_cloudflare = "give `acme-cloudflare-token` access to the domain",
            }
        }
        match (dns_hook::missing(&store.data_dir), in_zone) {
            (None, _) => Ok(Publisher::Hook),
            (Some(_), Some(target)) => Ok(Publisher::Zone(target)),
            (Some(hook), None) => {
                let by_zone = match zone {
                    Some(zone) => format!("make {record} a CNAME for _acme-challenge.{zone}"),
                    None => "delegate a `zone` to the cluster".to_owned(),
                };
                Err(format!(
                    "a DNS challenge needs a TXT record; {by_zone}, {at_cloudflare}, or install the program {} on every \
                     server",
                    hook.display()
                )
                .into())
            }
        }
    }

    /// Returns when the name servers should have the record.
    pub(super) async fn publish(&self, store: &CertificateStore, name: &str, value: &str) -> Result<(), Failure> {
        let txt = |name: String| TxtRecord { name, value: value.to_owned() };
        match self {
            Publisher::Hook => dns_hook::run(&store.data_dir, "present", &record_name(name), value).await,
            Publisher::Zone(target) => {
                let record = txt(target.clone());
                note(store, name, ChallengeRecord::Zone(record.clone())).await?;
                store.until_nodes_have(|table| table.zone.iter().any(|zone| zone.challenges.contains(&record))).await;
                Ok(())
            }
            Publisher::Cloudflare(api, hosted) => {
                let record = txt(record_name(name));
                note(store, name, ChallengeRecord::Cloudflare(record.clone())).await?;
                api.create(hosted, &record).await?;
                if timeout(SERVED_WITHIN, Box::pin(until_served(&hosted.name_servers, &record))).await.is_err() {
                    tracing::warn!(name, "Cloudflare's name servers do not show the challenge; trying anyway");
                }
                sleep(LOCATIONS_FOLLOW_WITHIN).await;
                Ok(())
            }
        }
    }

    pub(super) async fn clean_up(&self, store: &CertificateStore, name: &str, value: &str) {
        if matches!(self, Publisher::Hook)
            && let Err(error) = dns_hook::run(&store.data_dir, "cleanup", &record_name(name), value).await
        {
            tracing::warn!(
                name, %error,
                "cannot remove the TXT record of a DNS challenge; the certificate is not affected, and you \
                 can delete the record at your DNS provider"
            );
        }
    }
}

async fn note(store: &CertificateStore, name: &str, record: ChallengeRecord) -> Result<(), Failure> {
    store.update(name, |current| current.order.iter_mut().for_each(|order| order.record = Some(record.clone()))).await
}

async fn until_served(servers: &[String], record: &TxtRecord) {
    loop {
        let mut asking = Vec::new();
        for server in servers.iter().take(4) {
            asking.push(dns_lookup::has_text(server, &record.name, &record.value));
        }
        if join_all(asking).await.into_iter().all(|has| has.unwrap_or(false)) {
            return;
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Deletes the records at Cloudflare that no order needs. One that cannot be deleted holds up no other.
pub(super) async fn sweep(store: Arc<CertificateStore>) {
    let (mut states, mut pause) = (store.raft.state(), SWEEP_PAUSES[0]);
    while states.wait_for(|state| !state.gateway().leftover_records().is_empty()).await.is_ok() {
        let left: Vec<TxtRecord> = store.state().gateway().leftover_records().into_iter().cloned().collect();
        let mut has_failed = false;
        for record in left {
            if let Err(error) = Box::pin(delete(&store, &record)).await {
                tracing::warn!(name = record.name, %error, "cannot delete a challenge at Cloudflare; trying again later");
                has_failed = true;
            }
        }
        if has_failed {
            sleep(pause).await;
        }
        pause = if has_failed { (pause * 2).min(SWEEP_PAUSES[1]) } else { SWEEP_PAUSES[0] };
    }
}

async fn delete(store: &CertificateStore, record: &TxtRecord) -> Result<(), Failure> {
    Cloudflare::of(store)?.ok_or("the token was removed")?.delete(record).await?;
    store.change(GatewayChange::ForgetRecord(record.clone())).await
}
