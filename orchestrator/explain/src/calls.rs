//! The words for a call that fails, and for the restriction of egress.

use proto_model::command;
use proto_model::compat::versions::CALLS;
use proto_model::egress;
use proto_model::finding::{Finding, Level};
use proto_model::node::FEATURE_CALLS;
use proto_model::service_calls::CalleeKind;
use std::collections::BTreeSet;

use super::{Explanation, Next};
use orchestrator_engine::model::Service;
use orchestrator_engine::model::calls::{CallProblem, FailingCall};
use orchestrator_engine::outages::{is_down, sibling};
use orchestrator_engine::projection::overlay::overlay_nodes;
use orchestrator_engine::state::State;
use orchestrator_engine::words::first_few;

const NAMES_LISTED: usize = 5;

/// The cause and the next step.
pub fn describe(state: &State, service: &Service, call: &FailingCall) -> (String, String) {
    let (to, is_present) = (&call.destination, state.is_present_call(service, call));
    let has_failed_rollback = service.rollout.as_ref().is_some_and(|it| it.back.is_some() && !it.is_done());
    let [calls, asks] = match is_present {
        true if has_failed_rollback => ["the restored version called", "the restored version asked for"],
        true if state.task(call.task).is_some_and(|task| service.gave_up(task)) => ["it called", "it asked for"],
        true => ["it calls", "it keeps asking for"],
        false => ["the update called", "the update asked for"],
    };
    let (name, callee) = (&to.name, call.sibling().and_then(|name| sibling(state, service, &name)));
    let of_callee = callee.map(|callee| format!("see `{}`", command!("ctl why {}", callee.key)));
    let check = || of_callee.clone().unwrap_or_else(|| format!("check that `{to}` is the right address, and is up"));
    let is_callee_down = callee.is_some_and(|callee| is_present && is_down(state, callee, state.clock()));
    match &call.problem {
        CallProblem::OtherNetwork(other) => (
            format!(
                "{} `{to}`, but `{other}` is on another network",
                if to.kind == CalleeKind::Unresolved { asks } else { calls }
            ),
            format!("give `{}` and `{other}` a common entry in `networks`", service.key.service),
        ),
        CallProblem::NoSuchName(Some(nearest)) => (
            format!("{asks} `{name}`, but there is no such service; did you mean `{nearest}`?"),
            format!("correct the name to `{nearest}`"),
        ),
        CallProblem::NoSuchName(None) if name.contains('.') => {
            (format!("{asks} `{name}`, which does not resolve"), "check that name, if the service needs it".to_owned())
        }
        CallProblem::NoSuchName(None) => (
            format!("{asks} `{name}`, but no service on its networks has that name"),
            format!("correct the name, or add a service `{name}`"),
        ),
        CallProblem::Blocked(address) => {
            let remedy = egress::remedy(*address, to.port);
            let is_host = egress::hosts(&overlay_nodes(state)).any(|host| host == *address);
            let warning = "a port of a host may be production's, so prefer a service of the preview itself; ";
            (
                format!("{calls} `{to}`, which previews may not reach"),
                format!("{}{remedy}", if is_host { warning } else { "" }),
            )
        }
        _ if is_callee_down && callee.is_some_and(Service::is_stopped) => {
            (format!("{calls} `{to}`, but `{name}` is stopped"), check())
        }
        _ if is_callee_down => (format!("{calls} `{to}`, but `{name}` is down"), check()),
        CallProblem::ClosedPort(listening) => {
            let (instead, next) = instead(name, to.port, listening);
            (format!("{calls} `{to}`, where nothing listens; {instead}"), next.unwrap_or_else(check))
        }
        CallProblem::Refused => (format!("{calls} `{to}`, which refuses the connection"), check()),
        CallProblem::Unanswered => (format!("{calls} `{to}`, which does not answer"), check()),
    }
}

