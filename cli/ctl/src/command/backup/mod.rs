//! `ctl backup`: backups of volumes in restic repositories. `ctl server backup` is in `command/server/backup`.

mod keys;
mod list;
mod restore;
mod target;

use proto::v1;
use serde_json::json;

use super::delete::agree;
use super::volume::copy_progress::{attempt, follow, too_old};
use crate::args::{BackupCommand, BackupSubject, DataFormat, TargetCommand};
use crate::client::copies::{CopyCall, CopyEnd};
use crate::exit::{Exit, Failure};
use crate::session::Session;

pub async fn run(session: &mut Session, command: &BackupCommand) -> Result<Exit, Failure> {
    match command {
        BackupCommand::Target(TargetCommand::Add(args)) => target::add(session, args).await,
        BackupCommand::Target(TargetCommand::List(args)) => list::targets(session, args.output.format).await,
        BackupCommand::Target(TargetCommand::Remove { name }) => target::remove(session, name).await,
        BackupCommand::List(args) => list::snapshots(session, args).await,
        BackupCommand::Restore(args) => Box::pin(restore::run(session, args)).await,
        BackupCommand::Verify { target, quick } => verify(session, target.as_deref(), *quick).await,
        BackupCommand::Adopt { yes } => adopt(session, *yes).await,
        BackupCommand::Test { subject } => {
            let BackupSubject { project, volume } = subject.clone().unwrap_or_default();
            let client = session.client().await?;
            follow(session, &client, CopyCall::Test(v1::TestBackupsRequest { project, volume })).await
        }
        BackupCommand::Run { subject, output } => {
            back_up(session, subject.clone().unwrap_or_default(), output.format).await
        }
    }
}

async fn back_up(session: &mut Session, subject: BackupSubject, format: Option<DataFormat>) -> Result<Exit, Failure> {
    let (client, BackupSubject { project, volume }) = (session.client().await?, subject);
    let call = CopyCall::Backup(v1::RunBackupRequest { project, volume, detach: false });
    session.terminal.is_diverted = format.is_some();
    let ended = attempt(session, &client, call).await;
    session.terminal.is_diverted = false;
    let result = match ended? {
        CopyEnd::Done(result) => result,
        CopyEnd::Unsupported(said) => return Err(too_old().lines([said])),
    };
    if let Some(format) = format {
        let document = json!({"kind": "Backup", "state": "done", "results": Vec::from_iter(result.lines())});
        session.terminal.print(&format.render(&document))?;
    }
    Ok(Exit::Done)
}

async fn adopt(session: &mut Session, yes: bool) -> Result<Exit, Failure> {
    let client = session.client().await?;
    agree(
        session,
        yes,
        "Is the cluster that this one was restored from gone for good? Its old snapshots will be deleted.",
    )?;
    client.call(v1::AdoptBackupsRequest::default()).await?;
    session
        .terminal
        .line("from the next scheduled backup on, `keep` also applies to the snapshots from before the restore")?;
    Ok(Exit::Done)
}

/// A damaged target does not keep the others from being checked.
async fn verify(session: &mut Session, only: Option<&str>, quick: bool) -> Result<Exit, Failure> {
    let client = session.client().await?;
    let call = |target: &str| CopyCall::Verify(v1::VerifyBackupsRequest { target: target.to_owned(), quick });
    if let Some(target) = only {
        return follow(session, &client, call(target)).await;
    }
    let targets = client.backup_targets().await?.ok_or_else(too_old)?;
    if targets.is_empty() {
        return Err(Failure::refused("there is no backup target")
            .hint("add a backup target with `ctl backup target add NAME LOCATION`"));
    }
    let mut failed = Vec::new();
    for target in targets {
        match follow(session, &client, call(&target.name)).await {
            Ok(_) => {}
            Err(failure) if failure.exit == Exit::Refused => failed.push(format!("{}: {failure}", target.name)),
            Err(failure) => return Err(failure.lines(failed)),
        }
    }
    if failed.is_empty() {
        Ok(Exit::Done)
    } else {
        Err(Failure::refused("some backup targets could not be verified").lines(failed))
    }
}
