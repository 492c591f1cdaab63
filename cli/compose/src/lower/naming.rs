//! `dns`, `extra_hosts`, `domainname`, `links` and `logging` (Compose Specification, section 05).
//!
//! Custom DNS settings add to the cluster's DNS and never replace it. Called by `service`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use proto_model::id::ServiceName;
use proto_model::spec::{HostEntry, Logging, Naming};

use super::super::tree::{Mark, Value, shorten};
use super::super::words::is_host_name;
use super::Declared;
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

/// In `extra_hosts`, stands for the node's address.
const HOST_GATEWAY: &str = "host-gateway";

pub fn naming(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> Naming {
    Naming {
        servers: keys.take("dns").map(|f| servers(cx, &f)).unwrap_or_default(),
        search: keys.take("dns_search").map(|f| search(cx, &f)).unwrap_or_default(),
        options: keys.take("dns_opt").map(|f| options(cx, &f)).unwrap_or_default(),
        domain: keys.take_filled("domainname").and_then(|f| cx.text_of_form(&f, "a domain name", is_host_name)),
        hosts: keys.take("extra_hosts").map(|f| hosts(cx, &f)).unwrap_or_default(),
    }
}

/// Reads a string or a list of strings, with source positions.
pub fn text_or_list(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<(String, Mark)> {
    match field.node.value {
        Value::List(_) => cx.text_list(field).unwrap_or_default(),
        Value::Scalar(_) => cx.text(field).map(|text| (text.to_owned(), field.node.at)).into_iter().collect(),
        _ => {
            cx.mismatch(field, "a string or a list");
            Vec::new()
        }
    }
}

fn servers(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<IpAddr> {
    let mut servers = Vec::new();
    for (text, at) in text_or_list(cx, field) {
        match text.parse() {
            Ok(address) => servers.push(address),
            Err(_) => {
                let message = format!("`{}`: `{}` is not an IP address", field.path, shorten(&text));
                cx.problem(at, message, "for example `192.0.2.53`");
            }
        }
    }
    servers
}

/// Parses `dns_search`. As in Docker, `.` means no search domain.
fn search(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<String> {
    let mut domains = Vec::new();
    for (text, at) in text_or_list(cx, field) {
        let domain = text.trim_end_matches('.');
        if text == "." {
            continue;
        }
        if is_host_name(domain) {
            domains.push(domain.to_owned());
        } else {
            cx.problem(at, format!("`{}`: `{}` is not a domain name", field.path, shorten(&text)), "");
        }
    }
    domains
}

fn options(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<String> {
    let mut options = Vec::new();
    for (text, at) in cx.text_list(field).unwrap_or_default() {
        let is_good = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_:".contains(c));
        if is_good {
            options.push(text);
        } else {
            let message = format!("`{}`: `{}` is not a resolver option", field.path, shorten(&text));
            cx.problem(at, message, "see `man resolv.conf`");
        }
    }
    options
}

/// A map of names to one or several addresses, or a list of `NAME:ADDRESS` and `NAME=ADDRESS`.
pub fn hosts(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<HostEntry> {
    let mut hosts = Vec::new();
    if let Value::List(_) = field.node.value {
        for (text, at) in cx.text_list(field).unwrap_or_default() {
            let Some((name, address)) = text.split_once(['=', ':']) else {
                let message = format!("`{}`: `{}` has no IP address", field.path, shorten(&text));
                cx.problem(at, message, "write NAME:ADDRESS");
                continue;
            };
            hosts.extend(host(cx, field, name, address, at));
        }
        return hosts;
    }
    let Some(entries) = cx.map_or(field, "a map or a list") else { return hosts };
    for (name, entry) in entries.all() {
        for (address, at) in text_or_list(cx, &entry) {
            hosts.extend(host(cx, field, name, &address, at));
        }
    }
    hosts
}

fn host(cx: &mut Context<'_>, field: &Field<'_>, name: &str, address: &str, at: Mark) -> Option<HostEntry> {
    if !is_host_name(name) {
        cx.problem(at, format!("`{}`: `{}` is not a host name", field.path, shorten(name)), "");
        return None;
    }
    let bare = address.strip_prefix('[').and_then(|a| a.strip_suffix(']')).unwrap_or(address);
    if bare == HOST_GATEWAY {
        return Some(HostEntry { name: name.to_owned(), address: None });
    }
    match bare.parse() {
        Ok(address) => Some(HostEntry { name: name.to_owned(), address: Some(address) }),
        Err(_) => {
            let message = format!("`{}`: `{}` is not an IP address", field.path, shorten(address));
            cx.problem(at, message, "use an IP address, or `host-gateway` for the address of the node");
            None
        }
    }
}

/// Parses `logging`, and warns that `driver: none` disables `ctl logs`.
pub fn logging(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> Logging {
    let mut logging = Logging::default();
    let Some(field) = keys.take("logging") else { return logging };
    let Some(mut below) = cx.map(&field) else { return logging };
    if let Some(driver) = below.take("driver")
        && let Some(text) = cx.filled_text(&driver)
    {
        if text == "none" {
            let message = format!(
                "`{}: none` discards the container's output, so `ctl logs` and `ctl why` cannot show it",
                driver.path
            );
            cx.notice(NoticeKind::LogsDiscarded, driver.at, message);
        }
        logging.driver = Some(text.to_owned());
    }
    if let Some(options) = below.take("options")
        && let Some(entries) = cx.map(&options)
    {
        for (name, option) in entries.all() {
            if option.node.value != Value::Null
                && let Some(value) = cx.scalar(&option, "a string or a number")
            {
                logging.options.insert(name.to_owned(), value.text.clone());
            }
        }
    }
    below.finish(cx, &[]);
    logging
}

/// Parses `links` (`SERVICE` or `SERVICE:ALIAS`) into DNS aliases that only this service sees.
pub fn links(
    cx: &mut Context<'_>,
    keys: &mut Fields<'_>,
    declared: &Declared<'_>,
    linked: &mut Vec<(ServiceName, Mark)>,
) -> BTreeMap<String, ServiceName> {
    let mut links = BTreeMap::new();
    let Some(field) = keys.take("links") else { return links };
    for (text, at) in cx.text_list(&field).unwrap_or_default() {
        let (service, name) = text.split_once(':').unwrap_or((&text, &text));
        if !is_host_name(name) {
            cx.problem(at, format!("`{}`: `{}` is not a host name", field.path, shorten(name)), "");
        } else if !declared.services.contains(service) {
            let service = shorten(service);
            let text = format!("`{}` has no effect: there is no service `{service}`", field.path);
            cx.notice(NoticeKind::NoEffect, at, text);
        } else if let Ok(service) = service.parse::<ServiceName>() {
            linked.push((service.clone(), at));
            if *service.in_dns() != *name {
                links.insert(name.to_ascii_lowercase(), service);
            }
        }
    }
    links
}

/// Checks `external_links`: a plain `NAME` has no effect, and `NAME:ALIAS` is not supported.
pub fn external_links(cx: &mut Context<'_>, keys: &mut Fields<'_>) {
    let Some(field) = keys.take("external_links") else { return };
    for (text, at) in cx.text_list(&field).unwrap_or_default() {
        let (name, alias) = text.split_once(':').unwrap_or((&text, &text));
        if name == alias {
            let message = format!(
                "`{}` has no effect: services that share a network need no link. If `{}` is a service of \
                 another project, connect to the host name SERVICE.PROJECT",
                field.path,
                shorten(name)
            );
            cx.notice(NoticeKind::NoEffect, field.at, message);
        } else {
            let (name, alias) = (shorten(name), shorten(alias));
            let message = format!(
                "`{}`: `{name}` cannot be given the alias `{alias}`, because Wherry does not support aliases in \
                 external links",
                field.path
            );
            cx.problem(
                at,
                message,
                &format!(
                    "remove the alias `{alias}`, and connect to `{name}` by its service and project name, \
                 as in `db.shop`"
                ),
            );
        }
    }
}
