//! Lowering: validates the merged YAML tree and converts it to a `ProjectSpec`, with one module per group of keys.
//!
//! Reads files only through `Sources`. Called by `load`.

mod across;
mod auto_update;
mod blobs;
mod build;
mod copies;
mod depends;
mod deploy;
mod devices;
pub mod environment;
mod extension;
mod health;
mod hooks;
mod images;
mod integrations;
mod isolation;
mod job;
mod kernel;
pub mod keys;
mod model;
mod naming;
mod network_mode;
mod networks;
mod placement;
pub mod ports;
mod pre_start;
pub mod proxy_labels;
mod restart;
mod routes;
mod scaling;
mod scheduler_labels;
mod sealed;
mod service;
mod service_contexts;
mod triggers;
mod update;
mod volume_specs;
mod volumes;
mod volumes_from;

use std::collections::{BTreeMap, BTreeSet};

use proto_model::build::BuildSpec;
use proto_model::id::{ProjectName, ServiceName};
use proto_model::limits::SERVICES_PER_PROJECT_MAX;
use proto_model::spec::{BlobKind, ProjectSpec};
use proto_model::syntax::is_docker_name;

use super::Blob;
use super::tree::{Mark, Node, Value, shorten};
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;
pub use job::SERVICE_ONLY;
use model::{Declared, Service};

/// The project spec, the contents of its configs and secrets, and the images to build.
pub type Lowered = (ProjectSpec, Vec<Blob>, BTreeMap<ServiceName, BuildSpec>);

/// Converts a document to a spec; `None` without a project name. The result is valid only if `cx` has no errors.
pub fn lower(root: &Node, cx: &mut Context<'_>, project: Option<&ProjectName>) -> Option<Lowered> {
    let whole = Field { path: String::new(), at: root.at, node: root };
    let mut top = cx.map(&whole)?;
    top.take("name");
    if let Some(version) = top.take("version") {
        cx.notice(NoticeKind::NoEffect, version.at, "`version` is obsolete and can be removed");
    }
    let integrations = integrations::Integrations::read(cx, &mut top);
    let sections = Sections {
        services: top.take("services"),
        jobs: top.take("jobs"),
        volumes: top.take("volumes"),
        networks: top.take("networks"),
        configs: top.take("configs"),
        secrets: top.take("secrets"),
    };
    let is_listed = top.has("services");
    top.finish(cx, keys::TOP);
    let (mut spec, blobs, builds) = lower_sections(&sections, is_listed, root, cx, project)?;
    integrations.add_to(cx, root, &mut spec);
    sealed::list(cx, &mut spec, &blobs);
    Some((spec, blobs, builds))
}

struct Sections<'a> {
    services: Option<Field<'a>>,
    jobs: Option<Field<'a>>,
    volumes: Option<Field<'a>>,
    networks: Option<Field<'a>>,
    configs: Option<Field<'a>>,
    secrets: Option<Field<'a>>,
}

fn lower_sections(
    sections: &Sections<'_>,
    is_listed: bool,
    root: &Node,
    cx: &mut Context<'_>,
    project: Option<&ProjectName>,
) -> Option<Lowered> {
    let volumes = volume_specs::declared(cx, sections.volumes.as_ref());
    let network_settings = networks::declared(cx, sections.networks.as_ref());
    let mut origins = blobs::declared(cx, sections.configs.as_ref(), BlobKind::Config);
    origins.extend(blobs::declared(cx, sections.secrets.as_ref(), BlobKind::Secret));
    let declared = Declared {
        project,
        services: &names_in(sections.services.as_ref()) | &names_in(sections.jobs.as_ref()),
        containers: container_names(sections.services.as_ref()),
        volumes: names_in(sections.volumes.as_ref()),
        networks: names_in(sections.networks.as_ref()),
        blobs: BTreeMap::from([
            (BlobKind::Config, names_in(sections.configs.as_ref())),
            (BlobKind::Secret, names_in(sections.secrets.as_ref())),
        ]),
        origins: &origins,
        network_settings,
    };
    if declared.services.is_empty() && cx.left_out.is_empty() {
        refuse_empty(cx, sections.services.as_ref(), is_listed, root);
    }
    let mut services = services_and_jobs(cx, sections, &declared);
    proxy_labels::add_routes(cx, &mut services, sections.services.as_ref());
    update::warn_of_unmonitored_errors(cx, &services);
    volumes_from::apply(cx, &mut services);
    volumes_from::wait_for_links(&mut services);
    pre_start::add(cx, &mut services);
    scheduler_labels::add_jobs(cx, &mut services, sections.services.as_ref(), &declared, &volumes);
    auto_update::follow_services(&mut services, sections.services.as_ref());
    auto_update::warn_of_watchtower(cx, &services, sections.services.as_ref());
    job::check_dependents(cx, &mut services);
    job::check_volumes(cx, &services, sections.jobs.as_ref());
    across::check(cx, &mut services);
    networks::check_links(cx, &services);
    networks::check_ipv6_addresses(cx, &services);
    let blobs = blobs::contents(cx, &services, &origins);
    let copies = copies::policies(cx, sections.volumes.as_ref(), &services, &declared);
    let builds = services.iter_mut().filter_map(|s| Some((s.name.clone(), s.build.take()?))).collect();
    let mounted = services.iter().flat_map(|s| s.spec.container.mounted_images());
    let mounted = mounted.map(|image| image.trim_end_matches(":latest").to_owned()).collect();
    let builds = service_contexts::resolve(cx, root, builds, &mounted, &declared);
    let services: BTreeMap<_, _> = services.into_iter().map(|s| (s.name, s.spec)).collect();
    let used = services.values().flat_map(|s| s.networks.iter().cloned());
    let networks = declared.networks.iter().map(|name| (*name).to_owned()).chain(used).collect();
    let spec =
        ProjectSpec { name: project?.clone(), services, volumes, networks, directories: BTreeMap::new(), copies };
    copies::check(cx, sections.volumes.as_ref(), &spec);
    scaling::check(cx, sections.services.as_ref(), &spec);
    auto_update::check(cx, sections.services.as_ref(), &spec, &builds);
    Some((spec, blobs, builds))
}

