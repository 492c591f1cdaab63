//! What operators decide about a service beside its spec: that it is stopped, or that it runs once.

use proto_model::id::ServiceName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Lifecycle {
    #[default]
    Started,
    Stopped,
    /// Made by `ctl run`, and in no release.
    OneOff {
        /// It has had its task, and never gets another: a migration must not run twice.
        placed: bool,
        /// How long it stays after its exit.
        keep_ms: u64,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LifecycleAction {
    Stop,
    Start,
    Restart,
}

/// How a one-off service differs from the service that it is made from. See `RunRequest` in `services.proto`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct RunOptions {
    pub command: Vec<String>,
    pub entrypoint: Option<Vec<String>>,
    pub environment: BTreeMap<String, String>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    pub terminal: bool,
    pub stdin: bool,
    pub attach: bool,
    pub keep_ms: u64,
}

impl LifecycleAction {
    /// Such as `stop db, web`.
    pub fn describe<'a>(self, services: impl IntoIterator<Item = &'a ServiceName>) -> String {
        let verb = match self {
            LifecycleAction::Stop => "stop",
            LifecycleAction::Start => "start",
            LifecycleAction::Restart => "restart",
        };
        let names: Vec<&str> = services.into_iter().map(ServiceName::as_str).collect();
        format!("{verb} {}", if names.is_empty() { "all".to_owned() } else { names.join(", ") })
    }
}
