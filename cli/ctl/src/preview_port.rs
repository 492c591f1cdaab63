//! Chooses the link of a preview whose only service is built and publishes no port, as with a bare Dockerfile.
//!
//! A service with a route sleeps until a request arrives, and none would ever wake a worker. So the service gets one
//! only if the Compose file or the Dockerfile shows that it listens.

use std::sync::Arc;

use compose::{Disk, FinalStage, Loaded, Sources};
use proto::build::{BuildContext, BuildSpec, Dockerfile};
use proto::limits::MANIFEST_MAX_BYTES;
use proto::preview::PreviewLink;
use proto::spec::{Protocol, ServiceSpec};
use proto::web_ports::{is_web, web_among};

pub fn of_only_service(loaded: &Loaded) -> Option<PreviewLink> {
    let services = Vec::from_iter(loaded.spec.services.iter().filter(|(_, service)| service.job.is_none()));
    let &[(name, service)] = services.as_slice() else { return None };
    let build = loaded.builds.get(name).filter(|_| service.ports.is_empty())?;
    let stage = FinalStage::of(&dockerfile(build).unwrap_or_default(), build.target.as_deref());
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

/// `Some(None)` if it listens, but only the image knows where.
fn port(service: &ServiceSpec, stage: &FinalStage) -> Option<Option<u16>> {
    let mut as_base = service.clone();
    Arc::make_mut(&mut as_base.container).image.clone_from(&stage.base);
    let tcp = service.expose.iter().filter(|exposed| exposed.protocol == Protocol::Tcp);
    let mut named = Vec::from_iter(tcp.map(|exposed| exposed.port));
    if named.is_empty() {
        named.extend(&stage.ports);
    }
    let listens = stage.port_of_base().is_some() || stage.has_unknown_port;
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
            let stage = FinalStage::of(dockerfile, target);
            assert_eq!(port(&ServiceSpec::default(), &stage), expected, "{dockerfile}");
        }
    }
}
