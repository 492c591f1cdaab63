//! Has every node search its logs for a period, and passes on what they find.
//!
//! Each node first says which tasks it covers. `reader` reads the others from Docker, as it does without a search.

use futures_util::future::join_all;
use proto::id::{NodeId, TaskId};
use proto::log_lines::LogPosition;
use proto::streams::{Action, Output};
use proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::reader::ReaderEvent;
use crate::api::refusal::wrong_field;
use crate::engine::State;
use crate::engine::model::EventKind;
use crate::switchboard::Switchboard;
use crate::switchboard::streams::{NodeStream, StreamError};

const TARGETS_MAX: usize = 256;
/// Messages of one node that may wait to be merged.
const MESSAGES_WAITING: usize = 2;
/// A node that is up has this long to connect, as after a change of leader, and to list its logs.
const BEGINS_WITHIN: Duration = Duration::from_secs(30);
const AGAIN: Duration = Duration::from_millis(500);
const NODES_NAMED: usize = 5;

/// What the nodes have said before their first lines.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    /// The tasks that their node searches, each with the time from which it is followed through Docker.
    pub(super) tasks: BTreeMap<TaskId, u64>,
    pub(super) summary: v1::LogSearchSummary,
    pub(super) notes: Vec<v1::LogLines>,
}

pub(super) struct NodeSearch {
    node: String,
    stream: NodeStream,
}

/// What to ask of the nodes; `None` if the request has no search.
pub(super) fn action(state: &State, request: &v1::LogsRequest) -> Result<Option<v1::SearchLogsAction>, Status> {
    let Some(search) = &request.search else { return Ok(None) };
    if !(1..=TARGETS_MAX).contains(&request.targets.len()) {
        return Err(wrong_field("targets", &format!("a search needs between 1 and {TARGETS_MAX} entries"), ""));
    }
    if !proto_pattern::is_searchable(&search.pattern) {
        let message = format!("must be a regular expression of at most {} bytes", proto_pattern::TEXT_MAX_BYTES);
        return Err(wrong_field("search.pattern", &message, ""));
    }
    let targets = request.targets.iter().filter_map(|target| searched(state, target)).collect();
    Ok(Some(v1::SearchLogsAction { targets, query: request.query, search: Some(search.clone()) }))
}

/// A deleted project has no history, since whoever asks may be about to create another with its name.
fn searched(state: &State, target: &v1::LogTarget) -> Option<v1::SearchedTarget> {
    let project = state.project(&target.project.parse().ok()?)?;
    let services = || state.services().filter(|service| service.key.project == project.name);
    Some(v1::SearchedTarget {
        target: Some(target.clone()),
        with_runs: !services().any(|it| it.key.service.as_str() == target.service && it.spec.job.is_none()),
        first_task: state.first_task_of(project),
        created_unix_ms: project.created_at.0,
    })
}

