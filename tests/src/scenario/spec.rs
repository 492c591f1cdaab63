//! A service in a script: `web image=app:1 replicas=2 needs=db:healthy`.

use proto::spec::{
    CanarySpec, Concurrency, Constraint, ContainerSpec, Cron, Dependency, DependencyCondition, FailureAction,
    HealthCheck, HealthSpec, JobSchedule, JobSpec, Mount, MountSource, PortMode, PortSpec, Probe, Protocol,
    RestartPolicy, ScaleMetric, ScaleSpec, ServiceMode, ServiceSpec, UpdateOrder,
};
use std::sync::Arc;

use super::{pairs, parse};

pub(super) fn service(options: &[&str]) -> Result<ServiceSpec, String> {
    let mut container = ContainerSpec { image: "app:1".to_owned(), stop_grace_ms: 10_000, ..ContainerSpec::default() };
    let mut spec = ServiceSpec::default();
    for (option, value) in pairs(options)? {
        match option {
            "image" => container.image = value.to_owned(),
            "replicas" => spec.replicas = parse(value)?,
            "mode" if value == "global" => spec.mode = ServiceMode::Global,
            "job" => (spec.replicas, spec.job) = (0, Some(job(value)?)),
            "cpu" => spec.reservations.cpu_millis = parse(value)?,
            "memory" => spec.reservations.memory_bytes = parse::<u64>(value)? << 20,
            "port" => spec.ports.push(port(value, PortMode::Ingress)?),
            "route" => {
                let (name, rule) = ("main".to_owned(), format!("Host(`{value}`)"));
                spec.routes.push(proto::route::Route { name, rule, port: 80, ..Default::default() });
            }
            "scheme" if value == "http" => {
                spec.routes.last_mut().ok_or("no route")?.scheme = proto::route::RouteScheme::Http
            }
            "error-percent" => spec.routes.last_mut().ok_or("no route")?.error_percent = Some(parse(value)?),
            "on-errors" => spec.update.rollback_on_errors = value == "rollback",
            "host-port" => spec.ports.push(port(value, PortMode::Host)?),
            "alias" => {
                spec.aliases.entry("default".to_owned()).or_default().insert(value.to_owned());
            }
            "network" => join(&mut spec, value)?,
            "host-network" => container.isolation.host_network = parse(value)?,
            "network-of" => container.isolation.network_of = Some(parse(value)?),
            "order" if value == "stop-first" => spec.update.order = Some(UpdateOrder::StopFirst),
            "overlap" => spec.overlap_updates = parse(value)?,
            "overlap-writers" => spec.overlap_writers = parse(value)?,
            "shared-storage" => spec.shared_storage.extend([value.to_owned()]),
            "parallelism" => spec.update.parallelism = parse(value)?,
            "delay" => spec.update.delay_ms = ms(value)?,
            "monitor" => spec.update.monitor_ms = ms(value)?,
            "deadline" => spec.update.deadline_ms = ms(value)?,
            "on-failure" if value == "pause" => spec.update.on_failure = FailureAction::Pause,
            "on-failure" if value == "continue" => spec.update.on_failure = FailureAction::Continue,
            "may-fail" => spec.update.max_failures_per_mille = parse(value)?,
            "back-parallelism" => spec.rollback.parallelism = parse(value)?,
            "back-monitor" => spec.rollback.monitor_ms = ms(value)?,
            "back-delay" => spec.rollback.delay_ms = ms(value)?,
            "back-on-failure" if value == "pause" => spec.rollback.on_failure = FailureAction::Pause,
            "back-order" if value == "stop-first" => spec.rollback.order = Some(UpdateOrder::StopFirst),
            "on-lost" => spec.failover.on_lost = serde_json::from_value(value.into()).map_err(|e| e.to_string())?,
            "lost-after" => spec.failover.lost_after_ms = Some(ms(value)?),
            "scale" => spec.scale = Some(scale(value)?),
            "canary" => spec.canary = Some(canary(value)?),
            "beside" => spec.affinity.beside.push(parse(value)?),
            "away-from" => spec.affinity.away_from.push(parse(value)?),
            "cpu-limit" => container.limits.cpu_millis = Some(parse(value)?),
            "drain" => spec.drain_ms = ms(value)?,
            "check" => spec.health = HealthSpec::Check(check(ms(value)?)),
            "privileged" => container.isolation.privileged = parse(value)?,
            "cap-add" => container.isolation.cap_add.extend([value.to_owned()]),
            "platform" => container.platform = Some(value.to_owned()),
            "constraint" => spec.placement.constraints.push(constraint(value)?),
            "spread" => spec.placement.spread.push(value.to_owned()),
            "max-per-node" => spec.placement.max_per_node = parse(value)?,
            "restart" if value == "no" => spec.restart = RestartPolicy::No,
            "restart" if value == "unset" => spec.restart = RestartPolicy::UnlessComplete {},
            "volume" | "second-volume" => container.mounts.push(Mount {
                source: MountSource::Volume { name: value.to_owned(), nocopy: false, subpath: None },
                target: if option == "volume" { "/data" } else { "/second" }.to_owned(),
                read_only: false,
                selinux: None,
            }),
            "path" | "reads" => container.mounts.push(Mount {
                source: MountSource::Bind { path: value.to_owned(), create: true, propagation: None },
                target: "/data".to_owned(),
                read_only: option == "reads",
                selinux: None,
            }),
            "needs" => {
                let (value, required) = value.strip_suffix(":optional").map_or((value, true), |v| (v, false));
                let (value, restart) = value.strip_suffix(":restart").map_or((value, false), |v| (v, true));
                let (name, condition) = value.split_once(':').ok_or("needs=SERVICE:CONDITION[:restart][:optional]")?;
                let condition = match condition {
                    "started" => DependencyCondition::Started,
                    "healthy" => DependencyCondition::Healthy,
                    "completed" => DependencyCondition::Completed,
                    other => return Err(format!("no condition `{other}`")),
                };
                spec.depends_on.insert(parse(name)?, Dependency { condition, required, restart });
            }
            other => return Err(format!("no option `{other}`")),
        }
    }
    spec.container = Arc::new(container);
    Ok(spec)
}

