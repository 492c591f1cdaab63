//! Commands that run inside a container beside its own process: after its start, and before its stop.
//!
//! Part of `ContainerSpec`; results are reported in the task's status. Compose Specification, section 05.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use super::is_default;

/// A container's lifecycle hooks. Each list runs in order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Hooks {
    /// Run once its process runs; the task is not ready before they have succeeded.
    #[serde(default, skip_serializing_if = "is_default")]
    pub post_start: Vec<Hook>,
    /// Run before the stop signal, within the stop grace period.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pre_stop: Vec<Hook>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Hook {
    /// Program and arguments.
    pub command: Vec<String>,
    /// `UID[:GID]` or names; `None`: the container's own.
    #[serde(default, skip_serializing_if = "is_default")]
    pub user: Option<String>,
    /// `None`: the container's own.
    #[serde(default, skip_serializing_if = "is_default")]
    pub working_dir: Option<String>,
    /// Variables that add to or override the container's.
    #[serde(default, skip_serializing_if = "is_default")]
    pub environment: BTreeMap<String, String>,
    /// Run with full root privileges on the host.
    #[serde(default, skip_serializing_if = "is_default")]
    pub privileged: bool,
}
