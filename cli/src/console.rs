//! Joins ctl's standard streams, terminal and signals to a process in a container.
//!
//! Bytes pass unchanged, so this goes around `output::Terminal`, which strips colours.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::os::fd::AsFd;

use proto::streams::{CHUNK_BYTES, Input, Output};
use proto::v1;
use rustix::termios::{self, LocalModes, OptionalActions, Termios};
use tokio::io::AsyncWriteExt;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

use crate::client::streams::{TaskOutput, TaskStream};
use crate::exit::{Exit, Failure};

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

/// The signals that would end ctl.
#[derive(Debug)]
pub struct EndSignals(Vec<(SignalKind, Signal)>);

/// Restores the terminal when dropped.
struct RawMode(Termios);

pub async fn join(stream: TaskStream, owner: ProcessOwner) -> Result<ConsoleEnd, Failure> {
    let TaskStream { ready, input, output } = stream;
    let (mut signals, detached) = (EndSignals::catch()?, CancellationToken::new());
    let raw = (ready.terminal && ready.stdin).then(RawMode::enter).flatten();
    if ready.stdin {
        let (input, detach) =
            (input.clone(), (raw.is_some() && owner == ProcessOwner::Service).then(|| detached.clone()));
        std::thread::spawn(move || read_input(&input, owner, detach.as_ref()));
    }
    let signalled = async {
        let first = signals.next().await;
        // A second signal ends ctl. So does the first, if it would queue behind input that the process does not read.
        let is_passed = owner == ProcessOwner::Ctl
            && first != SignalKind::hangup()
            && input.try_send(Input::Signal(first.as_raw_value())).is_ok();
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

pub fn killed_by(kind: SignalKind) -> Exit {
    Exit::of_command(128 + kind.as_raw_value())
}

pub fn size() -> v1::TerminalSize {
    let (columns, rows) = crate::output::window(io::stdout());
    v1::TerminalSize { columns: columns as u32, rows: rows as u32 }
}

async fn follow_size(input: &mpsc::Sender<Input>) -> io::Result<()> {
    let mut resized = signal(SignalKind::window_change())?;
    while input.send(Input::Resize(size())).await.is_ok() {
        resized.recv().await;
    }
    Ok(())
}

pub async fn write_output(mut output: TaskOutput) -> Result<ConsoleEnd, Failure> {
    // Not `io::stdout()` itself, which searches every write for line ends.
    let mut stdout = tokio::fs::File::from(File::from(io::stdout().as_fd().try_clone_to_owned()?));
    let mut stderr = tokio::fs::File::from(File::from(io::stderr().as_fd().try_clone_to_owned()?));
    loop {
        let (to, data) = match output.next().await? {
            Output::Data(data) => (&mut stdout, data),
            Output::Stderr(data) => (&mut stderr, data),
            Output::End(end) => return Ok(ConsoleEnd::Exited(Exit::of_command(end.exit_code))),
            _ => continue,
        };
        match to.write_all(&data).await.and(to.flush().await) {
            Err(e) if e.kind() == io::ErrorKind::BrokenPipe => {
                return Ok(ConsoleEnd::Left(killed_by(SignalKind::pipe())));
            }
            written => written?,
        }
    }
}

/// Blocks. With `detach`, Ctrl-P Ctrl-Q cancels it.
fn read_input(input: &mpsc::Sender<Input>, owner: ProcessOwner, detach: Option<&CancellationToken>) {
    let (mut buffer, mut data) = (vec![0; CHUNK_BYTES], Vec::new());
    loop {
        match io::stdin().read(&mut buffer) {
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

impl EndSignals {
    /// Leaves alone those that are ignored, as SIGHUP is under `nohup`.
    pub fn catch() -> io::Result<EndSignals> {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup(), SignalKind::quit()];
        let caught = kinds.into_iter().filter(|kind| mask.unwrap_or(0) & (1 << (kind.as_raw_value() - 1)) == 0);
        caught.map(|kind| Ok((kind, signal(kind)?))).collect::<io::Result<_>>().map(EndSignals)
    }

    pub async fn next(&mut self) -> SignalKind {
        std::future::poll_fn(|context| {
            let came =
                self.0.iter_mut().find_map(|(kind, signal)| signal.poll_recv(context).is_ready().then_some(*kind));
            came.map_or(std::task::Poll::Pending, std::task::Poll::Ready)
        })
        .await
    }
}

impl RawMode {
    /// `None` if standard input is no terminal.
    fn enter() -> Option<RawMode> {
        let before = termios::tcgetattr(io::stdin()).ok()?;
        let mut raw = before.clone();
        raw.make_raw();
        termios::tcsetattr(io::stdin(), OptionalActions::Now, &raw).ok().map(|()| RawMode(before))
    }
}

/// Reads a line without showing it. `None` if standard input is no terminal.
pub fn hidden_line(prompt: impl FnOnce()) -> Option<Zeroizing<Vec<u8>>> {
    let before = termios::tcgetattr(io::stdin()).ok()?;
    let mut hidden = before.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    hidden.local_modes.insert(LocalModes::ECHONL);
    termios::tcsetattr(io::stdin(), OptionalActions::Now, &hidden).ok()?;
    let (_restored_on_drop, mut line) = (RawMode(before), Zeroizing::new(Vec::new()));
    prompt();
    io::BufRead::read_until(&mut io::stdin().lock(), b'\n', &mut line).ok().map(|_| line)
}

impl Drop for RawMode {
    fn drop(&mut self) {
        let _ = termios::tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}
