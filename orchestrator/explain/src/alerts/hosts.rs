//! The conditions of hosts. A host's node, engine and server share one key, so that its loss is one alert.

use proto_model::command;
use proto_model::states::AlertKind::{
    Certificate, DiskFilling, DiskFull, EngineDown, NodeCloned, NodeDown, ServerDown,
};
use proto_model::states::Severity::{Critical, Warning};

use super::{AT_ONCE, Condition, Conditions, Moment, PATIENT_MS, SHORT_MS, Words};
use crate::causes::reported_fault;
use crate::node::why;
use orchestrator_engine::model::{HostFault, Node, Server};
use orchestrator_engine::state::State;

pub(super) fn key(host: &str) -> String {
    format!("host/{host}")
}

pub(super) fn disk_key(host: &str) -> String {
    format!("disk/{host}")
}

pub(super) fn find(state: &State, moment: &Moment, found: &mut Conditions) {
    for node in state.nodes() {
        let host = &node.info.hostname;
        found.extend(outage(state, node, moment).map(|condition| (key(host), condition)));
        // What a lost node said last still holds, as far as anybody knows: its loss must not be an all-clear.
        found.extend(disk(state, node).map(|condition| (disk_key(host), condition)));
        found.extend(clone(state, node, moment).map(|condition| (format!("clone/{host}"), condition)));
        found.extend(certificate(node).map(|condition| (format!("certificate/{host}"), condition)));
    }
    for server in moment.silent_servers.iter().filter_map(|id| state.server(*id)) {
        let host = state.server_name(server);
        match found.get_mut(&key(host)) {
            Some(condition) => {
                condition.alert.cause.push_str("; the Wherry server on that host does not respond either")
            }
            None => _ = found.insert(key(host), silent_server(state, server)),
        }
    }
}

fn outage(state: &State, node: &Node, moment: &Moment) -> Option<Condition> {
    let (id, host) = (node.info.id, &node.info.hostname);
    let (kind, summary) = match reported_fault(state, node)? {
        HostFault::Down => (NodeDown, format!("host {host} is down")),
        HostFault::Network => (NodeDown, format!("the network of host {host} has failed")),
        HostFault::Engine => (EngineDown, format!("Docker on {host} is down")),
    };
    let told = why(state, id, moment.wall)?;
    let words = Words { summary, cause: told.cause, next: told.next.to_string(), command: command(host) };
    let delay_ms = if node.is_shutting_down() { PATIENT_MS } else { SHORT_MS };
    Some(Condition::new((kind, Warning, delay_ms), host.clone(), None, words))
}

fn disk(state: &State, node: &Node) -> Option<Condition> {
    let (host, conditions) = (&node.info.hostname, &node.conditions);
    let (grade, is, cause, next) = match (conditions.disk_problem.as_str(), conditions.disk_warning.as_str()) {
        ("", "") => return None,
        ("", warning) => (
            (DiskFilling, Warning, PATIENT_MS),
            "filling up",
            warning,
            "once the disk is full, the node gets no new tasks",
        ),
        (problem, _) => {
            ((DiskFull, Critical, SHORT_MS), "full", problem, "the node gets no new tasks until it has free disk space")
        }
    };
    let summary = format!("a disk of {host} is {is}");
    let gain = crate::set_aside::space_to_gain(state, node.info.id);
    let next = gain.map_or(next.to_owned(), |gain| format!("{next}; {gain}"));
    let words = Words { summary, cause: cause.to_owned(), next, command: command(host) };
    Some(Condition::new(grade, host.clone(), None, words))
}

fn clone(state: &State, node: &Node, moment: &Moment) -> Option<Condition> {
    let (host, (cause, next)) = (&node.info.hostname, crate::clones::refused(state, node, moment.wall)?);
    let words = Words { summary: format!("a clone of host {host} is running"), cause, next, command: command(host) };
    Some(Condition::new((NodeCloned, Warning, AT_ONCE), host.clone(), None, words))
}

fn certificate(node: &Node) -> Option<Condition> {
    let (host, cause) = (&node.info.hostname, Some(&node.conditions.certificate_problem).filter(|p| !p.is_empty())?);
    let words = Words {
        summary: format!("the certificate of node {host} has not been renewed"),
        cause: cause.clone(),
        next: "look for the reason in `journalctl -u wherry-agent` on that host; if the certificate expires, the \
             node must join the cluster again"
            .to_owned(),
        command: command(host),
    };
    Some(Condition::new((Certificate, Warning, PATIENT_MS), host.clone(), None, words))
}

fn silent_server(state: &State, server: &Server) -> Condition {
    let host = state.server_name(server);
    let words = Words {
        summary: format!("the server on {host} is down"),
        cause: "the server does not respond to the leader".to_owned(),
        next: format!(
            "run `sudo systemctl restart wherry-server` on that host; if the host is permanently gone, run `{}`",
            command!("ctl server remove {}", host)
        ),
        command: "ctl get servers".to_owned(),
    };
    let is_planned = state.node_of_server(server).is_some_and(|node| node.is_shutting_down() || node.draining);
    Condition::new((ServerDown, Warning, if is_planned { PATIENT_MS } else { SHORT_MS }), host.to_owned(), None, words)
}

fn command(host: &str) -> String {
    command!("ctl why node {}", host).into()
}
