//! The gRPC service `Tasks`: chooses the task, writes the audit record, then relays between operator and agent.
//!
//! Nothing reaches a node before its audit record is committed.

use proto::command;
use proto::convert::required;
use proto::id::ServiceKey;
use proto::streams::{Action, Input, Output};
use proto::sync::Mutex;
use proto::task_state::Phase;
use proto::v1;
use proto::v1::tasks_server::Tasks;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::changes::invalid;
use super::{Answer, Api, Flow};
use crate::access::{CallContext, admit_change};
use crate::engine::model::Task;
use crate::engine::{Command, State};
use crate::explain;
use crate::switchboard::streams::NodeStream;

/// A browser opens connections by the hundred, which would push all other reads out of the audit.
const AUDIT_FORWARDS_EVERY: Duration = Duration::from_secs(60);

pub(super) type Inputs = Request<Streaming<v1::StreamInput>>;
pub(super) type Outputs = Flow<v1::StreamOutput>;
/// When each caller's connections to a task's port were last audited.
pub(super) type AuditedForwards = Arc<Mutex<BTreeMap<String, Instant>>>;

#[tonic::async_trait]
impl Tasks for Api {
    type ExecStream = Outputs;
    type AttachStream = Outputs;
    type CopyInStream = Outputs;
    type CopyOutStream = Outputs;
    type CopyVolumeStream = Outputs;
    type TakeOverStream = Outputs;
    type PortForwardStream = Outputs;
    type PutArtifactStream = Outputs;
    type BuildStream = Outputs;

    async fn exec(&self, request: Inputs) -> Answer<Outputs> {
        // Only the program is audited: arguments often hold passwords.
        self.open_in_task(request, |action| match action {
            Action::Exec(exec) => {
                let user = exec.user.as_ref().map(|user| format!(" as {user}")).unwrap_or_default();
                Some(format!("{}{user}", exec.command.first().map_or("a shell", String::as_str)))
            }
            _ => None,
        })
        .await
    }

    async fn attach(&self, request: Inputs) -> Answer<Outputs> {
        self.open_in_task(request, |action| matches!(action, Action::Attach(_)).then(String::new)).await
    }

    async fn copy_in(&self, request: Inputs) -> Answer<Outputs> {
        self.open_in_task(request, |a| if let Action::CopyIn(copy) = a { Some(copy.path.clone()) } else { None }).await
    }

    async fn copy_out(&self, request: Inputs) -> Answer<Outputs> {
        self.open_in_task(request, |a| if let Action::CopyOut(copy) = a { Some(copy.path.clone()) } else { None }).await
    }

    async fn copy_volume(&self, request: Inputs) -> Answer<Outputs> {
        self.open_volume(request).await.map(Response::new)
    }

    async fn take_over(&self, request: Inputs) -> Answer<Outputs> {
        self.open_take_over(request).await.map(Response::new)
    }

    async fn put_artifact(&self, request: Inputs) -> Answer<Outputs> {
        self.open_upload(request).await.map(Response::new)
    }

    async fn build(&self, request: Inputs) -> Answer<Outputs> {
        self.open_build(request).await.map(Response::new)
    }

    async fn port_forward(&self, request: Inputs) -> Answer<Outputs> {
        self.open_in_task(request, |action| match action {
            Action::PortForward(to) if to.port == 0 => Some(String::new()),
            Action::PortForward(to) => Some(format!("port {}", to.port)),
            _ => None,
        })
        .await
    }
}

impl Api {
    /// `detail` words the action for the audit. It is `None` for another call's action, whose right was not checked.
    async fn open_in_task(&self, request: Inputs, detail: fn(&Action) -> Option<String>) -> Answer<Outputs> {
        let (metadata, extensions, mut inputs) = request.into_parts();
        let Some(Input::Open(open)) = inputs.message().await?.and_then(|first| first.input) else {
            return Err(Status::invalid_argument("protocol error: the client's first message must be `open`"));
        };
        let (call, open) = admit_change(Request::from_parts(metadata, extensions, open))?;
        let Some((action, detail)) = open.action.as_ref().and_then(|action| Some((action, detail(action)?))) else {
            return Err(Status::invalid_argument(
                "protocol error: the action in the client's `open` message does not match the API method",
            ));
        };
        let (node, _, host) = self.open_audited(&call, &open, action, detail).await?;
        Ok(Response::new(self.relay(inputs, node, host)))
    }

    /// Opens an admitted stream into a task. Also returns the task's slot, and the name of its node.
    pub(super) async fn open_audited(
        &self,
        call: &CallContext,
        open: &v1::StreamOpen,
        action: &Action,
        detail: String,
    ) -> Result<(NodeStream, u32, String), Status> {
        let key = required("service", open.service.clone()).map_err(invalid)?;
        let state = self.present();
        let task = choose(&state, &key, open.slot, action)?;
        let host = state.node(task.node).map(|node| node.info.hostname.clone()).unwrap_or_default();
        self.audit_stream(call, &task, action, detail).await?;
        let opened = self.switchboard.open_stream(task.node, v1::StreamOpen { task: task.id.0, ..open.clone() }).await;
        Ok((opened.map_err(|error| error.status(&host))?, task.slot.0, host))
    }

