//! `ctl run`: has the cluster make a one-off service, attaches to its container, and passes the exit code on.
//!
//! A job's run may wait before that service exists, or end without one.

mod job_run;

use compose::split_command;
use proto::id::ServiceName;
use proto::states::{RunState, TaskState};
use proto::streams::{Action, Input, start_failure};
use proto::{command, v1};

use super::exec;
use crate::args::RunArgs;
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::name::{ResolvedName, runs};
use crate::output::Terminal;
use crate::output::table::one_line;
use crate::session::Session;
use crate::tty::{self, ConsoleEnd, EndSignals, ProcessOwner};
use crate::wait::Watch;

/// Follows the one task of a one-off service.
struct RunWatch<'a> {
    watch: Watch,
    name: ResolvedName,
    revision: u64,
    is_job: bool,
    detach: bool,
    terminal: &'a mut Terminal,
    /// What the run was last said to wait for.
    told: String,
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
    let is_job = runs::job(&client.snapshot(&of.key.project, 0).await?, &of.key).is_some();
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
            "the command may still be running: see `{}` and `{}` before you repeat it",
            command!("{} ps {}", ctl, name),
            command!("{} logs {}", ctl, name)
        )],
        ..failure
    };
    let revision = match client.call(request).await.map_err(Failure::from) {
        Err(failure) if failure.exit == Exit::TimedOut => return Err(unknown(failure)),
        created => created?.revision,
    };
    let watch = RunWatch {
        watch: Watch::new(&client, &name.key.project, 0),
        name: name.clone(),
        revision,
        is_job,
        detach: args.detach,
        terminal: &mut session.terminal,
        told: String::new(),
    };
    let Some(seen) = Box::pin(follow(&client, watch)).await.transpose() else {
        return Ok(session.terminal.line(&name.to_string()).map(|()| Exit::Done)?);
    };
    if is_job && let Some(outcome) = job_run::outcome(&client, &name, &seen).await {
        return outcome;
    }
    match seen {
        Ok(ConsoleEnd::Exited(exit)) if is_job || !args.rm => Ok(exit),
        // A migration is not ended because a connection broke.
        Err(failure) if matches!(failure.exit, Exit::TimedOut | Exit::Unreachable) => Err(unknown(failure)),
        ended => {
            let request = v1::DeleteServiceRequest { request: None, service: Some(name.key.clone()) };
            if let Err(error) = client.call(request).await {
                session.terminal.notes([format!("{name} was not removed: {error}")]);
            }
            Ok(ended?.exit())
        }
    }
}

fn one_off_name(of: &ResolvedName, chosen: Option<String>) -> Result<ResolvedName, Failure> {
    if of.slot.is_some() {
        return Err(Failure::usage(format!("`{of}` is a single replica, but `ctl run` needs a service or a job"))
            .hint("omit the replica number to start a new container, or use `ctl exec` to run in that replica"));
    }
    let random = getrandom::u32().unwrap_or_else(|_| std::process::id()) & 0xff_ffff;
    let service = chosen.unwrap_or_else(|| format!("{:.40}-run-{random:06x}", of.key.service.replace('.', "-")));
    service.parse::<ServiceName>().map_err(|error| Failure::usage(format!("--name: {error}")))?;
    Ok(ResolvedName { key: v1::ServiceKey { project: of.key.project.clone(), service }, slot: None })
}

/// With `detach`, returns `None` once the process has started, or a job's run has to wait.
async fn follow(client: &Client, mut watch: RunWatch<'_>) -> Result<Option<ConsoleEnd>, Failure> {
    let detach = watch.detach;
    let has_started = |phase| matches!(phase, v1::Phase::Running | v1::Phase::Exited);
    let mut signals = EndSignals::catch()?;
    tokio::select! {
        reached = watch.until(|phase| has_started(phase) || !detach && phase == v1::Phase::Starting) => reached?,
        kind = signals.next() => return Ok(Some(ConsoleEnd::Left(tty::killed_by(kind)))),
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
            let _ = input.send(Input::Resize(tty::size())).await;
        }
        Ok(())
    };
    let (mut started, mut joined) = (std::pin::pin!(started), std::pin::pin!(tty::join(stream, ProcessOwner::Ctl)));
    tokio::select! {
        result = &mut started => result.map(|()| joined)?.await.map(Some),
        ended = &mut joined => match ended? {
            // Docker gives an exit code also to a process that it could not start.
            exited @ ConsoleEnd::Exited(Exit::Command(_)) => started.await.map(|()| Some(exited)),
            other => Ok(Some(other)),
        },
    }
}

impl RunWatch<'_> {
    /// Fails if the task cannot get there.
    async fn until(&mut self, is_reached: impl Fn(v1::Phase) -> bool) -> Result<(), Failure> {
        loop {
            let snapshot = self.watch.next().await?;
            if snapshot.revision < self.revision {
                continue;
            }
            if !self.is_job {
                self.check_service(&snapshot)?;
            }
            if self.task_is_there(&snapshot, &is_reached)? || self.is_job && self.run_needs_no_wait(&snapshot)? {
                return Ok(());
            }
        }
    }

    fn removed(&self) -> Failure {
        Failure::refused(format!("{} was removed while ctl was waiting for it", self.name))
    }

    fn check_service(&self, snapshot: &v1::Snapshot) -> Result<(), Failure> {
        match snapshot.services.iter().find(|service| service.key.as_ref() == Some(&self.name.key)) {
            None => Err(self.removed()),
            Some(service) if service.unplaced > 0 => Err(Failure::refused(service.reason.clone())),
            Some(_) => Ok(()),
        }
    }

    fn task_is_there(&self, snapshot: &v1::Snapshot, is_reached: impl Fn(v1::Phase) -> bool) -> Result<bool, Failure> {
        let name = &self.name;
        let Some(task) = snapshot.tasks.iter().find(|task| task.service.as_ref() == Some(&name.key)) else {
            return Ok(false);
        };
        let failure = |exit, cause: &str| Err(Failure::new(exit, format!("{name} did not start: {cause}")));
        match task.status.as_ref().map(v1::TaskStatus::phase).unwrap_or_default() {
            phase if is_reached(phase) => Ok(true),
            v1::Phase::Failed if task.reason.contains("container process: ") => {
                let (cause, code) = start_failure(&task.reason);
                failure(Exit::of_command(code), cause)
            }
            v1::Phase::Failed => failure(Exit::Refused, &task.reason),
            _ if task.state() == Some(TaskState::Lost) => Err(Failure::new(Exit::TimedOut, task.reason.clone())),
            _ => Ok(false),
        }
    }

    /// Says what a job's run waits for. Fails if it has ended without a container.
    fn run_needs_no_wait(&mut self, snapshot: &v1::Snapshot) -> Result<bool, Failure> {
        let run = runs::find(snapshot, &self.name.key).ok_or_else(|| self.removed())?;
        if !run.is_active() {
            return if run.had_container() { Ok(true) } else { Err(Failure::refused(run.status())) };
        }
        let reason = match self.check_service(snapshot) {
            _ if run.record.state() == Some(RunState::Waiting) => run.record.reason.clone(),
            Err(unplaced) => unplaced.message,
            Ok(()) => String::new(),
        };
        if !reason.is_empty() && reason != self.told {
            self.terminal.say(&one_line(&format!("{} is waiting: {reason}", self.name)));
        }
        self.told = reason;
        Ok(self.detach && !self.told.is_empty())
    }
}
