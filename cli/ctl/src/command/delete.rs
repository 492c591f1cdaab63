//! `ctl delete`: removes a project, a service or a job, or cancels a run, and waits until it is gone.
//!
//! Asks for confirmation only on a terminal. Keeps named volumes unless `--volumes` is given.

use proto::command;
use proto::states::{PreviewState, VolumeState};

use proto::v1;

use super::set_aside::{deleted_names, say_deleted};
use crate::args::{Deletable, DeleteArgs, ManifestArgs};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::name::{self, ResolvedName, full, plural, runs};
use crate::output::style::{BOLD, DIM, paint};
use crate::output::volumes::title;
use crate::session::Session;
use crate::wait::{self, Awaited, WaitOutcome};

pub async fn run(session: &mut Session, args: &DeleteArgs) -> Result<Exit, Failure> {
    match (args.kind, &args.name, &args.file) {
        (None, _, Some(file)) => {
            let manifest = ManifestArgs { project: args.scope.project.clone(), ..ManifestArgs::of(Some(file)) };
            let name = crate::manifest_loader::project_of(session, &manifest)?;
            project(session, args, &name).await
        }
        (Some(Deletable::Project), Some(name), None) => project(session, args, name).await,
        (Some(_), Some(name), None) => service(session, args, name).await,
        _ => {
            Err(Failure::usage("specify what to delete").hint("run `ctl delete project NAME` or `ctl delete -f FILE`"))
        }
    }
}

async fn project(session: &mut Session, args: &DeleteArgs, project: &str) -> Result<Exit, Failure> {
    let client = session.client().await?;
    let snapshot = client.snapshot("", 0).await?;
    if !snapshot.projects.iter().any(|p| p.name == project) {
        let known = snapshot.projects.iter().map(|p| p.name.as_str());
        return Err(name::suggest(name::not_found("project", project), project, known, "see `ctl get projects`"));
    }
    let tasks = of_project(&snapshot, project);
    let volumes = Vec::from_iter(snapshot.volumes.iter().filter(|v| v.project == project && !v.kept));
    let also = if args.volumes && !volumes.is_empty() {
        format!(" and {} volume{} with all data", volumes.len(), plural(volumes.len() as u64))
    } else {
        String::new()
    };
    let previews = previews_of(&client, &snapshot, project).await;
    let with_previews = match previews.len() {
        0 => String::new(),
        count => format!(", and its {count} preview{} with all data", plural(count as u64)),
    };
    let (name, containers) = (paint(BOLD, project), plural(tasks as u64));
    let question = format!("Delete project {name} with {tasks} container{containers}{also}{with_previews}?");
    if !args.yes && !confirm(session, &question, "nothing was deleted")? {
        return Ok(Exit::Refused);
    }
    let gone = if args.volumes && !args.waiting.no_wait { &volumes[..] } else { &[] };
    let earlier = if gone.is_empty() { Vec::new() } else { deleted_names(&client, project).await? };
    let asked = client.delete_project(project, args.volumes).await?;
    if !args.waiting.no_wait {
        let ended = wait::until_gone(&mut session.terminal, &client, project, None, args.waiting.timeout).await?;
        let WaitOutcome::Done(last) = &ended else {
            return wait::conclude(session, ended, args.waiting.timeout, Awaited::Deletion(project));
        };
        wait::say_killed(&mut session.terminal, last, asked.revision);
    }
    session
        .terminal
        .line(&format!("project {project} {}", if args.waiting.no_wait { "is being deleted" } else { "deleted" }))?;
    // An older server leaves them running.
    if !previews.is_empty() && previews_of(&client, &snapshot, project).await.is_empty() {
        session.terminal.say(&format!("its previews are removed too: {}", previews.join(", ")));
    }
    say_deleted(session, &client, gone, &earlier).await?;
    if !(args.volumes && args.waiting.no_wait) {
        let left = client.volumes(project, false).await?.map_or(snapshot.volumes, |listed| listed.volumes);
        let is_own = |v: &&v1::Volume| match v.state() {
            _ if v.project != project => false,
            Some(VolumeState::Missing) => v.kept && v.standby.is_some(),
            state => !matches!(state, Some(VolumeState::Deleted | VolumeState::Removing)),
        };
        let mut kept = Vec::from_iter(left.iter().filter(is_own).map(title));
        kept.dedup();
        let ctl = session.ctl();
        say_kept(
            session,
            &kept,
            &format!(
                "`{}` shows what each volume contains, and `{ctl} volume remove NAME` deletes a volume",
                command!("{} volume list -p {}", ctl, project)
            ),
        );
    }
    Ok(Exit::Done)
}

