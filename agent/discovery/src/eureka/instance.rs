//! Eureka's description of an instance: what is kept of a client's, and what others are told. Pure.

use std::collections::BTreeMap;

use http::Uri;
use proto_model::discovery::{DiscoveryApi, Registration};
use serde_json::{Value, json};

use super::xml;
use crate::listing::{Instance, STATUS};
use crate::message::Refusal;

// Keys of `Registration::details`.
/// The status that was set by a call of its own. It outlasts further registrations.
pub const OVERRIDE: &str = "override";
pub const VIP: &str = "vipAddress";
pub const SECURE_VIP: &str = "secureVipAddress";
const SECURE_PORT: &str = "securePort";
const PORT_DISABLED: &str = "portDisabled";
/// Kept without their host, which is always the listed address.
const URLS: [&str; 4] = ["homePageUrl", "statusPageUrl", "healthCheckUrl", "secureHealthCheckUrl"];

pub fn checked_status(word: &str) -> Result<String, Refusal> {
    let known = ["UP", "DOWN", "STARTING", "OUT_OF_SERVICE", "UNKNOWN"];
    let found = known.into_iter().find(|status| status.eq_ignore_ascii_case(word)).map(str::to_owned);
    found.ok_or_else(|| Refusal::invalid(format!("the instance status must be one of {}", known.join(", "))))
}

/// Drops the time stamps, so that registering again changes nothing.
pub fn read(application: &str, body: &[u8]) -> Result<Registration, Refusal> {
    let document = match body.trim_ascii_start() {
        body @ [b'<', ..] => xml::read(body)?,
        body => serde_json::from_slice(body).map_err(|error| Refusal::invalid(format!("invalid JSON: {error}")))?,
    };
    let sent = &document["instance"];
    let id = [&sent["instanceId"], &sent["dataCenterInfo"]["metadata"]["instance-id"], &sent["hostName"]];
    let id = id
        .into_iter()
        .find_map(text)
        .ok_or_else(|| Refusal::invalid("`instance` needs an `instanceId` or a `hostName`"))?;
    let is_enabled = |field: &str| text(&sent[field]["@enabled"]).map(|word| word == "true");
    let mut details = vec![
        (STATUS, Some(checked_status(text(&sent["status"]).as_deref().unwrap_or("UP"))?)),
        (SECURE_PORT, (is_enabled(SECURE_PORT) == Some(true)).then_some(port(&sent[SECURE_PORT])?.to_string())),
        (PORT_DISABLED, (is_enabled("port") == Some(false)).then(String::new)),
    ];
    details.extend([VIP, SECURE_VIP].map(|key| (key, text(&sent[key]))));
    details.extend(URLS.map(|key| (key, sent[key].as_str().and_then(without_host))));
    let metadata = sent["metadata"].as_object().into_iter().flatten().filter(|(key, _)| is_plain_key(key));
    Ok(Registration {
        api: DiscoveryApi::Eureka,
        id,
        name: application.to_owned(),
        port: port(&sent["port"])?,
        tags: Vec::new(),
        metadata: metadata.map(|(key, value)| (key.clone(), text(value).unwrap_or_default())).collect(),
        details: details.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect(),
    })
}

/// Clients differ in whether they quote numbers and booleans.
fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()).filter(|text| !text.is_empty()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

fn port(value: &Value) -> Result<u16, Refusal> {
    let number = text(value.get("$").unwrap_or(value)).map_or(Ok(0), |digits| digits.parse());
    number.map_err(|_| Refusal::invalid("the instance's port must be a number up to 65535"))
}

fn without_host(url: &str) -> Option<String> {
    let url: Uri = url.parse().ok()?;
    let port = url.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
    Some(format!("{}://{port}{}", url.scheme()?, url.path_and_query()?))
}

/// `@class` would tell a Java client which class to load.
fn is_plain_key(key: &str) -> bool {
    !key.starts_with(['@', '$'])
}

pub fn status(instance: &Instance) -> &str {
    match instance.detail(STATUS).unwrap_or("UP") {
        "UP" if !instance.is_ready => "DOWN",
        status => status,
    }
}

/// The name by which Java clients look it up. `key` is `VIP` or `SECURE_VIP`.
pub fn virtual_host(instance: &Instance, key: &str) -> String {
    instance.detail(key).map_or_else(|| instance.name.to_ascii_lowercase(), str::to_owned)
}

pub fn describe(one: &Instance, is_json: bool) -> Value {
    let own = one.registration().into_iter().flat_map(|own| &own.metadata);
    let metadata = BTreeMap::from_iter(one.labels().chain(own).filter(|(key, _)| is_plain_key(key)));
    let secure_port = one.detail(SECURE_PORT).and_then(|port| port.parse::<u16>().ok());
    let mut value = json!({
        "instanceId": one.id, "app": one.name.to_ascii_uppercase(), "hostName": one.address, "ipAddr": one.address,
        "status": status(one),
        "port": {"$": one.port, "@enabled": one.detail(PORT_DISABLED).is_none().to_string()},
        "securePort": {"$": secure_port.unwrap_or(443), "@enabled": secure_port.is_some().to_string()},
        "countryId": 1,
        "dataCenterInfo": {"@class": "com.netflix.appinfo.InstanceInfo$DefaultDataCenterInfo", "name": "MyOwn"},
        "leaseInfo": {
            "renewalIntervalInSecs": 30, "durationInSecs": 90, "registrationTimestamp": 0, "lastRenewalTimestamp": 0,
            "evictionTimestamp": 0, "serviceUpTimestamp": 0,
        },
        "metadata": metadata, "homePageUrl": format!("http://{}:{}/", one.address, one.port),
        VIP: virtual_host(one, VIP), SECURE_VIP: virtual_host(one, SECURE_VIP),
        "isCoordinatingDiscoveryServer": "false", "lastUpdatedTimestamp": "0", "lastDirtyTimestamp": "0",
        "actionType": "ADDED",
    });
    value[if is_json { "overriddenStatus" } else { "overriddenstatus" }] =
        json!(one.detail(OVERRIDE).unwrap_or("UNKNOWN"));
    for (key, url) in URLS.into_iter().filter_map(|key| Some((key, one.detail(key)?))) {
        value[key] = json!(url.replacen("://", &format!("://{}", one.address), 1));
    }
    value
}
