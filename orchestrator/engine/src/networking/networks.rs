//! Which networks a service is on, by their names in the cluster, and so which services reach each other.

use proto_model::endpoint::{OPEN_NETWORK, name_key};
use proto_model::id::{ProjectName, ServiceKey};
use proto_model::node::FEATURE_OVERLAY;
use proto_model::spec::{ContainerSpec, EndpointMode, NetworkAttachment, ServiceSpec};
use proto_model::template::has_placeholder;
use std::collections::{BTreeMap, BTreeSet};

use crate::model::Service;
use crate::state::State;

/// Most names listed in one notice.
pub const LISTED_MAX: usize = 8;

/// The networks that a spec names: the manifest's key, and the settings.
pub(crate) fn attachments(spec: &ServiceSpec) -> impl Iterator<Item = (&str, &NetworkAttachment)> {
    const PLAIN: &NetworkAttachment =
        &NetworkAttachment { name: None, external: false, internal: false, subnet: None, ipv4_address: None };
    let keys = spec.networks.iter().map(String::as_str).chain(spec.networks.is_empty().then_some("default"));
    keys.map(|key| (key, spec.connectivity.as_ref().and_then(|c| c.networks.get(key)).unwrap_or(PLAIN)))
}

/// The spec that decides a service's networks. After a change to a `network_mode`, containers from before are still on
/// the bridge: they keep the networks that they had, for as long as they exist.
fn governing<'a>(state: &'a State, service: &'a Service) -> &'a ServiceSpec {
    let mut tasks = state.tasks_of(&service.key);
    if service.spec.container.isolation.is_on_bridge() || !tasks.any(|task| task.container.isolation.is_on_bridge()) {
        return &service.spec;
    }
    let releases = state.project(&service.key.project).into_iter().flat_map(|project| project.releases.iter().rev());
    let rolled_out = service.rollout.iter().flat_map(|rollout| &rollout.from).map(|from| &*from.spec);
    let mut earlier = releases.filter_map(|release| release.spec.services.get(&service.key.service)).chain(rolled_out);
    earlier.find(|spec| spec.container.isolation.is_on_bridge()).unwrap_or(&service.spec)
}

/// The service whose network namespace this one uses: another for `network_mode: service:NAME`, else itself.
pub fn owner<'a>(state: &'a State, service: &'a Service) -> &'a Service {
    owner_by(state, service, governing(state, service))
}

fn owner_by<'a>(state: &'a State, service: &'a Service, spec: &ServiceSpec) -> &'a Service {
    let named = spec.container.isolation.network_of.clone();
    let key = named.map(|name| ServiceKey { project: service.key.project.clone(), service: name });
    key.and_then(|key| state.service(&key)).map_or(service, |owner| owner)
}

/// A service's networks, each with the service's aliases there.
pub fn of(state: &State, service: &Service) -> BTreeMap<String, BTreeSet<String>> {
    under(state, service, |service| governing(state, service))
}

fn under<'a>(state: &'a State, service: &'a Service, spec_of: impl Fn(&'a Service) -> &'a ServiceSpec) -> Networks {
    let (project, spec) = (&service.key.project, spec_of(service));
    let container = &spec.container;
    let everywhere = own_names(container);
    // A service on the host's network is found by all of its project.
    let sources: Vec<&Service> = match container.isolation.host_network {
        true => state.services_of(project).map(|service| &**service).collect(),
        false => vec![owner_by(state, service, spec)],
    };
    let mut networks: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (key, on) in sources.into_iter().flat_map(|source| attachments(spec_of(source))) {
        let aliases = spec.aliases.get(key).into_iter().flatten().cloned().chain(everywhere.clone());
        networks.entry(on.name_in_cluster(project, key)).or_default().extend(aliases);
    }
    networks.extend(spec.connectivity.is_none().then(|| (OPEN_NETWORK.to_owned(), BTreeSet::new())));
    networks
}

/// Each network of a service, with each name that it has there: now, or once its earlier containers are gone.
pub(crate) fn names(state: &State, service: &Service) -> BTreeSet<(String, String)> {
    let mut names = BTreeSet::new();
    for (network, aliases) in of(state, service).into_iter().chain(under(state, service, |service| &service.spec)) {
        let own = service.key.service.in_dns().to_string();
        names.extend(aliases.into_iter().chain([own]).map(|name| (network.clone(), name)));
    }
    names
}

/// Since when the service has each of its names, by `name_key`. Empty if they are older than any other service's.
pub(crate) fn name_dates(state: &State, service: &Service) -> BTreeMap<String, u64> {
    let Some(dates) = &service.names_since else { return BTreeMap::new() };
    let keys = names(state, service).into_iter().map(|(network, name)| name_key(&network, &name));
    // A rollback can bring a name back without a date.
    let date = |key: &String| dates.get(key).map_or(u64::MAX, |since| since.0);
    keys.map(|key| (date(&key), key)).map(|(since, key)| (key, since)).collect()
}

/// The networks of a service that are named after its project.
pub(crate) fn private_of(service: &Service) -> Vec<String> {
    let private = attachments(&service.spec).filter(|(_, on)| on.name.is_none());
    private.map(|(key, on)| on.name_in_cluster(&service.key.project, key)).collect()
}

/// Whether it is on a network with a name of its own choice.
pub(crate) fn has_named_network(spec: &ServiceSpec) -> bool {
    attachments(spec).any(|(_, on)| on.name.is_some())
}

/// A host name with placeholders differs from task to task, and so is no name of the service.
fn own_names(container: &ContainerSpec) -> impl Iterator<Item = String> + Clone {
    let names = container.container_name.iter().chain(&container.hostname);
    names.filter(|name| !has_placeholder(name)).map(|name| name.to_ascii_lowercase())
}

