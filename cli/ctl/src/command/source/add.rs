//! `ctl source add`: stores a source, and says what to set up at the forge.

use proto::git_refs::describe;
use proto::hint::CommandLine;
use proto::peer::OPERATORS_PORT;
use proto::source::{WEBHOOK_PATH, without_user};
use proto::states::SourceState;
use proto::{command, v1};

use super::{options, questions};
use crate::args::SourceAddArgs;
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::output::Terminal;
use crate::output::style::{DIM, paint};
use crate::session::Session;

pub(super) async fn run(session: &mut Session, args: &SourceAddArgs) -> Result<Exit, Failure> {
    let defaults = v1::SourceOptions { url: args.url.clone(), ..Default::default() };
    let mut request =
        v1::PutSourceRequest { replace: args.replace, ..options::request(&args.project, defaults, &args.options)? };
    let client = session.client().await?;
    let present = client.sources(&args.project).await?.sources.into_iter().find(|one| one.project == args.project);
    match &present {
        Some(present) if args.replace => confirm_replacement(session, present, args)?,
        Some(_) => {}
        None => {
            Box::pin(confirm_variables(session, &client, &args.project)).await?;
            let prune = Box::pin(offer_pruning(session, &client, args)).await?;
            request.options.iter_mut().for_each(|options| options.prune |= prune);
        }
    }
    let asks = session.terminal.can_ask && (present.is_none() || args.replace);
    let may_choose = args.options.file.is_empty() && args.options.path.is_none();
    let has_key = present.as_ref().is_some_and(|present| !present.deploy_key.is_empty());
    let waits_for_key = asks && !has_key && !args.url.trim().starts_with("http");
    let answer = match (asks, waits_for_key) {
        (false, _) => options::send(&mut session.terminal, &client, request).await?,
        (true, false) => Box::pin(ask_and_send(session, &client, request, may_choose)).await?,
        (true, true) => Box::pin(ask_after_key(session, &client, request, may_choose)).await?,
    };
    let has_previews = async {
        client.previews(&args.project).await.is_ok_and(|all| all.policies.iter().any(|one| one.project == args.project))
    };
    if asks && has_previews.await {
        Box::pin(questions::ask_for_previews(session, &client, &args.project)).await?;
    }
    let (source, project, ctl) = (answer.source.unwrap_or_default(), &args.project, session.ctl());
    let v1::SourceOptions { branch, url, .. } = source.options.clone().unwrap_or_default();
    let terminal = &mut session.terminal;
    terminal.line(&format!("{project} is deployed from {} of {}", describe(&branch), without_user(&url)))?;
    present.iter().for_each(|before| note_lost_statuses(terminal, before, &source));
    if SourceState::parse(&source.state) == Some(SourceState::Paused) {
        terminal.notes([format!("{}; {}", source.cause, source.next)]);
    }
    if !waits_for_key {
        show_keys(terminal, &source)?;
    }
    let url = match source.webhook_url.as_str() {
        "" => format!(
            "https://HOST{WEBHOOK_PATH}{project}, after `{ctl} console publish HOST`; a forge that trusts the \
             cluster's CA can use a server's port {OPERATORS_PORT}"
        ),
        url => url.to_owned(),
    };
    terminal.line("\nThe branch is polled every minute. To deploy at once, add a webhook for pushes:")?;
    terminal.line(&format!("  URL     {url}\n  secret  {}", answer.webhook_secret))?;
    let next = match source.deploy_key.is_empty() {
        true => command!("{} source logs {} --follow", ctl, project),
        false => command!("{} source sync {}", ctl, project),
    };
    terminal.say(&format!("\n{} {next}", paint(DIM, "next:")));
    Ok(Exit::Done)
}

async fn ask_and_send(
    session: &mut Session,
    client: &Client,
    mut request: v1::PutSourceRequest,
    may_choose: bool,
) -> Result<v1::PutSourceResponse, Failure> {
    let has_stored = Box::pin(questions::ask(session, client, &mut request, may_choose)).await?;
    options::send(&mut session.terminal, client, request).await.map_err(|failure| match has_stored {
        true => failure.hint("the variables and permissions of your answers were stored before that, and are kept"),
        false => failure,
    })
}

