//! Tells a restored cluster what this node runs: its last assignments and endpoints, its statuses and its volumes.

use std::sync::Arc;
use std::time::Duration;

use proto::peer::explain_status;
use proto::v1;

use super::Session;
use crate::fingerprint::fingerprint;

const ANSWER_WITHIN: Duration = Duration::from_secs(20);

impl Session {
    /// After a failure the server asks again.
    pub(super) async fn report_inventory(&self) {
        let Some(set) = self.accepted.borrow().clone() else { return };
        let volumes = match self.logs.runtime().named_volumes(set.cluster).await {
            Ok(volumes) => volumes,
            Err(error) => return tracing::error!(%error, "cannot report this node's volumes"),
        };
        let ledger = Arc::clone(&self.ledger);
        // Statuses that are not on disk yet are still in the outbox.
        let memory = tokio::task::spawn_blocking(move || ledger.memory().ok()?.whole()).await;
        let memory = memory.ok().flatten().unwrap_or_default();
        let (engine, advertised) = self.facts();
        let inventory = v1::Inventory {
            node: Some((&fingerprint(self.node, engine.as_ref(), &self.labels, &advertised)).into()),
            assignments: Some((&*set).into()),
            endpoints: Some((&**self.endpoints.borrow()).into()),
            volumes: volumes.into_iter().map(|(name, labels)| (name, v1::VolumeLabels { labels })).collect(),
            statuses: memory.tasks.iter().map(|(id, task)| (id.0, (&task.status).into())).collect(),
        };
        match tokio::time::timeout(ANSWER_WITHIN, self.link.client().report_inventory(inventory)).await {
            Ok(Ok(_)) => tracing::info!(tasks = set.tasks.len(), "reported this node's tasks to the restored cluster"),
            Ok(Err(status)) => tracing::error!(error = explain_status(&status), "cannot report this node's tasks"),
            Err(_) => tracing::warn!(
                "cannot report this node's tasks to the restored cluster: the server did not answer in time; \
                 the agent will retry"
            ),
        }
    }
}