fn instead(name: &str, port: u16, listening: &[String]) -> (String, Option<String>) {
    match listening {
        [] => (format!("`{name}` listens on no TCP port"), None),
        [first, ..] if is_on_loopback(port, listening) => (
            format!("`{name}` listens on {first}, which only its own container can reach"),
            Some(format!("make `{name}` listen on 0.0.0.0")),
        ),
        // Only a place on loopback has an address.
        _ if listening.iter().all(|place| place.contains(':')) => (
            format!("`{name}` listens on {}, which only its own container can reach", listening.join(", ")),
            Some(format!("make `{name}` listen on 0.0.0.0, and call its port")),
        ),
        _ => (
            format!("`{name}` listens on {}", listening.join(", ")),
            Some(format!("call a port on which `{name}` listens")),
        ),
    }
}

/// Adds the services that call a port on which this one does not listen. If it listens there on loopback only, it is
/// the one to correct.
pub(crate) fn add_callers(told: &mut Explanation, state: &State, callee: &Service) {
    let closed =
        state.services_of(&callee.key.project).filter(|caller| caller.key != callee.key).filter_map(|caller| {
            state.failing_calls(caller).find_map(|call| match &call.problem {
                CallProblem::ClosedPort(listening)
                    if call.sibling().as_ref() == Some(&callee.key.service) && state.is_present_call(caller, call) =>
                {
                    Some((&caller.key.service, &call.destination, listening))
                }
                _ => None,
            })
        });
    for (caller, to, listening) in closed.take(NAMES_LISTED) {
        let (instead, next) = instead(&to.name, to.port, listening);
        let cause = format!("`{caller}` calls `{to}`, where nothing listens; {instead}");
        match next.filter(|_| told.next == Next::Nothing && is_on_loopback(to.port, listening)) {
            Some(next) => (told.cause, told.next) = (cause, next.into()),
            None => told.detail.push(cause),
        }
    }
}

/// A node lists that port first.
fn is_on_loopback(port: u16, listening: &[String]) -> bool {
    listening.first().is_some_and(|first| first.ends_with(&format!(":{port}")))
}

/// Those of a rolled-back update come first: its failure is what is reported, also if the restored version fails too.
pub(crate) fn in_order<'a>(state: &'a State, service: &'a Service) -> Vec<&'a FailingCall> {
    let mut all = Vec::from_iter(state.failing_calls(service));
    all.sort_by_key(|call| (!call.is_needed(), state.is_present_call(service, call)));
    all
}

/// For a snapshot: the call that most likely explains a failure, or nothing.
pub fn summary(state: &State, service: &Service) -> String {
    let first = in_order(state, service).into_iter().next().map(|call| (call, describe(state, service, call)));
    match first {
        Some((FailingCall { problem: CallProblem::Blocked(_), .. }, (cause, next))) => format!("{cause}; {next}"),
        Some((_, (cause, _))) => cause,
        None => String::new(),
    }
}

/// The nodes whose agents neither count calls nor restrict previews.
pub fn old_nodes(state: &State) -> Vec<String> {
    let old = state.nodes().filter(|node| node.is_up() && !node.info.features.contains(FEATURE_CALLS));
    old.map(|node| node.info.hostname.clone()).collect()
}

/// For `ctl doctor`: the previews and builds that reach more than the internet, although no admin has chosen that.
pub fn finding(state: &State) -> Option<Finding> {
    let old = BTreeSet::from_iter(state.unrestricted_by_age());
    if state.version() >= CALLS && !old.is_empty() {
        let text = format!(
            "the builds or previews of {} can reach the hosts' ports, private networks and a cloud's metadata service",
            first_few(old, NAMES_LISTED)
        );
        let remedy = "run `ctl cluster settings --restrict-egress true`, with --allow-egress for a private package \
                      mirror, or set it to false";
        return Some(Finding::new("egress", Level::Warning, text).remedy(remedy));
    }
    let lacking = state.nodes().filter(|node| !node.info.features.contains(FEATURE_CALLS));
    let exposed = lacking
        .filter(|node| state.tasks_on(node.info.id).any(|task| state.is_restricted_preview(&task.service.project)));
    let exposed = Vec::from_iter(exposed.map(|node| node.info.hostname.clone()));
    (!exposed.is_empty()).then(|| {
        let text = format!(
            "the previews on {} are not restricted, because the agent is too old",
            first_few(exposed, NAMES_LISTED)
        );
        Finding::new("egress", Level::Warning, text).remedy("run `ctl cluster upgrade`")
    })
}
