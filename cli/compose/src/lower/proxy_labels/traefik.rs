//! Routers and services in the labels of Traefik 2 and 3. Names are shared within the project, and a middleware that
//! it does not define is one of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::route::rule::{Rule, host_name};
use proto_model::route::{Entrypoints, Route, RouteScheme, comma_list, entrypoint_names};

use super::super::routes::sticky_cookie;
use super::chain::{self, Meant};
use super::options::{Label, Options, Refusal};
use super::{Findings, Found, Labelled};
use crate::notice_kind::NoticeKind;
use crate::tree::Mark;

/// They tell Traefik which containers are its own, and how to reach them. Those from `port` on are of Traefik 1: later
/// versions ignore them, and none was meant to restrict access.
const WITHOUT_MEANING: [&str; 10] = [
    "docker.network",
    "docker.lbswarm",
    "swarm.network",
    "swarm.lbswarm",
    "constraint",
    "port",
    "backend",
    "frontend.redirect",
    "frontend.passhostheader",
    "frontend.priority",
];

/// By `http.routers` or the like, and name.
#[derive(Default)]
struct Definitions<'a>(BTreeMap<(String, String), Definition<'a>>);

struct Definition<'a> {
    /// The indexes of the Compose services that have its labels.
    owners: BTreeSet<usize>,
    options: Options<'a>,
}

pub(super) fn read<'a>(services: &'a [Labelled], findings: &mut Findings<'a>) {
    let mut all = Definitions::default();
    services.iter().enumerate().for_each(|(index, service)| all.add(index, service, findings));
    let routers = Vec::from_iter(all.0.iter().filter(|((kind, _), _)| kind == "http.routers").map(|(_, d)| &d.options));
    let all_are_bare = routers.iter().all(|router| !router.has("tls") && !router.has("entrypoints"));
    let rules_with_tls =
        BTreeSet::from_iter(routers.iter().filter(|r| r.has("tls")).filter_map(|r| (*r).clone().text("rule")));
    for ((kind, name), definition) in &all.0 {
        let (Some(protocol), Some(&service)) = (kind.strip_suffix(".routers"), definition.owners.first()) else {
            continue;
        };
        let mut options = definition.options.clone();
        let rule = options.take("rule");
        let passes_through = protocol == "tcp"
            && options.flag("tls.passthrough")
            && rule.is_some_and(|r| r.value.parse::<Rule>().is_ok());
        if protocol != "http" && !passes_through {
            let why = "TCP and UDP routers are not supported, except for TLS passthrough by host name; \
                       publish a port instead";
            let text = format!("Traefik router `{name:.100}` is ignored: {why}");
            findings.notices.push((NoticeKind::LabelsWithoutRoute, rule.unwrap_or(options.first).at, text));
            continue;
        }
        let Some(label) = rule else {
            findings.unclear.entry(service).or_insert(
                options.first.refusal("this Traefik router has no `rule` label; add one, or correct the router's name"),
            );
            continue;
        };
        // Until priority and entrypoints are read, a refusal must cover all that the rule matches.
        let scheme = if passes_through { RouteScheme::Passthrough } else { RouteScheme::Both };
        let route =
            Route { name: name.clone(), rule: label.value.clone(), priority: i64::MAX, scheme, ..Route::default() };
        let mut found = Found { service, route, label, refusal: None };
        let shared = (definition.owners.len() > 1)
            .then(|| label.refusal("several Compose services use this router name; give each router its own name"));
        found.refusal = all.router(protocol, options, services, &mut found, &mut findings.notices).err().or(shared);
        let is_bare = found.route.scheme == RouteScheme::Http && !definition.options.has("entrypoints");
        if is_bare && all_are_bare {
            found.route.scheme = RouteScheme::Both;
        } else if is_bare && !rules_with_tls.contains(&label.value) {
            findings.notices.push((NoticeKind::Reinterpreted, label.at, choose_scheme(&mut found)));
        }
        findings.routes.push(found);
    }
}

/// A router without entrypoints and `tls` gets HTTPS only if Traefik's unseen file turns TLS on for all. Beside routers
/// that differ, it gets HTTPS here if it protects something. Returns a notice.
fn choose_scheme(Found { route, refusal, .. }: &mut Found<'_>) -> String {
    let protects = refusal.is_some() || route.may_restrict_access();
    let (scheme, words) =
        if protects { (RouteScheme::Both, "HTTP and HTTPS") } else { (RouteScheme::Http, "HTTP only") };
    route.scheme = scheme;
    format!("route `{:.100}` has no `entrypoints`, so it is served over {words}", route.name)
}

