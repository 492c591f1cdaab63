//! `ports` in all short and long forms, and `expose` (Compose Specification, section 05).
//!
//! Never looks for collisions: `across` does. Called by `service`.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use proto_model::spec::{ExposedPort, PortMode, PortRange, PortSpec, Protocol};

use super::super::tree::{Mark, Scalar, Value, shorten};
use super::super::words::whole;
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

/// Counted after ranges are expanded. Limited because a project's spec must fit into one Raft log entry.
const PORTS_PER_SERVICE_MAX: usize = 1000;
const SHORT_FORMS: &str = "write [[IP:]PUBLISHED:]TARGET[/udp], such as \"8080:80\"";

/// A parsed port mapping, before ranges are expanded.
struct Text {
    host_ip: Option<IpAddr>,
    published: Option<RangeInclusive<u16>>,
    target: RangeInclusive<u16>,
    protocol: Protocol,
}

/// A service's published ports, with their source positions.
pub fn ports(cx: &mut Context<'_>, service: &mut Fields<'_>) -> Vec<(PortSpec, Mark)> {
    let Some(field) = service.take("ports") else { return Vec::new() };
    let (mut ports, mut seen) = (Vec::new(), std::collections::BTreeSet::new());
    for item in cx.list(&field).unwrap_or_default() {
        // As in Compose, equal items are one. Two that ask for any free port are two.
        let all = self::item(cx, &item).unwrap_or_default().into_iter();
        ports.extend(all.filter(|port| port.published == 0 || seen.insert(port.clone())).map(|port| (port, item.at)));
        if ports.len() > PORTS_PER_SERVICE_MAX {
            cx.problem(
                item.at,
                format!("`{}` has more than {PORTS_PER_SERVICE_MAX} ports", field.path),
                "publish fewer ports, or use `network_mode: host`, which needs no `ports`",
            );
            return Vec::new();
        }
    }
    ports
}

/// What one item of `ports` publishes.
pub fn item(cx: &mut Context<'_>, item: &Field<'_>) -> Option<Vec<PortSpec>> {
    match item.node.value {
        Value::Map(_) => long(cx, item),
        _ => short(cx, item),
    }
}

fn short(cx: &mut Context<'_>, item: &Field<'_>) -> Option<Vec<PortSpec>> {
    let text = cx.word(item, "a port", |s: &Scalar| short_text(&s.text))?;
    spread(
        cx,
        item,
        &text,
        &PortSpec {
            name: None,
            target: 0,
            published: 0,
            among: None,
            host_ip: text.host_ip,
            protocol: text.protocol,
            mode: PortMode::Ingress,
        },
    )
}

/// Expands ranges pairwise. A host range with a single container port means any one free port in that range.
fn spread(cx: &mut Context<'_>, item: &Field<'_>, text: &Text, like: &PortSpec) -> Option<Vec<PortSpec>> {
    let Some(published) = &text.published else {
        return Some(text.target.clone().map(|target| PortSpec { target, ..like.clone() }).collect());
    };
    let (host, inside) = (published.len(), text.target.len());
    if host > 1 && inside == 1 {
        let among = Some(PortRange { first: *published.start(), last: *published.end() });
        return Some(vec![PortSpec { target: *text.target.start(), among, ..like.clone() }]);
    }
    if host != inside {
        let message = format!("`{}` maps {host} host ports to {inside} container ports", item.path);
        cx.problem(item.node.at, message, "write ranges of the same length, or a single port");
        return None;
    }
    let pairs = published.clone().zip(text.target.clone());
    Some(pairs.map(|(published, target)| PortSpec { target, published, ..like.clone() }).collect())
}

fn short_text(text: &str) -> Result<Text, String> {
    let (rest, protocol) = match text.split_once('/') {
        Some((rest, protocol)) => (rest, protocol_of(protocol)?),
        None => (text, Protocol::Tcp),
    };
    // The last two parts are ports, whatever is before them is an address: `::1:8080:80`, `:8080:80`.
    let mut parts = rest.rsplitn(3, ':');
    let target = range(parts.next().unwrap_or_default())?;
    let (published, ip) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    // In `[::1]:80` the bracketed part is the address, and there is no published port.
    let (published, ip) = match rest.rsplit_once(':') {
        Some((host, _)) if host.starts_with('[') && host.ends_with(']') => ("", host),
        _ => (published, ip),
    };
    let host_ip = if ip.is_empty() { None } else { Some(address(ip)?) };
    let published = if published.is_empty() { None } else { Some(published_range(published)?) };
    Ok(Text { host_ip, published, target, protocol })
}

fn address(text: &str) -> Result<IpAddr, String> {
    let inner = text.strip_prefix('[').and_then(|t| t.strip_suffix(']'));
    let parsed = match inner {
        Some(v6) => v6.parse::<std::net::Ipv6Addr>().ok().map(IpAddr::V6),
        None => text.parse().ok(),
    };
    parsed.ok_or_else(|| format!("`{}` is not an IP address", shorten(text)))
}

