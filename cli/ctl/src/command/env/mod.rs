//! `ctl env`: sets, imports, lists, removes and confirms a project's stored variables.

mod import;
mod list;
mod side_effects;

use std::collections::BTreeSet;

use compose::{CommittedEnv, Stored};
use proto::id::ProjectName;
use proto::variable::VALUE_MAX_BYTES;
use proto::{command, v1};

use crate::args::{EnvCommand, EnvProject, EnvSetArgs, ManifestArgs};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::session::Session;
use crate::stored::{self, for_whom};
use crate::{bare_dockerfile, manifest_loader};
pub use import::is_named_like_a_secret;

pub async fn run(session: &mut Session, command: &EnvCommand) -> Result<Exit, Failure> {
    let of = match command {
        EnvCommand::Set(args) => &args.of,
        EnvCommand::Import(args) => &args.of,
        EnvCommand::List(args) => &args.of,
        EnvCommand::Unset(args) => &args.of,
        EnvCommand::Confirm(of) => of,
    };
    let manifest = ManifestArgs { file: of.file.clone(), project: of.project.clone(), ..Default::default() };
    let (project, client) = (project(session, of, &manifest)?, session.client().await?);
    if let EnvCommand::List(args) = command {
        return list::run(session, &client, project.as_str(), args.output.format).await;
    }
    let mut before = manifest_loader::stored_variables(session, &client, project).await?;
    if proto::preview::parent_of_group(&before.project).is_some() {
        before.committed_env = CommittedEnv::Ignored;
    }
    let mut request = v1::ChangeVariablesRequest { project: before.project.to_string(), ..Default::default() };
    let mut details = Vec::new();
    match command {
        EnvCommand::Set(args) => {
            (request.set, request.env_file) = (values(session, args)?, args.env_file.clone().unwrap_or_default())
        }
        EnvCommand::Import(args) => {
            details = Box::pin(import::prepare(session, &client, args, &manifest, &before, &mut request)).await?;
            details.extend(import::replacements(&client, &before, &request).await?);
        }
        EnvCommand::Unset(args) => request.unset.clone_from(&args.keys),
        EnvCommand::Confirm(_) => request.confirm = true,
        EnvCommand::List(_) => {}
    }
    side_effects::check(session, &client, &manifest, &before, &request).await?;
    let is_changed = client.call(request.clone()).await?.changed;
    session.terminal.say(&summary(&request, is_changed));
    details.iter().for_each(|line| session.terminal.say(line));
    if is_changed {
        if !request.confirm {
            session.terminal.notes(consequences(&before, &request));
        }
        let when = next_deploy(&client, before.project.as_str()).await;
        session.terminal.notes([format!("the change takes effect {when}")]);
    }
    Ok(Exit::Done)
}

fn project(session: &Session, of: &EnvProject, manifest: &ManifestArgs) -> Result<ProjectName, Failure> {
    let name = match of.project.is_none() && (!of.file.is_empty() || bare_dockerfile::is_alone_in(&session.dir)) {
        true => manifest_loader::project_of(session, manifest)?,
        false => stored::project(session, of.project.as_ref())?,
    };
    name.parse::<ProjectName>().map_err(|error| Failure::usage(error.to_string()))
}

fn values(session: &mut Session, args: &EnvSetArgs) -> Result<Vec<v1::NewVariable>, Failure> {
    let variable = |key: &String| {
        let (name, value) = match key.split_once('=') {
            Some((name, value)) if args.plain => (name, value.to_owned()),
            None if args.keys.len() == 1 => (key.as_str(), typed(session, key)?),
            _ => {
                return Err(Failure::usage(
                    "a sealed value cannot be an argument, which the shell's history would keep",
                )
                .hint("pass only one KEY, and type the value or pipe it in")
                .hint("for a value that is not secret, write `--plain KEY=VALUE`"));
            }
        };
        Ok(v1::NewVariable { name: name.to_owned(), value, plain: args.plain })
    };
    args.keys.iter().map(variable).collect()
}

/// An empty value is refused: it is more often a command in the pipe that has failed.
fn typed(session: &mut Session, name: &str) -> Result<String, Failure> {
    let bytes = match crate::tty::hidden_line(|| session.terminal.say_inline(&format!("Value of {name}: "))) {
        Some(typed) => typed,
        // UTF-16 takes twice the space, and has a mark and a line ending besides. The server checks the value's size.
        None => stored::read(std::io::stdin().lock(), 2 * (VALUE_MAX_BYTES + 3), "the value")?,
    };
    value_of(&bytes)
}

