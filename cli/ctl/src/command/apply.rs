//! `ctl apply`: create or change a project from its Compose file, and wait until it runs.
//!
//! Nothing is sent before the whole manifest is known to be good. Also called by `dev`.

use super::take_over;
use std::collections::BTreeSet;

use compose::Loaded;
use proto::id::ServiceName;
use proto::release_source::ReleaseSource;
use proto::spec::{DependencyCondition, HealthSpec, ProjectSpec, RestartPolicy, ServiceSpec};
use proto::states::{ServiceChange, ServiceState};
use proto::{command, v1};

use crate::args::{ApplyArgs, DataFormat, ManifestArgs, ShipArgs, Waiting};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::notice::NoticeKind;
use crate::output::notices::Brevity;
use crate::output::style::{BOLD, DIM, GOOD, MOVING, paint};
use crate::output::{data_notes, jobs, views};
use crate::session::Session;
use crate::ship::{Purpose, submit};
use crate::wait::readiness::{ONCE_MS, WaitGoal};
use crate::wait::{self, Awaited, WaitOutcome, report};
use crate::{checkout, manifest_loader, preview_loader};

pub async fn run(session: &mut Session, args: &ApplyArgs) -> Result<Exit, Failure> {
    if args.dry_run {
        return super::plan::run(session, &args.plan()).await;
    }
    session.terminal.brevity = Brevity::of_apply(!args.notes && args.output.format.is_none());
    let manifest = args.ship.with_profiles(&args.manifest);
    let (loaded, client, preview_id) = match &args.preview {
        Some(name) => Box::pin(open_preview(session, &manifest, name, args.waiting)).await?,
        None => manifest_loader::connect(session, &manifest).await.map(|(loaded, client)| (loaded, client, None))?,
    };
    // Before the build, during which the user may go on working.
    let source = checkout::source(&loaded.dir, &session.env, args.message.as_deref().unwrap_or_default());
    let asked = ApplyOptions {
        waiting: args.waiting,
        prune: args.prune || preview_id.is_some() && args.ship.services.is_empty(),
        preview_id,
        expected_release: args.expect_release,
        after: args.output.format.map_or(After::Return, After::Report),
        cluster_since_unix_ms: None,
    };
    if !args.take_over {
        // An image that has the name already is production's, or another branch's.
        let build = args.ship.build || preview_id.is_some() && !args.ship.no_build;
        return Box::pin(send(session, &client, loaded, &ShipArgs { build, ..args.ship.clone() }, source, asked)).await;
    }
    let (spec, answer, retired) = Box::pin(take_over::begin(session, &client, loaded, args, source)).await?;
    match Box::pin(await_release(session, &client, &spec, &answer, asked)).await {
        Ok(exit) => Ok(retired.explain(session, exit)),
        Err(failure) => Err(Box::pin(retired.undo(session, &client, answer.release, failure)).await),
    }
}

async fn open_preview(
    session: &mut Session,
    manifest: &ManifestArgs,
    name: &str,
    waiting: Waiting,
) -> Result<(Loaded, Client, Option<u64>), Failure> {
    let options = manifest_loader::options(session, manifest)?;
    let parent = preview_loader::parent(&options)?;
    let project = proto::preview::project_of(&parent, name).map_err(Failure::usage)?;
    let client = session.client().await?;
    wait::preview::until_removed(&mut session.terminal, &client, project.as_str(), waiting.timeout).await?;
    let id = client.open_preview(parent.as_str(), name).await?.id;
    let (loaded, _) = preview_loader::load(session, &client, options, &parent, &project).await?;
    Ok((loaded, client, Some(id)))
}

#[derive(Debug, Clone, Copy)]
pub struct ApplyOptions {
    pub waiting: Waiting,
    /// Services that the file no longer has are removed.
    pub prune: bool,
    /// The preview that the release is meant for.
    pub preview_id: Option<u64>,
    /// Fail unless this is the project's current release.
    pub expected_release: Option<u64>,
    pub after: After,
    /// The cluster's start time, if it was started just for this apply.
    pub cluster_since_unix_ms: Option<u64>,
}

/// What follows a successful apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum After {
    /// ctl exits, after suggesting a next command.
    Return,
    /// ctl follows the services' logs.
    Follow,
    /// ctl prints one document, and nothing else on stdout.
    Report(DataFormat),
}

