//! Gives a preview a route, and so a link, if its project has none.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::{PreviewTerms, hosts};
use crate::command;
use crate::id::{ProjectName, ServiceName};
use crate::route::Route;
use crate::spec::{ProjectSpec, Protocol, ServiceSpec};
use crate::web_ports::{self, TLS_PORTS, candidates, web_among};
use crate::zone::AUTOMATIC_HOST;

const ROUTE_NAME: &str = "preview";

/// Where a preview's link leads: `SERVICE[:PORT]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PreviewLink {
    pub service: ServiceName,
    /// The container's. `None` takes one that the file names, or else the image's.
    pub port: Option<u16>,
}

impl FromStr for PreviewLink {
    type Err = String;

    fn from_str(text: &str) -> Result<PreviewLink, String> {
        let (service, port) = text.split_once(':').map_or((text, None), |(service, port)| (service, Some(port)));
        let number = |port: &str| port.parse::<u16>().ok().filter(|port| *port > 0);
        let port = port.map(|port| number(port).ok_or("the port must be from 1 to 65535")).transpose()?;
        Ok(PreviewLink { service: service.parse::<ServiceName>().map_err(|error| error.to_string())?, port })
    }
}

impl fmt::Display for PreviewLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => write!(f, "{}:{port}", self.service),
            None => write!(f, "{}", self.service),
        }
    }
}

/// What to do about a preview of `parent` that has no link.
pub fn how_to_choose_link(parent: &ProjectName) -> String {
    format!(
        "an admin can choose one with `{}`, or you can give a service `x-wherry: {{http: {{port: PORT}}}}` in \
         compose.preview.yaml",
        command!("ctl preview enable {} --link SERVICE:PORT", parent)
    )
}

/// Returns the sentence for the change, if it makes one.
pub(super) fn add_route(spec: &mut ProjectSpec, terms: &PreviewTerms) -> Option<String> {
    if !spec.services.values().flat_map(|service| &service.routes).all(hosts::serves_nothing) {
        return None;
    }
    let is_present = |link: &PreviewLink| spec.services.get(&link.service).is_some_and(|service| service.job.is_none());
    let link = terms.link.clone().filter(is_present).or_else(|| only_candidate(spec))?;
    let service = spec.services.get_mut(&link.service)?;
    let port = link.port.map(|port| web_ports::target_of(service, port)).or_else(|| likeliest_port(service));
    let backend_tls = port.is_some_and(|port| TLS_PORTS.contains(&port));
    service.routes.push(Route { backend_tls, ..web_ports::route(ROUTE_NAME, AUTOMATIC_HOST, port) });
    let port = port.map_or("the port that its image exposes".to_owned(), |port| format!("its port {port}"));
    Some(format!("{}: the preview's link leads to {port}", link.service))
}

fn only_candidate(spec: &ProjectSpec) -> Option<PreviewLink> {
    let [(service, port)] = <[(ServiceName, u16); 1]>::try_from(candidates(spec)).ok()?;
    Some(PreviewLink { service, port: Some(port) })
}

/// Somebody has chosen the service, so a loopback port and that of a tool count too.
fn likeliest_port(service: &ServiceSpec) -> Option<u16> {
    let published = service.ports.iter().map(|port| (port.target, port.protocol));
    let all = published.chain(service.expose.iter().map(|exposed| (exposed.port, exposed.protocol)));
    let tcp = all.filter(|(_, protocol)| *protocol == Protocol::Tcp).map(|(port, _)| port);
    web_among(service, tcp.clone()).pop_first().or_else(|| tcp.min())
}
