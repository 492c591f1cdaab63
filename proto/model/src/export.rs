//! Exports: the OTLP receivers that get logs, events, metrics and traces, and what nodes report about them.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::id::{BlobDigest, ProjectName, ServiceKey};
use crate::revision::Wall;

pub const EXPORTS_MAX: usize = 16;
pub const EXCLUDED_MAX: usize = 64;
/// A receiver's CA certificates, or a file of its headers.
pub const RECEIVER_BYTES_MAX: usize = 256 * 1024;
/// `Export::sample_ppm` for every request.
pub const SAMPLE_ALL_PPM: u32 = 1_000_000;
pub const SAMPLE_DEFAULT_PPM: u32 = 10_000;

/// By name.
pub type Exports = BTreeMap<String, Export>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Signal {
    Logs,
    /// The leader sends these, as log records. Nodes send the others.
    Events,
    Metrics,
    Traces,
}

impl Signal {
    pub const ALL: [Signal; 4] = [Signal::Logs, Signal::Events, Signal::Metrics, Signal::Traces];

    pub fn name(self) -> &'static str {
        match self {
            Signal::Logs => "logs",
            Signal::Events => "events",
            Signal::Metrics => "metrics",
            Signal::Traces => "traces",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Export {
    /// A sealed blob that holds its `Receiver` as JSON.
    pub receiver: BlobDigest,
    pub signals: BTreeSet<Signal>,
    /// `None` for the whole cluster.
    pub project: Option<ProjectName>,
    /// Services of which nothing is sent, such as the collector itself.
    pub excluded: BTreeSet<ServiceKey>,
    /// How many of a million gateway requests get a span.
    pub sample_ppm: u32,
    /// The lines of a stack trace become one record. Since State version 12.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub multiline: bool,
    /// When it was added; earlier log lines are not sent. A replacement keeps this time, and so the nodes' positions.
    pub since: Wall,
    /// When it last began to cover more logs. Containers that it did not cover before are read from then on.
    pub widened: Wall,
}

impl Export {
    pub fn covers(&self, signal: Signal, service: &ServiceKey) -> bool {
        self.signals.contains(&signal)
            && self.project.as_ref().is_none_or(|project| *project == service.project)
            && !self.excluded.contains(service)
    }
}

/// Where and how to send. It holds secrets, and is never written to a node's disk.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct Receiver {
    /// Without `/v1/logs` and the like, and without a trailing slash.
    pub url: String,
    pub headers: BTreeMap<String, String>,
    /// CA certificates in PEM, trusted instead of the host's. Empty for the host's.
    pub ca: String,
    pub aws: Option<AwsSigning>,
}

/// What AWS Signature Version 4 needs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct AwsSigning {
    pub region: String,
    /// `logs`, `xray` or `monitoring`.
    pub service: String,
    pub access_key_id: String,
    pub secret_access_key: String,
    /// Empty for keys that do not expire.
    pub session_token: String,
}

impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receiver").finish_non_exhaustive()
    }
}

impl fmt::Debug for AwsSigning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AwsSigning").finish_non_exhaustive()
    }
}

/// How one sender fares with one export. Each change enters the log, so it holds nothing that changes while all is well.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct ExportStatus {
    /// The `Export::since` that this is about.
    pub since: Wall,
    /// Why sending fails now; empty if it does not.
    pub problem: String,
    /// How many log lines or events are known to be lost.
    pub lost_records: u64,
    /// How often some were lost whose number is unknown.
    pub gaps: u64,
    /// What the latest loss was, as a clause: "Docker rotated the log of shop/web.1 before it was sent".
    pub last_loss: String,
    pub last_loss_at: Wall,
}
