//! Routes from the labels and variables that Traefik, caddy-docker-proxy and nginx-proxy read. Called by `lower`.
//!
//! They stay on the containers. One that is not understood refuses its route, not the file, and that route answers 503.

pub mod chain;
mod middlewares;
pub mod options;
mod others;
mod traefik;

use std::collections::{BTreeMap, BTreeSet};

use proto_model::route::rule::Rule;
use proto_model::route::{Entrypoints, FEWER_PATTERNS, IMPORT_MIDDLEWARES, Route, is_label_proxy, memory_of};
use proto_model::source_hosts::known_ports;

use super::super::tree::{Mark, Node};
use super::model::Service;
use super::scaling::add_monitor;
use crate::context::{Context, Field};
use crate::notice_kind::NoticeKind;
use options::{Label, Refusal};

/// What one service says to proxies.
struct Labelled {
    labels: Vec<Label>,
    /// Of `ports` and `expose`.
    ports: BTreeSet<u16>,
}

/// A route as far as it was understood.
struct Found<'a> {
    /// The index of the service that it leads to.
    service: usize,
    route: Route,
    /// The label that names its host.
    label: &'a Label,
    refusal: Option<Refusal>,
}

#[derive(Default)]
struct Findings<'a> {
    routes: Vec<Found<'a>>,
    /// Services with a label that could be meant to protect any of their routes.
    unclear: BTreeMap<usize, Refusal>,
    notices: Vec<(NoticeKind, Mark, String)>,
}

pub fn add_routes(cx: &mut Context<'_>, services: &mut [Service], section: Option<&Field<'_>>) {
    let own_proxy = services.iter().find(|s| is_label_proxy(&s.spec.container.image)).map(|s| s.name.clone());
    let mut labelled = Vec::new();
    for service in &*services {
        let mut labels = labels_of(cx, service, section);
        let of_job = service.spec.job.is_some().then(|| "a job cannot receive requests".to_owned());
        let left = own_proxy.as_ref().map(|proxy| format!("the project runs its own proxy, `{proxy}`"));
        let left = left.or(of_job).or_else(|| {
            (!service.spec.routes.is_empty()).then(|| "`x-wherry.http` already defines the service's routes".to_owned())
        });
        if let (Some(why), Some(at)) = (left, labels.iter().map(|label| label.at).min()) {
            let text = format!("Wherry's gateway ignores these proxy labels, because {why}");
            cx.notice(NoticeKind::LabelsNotRead, at, text);
            labels.clear();
        }
        labelled.push(Labelled { labels, ports: known_ports(&service.spec) });
    }
    let mut findings = Findings::default();
    traefik::read(&labelled, &mut findings);
    labelled.iter().enumerate().for_each(|(index, service)| others::read(index, service, &mut findings));
    settle(cx, findings, services);
    services.iter_mut().for_each(|service| add_monitor(cx, service));
    let too_large = memory_of(services.iter().flat_map(|service| &service.spec.routes)).err();
    if let Some((why, first)) = too_large.zip(services.iter().find(|service| !service.spec.routes.is_empty())) {
        cx.problem(first.at, why, FEWER_PATTERNS);
    }
}

