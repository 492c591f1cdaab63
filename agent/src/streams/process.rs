//! `exec` and `attach`: joins a stream to a process's input, output, terminal size, signals and exit code.

use futures_util::stream::{BoxStream, Fuse};
use futures_util::{StreamExt, TryStreamExt};
use proto::streams::{Input, Output};
use proto::v1;
use std::collections::VecDeque;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use super::{Inputs, Outputs, StreamError, StreamTarget, problem};
use crate::runtime::RuntimeError;
use crate::runtime::access::{AttachedProcess, PathKind, ProcessControl, ProcessOutput};

const SHELLS: [&str; 3] = ["/bin/bash", "/bin/sh", "/busybox/sh"];
/// How Docker begins the message that it prints in place of a command's output.
const NOT_STARTED: &[u8] = b"OCI runtime exec failed: ";
const LOOK_EVERY: Duration = Duration::from_millis(300);
/// More than Docker's buffer and the pipes before it hold.
const READ_AHEAD_MAX_BYTES: usize = 4 << 20;

type OutputStream = BoxStream<'static, io::Result<ProcessOutput>>;

pub(super) async fn exec(
    target: &StreamTarget<'_>,
    mut exec: v1::ExecAction,
    inputs: &mut Inputs,
    outputs: &Outputs,
) -> Result<i32, StreamError> {
    if exec.command.is_empty() {
        exec.command.push(shell(target).await?.to_owned());
    }
    let mut process = target.access.spawn(&target.container, &exec).await?;
    if let Some(size) = exec.terminal {
        // Docker before 23 takes no size in advance. A short command may have ended already.
        let _ = process.control.resize(size).await;
    }
    let checked = process.output.enumerate().map(|(index, output)| match output {
        Ok(ProcessOutput::Stdout(text)) if index == 0 && text.starts_with(NOT_STARTED) => {
            Err(io::Error::new(io::ErrorKind::InvalidInput, String::from_utf8_lossy(&text)))
        }
        other => other,
    });
    process.output = checked.boxed();
    let ready = v1::StreamReady { terminal: exec.terminal.is_some(), stdin: exec.stdin, ..target.ready() };
    join(process, ready, inputs, outputs).await.map_err(|error| match error {
        StreamError::Io(e) if e.kind() == io::ErrorKind::InvalidInput => not_started(&target.name, &e.to_string()),
        StreamError::Runtime(RuntimeError::NotFound { .. }) => {
            problem(format!("the container of {} stopped while the command ran", target.name))
        }
        other => other,
    })
}

pub(super) async fn attach(
    target: &StreamTarget<'_>,
    attach: v1::AttachAction,
    inputs: &mut Inputs,
    outputs: &Outputs,
) -> Result<i32, StreamError> {
    let spec = &target.assignment.container;
    let ready = v1::StreamReady { terminal: spec.tty, stdin: attach.stdin && spec.stdin_open, ..target.ready() };
    let process = target.access.attach(&target.container, ready.terminal, ready.stdin).await?;
    join(process, ready, inputs, outputs).await
}

async fn shell(target: &StreamTarget<'_>) -> Result<&'static str, StreamError> {
    for shell in SHELLS {
        if target.access.path_kind(&target.container, shell).await? != PathKind::Missing {
            return Ok(shell);
        }
    }
    let text = format!(
        "the image of {} has no shell; specify a program that exists in the image, or use `ctl cp`",
        target.name
    );
    Err(StreamError::NotStarted(text, 127))
}

fn not_started(task: &str, message: &str) -> StreamError {
    let (cause, exit_code) = proto::streams::start_failure(message);
    StreamError::NotStarted(format!("the command cannot be started in {task}: {cause}"), exit_code)
}

async fn join(
    process: AttachedProcess,
    ready: v1::StreamReady,
    inputs: &mut Inputs,
    outputs: &Outputs,
) -> Result<i32, StreamError> {
    let AttachedProcess { mut stdin, mut output, control } = process;
    let terminal = ready.terminal;
    let both = async {
        outputs.send(Output::Ready(ready)).await?;
        tokio::select! {
            closed = pass_input(inputs, &mut stdin, &*control, terminal) => closed,
            exit_code = pass_output(&mut output, &*control, outputs) => exit_code,
        }
    };
    let ended = outputs.while_open(both).await;
    if ended.is_err() {
        // Input stays open meanwhile: the command must not take a cut stream for a complete one.
        control.hang_up().await;
    }
    ended
}

/// Errors of the process's side are ignored: it may exit at any time, and its exit code tells.
async fn pass_input(
    inputs: &mut Inputs,
    stdin: &mut (impl AsyncWrite + Unpin),
    control: &dyn ProcessControl,
    terminal: bool,
) -> Result<i32, StreamError> {
    loop {
        match inputs.next().await? {
            Input::Data(data) => drop(stdin.write_all(&data).await),
            // Ctrl-D. Closing a terminal's input would make Docker drop its output.
            Input::Eof(_) if terminal => drop(stdin.write_all(b"\x04").await),
            Input::Eof(_) => drop(stdin.shutdown().await),
            Input::Resize(size) => drop(control.resize(size).await),
            Input::Signal(number) => drop(control.signal(number).await),
            Input::Open(_) => {
                return Err(problem(
                    "protocol error: the client opened the same stream twice; check that ctl and the cluster \
                     run the same version",
                ));
            }
        }
    }
}

async fn pass_output(
    output: &mut OutputStream,
    control: &dyn ProcessControl,
    outputs: &Outputs,
) -> Result<i32, StreamError> {
    let (mut output, mut ahead) = (output.fuse(), VecDeque::new());
    loop {
        if ahead.is_empty() {
            ahead.extend(output.try_next().await?);
        }
        let Some(next) = ahead.pop_front() else { break };
        let mut sent = std::pin::pin!(outputs.send(match next {
            ProcessOutput::Stdout(data) => Output::Data(data),
            ProcessOutput::Stderr(data) => Output::Stderr(data),
        }));
        tokio::select! {
            sent = &mut sent => sent?,
            () = exiting(control) => {
                read_ahead(&mut output, &mut ahead).await?;
                sent.await?;
            }
        }
    }
    let mut pause = Duration::from_millis(2);
    loop {
        if let Some(exit_code) = control.exit_code().await? {
            return Ok(exit_code);
        }
        sleep(pause).await;
        pause = (pause * 2).min(LOOK_EVERY);
    }
}

/// While Docker handles an exit it does not answer about the process, so silence counts too.
async fn exiting(control: &dyn ProcessControl) {
    sleep(LOOK_EVERY).await;
    while timeout(LOOK_EVERY, control.exit_code()).await == Ok(Ok(None)) {
        sleep(LOOK_EVERY).await;
    }
}

/// Docker discards what is unread 2 s after an exit. This saves it for a reader that is slower.
async fn read_ahead(output: &mut Fuse<&mut OutputStream>, ahead: &mut VecDeque<ProcessOutput>) -> io::Result<()> {
    let size = |(ProcessOutput::Stdout(data) | ProcessOutput::Stderr(data)): &ProcessOutput| data.len();
    let mut bytes: usize = ahead.iter().map(size).sum();
    while bytes < READ_AHEAD_MAX_BYTES {
        let Some(next) = timeout(LOOK_EVERY, output.try_next()).await.unwrap_or(Ok(None))? else { break };
        bytes += size(&next);
        ahead.push_back(next);
    }
    Ok(())
}
