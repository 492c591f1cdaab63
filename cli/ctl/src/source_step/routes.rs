//! Keeps an attempt from succeeding while a host name of its project leads nowhere.

use std::time::Duration;

use proto::id::ProjectName;
use proto::states::RouteState;
use proto::{command, v1};
use tokio::time::{Instant, sleep};

use crate::bare_dockerfile::is_of_file;
use crate::client::Client;
use crate::exit::Failure;
use crate::output::Terminal;

/// An agent has reported by then whether a ready task listens on its route's port.
const REPORTED_WITHIN: Duration = Duration::from_secs(5);
/// The leader reads it from the image of a ready task. A route that only redirects never has one.
const PORT_KNOWN_WITHIN: Duration = Duration::from_secs(15);
/// A task without a health check is ready at once, and may need this long to start.
const LISTENS_WITHIN: Duration = Duration::from_secs(90);
const ASK_EVERY: Duration = Duration::from_secs(1);

pub(super) async fn until_served(
    terminal: &mut Terminal,
    client: &Client,
    project: &ProjectName,
    step: &v1::DeployStep,
) -> Result<(), Failure> {
    let (began, mut has_said) = (Instant::now(), false);
    let mut ports_known_at = began;
    loop {
        let routes = client.gateway(project.as_str(), "").await?.routes;
        let awaits_port =
            |it: &v1::RouteStatus| it.port == 0 && it.ready_tasks > 0 && it.state() == Some(RouteState::Pending);
        if routes.iter().any(awaits_port) && began.elapsed() < PORT_KNOWN_WITHIN {
            ports_known_at = Instant::now();
        }
        match routes.iter().find(|route| leads_nowhere(route)) {
            None if routes.is_empty() || ports_known_at.elapsed() >= REPORTED_WITHIN => return Ok(()),
            None => {}
            Some(route) if !may_be_starting(route) || began.elapsed() >= LISTENS_WITHIN => {
                return Err(unserved(route, if step.parent.is_empty() { project.as_str() } else { &step.parent }));
            }
            Some(route) if !std::mem::replace(&mut has_said, true) => {
                terminal.say(&format!("waiting for {}: {}", route.urls.join(", "), route.cause));
            }
            Some(_) => {}
        }
        sleep(ASK_EVERY).await;
    }
}

/// A service may be stopped or asleep on purpose, and the routes of labels may be meant for another proxy. Those of
/// `x-wherry` are named `http-N`.
fn leads_nowhere(route: &v1::RouteStatus) -> bool {
    match route.state() {
        Some(RouteState::Unavailable) => route.ready_tasks > 0,
        Some(RouteState::Inactive) => !is_of_file(route) || route.name.starts_with("http-"),
        _ => false,
    }
}

fn may_be_starting(route: &v1::RouteStatus) -> bool {
    route.port != 0 && route.state() == Some(RouteState::Unavailable)
}

fn unserved(route: &v1::RouteStatus, source: &str) -> Failure {
    let failure = Failure::refused(format!("it runs, but {} does not answer: {}", route.urls.join(", "), route.cause));
    if route.state() == Some(RouteState::Inactive) {
        let set = command!("ctl source set {} --host SERVICE:PORT=HOST", source);
        return failure.hint(&route.next).hint(format!("if {source} publishes that port, an admin can run `{set}`"));
    }
    let service = route.service.as_ref().map_or("SERVICE", |key| &key.service);
    let target = format!("{service}:PORT");
    let hint = match route.name.as_str() {
        "preview" => format!(
            "an admin can choose the port with `{}`",
            command!("ctl preview enable {} --link {}", source, target)
        ),
        name if name.starts_with("source-") => {
            format!(
                "an admin can give the port with `{}`",
                command!("ctl source set {} --host {}", source, format!("{target}=HOST"))
            )
        }
        _ => "correct the route's port".to_owned(),
    };
    let slow = may_be_starting(route).then_some("if it only starts slowly, give it a health check");
    slow.into_iter().fold(failure.hint(hint), Failure::hint)
}
