//! Checks across services (duplicate ports and names, dependency cycles), and defaults that depend on other services.
//!
//! Works on converted services, not on YAML. Called by `lower`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use proto_model::id::ServiceName;
use proto_model::spec::{DependencyCondition, HealthSpec, PortSpec, Protocol, RestartPolicy};

use super::super::tree::Mark;
use super::model::Service;
use crate::context::Context;
use crate::notice_kind::NoticeKind;

/// Maximum services shown of a dependency cycle; the middle of a longer one is elided.
const CIRCLE_SHOWN: usize = 12;

/// Runs all checks over the services in the order of the file.
pub fn check(cx: &mut Context<'_>, services: &mut [Service]) {
    names(cx, services);
    ports(cx, services);
    container_names(cx, services);
    cycles(cx, services);
    waits(cx, services);
    restarts(cx, services);
}

/// Rejects service names that differ only in case, since DNS is case-insensitive.
fn names(cx: &mut Context<'_>, services: &[Service]) {
    let mut taken: BTreeMap<String, &ServiceName> = BTreeMap::new();
    for service in services {
        if let Some(other) = taken.insert(service.name.in_dns().into_owned(), &service.name) {
            let message = format!("`{}` and `{other}` are the same name in DNS, which ignores case", service.name);
            cx.problem(service.at, message, "rename one of the two services");
        }
    }
}

/// A host port that is taken.
struct Claim<'s> {
    ip: Option<IpAddr>,
    service: &'s ServiceName,
    at: Mark,
}

fn ports(cx: &mut Context<'_>, services: &[Service]) {
    let mut taken: BTreeMap<(u16, Protocol), Vec<Claim<'_>>> = BTreeMap::new();
    for service in services {
        for (port, at) in service.ports.iter().filter(|(port, _)| port.published != 0) {
            let same = taken.entry((port.published, port.protocol)).or_default();
            match same.iter().find(|claim| overlaps(claim.ip, port.host_ip)) {
                Some(claim) => port_twice(cx, port, *at, claim),
                None => same.push(Claim { ip: port.host_ip, service: &service.name, at: *at }),
            }
        }
    }
}

/// Whether two bind addresses conflict. `None` covers all addresses, 0.0.0.0 all of IPv4, `::` all of IPv6.
fn overlaps(a: Option<IpAddr>, b: Option<IpAddr>) -> bool {
    let (Some(a), Some(b)) = (a, b) else { return true };
    a == b || (a.is_ipv4() == b.is_ipv4() && (a.is_unspecified() || b.is_unspecified()))
}

fn port_twice(cx: &mut Context<'_>, port: &PortSpec, at: Mark, claim: &Claim<'_>) {
    let shown = |ip: Option<IpAddr>| match ip {
        None => String::new(),
        Some(IpAddr::V4(ip)) => format!("{ip}:"),
        Some(IpAddr::V6(ip)) => format!("[{ip}]:"),
    };
    let number = format!("{}/{}", port.published, port.protocol.as_str());
    let before = if claim.ip == port.host_ip { String::new() } else { format!(" as {}{number}", shown(claim.ip)) };
    let address = shown(port.host_ip);
    let (other, place) = (claim.service, cx.elsewhere(claim.at, at));
    let message = format!("host port {address}{number} is already published{before} by `{other}` {place}");
    cx.problem(at, message, "publish a different host port, or publish the port on a different address");
}

fn container_names(cx: &mut Context<'_>, services: &[Service]) {
    let mut taken: BTreeMap<&str, (&ServiceName, Mark)> = BTreeMap::new();
    for service in services {
        let (Some(name), Some(at)) = (&service.spec.container.container_name, service.container_name_at) else {
            continue;
        };
        if service.spec.replicas > 1 {
            let message = format!(
                "`{}` has {} replicas, which cannot share the container name `{name}`",
                service.name, service.spec.replicas
            );
            cx.problem(at, message, "remove `container_name`, or run only one replica");
        }
        if let Some((other, first)) = taken.insert(name, (&service.name, at)) {
            let place = cx.elsewhere(first, at);
            let message = format!("the container name `{name}` is already taken by `{other}` {place}");
            cx.problem(at, message, "change or remove `container_name`");
        }
    }
}

