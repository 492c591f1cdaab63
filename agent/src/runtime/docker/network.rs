//! The node's network and its named volumes.

use super::super::translate::{self, BRIDGE_NAME_OPTION, WantedVolume};
use super::super::{CreateRequest, Identity, RuntimeError};
use super::failure::Object;
use super::{DockerRuntime, gone_is_fine};
use crate::processes::is_interface;
use bollard::models::{
    EndpointIpamConfig, EndpointResource, EndpointSettings, NetworkConnectRequest, NetworkDisconnectRequest,
    NetworkInspect,
};
use bollard::query_parameters::{InspectNetworkOptions, RemoveVolumeOptions};
use proto::assignment::NodeNetwork;
use proto::command;
use proto::compat::causes::DATA_BLOCKED;
use proto::label;
use std::collections::HashMap;

const NETWORK: &str = "create the node's network";
const REMOVE_NETWORK: &str = "remove the node's network";
const VOLUME: &str = "create a volume";
const REMOVE_VOLUME: &str = "remove a volume";

/// The data was there at the check before this step. The check of the next attempt says what an operator can do.
pub(super) fn deleted_meanwhile(name: &str) -> RuntimeError {
    let cause = format!("{DATA_BLOCKED}volume `{name}` was deleted while the container was being created");
    RuntimeError::Precondition { cause }
}

impl DockerRuntime {
    pub(super) async fn network_ready(
        &self,
        identity: &Identity,
        network: &NodeNetwork,
    ) -> Result<String, RuntimeError> {
        let name = identity.network_name();
        match self.network(&name).await {
            Ok(mut found) => {
                let attached = found.containers.take().unwrap_or_default();
                let bridge = checked(identity, network, found)?;
                return match self.is_bridge_gone(&bridge, attached.is_empty()) {
                    false => Ok(bridge),
                    true => self.network_anew(identity, network, attached).await,
                };
            }
            Err(RuntimeError::NotFound { .. }) => {}
            Err(other) => return Err(other),
        }
        self.make_network(identity, network).await
    }

    /// Whether the bridge was deleted. Docker may be in another network namespace, so a missing interface counts only
    /// if it was visible before or, when that is unknown, if no container uses the network.
    fn is_bridge_gone(&self, bridge: &str, is_unused: bool) -> bool {
        let is_here = is_interface(bridge);
        let mut seen = self.shared.sees_bridge.lock();
        let is_gone = !is_here && seen.unwrap_or(is_unused);
        if is_here {
            *seen = Some(true);
        }
        is_gone
    }

    /// Repairs a network whose bridge was deleted: disconnects the containers, recreates the network, and reconnects
    /// them with their previous addresses.
    async fn network_anew(
        &self,
        identity: &Identity,
        network: &NodeNetwork,
        attached: HashMap<String, EndpointResource>,
    ) -> Result<String, RuntimeError> {
        let name = identity.network_name();
        tracing::warn!(network = name, containers = attached.len(), "the bridge was deleted; recreating the network");
        let limit = self.deadlines().make;
        for id in attached.keys() {
            let request = NetworkDisconnectRequest { container: id.clone(), force: Some(true) };
            let left = self.call(NETWORK, Object::Container(id), limit, |docker| {
                let name = name.clone();
                async move { docker.disconnect_network(&name, request).await }
            });
            gone_is_fine(left.await)?;
        }
        self.network_gone(&name).await?;
        let bridge = self.make_network(identity, network).await?;
        *self.shared.sees_bridge.lock() = Some(is_interface(&bridge));
        for (id, endpoint) in &attached {
            let ipv4_address = endpoint.ipv4_address.as_deref().and_then(|a| a.split('/').next()).map(str::to_owned);
            let ipam_config = Some(EndpointIpamConfig { ipv4_address, ..EndpointIpamConfig::default() });
            let endpoint_config = Some(EndpointSettings { ipam_config, ..EndpointSettings::default() });
            let request = NetworkConnectRequest { container: id.clone(), endpoint_config };
            let joined = self.call(NETWORK, Object::Container(id), limit, |docker| {
                let name = name.clone();
                async move { docker.connect_network(&name, request).await }
            });
            gone_is_fine(joined.await)?;
        }
        Ok(bridge)
    }

