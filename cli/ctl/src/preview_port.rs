//! Chooses the link of a preview whose only service is built and publishes no port, as with a bare Dockerfile.
//!
//! A service with a route sleeps until a request arrives, and none would ever wake a worker. So the service gets one
//! only if the Compose file or the Dockerfile shows that it listens.

use std::sync::Arc;

use compose::{Disk, Loaded, Sources};
use proto::build::{BuildContext, BuildSpec, Dockerfile};
use proto::image_name::repository;
use proto::limits::MANIFEST_MAX_BYTES;
use proto::preview::PreviewLink;
use proto::spec::{Protocol, ServiceSpec};
use proto::web_ports::{is_web, web_among};

/// Base images that expose a port for HTTP.
const WEB_SERVERS: [&str; 7] = ["caddy", "httpd", "jetty", "nginx", "nginx-unprivileged", "tomcat", "wordpress"];

/// A stage of a Dockerfile, with what it inherits from an earlier one.
#[derive(Debug, Clone, Default)]
struct Stage {
    name: String,
    base: String,
    /// The TCP ports of `EXPOSE`, as written.
    ports: Vec<String>,
}

pub fn of_only_service(loaded: &Loaded) -> Option<PreviewLink> {
    let services = Vec::from_iter(loaded.spec.services.iter().filter(|(_, service)| service.job.is_none()));
    let &[(name, service)] = services.as_slice() else { return None };
    let build = loaded.builds.get(name).filter(|_| service.ports.is_empty())?;
    let stage = final_stage(&dockerfile(build).unwrap_or_default(), build.target.as_deref()).unwrap_or_default();
    Some(PreviewLink { service: name.clone(), port: port(service, &stage)? })
}

fn dockerfile(build: &BuildSpec) -> Option<String> {
    match (&build.dockerfile, &build.context) {
        (Dockerfile::Inline(text), _) => Some(text.clone()),
        (Dockerfile::Path(path), BuildContext::Directory(root)) => {
            Some(String::from_utf8_lossy(&Disk.read(&root.join(path), MANIFEST_MAX_BYTES).ok()?).into_owned())
        }
        (Dockerfile::Path(_), BuildContext::Remote(_)) => None,
    }
}

fn final_stage(dockerfile: &str, target: Option<&str>) -> Option<Stage> {
    let text = dockerfile.to_ascii_lowercase().replace("\r\n", "\n").replace("\\\n", " ");
    let mut stages = Vec::<Stage>::new();
    for line in text.lines() {
        match Vec::from_iter(line.split_whitespace().filter(|word| !word.starts_with("--"))).as_slice() {
            ["from", base, rest @ ..] if matches!(rest, [] | ["as", _]) => {
                let earlier = stages.iter().find(|stage| stage.name == *base).cloned();
                let stage = earlier.unwrap_or_else(|| Stage { base: (*base).to_owned(), ..Stage::default() });
                stages.push(Stage { name: rest.last().copied().unwrap_or_default().to_owned(), ..stage });
            }
            ["expose", ports @ ..] => {
                let tcp = ports.iter().filter(|port| !port.ends_with("/udp"));
                stages.last_mut()?.ports.extend(tcp.map(|port| port.trim_end_matches("/tcp").to_owned()));
            }
            _ => {}
        }
    }
    stages.into_iter().rfind(|stage| target.is_none_or(|target| stage.name.eq_ignore_ascii_case(target)))
}

/// `Some(None)` if it listens, but only the image knows where.
fn port(service: &ServiceSpec, stage: &Stage) -> Option<Option<u16>> {
    let mut as_base = service.clone();
    Arc::make_mut(&mut as_base.container).image.clone_from(&stage.base);
    let tcp = service.expose.iter().filter(|exposed| exposed.protocol == Protocol::Tcp);
    let mut named = Vec::from_iter(tcp.map(|exposed| exposed.port));
    if named.is_empty() {
        named.extend(stage.ports.iter().filter_map(|port| port.parse::<u16>().ok()));
    }
    let is_server = repository(&stage.base).split('/').any(|part| WEB_SERVERS.contains(&part));
    let listens = is_server || stage.base.contains("-apache") || stage.ports.iter().any(|port| port.contains('$'));
    match Vec::from_iter(web_among(&as_base, named.iter().copied())).as_slice() {
        [only] => Some(Some(*only)),
        _ => (named.is_empty() && listens && is_web(&as_base, 80)).then_some(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_dockerfile_that_shows_a_web_port_gets_a_link() {
        for (dockerfile, target, expected) in [
            ("FROM node\nEXPOSE 3000/tcp \\\n 9229 53/udp", None, Some(Some(3000))),
            ("FROM node AS base\nEXPOSE 80\nFROM --platform=x base\n", None, Some(Some(80))),
            ("FROM node AS dev\nEXPOSE 5173\nFROM nginx:alpine", None, Some(None)),
            ("FROM node AS dev\nEXPOSE 5173\nFROM nginx:alpine", Some("dev"), Some(Some(5173))),
            ("FROM python\nEXPOSE ${PORT}", None, Some(None)),
            ("FROM python\n# EXPOSE 80\nCMD python bot.py", None, None),
            ("FROM python\nEXPOSE 3000 8000", None, None),
            ("FROM adminer\nEXPOSE 8080", None, None),
        ] {
            let stage = final_stage(dockerfile, target).unwrap();
            assert_eq!(port(&ServiceSpec::default(), &stage), expected, "{dockerfile}");
        }
    }
}