/// Submits a manifest, waits, and shows what runs.
pub async fn send(
    session: &mut Session,
    client: &Client,
    loaded: Loaded,
    ship: &ShipArgs,
    source: Option<ReleaseSource>,
    asked: ApplyOptions,
) -> Result<Exit, Failure> {
    let prepared =
        Box::pin(submit::prepare(session, client, &loaded, ship, Purpose::Apply, asked.waiting.no_wait, false)).await?;
    if !prepared.grants.is_empty() {
        // A release that would be refused gets no grants.
        prepared.plan(client, &loaded, asked.prune, false).await?;
        prepared.grant(session, client).await?;
    }
    let ApplyOptions { prune, expected_release, .. } = asked;
    let preview_id = asked.preview_id.unwrap_or_default();
    let request = v1::ApplyProjectRequest { prune, expected_release, preview_id, ..prepared.request(session, source) };
    let mut answer = client.apply(request).await.map_err(|error| submit::locate(error, &loaded))?;
    prepared.omit_unselected(&mut answer);
    session.terminal.server_notes(&answer.notices);
    if asked.preview_id.is_some() && !asked.waiting.no_wait {
        let (project, timeout) = (prepared.spec.name.as_str(), asked.waiting.timeout);
        Box::pin(wait::preview::until_data(&mut session.terminal, client, project, timeout)).await?;
    }
    await_release(session, client, &prepared.spec, &answer, asked).await
}

async fn await_release(
    session: &mut Session,
    client: &Client,
    spec: &ProjectSpec,
    answer: &v1::ApplyProjectResponse,
    asked: ApplyOptions,
) -> Result<Exit, Failure> {
    let (waiting, mut goal) = (asked.waiting, goal(spec, answer));
    if !waiting.no_wait {
        say_awaited_exits(session, spec, answer);
        goal.services.extend(Box::pin(restarted_dependants(&client.patient(waiting.timeout), spec, answer)).await?);
    }
    if let After::Report(format) = asked.after {
        let exit = Box::pin(report::after_waiting(session, client, goal, answer, waiting, format)).await?;
        if exit == Exit::Done
            && answer.changed
            && !waiting.no_wait
            && asked.preview_id.is_none()
            && let Ok(snapshot) = client.snapshot(spec.name.as_str(), 0).await
        {
            data_notes::say(&mut session.terminal, spec, answer, &snapshot);
        }
        return Ok(exit);
    }
    say_changes(session, spec, answer)?;
    if waiting.no_wait {
        let ctl = session.ctl();
        session.terminal.say(&paint(
            DIM,
            &format!(
                "not waiting for the services to become ready; check them with `{}`",
                command!("{} ps -p {}", ctl, spec.name)
            ),
        ));
        return Ok(Exit::Done);
    }
    let goal = WaitGoal { cluster_since_unix_ms: asked.cluster_since_unix_ms, ..goal };
    let ended = wait::until(&mut session.terminal, client, goal, waiting.timeout).await?;
    if let WaitOutcome::Done(snapshot) = &ended {
        let routed = Box::pin(super::get::routes::urls(session, client, spec)).await;
        show_result(session, snapshot, &[views::urls(snapshot, client.socket().is_some()), routed].concat())?;
        if asked.preview_id.is_none() {
            data_notes::say(&mut session.terminal, spec, answer, snapshot);
        }
        wait::say_killed(&mut session.terminal, snapshot, answer.revision);
        if answer.changed && spec.services.values().any(|service| !service.routes.is_empty()) {
            Box::pin(wait::errors::warn(&mut session.terminal, client, spec.name.as_str(), answer.release)).await;
        }
        if asked.after == After::Return {
            suggest(session, spec, answer);
        }
    }
    wait::conclude(session, ended, waiting.timeout, Awaited::Project(spec.name.as_str()))
}

fn goal(spec: &ProjectSpec, answer: &v1::ApplyProjectResponse) -> WaitGoal {
    let removed: BTreeSet<String> = answer
        .services
        .iter()
        .filter(|s| s.change() == Some(ServiceChange::Removed))
        .map(|s| s.service.clone())
        .collect();
    WaitGoal {
        project: spec.name.to_string(),
        revision: answer.revision,
        release: Some(answer.release),
        services: spec
            .services
            .iter()
            .filter(|(_, s)| s.job.is_none())
            .map(|(name, s)| (name.to_string(), s.replicas))
            .collect(),
        once: spec.services.keys().filter(|name| ends(spec, name)).map(ToString::to_string).collect(),
        removed,
        stops: false,
        cluster_since_unix_ms: None,
    }
}

