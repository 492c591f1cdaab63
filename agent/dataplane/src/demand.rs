//! Which services have a `LoadPolicy`, and which of them clients have asked for. The forwarder, the gateway and
//! `network/dial_log` write here, and `meter` reads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use proto::id::ServiceKey;
use proto::load::{LoadPolicy, WAKE_WITHIN_MS};
use proto::sync::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

pub const WAKE_WITHIN: Duration = Duration::from_millis(WAKE_WITHIN_MS);

pub type LoadPolicies = imbl::OrdMap<ServiceKey, Arc<LoadPolicy>>;

#[derive(Debug, Default)]
pub struct Demand {
    pub(crate) policies: watch::Sender<LoadPolicies>,
    /// Why calls to service addresses are not noticed; empty if they are.
    pub(crate) problem: watch::Sender<String>,
    /// Notified at the first client of a sleeping service.
    pub(crate) urgent: Notify,
    asked: Mutex<BTreeMap<ServiceKey, Instant>>,
}

impl Demand {
    /// Records that a client wants the service, if that can sleep.
    pub(crate) fn note(&self, key: &ServiceKey) {
        let Some(is_asleep) = self.policies.borrow().get(key).filter(|p| p.can_sleep).map(|p| p.is_asleep) else {
            return;
        };
        if self.asked.lock().insert(key.clone(), Instant::now()).is_none() && is_asleep {
            self.urgent.notify_one();
        }
    }

    /// The sleeping services that a client may still wait for. They stay listed, since a report can be lost.
    pub(crate) fn to_wake(&self, policies: &LoadPolicies) -> Vec<ServiceKey> {
        let mut asked = self.asked.lock();
        asked.retain(|_, at| at.elapsed() < WAKE_WITHIN);
        asked.keys().filter(|key| is_asleep(policies, key)).cloned().collect()
    }

    /// The other services that were asked for since the last call.
    pub(crate) fn take_used(&self, policies: &LoadPolicies) -> BTreeSet<ServiceKey> {
        self.asked.lock().extract_if(.., |key, _| !is_asleep(policies, key)).map(|(key, _)| key).collect()
    }
}

fn is_asleep(policies: &LoadPolicies, key: &ServiceKey) -> bool {
    policies.get(key).is_some_and(|policy| policy.is_asleep)
}
