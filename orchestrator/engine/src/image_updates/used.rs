//! The image names of a project, and how each stands against its tag.

use proto_model::id::{NodeId, ProjectName, ServiceKey, ServiceName};
use proto_model::image_name::{is_sha256, normal_name, registry};
use proto_model::limits::CHECKED_IMAGES_MAX;
use proto_model::needs::Permission;
use proto_model::revision::Wall;
use proto_model::spec::AutoUpdate;
use std::collections::{BTreeMap, BTreeSet};

use crate::model::Project;
use crate::model::images::{Credentials, ImageCheck, ImageRecord, Lookup};
use crate::state::State;

/// A daily check that is late does not make an image unknown at once.
const CHECK_VALID_MS: u64 = 36 * 3_600_000;
/// With these two, no project can make a shared answer too large for a log entry.
pub const PINS_MAX: usize = 8;
pub const NAME_MAX_BYTES: usize = 400;

#[derive(Debug, Clone)]
pub struct UsedImage<'a> {
    pub project: &'a Project,
    /// As it is in the Compose file.
    pub name: &'a str,
    pub services: Vec<&'a ServiceName>,
    /// The digests of those that follow the tag.
    pub pins: BTreeSet<String>,
    pub auto_update: Option<&'a AutoUpdate>,
    /// `None` if it has no pins, or is past a limit.
    pub lookup: Option<Lookup>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing<'a> {
    /// It has no digest from a registry.
    Skipped,
    OverLimit,
    /// No recent check knows of its pins.
    Unchecked,
    Failed(&'a ImageCheck),
    Current(&'a ImageCheck),
    /// Only the images of other platforms are newer.
    Equivalent(&'a ImageCheck),
    /// With the time of the first check that found it so.
    Behind(&'a ImageCheck, Wall),
}

/// Those with `auto_update` come first. A preview has none, since it is short-lived.
pub fn used_by<'a>(state: &State, project: &'a Project) -> Vec<UsedImage<'a>> {
    if project.deletion.is_some() || state.preview(&project.name).is_some() {
        return Vec::new();
    }
    let mut by_name = BTreeMap::new();
    for (service, spec) in &project.spec().services {
        let (container, name) = (&spec.container, spec.container.image.as_str());
        let new =
            || UsedImage { project, name, services: Vec::new(), pins: [].into(), auto_update: None, lookup: None };
        let used = by_name.entry(name).or_insert_with(new);
        used.services.push(service);
        used.auto_update = used.auto_update.or(spec.auto_update.as_ref());
        if container.follows_tag() && !container.image_digest.is_empty() {
            used.pins.insert(container.image_digest.clone());
        }
    }
    let mut all = Vec::from_iter(by_name.into_values());
    all.sort_by_key(|used| used.auto_update.is_none());
    let can_be_checked = |used: &&mut UsedImage<'_>| {
        (1..=PINS_MAX).contains(&used.pins.len())
            && used.pins.iter().all(|pin| is_sha256(pin))
            && used.name.len() <= NAME_MAX_BYTES
    };
    for used in all.iter_mut().filter(can_be_checked).take(CHECKED_IMAGES_MAX) {
        let credentials = credentials(state, &project.name, used.name);
        used.lookup = Some(Lookup { image: normal_name(used.name), credentials });
    }
    all
}

/// Those with which the project pulls the image.
pub fn credentials(state: &State, project: &ProjectName, image: &str) -> Credentials {
    let registry = &registry(image);
    let has_own = state.settings_of(Some(project)).is_some_and(|own| own.logins.contains_key(registry));
    if has_own || state.granted(project).contains(&Permission::HostLogins) {
        Credentials::OfProject(project.clone())
    } else if state.login(project, registry).is_some() {
        Credentials::OfCluster
    } else {
        Credentials::Anonymous
    }
}

