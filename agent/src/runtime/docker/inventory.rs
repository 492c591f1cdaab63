//! Takes the node's inventory: asks Docker for volumes and containers, and looks at their directories on the host.

use bollard::models::EventMessage;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use proto::inventory::{Content, Inventory, is_path};
use proto::label;
use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::time::Duration;
use tokio::task::spawn_blocking;

use super::super::translate::inventory::{Draft, draft};
use super::super::{DataHint, Identity, RuntimeError, Scope};
use super::DockerRuntime;
use crate::host_path::{Look, look_at};

/// Volumes inspected, or host paths looked at, at once.
const AT_ONCE: usize = 8;
/// A host path whose file system is silent for so long, such as a hung NFS mount, is taken to exist and to have data.
const PATH_WITHIN: Duration = Duration::from_secs(5);
const ACTIONS: [&str; 7] = ["create", "destroy", "mount", "unmount", "start", "die", "rename"];

impl DockerRuntime {
    pub(super) async fn take_inventory(
        &self,
        identity: &Identity,
        asked: &BTreeSet<String>,
        scope: Scope,
    ) -> Result<Inventory, RuntimeError> {
        let (volumes, filters) = match scope {
            Scope::All => (self.all_volumes().await?, HashMap::new()),
            Scope::Asked => {
                let names = Vec::from_iter(asked.iter().filter(|name| !is_path(name)).cloned());
                let looks = stream::iter(names).map(|name| async move { self.volume(&name).await });
                let volumes: Vec<_> = looks.buffered(AT_ONCE).try_collect().await?;
                let running = ["running", "paused", "restarting"].map(str::to_owned).to_vec();
                (volumes.into_iter().flatten().collect(), HashMap::from([("status".to_owned(), running)]))
            }
        };
        let Draft { mut inventory, directories } = draft(identity, asked, volumes, &self.listed(filters).await?);
        if scope == Scope::Asked {
            inventory.compose.clear();
            inventory.found.retain(|name, _| asked.contains(name));
        }
        let paths = Vec::from_iter(inventory.found.keys().filter(|name| is_path(name)).cloned());
        let looks = stream::iter(paths).map(|path| async move { (path.clone(), self.look_at_path(path).await) });
        let mut contents: Vec<(String, Look)> = looks.buffer_unordered(AT_ONCE).collect().await;
        // The agent may not see Docker's directory, so a volume is never absent for that.
        let is_empty = |dir: &Path| look_at(dir).content == Content::Empty;
        let empty = move || Vec::from_iter(directories.into_iter().filter(|(_, dir)| is_empty(dir)));
        let empty = spawn_blocking(empty).await.into_iter().flatten();
        contents.extend(empty.map(|(name, _)| (name, Look { content: Content::Empty, directory_id: 0 })));
        for (name, Look { content, directory_id }) in contents {
            if content == Content::Absent {
                inventory.found.remove(&name);
            } else if let Some(found) = inventory.found.get_mut(&name) {
                found.directory_id = directory_id;
                found.is_empty = content == Content::Empty && !found.has_running_writer();
            }
        }
        Ok(inventory)
    }

    /// A stalled path is not looked at again until it has answered, since each look occupies a thread.
    async fn look_at_path(&self, path: String) -> Look {
        if self.shared.stalled_paths.lock().contains(&path) {
            return Look::UNKNOWN;
        }
        let own = path.clone();
        let mut look = spawn_blocking(move || look_at(Path::new(&own)));
        if let Ok(look) = tokio::time::timeout(PATH_WITHIN, &mut look).await {
            return look.unwrap_or(Look::UNKNOWN);
        }
        self.shared.stalled_paths.lock().insert(path.clone());
        let runtime = self.clone();
        tokio::spawn(async move {
            let _ = look.await;
            runtime.shared.stalled_paths.lock().remove(&path);
        });
        Look::UNKNOWN
    }

    pub(super) async fn data_events(&self) -> Result<BoxStream<'static, DataHint>, RuntimeError> {
        let filters = HashMap::from([
            ("type".to_owned(), ["volume", "container"].map(str::to_owned).to_vec()),
            ("event".to_owned(), ACTIONS.map(str::to_owned).to_vec()),
        ]);
        let (docker, options) = self.prepare_events(filters).await?;
        let events = docker.events(Some(options)).take_while(|event| std::future::ready(event.is_ok()));
        let runtime = self.clone();
        Ok(events.then(move |event| runtime.clone().hint_of(event.unwrap_or_default())).boxed())
    }

    async fn hint_of(self, event: EventMessage) -> DataHint {
        let actor = event.actor.unwrap_or_default();
        if actor.attributes.is_some_and(|attributes| attributes.contains_key(label::TASK)) {
            return DataHint::Task;
        }
        // Docker 20.10 announces an exit while it still lists the container as running, and no further event may follow.
        // An inspection waits for the container's lock, and so for the list.
        if let (Some("die"), Some(id)) = (event.action.as_deref(), actor.id) {
            let _ = self.inspect_fully(&id).await;
        }
        DataHint::Any
    }
}
