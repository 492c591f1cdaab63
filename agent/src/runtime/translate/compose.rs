//! Reads the containers of Docker Compose, and names those that a take-over has retired.
//!
//! A retired container's name holds all that is needed to restore it: `NAME.before-wherry.POLICY`, with `.stopped` at
//! the end if it did not run. So a take-over that is interrupted anywhere can be completed or undone.

use proto::id::ServiceKey;
use proto::inventory::ComposeContainer;
use proto::label;
use proto::spec::Mount;
use std::collections::{BTreeMap, BTreeSet};

use super::seen::{Listed, MountPoint};

pub const PROJECT: &str = "com.docker.compose.project";
pub(super) const SERVICE: &str = "com.docker.compose.service";
const NUMBER: &str = "com.docker.compose.container-number";
const ONE_OFF: &str = "com.docker.compose.oneoff";
/// Of Compose 2: `SERVICE:CONDITION:RESTART`, separated by commas.
const DEPENDS_ON: &str = "com.docker.compose.depends_on";
const RETIRED: &str = ".before-wherry.";
const STOPPED: &str = proto::inventory::WAS_STOPPED;

/// The labels by which log viewers and backup tools group a task's container.
///
/// Compose itself must not take the container for its own, or `docker compose down -v` in an old directory would remove
/// it, and then the volumes that it kept in use. Compose 1 asks for nothing but these two labels, so the project gets a
/// name that no version of Compose accepts. That also overrides the labels of an image that Compose has built.
pub fn grouping_labels(key: &ServiceKey) -> [(&'static str, String); 2] {
    [(PROJECT, format!("{}.wherry", key.project)), (SERVICE, key.service.to_string())]
}

/// What a container was before it was retired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Original {
    pub name: String,
    /// Docker's name of its restart policy.
    pub policy: String,
    /// With `on-failure`: the most restarts, or 0.
    pub retries: i64,
    pub was_running: bool,
}

impl Original {
    pub fn retired_name(&self) -> String {
        let policy = if self.policy.is_empty() { "no" } else { &self.policy };
        let retries = if self.retries > 0 { format!("_{}", self.retries) } else { String::new() };
        format!("{}{RETIRED}{policy}{retries}{}", self.name, if self.was_running { "" } else { STOPPED })
    }

    /// `None` unless the name is that of a retired container.
    pub fn of(retired_name: &str) -> Option<Original> {
        let (name, rest) = retired_name.rsplit_once(RETIRED)?;
        let policy = rest.strip_suffix(STOPPED).unwrap_or(rest);
        let (policy, retries) = policy.split_once('_').unwrap_or((policy, "0"));
        let (name, policy) = (name.to_owned(), policy.to_owned());
        Some(Original { name, policy, retries: retries.parse().ok()?, was_running: !rest.ends_with(STOPPED) })
    }
}

/// The name of the data behind a mount of any container.
pub fn data_name(mount: &MountPoint) -> Option<&str> {
    match mount.kind.as_str() {
        "volume" => Some(&mount.name),
        "bind" => Mount::name_of_path(&mount.source),
        _ => None,
    }
}

/// `None` unless Compose created the container for a service. A task has some of Compose's labels, too.
pub fn container(listed: &Listed) -> Option<ComposeContainer> {
    let is_service = listed.label(label::CLUSTER).is_empty() && !listed.label(ONE_OFF).eq_ignore_ascii_case("true");
    let number = listed.label(NUMBER).parse().ok().filter(|_| is_service && !listed.label(PROJECT).is_empty())?;
    let mounts = listed.mounts.iter().flatten();
    Some(ComposeContainer {
        name: listed.name().to_owned(),
        project: listed.label(PROJECT).to_owned(),
        service: listed.label(SERVICE).to_owned(),
        number,
        running: listed.is_running(),
        retired: Original::of(listed.name()).is_some(),
        mounts: mounts.filter_map(|mount| Some((mount.destination.clone(), data_name(mount)?.to_owned()))).collect(),
    })
}

/// The services that a container's labels depend on, each with whether it must be healthy.
fn labelled_dependencies(listed: &Listed) -> impl Iterator<Item = (&str, bool)> {
    let entries = listed.label(DEPENDS_ON).split(',').filter(|entry| !entry.is_empty());
    entries.map(|entry| (entry.split(':').next().unwrap_or(entry), entry.contains(":service_healthy")))
}

/// Whether another of the containers starts only when this one is healthy.
pub fn is_awaited(listed: &Listed, all: &[Listed]) -> bool {
    all.iter().flat_map(labelled_dependencies).any(|(service, healthy)| healthy && service == listed.label(SERVICE))
}

/// The containers in groups, in the order in which they start: each after those that it depends on. `depends_on` adds
/// to what the labels say, which under Compose 1 is nothing.
pub fn start_order<'a>(all: &'a [Listed], depends_on: &BTreeMap<String, Vec<String>>) -> Vec<Vec<&'a Listed>> {
    let mut left: Vec<&Listed> = all.iter().collect();
    left.sort_by_key(|listed| listed.created);
    let mut groups = Vec::new();
    while !left.is_empty() {
        let waiting: BTreeSet<&str> = left.iter().map(|listed| listed.label(SERVICE)).collect();
        let is_free = |listed: &&Listed| {
            let given = depends_on.get(listed.label(SERVICE)).into_iter().flatten().map(String::as_str);
            given.chain(labelled_dependencies(listed).map(|(service, _)| service)).all(|on| !waiting.contains(on))
        };
        let (free, held): (Vec<_>, Vec<_>) = left.into_iter().partition(is_free);
        // In a cycle, none is free.
        let (group, rest) = if free.is_empty() { (held, free) } else { (free, held) };
        groups.push(group);
        left = rest;
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retired_name_holds_what_is_needed_to_restore_the_container() {
        for (policy, retries, was_running, expect) in [
            ("unless-stopped", 0, true, "a.b_1.before-wherry.unless-stopped"),
            ("on-failure", 3, false, "a.b_1.before-wherry.on-failure_3.stopped"),
        ] {
            let original = Original { name: "a.b_1".into(), policy: policy.into(), retries, was_running };
            assert_eq!(original.retired_name(), expect);
            assert_eq!(Original::of(expect), Some(original));
        }
        assert_eq!(Original::of("acme-db-1"), None);
    }

    #[test]
    fn containers_start_after_what_they_depend_on() {
        let of = |service: &str, depends_on: &str| {
            let labels = [(SERVICE, service), (DEPENDS_ON, depends_on)].map(|(k, v)| (k.to_owned(), v.to_owned()));
            Listed { id: service.to_owned(), labels: Some(labels.into()), ..Listed::default() }
        };
        let all =
            [of("proxy", ""), of("web", "db:service_healthy:false,gone"), of("db", ""), of("x", "y"), of("y", "x")];
        let order = start_order(&all, &[("proxy".to_owned(), vec!["web".to_owned()])].into());
        let ids = Vec::from_iter(order.iter().map(|group| Vec::from_iter(group.iter().map(|c| &*c.id)).join(" ")));
        assert_eq!(ids, ["db", "web", "proxy", "x y"]);
        assert_eq!(all.each_ref().map(|one| is_awaited(one, &all)), [false, false, true, false, false]);
    }
}
