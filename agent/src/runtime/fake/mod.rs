//! An in-memory `ContainerRuntime` for the simulator and for tests of the worker and the prober.
//!
//! Deterministic: ids and pids are counters, the test sets the wall time, and all exits and faults are scripted. Waits
//! use Tokio's timers, so paused time drives them.

mod world;

use super::{
    Container, ContainerRuntime, CreateRequest, Created, EngineInfo, ExecOutcome, Hint, Identity, ImageInfo, LogChunk,
    LogQuery, RuntimeError,
};
use super::{DataHint, Scope};
use async_trait::async_trait;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use proto::assignment::NodeNetwork;
use proto::id::TaskId;
use proto::inventory::{Found, Inventory, is_path};
use proto::login::RegistryAccess;
use proto::needs::Grants;
use proto::revision::Wall;
use proto::spec::ContainerSpec;
use proto::sync::Mutex;
use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use world::World;

const DATA_HINT_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs, reason = "named as in `ContainerRuntime`")]
pub enum CallKind {
    Info,
    EnsureNetwork,
    RemoveNetwork,
    Image,
    Pull,
    Admits,
    Create,
    Start,
    Stop,
    Remove,
    Rename,
    List,
    Inspect,
    Events,
    Exec,
    Logs,
    RemoveVolume,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call {
    pub kind: CallKind,
    /// The container name, volume name or image reference; empty for calls about the engine itself.
    pub subject: String,
}

/// A fault to inject into a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// The call has no effect and returns this error.
    Fails(RuntimeError),
    /// The call takes effect but still returns this error.
    FailsAfter(RuntimeError),
    /// The call has no effect and never returns.
    Hangs,
    /// The call takes effect but never returns.
    HangsAfter,
    /// The call has no effect and returns `RuntimeError::Nonsense`.
    Nonsense,
}

/// The scripted result of an exec.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExecScript {
    /// The command exits immediately.
    Ends(ExecOutcome),
    /// The command times out and is killed.
    Hangs,
    /// The exec call returns this error.
    Fails(RuntimeError),
}

/// Clones share the same state.
#[derive(Debug, Clone, Default)]
pub struct FakeRuntime {
    world: Arc<Mutex<World>>,
}

impl FakeRuntime {
    /// An engine without images, networks and containers.
    pub fn new() -> FakeRuntime {
        FakeRuntime::default()
    }

    fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock()
    }

    pub fn set_now(&self, now: Wall) {
        self.world().now = now;
    }

    /// Adds an image to the local store.
    pub fn add_image(&self, reference: &str, info: ImageInfo) {
        self.world().images.insert(reference.to_owned(), info);
    }

    /// Makes an image available for pulling.
    pub fn add_to_registry(&self, reference: &str, info: ImageInfo) {
        self.world().registry.insert(reference.to_owned(), info);
    }

    pub fn remove_image(&self, reference: &str) {
        self.world().images.remove(reference);
    }

    pub fn volumes(&self) -> Vec<String> {
        self.world().volumes.iter().cloned().collect()
    }

    /// Queues a fault; each call of this kind consumes one.
    pub fn fault(&self, kind: CallKind, fault: Fault) {
        self.world().faults.entry(kind).or_default().push_back(fault);
    }

    /// The number of queued faults that have not fired, so that tests can assert that all did.
    pub fn faults_left(&self) -> usize {
        self.world().faults.values().map(|queue| queue.len()).sum()
    }

    /// Queues the result of the task's next exec. Unscripted execs exit with 0.
    pub fn script_exec(&self, task: TaskId, script: ExecScript) {
        self.world().execs.entry(task).or_default().push_back(script);
    }

    /// Containers of this image end with this code as soon as they start.
    pub fn exit_on_start(&self, image: &str, exit_code: i32) {
        self.world().exits_on_start.insert(image.to_owned(), exit_code);
    }

    /// Makes the task's process ignore the stop signal.
    pub fn ignore_stop(&self, task: TaskId) {
        self.world().deaf.insert(task);
    }

    /// Makes the task's process exit. Returns false if it is not running.
    pub fn exit(&self, task: TaskId, exit_code: i32) -> bool {
        self.world().exit(task, exit_code, false)
    }

    /// Simulates an OOM kill. Returns false if the task is not running.
    pub fn kill_for_memory(&self, task: TaskId) -> bool {
        self.world().exit(task, 137, true)
    }

    /// Simulates `docker rm -f` on the task's containers.
    pub fn remove_by_hand(&self, task: TaskId) {
        self.world().remove_by_hand(task);
    }

    /// Appends output to the task's container log.
    pub fn write_log(&self, task: TaskId, stderr: bool, bytes: &[u8]) {
        self.world().write_log(task, LogChunk { stderr, bytes: bytes.to_vec(), ..LogChunk::default() });
    }

    /// Simulates a Docker outage: calls return `Unreachable` and event streams end. Containers keep running.
    pub fn engine_down(&self) {
        let mut world = self.world();
        world.down = true;
        world.listeners.clear();
    }

    /// Ends the outage. Without `live_restore` all containers have exited, with no events.
    pub fn engine_up(&self, live_restore: bool) {
        let mut world = self.world();
        world.down = false;
        if !live_restore {
            world.end_all(137);
        }
    }

    /// Every call so far, in order.
    pub fn calls(&self) -> Vec<Call> {
        self.world().calls.clone()
    }

    pub fn count(&self, kind: CallKind) -> usize {
        self.world().calls.iter().filter(|call| call.kind == kind).count()
    }

    /// All containers of every cluster and node, for assertions. Not recorded as a call.
    pub fn containers(&self) -> Vec<Container> {
        self.world().seen(None)
    }

    /// The request that created the task's container. Not recorded as a call.
    pub fn request(&self, task: TaskId) -> Option<CreateRequest> {
        self.world().request(task)
    }

    /// Records the call, then runs `act` subject to any queued fault.
    async fn call<T>(
        &self,
        kind: CallKind,
        subject: &str,
        act: impl FnOnce(&mut World) -> Result<T, RuntimeError>,
    ) -> Result<T, RuntimeError> {
        let (fault, done) = {
            let mut world = self.world();
            let fault = world.begin(kind, subject)?;
            match fault {
                Some(Fault::Fails(_) | Fault::Hangs | Fault::Nonsense) => (fault, None),
                _ => (fault, Some(act(&mut world))),
            }
        };
        match (fault, done) {
            (Some(Fault::Fails(error) | Fault::FailsAfter(error)), _) => Err(error),
            (Some(Fault::Hangs | Fault::HangsAfter), _) => std::future::pending().await,
            (Some(Fault::Nonsense), _) | (None, None) => {
                Err(RuntimeError::Nonsense { call: "a scripted call", cause: "scripted".to_owned() })
            }
            (None, Some(done)) => done,
        }
    }
}

#[async_trait]
impl ContainerRuntime for FakeRuntime {
    async fn info(&self) -> Result<EngineInfo, RuntimeError> {
        let info = EngineInfo {
            version: "fake".to_owned(),
            api_version: "1.41".to_owned(),
            os: "linux".to_owned(),
            arch: "x86_64".to_owned(),
            cpus: 4,
            memory_bytes: 8 << 30,
            features: super::translate::abilities::features(&BTreeSet::new(), "1.41"),
        };
        self.call(CallKind::Info, "", |_| Ok(info)).await
    }

    async fn ensure_network(&self, identity: &Identity, network: &NodeNetwork) -> Result<String, RuntimeError> {
        let name = identity.network_name();
        self.call(CallKind::EnsureNetwork, &name, |world| world.ensure_network(identity, network)).await
    }

    async fn remove_network(&self, identity: &Identity) -> Result<(), RuntimeError> {
        let name = identity.network_name();
        self.call(CallKind::RemoveNetwork, &name, |world| {
            world.networks.remove(&name);
            Ok(())
        })
        .await
    }

    async fn image(&self, reference: &str) -> Result<Option<ImageInfo>, RuntimeError> {
        self.call(CallKind::Image, reference, |world| Ok(world.image(reference))).await
    }

    async fn pull(&self, reference: &str, _platform: Option<&str>, _: &RegistryAccess) -> Result<(), RuntimeError> {
        self.call(CallKind::Pull, reference, |world| world.pull(reference)).await
    }

