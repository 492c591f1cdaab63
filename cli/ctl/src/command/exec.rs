//! `ctl exec` and `ctl attach`: a new process in a running container, or the container's own.

use std::io::{self, IsTerminal};

use proto::streams::Action;
use proto::v1;

use crate::args::{AttachArgs, ExecArgs, InProject, ProcessArgs};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::name::{self, ResolvedName};
use crate::output::style::{DIM, paint};
use crate::session::Session;
use crate::tty::{self, ProcessOwner};

pub async fn run(session: &mut Session, args: &ExecArgs) -> Result<Exit, Failure> {
    let command = command(session, &args.process, &args.command)?;
    let (client, name) = find(session, &args.scope, &args.name).await?;
    let stream = client.open_stream(&name, Action::Exec(command)).await?;
    match tty::join(stream, ProcessOwner::Ctl).await {
        Err(cut) if cut.exit == Exit::TimedOut => Err(cut.hint(
            "the command's result is unknown, so check what it did before you run it again. The node \
             normally terminates a command whose connection is lost",
        )),
        end => Ok(end?.exit()),
    }
}

pub async fn attach(session: &mut Session, args: &AttachArgs) -> Result<Exit, Failure> {
    let (client, name) = find(session, &args.scope, &args.name).await?;
    let stream = client.open_stream(&name, Action::Attach(v1::AttachAction { stdin: !args.no_stdin })).await?;
    let v1::StreamReady { task, terminal, stdin, .. } = &stream.ready;
    let keys = if *terminal && *stdin && io::stdin().is_terminal() { "Ctrl-P Ctrl-Q" } else { "Ctrl-C" };
    let part = if *stdin { "" } else { "the output of " };
    session
        .terminal
        .say(&paint(DIM, &format!("attached to {part}{task}; press {keys} to detach and leave it running")));
    let end = tty::join(stream, ProcessOwner::Service).await?;
    if matches!(end, tty::ConsoleEnd::Left(_)) && session.terminal.live {
        session.terminal.say("");
    }
    Ok(end.exit())
}

/// Connects, and resolves a service or slot.
pub(super) async fn find(
    session: &mut Session,
    scope: &InProject,
    text: &str,
) -> Result<(Client, ResolvedName), Failure> {
    name::parse(text)?;
    let scope = manifest_loader::scope(session, scope);
    let client = session.client().await?;
    let found = name::find(text, &scope, &client.snapshot("", 0).await?)?;
    Ok((client, found))
}

/// As under Compose, a terminal and piped input need no flag. Keys are left to the pager in `ctl exec ... | less`.
pub(super) fn command(session: &Session, args: &ProcessArgs, words: &[String]) -> Result<v1::ExecAction, Failure> {
    let is_typed = io::stdin().is_terminal();
    let terminal = args.tty || !args.no_tty && is_typed && io::stdout().is_terminal();
    let mut command = v1::ExecAction {
        command: words.to_vec(),
        stdin: args.interactive || !is_typed || io::stdout().is_terminal(),
        terminal: terminal.then(tty::size),
        user: args.user.clone(),
        working_dir: args.workdir.clone(),
        ..v1::ExecAction::default()
    };
    for text in &args.env {
        let from_here = || Some((text.as_str(), session.env.get(text)?.as_str()));
        match text.split_once('=').or_else(from_here) {
            Some(("", _)) => return Err(Failure::usage("-e has no variable name").hint("use the form -e NAME=VALUE")),
            Some((name, value)) => drop(command.environment.insert(name.to_owned(), value.to_owned())),
            None => {}
        }
    }
    Ok(command)
}