pub(super) async fn begin(
    board: &Switchboard,
    states: &watch::Receiver<Arc<State>>,
    action: &v1::SearchLogsAction,
) -> (Coverage, Vec<NodeSearch>) {
    let (mut all, mut searches, state) = (Coverage::default(), Vec::new(), states.borrow().clone());
    let Some(created_ms) = action.targets.iter().map(|target| target.created_unix_ms).min() else {
        return (all, searches);
    };
    let asked =
        Vec::from_iter(state.nodes().map(|node| timeout(BEGINS_WITHIN, ask(board, states, node.info.id, action))));
    let (answers, mut nodes_by_note) = (join_all(asked).await, BTreeMap::<String, Vec<&str>>::new());
    for (node, answer) in state.nodes().zip(answers) {
        let note = match answer.unwrap_or_else(|_| Err(format!("the node {}", StreamError::Silent))) {
            Ok((own, stream)) => {
                let is_its = |id: &TaskId| state.task(*id).is_none_or(|task| task.node == node.info.id);
                all.tasks
                    .extend(own.tasks.into_iter().map(TaskId).filter(is_its).map(|id| (id, own.follow_from_unix_ms)));
                all.summary.removed_containers = all.summary.removed_containers.saturating_add(own.removed);
                all.summary.known |= own.known;
                searches.push(NodeSearch { node: node.info.hostname.clone(), stream });
                own.note
            }
            Err(why) => format!("any rotated logs and logs of removed containers are missing: {why}"),
        };
        nodes_by_note.entry(note).or_default().push(&node.info.hostname);
    }
    let since_ms = action.query.and_then(|query| query.since_unix_ms).unwrap_or(0).max(created_ms);
    for event in state.events().filter(|event| event.kind == EventKind::NodeRemoved && event.at.0 >= since_ms) {
        let note = "any logs from before the node was removed from the cluster are missing".to_owned();
        nodes_by_note.entry(note).or_default().push(&event.subject);
    }
    nodes_by_note.remove("");
    all.notes = nodes_by_note.iter().map(|(text, nodes)| note(nodes, text)).collect();
    (all, searches)
}

fn note(nodes: &[&str], text: &str) -> v1::LogLines {
    let problem = match nodes.len() {
        1 => format!("node {}: {text}", nodes[0]),
        count if count <= NODES_NAMED => format!("nodes {}: {text}", nodes.join(", ")),
        count => format!("nodes {} and {} more: {text}", nodes[..NODES_NAMED].join(", "), count - NODES_NAMED),
    };
    v1::LogLines { problem, ..Default::default() }
}

async fn ask(
    board: &Switchboard,
    states: &watch::Receiver<Arc<State>>,
    node: NodeId,
    action: &v1::SearchLogsAction,
) -> Result<(v1::LogCoverage, NodeStream), String> {
    while states.borrow().is_node_up(node) {
        let open = v1::StreamOpen { action: Some(Action::SearchLogs(action.clone())), ..Default::default() };
        match board.open_stream(node, open).await {
            Ok(mut stream) => match next(&mut stream).await {
                Some(Output::LogCoverage(coverage)) => return Ok((coverage, stream)),
                Some(Output::End(end)) => return Err(end.problem),
                _ => {}
            },
            Err(StreamError::Silent) => {}
            Err(error) => return Err(format!("the node {error}")),
        }
        sleep(AGAIN).await;
    }
    Err("the node is down".to_owned())
}

async fn next(stream: &mut NodeStream) -> Option<Output> {
    stream.output.message().await.ok()??.output
}

impl NodeSearch {
    /// Sends the node's lines to the merge as `feed`, except those that the client has already.
    pub(super) async fn run(
        mut self,
        feed: u64,
        positions: Arc<BTreeMap<TaskId, LogPosition>>,
        events: mpsc::UnboundedSender<ReaderEvent>,
    ) {
        let (permits, mut resumptions) = (Arc::new(Semaphore::new(MESSAGES_WAITING)), BTreeMap::new());
        let last = loop {
            let Ok(permit) = permits.clone().acquire_owned().await.map(Arc::new) else { return };
            let chunk = match next(&mut self.stream).await {
                Some(Output::Logs(chunk)) => chunk,
                Some(Output::End(end)) if end.problem.is_empty() => break ReaderEvent::Over(feed),
                _ => break ReaderEvent::Cut(format!("the search on node {} was interrupted; try again", self.node)),
            };
            for mut lines in chunk.lines {
                if let Some(position) = positions.get(&TaskId(lines.task)) {
                    resumptions.entry(lines.task).or_insert_with(|| position.resumption()).retain_new(&mut lines);
                }
                let _ = events.send(match lines.problem.is_empty() {
                    true => ReaderEvent::Lines(feed, lines, permit.clone()),
                    false => ReaderEvent::Note(note(&[self.node.as_str()], &lines.problem)),
                });
            }
        };
        let _ = events.send(last);
    }
}
