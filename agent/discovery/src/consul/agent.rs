//! The calls under `/v1/agent`, by which a task registers itself and reports on its checks. Pure.

use std::collections::BTreeMap;

use http::StatusCode;
use proto_model::discovery::Registration;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::catalog::{self, API, WEIGHTS, check_entry, node_name, service_entry};
use super::checks::{self, Health, MAINTENANCE_PREFIX};
use super::options::DATACENTER;
use crate::directory::Caller;
use crate::message::{Answer, Change, JSON, Refusal, join};

/// The version that the answers are compared with. Some clients choose their calls by it.
const VERSION: &str = "1.7.3";
const CHECKS_MAX: usize = 16;

pub fn describe(caller: &Caller) -> Answer {
    let node = catalog::node(caller, None);
    Answer::json(&json!({
        "Config": {
            "Datacenter": DATACENTER, "NodeName": node["Node"], "NodeID": node["ID"], "Server": false, "Version": VERSION,
        },
        "Member": {"Name": node["Node"], "Addr": node["Address"], "Port": 8301, "Status": 1, "Tags": {"dc": DATACENTER}},
        "Meta": {},
    }))
}

/// Those of all nodes: a Compose project has one Consul agent, and programs find their peers in its list.
pub fn services(caller: &Caller) -> Result<Answer, Refusal> {
    let mut others = BTreeMap::from_iter(caller.listing(API).values().flatten().map(|one| (&one.id, one)));
    others.retain(|id, _| own(caller, id).is_err());
    let all =
        caller.registrations(API).map(|own| entry(caller, own)).chain(others.into_values().map(catalog::describe));
    Ok(Answer::new(JSON, format!("{{{}}}", join(all.map(|one| Ok(format!("{}:{one}", one["ID"]))), ",")?)))
}

pub fn service(caller: &Caller, id: &str) -> Result<Answer, Refusal> {
    let listed = || caller.listing(API).values().flatten().find(|one| one.id == id).map(catalog::describe);
    Ok(Answer::json(&own(caller, id).map(|own| entry(caller, own)).or_else(|unknown| listed().ok_or(unknown))?))
}

pub fn checks(caller: &Caller) -> Answer {
    let (mut all, node) = (Map::new(), node_name(caller, None));
    for own in caller.registrations(API) {
        let service = entry(caller, own);
        all.extend(checks::all(own).map(|(id, health)| (id.to_owned(), check_entry(node, &service, id, health))));
    }
    Answer::json(&all.into())
}

fn entry(caller: &Caller, own: &Registration) -> Value {
    service_entry([&own.id, &own.name], (caller.task.address, own.port), &own.tags, Some(own))
}

fn own<'a>(caller: &'a Caller, id: &str) -> Result<&'a Registration, Refusal> {
    let found = caller.registrations(API).find(|own| own.id == id);
    found.ok_or_else(|| Refusal::not_found(format!("this task has not registered the service ID {id:?}")))
}

pub fn register(caller: &Caller, body: &[u8], replaces_checks: bool) -> Result<Change, Refusal> {
    let fields = Fields::parse(body)?;
    let connect = Fields(fields.get("Connect")?);
    let has_sidecar = connect.get::<Value>("SidecarService")?.is_object();
    if fields.text("Kind")?.is_some() || connect.get("Native")? || has_sidecar {
        return Err(Refusal::not_offered("Consul Connect; register without `Kind` and `Connect`"));
    }
    if caller.is_other_service(&fields.get::<String>("Address")?) {
        return Err(Refusal::invalid(
            "a task can register only itself, but `Address` names another service. To make that service discoverable, \
             list its port under `expose` in the Compose file",
        ));
    }
    let name: String = fields.get("Name")?;
    let id = fields.text("ID")?.unwrap_or_else(|| name.clone());
    let (port, tags, metadata) = (fields.get("Port")?, fields.get("Tags")?, fields.get("Meta")?);
    let mut new = Registration { api: API, id, name, port, tags, metadata, details: BTreeMap::new() };
    let weights = Fields(fields.get("Weights")?);
    if let (passing @ 1.., warning) = (weights.get::<u16>("Passing")?, weights.get::<u16>("Warning")?) {
        new.details.insert(WEIGHTS.to_owned(), json!({"Passing": passing, "Warning": warning}).to_string());
    }
    let before = own(caller, &new.id).ok();
    for (id, health) in before.filter(|_| !replaces_checks).into_iter().flat_map(checks::all) {
        checks::set(&mut new, id, Some(health));
    }
    let mut definitions: Vec<Map<_, _>> = [vec![fields.get("Check")?], fields.get("Checks")?].concat();
    definitions.retain(|definition| !definition.is_empty());
    let is_single = definitions.len() == 1;
    for (number, definition) in (1..).zip(definitions.into_iter().map(Fields)) {
        let default = if is_single { format!("service:{}", new.id) } else { format!("service:{}:{number}", new.id) };
        define_check(&mut new, before, &definition.text("CheckID")?.unwrap_or(default), &definition)?;
    }
    Ok(Change::Register(new))
}

