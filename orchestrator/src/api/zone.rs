//! The delegated DNS zone in the API's responses: its status, the findings of `ctl doctor`, and where a host leads.

use std::collections::BTreeSet;

use proto::finding::{Finding, Level};
use proto::id::NodeId;
use proto::route::is_local_name;
use proto::v1;

use super::Api;
use crate::delegation;
use crate::engine::State;
use crate::engine::networking::zone;
use crate::explain::dns::{DnsVerdict, verdict};
use crate::explain::zone::{finding, of_delegation, of_entries, removal_warnings};

/// Of a request. A DNS answer holds fewer.
const RESOLVED_MAX: usize = 256;

impl Api {
    pub(super) async fn zone_findings(&self) -> Vec<Finding> {
        let (checked, state) = (delegation::refresh(&self.raft).await, self.present());
        let mut found = of_entries(&state);
        match checked {
            Ok(()) => found.extend(of_delegation(&state)),
            Err(error) => found.push(
                finding(Level::Warning, format!("the leader cannot check the zone's NS records: {error}"))
                    .remedy("let the servers send DNS queries to the internet, or check the records with `dig +trace`"),
            ),
        }
        found
    }

    /// If the parent zone does not answer, its last answer counts.
    pub(super) async fn zone_warnings_for_removal(&self, node: NodeId) -> Vec<String> {
        let _ = delegation::refresh(&self.raft).await;
        removal_warnings(&self.present(), node)
    }
}

pub(super) fn status(state: &State) -> Option<v1::ZoneStatus> {
    let name = state.gateway().settings.zone.clone()?;
    let name_servers = zone::name_servers(state).into_iter().map(|server| v1::NameServerStatus {
        name: server.name,
        address: server.address.to_string(),
        node: state.node_name(server.node),
        delegated: server.is_delegated,
    });
    // The list of records already shows a delegation that is missing altogether.
    let has_records = state.gateway().delegation.as_ref().is_some_and(|found| !found.is_empty());
    let wrong_records = of_delegation(state).into_iter().filter(|one| has_records && one.level == Level::Error);
    let findings = of_entries(state).into_iter().chain(wrong_records);
    let mut warnings = Vec::from_iter(findings.map(|one| format!("{}; {}", one.message, one.remedy)));
    if is_local_name(&name) {
        warnings
            .push(format!("{name} is not a public name, so your network's resolver must lead to these name servers"));
    }
    let addresses = BTreeSet::from_iter(
        zone::entries(state).into_iter().filter(|(node, _)| node.is_up()).map(|(_, address)| address),
    );
    let entry_addresses = addresses.iter().map(ToString::to_string).collect();
    Some(v1::ZoneStatus { name, name_servers: name_servers.collect(), warnings, entry_addresses })
}

/// Text that is no address is left out.
pub(super) fn dns_status(state: &State, host: &str, resolved: &v1::StringList) -> v1::DnsStatus {
    let addresses = resolved.items.iter().take(RESOLVED_MAX).filter_map(|text| text.parse().ok()).collect();
    let DnsVerdict { summary, cause, next } = verdict(state, host, &addresses);
    v1::DnsStatus { summary, cause, next }
}