impl<'a> UsedImage<'a> {
    pub fn record(&self) -> Option<&'a ImageRecord> {
        self.project.images.get(self.name).map(|record| &**record)
    }

    pub fn check<'s>(&self, state: &'s State) -> Option<&'s ImageCheck> {
        state.image_checks().by_lookup.get(self.lookup.as_ref()?).map(|check| &**check)
    }

    /// Whether the registry is asked without anybody's request.
    pub fn is_checked_daily(&self, state: &State) -> bool {
        self.lookup.is_some() && (self.auto_update.is_some() || state.settings().image_checks == Some(true))
    }

    pub fn keys(&self) -> impl Iterator<Item = ServiceKey> {
        let key =
            |service: &&ServiceName| ServiceKey { project: self.project.name.clone(), service: (*service).clone() };
        self.services.iter().map(key)
    }

    /// The nodes that run it.
    pub fn nodes(&self, state: &State) -> BTreeSet<NodeId> {
        let of_service = |key| Vec::from_iter(state.tasks_of(&key).filter(|t| t.is_wanted()).map(|task| task.node));
        self.keys().flat_map(of_service).collect()
    }

    pub fn standing<'s>(&self, state: &'s State, wall: Wall) -> Standing<'s> {
        let check = match self.check(state) {
            _ if self.pins.is_empty() => return Standing::Skipped,
            _ if self.lookup.is_none() => return Standing::OverLimit,
            Some(check) if wall.0.abs_diff(check.checked_at.0) < CHECK_VALID_MS => check,
            _ => return Standing::Unchecked,
        };
        if check.problem.is_empty() { self.by_last_answer(state, check) } else { Standing::Failed(check) }
    }

    /// How it stood at the last successful check, which may be long ago.
    pub(super) fn by_last_answer<'s>(&self, state: &State, check: &'s ImageCheck) -> Standing<'s> {
        let others = self.pins.iter().filter(|pin| **pin != check.digest);
        // An undo returns to a pin that the last check may not have known.
        let undone = self.record().is_some_and(|it| it.rejected.contains(&check.digest)).then_some(check.first_seen);
        let since: Option<Vec<Wall>> = others.map(|pin| check.behind.get(pin).copied().or(undone)).collect();
        match since.map(|all| all.into_iter().min()) {
            None => Standing::Unchecked,
            Some(None) => Standing::Current(check),
            Some(Some(_)) if self.is_equivalent(state, &check.digest) => Standing::Equivalent(check),
            Some(Some(since)) => Standing::Behind(check, since),
        }
    }

    /// The comparison no longer counts once a task has moved to a node of another architecture.
    fn is_equivalent(&self, state: &State, digest: &str) -> bool {
        self.record().and_then(|record| record.equivalent.as_ref()).is_some_and(|found| {
            let was_compared = |node| state.node(node).is_some_and(|it| found.architectures.contains(&it.info.arch));
            found.digest == digest
                && self.pins.is_subset(&found.pins)
                && self.nodes(state).into_iter().all(was_compared)
        })
    }
}

#[cfg(test)]
mod tests {
    use proto_model::id::ClusterId;
    use proto_model::revision::{Time, Wall};
    use proto_model::spec::{ContainerSpec, ProjectSpec, ServiceSpec};
    use std::sync::Arc;

    use super::{NAME_MAX_BYTES, PINS_MAX, Standing, used_by};
    use crate::{Command, STATE_VERSION, Stamped, State, apply};

    /// Of a project with one service for each digest.
    fn is_over_limit(name_bytes: usize, digests: usize) -> bool {
        let service = |number| {
            let (image, image_digest) = ("x".repeat(name_bytes), format!("sha256:{number:064}"));
            let container = Arc::new(ContainerSpec { image, image_digest, ..ContainerSpec::default() });
            (format!("s{number}").parse().unwrap(), ServiceSpec { container, ..ServiceSpec::default() })
        };
        let (name, services) = ("shop".parse().unwrap(), (0..digests).map(service).collect());
        let (volumes, networks, directories, copies) = Default::default();
        let spec = Box::new(ProjectSpec { name, services, volumes, networks, directories, copies });
        let mut state = State::empty();
        for command in [
            Command::Bootstrap { cluster: ClusterId(1), ranges: Default::default() },
            Command::RaiseVersion { to: STATE_VERSION },
            Command::PutProject { spec, expected_release: None, prune: false },
        ] {
            apply(&mut state, &Stamped { at: Time(0), wall: Wall(0), request: None, by: None, command });
        }
        used_by(&state, state.projects().next().unwrap())[0].standing(&state, Wall(0)) == Standing::OverLimit
    }

    #[test]
    fn an_image_with_a_long_name_or_many_digests_is_not_checked() {
        assert!(!is_over_limit(NAME_MAX_BYTES, PINS_MAX));
        assert!(is_over_limit(NAME_MAX_BYTES + 1, 1) && is_over_limit(1, PINS_MAX + 1));
    }
}
