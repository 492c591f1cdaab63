//! The top-level `x-wherry`: discovery APIs and OpenTelemetry's variables, for every service of the project.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto_model::discovery::{CLOUD_MAP_HOST, DiscoveryApi};
use proto_model::spec::{ProjectSpec, ServiceSpec, discovery_problems};

use crate::context::{Context, Field, Fields};
use crate::tree::{Node, Scalar, Value};

#[derive(Default)]
pub struct Integrations {
    discovery: BTreeSet<DiscoveryApi>,
    otel: bool,
}

impl Integrations {
    pub fn read(cx: &mut Context<'_>, top: &mut Fields<'_>) -> Integrations {
        let Some(mut keys) = top.take("x-wherry").and_then(|field| cx.map(&field)) else {
            return Integrations::default();
        };
        let discovery = keys.take("discovery").map(|field| apis(cx, field)).unwrap_or_default();
        let otel = keys.take("otel").and_then(|field| cx.boolean(&field)).unwrap_or_default();
        keys.finish(cx, &[]);
        Integrations { discovery, otel }
    }

    /// Also reports what the server would refuse.
    pub fn add_to(&self, cx: &mut Context<'_>, root: &Node, spec: &mut ProjectSpec) {
        for (name, service) in &mut spec.services {
            service.discovery.clone_from(&self.discovery);
            if self.discovery.contains(&DiscoveryApi::CloudMap) {
                let url = format!("http://{CLOUD_MAP_HOST}:{}", DiscoveryApi::CloudMap.port());
                set_default(service, "AWS_ENDPOINT_URL_SERVICEDISCOVERY", url);
            }
            if self.otel {
                let own = service.container.environment.get(ATTRIBUTES).map_or("", String::as_str);
                cx.refuse_sealed(root.at, own, ATTRIBUTES);
                add_otel_variables(service, spec.name.as_str(), name.as_str());
            }
        }
        for problem in discovery_problems(spec) {
            let entry =
                ["services", "jobs"].iter().find_map(|section| root.child(section)?.get(problem.service.as_str()));
            cx.problem(entry.map_or(root.at, |entry| entry.at), problem.message, &problem.hint);
        }
    }
}

fn apis(cx: &mut Context<'_>, field: Field<'_>) -> BTreeSet<DiscoveryApi> {
    let items =
        if matches!(field.node.value, Value::Scalar(_)) { vec![field] } else { cx.list(&field).unwrap_or_default() };
    let parse = |word: &Scalar| {
        let known = DiscoveryApi::ALL.into_iter().find(|api| api.name() == word.text);
        known.ok_or_else(|| "write `consul`, `eureka` or `cloud-map`".to_owned())
    };
    items.iter().filter_map(|item| cx.word(item, "a discovery API", parse)).collect()
}

const ATTRIBUTES: &str = "OTEL_RESOURCE_ATTRIBUTES";

/// The values are those of the service's exported logs, so that a store can join its traces with them.
fn add_otel_variables(service: &mut ServiceSpec, project: &str, name: &str) {
    let own = service.container.environment.get(ATTRIBUTES).cloned().unwrap_or_default();
    let has = |key: &str| own.split(',').any(|pair| pair.split('=').next().map(str::trim) == Some(key));
    // This variable would override a name among the attributes.
    if !has("service.name") {
        set_default(service, "OTEL_SERVICE_NAME", name.to_owned());
    }
    let added =
        [("service.namespace", project.to_owned()), ("service.instance.id", format!("{name}.{{{{.Task.Slot}}}}"))];
    let added = added.iter().filter(|(key, _)| !has(key)).map(|(key, value)| format!("{key}={value}"));
    let all = Vec::from_iter(added.chain(Some(own.clone()).filter(|own| !own.is_empty()))).join(",");
    Arc::make_mut(&mut service.container).environment.remove(ATTRIBUTES);
    set_default(service, ATTRIBUTES, all);
}

/// A variable that is listed without a value, and is not set where ctl runs, gets the default too.
fn set_default(service: &mut ServiceSpec, variable: &str, value: String) {
    let container = Arc::make_mut(&mut service.container);
    container.unset_environment.retain(|unset| unset != variable);
    container.environment.entry(variable.to_owned()).or_insert(value);
}
