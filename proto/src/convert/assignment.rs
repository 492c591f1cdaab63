//! Protobuf conversions for a node's assignment set.
//!
//! A set that lists a task twice is rejected as a whole, so that it is never partly applied.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{
    ConvertError, WireEnum, collect_all, enumerated, hex_id, list_from, list_to, map_from, map_to, parsed, parsed_list,
    required, texts,
};
use crate::assignment::{Assignment, AssignmentSet, Desired, Forward, KeptVolume, NodeNetwork, Verdict};
use crate::fingerprint::Fingerprints;
use crate::id::{SessionId, Slot, TaskId};
use crate::limits::UPDATE_DEADLINE_DEFAULT_MS;
use crate::revision::{Epoch, Revision, Uid};
use crate::v1;

enumeration!(Desired { Prepare, Run, Stop });
enumeration!(Verdict { Keep, Stop });

mirror!(Forward { service: message, port: message });

impl From<&AssignmentSet> for v1::AssignmentSet {
    fn from(s: &AssignmentSet) -> Self {
        v1::AssignmentSet {
            cluster: s.cluster.to_string(),
            epoch: s.epoch.0,
            node: s.node.to_string(),
            session: s.session.0,
            revision: s.revision.0,
            network: Some((&s.network).into()),
            tasks: s.tasks.values().map(v1::Assignment::from).collect(),
            forwards: list_to(&s.forwards),
            verdicts: s.verdicts.iter().map(|(id, verdict)| (id.clone(), verdict.number())).collect(),
            remove_volumes: s.remove_volumes.clone(),
            keep_removed_as: s
                .keep_removed_as
                .clone()
                .into_iter()
                .map(|(of, KeptVolume { name, project })| (of, v1::KeptVolume { name, project }))
                .collect(),
            asked_data: texts(&s.asked_data),
            hold_volumes: texts(&s.hold_volumes),
        }
    }
}

impl TryFrom<v1::AssignmentSet> for AssignmentSet {
    type Error = ConvertError;
    fn try_from(w: v1::AssignmentSet) -> Result<Self, ConvertError> {
        let mut tasks = BTreeMap::new();
        for (i, assignment) in list_from::<_, Assignment>("tasks", w.tasks)?.into_iter().enumerate() {
            if let Some(earlier) = tasks.insert(assignment.task, assignment) {
                return Err(
                    ConvertError::new(format!("{} is assigned twice", earlier.task)).under(format!("tasks[{i}].task"))
                );
            }
        }
        Ok(AssignmentSet {
            cluster: hex_id("cluster", &w.cluster)?,
            epoch: Epoch(w.epoch),
            node: hex_id("node", &w.node)?,
            session: SessionId(w.session),
            revision: Revision(w.revision),
            network: required("network", w.network)?,
            tasks,
            forwards: list_from("forwards", w.forwards)?,
            verdicts: collect_all(w.verdicts.into_iter().map(verdict))?,
            remove_volumes: w.remove_volumes,
            keep_removed_as: w
                .keep_removed_as
                .into_iter()
                .map(|(of, v1::KeptVolume { name, project })| (of, KeptVolume { name, project }))
                .collect(),
            asked_data: w.asked_data.into_iter().collect(),
            hold_volumes: w.hold_volumes.into_iter().collect(),
        })
    }
}

fn verdict((container, number): (String, i32)) -> Result<(String, Verdict), ConvertError> {
    enumerated(&format!("verdicts.{container}"), number).map(|verdict| (container, verdict))
}

impl From<&NodeNetwork> for v1::NodeNetwork {
    fn from(n: &NodeNetwork) -> Self {
        v1::NodeNetwork { subnet: n.subnet.to_string(), prefix: n.prefix.into(), gateway: n.gateway.to_string() }
    }
}

