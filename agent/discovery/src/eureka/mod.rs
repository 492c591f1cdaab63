//! Eureka's REST API, in XML unless the client accepts JSON. Pure.

mod instance;
mod xml;

use std::collections::BTreeMap;
use std::time::Duration;

use http::StatusCode;
use proto_model::discovery::{DiscoveryApi, Registration};
use serde_json::{Value, json};

use self::instance::{OVERRIDE, SECURE_VIP, VIP, checked_status};
use crate::directory::Caller;
use crate::listing::{Instance, STATUS};
use crate::message::{Answer, Change, JSON, Refusal, Request, join};

const API: DiscoveryApi = DiscoveryApi::Eureka;
/// A true hash only counts instances by status, so it hides a changed address. No client can arrive at this one, and
/// so each fetches the whole list.
const UNMATCHED_HASH: &str = "REFETCH_1_";
/// py_eureka_client 0.13 hangs for good if it must fetch the list right after a request has failed, as one does when the
/// data plane restarts. So for two of its refreshes, a delta is the whole list with the true hash. That cannot be the
/// rule, because the same client ignores new names in a delta.
const WHOLE_DELTAS_FOR: Duration = Duration::from_secs(70);

pub fn answer(caller: &Caller, request: &Request) -> Result<Answer, Refusal> {
    let path = request.path();
    let (["eureka", "v2", path @ ..] | ["eureka", path @ ..]) = &path[..] else {
        return Err(Refusal::not_found("this is Wherry's service discovery; Eureka's API is under /eureka/"));
    };
    match (request.method.as_str(), path) {
        ("GET", _) => {
            request.allow_only(if request.option("regions").is_none() { &["regions"] } else { &[] })?;
            read(caller, path, Format { is_json: request.accepts_json }, request.uptime)
        }
        ("POST", ["apps", application]) => {
            request.allow_only(&[])?;
            let mut new = instance::read(application, &request.body)?;
            if let Some(status) = own(caller, &new.id).ok().and_then(|before| before.details.get(OVERRIDE)) {
                new.details.extend([OVERRIDE, STATUS].map(|key| (key.to_owned(), status.clone())));
            }
            Ok(Answer { status: StatusCode::NO_CONTENT, ..Answer::done(Some(Change::Register(new))) })
        }
        (_, ["apps", _, id, part @ ..]) => Ok(Answer::done(write(own(caller, id)?.clone(), request, part)?)),
        _ => Err(not_offered()),
    }
}

fn not_offered() -> Refusal {
    Refusal::not_offered("this Eureka API endpoint")
}

/// A client registers again when its heartbeat gets this refusal.
fn own<'a>(caller: &'a Caller, id: &str) -> Result<&'a Registration, Refusal> {
    let found = caller.registrations(API).find(|own| own.id == id);
    found.ok_or_else(|| Refusal::not_found("this task has not registered an instance with that id"))
}

fn write(mut own: Registration, request: &Request, part: &[&str]) -> Result<Option<Change>, Refusal> {
    if part != ["metadata"] {
        request.allow_only(&["status", "overriddenstatus", "lastDirtyTimestamp", "value"])?;
    }
    match (request.method.as_str(), part) {
        ("PUT", []) => return Ok(None),
        ("DELETE", []) => return Ok(Some(Change::Remove(API, own.id))),
        ("PUT", ["metadata"]) => own.metadata.extend(request.options()?.iter().cloned()),
        ("PUT", ["status"]) => {
            let status = checked_status(request.option("value").unwrap_or_default())?;
            own.details.insert(STATUS.to_owned(), status.clone());
            own.details.remove(OVERRIDE);
            // An override must not hide that the program is going down.
            own.details.extend((status != "UP").then(|| (OVERRIDE.to_owned(), status)));
        }
        ("DELETE", ["status"]) => {
            own.details.remove(OVERRIDE);
            own.details.insert(STATUS.to_owned(), checked_status(request.option("value").unwrap_or("UP"))?);
        }
        _ => return Err(not_offered()),
    }
    Ok(Some(Change::Update(own)))
}

