//! Fetches names from the cluster for tab completion, with a short timeout.
//!
//! Never prints or fails: without an answer there are no candidates.

use std::path::PathBuf;
use std::time::Duration;

use proto::v1;

use crate::args::{InProject, Target};
use crate::manifest_loader;
use crate::name::Scope;
use crate::session::Session;

/// How long a person who pressed Tab is kept waiting for names.
const DEADLINE: Duration = Duration::from_millis(700);

/// The cluster state from which completions are taken.
#[derive(Debug, Default)]
pub struct ClusterNames {
    pub snapshot: v1::Snapshot,
    /// The default project, from the command line or the working directory.
    pub scope: Scope,
}

/// Queries the cluster that the command line being completed selects.
pub fn fetch_cluster_names(line: &[String]) -> Option<ClusterNames> {
    let target = Target {
        socket: value(line, &["--socket"]).or_else(|| environment("WHERRY_SOCKET")).map(PathBuf::from),
        cluster: value(line, &["--cluster"]).or_else(|| environment("WHERRY_DEV")),
        context: value(line, &["--context"]).or_else(|| environment("WHERRY_CONTEXT")),
    };
    let session = Session::of_process(target).ok()?;
    let scope = manifest_loader::scope(&session, &InProject { project: value(line, &["--project", "-p"]) });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    let answer = runtime.block_on(async {
        let ask = async { session.client().await.ok()?.snapshot("", 0).await.ok() };
        tokio::time::timeout(DEADLINE, ask).await.ok().flatten()
    });
    Some(ClusterNames { snapshot: answer?, scope })
}

/// This user's dev clusters, from the state directory.
pub fn dev_clusters() -> Vec<String> {
    crate::paths::Places::of_process().dev_names()
}

fn environment(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The value of an option: `--option VALUE`, `--option=VALUE`, `-oVALUE`.
pub(super) fn value(line: &[String], options: &[&str]) -> Option<String> {
    let mut words = line.iter();
    while let Some(word) = words.next() {
        for option in options {
            match word.strip_prefix(option) {
                Some("") => return words.next().filter(|value| !value.is_empty()).cloned(),
                Some(rest) if option.starts_with("--") => {
                    if let Some(value) = rest.strip_prefix('=') {
                        return Some(value.to_owned());
                    }
                }
                Some(rest) => return Some(rest.trim_start_matches('=').to_owned()),
                None => {}
            }
        }
    }
    None
}
