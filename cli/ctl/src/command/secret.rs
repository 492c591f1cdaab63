//! `ctl secret`: contents that the cluster stores under a name, for `external: true` in a Compose file.

use std::ffi::OsString;
use std::process::{Command, Stdio};

use proto::limits::BLOB_MAX_BYTES;
use proto::v1;

use crate::args::{ForProjects, SecretCommand, SecretCreateArgs};
use crate::exit::{Exit, Failure};
use crate::session::Session;
use crate::stored::{self, Item, for_whom};
use crate::time::rfc3339;

pub async fn run(session: &mut Session, command: &SecretCommand) -> Result<Exit, Failure> {
    match command {
        SecretCommand::Create(args) => create(session, args).await,
        SecretCommand::Remove(args) => {
            let project = scope(session, &args.scope)?;
            let request = v1::RemoveSecretRequest { request: None, project: project.clone(), name: args.name.clone() };
            session.client().await?.call(request).await?;
            session.terminal.say(&format!("removed secret {}, {}", args.name, for_whom(&project)));
            Ok(Exit::Done)
        }
        SecretCommand::List(args) => {
            let items = |settings: v1::ProjectSettings| {
                let item = |(name, secret): (String, v1::StoredSecret)| Item {
                    name,
                    created: rfc3339(secret.created_at_unix_ms),
                    ..Item::default()
                };
                settings.secrets.into_iter().map(item).collect()
            };
            stored::list(session, args, ("SecretList", &["NAME", "PROJECT", "CREATED"]), items).await
        }
    }
}

fn scope(session: &Session, args: &ForProjects) -> Result<String, Failure> {
    if args.all_projects { Ok(String::new()) } else { stored::project(session, args.project.as_ref()) }
}

async fn create(session: &mut Session, args: &SecretCreateArgs) -> Result<Exit, Failure> {
    let project = scope(session, &args.scope)?;
    let content = match &args.file {
        Some(path) => stored::read_file(&session.dir, path, BLOB_MAX_BYTES)?.to_vec(),
        None => output_of(&args.command)?,
    };
    let request = v1::PutSecretRequest {
        request: None,
        project: project.clone(),
        name: args.name.clone(),
        content,
        replace: args.replace,
    };
    let verb = if session.client().await?.call(request).await?.changed { "stored" } else { "no change to" };
    session.terminal.say(&format!("{verb} secret {}, {}", args.name, for_whom(&project)));
    Ok(Exit::Done)
}

/// Unlike a pipe, this stores nothing of a command that fails half way.
fn output_of(words: &[OsString]) -> Result<Vec<u8>, Failure> {
    let (program, arguments) =
        words.split_first().ok_or_else(|| Failure::usage("specify a file, or a command after `--`"))?;
    let name = program.to_string_lossy();
    let failed =
        |why: &dyn std::fmt::Display| Failure::refused(format!("`{name}` has failed, so nothing was stored: {why}"));
    let mut child = Command::new(program).args(arguments).stdout(Stdio::piped()).spawn().map_err(|e| failed(&e))?;
    let output =
        child.stdout.take().map(|stdout| stored::read(stdout, BLOB_MAX_BYTES, &format!("the output of `{name}`")));
    let status = child.wait().map_err(|e| failed(&e))?;
    match output.filter(|output| status.success() || output.is_err() && status.code().is_none()) {
        Some(output) => Ok(stored::as_value(&output?).to_vec()),
        None => Err(failed(&status)),
    }
}
