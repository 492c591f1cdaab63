//! Serves the streams that operators open into this node's containers.
//!
//! Each has its own connection to a server, with backpressure both ways. The server limits their number and has checked
//! the rights. Only containers of assigned tasks can be reached.

mod artifacts;
mod builds;
mod copy;
mod images;
mod log_search;
mod measure;
mod mirror;
mod port_forward;
mod process;
mod take_over;
mod volume;
mod volume_archive;

use agent_dataplane::client::gateway_metrics;
use proto::assignment::{Assignment, AssignmentSet};
use proto::id::TaskId;
use proto::streams::{Action, Input, Output};
use proto::v1;
use proto::v1::agent_streams_client::AgentStreamsClient;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{Notify, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Streaming;

use crate::artifacts::quota::Quotas;
use crate::builds::BuildSlot;
use crate::copies::{AGENT_TOO_OLD, Copies, CopyError};
use crate::disks::Disks;
use crate::doctor;
use crate::history::Sampler;
use crate::link::Link;
use crate::runtime::access::ContainerAccess;
use crate::runtime::{ContainerRuntime, RuntimeError};
use crate::sources::SourceSteps;
use crate::view::View;
use crate::worker::ImageLimit;

/// The exit code that ctl has for this.
const OUTCOME_UNKNOWN: i32 = 4;

#[derive(Debug, Clone, Copy)]
pub enum StreamRequest {
    Open(u64),
    Close(u64),
}

#[derive(Debug, Clone)]
pub struct Streams {
    pub runtime: Arc<dyn ContainerRuntime>,
    pub link: Link,
    pub sampler: Sampler,
    pub(crate) copies: Copies,
    pub(crate) disks: Arc<Disks>,
    pub(crate) quotas: Quotas,
    pub(crate) build_slot: Arc<BuildSlot>,
    pub(crate) sources: SourceSteps,
    /// Asks for a new inventory of the node's data.
    pub(crate) rescan: Arc<Notify>,
    pub(crate) image_limit: ImageLimit,
    pub data_dir: std::path::PathBuf,
    pub wireguard_port: Option<u16>,
    pub sets: watch::Receiver<Option<Arc<AssignmentSet>>>,
    pub views: watch::Receiver<View>,
    pub tables: watch::Receiver<Arc<proto::endpoint::EndpointTable>>,
}

#[derive(Debug, thiserror::Error)]
enum StreamError {
    #[error("the stream was closed")]
    Closed,
    #[error("{0}")]
    Problem(String),
    /// A command could not be started; with the exit code that a shell would give.
    #[error("{0}")]
    NotStarted(String, i32),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl From<CopyError> for StreamError {
    fn from(error: CopyError) -> StreamError {
        match error {
            CopyError::Runtime(error) => StreamError::Runtime(error),
            CopyError::Io(error) => StreamError::Io(error),
            other => problem(other.to_string()),
        }
    }
}

struct Inputs(Streaming<v1::StreamInput>);

struct Outputs {
    sender: mpsc::Sender<v1::StreamOutput>,
    close: CancellationToken,
}

/// The container that a stream leads into.
struct StreamTarget<'a> {
    access: &'a dyn ContainerAccess,
    assignment: Assignment,
    container: String,
    /// Such as `shop/web.1`.
    name: String,
    pid: Option<i64>,
}

impl Streams {
    /// Returns after `stop`, once the commands of open streams have been ended.
    pub async fn run(self, mut requests: mpsc::UnboundedReceiver<StreamRequest>, stop: CancellationToken) {
        let (tasks, mut open) = (TaskTracker::new(), BTreeMap::<u64, CancellationToken>::new());
        while let Some(Some(request)) = stop.run_until_cancelled(requests.recv()).await {
            open.retain(|_, close| !close.is_cancelled());
            match request {
                StreamRequest::Open(stream) => {
                    let close = stop.child_token();
                    open.insert(stream, close.clone());
                    tasks.spawn(Box::pin(self.clone().serve(stream, close)));
                }
                StreamRequest::Close(stream) => open.remove(&stream).iter().for_each(CancellationToken::cancel),
            }
        }
        tasks.close();
        tasks.wait().await;
    }

    async fn serve(self, stream: u64, close: CancellationToken) -> Result<(), StreamError> {
        let _done = close.clone().drop_guard();
        let (sender, receiver) = mpsc::channel(2);
        let outputs = Outputs { sender, close };
        outputs.send(Output::Stream(stream)).await?;
        let mut client = AgentStreamsClient::new(self.link.bulk_channel());
        let call = async { client.serve(ReceiverStream::new(receiver)).await.map_err(|_| StreamError::Closed) };
        let mut inputs = Inputs(outputs.while_open(call).await?.into_inner());
        let Input::Open(open) = outputs.while_open(inputs.next()).await? else { return Err(StreamError::Closed) };
        let (exit_code, problem) = match self.act(open, &mut inputs, &outputs).await {
            Ok(exit_code) => (exit_code, String::new()),
            Err(StreamError::Closed) => return Err(StreamError::Closed),
            Err(StreamError::NotStarted(problem, exit_code)) => (exit_code, problem),
            Err(StreamError::Runtime(error @ RuntimeError::Deadline { .. })) => (OUTCOME_UNKNOWN, error.to_string()),
            Err(error) => (1, error.to_string()),
        };
        // The connection must last until the server has read everything; then the server closes the stream.
        let finish = async {
            outputs.send(Output::End(v1::StreamEnd { exit_code, problem })).await?;
            inputs.discard().await
        };
        outputs.while_open(finish).await
    }

    /// Returns the exit code.
    async fn act(&self, open: v1::StreamOpen, inputs: &mut Inputs, outputs: &Outputs) -> Result<i32, StreamError> {
        let target = || self.target(TaskId(open.task));
        match open.action {
            Some(Action::Exec(exec)) => return process::exec(&target()?, exec, inputs, outputs).await,
            Some(Action::Attach(attach)) => return process::attach(&target()?, attach, inputs, outputs).await,
            Some(Action::CopyIn(copy)) => {
                outputs.while_open(copy::write(&target()?, &copy.path, inputs, outputs)).await?
            }
            Some(Action::CopyOut(copy)) => outputs.while_open(copy::read(&target()?, &copy, outputs)).await?,
            Some(Action::Mirror(action)) => self.mirror(action, inputs, outputs).await?,
            Some(Action::CopyVolume(copy)) if copy.live => self.read_live(copy, inputs, outputs).await?,
            Some(Action::CopyVolume(copy)) => {
                let node = self.sets.borrow().as_ref().map(|set| set.node).ok_or(StreamError::Closed)?;
                crate::copies::UnfinishedInstalls::of(&self.data_dir).check([&copy.docker_name]).map_err(problem)?;
                outputs.while_open(volume::copy(&self.runtime, node, &copy, inputs, outputs)).await?;
            }
            Some(Action::TakeOver(action)) => {
                outputs.while_open(take_over::step(&*self.runtime, action, outputs)).await?
            }
            Some(Action::MeasureData(request)) => {
                if request.names.iter().any(|name| proto::inventory::is_path(name)) {
                    self.rescan.notify_one();
                }
                outputs.send(Output::DataSizes(measure::sizes(&*self.runtime, request).await)).await?;
            }
            Some(Action::PortForward(to)) => {
                outputs.while_open(port_forward::relay(&target()?, to.port, inputs, outputs)).await?;
            }
            Some(Action::Usage(request)) => {
                let containers = if request.disk_contents { self.projects_by_container() } else { BTreeMap::new() };
                let disks = Box::pin(self.disks.report(&request, &containers));
                let (mut usage, disks) = tokio::join!(self.sampler.usage(&request), disks);
                usage.disks = vec![disks];
                if request.gateway_metrics {
                    // A data plane that is away is a condition of the node; the containers' figures still count.
                    usage.gateway_metrics = gateway_metrics(&self.data_dir).await.unwrap_or_default();
                }
                outputs.send(Output::Usage(usage)).await?;
            }
            Some(Action::CheckHost(_)) => {
                let is_server = !matches!(self.link, Link::Remote(_));
                let plan = doctor::HostPlan {
                    is_server,
                    is_set_up: true,
                    is_hurried: true,
                    data_dir: &self.data_dir,
                    wireguard_port: self.wireguard_port,
                };
                let findings = doctor::check(&*self.runtime, &plan).await.iter().map(Into::into).collect();
                let check = v1::HostCheck { findings, at_unix_ms: proto::peer::now_ms(), ..Default::default() };
                outputs.send(Output::HostCheck(check)).await?;
            }
            Some(Action::PreviousLogs(request)) => {
                outputs.send(Output::PreviousLogs(self.sampler.history.previous_logs(request).await)).await?;
            }
            Some(Action::SearchLogs(action)) => {
                outputs.while_open(log_search::serve(self.sampler.history.archive.clone(), action, outputs)).await?;
            }
            Some(Action::PutArtifact(put)) => outputs.while_open(self.put_artifact(put, inputs, outputs)).await?,
            Some(Action::ReadLayer(read)) => outputs.while_open(self.read_layer(read, outputs)).await?,
            Some(Action::Import(import)) => outputs.while_open(self.import(import, outputs)).await?,
            Some(Action::Pull(pull)) => outputs.while_open(self.pull(pull)).await?,
            Some(Action::GetImages(action)) => outputs.while_open(self.get_images(action, outputs)).await?,
            Some(Action::Build(build)) => outputs.while_open(self.build(build, inputs, outputs)).await?,
            Some(Action::Source(action)) => outputs.while_open(self.source_step(action, outputs)).await?,
            None => return Err(problem(AGENT_TOO_OLD)),
        }
        Ok(0)
    }

    fn projects_by_container(&self) -> BTreeMap<String, String> {
        let (set, view) = (self.sets.borrow().clone(), self.views.borrow());
        let project = |task: &TaskId| Some(set.as_ref()?.tasks.get(task)?.service.project.to_string());
        view.containers.iter().filter_map(|(task, (id, _))| Some((id.clone(), project(task)?))).collect()
    }

    fn target(&self, task: TaskId) -> Result<StreamTarget<'_>, StreamError> {
        let access = self.runtime.access().ok_or_else(|| problem("this node's containers are simulated"))?;
        let gone = || problem("the container has just been removed; try again");
        let assignment = self.sets.borrow().as_ref().and_then(|set| set.tasks.get(&task).cloned()).ok_or_else(gone)?;
        let view = self.views.borrow();
        let (container, name) = view.containers.get(&task).cloned().ok_or_else(gone)?;
        let pid = view.pids.as_ref().and_then(|pids| pids.get(&task).copied());
        Ok(StreamTarget { access, assignment, container, name, pid })
    }
}

fn problem(text: impl Into<String>) -> StreamError {
    StreamError::Problem(text.into())
}

impl StreamTarget<'_> {
    fn ready(&self) -> v1::StreamReady {
        v1::StreamReady { task: self.name.clone(), ..v1::StreamReady::default() }
    }
}

impl Inputs {
    async fn next(&mut self) -> Result<Input, StreamError> {
        self.0.message().await.ok().flatten().and_then(|message| message.input).ok_or(StreamError::Closed)
    }

    /// Reads until the stream is closed.
    async fn discard(&mut self) -> Result<(), StreamError> {
        loop {
            self.next().await?;
        }
    }
}

impl Outputs {
    async fn send(&self, output: Output) -> Result<(), StreamError> {
        self.sender.send(output.into()).await.map_err(|_| StreamError::Closed)
    }

    /// Abandons `work` when the operator or the server goes away, or the agent stops.
    async fn while_open<T>(&self, work: impl Future<Output = Result<T, StreamError>>) -> Result<T, StreamError> {
        tokio::select! {
            done = work => done,
            () = self.close.cancelled() => Err(StreamError::Closed),
            () = self.sender.closed() => Err(StreamError::Closed),
        }
    }
}
