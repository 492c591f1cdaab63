//! `ctl update-images`: installs the images that a project's tags point to now. It needs no Compose file.

use std::collections::{BTreeMap, BTreeSet};

use proto::states::{ImageState, ServiceState};
use proto::{command, v1};

use super::delete::agree;
use super::volume::copy_progress::warn;
use crate::args::{LifecycleArgs, UpdateImagesArgs};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::output::table::one_line;
use crate::session::Session;
use crate::wait::readiness::WaitGoal;
use crate::wait::{self, Awaited, WaitOutcome, report};

pub async fn run(session: &mut Session, args: &UpdateImagesArgs) -> Result<Exit, Failure> {
    let (client, _, projects) = super::lifecycle::targets(session, &args.targets).await?;
    let mut left = Vec::new();
    for (project, services) in projects {
        let exit = Box::pin(update(session, &client, args, project, &services, &mut left)).await?;
        if exit != Exit::Done {
            return Ok(exit);
        }
    }
    match left.is_empty() {
        true => Ok(Exit::Done),
        false => Err(Failure::refused("not all images are up to date").lines(left).hint("see `ctl get images`")),
    }
}

/// No `services` means all. Adds a line to `left` for each image that is not known to be up to date afterwards.
async fn update(
    session: &mut Session,
    client: &Client,
    args: &UpdateImagesArgs,
    project: String,
    services: &[String],
    left: &mut Vec<String>,
) -> Result<Exit, Failure> {
    let mut images = client.call(v1::CheckImagesRequest { project: project.clone() }).await?.images;
    images.retain(|image| services.is_empty() || image.services.iter().any(|name| services.contains(name)));
    if images.is_empty() {
        return Err(Failure::refused(format!("{project} has no such images to update; a preview never has any")));
    }
    let (chosen, others) = choose(session, args, &images);
    left.extend(others.iter().map(|line| format!("{project}: {line}")));
    let risks = Vec::from_iter(chosen.iter().filter(|image| !image.risk.is_empty()));
    risks.iter().for_each(|image| warn(session, &one_line(&format!("{}: {}", image.image, image.risk))));
    if !risks.is_empty() {
        agree(session, args.yes, "Update all the same?")?;
    }
    let answer = if chosen.is_empty() {
        let now = client.snapshot(&project, 0).await?;
        let release = now.projects.iter().find(|known| known.name == project).map_or(0, |known| known.release);
        v1::ApplyProjectResponse { revision: now.revision, release, ..Default::default() }
    } else {
        session
            .terminal
            .say(&format!("{project}: pulling the newer images, and backing up the volumes that have `backup`"));
        let images = chosen.iter().map(|image| (image.image.clone(), image.latest_digest.clone())).collect();
        client.call(v1::UpdateImagesRequest { project: project.clone(), images, retry: args.retry }).await?
    };
    session.terminal.server_notes(&answer.notices);
    // A repeated request changes nothing, although its first attempt has made a release.
    let awaited = images.iter().filter(|image| chosen.contains(image) || image.state == ImageState::Updating.as_str());
    let awaited = BTreeSet::from_iter(awaited.flat_map(|image| &image.services));
    Box::pin(follow(session, client, &args.targets, &project, &answer, &awaited)).await
}

/// The images to install, and a line for each other one that is not known to be up to date.
fn choose<'a>(
    session: &mut Session,
    args: &UpdateImagesArgs,
    images: &'a [v1::ImageStatus],
) -> (Vec<&'a v1::ImageStatus>, Vec<String>) {
    let (mut chosen, mut left) = (Vec::new(), Vec::new());
    for image in images {
        let line = |text: &str| one_line(&format!("{}: {text}", image.image));
        match ImageState::parse(&image.state) {
            Some(ImageState::Behind) => chosen.push(image),
            Some(ImageState::Rejected) if args.retry => chosen.push(image),
            Some(ImageState::Skipped) => session.terminal.say(&line(&format!("skipped, because {}", image.detail))),
            Some(ImageState::Current) if image.has_exact_version => {
                session.terminal.say(&line("up to date; newer version tags are not looked for"));
            }
            Some(ImageState::Current) => session.terminal.say(&line("up to date")),
            Some(ImageState::Updating) => session.terminal.say(&line(&image.detail)),
            _ => left.push(line(&image.detail)),
        }
    }
    (chosen, left)
}

async fn follow(
    session: &mut Session,
    client: &Client,
    args: &LifecycleArgs,
    project: &str,
    answer: &v1::ApplyProjectResponse,
    awaited: &BTreeSet<&String>,
) -> Result<Exit, Failure> {
    let now = client.snapshot(project, 0).await?;
    let started =
        now.services.iter().filter(|s| !matches!(s.state(), Some(ServiceState::Stopped | ServiceState::Stopping)));
    let replicas = started.filter_map(|service| Some((service.key.clone()?.service, service.replicas)));
    let services: BTreeMap<_, _> = replicas.filter(|(name, _)| awaited.contains(name)).collect();
    let untried =
        awaited.iter().filter(|name| answer.changed && services.get(name.as_str()).is_none_or(|count| *count == 0));
    session.terminal.notes(untried.map(|name| format!("`{name}` does not run now, so its new image is not tried yet")));
    let (revision, release) = (answer.revision, Some(answer.release));
    let goal = WaitGoal { project: project.to_owned(), revision, release, services, ..WaitGoal::default() };
    if let Some(format) = args.output.format {
        return Box::pin(report::after_waiting(session, client, goal, answer, args.waiting, format)).await;
    }
    session.terminal.line(&match answer.changed {
        true => format!("{project} has newer images as release {}", answer.release),
        false => format!("{project} is unchanged at release {}", answer.release),
    })?;
    if args.waiting.no_wait || goal.services.is_empty() {
        return Ok(Exit::Done);
    }
    let ended = wait::until(&mut session.terminal, client, goal, args.waiting.timeout).await?;
    if answer.changed && matches!(ended, WaitOutcome::Done(_)) {
        Box::pin(wait::errors::warn(&mut session.terminal, client, project, answer.release)).await;
    }
    let mut concluded = wait::conclude(session, ended, args.waiting.timeout, Awaited::Project(project));
    // No apply helps, and the image's state names the backup.
    if let Some(failure) = concluded.as_mut().err().filter(|failure| failure.exit == Exit::RolledBack) {
        let now = client.call(v1::GetImagesRequest { project: project.to_owned() }).await.unwrap_or_default().images;
        let rejected = now.iter().filter(|image| image.state == ImageState::Rejected.as_str());
        let hints = rejected.map(|image| one_line(&format!("{}: {}", image.image, image.detail)));
        failure.hints = hints.chain([format!("see `{}`", command!("ctl why {}", project))]).collect();
    }
    concluded
}
