//! `ctl source add`: stores a source, and says what to set up at the forge.

use std::path::{Path, PathBuf};

use proto::peer::OPERATORS_PORT;
use proto::source::WEBHOOK_PATH;
use proto::states::SourceState;
use proto::{command, v1};

use crate::args::SourceAddArgs;
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::output::style::{DIM, paint};
use crate::session::Session;
use crate::stored;

/// The servers have the exact limits.
const FILE_MAX_BYTES: usize = 64 << 10;

pub(super) async fn run(session: &mut Session, args: &SourceAddArgs) -> Result<Exit, Failure> {
    let request = request(args)?;
    let client = session.client().await?;
    if !args.replace {
        Box::pin(confirm_variables(session, &client, &args.project)).await?;
    }
    let answer = client.call(request).await?;
    let (source, project, ctl) = (answer.source.unwrap_or_default(), &args.project, session.ctl());
    let terminal = &mut session.terminal;
    terminal.line(&format!("{project} is deployed from branch {} of {}", args.branch, args.url))?;
    if SourceState::parse(&source.state) == Some(SourceState::Paused) {
        terminal.notes([format!("{}; {}", source.cause, source.next)]);
    }
    if !source.deploy_key.is_empty() {
        terminal
            .line(&format!("\nAdd this deploy key to the repository, with read access:\n  {}", source.deploy_key))?;
        terminal.line("\nCompare the host's keys with those that your forge publishes:")?;
        source.host_keys.iter().try_for_each(|key| terminal.line(&format!("  {key}")))?;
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
    match session.terminal.can_ask && !session.agrees("Deploy the branch now?") {
        true => Err(Failure::refused("no source was added")),
        false => Ok(()),
    }
}

fn request(args: &SourceAddArgs) -> Result<v1::PutSourceRequest, Failure> {
    let files = [&args.token_file, &args.status_token_file, &args.ca, &args.host_key_file];
    if files.iter().filter(|file| file.as_deref() == Some(Path::new("-"))).count() > 1 {
        return Err(Failure::usage("only one option can read standard input"));
    }
    let [token, status_token, ca, host_keys] = files.map(read);
    let options = v1::SourceOptions {
        url: args.url.clone(),
        branch: args.branch.clone(),
        directory: args.path.clone().unwrap_or_default(),
        files: args.file.clone(),
        profiles: args.profile.clone(),
        directory_modes: args.directories.clone(),
        forge: args.forge.clone().unwrap_or_default(),
        api_url: args.api_url.clone().unwrap_or_default(),
        checks: args.wait_for.clone(),
    };
    Ok(v1::PutSourceRequest {
        request: None,
        project: args.project.clone(),
        options: Some(options),
        token: token?,
        status_token: status_token?,
        ca: ca?,
        host_keys: host_keys?,
        allow_http: args.allow_http,
        replace: args.replace,
    })
}

fn read(file: &Option<PathBuf>) -> Result<String, Failure> {
    let Some(path) = file else { return Ok(String::new()) };
    let bytes = stored::read_file(Path::new(""), path, FILE_MAX_BYTES)?;
    Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
}
