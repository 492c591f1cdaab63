//! Which services can be autoscaled, have canary updates, or have affinities. `ctl check` and the server both ask here.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::{
    BLUE_GREEN_STEPS, CanarySpec, Collision, CopyPolicy, EndpointMode, MountSource, PortMode, ProjectSpec,
    RestartPolicy, ScaleMetric, ScaleSpec, ServiceMode, ServiceSpec, UpdateOrder,
};
use crate::duration::age;
use crate::id::ServiceName;
use crate::limits::REPLICAS_MAX;

const DAY_MS: u64 = 86_400_000;
/// Nodes need a few seconds to tell an open connection from a health check.
const QUIET_MS: RangeInclusive<u64> = 10_000..=7 * DAY_MS;
const STEP_MS: RangeInclusive<u64> = 3_000..=DAY_MS;
const STEPS_MAX: usize = 20;
const AFFINITIES_MAX: usize = 32;
const METRIC_TEXT_MAX_BYTES: usize = 256;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScalingProblem {
    pub service: ServiceName,
    /// The path below the service's `x-wherry`.
    pub key: &'static str,
    pub message: String,
    pub hint: String,
}

/// A key, a message and a hint.
type Fault = (&'static str, String, String);

impl ScalingProblem {
    /// The path in the Compose file.
    pub fn field(&self) -> String {
        format!("services.{}.x-wherry.{}", self.service, self.key)
    }
}

pub fn scaling_problems(spec: &ProjectSpec) -> Vec<ScalingProblem> {
    let mut problems = Vec::new();
    for (name, service) in &spec.services {
        let scale = service.scale.as_ref().and_then(|scale| {
            of_range(service, scale)
                .or_else(|| of_targets(service, scale))
                .or_else(|| of_replication(spec, name, service, scale))
                .or_else(|| of_sleep(service, scale))
                .or_else(|| of_sleep_with_data(spec, name, service))
        });
        let canary =
            service.canary.as_ref().and_then(|canary| of_steps(canary).or_else(|| of_overlap(service, canary)));
        let faults = [scale, canary, of_affinity(spec, name, service)].into_iter().flatten();
        problems.extend(faults.map(|(key, message, hint)| ScalingProblem {
            service: name.clone(),
            key,
            message,
            hint,
        }));
    }
    problems
}

fn fault(key: &'static str, message: impl Into<String>, hint: impl Into<String>) -> Option<Fault> {
    Some((key, message.into(), hint.into()))
}

fn of_time(key: &'static str, ms: u64, range: RangeInclusive<u64>) -> Option<Fault> {
    let hint = format!("use a duration from {} to {}h", age(*range.start()), range.end() / 3_600_000);
    let what = if key == "update" { "the duration under `blue_green`" } else { "this duration" };
    fault(key, format!("{what} is out of range"), hint).filter(|_| !range.contains(&ms))
}

fn of_range(service: &ServiceSpec, scale: &ScaleSpec) -> Option<Fault> {
    let (min, max, first) = (scale.min, scale.max, service.replicas);
    if service.mode == ServiceMode::Global || service.job.is_some() {
        fault("scale", "a global service or a job has no replica count to scale", "remove `scale`")
    } else if !(1..=REPLICAS_MAX).contains(&max) {
        fault(
            "scale.max",
            format!("`max` must be from 1 to {REPLICAS_MAX}"),
            "set `max` to the maximum number of replicas",
        )
    } else if min > max {
        fault("scale.min", format!("`min` is {min}, which is above `max` ({max})"), "lower `min`, or raise `max`")
    } else if !(min.max(1)..=max).contains(&first) {
        let message = format!(
            "`deploy.replicas` must be within the autoscaling range, between {} and {max}, not {first}",
            min.max(1)
        );
        fault("scale", message, "remove `deploy.replicas`")
    } else {
        of_time("scale.idle", scale.idle_ms(), QUIET_MS)
            .or_else(|| of_time("scale.shrink_after", scale.shrink_after_ms(), QUIET_MS))
    }
}

fn of_targets(service: &ServiceSpec, scale: &ScaleSpec) -> Option<Fault> {
    let cpu = scale.cpu_millis.zip(service.container.limits.cpu_millis);
    if !scale.has_target() && scale.max > scale.min.max(1) {
        fault(
            "scale",
            "autoscaling needs a target that determines when to add replicas",
            "set `cpu`, `requests` or `metric`",
        )
    } else if scale.cpu_millis == Some(0) || scale.requests == Some(0) {
        fault("scale", "an autoscaling target cannot be 0", "set the target to the load that one replica should handle")
    } else if cpu.is_some_and(|(target, limit)| u128::from(target) * 10 > u128::from(limit) * 8) {
        let message =
            "the `cpu` target (in cores) is too high for the service's CPU limit, so it would not trigger scaling";
        fault("scale.cpu", message, "set `cpu` to at most 80% of the CPU limit, or raise the limit")
    } else if scale.requests.is_some() && service.routes.is_empty() {
        let message = "scaling by `requests` needs an HTTP route, because the gateway counts the requests, but the \
             service has no route";
        fault("scale.requests", message, "scale by `cpu` or `metric`, or add a route with `x-wherry.http`")
    } else {
        of_metric(scale.metric.as_ref()?)
    }
}

fn of_metric(metric: &ScaleMetric) -> Option<Fault> {
    let consists_of = |text: &str, is_valid: fn(&u8) -> bool| {
        (1..=METRIC_TEXT_MAX_BYTES).contains(&text.len()) && text.as_bytes().iter().all(is_valid)
    };
    let is_name = |name: &String| consists_of(name, |byte| byte.is_ascii_alphanumeric() || b"_:".contains(byte));
    if metric.target == 0 {
        fault(
            "scale.metric",
            "`target` must be at least 1",
            "set `target` to the metric value that one replica should handle",
        )
    } else if !metric.path.starts_with('/') || !consists_of(&metric.path, u8::is_ascii_graphic) {
        fault("scale.metric.path", "this is not a valid URL path", "use a path such as `/metrics`")
    } else if !metric.name.iter().all(is_name) {
        fault(
            "scale.metric.name",
            "this is not a valid metric name",
            "use a metric name without labels, such as `queue_length`",
        )
    } else {
        None
    }
}

impl ServiceSpec {
    /// The first of its volumes and paths that is stored on a single node, in words.
    pub fn local_data(&self) -> Option<String> {
        self.container.mounts.iter().find_map(|mount| match mount.volume().or(mount.data_path()) {
            Some(data) => (!self.is_shared_storage(data)).then(|| format!("`{data}`")),
            None => (mount.source == MountSource::Anonymous).then(|| format!("the volume at `{}`", mount.target)),
        })
    }
}

/// What a service with local data needs a container for.
fn of_sleep_with_data(spec: &ProjectSpec, name: &ServiceName, service: &ServiceSpec) -> Option<Fault> {
    service.local_data().filter(|_| service.can_sleep())?;
    if let Some(mount) = service.container.mounts.iter().find(|mount| mount.source == MountSource::Anonymous) {
        let message = format!("a service with an anonymous volume (at `{}`) cannot scale to zero", mount.target);
        return fault("scale.min", message, "mount a named volume there, or remove `scale`");
    }
    // `lost_after` and the brake protect only the data of a task.
    if service.failover.leaves_volumes() {
        let message = "with `on_lost: replace`, a sleeping service would lose its data in any short outage of its node";
        return fault("scale.min", message, "remove `on_lost`, or remove `scale`");
    }
    let runs_here =
        |policy: &CopyPolicy| policy.backup.iter().flat_map(|b| b.hooks()).any(|hook| hook.service == *name);
    let (volume, _) = spec.copies.iter().find(|(_, policy)| runs_here(policy))?;
    let message =
        format!("the backup of `{volume}` runs a command in the service, which has no container while it sleeps");
    fault("scale.min", message, "remove `scale`, or remove the backup's `before`, `after` and `test.check`")
}

/// What keeps replicas from coming and going on any node.
fn of_replication(spec: &ProjectSpec, name: &ServiceName, service: &ServiceSpec, scale: &ScaleSpec) -> Option<Fault> {
    let container = &service.container;
    let lends_network = spec.services.values().any(|other| other.container.isolation.network_of.as_ref() == Some(name));
    if let Some(data) = service.local_data().filter(|_| scale.max > 1) {
        let hint = "keep the data in another service; or, if all nodes share this storage, list it in \
             `x-wherry.shared_storage`";
        fault(
            "scale",
            format!("a service with local data cannot be autoscaled: {data} is stored on a single node"),
            hint,
        )
    } else if lends_network || container.isolation.borrows_network() {
        fault("scale", "a service that shares a network namespace cannot be autoscaled", "remove `network_mode`")
    } else if scale.max > 1 && (container.container_name.is_some() || container.mac_address.is_some()) {
        fault(
            "scale",
            "several replicas cannot share one `container_name` or `mac_address`",
            "remove `container_name` or `mac_address` from the service",
        )
    } else {
        None
    }
}

fn of_sleep(service: &ServiceSpec, scale: &ScaleSpec) -> Option<Fault> {
    if scale.min > 0 {
        return scale.idle_ms.and(fault(
            "scale.idle",
            "`idle` applies only to a service that can scale to zero (`min: 0`)",
            "write `min: 0`, or remove `idle`",
        ));
    }
    let connectivity = service.connectivity.as_ref().filter(|c| c.endpoint_mode == EndpointMode::Vip);
    let obstacle = match connectivity {
        _ if scale.metric.is_some() => "no container would be running to report the `metric`",
        _ if service.container.isolation.no_network => "the service has no network",
        _ if service.ports.iter().any(|port| port.mode == PortMode::Host) => {
            "a port with `mode: host` is closed when its container stops"
        }
        None => "with `endpoint_mode: dnsrr`, the service's name would not resolve to any address",
        Some(c) if c.networks.values().any(|on| on.ipv4_address.is_some()) => {
            "Wherry does not detect connections to an `ipv4_address`"
        }
        Some(_) => return None,
    };
    fault("scale.min", format!("the service could not start again after scaling to zero: {obstacle}"), "write `min: 1`")
}

fn of_steps(CanarySpec { steps, each_ms, .. }: &CanarySpec) -> Option<Fault> {
    let message = if !(1..=STEPS_MAX).contains(&steps.len()) {
        format!("`steps` must have between 1 and {STEPS_MAX} entries")
    } else if !steps.is_sorted_by(|earlier, later| earlier < later) || steps.iter().any(|step| *step > 100) {
        "each step must be larger than the one before, and at most 100%".to_owned()
    } else if steps[0] == 100 {
        "the first step cannot be 100%, because the old version must get some requests for comparison".to_owned()
    } else {
        let key = if *steps == BLUE_GREEN_STEPS { "update" } else { "update.canary.each" };
        return of_time(key, *each_ms, STEP_MS);
    };
    fault("update.canary.steps", message, "write `steps: [10%, 50%]`, for example")
}

/// What keeps two versions from running side by side, each with its share.
fn of_overlap(service: &ServiceSpec, canary: &CanarySpec) -> Option<Fault> {
    let is_overruled =
        |collision: &Collision| matches!(collision, Collision::HostPath(_)) && service.update.order.is_some();
    let container = &service.container;
    let obstacle = match service.collision().filter(|collision| !is_overruled(collision)) {
        Some(collision) => collision.to_string(),
        None if service.update.order == Some(UpdateOrder::StopFirst) => {
            "the service has `order: stop-first`".to_owned()
        }
        None if service.failover.lease_ms().is_some() => "the service has `on_lost: fence`".to_owned(),
        None if container.mounts.iter().any(|mount| mount.source == MountSource::Anonymous) => {
            "both containers write to an anonymous volume".to_owned()
        }
        None if container.isolation.borrows_network() => {
            "with this `network_mode`, both containers would have the same address".to_owned()
        }
        None => return of_traffic(service, canary),
    };
    let message = format!("the old and the new version cannot run side by side: {obstacle}");
    fault("update", message, "remove `canary` or `blue_green`; the service then gets a rolling update")
}

fn of_traffic(service: &ServiceSpec, canary: &CanarySpec) -> Option<Fault> {
    if service.mode == ServiceMode::Global || service.job.is_some() || service.restart == RestartPolicy::No {
        let message = "only a long-running replicated service can use canary or blue-green updates";
        fault("update", message, "remove `canary` or `blue_green`")
    } else if service.routes.is_empty() && canary.steps.iter().any(|step| !BLUE_GREEN_STEPS.contains(step)) {
        let message =
            "a canary needs an HTTP route, because the gateway splits the requests, but the service has no route";
        fault("update", message, "write `blue_green: {}` instead, or add a route with `x-wherry.http`")
    } else {
        None
    }
}

fn of_affinity(spec: &ProjectSpec, name: &ServiceName, service: &ServiceSpec) -> Option<Fault> {
    let rules = Some(&service.affinity).filter(|rules| !rules.is_empty())?;
    if service.mode == ServiceMode::Global || service.job.is_some() {
        return fault(
            "placement",
            "only a replicated service can use `beside` or `away_from`",
            "choose the nodes with `deploy.placement.constraints` instead",
        );
    } else if rules.beside.len() + rules.away_from.len() > AFFINITIES_MAX {
        return fault("placement", format!("at most {AFFINITIES_MAX} services can be listed"), "use node labels");
    } else if rules.away_from.contains(name) {
        let hint = "to keep its replicas apart, write `max_replicas_per_node: 1` under `deploy.placement`";
        return fault("placement.away_from", "a service cannot list itself in its placement rules", hint);
    }
    let mut avoided = rules.away_from.iter().filter_map(|other| spec.services.get_key_value(other));
    if let Some((other, _)) = avoided.find(|(_, its)| its.job.is_some() || its.mode == ServiceMode::Global) {
        let message = format!("`{other}` is a job or a global service, so it cannot be listed in `away_from`");
        return fault("placement.away_from", message, "choose the nodes with `deploy.placement.constraints` instead");
    }
    rules.beside.iter().filter_map(|other| spec.services.get_key_value(other)).find_map(|(other, its)| {
        let message = if rules.away_from.contains(other) || its.affinity.away_from.contains(name) {
            format!("`{other}` and `{name}` cannot run on the same node, because `away_from` keeps them apart")
        } else if its.job.is_some() || its.can_sleep() {
            format!("`{other}` is a job or can scale to zero, so it cannot be listed in `beside`")
        } else if waits_for(spec, other, name) {
            format!(
                "circular dependency: `{other}` must be scheduled first, but it waits for `{name}` through \
             `beside` or `depends_on`"
            )
        } else {
            return None;
        };
        fault("placement.beside", message, format!("remove `{other}` from `beside`"))
    })
}

fn waits_for(spec: &ProjectSpec, first: &ServiceName, awaited: &ServiceName) -> bool {
    let (mut seen, mut left) = (BTreeSet::from([first]), vec![first]);
    while let Some(name) = left.pop() {
        let next = spec.services.get(name).into_iter().flat_map(|s| s.depends_on.keys().chain(&s.affinity.beside));
        left.extend(next.filter(|other| seen.insert(*other)));
    }
    seen.contains(awaited)
}
