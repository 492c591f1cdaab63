//! What `ctl check` cannot decide about a Compose file, because it depends on the cluster.

use compose::Loaded;
use proto::duplicate_routes::duplicates;
use proto::needs::{self, Grants};
use proto::route::{Entrypoints, IMPORT_MIDDLEWARES};
use proto::spec::MountSource;
use proto::zone::{AUTOMATIC_HOST, is_automatic};
use serde::Serialize;
use std::collections::BTreeSet;

use super::paths::found::{self, Kind};

/// Stable: fields may be added, but never renamed or removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Condition {
    pub kind: &'static str,
    pub text: String,
}

pub fn of(loaded: &Loaded) -> Vec<Condition> {
    let (spec, mut all) = (&loaded.spec, Vec::new());
    let mut add = |kind, before: &str, names: BTreeSet<String>, after: &str| {
        if !names.is_empty() {
            all.push(Condition { kind, text: format!("{before}{}{after}", Vec::from_iter(names).join(", ")) });
        }
    };
    let (services, paths) = (|| spec.services.values(), found::all(loaded));
    let keys = |wanted: &dyn Fn(Kind, bool) -> bool| {
        paths.iter().filter(|path| wanted(path.kind, path.is_written)).map(|path| path.key.clone()).collect()
    };
    let unless = " (unless the project already uses them as host paths on a node)";
    add(
        "missing-paths",
        "these paths must exist as files or directories on this machine: ",
        keys(&|kind, _| matches!(kind, Kind::MissingFile | Kind::Special)),
        unless,
    );
    let links = paths.iter().filter(|path| path.leads_to.is_some()).map(|path| path.key.clone()).collect();
    add("links", "`ctl apply` does not upload these symbolic links, which point outside the project: ", links, "");
    let has_content = |kind, is_written| is_written && matches!(kind, Kind::Directory | Kind::DataFile);
    add("directories", "the first `ctl apply` will ask how to deploy the content of ", keys(&has_content), "");
    let built = loaded.builds.keys().map(ToString::to_string).collect();
    add("builds", "building ", built, " needs Docker on this machine, or a node that allows builds");
    add(
        "permissions",
        "the project needs these permissions: ",
        permissions(loaded).iter().map(ToString::to_string).collect(),
        "",
    );
    add(
        "secrets",
        "these secrets must first be created with `ctl secret create`: ",
        loaded.external.values().cloned().collect(),
        "",
    );
    let named = spec.volumes.values().filter_map(|volume| volume.docker_name.clone()).collect();
    add(
        "volumes",
        "these volumes must not belong to another project: ",
        named,
        "; external volumes must already exist",
    );
    let ports = services().flat_map(|service| &service.ports).filter(|port| port.published != 0);
    let ports: BTreeSet<String> = ports.map(|port| port.published.to_string()).take(20).collect();
    add("ports", "these ports must not be published by another project: ", ports, "");
    let mut hosts: BTreeSet<String> =
        services().flat_map(|service| &service.routes).flat_map(|route| route.claims()).collect();
    hosts.remove(AUTOMATIC_HOST);
    add("routes", "other projects must not have routes for ", hosts, "");
    add(
        "duplicate-routes",
        "two routes claim the same requests to ",
        duplicates(spec).into_iter().filter(|pair| !pair.is_from_labels).map(|pair| pair.host).collect(),
        "; `ctl apply` refuses that, unless the release that runs already has both",
    );
    let unnamed = spec.services.iter().filter(|(_, service)| service.routes.iter().any(is_automatic));
    add(
        "zone",
        "the cluster needs a `zone` for the routes without a `host` of ",
        unnamed.map(|(name, _)| name.to_string()).collect(),
        "",
    );
    let routes = || services().flat_map(|service| &service.routes);
    add(
        "middlewares",
        "routes answer 503 unless the cluster has these middlewares: ",
        routes().flat_map(|route| route.named_middlewares()).map(str::to_owned).collect(),
        &format!("; an admin adds them with {IMPORT_MIDDLEWARES}"),
    );
    let is_custom = |name: &&String| Entrypoints::default().scheme(std::slice::from_ref(*name)).is_err();
    add(
        "entrypoints",
        "routes answer 503 unless the cluster has these entrypoints: ",
        routes().flat_map(|route| &route.entrypoints).filter(is_custom).cloned().collect(),
        "; an admin adds them to `https-entrypoints` or `http-entrypoints` with `ctl gateway settings`",
    );
    let networks = services().flat_map(|service| &service.connectivity).flat_map(|c| c.networks.values());
    let addresses = networks.filter_map(|on| on.ipv4_address).map(|address| address.to_string()).collect();
    add(
        "addresses",
        "these addresses must not be used by another service or by a node's network routes: ",
        addresses,
        "",
    );
    let is_choosy = |service: &proto::spec::ServiceSpec| {
        service.placement != Default::default()
            || service.reservations != Default::default()
            || service.container.platform.is_some()
    };
    let choosy =
        spec.services.iter().filter(|(_, service)| is_choosy(service)).map(|(name, _)| name.to_string()).collect();
    add(
        "placement",
        "at least one node must satisfy the placement constraints and resource reservations of ",
        choosy,
        "",
    );
    all
}

/// Relative paths travel, and need no permission.
fn permissions(loaded: &Loaded) -> Grants {
    let mut all = Grants::new();
    for service in loaded.spec.services.values() {
        let mut container = (*service.container).clone();
        container
            .mounts
            .retain(|m| !matches!(&m.source, MountSource::Bind { path, .. } if loaded.relative_paths.contains(path)));
        let asks =
            needs::asks(&container, &loaded.spec.volumes, &[]).into_iter().chain(needs::asks_of_deployer(&container));
        all.extend(asks.map(|(permission, _)| permission));
    }
    all
}