fn read(caller: &Caller, path: &[&str], format: Format, uptime: Duration) -> Result<Answer, Refusal> {
    let unknown = || Refusal::not_found("no such application or instance");
    let named = |name| caller.instances(API, name).filter(|all| !all.is_empty()).ok_or_else(unknown);
    let (root, body) = match path {
        ["apps", "delta"] if uptime >= WHOLE_DELTAS_FOR => {
            ("applications", format.applications(caller.view.index, UNMATCHED_HASH, &[])?)
        }
        ["apps"] | ["apps", "delta"] => ("applications", applications(caller, format, |_| true)?),
        [kind @ ("vips" | "svips"), name] => {
            let hosts = |one: &Instance| instance::virtual_host(one, if *kind == "vips" { VIP } else { SECURE_VIP });
            let has_name = |one: &&Instance| hosts(one).split(',').any(|host| host.eq_ignore_ascii_case(name));
            ("applications", applications(caller, format, has_name)?)
        }
        ["apps", name] => ("application", format.application(&Vec::from_iter(named(name)?))?),
        ["apps", name, id] => ("instance", format.instance(find(caller, named(name)?.iter(), id).ok_or_else(unknown)?)),
        ["instances", id] => {
            ("instance", format.instance(find(caller, caller.listing(API).values().flatten(), id).ok_or_else(unknown)?))
        }
        _ => return Err(not_offered()),
    };
    Ok(if format.is_json {
        Answer::new(JSON, format!("{{\"{root}\":{body}}}"))
    } else {
        Answer::new("application/xml", body)
    })
}

/// The caller's own id also finds the service address that stands for it.
fn find<'a>(caller: &Caller, mut among: impl Iterator<Item = &'a Instance>, id: &str) -> Option<&'a Instance> {
    let own = own(caller, id).ok();
    among.find(|one| {
        one.id == id || own.is_some_and(|own| one.node.is_none() && own.name.eq_ignore_ascii_case(&one.name))
    })
}

fn applications(caller: &Caller, format: Format, is_wanted: impl Fn(&&Instance) -> bool) -> Result<String, Refusal> {
    let mut all = Vec::from_iter(caller.listing(API).values().map(|all| Vec::from_iter(all.iter().filter(&is_wanted))));
    all.retain(|instances| !instances.is_empty());
    let mut counts = BTreeMap::<_, usize>::new();
    all.iter().flatten().for_each(|one| *counts.entry(instance::status(one)).or_default() += 1);
    let hash = String::from_iter(counts.iter().map(|(status, count)| format!("{status}_{count}_")));
    format.applications(caller.view.index, &hash, &all)
}

#[derive(Clone, Copy)]
struct Format {
    is_json: bool,
}

impl Format {
    /// py_eureka_client skips a delta whose version it has seen.
    fn applications(self, version: u64, hash: &str, all: &[Vec<&Instance>]) -> Result<String, Refusal> {
        let fields = [("versions__delta", json!(version.to_string())), ("apps__hashcode", json!(hash))];
        self.element(["applications", "application"], &fields, all.iter().map(|one| self.application(one)))
    }

    fn application(self, instances: &[&Instance]) -> Result<String, Refusal> {
        let name = json!(instances.first().map(|one| one.name.to_ascii_uppercase()));
        self.element(["application", "instance"], &[("name", name)], instances.iter().map(|one| Ok(self.instance(one))))
    }

    fn instance(self, one: &Instance) -> String {
        let value = instance::describe(one, self.is_json);
        if self.is_json { value.to_string() } else { xml::write("instance", &value) }
    }

    fn element(
        self,
        [name, child]: [&str; 2],
        fields: &[(&str, Value)],
        children: impl Iterator<Item = Result<String, Refusal>>,
    ) -> Result<String, Refusal> {
        if self.is_json {
            let fields = String::from_iter(fields.iter().map(|(key, value)| format!("\"{key}\":{value},")));
            return Ok(format!("{{{fields}\"{child}\":[{}]}}", join(children, ",")?));
        }
        let fields = String::from_iter(fields.iter().map(|(key, value)| xml::write(key, value)));
        Ok(format!("<{name}>{fields}{}</{name}>", join(children, "")?))
    }
}
