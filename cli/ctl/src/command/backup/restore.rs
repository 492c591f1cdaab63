//! `ctl backup restore`: shows the snapshots that `proto::copies` has chosen, asks, and has the cluster restore one after the other.

use proto::copies::choice::{Operator, Refusal, choose};
use proto::copies::restore::{self, Restore};
use proto::copies::{moment, short_id};
use proto::hint::CommandLine;
use proto::v1::{self, BackupSnapshot};

use super::list::{local_time, table};
use crate::args::BackupRestoreArgs;
use crate::client::copies::CopyCall;
use crate::command::delete::agree;
use crate::command::volume::copy_progress::{follow, warn};
use crate::command::volume::{ready_node, until_users_run};
use crate::exit::{Exit, Failure};
use crate::session::Session;

pub(super) async fn run(session: &mut Session, args: &BackupRestoreArgs) -> Result<Exit, Failure> {
    let at_unix_ms = crate::moment::unix_ms(&args.at);
    if at_unix_ms.is_some() && args.subject.volume.is_empty() {
        let failure = Failure::usage("--at works with only one volume, which holds a PostgreSQL database");
        return Err(failure.hint(format!("specify it, such as {}/pgdata", args.subject.project)));
    }
    session.terminal.notes(args.at.as_ref().and_then(|at| at.note.clone()));
    let client = session.client().await?;
    let before = client.snapshot("", 0).await?;
    let to_node = args.to.as_deref().map(|name| ready_node(name, &before)).transpose()?.unwrap_or_default().id;
    let snapshot = args.snapshot.clone().unwrap_or_default();
    let list = args.subject.list_request(args.target.as_deref());
    let listed = client.call(v1::ListBackupsRequest { snapshot, without_spans: at_unix_ms.is_none(), ..list }).await?;
    let mut asked = v1::PlanRestoreRequest {
        project: args.subject.project.clone(),
        volume: args.subject.volume.clone(),
        snapshot: args.snapshot.clone(),
        from: args.from.clone(),
    };
    // A server that would ignore the time lists no spans, so it is never asked to restore.
    let chosen = match at_unix_ms {
        Some(at) => {
            let base = moment::choose(&asked, at, &listed, local_time).map_err(failure_of)?;
            asked.snapshot = Some(base.id.clone());
            vec![base]
        }
        None => choose(session, &asked, &listed, &before).map_err(failure_of)?,
    };
    let (project, keys) = destination(args, &chosen)?;
    session.terminal.say(table(&chosen, false).render(None).trim_end());
    if let Some(at) = at_unix_ms {
        session.terminal.say(&format!("The write-ahead log is then replayed up to {}.", local_time(at)));
    }
    let planned = Restore { asked: &asked, chosen: &chosen, cluster: &before, is_in_place: args.rename.is_none() };
    for warning in planned
        .warnings(&listed.backups)
        .map_err(|why| failure_of(why).lines(of_predecessor(&chosen, &listed.backups)))?
    {
        warn(session, &warning);
    }
    agree(session, args.yes, &restore::question(&project, &keys))?;
    let rename = args.rename.clone().unwrap_or_default();
    for (index, one) in chosen.iter().enumerate() {
        let request = v1::RestoreBackupRequest {
            to_node: to_node.clone(),
            as_project: rename.project.clone(),
            as_volume: rename.volume.clone(),
            at_unix_ms,
            ..restore::request(one)
        };
        let restored = follow(session, &client, CopyCall::Restore(request)).await;
        let later = chosen[index + 1..].iter().flat_map(|later| later.volumes.keys());
        restored.map_err(|failure| failure.lines(later.map(|key| format!("{project}/{key} was not restored"))))?;
    }
    // After a restore to a time, the cluster takes a new backup by itself.
    if let Some(warning) = planned.warning_afterwards(&session.ctl()).filter(|_| at_unix_ms.is_none()) {
        warn(session, &warning);
    }
    if !before.projects.iter().any(|known| known.name == project) {
        session
            .terminal
            .say(&format!("next: run `{} apply` to start project {project} with the restored data", session.ctl()));
        return Ok(Exit::Done);
    }
    until_users_run(session, &client, &before, &project, &keys).await
}

/// The project and the keys of the volumes that are written.
fn destination(args: &BackupRestoreArgs, chosen: &[BackupSnapshot]) -> Result<(String, Vec<String>), Failure> {
    let keys = Vec::from_iter(chosen.iter().flat_map(|one| one.volumes.keys().cloned()));
    let project = &args.subject.project;
    let Some(new) = &args.rename else { return Ok((project.clone(), keys)) };
    if keys.len() > 1 {
        let failure = Failure::usage(format!("--as works with only one volume, but {project} has {}", keys.join(", ")));
        return Err(failure.hint(format!("specify one volume, such as {project}/{}", keys[0])));
    }
    Ok((if new.project.is_empty() { project } else { &new.project }.clone(), vec![new.volume.clone()]))
}

/// A refusal names the last snapshot from before an empty start, which may have another team's data.
fn of_predecessor(chosen: &[BackupSnapshot], all: &[BackupSnapshot]) -> Vec<String> {
    let is_named = |id: &String| chosen.iter().any(|one| one.before_empty_start.values().any(|named| named == id));
    let earlier = all.iter().filter(|one| one.of_earlier_project).map(short_id).filter(is_named);
    let own = Vec::from_iter(chosen.iter().map(short_id)).join(", ");
    let line = |id| format!("{id} is of an earlier project with this name; the present project's newest is {own}");
    earlier.map(line).collect()
}

fn failure_of(Refusal { message, lines, hint }: Refusal) -> Failure {
    hint.into_iter().fold(Failure::refused(message).lines(lines), Failure::hint)
}

impl Operator for Session {
    fn ctl(&self) -> CommandLine {
        Session::ctl(self)
    }

    fn tell(&mut self, notes: Vec<String>) {
        self.terminal.notes(notes);
    }

    fn choose_origin(&mut self, _: &[&str], lines: &[String]) -> Option<usize> {
        if !self.terminal.can_ask {
            return None;
        }
        self.terminal.say(&format!("The snapshots are from several other clusters:\n{}", lines.join("\n")));
        self.ask("Restore the data of which one?")?.parse::<usize>().ok()?.checked_sub(1)
    }
}
