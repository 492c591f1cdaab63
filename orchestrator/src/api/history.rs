//! The gRPC service `History`: asks all nodes and joins their answers.

use futures_util::{Stream, StreamExt, stream};
use proto::finding::clock_offset_ms;
use proto::peer::now_ms;
use proto::states::ServerRole;
use proto::streams::{Action, Output};
use proto::traffic::HISTORY_KEPT_MS;
use proto::v1;
use proto::v1::history_server::History;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

use super::timeline::{ChartSum, PathSum, marks};
use super::{Answer, Api, disks, project_usage};
use crate::access::{ProjectSet, admit, admit_change};
use crate::engine::State;
use crate::engine::model::{Node, Project};
use crate::explain::host_loss;
use crate::switchboard::streams::StreamError;

const NODES_AT_ONCE: usize = 64;
const ANSWER_WITHIN: Duration = Duration::from_secs(6);

type NodeAnswer = (Arc<Node>, Result<Output, String>);

#[tonic::async_trait]
impl History for Api {
    async fn get_usage(&self, request: Request<v1::GetUsageRequest>) -> Answer<v1::GetUsageResponse> {
        let (call, mut request) = admit_change(request)?;
        let (mut shown, state, now) = (call.projects(&request.project), self.present(), now_ms());
        if call.is_restricted() {
            // Whoever has rights for the name of a deleted project may be about to create another.
            let existing = state.projects().map(|of| of.name.to_string());
            shown = ProjectSet::Only(existing.filter(|name| shown.has(name)).collect());
        }
        if request.project_sums {
            (request.rate, request.disk_contents, request.nodes_only) = (true, true, false);
            request.service.clear();
        }
        let wants_contents = request.disk_contents;
        request.disk_contents &= request.project_sums || !call.is_restricted();
        if request.chart && !request.nodes_only && (request.project.is_empty() || request.service.is_empty()) {
            return Err(Status::invalid_argument("`chart` needs `project` and `service`, or `nodes_only`"));
        }
        let projects = state.projects().filter(|of| shown.has(of.name.as_str()));
        request.projects_created_unix_ms = projects.map(|of| (of.name.to_string(), of.created_at.0)).collect();
        let nodes = state.nodes().filter(|node| request.node.is_empty() || node.info.id.to_string() == request.node);
        let nodes = Vec::from_iter(nodes.cloned());
        let answers = self.ask_each(nodes.clone(), Action::Usage(request.clone()));
        let mut answers = cut_short(answers, nodes, request.within_ms);
        let mut all = v1::GetUsageResponse { kept_ms: HISTORY_KEPT_MS, ..Default::default() };
        let period = request.period(now);
        let (mut paths, mut chart) = (PathSum::new(period.clone()), ChartSum::default());
        while let Some((node, answer)) = answers.next().await {
            let problems = match answer {
                Ok(Output::Usage(mut usage)) => {
                    all.disks.push(disks::of_node(&state, node.info.id, Ok(std::mem::take(&mut usage.disks))));
                    keep_projects(&mut usage, &shown);
                    retain_requested(&mut usage, &request, &state);
                    let named = |series| v1::UsageSeries { node: node.info.id.to_string(), ..series };
                    all.series.extend(usage.series.into_iter().map(named));
                    let named = |series| v1::TrafficSeries { node: node.info.id.to_string(), ..series };
                    all.traffic.extend(usage.traffic.into_iter().map(named));
                    paths.add(usage.paths.unwrap_or_default());
                    chart.add(usage.chart.unwrap_or_default());
                    all.notes.extend(usage.notes.iter().map(|note| format!("node {}: {note}", node.info.hostname)));
                    if usage.kept_ms == 0 && request.needs_long_history() {
                        usage.problems.push("is too old to keep this history; upgrade the node".to_owned());
                    }
                    usage.problems
                }
                Ok(_) => Vec::new(),
                Err(problem) => {
                    all.disks.push(disks::of_node(&state, node.info.id, Err(&problem)));
                    vec![problem]
                }
            };
            all.problems.extend(problems.iter().map(|problem| format!("node {} {problem}", node.info.hostname)));
        }
        if request.project_sums {
            all.projects = project_usage::sums(&state, &shown, &all);
            all.series.clear();
        }
        all.disks.iter_mut().for_each(|node| node.projects.clear());
        if call.is_restricted() {
            let is_withheld = wants_contents && !request.project_sums;
            all.disks = all.disks.into_iter().map(|node| disks::restricted(node, is_withheld)).collect();
        }
        all.paths = request.paths.then(|| paths.report(now));
        all.chart = request.chart.then(|| chart.chart(period.clone(), marks(&state, &request, &shown, &period)));
        Ok(Response::new(all))
    }