impl<'a> Definitions<'a> {
    fn add(&mut self, index: usize, service: &'a Labelled, findings: &mut Findings<'a>) {
        let below =
            |label: &'a Label| Some((label.key.to_ascii_lowercase().strip_prefix("traefik.")?.to_owned(), label));
        let labels = Vec::from_iter(service.labels.iter().filter_map(below));
        match (labels.iter().rfind(|(key, _)| key == "enable"), labels.first()) {
            (Some((_, enable)), _) if enable.value.eq_ignore_ascii_case("true") || enable.value == "1" => {}
            (Some((_, enable)), _) if enable.value.eq_ignore_ascii_case("false") || enable.value == "0" => return,
            (_, first) => {
                let text = "Traefik labels create routes only if the service also has the label `traefik.enable=true`";
                return findings
                    .notices
                    .extend(first.map(|(_, label)| (NoticeKind::LabelsWithoutRoute, label.at, text.to_owned())));
            }
        }
        if labels.iter().all(|(key, _)| key == "enable" || WITHOUT_MEANING.iter().any(|start| key.starts_with(start))) {
            let text = "these labels create no route, because no Traefik router has a rule";
            findings.notices.push((NoticeKind::LabelsWithoutRoute, labels[0].1.at, text.to_owned()));
        }
        for (key, label) in labels {
            match Vec::from_iter(key.splitn(4, '.'))[..] {
                [protocol @ ("http" | "tcp" | "udp"), kind @ ("routers" | "services" | "middlewares"), name, rest] => {
                    let entry = self.0.entry((format!("{protocol}.{kind}"), name.to_owned()));
                    let definition =
                        entry.or_insert(Definition { owners: BTreeSet::new(), options: Options::new(label) });
                    definition.owners.insert(index);
                    definition.options.add(rest, label);
                }
                _ if key == "enable" || WITHOUT_MEANING.iter().any(|start| key.starts_with(start)) => {}
                _ => _ = findings.unclear.entry(index).or_insert(label.unsupported()),
            }
        }
    }

    fn named(&self, kind: String, reference: &str, by: &Label) -> Result<&Definition<'a>, Refusal> {
        let name = reference.trim_end_matches("@docker").trim_end_matches("@swarm").to_ascii_lowercase();
        let missing = || {
            by.refusal(&format!(
                "`{reference:.100}` is not defined by any Traefik label in this \
                project; correct the name, or add its labels"
            ))
        };
        self.0.get(&(kind, name)).ok_or_else(missing)
    }

    fn router(
        &self,
        protocol: &str,
        mut options: Options<'a>,
        services: &[Labelled],
        found: &mut Found<'a>,
        notices: &mut Vec<(NoticeKind, Mark, String)>,
    ) -> Result<(), Refusal> {
        let route = &mut found.route;
        route.priority =
            options.number("priority")?.filter(|priority| *priority != 0).unwrap_or(route.rule.len() as i64);
        entrypoints(&mut options, route)?;
        if let Some(label) = options.take("middlewares") {
            route.middlewares = chain::of_list(label, &|name, by| self.middleware(protocol, name, by))?;
        }
        if options.accept("service", &["noop@internal"]) {
            if route.middlewares.is_empty() {
                return Err(found.label.refusal(
                    "this router sends requests nowhere (`noop@internal`); \
                    add a redirect middleware, or remove the router",
                ));
            }
            return options.finish();
        }
        if let Some(definition) = self.service(protocol, options.take("service"), found)? {
            found.service = definition.owners.first().copied().unwrap_or(found.service);
            load_balancer(definition, &mut found.route, notices)?;
        }
        if found.route.port == 0 {
            found.route.port = services[found.service].ports.first().copied().unwrap_or(0);
            found.route.port_from_image = true;
        }
        options.finish()
    }

    /// The one that the router names, or else the only one on its container.
    fn service(
        &self,
        protocol: &str,
        named: Option<&Label>,
        found: &Found<'_>,
    ) -> Result<Option<&Definition<'a>>, Refusal> {
        let kind = format!("{protocol}.services");
        let mut own =
            self.0.iter().filter(|(key, d)| key.0 == kind && d.owners.contains(&found.service)).map(|(_, d)| d);
        match (named, own.next(), own.next()) {
            (Some(label), ..) => self.named(kind.clone(), &label.value, label).map(Some),
            (None, only, None) => Ok(only),
            (None, _, Some(_)) => Err(found.label.refusal(
                "the labels define several Traefik services; choose one with \
                    this router's `service` label",
            )),
        }
    }

    /// The project's own middleware of this name, or else the cluster's.
    fn middleware(&self, protocol: &str, reference: &str, by: &Label) -> Result<Meant<'a>, Refusal> {
        let own = self.named(format!("{protocol}.middlewares"), reference, by);
        match (own, reference.split_once('@').unwrap_or((reference, ""))) {
            (Ok(definition), _) => Ok(Meant::Defined(definition.options.clone())),
            (Err(_), (name, provider)) if protocol == "http" && provider != "internal" => {
                Ok(Meant::OfCluster(name.to_ascii_lowercase()))
            }
            (Err(missing), _) => Err(missing),
        }
    }
}