/// A check whose failures do not count for so long after the start.
fn check(start_period_ms: u64) -> HealthCheck {
    HealthCheck {
        probe: Probe::Tcp { port: 80 },
        interval_ms: 10_000,
        timeout_ms: 1_000,
        retries: 3,
        start_period_ms,
        start_interval_ms: 1_000,
    }
}

pub(super) fn ms(span: &str) -> Result<u64, String> {
    match span.strip_suffix("ms") {
        Some(ms) => parse(ms),
        None => Ok(parse::<u64>(span.strip_suffix('s').ok_or("a span ends in ms or s")?)? * 1_000),
    }
}

fn constraint(text: &str) -> Result<Constraint, String> {
    let (equal, parts) = match text.split_once("==") {
        Some(parts) => (true, parts),
        None => (false, text.split_once("!=").ok_or("constraint=ATTRIBUTE==VALUE or ATTRIBUTE!=VALUE")?),
    };
    Ok(Constraint { attribute: parts.0.to_owned(), equal, value: parts.1.to_owned() })
}

pub(super) fn port(value: &str, mode: PortMode) -> Result<PortSpec, String> {
    let (published, target) = value.split_once(':').ok_or("PUBLISHED:TARGET")?;
    let (published, target) = (parse(published)?, parse(target)?);
    Ok(PortSpec { among: None, name: None, target, published, host_ip: None, protocol: Protocol::Tcp, mode })
}

/// `KEY[,external][,internal][,SUBNET][,ADDRESS]`. A service without this option is one of the first release.
fn join(spec: &mut ServiceSpec, text: &str) -> Result<(), String> {
    let mut words = text.split(',');
    let key = words.next().unwrap_or_default().to_owned();
    spec.networks.insert(key.clone());
    let networks = &mut spec.connectivity.get_or_insert_default().networks;
    for word in words {
        let on = networks.entry(key.clone()).or_default();
        match word {
            "external" => (on.external, on.name) = (true, Some(key.clone())),
            "internal" => on.internal = true,
            _ if word.contains('/') => on.subnet = Some(parse(word)?),
            _ => on.ipv4_address = Some(parse(word)?),
        }
    }
    Ok(())
}

/// A cron expression with `_` for its spaces.
pub(super) fn cron(text: &str) -> Cron {
    Cron { expression: text.replace('_', " "), timezone: String::new() }
}

/// `CRON|manual[,queue][,skip][,every-node][,retry][,TIMEOUT]`.
fn job(text: &str) -> Result<JobSpec, String> {
    let (words, mut job) = (Vec::from_iter(text.split(',')), JobSpec::default());
    let mut schedule = JobSchedule { cron: cron(words[0]), ..JobSchedule::default() };
    for word in &words[1..] {
        match *word {
            "queue" => schedule.concurrency = Concurrency::Queue,
            "skip" => schedule.skips_missed = true,
            "every-node" => job.every_node = true,
            "retry" => job.retries += 1,
            timeout => job.timeout_ms = Some(ms(timeout)?),
        }
    }
    job.schedules.extend((words[0] != "manual").then_some(schedule));
    Ok(job)
}

/// `MIN-MAX[,cpu:MILLIS][,requests:N][,metric:N]`.
fn scale(text: &str) -> Result<ScaleSpec, String> {
    let mut scale = ScaleSpec::default();
    for word in text.split(',') {
        match word.split_once([':', '-']).ok_or("MIN-MAX or KIND:TARGET")? {
            ("cpu", target) => scale.cpu_millis = Some(parse(target)?),
            ("requests", target) => scale.requests = Some(parse(target)?),
            ("metric", n) => {
                scale.metric = Some(ScaleMetric { port: 80, path: "/".into(), name: None, target: parse(n)? })
            }
            (min, max) => (scale.min, scale.max) = (parse(min)?, parse(max)?),
        }
    }
    Ok(scale)
}

/// `PERCENT,...[,manual]`, of one minute each.
fn canary(text: &str) -> Result<CanarySpec, String> {
    let (reject_4xx, text) = (text.ends_with(",reject-4xx"), text.trim_end_matches(",reject-4xx"));
    let steps = text.trim_end_matches(",manual").split(',').map(parse).collect::<Result<_, _>>()?;
    Ok(CanarySpec { steps, each_ms: 60_000, manual: text.ends_with(",manual"), reject_4xx })
}