    async fn make_network(&self, identity: &Identity, network: &NodeNetwork) -> Result<String, RuntimeError> {
        let name = identity.network_name();
        let body = translate::network_body(identity, network);
        let made = self
            .call(NETWORK, Object::Network(&name), self.deadlines().make, |docker| async move {
                docker.create_network(body).await
            })
            .await;
        match made {
            Ok(_) => Ok(identity.bridge_name()),
            // A concurrent call may have just created the network; if so, validate it.
            Err(conflict @ RuntimeError::Conflict { .. }) => match self.network(&name).await {
                Ok(found) => checked(identity, network, found),
                Err(_) => Err(conflict),
            },
            Err(other) => Err(other),
        }
    }

    async fn network(&self, name: &str) -> Result<NetworkInspect, RuntimeError> {
        let limit = self.deadlines().look;
        self.call(NETWORK, Object::Network(name), limit, |docker| async move {
            docker.inspect_network(name, None::<InspectNetworkOptions>).await
        })
        .await
    }

    pub(super) async fn network_gone(&self, name: &str) -> Result<(), RuntimeError> {
        let limit = self.deadlines().remove;
        gone_is_fine(
            self.call(REMOVE_NETWORK, Object::Network(name), limit, |docker| async move {
                docker.remove_network(name).await
            })
            .await,
        )
    }

    /// Removes the node's network. Returns a warning instead if Docker has miscounted its endpoints, and lets nobody
    /// remove it although it is empty (moby/moby#42119).
    pub async fn remove_network_unless_stuck(&self, identity: &Identity) -> Result<Option<String>, RuntimeError> {
        let name = identity.network_name();
        let Err(error) = self.network_gone(&name).await else { return Ok(None) };
        let is_stuck = matches!(&error, RuntimeError::Conflict { cause, .. } if cause.contains("has active endpoints"))
            && self.network(&name).await.is_ok_and(|found| found.containers.is_some_and(|all| all.is_empty()));
        if !is_stuck {
            return Err(error);
        }
        Ok(Some(format!(
            "network `{name}` was not removed: Docker says that it has active endpoints, although no container is on \
             it. To remove it, restart Docker and run `{}`",
            command!("docker network rm {}", name)
        )))
    }

    /// Creates a named volume if it is new; any other must exist. Returns a warning if an existing volume's
    /// driver or options differ from the manifest.
    pub(super) async fn volume_ready(
        &self,
        request: &CreateRequest,
        wanted: &WantedVolume,
    ) -> Result<Option<String>, RuntimeError> {
        let name = wanted.name.as_str();
        let limit = self.deadlines().look;
        let found = self
            .call(VOLUME, Object::Volume(name), limit, |docker| async move { docker.inspect_volume(name).await })
            .await;
        match found {
            Ok(_) if wanted.external => return Ok(None),
            Ok(found) => {
                self.volume_is_not_shared(&request.identity, name).await?;
                return Ok(translate::made_otherwise(&request.assignment, wanted, &found));
            }
            Err(RuntimeError::NotFound { .. }) if translate::must_exist(&request.assignment, name) => {
                return Err(deleted_meanwhile(name));
            }
            Err(RuntimeError::NotFound { .. }) if wanted.external => {
                let cause = format!(
                    "external volume `{name}` does not exist; create it on the node with `{}`",
                    command!("docker volume create {}", name)
                );
                return Err(RuntimeError::Precondition { cause });
            }
            Err(RuntimeError::NotFound { .. }) => {}
            Err(other) => return Err(other),
        }
        let body = translate::volume_body(&request.identity, &request.assignment, wanted);
        let limit = self.deadlines().make;
        self.call(VOLUME, Object::Volume(name), limit, |docker| async move { docker.create_volume(body).await })
            .await
            .map(|_| None)
    }

    /// Creates a slot's anonymous volume if it is new.
    pub(super) async fn slot_volume_ready(
        &self,
        request: &CreateRequest,
        path: &str,
        name: &str,
    ) -> Result<(), RuntimeError> {
        if translate::must_exist(&request.assignment, name) {
            return self.volume(name).await?.map(drop).ok_or_else(|| deleted_meanwhile(name));
        }
        // Creating is idempotent: Docker returns an existing volume unchanged, whatever its labels.
        let body = translate::slot_volume_body(request, path, name);
        let limit = self.deadlines().make;
        self.call(VOLUME, Object::Volume(name), limit, |docker| async move { docker.create_volume(body).await })
            .await
            .map(|_| ())
    }

