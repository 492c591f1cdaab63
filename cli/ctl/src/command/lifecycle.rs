//! `ctl stop`, `ctl start` and `ctl restart`, of services or whole projects.

use std::collections::BTreeMap;

use proto::compat::versions::MAINTENANCE;
use proto::states::{ServiceChange, ServiceState};
use proto::v1::{self, LifecycleAction};

use crate::args::{LifecycleArgs, StopArgs};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::session::Session;
use crate::wait::readiness::WaitGoal;
use crate::wait::{self, Awaited, WaitOutcome, report};

pub async fn run(session: &mut Session, args: &LifecycleArgs, action: LifecycleAction) -> Result<Exit, Failure> {
    change(session, args, action, None).await
}

pub async fn stop(session: &mut Session, args: &StopArgs) -> Result<Exit, Failure> {
    change(session, &args.lifecycle, LifecycleAction::Stop, args.message.as_deref().map(str::trim)).await
}

/// The named services of each project; none if the whole project is named.
type Targets = BTreeMap<String, Vec<String>>;

/// Connects, and resolves the names.
pub(super) async fn targets(
    session: &mut Session,
    args: &LifecycleArgs,
) -> Result<(Client, v1::Snapshot, Targets), Failure> {
    let scope = manifest_loader::scope(session, &args.scope);
    if args.names.is_empty() && scope.project().is_none() {
        return Err(Failure::usage(
            "no service was specified, and no Compose file in this directory defines a project",
        )
        .hint("specify a service or a project; `ctl ps` lists them"));
    }
    let client = session.client().await?;
    let snapshot = client.snapshot("", 0).await?;
    let projects = by_project(super::logs::targets(&args.names, &scope, &snapshot)?)?;
    if args.output.format.is_some() && projects.len() > 1 {
        return Err(Failure::usage("--output supports only one project; run the command once for each project"));
    }
    Ok((client, snapshot, projects))
}

async fn change(
    session: &mut Session,
    args: &LifecycleArgs,
    action: LifecycleAction,
    message: Option<&str>,
) -> Result<Exit, Failure> {
    let (client, snapshot, projects) = targets(session, args).await?;
    let mut goals = Vec::new();
    for (project, names) in projects {
        if message.is_some() {
            check_servers(&client, &project).await?;
        }
        let request = v1::ChangeLifecycleRequest {
            request: None,
            project: project.clone(),
            services: names.clone(),
            action: action.into(),
            message: message.map(str::to_owned),
        };
        let answer = client.call(request).await?;
        session.terminal.server_notes(&answer.notices);
        let release = (action == LifecycleAction::Restart).then_some(answer.release);
        let stops = action == LifecycleAction::Stop;
        let mut goal = WaitGoal { project, revision: answer.revision, release, stops, ..WaitGoal::default() };
        for service in snapshot.services.iter().filter(|service| !service.one_off) {
            let Some(key) = service.key.as_ref().filter(|key| key.project == goal.project) else { continue };
            let is_job = service.job.is_some();
            let word = match answer.services.iter().find(|s| s.service == key.service).and_then(|s| s.change()) {
                Some(ServiceChange::Replaced) if is_job => {
                    "is a job, so nothing restarts. Runs in progress continue; cancel one with `ctl delete service RUN`"
                }
                Some(ServiceChange::Replaced) => "restarts",
                Some(ServiceChange::Updated) if stops && is_job => {
                    "is suspended: no new runs start, and waiting runs are cancelled. Runs in progress continue"
                }
                Some(ServiceChange::Updated) if is_job => "is resumed: new runs can start again",
                Some(ServiceChange::Updated) if message.is_some() && service.state() == Some(ServiceState::Stopped) => {
                    "is already stopped; its message was changed"
                }
                Some(ServiceChange::Updated) if stops => "stops",
                Some(ServiceChange::Updated) => "starts",
                _ if !names.is_empty() && !names.contains(&key.service) => continue,
                _ if stops => "is already stopped",
                _ => "is not stopped",
            };
            if args.output.format.is_none() {
                session.terminal.line(&format!("{} {word}", crate::name::full(key)))?;
            }
            goal.services.insert(key.service.clone(), service.replicas);
        }
        if let Some(format) = args.output.format {
            return Box::pin(report::after_waiting(session, &client, goal, &answer, args.waiting, format)).await;
        }
        goals.push(goal);
    }
    for goal in goals.into_iter().filter(|_| !args.waiting.no_wait) {
        let (project, revision) = (goal.project.clone(), goal.revision);
        match wait::until(&mut session.terminal, &client, goal, args.waiting.timeout).await? {
            WaitOutcome::Done(snapshot) => wait::say_killed(&mut session.terminal, &snapshot, revision),
            other => return wait::conclude(session, other, args.waiting.timeout, Awaited::Project(&project)),
        }
    }
    Ok(Exit::Done)
}

/// An older server would stop the services, and ignore the message.
async fn check_servers(client: &Client, project: &str) -> Result<(), Failure> {
    match client.deployment(project).await? {
        Some(cluster) if cluster.state_version >= MAINTENANCE => Ok(()),
        _ => Err(Failure::refused("some servers are too old for --message, so nothing was stopped")
            .hint("leave out --message, or upgrade the cluster with `ctl cluster upgrade`")),
    }
}

fn by_project(targets: Vec<v1::LogTarget>) -> Result<Targets, Failure> {
    let mut projects = Targets::new();
    for v1::LogTarget { project, service, slot } in targets {
        if let Some(slot) = slot {
            return Err(Failure::usage(format!("`{service}.{slot}` is a single replica; specify the whole service")));
        }
        projects.entry(project).or_default().push(service);
    }
    projects.values_mut().filter(|names| names.iter().any(String::is_empty)).for_each(Vec::clear);
    Ok(projects)
}
