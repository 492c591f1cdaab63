//! Finds the neighbours of a Docker Compose project: the other containers that a take-over would disconnect from it.

use proto::{label, v1};
use std::collections::BTreeSet;

use super::compose::{self, Original};
use super::seen::Listed;

/// Most neighbours in one response, which a person has to read.
const LISTED_MAX: usize = 50;
/// Docker resolves no names on these networks, and unrelated containers meet there by default.
const BUILT_IN: [&str; 3] = ["bridge", "host", "none"];
/// The length of the id that `docker ps` shows.
const SHORT_ID: usize = 12;

/// `all` are the containers of the host.
pub fn of(project: &str, all: &[Listed]) -> v1::Neighbours {
    let (own, others): (Vec<&Listed>, Vec<&Listed>) =
        all.iter().partition(|one| compose::container(one).is_some_and(|container| container.project == project));
    // A stopped container counts, since it may run every night. What a take-over or `docker compose run` left does not.
    let is_leftover = |one: &Listed| {
        !one.is_running() && (Original::of(one.name()).is_some() || one.label(compose::PROJECT) == project)
    };
    let others = others.into_iter().filter(|one| one.label(label::CLUSTER).is_empty() && !is_leftover(one));
    let mut listed = Vec::from_iter(others.filter_map(|other| neighbour(other, &own)));
    listed.sort_by(|a, b| (!a.running, &a.name).cmp(&(!b.running, &b.name)));
    let unlisted = u32::try_from(listed.len().saturating_sub(LISTED_MAX)).unwrap_or(u32::MAX);
    listed.truncate(LISTED_MAX);
    v1::Neighbours { listed, unlisted }
}

fn neighbour(other: &Listed, own: &[&Listed]) -> Option<v1::Neighbour> {
    let (theirs, mut shared, mut services) = (networks(other), BTreeSet::new(), BTreeSet::new());
    for container in own {
        let mut both = &networks(container) & &theirs;
        if both.is_empty() && (links_to(other, container) || links_to(container, other)) {
            both.insert("bridge");
        }
        if !both.is_empty() || uses_namespace_of(other, container) {
            services.insert(container.label(compose::SERVICE));
        }
        shared.extend(both);
    }
    let owned = |names: BTreeSet<&str>| Vec::from_iter(names.into_iter().map(str::to_owned));
    (!services.is_empty()).then(|| v1::Neighbour {
        name: other.name().to_owned(),
        running: other.is_running(),
        networks: owned(shared),
        services: owned(services),
    })
}

fn networks(container: &Listed) -> BTreeSet<&str> {
    let all = container.network_settings.iter().flat_map(|settings| &settings.networks).flatten();
    all.map(|(name, _)| name.as_str()).filter(|name| !BUILT_IN.contains(name)).collect()
}

/// A link on the default bridge gives its target the further name `/CLIENT/ALIAS`.
fn links_to(client: &Listed, target: &Listed) -> bool {
    let mut links = target.names.iter().flatten().filter_map(|name| name.strip_prefix('/')?.split_once('/'));
    links.any(|(from, _)| from == client.name())
}

/// Depending on its version, Docker keeps the owner's id, or what the user wrote.
fn uses_namespace_of(user: &Listed, owner: &Listed) -> bool {
    let named = user.host_config.as_ref().and_then(|host| host.network_mode.as_deref()?.strip_prefix("container:"));
    named.is_some_and(|named| named == owner.name() || named.len() >= SHORT_ID && owner.id.starts_with(named))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// A name of the form `PROJECT-SERVICE-NUMBER` makes it a container of Compose.
    fn container(name: &str, state: &str, network: &str) -> Listed {
        let keys = ["project", "service", "container-number"].map(|key| format!("com.docker.compose.{key}"));
        let labels = serde_json::Map::from_iter(keys.into_iter().zip(name.split('-').map(|part| json!(part))));
        let listed = json!({
            "Id": format!("id-of-{name}"), "Names": [format!("/{name}")], "State": state, "Labels": labels,
            "HostConfig": {"NetworkMode": network}, "NetworkSettings": {"Networks": {network: {}}},
        });
        serde_json::from_value(listed).unwrap()
    }

    #[test]
    fn whoever_is_connected_to_the_project_is_a_neighbour() {
        let mut linked = container("wiki-cache-1", "running", "bridge");
        linked.names.get_or_insert_default().push("/legacy/cache".to_owned());
        let all = [
            linked,
            container("wiki-app-1", "running", "front"),
            container("wiki-app-2", "running", "front"),
            container("wiki-db-1", "running", "wiki_default"),
            container("wiki-db-run", "exited", "wiki_default"),
            container("dump", "exited", "wiki_default"),
            container("infra-proxy-1", "running", "front"),
            container("infra-mail-1", "running", "infra_default"),
            container("moved-app-1.before-wherry.no", "exited", "front"),
            container("legacy", "running", "bridge"),
            container("unrelated", "running", "bridge"),
            container("with_id", "running", "container:id-of-wiki-db"),
            container("with_name", "running", "container:wiki-app-2"),
        ];
        let line = |n: &v1::Neighbour| format!("{} [{}] {}", n.name, n.networks.join(" "), n.services.join(" "));
        assert_eq!(
            Vec::from_iter(of("wiki", &all).listed.iter().map(line)),
            [
                "infra-proxy-1 [front] app",
                "legacy [bridge] cache",
                "with_id [] db",
                "with_name [] app",
                "dump [wiki_default] db"
            ]
        );
    }

    #[test]
    fn too_many_neighbours_are_counted_and_hide_no_running_one() {
        let mut all = Vec::from_iter((0..LISTED_MAX + 2).map(|n| container(&format!("old{n}"), "exited", "front")));
        all.extend([container("wiki-app-1", "running", "front"), container("proxy", "running", "front")]);
        let found = of("wiki", &all);
        assert_eq!((found.listed.len(), found.unlisted, &*found.listed[0].name), (LISTED_MAX, 3, "proxy"));
    }
}