    async fn admits(&self, _: &ContainerSpec, _: &Grants) -> Result<(), RuntimeError> {
        self.call(CallKind::Admits, "", |_| Ok(())).await
    }

    async fn create(&self, request: &CreateRequest) -> Result<Created, RuntimeError> {
        self.call(CallKind::Create, &request.name, |world| world.create(request))
            .await
            .map(|id| Created { id, warnings: Vec::new() })
    }

    async fn start(&self, container_id: &str) -> Result<(), RuntimeError> {
        self.call(CallKind::Start, container_id, |world| world.start(container_id)).await
    }

    async fn stop(&self, container_id: &str, grace_ms: u64) -> Result<(), RuntimeError> {
        let heard = self.call(CallKind::Stop, container_id, |world| Ok(world.ask_to_stop(container_id))).await?;
        if !heard {
            tokio::time::sleep(Duration::from_millis(grace_ms)).await;
            self.world().kill(container_id);
        }
        Ok(())
    }

    async fn remove(&self, container_id: &str) -> Result<(), RuntimeError> {
        self.call(CallKind::Remove, container_id, |world| world.remove(container_id)).await
    }

    async fn rename(&self, container_id: &str, name: &str) -> Result<(), RuntimeError> {
        self.call(CallKind::Rename, container_id, |world| world.rename(container_id, name)).await
    }

    async fn list(&self, identity: &Identity) -> Result<Vec<Container>, RuntimeError> {
        self.call(CallKind::List, "", |world| Ok(world.seen(Some(identity)))).await
    }

    async fn inspect(&self, container_id: &str) -> Result<Container, RuntimeError> {
        self.call(CallKind::Inspect, container_id, |world| world.inspect(container_id)).await
    }

    async fn events(
        &self,
        identity: &Identity,
    ) -> Result<BoxStream<'static, Result<Hint, RuntimeError>>, RuntimeError> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.call(CallKind::Events, "", |world| {
            world.listeners.push((identity.clone(), sender));
            Ok(())
        })
        .await?;
        Ok(UnboundedReceiverStream::new(receiver).map(Ok).boxed())
    }

    async fn exec(&self, container_id: &str, _argv: &[String], timeout_ms: u64) -> Result<ExecOutcome, RuntimeError> {
        match self.call(CallKind::Exec, container_id, |world| world.exec(container_id)).await? {
            ExecScript::Ends(outcome) => Ok(outcome),
            ExecScript::Fails(error) => Err(error),
            ExecScript::Hangs => {
                tokio::time::sleep(Duration::from_millis(timeout_ms)).await;
                Err(RuntimeError::CommandTimeout { after_ms: timeout_ms, output: String::new() })
            }
        }
    }

    async fn logs(
        &self,
        container_id: &str,
        query: &LogQuery,
    ) -> Result<BoxStream<'static, Result<LogChunk, RuntimeError>>, RuntimeError> {
        let (there, coming) = self.call(CallKind::Logs, container_id, |world| world.logs(container_id, query)).await?;
        let coming = match coming {
            Some(coming) => UnboundedReceiverStream::new(coming).boxed(),
            None => stream::empty().boxed(),
        };
        Ok(stream::iter(there).chain(coming).map(Ok).boxed())
    }

    /// Every host path exists and is empty. Not recorded as a call, since it comes at any time.
    async fn inventory(&self, _: &Identity, asked: &BTreeSet<String>, _: Scope) -> Result<Inventory, RuntimeError> {
        let paths = asked.iter().filter(|name| is_path(name)).map(|path| (path, true));
        let world = self.world();
        let found = world.volumes.iter().map(|name| (name, false)).chain(paths);
        let found = found.map(|(name, is_empty)| (name.clone(), Found { is_empty, ..Found::default() })).collect();
        Ok(Inventory { asked: asked.clone(), found, ..Inventory::default() })
    }

    async fn data_hints(&self) -> Result<BoxStream<'static, DataHint>, RuntimeError> {
        let ticks = stream::repeat(()).then(|()| tokio::time::sleep(DATA_HINT_EVERY));
        Ok(ticks.map(|()| DataHint::Any).boxed())
    }

    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        self.call(CallKind::RemoveVolume, name, |world| world.remove_volume(name)).await
    }
}

#[cfg(test)]
mod tests;
