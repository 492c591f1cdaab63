//! Protobuf conversions for a node's facts and conditions.

use super::discovery::{registrations_from, registrations_to};
use super::{ConvertError, required};
use crate::finding::Finding;
use crate::id::TaskId;
use crate::machine::{Machine, MachineClaim};
use crate::node::{ClosedPort, ForwardStatus, NodeConditions, NodeInfo, OrphanedContainer};
use crate::overlay::WireguardInfo;
use crate::v1;

mirror!(NodeInfo {
    id: hex,
    hostname: same,
    routes: texts,
    other_addresses: texts,
    agent_version: same,
    engine_version: same,
    os: same,
    arch: same,
    cpu_millis: same,
    memory_bytes: same,
    addresses: texts,
    labels: same,
    features: set,
    wireguard: message_if,
});
mirror!(NodeConditions {
    engine_problem: same,
    forwards: list,
    strangers: list,
    removed_volumes: same,
    kept_volumes: same,
    shutting_down: same,
    disk_problem: same,
    certificate_problem: same,
    network_problem: same,
    network_repair: same,
    is_reverted: same,
    gateway_problem: same,
    disk_warning: same,
    dataplane_failed: same,
    out_of_memory: same,
    closed_ports: list,
    exports: map,
    registrations: via(registrations_to, registrations_from),
    unlisted_tasks: texts,
    sync: via(super::replication::reports_to, super::replication::reports_from),
});
mirror!(Machine { boot: same, board: same, interfaces: same });
mirror!(MachineClaim { machine: message, was_refused: same });
mirror!(ClosedPort { task: via(task_to, task_from), port: port, listening: same });
mirror!(Finding { check: same, level: text, message: same, remedy: same, command: same });
mirror!(WireguardInfo { public_key: text, port: port });
mirror!(ForwardStatus { service: message, port: message, bound: port_or_zero, problem: same });

pub(super) fn task_to(task: &TaskId) -> u64 {
    task.0
}

pub(super) fn task_from(_field: &str, number: u64) -> Result<TaskId, ConvertError> {
    Ok(TaskId(number))
}

impl From<&OrphanedContainer> for v1::Stranger {
    fn from(s: &OrphanedContainer) -> Self {
        v1::Stranger {
            container_id: s.container_id.clone(),
            name: s.name.clone(),
            task: s.task.0,
            service: Some((&s.service).into()),
            running: s.running,
        }
    }
}

impl TryFrom<v1::Stranger> for OrphanedContainer {
    type Error = ConvertError;
    fn try_from(w: v1::Stranger) -> Result<Self, ConvertError> {
        Ok(OrphanedContainer {
            container_id: w.container_id,
            name: w.name,
            task: TaskId(w.task),
            service: required("service", w.service)?,
            running: w.running,
        })
    }
}