/// Only a stored source has a deploy key. It is paused meanwhile, so that it deploys nothing without the answers.
async fn ask_after_key(
    session: &mut Session,
    client: &Client,
    request: v1::PutSourceRequest,
    may_choose: bool,
) -> Result<v1::PutSourceResponse, Failure> {
    let project = request.project.clone();
    let first = options::send(&mut session.terminal, client, request.clone()).await?.source.unwrap_or_default();
    client.steer_source(&project, v1::SteerSourceAction::Pause).await?;
    show_keys(&mut session.terminal, &first)?;
    session.ask("\nPress Enter when the repository has the key.");
    let resume = command!("{} source resume {}", session.ctl(), project);
    let request = v1::PutSourceRequest { replace: true, ..request };
    let mut answer = Box::pin(ask_and_send(session, client, request, may_choose)).await.map_err(|failure| {
        failure.hint(format!(
            "the source is stored and paused; repeat the command with --replace, and then run `{resume}`"
        ))
    })?;
    if SourceState::parse(&first.state) != Some(SourceState::Paused) {
        client.steer_source(&project, v1::SteerSourceAction::Resume).await?;
        answer.source = client.sources(&project).await?.sources.into_iter().find(|one| one.project == project);
    }
    Ok(answer)
}

/// The first attempt begins at once, and would replace what came from `.env` with the Compose file's defaults.
async fn confirm_variables(session: &mut Session, client: &Client, project: &str) -> Result<(), Failure> {
    let Ok(Some(present)) = client.deployment(project).await else { return Ok(()) };
    if present.release.is_none() || present.settings.is_some_and(|settings| !settings.variables.is_empty()) {
        return Ok(());
    }
    let import = command!("{} env import .env -p {}", session.ctl(), project);
    session.terminal.notes([format!(
        "project {project} runs, but stores no variables. If you have applied it with a `.env` that is not in the \
         repository, the source will use the Compose file's defaults instead; run `{import}` first"
    )]);
    match session.terminal.can_ask && !session.agrees("Add the source without stored variables?") {
        true => Err(Failure::refused("no source was added")),
        false => Ok(()),
    }
}

async fn offer_pruning(session: &mut Session, client: &Client, args: &SourceAddArgs) -> Result<bool, Failure> {
    let is_open = session.terminal.can_ask && !args.options.prune && !args.options.no_prune;
    Ok(is_open
        && options::can_prune(client, &args.project).await?
        && session.agrees("Remove a service when a commit renames or drops it? No volume is ever deleted."))
}

fn confirm_replacement(
    session: &mut Session,
    present: &v1::SourceSummary,
    args: &SourceAddArgs,
) -> Result<(), Failure> {
    let dropped = options::dropped(present.options.clone().unwrap_or_default(), &args.options);
    if dropped.is_empty() {
        return Ok(());
    }
    let (dropped, set) = (CommandLine::from_iter(dropped), command!("{} source set {}", session.ctl(), args.project));
    session
        .terminal
        .notes([format!("--replace drops these options: {dropped}. To change only some options, use `{set}`")]);
    match session.terminal.can_ask && !session.agrees("Deploy without them?") {
        true => Err(Failure::refused("the source was not changed")),
        false => Ok(()),
    }
}

pub(super) fn note_lost_statuses(terminal: &mut Terminal, before: &v1::SourceSummary, now: &v1::SourceSummary) {
    let text = "the status token was dropped with its forge, so commits get no statuses, and pull requests no previews";
    terminal.notes((before.posts_statuses && !now.posts_statuses).then_some(text));
}

pub(super) fn show_keys(terminal: &mut Terminal, source: &v1::SourceSummary) -> Result<(), Failure> {
    if !source.deploy_key.is_empty() {
        terminal
            .line(&format!("\nAdd this deploy key to the repository, with read access:\n  {}", source.deploy_key))?;
        terminal.line("\nCompare the host's keys with those that your forge publishes:")?;
        source.host_keys.iter().try_for_each(|key| terminal.line(&format!("  {key}")))?;
    }
    Ok(())
}
