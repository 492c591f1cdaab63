//! `ctl preview enable`: stores a project's policy for previews, and says what follows from it.

use std::time::Duration;

use proto::duration::age;
use proto::states::PreviewState;
use proto::{command, v1};

use crate::args::PreviewEnableArgs;
use crate::client::Client;
use crate::command::source::ask_for_previews;
use crate::exit::{Exit, Failure};
use crate::output::style::{DIM, paint};
use crate::output::table::one_line;
use crate::session::Session;

pub(super) async fn run(session: &mut Session, args: &PreviewEnableArgs) -> Result<Exit, Failure> {
    let (client, project) = (session.client().await?, &args.project);
    let known = policy(&client, project).await?.settings.unwrap_or_default();
    // First, because open pull requests get their previews at once.
    let has_stored = session.terminal.can_ask && Box::pin(ask_for_previews(session, &client, project)).await?;
    let request = v1::EnablePreviewsRequest {
        request: None,
        project: project.clone(),
        settings: Some(settings(args, known)),
        replace: args.replace,
    };
    client.call(request).await?;
    let v1::PreviewPolicy { settings, group, follows_pull_requests, notices, .. } = policy(&client, project).await?;
    let v1::PreviewSettings { domain, max, expire_after_ms, idle_ms, login, seed, link, label } =
        settings.unwrap_or_default();
    if link.is_none() && (args.link.is_some() || args.label.is_some()) {
        let failure = Failure::refused("the cluster is too old for --link and --label, and has stored only the rest");
        return Err(failure.hint("upgrade it with `ctl cluster upgrade`"));
    }
    let previews = client.previews(project).await?.previews;
    let (ctl, terminal) = (session.ctl(), &mut session.terminal);
    terminal.line(&format!("previews of {project} are enabled"))?;
    let or = |text: String, otherwise: &str| if text.is_empty() { otherwise.to_owned() } else { text };
    let facts = [
        ("hosts", format!("SERVICE--{project}-NAME.{domain}")),
        ("number", format!("at most {max}")),
        ("sleep", format!("after {} without use", age(idle_ms))),
        ("expiry", format!("{} after the last apply", age(expire_after_ms))),
        ("login", or(login, "none; anybody who has a link can use that preview")),
        ("seed", or(seed.clone(), "none; volumes start empty")),
        ("link", or(link.unwrap_or_default(), "the service with a route, or else the only published web port")),
        ("label", or(label.unwrap_or_default(), "none; each pull request gets a preview")),
    ];
    facts.iter().try_for_each(|(name, text)| terminal.line(&format!("  {name:6}  {text}")))?;
    let removed = Vec::from_iter(
        previews.iter().filter(|one| one.state() == Some(PreviewState::Removing)).map(|one| one.name.as_str()),
    );
    terminal.notes((!removed.is_empty()).then(|| format!("these previews are being removed: {}", removed.join(", "))));
    terminal.notes((!seed.is_empty()).then(|| {
        format!(
            "whoever can push a branch or deploy a preview can read all data of project {seed}. A restored database \
             keeps the passwords that it has there"
        )
    }));
    terminal.notes((!has_stored).then(|| {
        format!(
            "previews get none of the variables and secrets of {project}; store theirs with `{}` and `{}`",
            command!("{} env set -p {} NAME", ctl, group),
            command!("{} secret create NAME FILE -p {}", ctl, group)
        )
    }));
    terminal.notes(notices.iter().map(|notice| one_line(notice)));
    let next = match follows_pull_requests {
        true => command!("{} preview list -p {}", ctl, project),
        false => command!("{} apply --preview pr-1 -p {}", ctl, project),
    };
    terminal.say(&format!("\n{} {next}", paint(DIM, "next:")));
    Ok(Exit::Done)
}

/// Empty if the project has none.
async fn policy(client: &Client, project: &str) -> Result<v1::PreviewPolicy, Failure> {
    Ok(client.previews(project).await?.policies.into_iter().find(|one| one.project == project).unwrap_or_default())
}

fn settings(args: &PreviewEnableArgs, known: v1::PreviewSettings) -> v1::PreviewSettings {
    let name =
        |given: &Option<String>, known| given.clone().map_or(known, |it| if it == "none" { String::new() } else { it });
    // 0 would mean the default.
    let ms = |given: Option<Duration>, known| given.map_or(known, |it| it.as_millis().clamp(1, u64::MAX.into()) as u64);
    v1::PreviewSettings {
        domain: args.domain.clone().unwrap_or(known.domain),
        max: args.max.unwrap_or(known.max),
        expire_after_ms: ms(args.expire_after, known.expire_after_ms),
        idle_ms: ms(args.sleep_after, known.idle_ms),
        login: name(&args.login, known.login),
        seed: name(&args.seed, known.seed),
        link: args.link.is_some().then(|| name(&args.link, String::new())),
        label: args.label.is_some().then(|| name(&args.label, String::new())),
    }
}
