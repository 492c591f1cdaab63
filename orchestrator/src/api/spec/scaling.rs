//! Checks updates and autoscaling for the problems that the engine's admission does not look for.

use proto::compat::versions::GUARDED_BACKENDS;
use proto::id::{ServiceKey, ServiceName};
use proto::image_name::is_data_image;
use proto::node::{FEATURE_CLIENT_ERRORS, FEATURE_LOAD, FEATURE_MONITORS};
use proto::spec::{ProjectSpec, RestartPolicy, ServiceSpec, auto_update_problems, overlap_problems};

use crate::engine::State;
use crate::engine::outcome::FieldProblem;

pub(super) fn check(spec: &ProjectSpec, state: &State) -> Vec<FieldProblem> {
    let problem = |(name, service): (&ServiceName, &ServiceSpec)| {
        let key = ServiceKey { project: spec.name.clone(), service: name.clone() };
        let (message, hint) = old_agent(state).or_else(|| volume_of_image(state, &key, service))?;
        Some(FieldProblem { field: format!("services.{name}.x-wherry.update"), message, hint })
    };
    let of_canaries = spec.services.iter().filter(|(_, service)| service.canary.is_some()).filter_map(problem);
    let shared = overlap_problems(spec).into_iter().chain(auto_update_problems(spec));
    let shared = shared.map(|found| FieldProblem { field: found.field(), message: found.message, hint: found.hint });
    of_canaries.chain(shared).collect()
}

/// For new services that look like a bot or a scheduler, which Compose never runs twice: they have a `container_name`,
/// and nothing connects to them.
pub(super) fn runs_twice(spec: &ProjectSpec, state: &State) -> Option<String> {
    let is_alone = |(name, service): &(&ServiceName, &ServiceSpec)| {
        let is_reached = !service.ports.is_empty()
            || !service.routes.is_empty()
            || !service.expose.is_empty()
            || is_data_image(&service.container.image)
            || spec.services.values().any(|other| other.depends_on.contains_key(*name));
        let is_decided = service.update.order.is_some()
            || service.overlap_writers
            || service.container.written().is_some()
            || service.failover.lease_ms().is_some();
        let stays_up = service.job.is_none() && service.restart != RestartPolicy::No;
        let is_new = state.service(&ServiceKey { project: spec.name.clone(), service: (*name).clone() }).is_none();
        service.container.container_name.is_some() && stays_up && is_new && !is_reached && !is_decided
    };
    let names = Vec::from_iter(spec.services.iter().filter(is_alone).map(|(name, _)| format!("`{name}`")));
    (!names.is_empty()).then(|| {
        format!(
            "in an update of {}, the old and the new container run side by side for a while. If a service must \
             never run twice, like a bot or a scheduler, set `deploy: {{update_config: {{order: stop-first}}}}`",
            names.join(", ")
        )
    })
}

/// Autoscaling is only held back by such a node.
pub(super) fn notice(spec: &ProjectSpec, state: &State) -> Option<String> {
    let (why, _) = spec.services.values().find(|service| service.scale.is_some()).and_then(|_| old_agent(state))?;
    Some(format!("{why}, so no service scales down automatically until you upgrade the agent"))
}

/// Names a node whose gateway does not know a key that the project uses, and services on which a key has no effect.
pub(super) fn ignored_keys(spec: &ProjectSpec, state: &State) -> Vec<String> {
    let rejects = spec.services.values().flat_map(|service| &service.canary).any(|canary| canary.reject_4xx);
    let monitors = spec.services.values().flat_map(|service| &service.routes).any(|route| route.monitor.is_some());
    let guards = spec.services.values().any(|service| service.update.rollback_on_errors);
    // The agents that count 4xx responses also report failing requests.
    let keys = [
        ("on_errors", FEATURE_CLIENT_ERRORS, guards),
        ("reject_4xx", FEATURE_CLIENT_ERRORS, rejects),
        ("scale.monitor", FEATURE_MONITORS, monitors),
    ];
    let notices = keys.into_iter().filter_map(|(key, feature, is_used)| {
        let node = state.nodes().find(|node| is_used && node.is_up() && !node.info.features.contains(feature))?;
        Some(format!("node {} ignores `{key}`; upgrade the agent there", node.info.hostname))
    });
    let has_front = |name, service: &ServiceSpec| {
        state.version() >= GUARDED_BACKENDS && spec.services.values().any(|other| other.is_proxy_for(name, service))
    };
    let unwatched = spec.services.iter().filter(|(name, service)| {
        service.update.rollback_on_errors && !service.is_watched() && !has_front(name, service)
    });
    let why = "it has no route whose errors the gateway counts";
    notices.chain(unwatched.map(|(name, _)| format!("`on_errors` has no effect on {name}, because {why}"))).collect()
}

fn old_agent(state: &State) -> Option<(String, String)> {
    let node = state.nodes().find(|node| node.is_up() && !node.info.features.contains(FEATURE_LOAD))?;
    Some((
        format!("the agent on node {} is too old for autoscaling and canaries", node.info.hostname),
        "upgrade the agent".to_owned(),
    ))
}

fn volume_of_image(state: &State, key: &ServiceKey, service: &ServiceSpec) -> Option<(String, String)> {
    let mut paths = state.tasks_of(key).flat_map(|task| task.status.volumes.keys());
    let path = paths.find(|path| !service.container.covers(path))?;
    Some((
        format!("the old and the new version cannot run side by side: both write to the volume at `{path}`"),
        format!(
            "remove `canary` or `blue_green` if you need to keep the files in that volume. Otherwise add \
             `tmpfs: [{path}]`"
        ),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::spec::{ContainerSpec, Mount, MountSource, UpdateOrder};
    use std::sync::Arc;

    fn project(container: ContainerSpec, edit: impl FnOnce(&mut ServiceSpec)) -> ProjectSpec {
        let mut service = ServiceSpec { container: Arc::new(container), ..ServiceSpec::default() };
        edit(&mut service);
        let (services, (volumes, networks, directories, copies)) =
            ([("a".parse().unwrap(), service)], Default::default());
        ProjectSpec { name: "p".parse().unwrap(), services: services.into(), volumes, networks, directories, copies }
    }

    #[test]
    fn a_new_bot_is_told_that_updates_overlap() {
        let bot = || ContainerSpec { container_name: Some("the-bot".to_owned()), ..ContainerSpec::default() };
        let notice = |spec: ProjectSpec| runs_twice(&spec, &State::empty());
        assert!(notice(project(bot(), |_| {})).is_some_and(|text| text.contains("order: stop-first")));
        assert_eq!(notice(project(bot(), |bot| bot.update.order = Some(UpdateOrder::StopFirst))), None);
        assert_eq!(notice(project(bot(), |bot| bot.routes.push(Default::default()))), None);
        assert_eq!(notice(project(ContainerSpec::default(), |_| {})), None);
    }

    #[test]
    fn the_api_refuses_overlapping_databases_too() {
        let problems = |image: &str| {
            let source = MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None };
            let mounts = vec![Mount { source, target: "/data".to_owned(), read_only: false, selinux: None }];
            let container = ContainerSpec { image: image.to_owned(), mounts, ..ContainerSpec::default() };
            check(&project(container, |service| service.overlap_writers = true), &State::empty()).len()
        };
        assert_eq!(["redis:7", "bitnami/redis-cluster", "prom/prometheus", "shop:7"].map(problems), [1, 1, 1, 0]);
    }
}