/// The running services outside the spec that restart with a dependency, and their replicas. If one of them fails, the
/// whole release is rolled back.
async fn restarted_dependants(
    client: &Client,
    spec: &ProjectSpec,
    answer: &v1::ApplyProjectResponse,
) -> Result<Vec<(String, u32)>, Failure> {
    let replaced = answer.services.iter().filter(|one| one.change() == Some(ServiceChange::Replaced));
    let mut names = BTreeSet::from_iter(replaced.map(|one| one.service.clone()));
    names.retain(|name| spec.services.keys().all(|own| own.as_str() != name.as_str()));
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let services = client.snapshot(spec.name.as_str(), 0).await?.services.into_iter();
    let running = services
        .filter(|s| s.job.is_none() && !matches!(s.state(), Some(ServiceState::Stopping | ServiceState::Stopped)));
    Ok(running.filter_map(|s| Some((s.key?.service, s.replicas))).filter(|(name, _)| names.contains(name)).collect())
}

/// Whether a service looks like a one-off job: no restart, ports or health check, and others await only its exit.
fn ends(spec: &ProjectSpec, name: &ServiceName) -> bool {
    let serves = |s: &ServiceSpec| {
        s.depends_on.get(name).is_some_and(|dependency| dependency.condition != DependencyCondition::Completed)
    };
    spec.services.get(name).is_some_and(|s| {
        s.restart == RestartPolicy::No && s.ports.is_empty() && !matches!(s.health, HealthSpec::Check(_))
    }) && !spec.services.values().any(serves)
}

/// A worker can look like a one-off job. One that other services wait for is certainly meant to exit.
fn say_awaited_exits(session: &mut Session, spec: &ProjectSpec, answer: &v1::ApplyProjectResponse) {
    for (name, service) in spec.services.iter().filter(|(name, _)| ends(spec, name) && is_changed(answer, name)) {
        let is_dependency = spec.services.values().any(|other| other.depends_on.contains_key(name));
        if service.job.is_none() && service.replicas > 0 && !is_dependency {
            let text = format!(
                "the apply waits up to {} s for {name} to exit, because it has `restart: \"no\"` and no ports or health \
                 check. If it is meant to keep running, give it a `healthcheck` or another restart policy",
                ONCE_MS / 1000
            );
            session.terminal.notice(NoticeKind::AwaitsExit, text);
        }
    }
}

/// One line per service, or "no change".
fn say_changes(session: &mut Session, spec: &ProjectSpec, answer: &v1::ApplyProjectResponse) -> Result<(), Failure> {
    let head = format!("{} release {}", paint(BOLD, spec.name.as_str()), answer.release);
    if !answer.changed {
        session.terminal.line(&format!("{head}: no change"))?;
        return Ok(());
    }
    session.terminal.line(&head)?;
    let width = answer.services.iter().map(|s| s.service.len()).max().unwrap_or(0);
    for change in &answer.services {
        let style = match change.change() {
            Some(ServiceChange::Created) => GOOD,
            Some(ServiceChange::Unchanged) => DIM,
            _ => MOVING,
        };
        session.terminal.line(&format!("  {:width$}  {}", change.service, paint(style, &change.change)))?;
    }
    Ok(())
}

fn show_result(session: &mut Session, snapshot: &v1::Snapshot, urls: &[(String, String)]) -> Result<(), Failure> {
    for table in [views::tasks(snapshot, false), jobs::table(snapshot, false)].iter().filter(|table| !table.is_empty())
    {
        let width = session.terminal.width;
        session.terminal.print(&format!("\n{}", table.render(width)))?;
    }
    if !urls.is_empty() {
        session.terminal.line("")?;
    }
    let width = urls.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    for (name, url) in urls {
        session.terminal.line(&format!("  {name:width$}  {}", paint(BOLD, url)))?;
    }
    Ok(())
}

/// Suggests a `ctl logs` command for the project's main service.
fn suggest(session: &mut Session, spec: &ProjectSpec, answer: &v1::ApplyProjectResponse) {
    if let Some(service) = entrance(spec, answer) {
        let ctl = session.ctl();
        session.terminal.say(&format!(
            "\n{} {}",
            paint(DIM, "next:"),
            command!("{} logs -f {}/{}", ctl, spec.name, service)
        ));
    }
}

/// The main service among those that the release has changed: the first with ports, with routes, or that stays up.
fn entrance<'a>(spec: &'a ProjectSpec, answer: &v1::ApplyProjectResponse) -> Option<&'a ServiceName> {
    let changed =
        spec.services.iter().filter(|(name, s)| s.job.is_none() && (!answer.changed || is_changed(answer, name)));
    changed.min_by_key(|(name, s)| (s.ports.is_empty(), s.routes.is_empty(), ends(spec, name))).map(|(name, _)| name)
}

fn is_changed(answer: &v1::ApplyProjectResponse, name: &ServiceName) -> bool {
    answer.services.iter().any(|s| s.service == name.as_str() && s.change() != Some(ServiceChange::Unchanged))
}
