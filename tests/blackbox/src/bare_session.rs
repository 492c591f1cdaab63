//! An agent reduced to its session, so that a thousand fit on one machine. To a server it is a whole node.
//!
//! It joins by a token, sends heartbeats, confirms endpoints without keeping them, and reports each task as running.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::api::channel_as;
use crate::node_info::node_info;
use anyhow::Context;
use proto::assignment::{AssignmentSet, Desired};
use proto::id::{NodeId, TaskId};
use proto::join_token::{JoinToken, TokenKind};
use proto::peer::{PrivateKey, enrol};
use proto::revision::Epoch;
use proto::task_state::{Phase, TaskStatus};
use proto::v1::agent_message::Message as ToServer;
use proto::v1::server_message::Message as ToAgent;
use proto::v1::{self, agents_client::AgentsClient};
use tokio_stream::wrappers::UnboundedReceiverStream;

/// Runs until the session ends. `containers` is kept at the number of tasks that it says it runs.
pub async fn run(node: NodeId, server: String, token: String, containers: Arc<AtomicUsize>) -> anyhow::Result<()> {
    let token = JoinToken::read(&token, TokenKind::Agent)?;
    let identity = enrol(vec![server.clone()], &token, &PrivateKey::generate()?, &node.to_string()).await?;
    // A follower learns of the enrolment a moment later. The agent would try again.
    tokio::time::sleep(Duration::from_millis(400)).await;
    let (sender, outgoing) = tokio::sync::mpsc::unbounded_channel();
    let send = |message| sender.send(v1::AgentMessage { message: Some(message) }).context("the session has ended");
    let hello =
        v1::Hello { features: vec![proto::hello::ENDPOINT_CHANGES.to_owned()], ..proto::hello::hello(None, Epoch(0)) };
    let info = (&node_info(node, format!("node-{}", node.0))).into();
    send(ToServer::Hello(v1::AgentHello { hello: Some(hello), node: Some(info), ..Default::default() }))?;
    let mut client = AgentsClient::new(channel_as(&identity, server));
    let mut incoming = client.session(UnboundedReceiverStream::new(outgoing)).await?.into_inner();
    let mut ticks = tokio::time::interval(Duration::from_millis(proto::limits::HEARTBEAT_MS));
    let (mut beat, mut phases) = (v1::Heartbeat::default(), BTreeMap::new());
    loop {
        let received = tokio::select! {
            _ = ticks.tick() => {
                send(ToServer::Heartbeat(beat))?;
                continue;
            }
            received = incoming.message() => received?.context("the server ended the session")?,
        };
        match received.message {
            Some(ToAgent::Assignments(set)) => {
                beat.assignment_revision = set.revision;
                send(ToServer::Statuses(obey(&set.try_into()?, &mut phases)))?;
                containers.store(phases.values().filter(|phase| **phase == Phase::Running).count(), Ordering::Relaxed);
            }
            Some(
                ToAgent::Endpoints(table) | ToAgent::EndpointChanges(v1::EndpointChanges { changed: Some(table), .. }),
            ) => {
                beat.endpoint_revision = table.revision;
                send(ToServer::LoadedEndpoints(table.revision))?;
            }
            _ => {}
        }
    }
}

fn obey(set: &AssignmentSet, phases: &mut BTreeMap<TaskId, Phase>) -> v1::StatusBatch {
    let reports = set.tasks.values().filter_map(|task| {
        let phase = if task.desired == Desired::Stop { Phase::Stopped } else { Phase::Running };
        let status = TaskStatus { incarnation: 1, phase, sequence: set.revision.0, ..TaskStatus::default() };
        (phases.insert(task.task, phase) != Some(phase))
            .then(|| v1::TaskReport { task: task.task.0, status: Some((&status).into()) })
    });
    v1::StatusBatch { number: set.revision.0, reports: reports.collect() }
}
