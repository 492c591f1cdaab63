//! `ctl plan`: shows what applying a Compose file would do.
//!
//! Changes nothing, and any server can answer. The server simulates the apply on a copy of its state.

use proto::hint::CommandLine;
use proto::spec::{DirectoryMode, ProjectSpec};
use proto::states::ServiceChange;
use proto::{command, v1};

use super::neighbours;
use crate::args::{Format, PlanArgs};
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::notice::NoticeKind;
use crate::output::json::{self, to_json, to_yaml};
use crate::output::plan::{PlanDetail, page};
use crate::output::style::{DIM, paint};
use crate::output::{timetable, variables, volumes};
use crate::session::Session;
use crate::ship::Purpose;
use crate::ship::paths::{PathAction, PathReport};
use crate::ship::submit::{self, Prepared};

/// The JSON and YAML output.
#[derive(serde::Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    plan: json::Plan,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    paths: &'a [PathReport],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    schedules: &'a [timetable::Entry],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    variables: &'a [variables::Entry<'a>],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    obstacles: Vec<serde_json::Value>,
}

pub async fn run(session: &mut Session, args: &PlanArgs) -> Result<Exit, Failure> {
    let (loaded, client) = manifest_loader::connect(session, &args.ship.with_profiles(&args.manifest)).await?;
    let prepared =
        Box::pin(submit::prepare(session, &client, &loaded, &args.ship, Purpose::Plan, true, args.take_over)).await?;
    let answer = prepared.plan(&client, &loaded, args.prune, args.take_over).await;
    let mut answer =
        answer.inspect_err(|_| session.terminal.notices(NoticeKind::Obstacle, submit::open_paths(&prepared.paths)))?;
    answer.apply.iter_mut().for_each(|applied| prepared.omit_unselected(applied));
    omit_replicas_of_jobs(&mut answer, &prepared.spec);
    session.terminal.server_notes(answer.apply.iter().flat_map(|applied| &applied.notices));
    if !answer.compose_node.is_empty() {
        // Like the plan itself, this needs no leader.
        let snapshot = client.stale_snapshot().await.unwrap_or_default();
        let (host, project, ctl) =
            (volumes::hostname(&snapshot, &answer.compose_node), &prepared.spec.name, session.ctl());
        let text = format!(
            "the take-over first stops the Docker Compose containers on {host}, so the project is unavailable until \
             its services are ready. The containers are kept, so that `{}` can switch back to them",
            command!("{} hand-back {}", ctl, project)
        );
        session.terminal.notice(NoticeKind::TakeOver, text);
        // This needs a leader and an admin, so a plan does without it.
        session.terminal.notices(
            NoticeKind::TakeOver,
            match client.neighbours(project.as_str(), &answer.compose_node).await {
                Ok(found) => neighbours::check(found, host, args.leave_neighbours)?,
                Err(why) => vec![neighbours::unchecked(host, &why.message)],
            },
        );
    }
    show(session, &prepared, &variables::of(&loaded.variables), &answer, args.output.format)?;
    let is_nothing = is_nothing(&answer);
    let would_be_refused =
        !prepared.noted.is_empty() || prepared.paths.iter().any(|path| path.action == PathAction::Missing);
    if matches!(args.output.format, Format::Table | Format::Wide) && !is_nothing && !would_be_refused {
        suggest(session, args, answer.present_release);
    }
    let is_fine = is_nothing && answer.unplaced.is_empty();
    Ok(if args.exit_code && !is_fine { Exit::Refused } else { Exit::Done })
}

/// A service that becomes a job keeps the line, since its replicas do go away.
fn omit_replicas_of_jobs(answer: &mut v1::PlanProjectResponse, spec: &ProjectSpec) {
    let is_job = |name: &str| spec.services.iter().any(|(own, s)| own.as_str() == name && s.job.is_some());
    for difference in answer.differences.iter_mut().filter(|difference| is_job(&difference.service)) {
        difference.fields.retain(|field| field.field != "deploy.replicas" || field.before.is_some());
    }
}

fn is_nothing(answer: &v1::PlanProjectResponse) -> bool {
    let changes = answer.changes.iter().filter(|c| !c.elsewhere).count();
    !answer.apply.as_ref().is_some_and(|a| a.changed) && changes == 0 && answer.foreseen.is_empty()
}

fn show(
    session: &mut Session,
    prepared: &Prepared,
    variables: &[variables::Entry<'_>],
    answer: &v1::PlanProjectResponse,
    form: Format,
) -> Result<(), Failure> {
    let (project, paths) = (prepared.spec.name.as_str(), &prepared.paths);
    let lines: String = paths.iter().map(|one| format!("{} {}\n", one.path, one.detail)).collect();
    let lines = variables::text(variables) + &lines;
    let before = if lines.is_empty() { lines } else { lines + "\n" };
    let schedules = &timetable::of(&prepared.spec, crate::time::now_ms());
    let after = timetable::text(schedules);
    let obstacles = Vec::from_iter(prepared.noted.iter().map(|one| {
        let detail = [&one.places[..], &one.detail[..]].concat();
        serde_json::json!({"reason": one.message, "detail": detail, "hints": one.hints})
    }));
    let document = || Document { plan: json::Plan::of(project, answer), paths, schedules, variables, obstacles };
    let text = match form {
        Format::Json => to_json(&document()),
        Format::Yaml => to_yaml(&document()),
        Format::Name => {
            let applied = answer.apply.clone().unwrap_or_default();
            let changed = applied.services.iter().filter(|s| s.change() != Some(ServiceChange::Unchanged));
            changed.map(|s| format!("{project}/{}\n", s.service)).collect()
        }
        Format::Table => before + &page(project, answer, PlanDetail::Within(session.terminal.width)) + &after,
        Format::Wide => before + &page(project, answer, PlanDetail::Whole) + &after,
    };
    Ok(session.terminal.print(&text)?)
}

/// Suggests the matching `ctl apply`, with `--expect-release` to guard against concurrent changes.
fn suggest(session: &mut Session, args: &PlanArgs, present_release: u64) {
    let mut words = vec![session.ctl(), command!("apply")];
    words.extend(args.ship.services.iter().map(|service| command!("{}", service)));
    words.extend(args.ship.no_deps.then(|| command!("--no-deps")));
    words.extend(args.manifest.file.iter().map(|file| command!("-f {}", file.display())));
    words.extend(args.manifest.project.iter().map(|project| command!("-p {}", project)));
    words.extend(args.manifest.profile.iter().map(|profile| command!("--profile {}", profile)));
    words.extend(args.manifest.env_file.iter().map(|file| command!("--env-file {}", file.display())));
    let answer = |(path, mode): &(Option<String>, DirectoryMode)| match path {
        Some(path) => command!("--directory {}={}", path, mode.as_str()),
        None => command!("--directory {}", mode.as_str()),
    };
    words.extend(args.ship.directories.iter().map(answer));
    words.extend(args.ship.leave_data.iter().map(|data| command!("--leave-data {}", data)));
    words.extend(args.ship.allow.iter().map(|permission| command!("--allow {}", permission)));
    words.extend(args.ship.build.then(|| command!("--build")));
    words.extend(args.ship.no_build.then(|| command!("--no-build")));
    words.extend(args.prune.then(|| command!("--prune")));
    words.push(if args.take_over { command!("--take-over") } else { command!("--expect-release {}", present_release) });
    words.extend(args.leave_neighbours.then(|| command!("--leave-neighbours")));
    session.terminal.say(&format!("\n{} {}", paint(DIM, "next:"), CommandLine::from_iter(words)));
}