    async fn audit_stream(
        &self,
        call: &CallContext,
        task: &Task,
        action: &Action,
        detail: String,
    ) -> Result<(), Status> {
        let audited = || self.audited_forwards.lock();
        let forward =
            matches!(action, Action::PortForward(_)).then(|| format!("{} {} {detail}", call.caller(), task.id));
        audited().retain(|_, at| at.elapsed() < AUDIT_FORWARDS_EVERY);
        if forward.as_ref().is_some_and(|forward| audited().contains_key(forward)) {
            return Ok(());
        }
        let detail = detail.chars().take(proto::limits::AUDIT_TEXT_MAX + 1).collect();
        let object = format!("task/{}.{}", task.service.service, task.slot);
        let note = call.note(task.service.project.as_str(), object, detail);
        self.change(call, None, Command::NoteAccess { note }).await?;
        audited().extend(forward.map(|forward| (forward, Instant::now())));
        Ok(())
    }

    /// Passes messages both ways, with backpressure, until the agent sends `end` or either side goes away.
    /// Yields after each, so that other calls do not wait for a whole window of them.
    pub(super) fn relay(&self, inputs: Streaming<v1::StreamInput>, node: NodeStream, host: String) -> Outputs {
        self.relay_then(inputs, node, host, |_| async {})
    }

    /// Like `relay`, and runs `then` before the operator hears of the end.
    pub(super) fn relay_then<Then: Future<Output = ()> + Send>(
        &self,
        inputs: Streaming<v1::StreamInput>,
        node: NodeStream,
        host: String,
        then: impl FnOnce(Ending) -> Then + Send + 'static,
    ) -> Outputs {
        let (sender, outputs) = mpsc::channel(2);
        let stop = self.stop.clone();
        tokio::spawn(async move {
            let (mut node, mut ending) = (node, Ending::default());
            let last = tokio::select! {
                status = to_agent(inputs, &node.input, &mut ending) => Err(status),
                end = to_operator(&mut node.output, &sender) => {
                    end.ok_or_else(|| Status::aborted(format!("the connection to node {host} was lost")))
                }
                () = stop.cancelled() => Err(Status::unavailable("the server is shutting down")),
                () = sender.closed() => Err(Status::cancelled("the client has left")),
            };
            drop(node);
            if let Ok(v1::StreamOutput { output: Some(Output::End(end)), .. }) = &last {
                ending.problem.clone_from(&end.problem);
            }
            then(ending).await;
            let _ = sender.send(last).await;
        });
        Box::pin(ReceiverStream::new(outputs))
    }
}

/// What is known of a stream that has ended.
#[derive(Debug, Default)]
pub(super) struct Ending {
    /// The agent may have received something other than data, such as the end of the input.
    pub got_more_than_data: bool,
    /// Empty unless the agent has said why its action failed.
    pub problem: String,
}

/// Returns only if the operator's side fails: output may follow long after the last input.
async fn to_agent(
    mut inputs: Streaming<v1::StreamInput>,
    agent: &mpsc::Sender<v1::StreamInput>,
    ending: &mut Ending,
) -> Status {
    loop {
        match inputs.message().await {
            Ok(Some(input)) => {
                ending.got_more_than_data |= !matches!(input.input, Some(Input::Data(_)));
                drop(agent.send(input).await);
            }
            Ok(None) => std::future::pending().await,
            Err(status) => return status,
        }
        tokio::task::yield_now().await;
    }
}

/// Returns the `end` message instead of sending it.
async fn to_operator(
    agent: &mut Streaming<v1::StreamOutput>,
    operator: &mpsc::Sender<Result<v1::StreamOutput, Status>>,
) -> Option<v1::StreamOutput> {
    loop {
        let message = agent.message().await.ok()??;
        if matches!(message.output, Some(Output::End(_))) {
            return Some(message);
        }
        operator.send(Ok(message)).await.ok()?;
        tokio::task::yield_now().await;
    }
}

/// The best task of a service or slot. Files can also be copied when the container has exited.
fn choose(state: &State, key: &ServiceKey, slot: Option<u32>, action: &Action) -> Result<Arc<Task>, Status> {
    let service = state.service(key).ok_or_else(|| Status::not_found(format!("service `{key}` does not exist")))?;
    let needs_process = !matches!(action, Action::CopyIn(_) | Action::CopyOut(_));
    let awaits_attach = |task: &Task| {
        service.is_one_off() && task.status.phase == Phase::Starting && matches!(action, Action::Attach(_))
    };
    let is_usable = |task: &Task| {
        state.node(task.node).is_some_and(|node| node.is_up())
            && !task.status.container_id.is_empty()
            && (task.status.phase == Phase::Running || !needs_process || awaits_attach(task))
    };
    let tasks = state.tasks_of(key).filter(|task| slot.is_none_or(|slot| slot == task.slot.0));
    let best = tasks.max_by_key(|t| (is_usable(t), t.is_wanted(), t.status.is_ready(), Reverse(t.slot), t.id));
    let (word, reason) = match best {
        Some(task) if is_usable(task) => return Ok(task.clone()),
        Some(task) if task.is_complete() && !state.is_node_up(task.node) => {
            ("complete", format!("{} cannot be reached", state.node_name(task.node)))
        }
        Some(task) => {
            let explained = explain::task(state, task);
            (explained.state.as_str(), explained.reason)
        }
        None if service.spec.job.is_some() => ("a job", "specify one of the job's runs".to_owned()),
        None if service.is_asleep() => ("sleeping", format!("wake it with `{}`", command!("ctl start {}", key))),
        None if service.spec.replicas == 0 && !service.is_global() => ("scaled to 0", String::new()),
        None => {
            let explained = explain::service(state, service);
            (explained.state.as_str(), explained.reason)
        }
    };
    let name = slot.map_or(key.to_string(), |slot| format!("{key}.{slot}"));
    let reason = if reason.is_empty() { reason } else { format!(" ({reason})") };
    Err(Status::failed_precondition(format!(
        "{name} has no running container: it is {word}{reason}. For details, see `{}`",
        command!("ctl why {}", name)
    )))
}
