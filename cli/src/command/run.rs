//! `ctl run`: has the cluster make a one-off service, attaches to its container, and passes the exit code on.

use compose::split_command;
use proto::id::ServiceName;
use proto::states::TaskState;
use proto::streams::{Action, Input, start_failure};
use proto::v1;

use super::exec;
use super::wait::Watch;
use crate::args::RunArgs;
use crate::client::Client;
use crate::console::{self, ConsoleEnd, EndSignals, ProcessOwner};
use crate::exit::{Exit, Failure};
use crate::name::ResolvedName;
use crate::session::Session;

/// Follows the one task of a one-off service.
struct RunWatch {
    watch: Watch,
    name: ResolvedName,
    revision: u64,
}

pub async fn run(session: &mut Session, args: &RunArgs) -> Result<Exit, Failure> {
    let mut process = exec::command(session, &args.process, &args.command)?;
    if args.detach {
        (process.stdin, process.terminal) = (args.process.interactive, process.terminal.filter(|_| args.process.tty));
    }
    let entrypoint = args.entrypoint.as_deref().map(split_command).transpose();
    let entrypoint = entrypoint.map_err(|problem| Failure::usage(format!("--entrypoint {problem}")))?;
    let (client, of) = exec::find(session, &args.scope, &args.service).await?;
    let name = one_off_name(&of, args.name.clone())?;
    let request = v1::RunRequest {
        request: None,
        service: Some(of.key),
        name: name.key.service.clone(),
        process: Some(process),
        entrypoint: entrypoint.map(|split| v1::StringList { items: split.words }),
        attach: !args.detach,
        remove: args.rm,
    };
    let ctl = session.ctl();
    let unknown = |failure| Failure {
        hints: vec![format!(
            "the command may still run: see `{ctl} ps {name}` and `{ctl} logs {name}` before you repeat it"
        )],
        ..failure
    };
    let revision = match client.run(request).await.map_err(Failure::from) {
        Err(failure) if failure.exit == Exit::TimedOut => return Err(unknown(failure)),
        created => created?.revision,
    };
    let watch = RunWatch { watch: Watch::new(&client, &name.key.project, 0), name: name.clone(), revision };
    match Box::pin(follow(&client, watch, args.detach)).await {
        Ok(None) => Ok(session.terminal.line(&name.to_string()).map(|()| Exit::Done)?),
        Ok(Some(ConsoleEnd::Exited(exit))) if !args.rm => Ok(exit),
        // A migration is not ended because a connection broke.
        Err(failure) if matches!(failure.exit, Exit::TimedOut | Exit::Unreachable) => Err(unknown(failure)),
        ended => {
            if let Err(error) = client.delete_service(name.key.clone()).await {
                session.terminal.notes([format!("{name} was not removed: {error}")]);
            }
            Ok(ended?.map_or(Exit::Done, ConsoleEnd::exit))
        }
    }
}

fn one_off_name(of: &ResolvedName, chosen: Option<String>) -> Result<ResolvedName, Failure> {
    if of.slot.is_some() {
        return Err(Failure::usage(format!("`{of}` is one slot")).hint("name the service, or use `ctl exec`"));
    }
    let random = getrandom::u32().unwrap_or_else(|_| std::process::id()) & 0xff_ffff;
    let service = chosen.unwrap_or_else(|| format!("{:.40}-run-{random:06x}", of.key.service));
    service.parse::<ServiceName>().map_err(|error| Failure::usage(format!("--name: {error}")))?;
    Ok(ResolvedName { key: v1::ServiceKey { project: of.key.project.clone(), service }, slot: None })
}

/// With `detach`, returns `None` once the process has started.
async fn follow(client: &Client, mut watch: RunWatch, detach: bool) -> Result<Option<ConsoleEnd>, Failure> {
    let has_started = |phase| matches!(phase, v1::Phase::Running | v1::Phase::Exited);
    let mut signals = EndSignals::catch()?;
    tokio::select! {
        reached = watch.until(|phase| has_started(phase) || !detach && phase == v1::Phase::Starting) => reached?,
        kind = signals.next() => return Ok(Some(ConsoleEnd::Left(console::killed_by(kind)))),
    }
    if detach {
        return Ok(None);
    }
    // An agent that cannot be attached to may have started the container all the same.
    let opened = client.open_stream(&watch.name, Action::Attach(v1::AttachAction { stdin: true })).await;
    let stream = opened.map_err(|failure| Failure { exit: Exit::TimedOut, ..failure })?;
    let input = stream.ready.terminal.then(|| stream.input.clone());
    let started = async {
        watch.until(has_started).await?;
        if let Some(input) = input {
            // Only a running container has a terminal to resize.
            let _ = input.send(Input::Resize(console::size())).await;
        }
        Ok(())
    };
    let (mut started, mut joined) = (std::pin::pin!(started), std::pin::pin!(console::join(stream, ProcessOwner::Ctl)));
    tokio::select! {
        result = &mut started => result.map(|()| joined)?.await.map(Some),
        ended = &mut joined => match ended? {
            // Docker gives an exit code also to a process that it could not start.
            exited @ ConsoleEnd::Exited(Exit::Command(_)) => started.await.map(|()| Some(exited)),
            other => Ok(Some(other)),
        },
    }
}

impl RunWatch {
    /// Fails if the task cannot get there.
    async fn until(&mut self, is_reached: impl Fn(v1::Phase) -> bool) -> Result<(), Failure> {
        let (name, key) = (&self.name, Some(self.name.key.clone()));
        loop {
            let snapshot = self.watch.next().await?;
            match snapshot.services.iter().find(|service| service.key == key) {
                _ if snapshot.revision < self.revision => continue,
                None => return Err(Failure::refused(format!("{name} was removed meanwhile"))),
                Some(service) if service.unplaced > 0 => return Err(Failure::refused(service.reason.clone())),
                Some(_) => {}
            }
            let Some(task) = snapshot.tasks.iter().find(|task| task.service == key) else { continue };
            let failure = |exit, cause: &str| Err(Failure::new(exit, format!("{name} did not start: {cause}")));
            match task.status.as_ref().map(v1::TaskStatus::phase).unwrap_or_default() {
                phase if is_reached(phase) => return Ok(()),
                v1::Phase::Failed if task.reason.contains("container process: ") => {
                    let (cause, code) = start_failure(&task.reason);
                    return failure(Exit::of_command(code), cause);
                }
                v1::Phase::Failed => return failure(Exit::Refused, &task.reason),
                _ if task.state() == Some(TaskState::Lost) => {
                    return Err(Failure::new(Exit::TimedOut, task.reason.clone()));
                }
                _ => {}
            }
        }
    }
}
