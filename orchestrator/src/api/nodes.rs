//! Handlers that label and remove nodes.

use proto::id::NodeId;
use proto::revision::Revision;
use proto::v1;
use proto::zone::{PUBLIC_IP_LABEL, public_ip};
use tonic::Status;

use super::{Api, changes, field_paths};
use crate::access::CallContext;
use crate::engine::outcome::FieldProblem;
use crate::engine::{Command, Outcome, State};
use crate::explain::dry_run;
use crate::explain::lost_data;

// === impl Api ===

impl Api {
    pub(super) async fn label(
        &self,
        call: &CallContext,
        request: v1::LabelNodeRequest,
    ) -> Result<v1::ChangeResponse, Status> {
        if id(&request.node).is_none() {
            // Resolve the hostname in an up-to-date State, not in one older than the client has already seen.
            self.read_barrier().await?;
        }
        if let Some(Err(hint)) = request.set.get(PUBLIC_IP_LABEL).map(|value| public_ip(value)) {
            let (field, message) = (format!("labels.{PUBLIC_IP_LABEL}"), "is not a usable address".to_owned());
            let problem = FieldProblem { field, message, hint: hint.to_owned() };
            return Err(crate::errors::invalid(field_paths::located(&[problem], "LabelNode")));
        }
        let command = Command::LabelNode {
            node: named(&self.present(), &request.node)?,
            set: request.set,
            remove: request.remove.into_iter().collect(),
            expected: request.expected_revision.map(Revision),
        };
        changes::changed(&self.change_anywhere(call, request.request, command).await?)
    }

    pub(super) async fn remove(
        &self,
        call: &CallContext,
        request: v1::RemoveNodeRequest,
    ) -> Result<v1::RemoveNodeResponse, Status> {
        let state = self.fresh_state().await?;
        let node = named(&state, &request.node)?;
        let restorable_volumes = lost_data::restorable_after_removal(&state, node);
        let warnings = self.zone_warnings_for_removal(node).await;
        match self.change(call, request.request, Command::RemoveNode { node }).await? {
            Outcome::NodeRemoved { revision, tasks, volumes } => {
                Ok(v1::RemoveNodeResponse { revision: revision.0, tasks, volumes, restorable_volumes, warnings })
            }
            other => Err(crate::errors::unexpected(&other)),
        }
    }

    pub(super) async fn check_removal(&self, node: &str) -> Result<v1::CheckNodeRemovalResponse, Status> {
        let state = self.fresh_state().await?;
        let (node, now) = (named(&state, node)?, self.raft.now().unwrap_or(state.clock()));
        dry_run::outcome(&state, Command::RemoveNode { node }, now, self.clock.wall())
            .map_err(|rejection| super::refusal::rejected(&rejection, "CheckNodeRemoval"))?;
        let mut warnings = lost_data::removal_warnings(&state, node);
        warnings.extend(self.zone_warnings_for_removal(node).await);
        Ok(v1::CheckNodeRemovalResponse { warnings })
    }
}

/// Parses a node id, but only if it is written with all its digits.
fn id(text: &str) -> Option<NodeId> {
    text.parse::<NodeId>().ok().filter(|id| id.to_string().eq_ignore_ascii_case(text))
}

/// Finds a node by id, or by hostname if that is unique.
pub(super) fn named(state: &State, text: &str) -> Result<NodeId, Status> {
    let id = id(text);
    if let Some(known) = id.filter(|id| state.node(*id).is_some()) {
        return Ok(known);
    }
    let found: Vec<NodeId> = state.nodes().filter(|n| n.info.hostname == text).map(|n| n.info.id).collect();
    match (found.as_slice(), id) {
        ([id], _) => Ok(*id),
        // Let the engine reject the unknown id, so that the attempt is audited.
        ([], Some(id)) => Ok(id),
        ([], None) => Err(Status::not_found(format!("there is no node `{text}`; list the nodes with `ctl get nodes`"))),
        (several, _) => {
            let ids: Vec<String> = several.iter().map(ToString::to_string).collect();
            let message = format!(
                "{} nodes are called `{text}`; specify the node by one of these IDs: {}",
                ids.len(),
                ids.join(", ")
            );
            Err(super::refusal::wrong_field("node", &message, ""))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::model::Ranges;
    use crate::engine::{Stamped, apply};
    use proto::id::ClusterId;
    use proto::node::NodeInfo;
    use proto::revision::{Time, Wall};
    use std::collections::{BTreeMap, BTreeSet};

    fn info(id: u64, hostname: &str) -> NodeInfo {
        NodeInfo {
            id: NodeId(id),
            hostname: hostname.to_owned(),
            agent_version: String::new(),
            engine_version: String::new(),
            os: "linux".to_owned(),
            arch: "x86_64".to_owned(),
            cpu_millis: 1_000,
            memory_bytes: 1 << 30,
            addresses: Vec::new(),
            labels: BTreeMap::new(),
            features: BTreeSet::new(),
            wireguard: None,
            other_addresses: Vec::new(),
            routes: Default::default(),
        }
    }

    #[test]
    fn a_node_is_named_by_its_id_or_by_a_name_that_is_its_own() {
        let mut state = State::empty();
        let said = [(1, "alpha"), (2, "twin"), (3, "twin"), (4, "0000000000000001")];
        let bootstrap = Command::Bootstrap { cluster: ClusterId(1), ranges: Ranges::default() };
        let register = said.map(|(id, host)| Command::RegisterNode { info: info(id, host) });
        for command in [bootstrap].into_iter().chain(register) {
            apply(&mut state, &Stamped { at: Time(0), wall: Wall(0), request: None, by: None, command });
        }
        let find = |text: &str| named(&state, text).map_err(|e| e.message().to_owned());
        assert_eq!(find("alpha"), Ok(NodeId(1)));
        assert_eq!(find("0000000000000003"), Ok(NodeId(3)));
        assert_eq!(find("0000000000000001"), Ok(NodeId(1)), "an id before a name");
        assert_eq!(find("00000000000000ff"), Ok(NodeId(0xff)), "refused by the engine");
        assert!(find("2").is_err() && find("+000000000000002").is_err(), "an id has all its digits");
        assert_eq!(find("beta"), Err("there is no node `beta`; list the nodes with `ctl get nodes`".to_owned()));
        let several =
            "node: 2 nodes are called `twin`; specify the node by one of these IDs: 0000000000000002, 0000000000000003";
        assert_eq!(find("twin"), Err(several.to_owned()));
    }
}
