//! Consul's HTTP API: which path means what. Pure.

mod agent;
mod catalog;
mod checks;
mod options;

use serde_json::json;

pub use checks::Health;
pub use options::DATACENTER;

use crate::directory::Caller;
use crate::message::{Answer, Refusal, Request};

pub fn answer(caller: &Caller, request: &Request) -> Result<Answer, Refusal> {
    match (request.method.as_str(), &request.path()[..]) {
        ("GET", ["v1", path @ ..]) => {
            let answer = read(caller, request, path)?;
            options::check(request, path)?;
            Ok(Answer { wait: options::wait(request, caller.view.index)?, ..answer })
        }
        ("PUT", ["v1", path @ ..]) => {
            let answer = write(caller, request, path)?;
            options::check(request, path).map(|()| answer)
        }
        (_, ["v1", path @ ..]) => Err(not_offered(path)),
        _ => Err(Refusal::not_found("this is Wherry's service discovery; Consul's API is under /v1/")),
    }
}

fn read(caller: &Caller, request: &Request, path: &[&str]) -> Result<Answer, Refusal> {
    let leader = || format!("{}:8300", caller.api_address);
    match path {
        ["status", "leader"] => Ok(Answer::json(&json!(leader()))),
        ["status", "peers"] => Answer::list([json!(leader())]),
        ["catalog", "datacenters"] => Answer::list([json!(DATACENTER)]),
        ["catalog", "nodes"] => catalog::nodes(caller),
        ["catalog", "services"] => catalog::services(caller),
        ["catalog", "service", name] => catalog::service(caller, request, name),
        ["health", "service", name] => catalog::health(caller, request, name),
        ["health", "checks", name] => catalog::checks_of(caller, name),
        ["health", "state", state] => catalog::checks_in(caller, state),
        ["agent", "self"] => Ok(agent::describe(caller)),
        ["agent", "services"] => agent::services(caller),
        ["agent", "service", id] => agent::service(caller, id),
        ["agent", "checks"] => Ok(agent::checks(caller)),
        // Spring looks for its configuration at each start, and goes on if there is none. It would decode a body.
        ["kv", ..] => Ok(Refusal::not_found("").into()),
        _ => Err(not_offered(path)),
    }
}

fn write(caller: &Caller, request: &Request, path: &[&str]) -> Result<Answer, Refusal> {
    // Not all clients escape a slash in an id.
    let ["agent", kind, verb, id @ ..] = path else { return Err(not_offered(path)) };
    let id = &id.join("/");
    let change = match (*kind, *verb) {
        ("service", "register") => {
            agent::register(caller, &request.body, options::flag(request, "replace-existing-checks")? == Some(true))
        }
        ("service", "deregister") => Ok(agent::deregister(id)),
        ("service", "maintenance") => agent::set_maintenance(caller, id, options::flag(request, "enable")?),
        ("check", "register") => agent::add_check(caller, &request.body),
        ("check", "deregister") => agent::set_check(caller, id, None),
        ("check", "pass") => agent::set_check(caller, id, Some(Health::Passing)),
        ("check", "warn") => agent::set_check(caller, id, Some(Health::Warning)),
        ("check", "fail") => agent::set_check(caller, id, Some(Health::Critical)),
        ("check", "update") => agent::update_check(caller, id, &request.body),
        _ => Err(not_offered(path)),
    };
    Ok(Answer::done(Some(change?)))
}

fn not_offered(path: &[&str]) -> Refusal {
    Refusal::not_offered(match path {
        ["kv" | "txn", ..] => "Consul's key-value store; use Compose configs and secrets, or run Consul itself",
        ["session", ..] => "Consul's sessions and locks; run Consul itself if you need them",
        ["connect", ..] | [_, "connect", ..] => "Consul Connect; run Consul itself if you need this feature",
        ["catalog", "register" | "deregister"] => {
            "registration on behalf of other tasks; call /v1/agent/service/register from the task that you want \
             to register"
        }
        _ => "this Consul API endpoint",
    })
}
