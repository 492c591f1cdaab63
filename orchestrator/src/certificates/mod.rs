//! Gets and renews the gateway's certificates while this server leads. `engine::certificates` says what is due.
//!
//! Every step that the next leader must know of is in the log before the authority hears of it.

mod acme;
mod dns_hook;
mod https_client;
mod local;
mod store;
mod x509;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::engine::certificates::{CertificateStep, next_step, wanted};
use crate::engine::gateway::may_differ;
use crate::http_client::Failure;
use acme::AcmeClient;
pub use store::CertificateStore;
pub use x509::{expiry, uncovered_name};

/// Least time between two looks at State, and the longest while there are certificates.
const LOOK_EVERY: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];
const ORDERS_AT_ONCE: usize = 8;
const HINTS_EVERY: Duration = Duration::from_secs(6 * 3_600);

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
    let (mut names, mut jobs) = (wanted(&seen), Jobs { acme, running: BTreeMap::new(), hints_asked: BTreeMap::new() });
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
        jobs.hints_asked.retain(|_, at| at.elapsed() < HINTS_EVERY);
        for name in &all {
            if let Some(step) = next_step(seen.gateway(), name, names.contains(*name), store.clock.wall())
                && let Err(error) = jobs.take(store, name, step).await
            {
                tracing::warn!(name, %error, "cannot store a certificate; trying again");
                sleep(LOOK_EVERY[1]).await;
            }
        }
        sleep(LOOK_EVERY[0]).await;
        tokio::select! {
            _ = states.changed() => {}
            () = sleep(LOOK_EVERY[1]), if !all.is_empty() => {}
        }
    }
}

/// At most one for each name.
struct Jobs {
    acme: Arc<AcmeClient>,
    running: BTreeMap<String, AbortOnDropHandle<()>>,
    hints_asked: BTreeMap<String, Instant>,
}

impl Jobs {
    async fn take(&mut self, store: &CertificateStore, name: &str, step: CertificateStep) -> Result<(), Failure> {
        // A domain and its wildcard are proven by one TXT record.
        let shares_record = |other: &String| other.trim_start_matches("*.") == name.trim_start_matches("*.");
        let job = match step {
            _ if self.running.contains_key(name) => return Ok(()),
            CertificateStep::IssueLocally => return local::issue(store, name).await,
            CertificateStep::Forget => return store.set(name, None).await,
            _ if self.running.len() >= ORDERS_AT_ONCE || self.running.keys().any(shares_record) => return Ok(()),
            CertificateStep::Order => tokio::spawn(Arc::clone(&self.acme).order(name.to_owned())),
            CertificateStep::FollowHints if self.hints_asked.contains_key(name) => return Ok(()),
            CertificateStep::FollowHints => {
                self.hints_asked.insert(name.to_owned(), Instant::now());
                tokio::spawn(Arc::clone(&self.acme).follow_hint(name.to_owned()))
            }
        };
        self.running.insert(name.to_owned(), AbortOnDropHandle::new(job));
        Ok(())
    }
}