    /// Fails if a container of another cluster uses the volume, since both would write to the same data. A volume that
    /// another cluster merely left behind is adopted, as in Compose.
    async fn volume_is_not_shared(&self, identity: &Identity, name: &str) -> Result<(), RuntimeError> {
        let ours = identity.cluster.to_string();
        let holders = self.listed(HashMap::from([("volume".to_owned(), vec![name.to_owned()])])).await?;
        let foreign = holders.iter().find_map(|holder| {
            let cluster = holder.labels.as_ref()?.get(label::CLUSTER).filter(|cluster| **cluster != ours)?;
            Some((holder.names.as_deref().unwrap_or_default().first().map_or("", String::as_str), cluster))
        });
        let Some((container, cluster)) = foreign else { return Ok(()) };
        let cause = format!(
            "container `{}` of another cluster ({cluster}) uses the volume; give the volume a different `name:`, \
             or remove that container",
            container.trim_start_matches('/')
        );
        Err(RuntimeError::Conflict { what: format!("Docker volume `{name}`"), cause })
    }

    pub(super) async fn volume_gone(&self, name: &str) -> Result<(), RuntimeError> {
        let limit = self.deadlines().remove;
        gone_is_fine(
            self.call(REMOVE_VOLUME, Object::Volume(name), limit, |docker| async move {
                docker.remove_volume(name, None::<RemoveVolumeOptions>).await
            })
            .await,
        )
    }
}

/// Checks that an existing network matches the one we would create, and returns its bridge name.
fn checked(identity: &Identity, wanted: &NodeNetwork, found: NetworkInspect) -> Result<String, RuntimeError> {
    let conflict = |cause: String| {
        let name = identity.network_name();
        let cause =
            format!("{cause}. If you no longer need that network, run `{}`", command!("docker network rm {}", name));
        Err(RuntimeError::Conflict { what: format!("the name of network `{name}`"), cause })
    };
    let labels = found.labels.unwrap_or_default();
    let ours = [(label::CLUSTER, identity.cluster.to_string()), (label::NODE, identity.node.to_string())];
    for (key, value) in ours {
        let there = labels.get(key).map_or("", String::as_str);
        if there != value {
            return conflict(format!(
                "this node did not create the existing network ({key} is `{there}`, not `{value}`)"
            ));
        }
    }
    let subnet = format!("{}/{}", wanted.subnet, wanted.prefix);
    let config = found.ipam.and_then(|i| i.config).and_then(|c| c.into_iter().next()).unwrap_or_default();
    let there = (config.subnet.unwrap_or_default(), config.gateway.unwrap_or_default());
    if there != (subnet.clone(), wanted.gateway.to_string()) {
        return conflict(format!(
            "the existing network has subnet {} with gateway {}, but this node needs {subnet} with gateway {}",
            there.0, there.1, wanted.gateway
        ));
    }
    let bridge = found.options.and_then(|mut o| o.remove(BRIDGE_NAME_OPTION));
    Ok(bridge.unwrap_or_else(|| identity.bridge_name()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::id::{ClusterId, NodeId};
    use proto::revision::Epoch;

    fn check(change: impl FnOnce(&mut serde_json::Value), expect: Result<&str, &str>) {
        let identity = Identity { cluster: ClusterId(0xab << 56), epoch: Epoch(1), node: NodeId(7) };
        let wanted = NodeNetwork { subnet: [10, 213, 1, 0].into(), prefix: 24, gateway: [10, 213, 1, 1].into() };
        let mut found = serde_json::to_value(translate::network_body(&identity, &wanted)).unwrap();
        change(&mut found);
        match (checked(&identity, &wanted, serde_json::from_value(found).unwrap()), expect) {
            (Ok(bridge), Ok(expect)) => assert_eq!(bridge, expect),
            (Err(RuntimeError::Conflict { cause, .. }), Err(part)) => assert!(cause.contains(part), "{cause}"),
            (got, expect) => panic!("{got:?} instead of {expect:?}"),
        }
    }

    #[test]
    fn a_network_found_is_ours_or_a_conflict() {
        check(|_| (), Ok("wh-ab0000"));
        check(|n| n["Options"][BRIDGE_NAME_OPTION] = "br0".into(), Ok("br0"));
        check(|n| n["Labels"] = serde_json::json!({}), Err("wherry.cluster"));
        check(|n| n["Labels"][label::NODE] = "0000000000000008".into(), Err("0000000000000008"));
        check(|n| n["IPAM"]["Config"][0]["Subnet"] = "10.9.0.0/24".into(), Err("10.9.0.0/24"));
        check(|n| n["IPAM"]["Config"] = serde_json::json!([]), Err("docker network rm"));
    }
}
