//! Joins ctl's standard streams, terminal and signals to a process in a container.
//!
//! Bytes pass unchanged, so this goes around `output::Terminal`, which strips colours.

use std::io::{self, IsTerminal, Write};

use proto::streams::{CHUNK_BYTES, Input, Output};
use proto::v1;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

use crate::client::streams::{TaskOutput, TaskStream};
use crate::exit::{Exit, Failure};
use crate::platform::Signal;
pub use crate::platform::signals::EndSignals;
use crate::platform::terminal::{self, Mode, Resizes};

const CTRL_P: u8 = 0x10;
const CTRL_Q: u8 = 0x11;
/// Undoes what a full-screen program has set: alternate screen, key and mouse modes, hidden cursor, colours.
const RESET_SCREEN: &[u8] = b"\x1b[?1047l\x1b[?1;1000;1002;1004;1006;2004l\x1b>\x1b[?25h\x1b[m\x1b[r\x1b[999B\r\n";

/// Whose process it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProcessOwner {
    /// ctl started it, so it gets ctl's signals and the end of its input.
    Ctl,
    /// It is a service's own, and goes on when ctl leaves.
    Service,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsoleEnd {
    Exited(Exit),
    /// ctl left while the process ran.
    Left(Exit),
}

pub async fn join(stream: TaskStream, owner: ProcessOwner) -> Result<ConsoleEnd, Failure> {
    let TaskStream { ready, input, output } = stream;
    let (mut signals, detached) = (EndSignals::catch()?, CancellationToken::new());
    let raw = (ready.terminal && ready.stdin).then(Mode::raw).flatten();
    if ready.stdin {
        let (input, detach) =
            (input.clone(), (raw.is_some() && owner == ProcessOwner::Service).then(|| detached.clone()));
        std::thread::spawn(move || read_input(&input, owner, detach.as_ref()));
    }
    let signalled = async {
        let first = signals.next().await;
        // A second signal ends ctl. So does the first, if it would queue behind input that the process does not read.
        let is_passed =
            owner == ProcessOwner::Ctl && first != Signal::HANGUP && input.try_send(Input::Signal(first.0)).is_ok();
        if is_passed { signals.next().await } else { first }
    };
    let end = tokio::select! {
        end = write_output(output) => end,
        kind = signalled => Ok(ConsoleEnd::Left(killed_by(kind))),
        Err(error) = follow_size(&input), if ready.terminal && io::stdout().is_terminal() => Err(error.into()),
        () = detached.cancelled() => Ok(ConsoleEnd::Left(Exit::Done)),
    };
    if ready.terminal && io::stdout().is_terminal() && !matches!(end, Ok(ConsoleEnd::Exited(_))) {
        // The terminal itself may be what went away.
        let _ = io::stdout().write_all(RESET_SCREEN);
    }
    end
}

pub fn killed_by(signal: Signal) -> Exit {
    Exit::of_command(128 + signal.0)
}

pub fn size() -> v1::TerminalSize {
    let (columns, rows) = crate::output::window(io::stdout());
    v1::TerminalSize { columns: columns as u32, rows: rows as u32 }
}

async fn follow_size(input: &mpsc::Sender<Input>) -> io::Result<()> {
    let mut resized = Resizes::watch()?;
    while input.send(Input::Resize(size())).await.is_ok() {
        resized.next().await;
    }
    Ok(())
}

pub async fn write_output(mut output: TaskOutput) -> Result<ConsoleEnd, Failure> {
    let [mut stdout, mut stderr] = terminal::outputs()?;
    loop {
        let (to, data) = match output.next().await? {
            Output::Data(data) => (&mut stdout, data),
            Output::Stderr(data) => (&mut stderr, data),
            Output::End(end) => return Ok(ConsoleEnd::Exited(Exit::of_command(end.exit_code))),
            _ => continue,
        };
        match to.write_all(&data).await.and(to.flush().await) {
            Err(e) if e.kind() == io::ErrorKind::BrokenPipe => {
                return Ok(ConsoleEnd::Left(killed_by(Signal::PIPE)));
            }
            written => written?,
        }
    }
}

/// Blocks. With `detach`, Ctrl-P Ctrl-Q cancels it.
fn read_input(input: &mpsc::Sender<Input>, owner: ProcessOwner, detach: Option<&CancellationToken>) {
    let (mut buffer, mut data) = (vec![0; CHUNK_BYTES], Vec::new());
    loop {
        match terminal::read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Ok(0) | Err(_) => break,
            Ok(count) => data.extend_from_slice(&buffer[..count]),
        }
        match detach {
            Some(detach) if data.windows(2).any(|keys| keys == [CTRL_P, CTRL_Q]) => return detach.cancel(),
            Some(_) if data == [CTRL_P] => continue,
            _ => {}
        }
        if input.blocking_send(Input::Data(std::mem::take(&mut data).into())).is_err() {
            return;
        }
    }
    if owner == ProcessOwner::Ctl {
        let _ = input.blocking_send(Input::Eof(true));
    }
}

impl ConsoleEnd {
    pub fn exit(self) -> Exit {
        let (ConsoleEnd::Exited(exit) | ConsoleEnd::Left(exit)) = self;
        exit
    }
}

/// Reads a line without showing it. `None` if standard input is no terminal.
pub fn hidden_line(prompt: impl FnOnce()) -> Option<Zeroizing<Vec<u8>>> {
    let (_restored_on_drop, mut line) = (Mode::hidden()?, Zeroizing::new(Vec::new()));
    prompt();
    io::BufRead::read_until(&mut io::stdin().lock(), b'\n', &mut line).ok().map(|_| line)
}
