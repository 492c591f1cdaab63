//! Protobuf conversions for project and service specs. Containers are in `container`.
//!
//! A missing field is an error, unless it was added after the first version; its default then keeps the old behaviour.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{ConvertError, parsed, port, required, texts};
use crate::id::ServiceName;
use crate::limits::DRAIN_DEFAULT_MS;
use crate::spec::{
    Affinity, Connectivity, Constraint, ContainerSpec, Dependency, DependencyCondition, EndpointMode, ExposedPort,
    Failover, FailureAction, HealthCheck, HealthSpec, NetworkAttachment, OnLost, PlacementSpec, PortMode, PortRange,
    PortSpec, Probe, ProjectSpec, Protocol, Reservations, RestartPolicy, ServiceMode, ServiceSpec, UpdateOrder,
    UpdateSpec, VolumeSpec,
};
use crate::v1;

enumeration!(Protocol { Tcp, Udp });
enumeration!(EndpointMode { Vip, Dnsrr });
enumeration!(OnLost { Replace, Wait, Fence });
enumeration!(PortMode { Ingress, Host });
enumeration!(ServiceMode { Replicated, Global });
enumeration!(UpdateOrder { StartFirst, StopFirst });
enumeration!(FailureAction { Rollback, Pause, Continue });
enumeration!(DependencyCondition { Started, Healthy, Completed });

mirror!(ProjectSpec { name: text, services: map, volumes: map, networks: set, directories: map, copies: map });
mirror!(ServiceSpec {
    container: via(container_to, container_from),
    replicas: same,
    restart: message,
    health: message,
    ports: list,
    expose: list,
    depends_on: map,
    reservations: message,
    networks: set,
    mode: word_or_default,
    update: later,
    rollback: later,
    placement: later,
    aliases: via(aliases_to, aliases_from),
    labels: same,
    drain_ms: via(drain_to, drain_from),
    drain_fixed: same,
    overlap_updates: number,
    overlap_writers: same,
    failover: part,
    shared_storage: set,
    links: via(links_to, links_from),
    connectivity: message_if,
    routes: list,
    job: message_if,
    scale: message_if,
    canary: message_if,
    auto_update: message_if,
    affinity: part,
    discovery: via(super::numbers, super::enumerated_set),
    ; replica_count
});
mirror!(Failover { on_lost: word_if, lost_after_ms: same });
mirror!(Connectivity { endpoint_mode: word_or_default, networks: map });
mirror!(NetworkAttachment { name: same, external: same, internal: same, subnet: text_if, ipv4_address: text_if });
mirror!(UpdateSpec {
    parallelism: number,
    delay_ms: same,
    order: word_if,
    monitor_ms: number,
    on_failure: word,
    max_failures_per_mille: same,
    deadline_ms: same,
    rollback_on_errors: same,
});
mirror!(PlacementSpec { constraints: list, spread: same, max_per_node: same });
mirror!(Affinity { beside: texts, away_from: texts });
mirror!(Constraint { attribute: same, equal: same, value: same });
mirror!(Reservations { cpu_millis: same, memory_bytes: same });
mirror!(PortSpec {
    name: same,
    target: port,
    published: port_or_zero,
    host_ip: text_if,
    protocol: word,
    mode: word,
    among: via(among_to, among_from),
});
mirror!(PortRange { first: port, last: port });
mirror!(ExposedPort { port: port, protocol: word });
mirror!(Dependency { condition: word, required: same, restart: same });
mirror!(VolumeSpec {
    docker_name: same,
    external: same,
    labels: same,
    driver: same,
    driver_opts: same,
    seed: message_if
});

type Aliases = BTreeMap<String, BTreeSet<String>>;

pub(super) fn aliases_to(aliases: &Aliases) -> BTreeMap<String, v1::StringList> {
    aliases.iter().map(|(k, v)| (k.clone(), v1::StringList { items: texts(v) })).collect()
}

pub(super) fn aliases_from(_: &str, wire: BTreeMap<String, v1::StringList>) -> Result<Aliases, ConvertError> {
    Ok(wire.into_iter().map(|(k, v)| (k, v.items.into_iter().collect())).collect())
}

fn container_to(container: &Arc<ContainerSpec>) -> Option<v1::ContainerSpec> {
    Some(container.as_ref().into())
}

fn container_from(field: &str, wire: Option<v1::ContainerSpec>) -> Result<Arc<ContainerSpec>, ConvertError> {
    required(field, wire).map(Arc::new)
}

// Older senders omit `drain_ms`, which means the default.
fn drain_to(drain_ms: &u64) -> Option<u64> {
    Some(*drain_ms)
}

fn drain_from(_: &str, wire: Option<u64>) -> Result<u64, ConvertError> {
    Ok(wire.unwrap_or(DRAIN_DEFAULT_MS))
}

fn among_to(among: &Option<PortRange>) -> Option<v1::PortRange> {
    among.as_ref().map(Into::into)
}

fn among_from(field: &str, wire: Option<v1::PortRange>) -> Result<Option<PortRange>, ConvertError> {
    wire.map(|among| PortRange::try_from(among).map_err(|e| e.under(field))).transpose()
}