    async fn list_volumes(&self, request: Request<v1::ListVolumesRequest>) -> Answer<v1::ListVolumesResponse> {
        let (call, request) = admit_change(request)?;
        self.read_barrier().await?;
        Ok(Response::new(self.volumes(&call, request).await))
    }

    async fn preview_undo(&self, request: Request<v1::PreviewUndoRequest>) -> Answer<v1::PreviewUndoResponse> {
        let request = admit(request)?;
        self.read_barrier().await?;
        super::rollout::preview_undo(&self.present(), &request).map(Response::new)
    }

    async fn get_calls(&self, request: Request<v1::GetCallsRequest>) -> Answer<v1::GetCallsResponse> {
        let (call, request) = admit_change(request)?;
        self.read_barrier().await?;
        let (shown, state) = (call.projects(&request.project), self.present());
        Ok(Response::new(super::calls::view(&state, self.load.calls(&state, |project| shown.has(project.as_str())))))
    }

    async fn check_hosts(&self, request: Request<v1::CheckHostsRequest>) -> Answer<v1::CheckHostsResponse> {
        let (action, before) = (Action::CheckHost(admit(request)?), now_ms());
        let hosts = self.ask_nodes(action).map(|(node, answer)| {
            let check = match answer {
                Ok(Output::HostCheck(check)) => {
                    v1::HostCheck { clock_offset_ms: clock_offset_ms(check.at_unix_ms, before, now_ms()), ..check }
                }
                other => v1::HostCheck { problem: other.err().unwrap_or_default(), ..Default::default() },
            };
            v1::HostCheck { node: node.info.id.to_string(), ..check }
        });
        let (hosts, of_zone) = tokio::join!(hosts.collect(), self.zone_findings());
        let state = self.present();
        let gap = crate::explain::clock_gap::finding(&state, state.clock(), proto::revision::Wall(now_ms()));
        let of_images = crate::explain::images::finding(&state).filter(|_| !self.place.dev);
        let of_state = gap.into_iter().chain(of_images).chain(crate::explain::calls::finding(&state));
        let of_state = Vec::from_iter(of_state.chain(crate::explain::tokens::late_operators(&state)));
        let findings = self.host_loss().into_iter().chain(of_zone.iter().chain(&of_state).map(Into::into)).collect();
        Ok(Response::new(v1::CheckHostsResponse { hosts, findings }))
    }

    async fn get_previous_logs(
        &self,
        request: Request<v1::GetPreviousLogsRequest>,
    ) -> Answer<v1::GetPreviousLogsResponse> {
        let ((call, mut request), mut all) = (admit_change(request)?, v1::GetPreviousLogsResponse::default());
        if request.deleted && call.is_restricted() {
            let why = "the logs of deleted projects need a role in all projects; ask an admin";
            return Err(call.refused("", String::new(), Status::permission_denied(why)));
        }
        let state = self.present();
        let tasks = tasks_asked_for(&state, &request, call.is_restricted());
        if request.deleted {
            // With a period, a node does not let a successor's container stand for its replica.
            let created = |target: &v1::LogTarget| project_named(&state, &target.project).map(|it| it.created_at.0);
            let end = request.targets.iter().map(|target| created(target).unwrap_or(u64::MAX)).max();
            request.until_unix_ms = request.until_unix_ms.into_iter().chain(end).min();
        }
        let is_asked_for = |log: &v1::PreviousLog| {
            log.service.as_ref().and_then(|key| tasks.get(&key.project)).is_some_and(|ids| ids.contains(&log.task))
        };
        let lowest = tasks.values().map(|ids| ids.start).min().unwrap_or(u64::MAX);
        let mut answers = self.ask_nodes(Action::PreviousLogs(request.clone()));
        while let Some((node, answer)) = answers.next().await {
            let problems = match answer {
                Ok(Output::PreviousLogs(found)) => {
                    // A node leaves out the oldest tasks.
                    all.cut |= found.cut && found.logs.last().is_none_or(|oldest| oldest.task > lowest);
                    found.logs.into_iter().filter(is_asked_for).for_each(|log| all.offer(&request, log));
                    found.problems
                }
                other => Vec::from_iter(other.err()),
            };
            all.problems.extend(problems.iter().map(|problem| format!("node {} {problem}", node.info.hostname)));
        }
        Ok(Response::new(all))
    }
}

/// After `within_ms`, unless that is 0, each node that has not answered counts as silent.
fn cut_short(
    answers: impl Stream<Item = NodeAnswer> + Unpin + Send,
    nodes: Vec<Arc<Node>>,
    within_ms: u64,
) -> impl Stream<Item = NodeAnswer> + Unpin + Send {
    let waiting = BTreeMap::from_iter(nodes.into_iter().map(|node| (node.info.id, node)));
    let limit = async move {
        match within_ms {
            0 => std::future::pending().await,
            ms => tokio::time::sleep(Duration::from_millis(ms)).await,
        }
    };
    Box::pin(stream::unfold((answers.take_until(Box::pin(limit)), waiting), |(mut answers, mut waiting)| async move {
        let answer = match answers.next().await {
            Some(answer) => answer,
            None => (waiting.pop_first()?.1, Err(StreamError::Silent.to_string())),
        };
        waiting.remove(&answer.0.info.id);
        Some((answer, (answers, waiting)))
    }))
}