/// The names of the project's previews that are not being removed.
async fn previews_of(client: &Client, snapshot: &v1::Snapshot, project: &str) -> Vec<String> {
    if !snapshot.projects.iter().any(|other| other.name.starts_with(&format!("{project}-"))) {
        return Vec::new();
    }
    let all = client.previews(project).await.unwrap_or_default().previews;
    let is_live = |one: &v1::PreviewSummary| one.parent == project && one.state() != Some(PreviewState::Removing);
    all.into_iter().filter(is_live).map(|one| one.name).collect()
}

async fn service(session: &mut Session, args: &DeleteArgs, name: &str) -> Result<Exit, Failure> {
    if args.volumes {
        return Err(Failure::usage("--volumes works only when deleting a project, which owns the volumes"));
    }
    name::parse(name)?;
    let scope = manifest_loader::scope(session, &args.scope);
    let client: Client = session.client().await?;
    let snapshot = client.snapshot("", 0).await?;
    let found = name::find(name, &scope, &snapshot)?;
    if found.slot.is_some() {
        return Err(Failure::usage(format!(
            "`{found}` is a single replica; to remove replicas, use `{}`",
            command!("ctl scale {}=N", full(&found.key))
        )));
    }
    let kind = kind_of(&found, args.kind, &snapshot)?;
    let (verb, noun, done) = match kind {
        Deletable::Run => ("Cancel", "run", "cancelled"),
        Deletable::Job => ("Delete", "job", "deleted"),
        _ => ("Delete", "service", "deleted"),
    };
    let question = format!("{verb} {noun} {}?", paint(BOLD, &found.to_string()));
    if !args.yes && !confirm(session, &question, &format!("nothing was {done}"))? {
        return Ok(Exit::Refused);
    }
    let asked = client.call(v1::DeleteServiceRequest { request: None, service: Some(found.key.clone()) }).await?;
    if !args.waiting.no_wait {
        let (project, service) = (&found.key.project, &found.key.service);
        let ended =
            wait::until_gone(&mut session.terminal, &client, project, Some(service), args.waiting.timeout).await?;
        let WaitOutcome::Done(last) = &ended else {
            return wait::conclude(session, ended, args.waiting.timeout, Awaited::Deletion(&found.to_string()));
        };
        wait::say_killed(&mut session.terminal, last, asked.revision);
    }
    session.terminal.line(&format!("{noun} {found} {}{done}", if args.waiting.no_wait { "is being " } else { "" }))?;
    if kind != Deletable::Run {
        session
            .terminal
            .say(&paint(DIM, "the next `ctl apply` recreates the service or job if it is still in the Compose file"));
    }
    Ok(Exit::Done)
}

/// What the name is. `service` may be written for all three, but `job` and `run` never delete a service.
fn kind_of(found: &ResolvedName, written: Option<Deletable>, snapshot: &v1::Snapshot) -> Result<Deletable, Failure> {
    let kind = match runs::find(snapshot, &found.key) {
        Some(run) if run.is_active() => Deletable::Run,
        Some(run) => {
            return Err(Failure::refused(format!("run {found} has already finished; its state is {}", run.status())));
        }
        None if runs::job(snapshot, &found.key).is_some() => Deletable::Job,
        None => Deletable::Service,
    };
    match written.filter(|written| *written != kind) {
        Some(Deletable::Job) => Err(name::not_found("job", &found.to_string()).hint("see `ctl get jobs`")),
        Some(Deletable::Run) => Err(name::not_found("run", &found.to_string()).hint("see `ctl get runs`")),
        _ => Ok(kind),
    }
}

fn of_project(snapshot: &v1::Snapshot, project: &str) -> usize {
    snapshot.tasks.iter().filter(|t| t.service.as_ref().is_some_and(|k| k.project == project)).count()
}

/// Says which volumes stay. `hint` says how to delete them, and what that means.
pub fn say_kept(session: &mut Session, volumes: &[String], hint: &str) {
    if !volumes.is_empty() {
        session.terminal.say(&format!("kept volume{}: {}", plural(volumes.len() as u64), volumes.join(", ")));
        session.terminal.say(&paint(DIM, hint));
    }
}

/// Asks for confirmation; true without asking if there is no terminal. Prints `otherwise` if the user declines.
pub(super) fn confirm(session: &mut Session, question: &str, otherwise: &str) -> Result<bool, Failure> {
    if !session.terminal.can_ask {
        return Ok(true);
    }
    let yes = session.agrees(question);
    if !yes {
        session.terminal.say(otherwise);
    }
    Ok(yes)
}

/// Like `confirm`, but a refusal ends the command.
pub(super) fn agree(session: &mut Session, yes: bool, question: &str) -> Result<(), Failure> {
    if crate::confinement::is_on() {
        let why = format!("nothing was changed, because a person must answer this: {question}");
        return Err(Failure::refused(why).hint("ask the user to do this with ctl in a terminal"));
    }
    if yes || confirm(session, question, "nothing was changed")? { Ok(()) } else { Err(Failure::refused("")) }
}