fn settle(cx: &mut Context<'_>, Findings { mut routes, mut unclear, notices }: Findings<'_>, services: &mut [Service]) {
    for Found { service, route, label, .. } in &mut routes {
        if let Err(why) = route.rule.parse::<Rule>() {
            unclear.entry(*service).or_insert(label.refusal(&why));
            (route.rule, route.priority) = (host_matchers(&route.rule), i64::MIN);
        }
    }
    routes.retain(|found| !found.route.rule.is_empty());
    notices.into_iter().for_each(|(kind, at, text)| cx.notice(kind, at, text));
    for (service, Refusal { at, why }) in &unclear {
        let text = format!("all routes to `{}` will reject requests because of {why}", services[*service].name);
        cx.notice(NoticeKind::RouteRejectsRequests, *at, text);
    }
    let mut names = BTreeSet::new();
    for Found { service, mut route, label, refusal } in routes {
        route.name =
            route.name.chars().take(100).map(|c| if c.is_ascii_alphanumeric() || c == '_' { c } else { '-' }).collect();
        while route.name.is_empty() || !names.insert((service, route.name.clone())) {
            route.name += &format!("-{}", names.len());
        }
        let refusal = refusal.or_else(|| route.check().err().map(|why| label.refusal(&why)));
        if let Some(Refusal { at, why }) = &refusal {
            let text = format!("route `{}` will reject requests because of {why}", route.name);
            cx.notice(NoticeKind::RouteRejectsRequests, *at, text);
        }
        if let Some(Refusal { why, .. }) = refusal.or_else(|| unclear.get(&service).cloned()) {
            route = route.refusing(why);
        }
        if cx.checks_all_keys() {
            remark_on_cluster_names(cx, &route, label.at);
        }
        services[service].spec.routes.extend(route.check().ok().map(|_| Route { from_labels: true, ..route }));
    }
}

/// For `check`. `apply` hears from the servers whether the cluster has them.
fn remark_on_cluster_names(cx: &mut Context<'_>, route: &Route, at: Mark) {
    let named = Vec::from_iter(route.named_middlewares()).join("`, `");
    if !named.is_empty() {
        let needs = format!("route `{}` needs `{named}` to be defined as cluster-wide middleware", route.name);
        let text =
            format!("{needs}. If the cluster does not have it yet, an admin must add it with {IMPORT_MIDDLEWARES}");
        cx.notice(NoticeKind::GatewayPrerequisite, at, text);
    }
    if let Err(name) = Entrypoints::default().scheme(&route.entrypoints) {
        let settings = "the `https-entrypoints` or `http-entrypoints` setting, using `ctl gateway settings`";
        let text = format!(
            "route `{}` uses the custom Traefik entrypoint `{name}`. If the cluster does not have it yet, \
             an admin must add it to {settings}",
            route.name
        );
        cx.notice(NoticeKind::GatewayPrerequisite, at, text);
    }
}

/// What is left of a rule that cannot be read, so that its hosts are listed and answer 503.
fn host_matchers(rule: &str) -> String {
    let matchers = rule.match_indices("Host(").take(16).filter_map(|(at, _)| rule[at..].split_inclusive(')').next());
    Vec::from_iter(matchers.filter(|matcher| matcher.parse::<Rule>().is_ok())).join(" || ")
}

/// Each gets a row in `ctl check`.
fn labels_of(cx: &mut Context<'_>, service: &Service, section: Option<&Field<'_>>) -> Vec<Label> {
    let container = &service.spec.container;
    let is_label = |key: &str| key.to_ascii_lowercase().starts_with("traefik.") || others::caddy_site(key).is_some();
    let is_variable = |key: &str| container.environment.contains_key("VIRTUAL_HOST") && others::is_variable(key);
    let mut labels = Vec::new();
    for (path, map) in [
        ("labels", &container.labels),
        ("deploy.labels", &service.spec.labels),
        ("environment", &container.environment),
    ] {
        let mut marks = None;
        for (key, value) in
            map.iter().filter(|(key, _)| if path == "environment" { is_variable(key) } else { is_label(key) })
        {
            let node =
                || [service.name.as_str()].into_iter().chain(path.split('.')).try_fold(section?.node, Node::child);
            let at = marks
                .get_or_insert_with(|| node().map(Node::name_marks).unwrap_or_default())
                .get(key.as_str())
                .copied();
            if let Some(at) = at {
                cx.understood(format!("services.{}.{path}.{:.160}", service.name, key.escape_debug().to_string()), at);
            }
            if path == "environment" {
                cx.refuse_sealed(at.unwrap_or(service.at), value, "a route");
            }
            labels.push(Label { key: key.clone(), value: value.clone(), at: at.unwrap_or(service.at) });
        }
    }
    labels
}