fn project_named<'a>(state: &'a State, name: &str) -> Option<&'a Arc<Project>> {
    state.project(&name.parse().ok()?)
}

/// By project, the ids of the tasks whose logs are returned. Nodes know a project only by its name.
fn tasks_asked_for(
    state: &State,
    request: &v1::GetPreviousLogsRequest,
    is_restricted: bool,
) -> BTreeMap<String, Range<u64>> {
    let ids = |name: &String| match project_named(state, name).map(|project| state.first_task_of(project)) {
        Some(first) if request.deleted => Some(0..first),
        Some(first) => Some(first..u64::MAX),
        None => (!is_restricted).then_some(0..u64::MAX),
    };
    let names = BTreeSet::from_iter(request.targets.iter().map(|target| &target.project));
    names.into_iter().filter_map(|name| Some((name.clone(), ids(name)?))).collect()
}

fn keep_projects(usage: &mut v1::GetUsageResponse, shown: &ProjectSet) {
    let is_shown = |service: Option<&v1::ServiceKey>| service.is_none_or(|key| shown.has(&key.project));
    usage.series.retain(|series| is_shown(series.service.as_ref()));
    usage.traffic.retain(|series| is_shown(series.service.as_ref()));
    usage.paths.iter_mut().for_each(|paths| paths.rows.retain(|row| is_shown(row.service.as_ref())));
}

/// Leaves out earlier projects of the same name, and other services, which the agents of version 0.2.0 also send.
fn retain_requested(usage: &mut v1::GetUsageResponse, request: &v1::GetUsageRequest, state: &State) {
    let project_of = |key: &v1::ServiceKey| project_named(state, &key.project);
    usage.series.retain(|series| {
        series.service.as_ref().is_none_or(|key| {
            (request.service.is_empty() || key.service == request.service)
                && project_of(key).is_none_or(|project| series.task >= project.first_task)
        })
    });
    usage.traffic.retain_mut(|series| {
        let created_ms = series.service.as_ref().and_then(project_of).map_or(0, |project| project.created_at.0);
        series.samples.retain(|sample| sample.at_unix_ms >= created_ms);
        !series.samples.is_empty()
    });
}

impl Api {
    /// A dev cluster is meant to have one host.
    fn host_loss(&self) -> Vec<v1::Finding> {
        if self.place.dev {
            return Vec::new();
        }
        let servers = self.servers();
        // Hosts that were cloned from one image can have the same name.
        let voters = Vec::from_iter(
            servers
                .iter()
                .filter(|server| server.role() != Some(ServerRole::Learner))
                .map(|server| server.address.rsplit_once(':').map_or(server.hostname.as_str(), |(host, _)| host)),
        );
        host_loss::findings(&self.present(), &voters).iter().map(Into::into).collect()
    }

    fn ask_nodes(&self, action: Action) -> impl Stream<Item = NodeAnswer> + Unpin {
        self.ask_each(self.present().nodes().cloned().collect(), action)
    }

    fn ask_each(&self, nodes: Vec<Arc<Node>>, action: Action) -> impl Stream<Item = NodeAnswer> + Unpin {
        let ask = move |node: Arc<Node>| {
            let mut action = action.clone();
            if let Action::Usage(request) = &mut action
                && request.disk_contents
            {
                request.data_owners = disks::data_owners(&self.present(), node.info.id);
            }
            async move { (node.clone(), self.ask_node(&node, action).await) }
        };
        stream::iter(nodes).map(ask).buffer_unordered(NODES_AT_ONCE).boxed()
    }

    /// The error reads on from "node NAME".
    pub(super) async fn ask_node(&self, node: &Node, action: Action) -> Result<Output, String> {
        if !node.is_up() {
            return Err("is down".to_owned());
        }
        let ask = async {
            let open = v1::StreamOpen { action: Some(action), ..v1::StreamOpen::default() };
            let mut stream = self.switchboard.open_stream(node.info.id, open).await?;
            stream.output.message().await.ok().flatten().and_then(|message| message.output).ok_or(StreamError::Silent)
        };
        match tokio::time::timeout(ANSWER_WITHIN, ask).await.unwrap_or(Err(StreamError::Silent)) {
            Ok(Output::End(end)) => Err(format!("cannot respond: {}", end.problem)),
            answer => answer.map_err(|error| error.to_string()),
        }
    }
}