fn refuse_empty(cx: &mut Context<'_>, services: Option<&Field<'_>>, is_listed: bool, root: &Node) {
    match services {
        Some(field) if matches!(field.node.value, Value::Map(_)) => {
            cx.problem(field.at, "`services` has no entries", "add at least one service under `services:`");
        }
        Some(_) => {}
        None => {
            let message = if is_listed { "`services` has no entries" } else { "this file has no `services` section" };
            cx.problem(root.at, message, "write `services:` with at least one service below it");
        }
    }
}

fn services_and_jobs(cx: &mut Context<'_>, sections: &Sections<'_>, declared: &Declared<'_>) -> Vec<Service> {
    let [services, jobs] = [&sections.services, &sections.jobs].map(|section| cx.map(section.as_ref()?));
    let count = declared.services.len();
    if let Some(section) = services.as_ref().or(jobs.as_ref()).filter(|_| count > SERVICES_PER_PROJECT_MAX) {
        let what = if jobs.is_some() { "services and jobs" } else { "services" };
        let message = format!("the project has {count} {what}, but at most {SERVICES_PER_PROJECT_MAX} are allowed");
        cx.problem(section.at, message, "split the project into several projects");
        return Vec::new();
    }
    let mut all = Vec::with_capacity(count);
    for (name, field) in services.iter().flat_map(Fields::all) {
        cx.notices.about(Some(name));
        all.extend(service::service(cx, name, &field, declared));
    }
    for (name, field) in jobs.iter().flat_map(Fields::all) {
        cx.notices.about(Some(name));
        if services.as_ref().is_some_and(|services| services.has(name)) {
            cx.problem(
                field.at,
                format!("`{}` is the name of both a service and a job", shorten(name)),
                "rename the service or the job",
            );
        } else {
            all.extend(job::job(cx, name, &field, declared));
        }
    }
    cx.notices.about(None);
    all
}

fn names_in<'a>(field: Option<&Field<'a>>) -> BTreeSet<&'a str> {
    match field.map(|f| &f.node.value) {
        Some(Value::Map(entries)) => entries.iter().map(|e| e.key.as_str()).collect(),
        _ => BTreeSet::new(),
    }
}

fn container_names<'a>(services: Option<&Field<'a>>) -> BTreeMap<&'a str, &'a str> {
    let Some(Value::Map(entries)) = services.map(|field| &field.node.value) else { return BTreeMap::new() };
    let named = entries.iter().filter_map(|service| match &service.value.get("container_name")?.value.value {
        Value::Scalar(name) => Some((name.text.as_str(), service.key.as_str())),
        _ => None,
    });
    named.collect()
}

/// Checks that a volume, network, config or secret name uses only characters that Compose allows.
fn check_key(cx: &mut Context<'_>, what: &str, name: &str, at: Mark) -> bool {
    let is_good = is_docker_name(name);
    if !is_good {
        let message = format!(
            "{what} name `{}` may contain only letters, digits, `.`, `-` and `_`, and must start with a \
             letter or digit",
            shorten(name)
        );
        cx.problem(at, message, "");
    }
    is_good
}
