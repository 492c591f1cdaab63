//! Gets and renews the gateway's certificates while this server leads. `engine::networking::certificates` says what is due.
//!
//! Every step that the next leader must know of is in the log before the authority hears of it.

mod acme;
mod cloudflare;
mod dns_challenge;
mod dns_hook;
mod https_client;
mod local;
mod store;
mod x509;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::engine::networking::certificates::{CertificateStep, next_safe_step, wanted};
use crate::engine::projection::gateway::may_differ;
use crate::http_client::Failure;
use acme::AcmeClient;
pub use acme::eab_key;
pub use store::CertificateStore;
pub use x509::{expiry, uncovered_name};

/// Least time between two looks at State, and the longest while there are certificates.
const LOOK_EVERY: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];
const ORDERS_AT_ONCE: usize = 8;
/// Certificates of the local authority that go into the log together. Each such change sends every node all routes.
const LOCAL_AT_ONCE: usize = 128;

pub async fn run(store: CertificateStore, stop: CancellationToken) {
    let (mut leadership, store) = (store.raft.leadership(), Arc::new(store));
    loop {
        let leads = leadership.borrow_and_update().leading().is_some();
        tokio::select! {
            () = stop.cancelled() => return,
            changed = leadership.changed() => if changed.is_err() { return },
            () = lead(&store), if leads => {}
        }
    }
}

/// Returns when the ACME settings change, which cancels the orders under way.
async fn lead(store: &Arc<CertificateStore>) {
    let (mut states, mut seen) = (store.raft.state(), store.state());
    let acme = Arc::new(AcmeClient::new(Arc::clone(store), seen.gateway().settings.acme.clone()));
    let (mut names, mut jobs) = (wanted(&seen), Jobs { acme, running: BTreeMap::new() });
    let sweep = || AbortOnDropHandle::new(tokio::spawn(dns_challenge::sweep(Arc::clone(store))));
    let _sweeping = seen.gateway().settings.acme.cloudflare_token.is_some().then(sweep);
    loop {
        // Before State is read, so that it holds the results of the jobs that have ended.
        jobs.running.retain(|_, job| !job.is_finished());
        let state = states.borrow_and_update().clone();
        if state.gateway().settings.acme != seen.gateway().settings.acme {
            return;
        } else if may_differ(&seen, &state) {
            names = wanted(&state);
        }
        seen = state;
        let all: BTreeSet<&String> = names.iter().chain(seen.gateway().certificates.keys()).collect();
        let (mut to_issue, mut to_forget) = (Vec::new(), Vec::new());
        let (now, wall) = (store.raft.now().unwrap_or(seen.clock()), store.clock.wall());
        for name in &all {
            match next_safe_step(&seen, name, names.contains(*name), now, wall) {
                _ if jobs.running.contains_key(*name) => {}
                Some(CertificateStep::IssueLocally) => to_issue.push(name.as_str()),
                Some(CertificateStep::Forget) => to_forget.push(name.as_str()),
                Some(step) => jobs.start(name, step == CertificateStep::Order),
                None => {}
            }
        }
        if let Err(error) = Box::pin(change_locally(store, &to_issue, &to_forget)).await {
            tracing::warn!(%error, "cannot store a certificate; trying again");
            sleep(LOOK_EVERY[1]).await;
        }
        sleep(LOOK_EVERY[0]).await;
        tokio::select! {
            _ = states.changed() => {}
            () = sleep(LOOK_EVERY[1]), if !all.is_empty() => {}
        }
    }
}

/// One name that fails keeps no other from its certificate.
async fn change_locally(store: &CertificateStore, to_issue: &[&str], to_forget: &[&str]) -> Result<(), Failure> {
    let mut results = Vec::new();
    for names in to_issue.chunks(LOCAL_AT_ONCE) {
        results.push(local::issue(store, names).await);
    }
    for names in to_forget.chunks(LOCAL_AT_ONCE) {
        results.extend(join_all(names.iter().map(|name| store.set(name, None))).await);
    }
    results.into_iter().collect()
}

/// The talks with the ACME authority that are under way, at most one for each name.
struct Jobs {
    acme: Arc<AcmeClient>,
    running: BTreeMap<String, AbortOnDropHandle<()>>,
}

impl Jobs {
    /// Starts an order, or else asks for a renewal hint if that is due.
    fn start(&mut self, name: &str, is_order: bool) {
        // A domain and its wildcard are proven by one TXT record.
        let shares_record = |other: &String| other.trim_start_matches("*.") == name.trim_start_matches("*.");
        let job = match is_order {
            _ if self.running.len() >= ORDERS_AT_ONCE || self.running.keys().any(shares_record) => return,
            true => tokio::spawn(Arc::clone(&self.acme).order(name.to_owned())),
            false if self.acme.take_hint_turn(name) => {
                tokio::spawn(Arc::clone(&self.acme).follow_hint(name.to_owned()))
            }
            false => return,
        };
        self.running.insert(name.to_owned(), AbortOnDropHandle::new(job));
    }
}
