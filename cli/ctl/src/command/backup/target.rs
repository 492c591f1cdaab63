//! `ctl backup target add` and `remove`.

use proto::{command, v1};

use super::keys;
use crate::args::TargetAddArgs;
use crate::client::copies::CopyCall;
use crate::command::volume::copy_progress::{follow, warn};
use crate::exit::{Exit, Failure};
use crate::output::timetable;
use crate::session::Session;
use crate::time::now_ms;

pub(super) async fn add(session: &mut Session, args: &TargetAddArgs) -> Result<Exit, Failure> {
    let new_file = args.new_password_file.as_ref().filter(|file| file.as_os_str() != "-");
    let file = args.password_file.as_ref().or(new_file).ok_or_else(no_password)?;
    let (state_schedule, environment) = (state_schedule(session, args)?, keys::environment(session, args)?);
    let client = session.client().await?;
    let password =
        if new_file.is_some() { keys::create_password(session, file)? } else { keys::read_password(session, file)? };
    let request = v1::PutBackupTargetRequest {
        name: args.name.clone(),
        repository: Some(v1::Repository { location: args.location.clone(), password, environment }),
        projects: args.project.clone(),
        state_keep: state_schedule.is_some().then_some(args.state_keep),
        state_schedule,
        replace: args.replace,
    };
    follow(session, &client, CopyCall::PutTarget(request)).await.map_err(|failure| match new_file {
        Some(file) => failure.hint(format!(
            "keep the new password, because the repository may already use it. If you run the command again, \
             replace --new-password-file with {}",
            command!("--password-file {}", file.display())
        )),
        None => failure,
    })?;
    session
        .terminal
        .notes(["keep the password and the storage access keys outside the cluster: no backup can be read \
             without them"]);
    if args.state_schedule.is_some() {
        session
            .terminal
            .notes(["to restore the cluster's state, you also need the seal.key file from a server; keep a copy of that file too"]);
    }
    Ok(Exit::Done)
}

fn no_password() -> Failure {
    Failure::usage(
        "specify a file for the backup repository's password: if the password were stored only \
         in the cluster, losing the cluster would make the backups unreadable",
    )
    .hint("--new-password-file FILE generates a password, and --password-file FILE reads an existing one")
}

fn state_schedule(session: &mut Session, args: &TargetAddArgs) -> Result<Option<v1::Cron>, Failure> {
    let Some(expression) = &args.state_schedule else { return Ok(None) };
    let cron = compose::read_cron(expression, args.timezone.as_deref().unwrap_or_default())
        .map_err(|error| Failure::usage(format!("invalid schedule for backups of the cluster's state: {error}")))?;
    if let Some(warning) = compose::six_fields_warning(&cron.expression) {
        warn(session, &format!("the schedule {warning}"));
    }
    if let Some(entry) = timetable::entry("backup", "of the cluster's state".to_owned(), &cron, now_ms()) {
        session.terminal.say(&entry.line());
    }
    Ok(Some((&cron).into()))
}

pub(super) async fn remove(session: &mut Session, name: &str) -> Result<Exit, Failure> {
    session.client().await?.call(v1::RemoveBackupTargetRequest { request: None, name: name.to_owned() }).await?;
    session.terminal.line(&format!("backup target {name} was removed; its repository was not changed"))?;
    Ok(Exit::Done)
}