/// A TTL check is critical until its first heartbeat. Others are never run: the task's own health stands for them.
fn define_check(
    new: &mut Registration,
    before: Option<&Registration>,
    id: &str,
    fields: &Fields,
) -> Result<(), Refusal> {
    let health = match (fields.get::<Value>("TTL")?, fields.text("Status")?) {
        (ttl, _) if ttl.is_null() || ttl == "" => Health::Passing,
        (_, Some(word)) => Health::parse(&word)?,
        (_, None) => before.and_then(|before| checks::get(before, id)).unwrap_or(Health::Critical),
    };
    checks::set(new, id, Some(health));
    match checks::all(new).count() <= CHECKS_MAX {
        true => Ok(()),
        false => Err(Refusal::invalid(format!("a service may have at most {CHECKS_MAX} checks"))),
    }
}

/// An unknown id is no error: many programs deregister before they register.
pub fn deregister(id: &str) -> Change {
    Change::Remove(API, id.to_owned())
}

pub fn set_maintenance(caller: &Caller, id: &str, enable: Option<bool>) -> Result<Change, Refusal> {
    let enable = enable
        .ok_or_else(|| Refusal::invalid("the request needs the query parameter `enable=true` or `enable=false`"))?;
    let mut new = own(caller, id)?.clone();
    checks::set(&mut new, &format!("{MAINTENANCE_PREFIX}{id}"), enable.then_some(Health::Critical));
    Ok(Change::Update(new))
}

pub fn add_check(caller: &Caller, body: &[u8]) -> Result<Change, Refusal> {
    let fields = Fields::parse(body)?;
    let service = fields
        .text("ServiceID")?
        .ok_or_else(|| Refusal::not_offered("node-level checks; set `ServiceID` on the check"))?;
    let id = fields.text("ID")?.or(fields.text("CheckID")?).or(fields.text("Name")?);
    let before = own(caller, &service)?;
    let mut new = before.clone();
    define_check(&mut new, Some(before), &id.ok_or_else(|| Refusal::invalid("a check needs a `Name`"))?, &fields)?;
    Ok(Change::Update(new))
}

pub fn update_check(caller: &Caller, id: &str, body: &[u8]) -> Result<Change, Refusal> {
    set_check(caller, id, Some(Health::parse(&Fields::parse(body)?.get::<String>("Status")?)?))
}

pub fn set_check(caller: &Caller, id: &str, health: Option<Health>) -> Result<Change, Refusal> {
    // This status makes Spring register again.
    let unknown =
        || Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, format!("CheckID {id:?} does not have associated TTL"));
    let mut new = caller.registrations(API).find(|own| checks::get(own, id).is_some()).ok_or_else(unknown)?.clone();
    checks::set(&mut new, id, health);
    Ok(Change::Update(new))
}

/// A JSON object as Consul reads it: keys ignore case and underscores, and `null` is the default.
struct Fields(Map<String, Value>);

impl Fields {
    fn parse(body: &[u8]) -> Result<Fields, Refusal> {
        serde_json::from_slice(body)
            .map(Fields)
            .map_err(|error| Refusal::invalid(format!("the request body is not a JSON object: {error}")))
    }

    fn get<T: DeserializeOwned + Default>(&self, name: &str) -> Result<T, Refusal> {
        let found =
            self.0.iter().find(|(key, value)| !value.is_null() && key.replace('_', "").eq_ignore_ascii_case(name));
        let value = found.map_or_else(|| Ok(T::default()), |(_, value)| T::deserialize(value));
        value.map_err(|error| Refusal::invalid(format!("`{name}`: {error}")))
    }

    fn text(&self, name: &str) -> Result<Option<String>, Refusal> {
        Ok(Some(self.get::<String>(name)?).filter(|text| !text.is_empty()))
    }
}
