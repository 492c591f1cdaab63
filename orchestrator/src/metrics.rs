//! Writes server metrics to a file for the textfile collector of Prometheus' node exporter (`--metrics-file`).
//!
//! `api/metrics` serves the same text. The file is replaced atomically every ten seconds. Started by `server`.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use proto_metrics::Kind::{self, Counter, Gauge};
use proto_metrics::{Labels, Page};
use tokio_util::sync::CancellationToken;

use crate::raft::{RaftHandle, RaftMetrics};

/// Interval between writes of the file.
const EVERY: Duration = Duration::from_secs(10);

/// Rewrites the file until stopped, then deletes it: stale metrics are worse than none.
pub async fn keep(raft: RaftHandle, file: PathBuf, stop: CancellationToken) {
    let mut failed = false;
    loop {
        let leads = raft.leadership().borrow().leading().is_some();
        let revision = raft.state().borrow().revision();
        let written = write(&file, text(&raft.metrics(), leads, revision.0)).await;
        if let Err(error) = &written
            && !failed
        {
            tracing::warn!(file = %file.display(), %error, "cannot write the metrics file");
        }
        failed = written.is_err();
        tokio::select! {
            () = tokio::time::sleep(EVERY) => {}
            () = stop.cancelled() => break,
        }
    }
    let _ = tokio::fs::remove_file(&file).await;
}

async fn write(file: &Path, text: String) -> std::io::Result<()> {
    let mut unfinished = file.as_os_str().to_owned();
    unfinished.push(".tmp");
    tokio::fs::write(&unfinished, text).await?;
    // The node exporter runs as another user, and the metrics are not secret.
    tokio::fs::set_permissions(&unfinished, std::fs::Permissions::from_mode(0o644)).await?;
    tokio::fs::rename(&unfinished, file).await
}

/// A metric's name, help text, type and value.
struct Metric(&'static str, &'static str, Kind, f64);

/// Renders the metrics in Prometheus' text format.
pub(crate) fn text(raft: &RaftMetrics, leads: bool, revision: u64) -> String {
    let number = |n: u64| n as f64;
    let seconds = |us: u64| us as f64 / 1e6;
    let metrics = [
        Metric("wherry_server_leads", "1 if this server is the leader.", Gauge, number(u64::from(leads))),
        Metric(
            "wherry_server_votes",
            "1 if this server votes in leader elections.",
            Gauge,
            number(u64::from(raft.voters.contains(&raft.id))),
        ),
        Metric("wherry_leader_known", "1 if a leader is known.", Gauge, number(u64::from(raft.leader.is_some()))),
        Metric("wherry_voters", "Number of voting servers.", Gauge, raft.voters.len() as f64),
        Metric("wherry_raft_term", "The current Raft term.", Counter, number(raft.term)),
        Metric(
            "wherry_raft_last_log_index",
            "Index of the last log entry on disk.",
            Gauge,
            number(raft.last_log.unwrap_or(0)),
        ),
        Metric(
            "wherry_raft_applied_index",
            "Index of the last committed log entry that was applied to the cluster state.",
            Gauge,
            number(raft.applied.unwrap_or(0)),
        ),
        Metric(
            "wherry_state_mismatches",
            "Number of servers whose cluster state differs from this server's state.",
            Gauge,
            number(raft.state_mismatches),
        ),
        Metric(
            "wherry_state_revision",
            "Revision of the cluster state. It grows with each command, and skips ahead after an election or the loss of a node.",
            Counter,
            number(revision),
        ),
        Metric(
            "wherry_commands_passed_on_total",
            "Number of operator commands that were forwarded to the leader and got a response.",
            Counter,
            number(raft.passed_on),
        ),
        Metric(
            "wherry_raft_syncs_total",
            "Number of times the Raft log was synced to disk since startup.",
            Counter,
            number(raft.sync.count),
        ),
        Metric(
            "wherry_raft_sync_median_seconds",
            "Median duration of the last 256 disk syncs.",
            Gauge,
            seconds(raft.sync.p50_us),
        ),
        Metric(
            "wherry_raft_sync_p99_seconds",
            "99th percentile of the duration of the last 256 disk syncs.",
            Gauge,
            seconds(raft.sync.p99_us),
        ),
    ];
    let of_leader = raft.quorum_ack_age_ms.filter(|_| leads).map(|ms| {
        let help = "Time since a majority of the servers last responded to this leader.";
        Metric("wherry_raft_majority_answered_seconds", help, Gauge, ms as f64 / 1e3)
    });
    let (mut page, labels) = (Page::default(), Labels::of("server", raft.id));
    for Metric(name, help, kind, value) in metrics.into_iter().chain(of_leader) {
        page.family(name, kind, help).sample(&labels, value);
    }
    page.into_text()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proto::id::ServerId;

    use super::*;
    use crate::raft::SyncLatency;

    #[test]
    fn the_figures_of_a_leader() {
        let raft = RaftMetrics {
            id: ServerId(0xab),
            term: 7,
            leader: None,
            members: Vec::new(),
            voters: BTreeSet::from([ServerId(0xab)]),
            last_log: Some(12),
            applied: Some(11),
            snapshot: None,
            purged: None,
            quorum_ack_age_ms: Some(250),
            passed_on: 5,
            state_mismatches: 0,
            sync: SyncLatency { last_us: 1, p50_us: 1_500, p99_us: 20_000, count: 9 },
        };
        let text = text(&raft, true, 33);
        for line in [
            "# TYPE wherry_raft_term counter",
            "wherry_server_leads{server=\"00000000000000ab\"} 1",
            "wherry_raft_applied_index{server=\"00000000000000ab\"} 11",
            "wherry_commands_passed_on_total{server=\"00000000000000ab\"} 5",
            "wherry_state_revision{server=\"00000000000000ab\"} 33",
            "wherry_raft_sync_median_seconds{server=\"00000000000000ab\"} 0.0015",
            "wherry_raft_majority_answered_seconds{server=\"00000000000000ab\"} 0.25",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
        }
    }
}