fn value_of(bytes: &[u8]) -> Result<String, Failure> {
    let mut text = crate::token_text::decoded(bytes)?;
    text.truncate(stored::as_value(text.as_bytes()).len());
    if text.is_empty() {
        let failure = Failure::refused("the value is empty; nothing was stored");
        return Err(failure.hint("for an empty value, write `--plain KEY=`"));
    }
    Ok(text)
}

fn summary(request: &v1::ChangeVariablesRequest, is_changed: bool) -> String {
    let (verb, whom) = (if is_changed { "stored" } else { "no change to" }, for_whom(&request.project));
    match &request.set[..] {
        [] if request.confirm && is_changed => format!("confirmed the stored variables and secrets, {whom}"),
        [] if request.confirm => format!("there is nothing to confirm, {whom}"),
        [] => format!("removed {}, {whom}", request.unset.join(", ")),
        [one] => format!("{verb} {} ({}), {whom}", one.name, if one.plain { "plain" } else { "sealed" }),
        all => {
            format!("{verb} {} variables ({} sealed), {whom}", all.len(), all.iter().filter(|one| !one.plain).count())
        }
    }
}

fn consequences(before: &Stored, request: &v1::ChangeVariablesRequest) -> Vec<String> {
    let mut notes = Vec::new();
    let env_files = BTreeSet::from_iter(before.variables.values().flat_map(|variable| &variable.env_files));
    let has_new = request.set.iter().any(|variable| !before.variables.contains_key(&variable.name));
    if !request.env_file.is_empty() {
        let is_dotenv = request.env_file.rsplit('/').next() == Some(".env");
        let unless =
            if is_dotenv && before.committed_env != CommittedEnv::Ignored { " unless it is committed" } else { "" };
        let file = &request.env_file;
        notes.push(format!("stored variables stand in for `env_file: {file}`, so that file is not read{unless}"));
    } else if let Some(file) = env_files.first().filter(|_| has_new) {
        let option = command!("--for {}", file);
        notes.push(format!("services with `env_file: {file}` get a new variable only if you store it with `{option}`"));
    }
    if before.variables.is_empty() {
        let unless = if before.committed_env == CommittedEnv::Ignored { "" } else { " unless it is committed" };
        notes.push(format!("from now on, this project ignores `.env`{unless}; store every variable that it needs"));
    } else if before.variables.keys().all(|name| request.unset.contains(name)) {
        notes.push("the project has no stored variables left, so `.env` is read again".to_owned());
    }
    if request.set.iter().any(|one| one.name.contains("PASS") && before.variables.contains_key(&one.name)) {
        let note = "an existing database keeps its old password; if you have changed one, also change it in the \
                    database (in PostgreSQL, with `ALTER ROLE`) just before you apply";
        notes.push(note.to_owned());
    }
    notes
}

/// An apply by hand would override a Git source. A cluster that is too old to answer has no sources.
async fn next_deploy(client: &Client, project: &str) -> String {
    let sources = client.sources(project).await.map(|answer| answer.sources).unwrap_or_default();
    match sources.iter().find(|source| source.project == project) {
        Some(source) if source.running_commit.is_empty() => {
            format!(
                "with the next commit, or when `{}` deploys the newest one",
                command!("ctl source sync {}", project)
            )
        }
        Some(_) => {
            format!("with the next commit, or now with `{}`", command!("ctl source sync {} --keep-commit", project))
        }
        None => "at the next `ctl apply`".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_line_loses_its_newline() {
        for (bytes, value) in [
            (&b"word\n"[..], "word"),
            (b"word\r\n", "word"),
            (b"word\n\n", "word\n"),
            (b"\xef\xbb\xbfword", "word"),
            (b"\xff\xfep\0w\0\r\0\n\0", "pw"),
            (b"BEGIN\nkey\nEND\n", "BEGIN\nkey\nEND\n"),
            (b"one\ntwo", "one\ntwo"),
        ] {
            assert_eq!(value_of(bytes).as_deref(), Ok(value), "{bytes:?}");
        }
        for bytes in [&b"\n"[..], b"\xef\xbb\xbf\r\n", b"caf\xe9"] {
            assert!(value_of(bytes).is_err(), "{bytes:?}");
        }
    }
}
