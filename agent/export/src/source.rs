//! A container as a source of records: whose it is, and where Docker writes its log.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::path::{Path, PathBuf};

use proto_model::export::{Export, Signal};
use proto_model::id::{ServiceKey, ServiceName, Slot, TaskId};
use proto_otlp::KeyValue;
use serde::{Deserialize, Serialize};

use crate::entry::Format;

/// By container id.
pub type Sources = BTreeMap<String, Source>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    pub origin: Origin,
    pub task: TaskId,
    /// The error says why the log cannot be read.
    pub files: Result<LogFiles, String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub container: String,
    pub service: ServiceKey,
    pub slot: Slot,
    /// For a job's run or a one-off task, the job or service that it was made from.
    pub run_of: Option<ServiceName>,
}

impl Origin {
    /// Excluding a job or a service also excludes its runs.
    pub fn is_covered(&self, export: &Export, signal: Signal) -> bool {
        let is_parent =
            |key: &ServiceKey| key.project == self.service.project && self.run_of.as_ref() == Some(&key.service);
        export.covers(signal, &self.service) && !export.excluded.iter().any(is_parent)
    }

    /// Stores index the service's name and instance, so these stay the same from one update or run to the next.
    pub fn attributes(&self, host: &str) -> Vec<KeyValue> {
        let own = &self.service.service;
        let name = self.run_of.as_ref().unwrap_or(own);
        let always = [
            KeyValue::text("service.name", name.as_str()),
            KeyValue::text("service.namespace", self.service.project.as_str()),
            KeyValue::text("service.instance.id", format!("{name}.{}", self.slot)),
            KeyValue::text("host.name", host),
            KeyValue::text("container.id", &self.container),
        ];
        always.into_iter().chain((name != own).then(|| KeyValue::text("wherry.run", own.as_str()))).collect()
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.service, self.slot)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogFiles {
    container_dir: PathBuf,
    /// The file that Docker writes to. Older ones add `.1`, `.2` and so on, and `.gz` if they are compressed.
    pub(crate) path: PathBuf,
    pub(crate) format: Format,
    /// How many files Docker keeps.
    pub(crate) max_files: usize,
}

impl LogFiles {
    /// `dir` is the container's directory in Docker's data root; `driver` and `options` are its log settings.
    pub fn locate(dir: &Path, driver: &str, options: &HashMap<String, String>) -> Result<LogFiles, String> {
        let count = |option, default| options.get(option).and_then(|n: &String| n.parse().ok()).unwrap_or(default);
        let is_uncached = options.get("cache-disabled").is_some_and(|flag| flag.starts_with(['t', 'T', '1']));
        let id = dir.file_name().unwrap_or_default().display();
        let (name, format, max_files) = match driver {
            "json-file" => (format!("{id}-json.log"), Format::Json, count("max-file", 1)),
            "local" => ("local-logs/container.log".to_owned(), Format::Local, count("max-file", 5)),
            // Docker keeps a cache only for drivers that it cannot read from.
            "awslogs" | "fluentd" | "gcplogs" | "gelf" | "splunk" | "syslog" if !is_uncached => {
                ("container-cached.log".to_owned(), Format::Local, count("cache-max-file", 5))
            }
            _ => {
                return Err(format!(
                    "the container's log driver is {driver:.60}; use json-file or local, or exclude the service from the \
             export"
                ));
            }
        };
        let all = dir.parent().unwrap_or(dir);
        std::fs::read_dir(all).map_err(|error| format!("{}: {error}", all.display()))?;
        Ok(LogFiles { container_dir: dir.to_owned(), path: dir.join(name), format, max_files })
    }

    /// Whether the container was removed. A data root that is not mounted yet does not count.
    pub fn is_removed(&self) -> bool {
        matches!(self.container_dir.try_exists(), Ok(false)) && self.container_dir.parent().is_some_and(Path::exists)
    }

    /// When the newest file was last written to; `None` if it is empty or missing.
    pub fn written_at(&self) -> Option<std::time::SystemTime> {
        self.path.metadata().ok().filter(|file| file.len() > 0)?.modified().ok()
    }

    pub fn moved_to(&self, dir: &Path) -> LogFiles {
        LogFiles { path: dir.join(self.path.file_name().unwrap_or_default()), ..self.clone() }
    }
}