/// The servers look up the names that are not the usual ones.
fn entrypoints(options: &mut Options<'_>, route: &mut Route) -> Result<(), Refusal> {
    for (_, label) in options.take_below("tls.domains[") {
        for name in comma_list(&label.value) {
            route.domains.push(host_name(&name).map_err(|why| label.refusal(&why))?);
        }
    }
    let is_switched_on = options.accept("tls", &[""]) || options.flag("tls");
    let has_tls = is_switched_on || options.has("tls") || !route.domains.is_empty();
    options.take("tls.certresolver");
    let names =
        options.take("entrypoints").map(|label| entrypoint_names(&label.value).map_err(|why| label.refusal(&why)));
    let names = names.transpose()?.unwrap_or_default();
    let usual = Entrypoints::default().scheme(&names).ok();
    if usual.is_none() {
        route.entrypoints = names;
    }
    if route.scheme != RouteScheme::Passthrough {
        route.scheme = if has_tls { RouteScheme::Https } else { usual.unwrap_or(RouteScheme::Both) };
    }
    options.accept("tls.options", &["default", "default@file"]);
    if let Some(label) = options.take("tls.options") {
        return Err(label.refusal(
            "Wherry's gateway cannot apply Traefik's TLS options. If they require client certificates, \
             keep running Traefik. Otherwise, remove the label",
        ));
    }
    Ok(())
}

fn load_balancer(
    definition: &Definition<'_>,
    route: &mut Route,
    notices: &mut Vec<(NoticeKind, Mark, String)>,
) -> Result<(), Refusal> {
    let mut options = definition.options.clone();
    if definition.owners.len() > 1 {
        return Err(options.first.refusal(
            "several Compose services use this Traefik service name; use \
            different names, or one Compose service with `deploy.replicas`",
        ));
    } else if options.enter() != "loadbalancer" {
        return Err(options.first.unsupported());
    }
    route.port = options.number("server.port")?.unwrap_or(0);
    route.proxy_protocol = options.number("proxyprotocol.version")?.unwrap_or(0);
    route.h2c = !options.accept("server.scheme", &["http"]) && options.accept("server.scheme", &["h2c"]);
    route.backend_tls = options.accept("server.scheme", &["https"]);
    options.accept("passhostheader", &["true"]);
    let mut without_effect = |label: &Label, why: &str| {
        notices.push((NoticeKind::IgnoredSetting, label.at, format!("`{:.200}` has no effect: {why}", label.key)));
    };
    if let Some((_, label)) = options.take_below("healthcheck.").first() {
        without_effect(label, "the gateway uses the service's `healthcheck` instead");
    }
    if let Some(label) = options.take("serverstransport") {
        without_effect(
            label,
            "Wherry's gateway uses its own timeout, and never verifies a container's TLS certificate",
        );
    }
    let sticky =
        ["sticky", "sticky.cookie", "sticky.cookie.httponly", "sticky.cookie.secure"].map(|key| options.flag(key));
    let is_sticky = options.accept("sticky.cookie.samesite", &["lax"]) || sticky.contains(&true);
    route.sticky_cookie = options.text("sticky.cookie.name").or(is_sticky.then(|| sticky_cookie(&options.first.key)));
    options.finish()
}