/// The aliases on all its networks, its `container_name` and its `hostname`.
pub(crate) fn aliases(service: &Service) -> BTreeSet<String> {
    let container = &service.spec.container;
    let own = own_names(container);
    service.spec.aliases.values().flatten().cloned().chain(own).collect()
}

/// The networks that some project declares as internal.
pub fn internal(state: &State) -> BTreeSet<String> {
    state.services().flat_map(|service| internal_of(service)).collect()
}

pub(crate) fn internal_of(service: &Service) -> Vec<String> {
    let internal = attachments(&service.spec).filter(|(_, on)| on.internal);
    internal.map(|(key, on)| on.name_in_cluster(&service.key.project, key)).collect()
}

/// Whether none of a service's networks has a way out. Another project's word counts only for `external` networks.
pub fn is_internal(state: &State, service: &Service, internal: &BTreeSet<String>) -> bool {
    attachments(governing(state, owner(state, service))).all(|(key, on)| {
        on.internal || on.external && internal.contains(&on.name_in_cluster(&service.key.project, key))
    })
}

/// What an apply of `project` changes for the network, that its author may not expect.
pub(crate) fn notices(before: &State, after: &State, project: &ProjectName) -> Vec<String> {
    let (mut notices, mut now_vip, mut lonely, mut outdated) =
        (Vec::new(), Vec::new(), BTreeSet::new(), BTreeSet::new());
    // Worked out only if the networks of a service change.
    let mut everybody = None;
    for service in after.services_of(project).filter(|service| !service.removing) {
        let Some(connectivity) = &service.spec.connectivity else { continue };
        let nodes = after.tasks_of(&service.key).filter_map(|task| after.node(task.node));
        outdated.extend(
            nodes.filter(|node| !node.info.features.contains(FEATURE_OVERLAY)).map(|node| node.info.hostname.clone()),
        );
        let old = before.service(&service.key);
        let (was_on, is_on) = (old.map(|old| of(before, old)).unwrap_or_default(), of(after, service));
        let is_first_vip = was_on.contains_key(OPEN_NETWORK) && connectivity.endpoint_mode == EndpointMode::Vip;
        now_vip.extend(is_first_vip.then(|| service.key.service.to_string()));
        if was_on == is_on || old.is_none() && connectivity.networks.is_empty() {
            continue;
        }
        let everybody = everybody.get_or_insert_with(|| memberships(before, after));
        let others = || everybody.iter().filter(|other| *other.key != service.key);
        let cut =
            others().filter(|other| share_a_network(&was_on, &other.before) && !share_a_network(&is_on, &other.after));
        let (name, cut) = (&service.key.service, listed(cut.map(|other| other.key.to_string()).collect()));
        if !cut.is_empty() {
            notices.push(format!(
                "service `{name}` no longer reaches {cut}: they share no network; to keep them connected, \
                 attach them to the same network (use `external: true` across projects)"
            ));
        }
        notices.extend(others().find_map(|other| clash(&service.key, &is_on, other)));
        for (key, on) in attachments(&service.spec).filter(|(_, on)| on.external) {
            let network = on.name_in_cluster(project, key);
            if !others().any(|other| other.key.project != *project && other.after.contains_key(&network)) {
                lonely.insert(network);
            }
        }
    }
    notices.extend(lonely.iter().map(|network| {
        format!(
            "no other project of the cluster is on the external network `{network}` yet; if you expected one, check \
             the name. It is separate from any Docker network of that name, and from the containers there"
        )
    }));
    if !outdated.is_empty() {
        let nodes = listed(outdated.into_iter().collect());
        notices.push(format!("networks are not isolated from each other on {nodes}; upgrade the agent there"));
    }
    if !now_vip.is_empty() {
        notices.push(format!(
            "each of these names now resolves to one stable address: {}. Most programs need no change. One that \
             needs every container's address, such as Prometheus, must look up `tasks.NAME`",
            listed(now_vip)
        ));
    }
    notices
}

type Networks = BTreeMap<String, BTreeSet<String>>;

struct Membership<'a> {
    key: &'a ServiceKey,
    before: Networks,
    after: Networks,
}

fn memberships<'a>(before: &State, after: &'a State) -> Vec<Membership<'a>> {
    let earlier = |key| before.service(key).map(|old| of(before, old)).unwrap_or_default();
    let staying = after.services().filter(|s| !s.removing && !s.spec.container.isolation.no_network);
    staying.map(|s| Membership { key: &s.key, before: earlier(&s.key), after: of(after, s) }).collect()
}

fn share_a_network(one: &Networks, other: &Networks) -> bool {
    one.keys().any(|network| other.contains_key(network))
}

/// A notice if a service of another project has one of this service's names on a network that both are on.
fn clash(key: &ServiceKey, networks: &Networks, other: &Membership<'_>) -> Option<String> {
    let names = |key: &ServiceKey, aliases: &BTreeSet<String>| -> BTreeSet<String> {
        aliases.iter().cloned().chain([key.service.in_dns().to_string()]).collect()
    };
    networks.iter().filter(|_| other.key.project != key.project).find_map(|(network, aliases)| {
        let theirs = names(other.key, other.after.get(network)?);
        let name = names(key, aliases).into_iter().find(|name| theirs.contains(name))?;
        Some(format!(
            "`{name}` on network `{network}` is also a name of {}. Both projects still reach their own service by \
             that name. Other projects should use `{name}.{}` to reach yours",
            other.key, key.project
        ))
    })
}

fn listed(names: Vec<String>) -> String {
    crate::words::first_few(names, LISTED_MAX)
}
