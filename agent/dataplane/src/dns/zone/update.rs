//! Brings a zone up to a new table. Only the services that changed, and those of this node, are worked out again.

use std::collections::BTreeSet;
use std::net::IpAddr;

use hickory_proto::rr::Name;
use proto::endpoint::{Endpoint, EndpointState, EndpointTable, OPEN_NETWORK, ServiceEndpoints, name_key};
use proto::id::{NodeId, ProjectName, ServiceKey};
use proto::load::TrafficSplit;

use super::{Holder, LocalClient, OwnView, Zone};
use crate::dns::names::Names;
use crate::dns::service::Service;
use crate::dns::soa::soa_bytes;
use crate::dns::{SERVICE_LABEL, ZONE_LABELS};

impl Zone {
    pub fn new(table: &EndpointTable, node: NodeId, own: &OwnView) -> Zone {
        let mut zone = Zone::default();
        zone.update(table, node, own, &[]);
        zone
    }

    /// A task of `node` takes its state from `own`, unless the table's (incarnation, sequence) is newer. Tasks in
    /// `own.stopped` are left out.
    pub fn update(&mut self, table: &EndpointTable, node: NodeId, own: &OwnView, clients: &[LocalClient<'_>]) {
        let old = std::mem::replace(&mut self.table, table.clone());
        self.serial = u32::try_from(table.revision.0 & 0xffff_ffff).unwrap_or(0);
        self.soa_wire = soa_bytes(self.serial);
        let mut stale = std::mem::take(&mut self.local_services);
        stale.extend(table.changed_since(&old).cloned());
        // All are released first: an address may pass from one service to another.
        for (key, was) in stale.iter().filter_map(|key| old.services.get_key_value(key)) {
            self.release(key, was);
        }
        let (mut projects, mut networks) = (BTreeSet::new(), BTreeSet::new());
        for key in &stale {
            let versions = [old.services.get(key), table.services.get(key)];
            match versions[1] {
                Some(now) => self.put(key, now, node, own),
                None => self.free(key),
            }
            let [was, is] = versions
                .map(|version| version.map(|s| (&s.aliases, &s.links, &s.network.aliases, &s.network.names_since)));
            if was != is {
                projects.insert(&key.project);
                networks.extend(versions.into_iter().flatten().flat_map(|service| service.network.names()));
            }
        }
        projects.into_iter().for_each(|project| self.name_project(project));
        networks.into_iter().for_each(|network| self.name_network(network));
        self.local_clients.clear();
        clients.iter().for_each(|client| self.add_client(client));
    }

    /// Takes a service off its addresses and networks.
    fn release(&mut self, key: &ServiceKey, was: &ServiceEndpoints) {
        let at = self.index_of(key);
        self.load_policies.remove(key);
        if let Some(address) = was.network.address {
            self.service_names.remove(&address.into());
        }
        for address in was.endpoints.iter().flat_map(|endpoint| &endpoint.addresses) {
            let mut holders = self.holders.remove(address).unwrap_or_default();
            holders.retain(|holder| Some(holder.service) != at);
            self.holders.extend((!holders.is_empty()).then_some((*address, holders)));
        }
        for name in was.network.names() {
            if let Some(network) = self.networks.get_mut(name) {
                network.members.remove(key);
            }
        }
    }

    fn free(&mut self, key: &ServiceKey) {
        if let Some(at) = self.indexes.get_mut(&key.project).and_then(|services| services.remove(&key.service)) {
            self.services[at] = Service::default();
            self.free_indexes.push(at);
        }
    }

    fn put(&mut self, key: &ServiceKey, from: &ServiceEndpoints, node: NodeId, own: &OwnView) {
        let index = self.indexes.entry(key.project.clone()).or_default().entry(key.service.clone());
        let at = *index.or_insert_with(|| self.free_indexes.pop().unwrap_or(self.services.len()));
        self.services.resize_with(self.services.len().max(at + 1), Service::default);
        let mut service = Service::new(key, from);
        service.links = std::mem::take(&mut self.services[at].links);

        let (members, withheld) = members(from, node, own);
        service.gateway_only = withheld;
        self.load_policies.extend(from.network.load.clone().map(|policy| (key.clone(), policy)));
        for (endpoint, state) in members {
            let Some(name) = full_name(key, Some(endpoint.slot.0)) else { continue };
            for address in endpoint.addresses.iter().filter(|_| !from.network.borrowed) {
                let holder = Holder { task: endpoint.task, service: at, slot_name: name.clone() };
                self.holders.entry(*address).or_insert_with(|| Vec::with_capacity(1)).push(holder);
            }
            service.add(endpoint, state, name, endpoint.node == node);
            if state == EndpointState::Draining && may_be_handing_over(from, endpoint) {
                service.last_to_leave.extend(endpoint.addresses.first());
            }
        }
        self.services[at] = service;
        self.service_names.extend(from.network.address.map(IpAddr::V4).zip(Some(at).zip(full_name(key, None))));
        for network in from.network.names().filter(|network| *network != OPEN_NETWORK) {
            self.networks.entry(network.to_owned()).or_default().members.insert(key.clone(), at);
        }
        if from.endpoints.iter().any(|endpoint| endpoint.node == node) {
            self.local_services.insert(key.clone());
        }
    }

    fn name_project(&mut self, project: &ProjectName) {
        let Some(members) = self.indexes.get(project).filter(|members| !members.is_empty()) else {
            self.indexes.remove(project);
            self.projects.remove(project.as_str().as_bytes());
            return;
        };
        // A service's own name comes before an alias of the same name.
        let mut names = Names::default();
        members.iter().for_each(|(service, at)| names.insert(&service.in_dns(), *at));
        for (service, at) in members {
            let from = &self.table.services[&ServiceKey { project: project.clone(), service: service.clone() }];
            from.aliases.iter().for_each(|alias| names.insert(alias, *at));
            let mut links = Names::default();
            for (name, target) in from.links.iter().filter_map(|(name, target)| Some((name, members.get(target)?))) {
                links.insert(name, *target);
            }
            self.services[*at].links = links;
        }
        self.projects.insert(project.as_str().as_bytes().into(), names);
    }

    fn name_network(&mut self, name: &str) {
        let Some(network) = self.networks.get_mut(name).filter(|network| !network.members.is_empty()) else {
            self.networks.remove(name);
            return;
        };
        (network.services, network.containers, network.since, network.containers_since) = Default::default();
        let projects = || network.members.keys().map(|key| &key.project);
        if projects().next() == projects().next_back() {
            return;
        }
        let mut claims = Vec::new();
        for (key, at) in &network.members {
            let (own, on) = (key.service.in_dns().to_string(), &self.table.services[key].network);
            network.containers.insert(&format!("{}-{own}", key.project), *at);
            for (claim, is_alias) in on.aliases[name].iter().map(|alias| (alias.clone(), true)).chain([(own, false)]) {
                claims.push((on.names_since.get(&name_key(name, &claim)).copied().unwrap_or(0), is_alias, claim, *at));
            }
        }
        // Among claims of one age, a service's own name comes before an alias, and then the alphabet decides.
        claims.sort_by_key(|(since, is_alias, ..)| (*since, *is_alias));
        for (since, is_alias, claim, at) in claims {
            network.containers_since.extend((!is_alias).then_some((at, since)));
            network.services.insert(&claim, at);
            network.since.entry(claim.into_bytes()).or_insert(since);
        }
    }

    fn add_client(&mut self, client: &LocalClient<'_>) {
        let Some(at) = self.index_of(client.service) else { return };
        self.local_services.insert(client.service.clone());
        self.local_clients.insert(client.address.into(), at);
        self.services[at].is_changing |= client.is_changing;
        if client.is_paused {
            self.services[at].pause(client.address.into());
        }
    }
}

/// A service's tasks in order of slot, with the states that clients go by; and the addresses that `withhold` returns.
pub(crate) fn members<'a>(
    from: &'a ServiceEndpoints,
    node: NodeId,
    own: &OwnView,
) -> (Vec<(&'a Endpoint, EndpointState)>, Vec<IpAddr>) {
    let mut members = Vec::from_iter(from.endpoints.iter().filter_map(|e| Some((e, state_of(e, node, own)?))));
    members.sort_by_key(|(endpoint, _)| (endpoint.slot, endpoint.task));
    let split = from.network.load.as_ref().and_then(|policy| policy.split.as_ref());
    let withheld = split.map(|split| withhold(&mut members, split)).unwrap_or_default();
    (members, withheld)
}

/// Whether a route or a published port may be on its way from this draining task to another service.
///
/// Routes come with the table and ports with the assignments, and either can arrive first. If the assignments have, the
/// table still calls the task ready. If the table has, it expects no other task of the service.
fn may_be_handing_over(from: &ServiceEndpoints, endpoint: &Endpoint) -> bool {
    endpoint.state == EndpointState::Ready || !from.network.expects_endpoint
}

/// Only the gateway can split and judge requests. All other clients get one version: the old one until the new one has
/// 100 percent. This marks the other version's tasks as not ready, unless only they are, and returns their addresses.
fn withhold(members: &mut [(&Endpoint, EndpointState)], split: &TrafficSplit) -> Vec<IpAddr> {
    let ready = members.iter_mut().filter(|(_, state)| *state == EndpointState::Ready);
    let (serving, others): (Vec<_>, Vec<_>) =
        ready.partition(|(endpoint, _)| split.new_tasks.contains(&endpoint.task) == (split.percent == 100));
    let mut addresses = Vec::new();
    for (endpoint, state) in others.into_iter().filter(|_| !serving.is_empty()) {
        *state = EndpointState::Running;
        addresses.extend(endpoint.addresses.first());
    }
    addresses
}

/// The endpoint's state from the local view or the table, whichever is newer; `None` if the task has stopped.
fn state_of(endpoint: &Endpoint, node: NodeId, own: &OwnView) -> Option<EndpointState> {
    if endpoint.node != node {
        return Some(endpoint.state);
    }
    match own.endpoints.get(&endpoint.task) {
        // Draining is the servers' decision, and the table may bring it before the node's assignments do.
        Some(seen)
            if (endpoint.state, seen.state) == (EndpointState::Draining, EndpointState::Ready)
                && seen.incarnation == endpoint.incarnation =>
        {
            Some(EndpointState::Draining)
        }
        Some(seen) if (seen.incarnation, seen.sequence) >= (endpoint.incarnation, endpoint.sequence) => {
            Some(seen.state)
        }
        Some(_) => Some(endpoint.state),
        None => (!own.stopped.contains(&endpoint.task)).then_some(endpoint.state),
    }
}

fn full_name(key: &ServiceKey, slot: Option<u32>) -> Option<Name> {
    let slot = slot.map(|slot| slot.to_string());
    let service = key.service.in_dns();
    let labels = slot.iter().map(String::as_bytes).chain(service.split('.').map(str::as_bytes));
    let labels = labels.chain([key.project.as_str().as_bytes(), SERVICE_LABEL]).chain(ZONE_LABELS);
    Name::from_labels(labels).ok()
}