impl TryFrom<v1::NodeNetwork> for NodeNetwork {
    type Error = ConvertError;
    fn try_from(w: v1::NodeNetwork) -> Result<Self, ConvertError> {
        let prefix = u8::try_from(w.prefix).ok().filter(|prefix| *prefix <= 32);
        let bad = || ConvertError::new(format!("{} is not a prefix length (0 to 32)", w.prefix)).under("prefix");
        Ok(NodeNetwork {
            subnet: parsed("subnet", &w.subnet)?,
            prefix: prefix.ok_or_else(bad)?,
            gateway: parsed("gateway", &w.gateway)?,
        })
    }
}

impl From<&Assignment> for v1::Assignment {
    fn from(a: &Assignment) -> Self {
        v1::Assignment {
            task: a.task.0,
            service: Some((&a.service).into()),
            slot: a.slot.0,
            generation: a.generation,
            desired: a.desired.number(),
            addresses: texts(&a.addresses),
            container: Some(a.container.as_ref().into()),
            spec_hash: a.spec_hash.clone(),
            restart: Some((&a.restart).into()),
            health: Some((&a.health).into()),
            host_ports: list_to(&a.host_ports),
            expose: list_to(&a.expose),
            volumes: map_to(&a.volumes),
            drain_ms: a.drain_ms,
            drain_max_ms: a.drain_max_ms,
            slot_volumes: a.slot_volumes.clone().into_iter().collect(),
            kept_paths: texts(&a.kept_paths),
            sync: a.sync.as_ref().map(Into::into),
            settings_fingerprint: a.fingerprints.settings,
            variable_fingerprints: a.fingerprints.variables.clone(),
            project_epoch: a.fingerprints.project.epoch.0,
            project_revision: a.fingerprints.project.created.0,
            preview_parent: a.fingerprints.preview.as_ref().map(|(parent, _)| parent.to_string()).unwrap_or_default(),
            preview_id: a.fingerprints.preview.as_ref().map_or(0, |(_, id)| id.0),
            ready_within_ms: Some(a.ready_within_ms),
            fenced: a.fenced,
            depends_on: texts(&a.depends_on),
            data_checks: list_to(&a.data_checks),
            granted: texts(&a.granted),
            node_name: a.node_name.clone(),
        }
    }
}

impl TryFrom<v1::Assignment> for Assignment {
    type Error = ConvertError;
    fn try_from(w: v1::Assignment) -> Result<Self, ConvertError> {
        Ok(Assignment {
            task: TaskId(w.task),
            service: required("service", w.service)?,
            slot: Slot(w.slot),
            generation: w.generation,
            desired: enumerated("desired", w.desired)?,
            addresses: parsed_list("addresses", &w.addresses)?,
            container: Arc::new(required("container", w.container)?),
            spec_hash: w.spec_hash,
            restart: required("restart", w.restart)?,
            health: required("health", w.health)?,
            host_ports: list_from("host_ports", w.host_ports)?,
            expose: list_from("expose", w.expose)?,
            volumes: map_from("volumes", w.volumes)?,
            drain_ms: w.drain_ms,
            drain_max_ms: w.drain_max_ms,
            slot_volumes: w.slot_volumes.into_iter().collect(),
            kept_paths: w.kept_paths.into_iter().collect(),
            sync: w.sync.map(|duty| required("sync", Some(duty))).transpose()?,
            fingerprints: Fingerprints {
                settings: w.settings_fingerprint,
                variables: w.variable_fingerprints,
                project: Uid { epoch: Epoch(w.project_epoch), created: Revision(w.project_revision) },
                preview: w.preview_parent.parse().ok().map(|parent| (parent, Revision(w.preview_id))),
            },
            ready_within_ms: w.ready_within_ms.unwrap_or(UPDATE_DEADLINE_DEFAULT_MS),
            fenced: w.fenced,
            depends_on: parsed_list("depends_on", &w.depends_on)?.into_iter().collect(),
            data_checks: list_from("data_checks", w.data_checks)?,
            // A permission of a later release means nothing to this one.
            granted: w.granted.iter().filter_map(|word| word.parse().ok()).collect(),
            node_name: w.node_name,
        })
    }
}
