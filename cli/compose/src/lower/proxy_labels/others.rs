//! The simplest forms of caddy-docker-proxy's labels and of nginx-proxy's variables.

use std::collections::BTreeMap;

use proto_model::route::{Middleware, Route, RouteScheme, comma_list};

use super::super::routes::matcher;
use super::options::{Label, Options, Refusal};
use super::{Findings, Found, Labelled};
use crate::notice_kind::NoticeKind;

/// Splits `caddy_1.reverse_proxy` at its first dot.
pub(super) fn caddy_site(key: &str) -> Option<(&str, &str)> {
    let (site, rest) = key.split_once('.').unwrap_or((key, ""));
    (site == "caddy" || site.strip_prefix("caddy_")?.parse::<u32>().is_ok()).then_some((site, rest))
}

pub(super) fn is_variable(key: &str) -> bool {
    let others = ["LETSENCRYPT_HOST", "HTTPS_METHOD", "NETWORK_ACCESS", "CERT_NAME", "SSL_POLICY"];
    (key.starts_with("VIRTUAL_") && !key.starts_with("VIRTUAL_ENV")) || others.contains(&key)
}

pub(super) fn read<'a>(service: usize, labelled: &'a Labelled, findings: &mut Findings<'a>) {
    let mut sites: BTreeMap<&str, Options<'a>> = BTreeMap::new();
    for label in &labelled.labels {
        if let Some((site, key)) =
            caddy_site(&label.key).or(is_variable(&label.key).then_some(("virtual-host", &label.key)))
        {
            sites.entry(site).or_insert(Options::new(label)).add(key, label);
        }
    }
    // Pi-hole and others read VIRTUAL_HOST themselves, and must not be published for that.
    let is_for_proxy = labelled.labels.iter().any(|label| matches!(&*label.key, "VIRTUAL_PORT" | "LETSENCRYPT_HOST"));
    for (name, mut options) in sites {
        let mut route = Route { name: name.to_owned(), ..Route::default() };
        let (label, read) = match (options.take(""), options.take("virtual_host")) {
            (Some(label), _) => (label, caddy(label, &mut options, &mut route)),
            (_, Some(label)) if is_for_proxy => (label, nginx_proxy(label, labelled, &mut options, &mut route)),
            (_, Some(label)) => {
                let text = "VIRTUAL_HOST alone creates no route; if Wherry's gateway should serve this host \
                 name, also set VIRTUAL_PORT";
                findings.notices.push((NoticeKind::LabelsWithoutRoute, label.at, text.to_owned()));
                continue;
            }
            (None, None) => {
                findings.unclear.entry(service).or_insert(options.first.unsupported());
                continue;
            }
        };
        if label.key == "VIRTUAL_HOST" && labelled.labels.iter().all(|label| label.key != "VIRTUAL_PORT") {
            let text = format!(
                "requests for VIRTUAL_HOST are sent to port {} of the container, regardless of the ports that the \
                 image exposes; set VIRTUAL_PORT to use a different port",
                route.port
            );
            findings.notices.push((NoticeKind::Reinterpreted, label.at, text));
        }
        findings.routes.push(Found { service, route, label, refusal: options.finish().and(read).err() });
    }
}

fn caddy(label: &Label, options: &mut Options<'_>, route: &mut Route) -> Result<(), Refusal> {
    let addresses = comma_list(&label.value.replace(' ', ","));
    let is_plain = addresses.iter().all(|address| address.starts_with("http://"));
    let (scheme, start) = if is_plain { (RouteScheme::Http, "http://") } else { (RouteScheme::Https, "https://") };
    route.scheme = scheme;
    route.rule =
        matcher("Host", &Vec::from_iter(addresses.iter().map(|address| address.trim_start_matches(start).to_owned())));
    route.priority = i64::from(!route.rule.contains('*'));
    route.middlewares.extend(options.take("encode").map(|_| Middleware::COMPRESS));
    // `internal` or an email address: the cluster's settings say where certificates come from.
    let files = options.take("tls").filter(|tls| tls.value.contains(' '));
    let proxy = options.take("reverse_proxy").ok_or_else(|| label.refusal("`reverse_proxy` is missing"))?;
    let template = proxy.value.trim().strip_prefix("{{").and_then(|rest| rest.strip_suffix("}}")).unwrap_or_default();
    route.port = match Vec::from_iter(template.split_whitespace())[..] {
        ["upstreams"] | ["upstreams", "http"] => 80,
        ["upstreams", port] | ["upstreams", "http", port] => port.parse().map_err(|_| proxy.unsupported())?,
        _ => return Err(proxy.unsupported()),
    };
    files.map_or(Ok(()), |tls| Err(tls.unsupported()))
}

fn nginx_proxy(label: &Label, service: &Labelled, options: &mut Options<'_>, route: &mut Route) -> Result<(), Refusal> {
    route.rule = matcher("Host", &comma_list(&label.value));
    route.priority = i64::from(!route.rule.contains('*'));
    if let Some(path) = options.text("virtual_path") {
        route.rule += &format!(" && PathPrefix(`{path}`)");
        route.priority += path.len() as i64 * 100;
        route.middlewares.extend(options.accept("virtual_dest", &["/"]).then(|| Middleware::StripPrefix(vec![path])));
    }
    options.accept("virtual_proto", &["http"]);
    options.accept("https_method", &["redirect"]);
    route.scheme = match (options.take("letsencrypt_host"), options.accept("https_method", &["noredirect"])) {
        (None, _) => RouteScheme::Http,
        (Some(_), true) => RouteScheme::Both,
        (Some(_), false) => RouteScheme::Https,
    };
    let only_port = service.ports.first().filter(|_| service.ports.len() == 1);
    route.port = options.number("virtual_port")?.or(only_port.copied()).unwrap_or(80);
    Ok(())
}