fn links_to(links: &BTreeMap<String, ServiceName>) -> BTreeMap<String, String> {
    links.iter().map(|(name, service)| (name.clone(), service.to_string())).collect()
}

/// Decodes `links`, a map from alias to service name.
pub(super) fn links_from(
    field: &str,
    wire: BTreeMap<String, String>,
) -> Result<BTreeMap<String, ServiceName>, ConvertError> {
    wire.into_iter().map(|(name, service)| Ok((name, parsed(field, &service)?))).collect()
}

impl From<&RestartPolicy> for v1::RestartPolicy {
    fn from(r: &RestartPolicy) -> Self {
        use v1::restart_policy::{Always, No, OnFailure, Policy};
        let policy = match *r {
            RestartPolicy::Always => Policy::Always(Always::default()),
            RestartPolicy::UnlessComplete {} => Policy::Always(Always { unless_complete: true, ..Always::default() }),
            RestartPolicy::UnlessStopped {} => Policy::Always(Always { unless_stopped: true, ..Always::default() }),
            RestartPolicy::OnFailure { max } => Policy::OnFailure(OnFailure { max }),
            RestartPolicy::No => Policy::No(No {}),
        };
        v1::RestartPolicy { policy: Some(policy) }
    }
}

impl TryFrom<v1::RestartPolicy> for RestartPolicy {
    type Error = ConvertError;
    fn try_from(w: v1::RestartPolicy) -> Result<Self, ConvertError> {
        use v1::restart_policy::Policy;
        match w.policy {
            Some(Policy::Always(always)) if always.unless_complete => Ok(RestartPolicy::UnlessComplete {}),
            Some(Policy::Always(always)) if always.unless_stopped => Ok(RestartPolicy::UnlessStopped {}),
            Some(Policy::Always(_)) => Ok(RestartPolicy::Always),
            Some(Policy::OnFailure(on_failure)) => Ok(RestartPolicy::OnFailure { max: on_failure.max }),
            Some(Policy::No(_)) => Ok(RestartPolicy::No),
            None => Err(ConvertError::new("is missing").under("policy")),
        }
    }
}

impl From<&HealthSpec> for v1::HealthSpec {
    fn from(h: &HealthSpec) -> Self {
        use v1::health_spec::{Disabled, FromImage, Source};
        let source = match h {
            HealthSpec::FromImage => Source::FromImage(FromImage {}),
            HealthSpec::Disabled => Source::Disabled(Disabled {}),
            HealthSpec::Check(check) => Source::Check(check.into()),
        };
        v1::HealthSpec { source: Some(source) }
    }
}

impl TryFrom<v1::HealthSpec> for HealthSpec {
    type Error = ConvertError;
    fn try_from(w: v1::HealthSpec) -> Result<Self, ConvertError> {
        use v1::health_spec::Source;
        match w.source {
            Some(Source::FromImage(_)) => Ok(HealthSpec::FromImage),
            Some(Source::Disabled(_)) => Ok(HealthSpec::Disabled),
            Some(Source::Check(check)) => Ok(HealthSpec::Check(required("check", Some(check))?)),
            None => Err(ConvertError::new("is missing").under("source")),
        }
    }
}

impl From<&HealthCheck> for v1::HealthCheck {
    fn from(c: &HealthCheck) -> Self {
        use v1::health_check::{self as wire, Http, Tcp};
        let probe = match &c.probe {
            Probe::Exec { argv } => wire::Probe::Exec(v1::StringList { items: argv.clone() }),
            Probe::Http { port, path } => wire::Probe::Http(Http { port: (*port).into(), path: path.clone() }),
            Probe::Grpc { port, service } => {
                wire::Probe::Grpc(wire::Grpc { port: (*port).into(), service: service.clone() })
            }
            Probe::Tcp { port } => wire::Probe::Tcp(Tcp { port: (*port).into() }),
        };
        v1::HealthCheck {
            probe: Some(probe),
            interval_ms: c.interval_ms,
            timeout_ms: c.timeout_ms,
            retries: c.retries,
            start_period_ms: c.start_period_ms,
            start_interval_ms: c.start_interval_ms,
        }
    }
}

impl TryFrom<v1::HealthCheck> for HealthCheck {
    type Error = ConvertError;
    fn try_from(w: v1::HealthCheck) -> Result<Self, ConvertError> {
        use v1::health_check as wire;
        let probe = match w.probe {
            Some(wire::Probe::Exec(list)) => Probe::Exec { argv: list.items },
            Some(wire::Probe::Http(http)) => Probe::Http { port: port("http.port", http.port)?, path: http.path },
            Some(wire::Probe::Grpc(grpc)) => Probe::Grpc { port: port("grpc.port", grpc.port)?, service: grpc.service },
            Some(wire::Probe::Tcp(tcp)) => Probe::Tcp { port: port("tcp.port", tcp.port)? },
            None => return Err(ConvertError::new("is missing").under("probe")),
        };
        Ok(HealthCheck {
            probe,
            interval_ms: w.interval_ms,
            timeout_ms: w.timeout_ms,
            retries: w.retries,
            start_period_ms: w.start_period_ms,
            start_interval_ms: w.start_interval_ms,
        })
    }
}