/// Reports `depends_on` cycles, each once, using an iterative depth-first search.
fn cycles(cx: &mut Context<'_>, services: &[Service]) {
    let by_name: BTreeMap<&ServiceName, &Service> = services.iter().map(|s| (&s.name, s)).collect();
    let mut done: BTreeMap<&ServiceName, bool> = BTreeMap::new();
    for start in services {
        if done.contains_key(&start.name) {
            continue;
        }
        done.insert(&start.name, false);
        let mut path = vec![(start, start.dependencies.iter())];
        while let Some((service, rest)) = path.last_mut() {
            let service = *service;
            match rest.next() {
                None => {
                    done.insert(&service.name, true);
                    path.pop();
                }
                Some((name, at)) => match (done.get(name), by_name.get(name)) {
                    (Some(false), _) => circle(cx, path.iter().map(|(s, _)| &s.name), name, *at),
                    (None, Some(next)) => {
                        done.insert(&next.name, false);
                        path.push((next, next.dependencies.iter()));
                    }
                    _ => {}
                },
            }
        }
    }
}

fn circle<'s>(cx: &mut Context<'_>, path: impl Iterator<Item = &'s ServiceName>, back_to: &ServiceName, at: Mark) {
    if cx.is_full() {
        return;
    }
    let mut names: Vec<&str> = path.skip_while(|name| *name != back_to).map(ServiceName::as_str).collect();
    if names.len() > CIRCLE_SHOWN {
        names.splice(CIRCLE_SHOWN / 2..names.len() - CIRCLE_SHOWN / 2, ["..."]);
    }
    names.push(back_to.as_str());
    cx.problem(at, format!("`depends_on` has a cycle: {}", names.join(" -> ")), "remove one of these dependencies");
}

/// Rejects `depends_on` conditions that can never be met. A service whose completion is awaited defaults to run once.
fn waits(cx: &mut Context<'_>, services: &mut [Service]) {
    let mut completed: BTreeSet<ServiceName> = BTreeSet::new();
    let by_name: BTreeMap<&ServiceName, &Service> = services.iter().map(|s| (&s.name, s)).collect();
    for service in services.iter() {
        for (name, at) in &service.dependencies {
            let Some(dependency) = service.spec.depends_on.get(name) else { continue };
            let Some(other) = by_name.get(name) else { continue };
            match dependency.condition {
                DependencyCondition::Healthy if other.spec.health == HealthSpec::Disabled => {
                    let message = format!(
                        "`{}` waits for `{name}` to be healthy, but the health check of `{name}` is disabled",
                        service.name
                    );
                    cx.problem(*at, message, "use `condition: service_started`, or enable the health check");
                }
                DependencyCondition::Completed
                    if other.restart_at.is_some() && other.spec.restart.never_completes() =>
                {
                    let message = format!(
                        "`{}` waits for `{name}` to complete, but `{name}` is set to always restart",
                        service.name
                    );
                    cx.problem(*at, message, &format!("write `restart: \"no\"` or `restart: on-failure` in `{name}`"));
                }
                DependencyCondition::Completed => {
                    completed.insert(name.clone());
                }
                _ => {}
            }
        }
    }
    for other in services.iter_mut().filter(|s| s.restart_at.is_none() && completed.contains(&s.name)) {
        other.spec.restart = RestartPolicy::No;
        other.restart_at = Some(other.at);
        let text = format!(
            "`{}` runs once, because other services wait for it to complete and it has no `restart` policy",
            other.name
        );
        cx.notice(NoticeKind::DefaultRestartPolicy, other.at, text);
    }
}

/// Gives the remaining services without `restart` the default policy: restart unless they exit with 0.
fn restarts(cx: &mut Context<'_>, services: &mut [Service]) {
    let mut silent: Vec<&mut Service> = services.iter_mut().filter(|s| s.restart_at.is_none()).collect();
    silent.iter_mut().for_each(|s| s.spec.restart = RestartPolicy::UnlessComplete {});
    let Some(first) = silent.first() else { return };
    let names: Vec<&str> = silent.iter().map(|s| s.name.as_str()).collect();
    let told = "these services have no `restart` policy, so they are restarted unless they exit with code 0";
    cx.notice(NoticeKind::DefaultRestartPolicy, first.at, format!("{told}: {}", names.join(", ")));
}
