//! Waits for a node's slot for limited builds, and holds it during one build.

use std::collections::BTreeSet;
use std::net::SocketAddrV4;
use std::time::Duration;

use proto::streams::{Action, Output};
use proto::v1;

use super::node_engine::NodeEngine;
use crate::client::streams::TaskStream;
use crate::exit::{Exit, Failure};
use crate::notice::NoticeKind;
use crate::output::{Terminal, size};

/// A few of the node's looks at its rules.
const BLOCKED_TOLD_WITHIN: Duration = Duration::from_secs(1);
const BLOCKED_LISTED: usize = 3;

/// The default is no slot, and no limits.
#[derive(Debug, Default)]
pub struct BuildSlot {
    stream: Option<TaskStream>,
    limits: v1::BuildSlot,
    is_restricted: bool,
    blocked: BTreeSet<SocketAddrV4>,
}

impl BuildSlot {
    pub async fn take(terminal: &mut Terminal, engine: &NodeEngine<'_>) -> Result<BuildSlot, Failure> {
        let (project, node) = (engine.shipment.cluster.project.to_string(), &engine.node.name);
        let action = v1::BuildAction { project, node: node.clone(), slot: true, ..Default::default() };
        let opened = engine.shipment.client.open_action(Action::Build(action)).await;
        let is_unattended = engine.shipment.policy.is_unattended;
        let mut stream = opened
            .map_err(|failure| if is_unattended { Failure { exit: Exit::Unreachable, ..failure } } else { failure })?;
        let too_old = || {
            Failure::refused(format!("{node} or the servers are too old to limit builds"))
                .hint("upgrade them with `ctl cluster upgrade`")
        };
        if stream.ready.queued.ok_or_else(too_old)? {
            terminal.say(&format!("waiting for another build on {node}"));
        }
        let Output::BuildSlot(limits) = stream.output.next().await? else { return Err(too_old()) };
        match limits.problem.as_str() {
            "" => terminal.say(&format!("the build may use {} of memory", size::bytes(limits.memory_bytes))),
            why => terminal.notice(
                NoticeKind::BuildUnlimited,
                format!("the build's memory and CPU are not limited on {node}: {why}"),
            ),
        }
        Ok(BuildSlot { stream: Some(stream), limits, is_restricted: is_unattended, blocked: BTreeSet::new() })
    }

    pub fn cgroup_parent(&self) -> Option<String> {
        Some(self.limits.cgroup_parent.clone()).filter(|parent| !parent.is_empty())
    }

    /// Abandons the build if the node takes the slot back.
    pub async fn while_held<T>(&mut self, build: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        let Some(stream) = &mut self.stream else { return build.await };
        let built = tokio::select! {
            built = build => built,
            failure = take_blocked(stream, &mut self.blocked) => return Err(failure),
        };
        if built.is_err() && self.is_restricted {
            let _ = tokio::time::timeout(BLOCKED_TOLD_WITHIN, take_blocked(stream, &mut self.blocked)).await;
        }
        let built = built.map_err(|failure| match self.blocked_in_words() {
            Some(text) => Failure { message: format!("{}; {text}", failure.message), ..failure },
            None => failure,
        });
        built.map_err(|failure| match self.limits.memory_bytes {
            // That is how a step ends that the kernel has killed.
            limit @ 1.. if failure.message.contains("exit code: 137") => failure.hint(format!(
                "the step has probably exceeded the build's {} of memory; an admin can set WHERRY_BUILD_MEMORY_MIB for \
                 the node's agent",
                size::bytes(limit)
            )),
            _ => failure,
        })
    }

    /// What the build was not allowed to reach, and how to allow it.
    pub fn blocked_in_words(&self) -> Option<String> {
        let meant = self.blocked.iter().min_by_key(|one| proto::egress::is_metadata(*one.ip()))?;
        let listed = Vec::from_iter(self.blocked.iter().take(BLOCKED_LISTED).map(ToString::to_string)).join(", ");
        let remedy = proto::egress::remedy(*meant.ip(), meant.port());
        Some(format!("a build step tried to connect to {listed}, which builds from Git may not reach; {remedy}"))
    }
}

/// Returns only when the node ends the build.
async fn take_blocked(stream: &mut TaskStream, blocked: &mut BTreeSet<SocketAddrV4>) -> Failure {
    loop {
        match stream.output.next().await {
            Ok(Output::BuildSlot(more)) => {
                blocked.extend(more.blocked.iter().filter_map(|it| it.parse::<SocketAddrV4>().ok()))
            }
            Ok(_) => return Failure::refused("the node has ended the build"),
            Err(failure) => return failure,
        }
    }
}
