//! The two calls of AWS Cloud Map that find instances. A namespace is a project. Signatures are not checked. Pure.

use std::collections::BTreeMap;

use http::StatusCode;
use proto_model::discovery::DiscoveryApi;
use serde::Deserialize;
use serde_json::json;

use crate::directory::Caller;
use crate::listing::{Instance, qualified};
use crate::message::{Answer, Refusal, Request, json_list};

const CONTENT_TYPE: &str = "application/x-amz-json-1.1";
/// Cloud Map's own default and maximum.
const RESULTS: usize = 100;
const RESULTS_MAX: usize = 1_000;

type Attributes = BTreeMap<String, String>;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Query {
    namespace_name: String,
    service_name: String,
    max_results: Option<usize>,
    query_parameters: Option<Attributes>,
    optional_parameters: Option<Attributes>,
    health_status: Option<HealthFilter>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum HealthFilter {
    Healthy,
    Unhealthy,
    All,
    HealthyOrElseAll,
}

pub fn answer(caller: &Caller, request: &Request) -> Result<Answer, Refusal> {
    let is_revision = match (request.method.as_str(), request.target.strip_prefix("Route53AutoNaming_v20170314.")) {
        ("POST", Some("DiscoverInstances")) => false,
        ("POST", Some("DiscoverInstancesRevision")) => true,
        _ => {
            return Err(Refusal::not_offered(
                "this Cloud Map call; only DiscoverInstances and DiscoverInstancesRevision are supported",
            ));
        }
    };
    let query: Query = serde_json::from_slice(&request.body).map_err(|error| Refusal::invalid(error.to_string()))?;
    // Namespaces are often domains, such as `shop.local`.
    let (project, own) = (query.namespace_name.split('.').next().unwrap_or_default(), caller.project().as_str());
    if !caller.view.services.keys().any(|key| key.project.as_str() == project) {
        return Ok(error(
            "NamespaceNotFound",
            &format!("the namespace must be the name of a project that this task can reach, such as `{own}`"),
        ));
    }
    let name = if project == own { query.service_name.clone() } else { qualified(&query.service_name, project) };
    let Some(instances) = caller.instances(DiscoveryApi::CloudMap, &name) else {
        return Ok(error(
            "ServiceNotFound",
            "check the service's name. The service must have a TCP port, and share a network with the caller",
        ));
    };
    let list =
        if is_revision { String::new() } else { format!("\"Instances\":{},", query.list(instances, request.seed)?) };
    Ok(Answer::new(CONTENT_TYPE, format!("{{{list}\"InstancesRevision\":{}}}", caller.view.index)))
}

impl Query {
    fn list(&self, instances: &[Instance], seed: usize) -> Result<String, Refusal> {
        let count @ 1..=RESULTS_MAX = self.max_results.unwrap_or(RESULTS) else {
            return Err(Refusal::invalid(format!("`MaxResults` must be from 1 to {RESULTS_MAX}")));
        };
        let mut found = Vec::from_iter(instances.iter().filter(|one| has_all(one, self.query_parameters.as_ref())));
        match self.health_status.unwrap_or(HealthFilter::Healthy) {
            HealthFilter::Healthy => found.retain(|one| one.is_ready),
            HealthFilter::Unhealthy => found.retain(|one| !one.is_ready),
            // Unready tasks are listed only while none is ready.
            HealthFilter::HealthyOrElseAll | HealthFilter::All => {}
        }
        let is_preferred = |one: &&Instance| has_all(one, self.optional_parameters.as_ref());
        if found.iter().any(is_preferred) {
            found.retain(is_preferred);
        }
        // Clients that take the first rely on a random order.
        let first = seed % found.len().max(1);
        found.rotate_left(first);
        json_list(found.into_iter().take(count).map(|one| {
            json!({
                "InstanceId": one.id, "NamespaceName": self.namespace_name, "ServiceName": self.service_name,
                "HealthStatus": if one.is_ready { "HEALTHY" } else { "UNHEALTHY" }, "Attributes": attributes(one),
            })
        }))
    }
}

fn attributes(instance: &Instance) -> Attributes {
    let mut all = Attributes::from_iter(instance.labels().map(|(key, value)| (key.clone(), value.clone())));
    all.insert("AWS_INSTANCE_IPV4".to_owned(), instance.address.to_string());
    all.insert("AWS_INSTANCE_PORT".to_owned(), instance.port.to_string());
    all
}

fn has_all(instance: &Instance, wanted: Option<&Attributes>) -> bool {
    wanted.is_none_or(|wanted| {
        let own = attributes(instance);
        wanted.iter().all(|(key, value)| own.get(key) == Some(value))
    })
}

/// In the form from which AWS clients make their exceptions.
pub fn refused(refusal: &Refusal) -> Answer {
    let kind = match refusal.status {
        StatusCode::FORBIDDEN => "AccessDeniedException",
        StatusCode::TOO_MANY_REQUESTS => "RequestLimitExceeded",
        StatusCode::NOT_IMPLEMENTED => "UnknownOperationException",
        _ => "InvalidInput",
    };
    Answer { status: refusal.status, ..error(kind, &refusal.message) }
}

fn error(kind: &str, message: &str) -> Answer {
    let body = json!({"__type": kind, "Message": message}).to_string();
    Answer { status: StatusCode::BAD_REQUEST, ..Answer::new(CONTENT_TYPE, body) }
}
