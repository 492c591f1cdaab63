//! What a project with a discovery API must not have. `ctl check` and the server both ask here.

use std::collections::BTreeSet;

use super::{ProjectSpec, ServiceSpec};
use crate::discovery::{DiscoveryApi, LABEL_BYTES_MAX, LABEL_BYTES_PER_PROJECT_MAX};
use crate::id::ServiceName;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiscoveryProblem {
    pub service: ServiceName,
    pub message: String,
    pub hint: String,
}

pub fn discovery_problems(spec: &ProjectSpec) -> Vec<DiscoveryProblem> {
    let apis: BTreeSet<DiscoveryApi> = spec.services.values().flat_map(|service| &service.discovery).copied().collect();
    let (mut problems, mut total) = (Vec::new(), 0);
    for (name, service) in &spec.services {
        let mut report = |message, hint| problems.push(DiscoveryProblem { service: name.clone(), message, hint });
        if let Some(host) = apis.iter().map(|api| api.name()).find(|host| uses_name(name, service, host)) {
            report(
                format!("service `{name}` uses the host name `{host}`, which is reserved by `x-wherry.discovery`"),
                format!("rename the service or host name that conflicts, or remove `{host}` from `discovery`"),
            );
        }
        let labels = service.discovery_labels().filter(|_| !service.discovery.is_empty());
        let bytes: usize = labels.map(|(key, value)| key.len() + value.len()).sum();
        let passes_total = (total..total + bytes).contains(&LABEL_BYTES_PER_PROJECT_MAX);
        total += bytes;
        if bytes > LABEL_BYTES_MAX || passes_total {
            let (each, all) = (LABEL_BYTES_MAX / 1024, LABEL_BYTES_PER_PROJECT_MAX / 1024);
            report(
                format!(
                    "the labels of `{name}` are too long: with `x-wherry.discovery`, labels are limited to \
                     {each} KiB per service and {all} KiB per project"
                ),
                "shorten or remove some labels".to_owned(),
            );
        }
    }
    problems
}

fn uses_name(name: &ServiceName, service: &ServiceSpec, host: &str) -> bool {
    let own = service.container.hostname.iter().chain(&service.container.container_name);
    let others = own.chain(service.aliases.values().flatten()).chain(service.links.keys());
    others.map(String::as_str).chain([name.as_str()]).any(|name| name.eq_ignore_ascii_case(host))
}

impl ServiceSpec {
    /// The labels that discovery shows: the container's, and then the service's.
    pub fn discovery_labels(&self) -> impl Iterator<Item = (&String, &String)> {
        self.container.labels.iter().chain(&self.labels)
    }
}