fn protocol_of(text: &str) -> Result<Protocol, String> {
    match text.to_ascii_lowercase().as_str() {
        "tcp" => Ok(Protocol::Tcp),
        "udp" => Ok(Protocol::Udp),
        other => Err(format!("the protocol `{}` is not supported; use tcp or udp", shorten(other))),
    }
}

fn range(text: &str) -> Result<RangeInclusive<u16>, String> {
    let range = published_range(text)?;
    if *range.start() == 0 { Err(SHORT_FORMS.into()) } else { Ok(range) }
}

/// Parses a host port or range. 0 means any free port.
fn published_range(text: &str) -> Result<RangeInclusive<u16>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (whole::<u16>(first), whole::<u16>(last)) {
        (Some(0), Some(0)) => Ok(0..=0),
        (Some(first), Some(last)) if 0 < first && first <= last => Ok(first..=last),
        _ => Err(SHORT_FORMS.into()),
    }
}

fn long(cx: &mut Context<'_>, item: &Field<'_>) -> Option<Vec<PortSpec>> {
    let mut keys = cx.map(item)?;
    let name = keys.take("name").and_then(|f| port_name(cx, &f));
    let target = keys.take("target");
    let published = keys.take("published").map(|f| cx.word(&f, "a port", |s| published_range(&s.text)));
    let host_ip = keys.take("host_ip").and_then(|f| host_ip(cx, &f));
    let protocol = keys.take("protocol").and_then(|f| cx.word(&f, "tcp or udp", |s| protocol_of(&s.text)));
    let mode = keys.take("mode").and_then(|f| mode(cx, &f)).unwrap_or_default();
    if let Some(field) = keys.take("app_protocol") {
        cx.no_effect(NoticeKind::NoEffect, &field, "connections are forwarded unchanged");
    }
    keys.finish(cx, &[]);
    let Some(target) = target else {
        cx.problem(
            item.at,
            format!("`{}` has no `target`", item.path),
            "set `target` to the port inside the container",
        );
        return None;
    };
    let target = cx.word(&target, "a port", |s| range(&s.text))?;
    let published = published.map_or(Some(None), |written| written.map(Some))?;
    let protocol = protocol.unwrap_or_default();
    let text = Text { host_ip, published, target, protocol };
    spread(cx, item, &text, &PortSpec { name, target: 0, published: 0, among: None, host_ip, protocol, mode })
}

fn port_name(cx: &mut Context<'_>, field: &Field<'_>) -> Option<String> {
    let text = cx.filled_text(field)?;
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if text.len() > 63 || !text.chars().all(allowed) || text.starts_with('-') {
        cx.mismatch(field, "a name that contains only a-z, 0-9 and `-`");
        return None;
    }
    Some(text.to_owned())
}

fn host_ip(cx: &mut Context<'_>, field: &Field<'_>) -> Option<IpAddr> {
    let text = cx.filled_text(field)?;
    let parsed = text.parse().ok();
    if parsed.is_none() {
        cx.mismatch(field, "an IP address");
    }
    parsed
}

fn mode(cx: &mut Context<'_>, field: &Field<'_>) -> Option<PortMode> {
    match cx.text(field)? {
        "ingress" => Some(PortMode::Ingress),
        "host" => Some(PortMode::Host),
        _ => {
            cx.mismatch(field, "ingress or host");
            None
        }
    }
}

/// Parses `expose`: container ports that are not published.
pub fn expose(cx: &mut Context<'_>, service: &mut Fields<'_>) -> Vec<ExposedPort> {
    let Some(field) = service.take("expose") else { return Vec::new() };
    let mut exposed = Vec::new();
    for item in cx.list(&field).unwrap_or_default() {
        let Some((range, protocol)) = cx.word(&item, "a port", |s| exposed_text(&s.text)) else { continue };
        exposed.extend(range.map(|port| ExposedPort { port, protocol }));
        if exposed.len() > PORTS_PER_SERVICE_MAX {
            cx.problem(
                item.at,
                format!("`{}` has more than {PORTS_PER_SERVICE_MAX} ports", field.path),
                "expose fewer ports",
            );
            return Vec::new();
        }
    }
    exposed
}

fn exposed_text(text: &str) -> Result<(RangeInclusive<u16>, Protocol), String> {
    let hint = |_| "write PORT, FIRST-LAST or PORT/udp".to_owned();
    match text.split_once('/') {
        Some((port, protocol)) => Ok((range(port).map_err(hint)?, protocol_of(protocol)?)),
        None => Ok((range(text).map_err(hint)?, Protocol::Tcp)),
    }
}
