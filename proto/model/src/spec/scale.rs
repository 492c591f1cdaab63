//! Autoscaling: `x-wherry.scale`.

use serde::{Deserialize, Serialize};

const IDLE_DEFAULT_MS: u64 = 300_000;
const SHRINK_AFTER_DEFAULT_MS: u64 = 300_000;

/// The range of a service's replica count, and the load that one replica should carry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct ScaleSpec {
    /// With 0, the service sleeps while it is idle.
    pub min: u32,
    pub max: u32,
    /// Thousandths of a core.
    pub cpu_millis: Option<u64>,
    /// Requests in flight through the gateway.
    pub requests: Option<u32>,
    pub metric: Option<ScaleMetric>,
    pub idle_ms: Option<u64>,
    pub shrink_after_ms: Option<u64>,
}

/// A number for the whole service, such as a queue's length, which any of its tasks reports over HTTP.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScaleMetric {
    pub port: u16,
    pub path: String,
    /// A metric in Prometheus' text format. Without it, the whole body is the number.
    pub name: Option<String>,
    /// How much of it one replica should handle.
    pub target: u32,
}

impl ScaleSpec {
    /// How long nobody must have used the service before it sleeps.
    pub fn idle_ms(&self) -> u64 {
        self.idle_ms.unwrap_or(IDLE_DEFAULT_MS)
    }

    /// How long the load must have been low before replicas are removed.
    pub fn shrink_after_ms(&self) -> u64 {
        self.shrink_after_ms.unwrap_or(SHRINK_AFTER_DEFAULT_MS)
    }

    pub fn has_target(&self) -> bool {
        self.cpu_millis.is_some() || self.requests.is_some() || self.metric.is_some()
    }

    /// The nearest count within the range.
    pub fn limit(&self, replicas: u32) -> u32 {
        replicas.min(self.max).max(self.min)
    }
}
