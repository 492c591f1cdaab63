//! The console's terminals. A browser cannot stream a request, so the screen is one call and each piece of input another.
//! Both reach the leader, through whichever server.
//!
//! What a container writes is untrusted. Each emulator has a thread of its own, whose panic ends only that terminal, and
//! rests so that all of them together take about a quarter of a core.

use bytes::{Buf, Bytes};
use orchestrator_console::screen::{COLUMNS, ROWS, Screen};
use proto::streams::{Action, Input, Output};
use proto::sync::Mutex;
use proto::v1;
use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::access::{CallContext, Caller};
use crate::api::refusal::wrong_field;
use crate::api::{Api, Flow};
use crate::switchboard::streams::NodeStream;

const TERMINALS_MAX: usize = 64;
const PER_CALLER_MAX: usize = 8;
const FRAME_EVERY: Duration = Duration::from_millis(34);
/// The emulator is given this much at a time.
const PIECE_BYTES: usize = 32;
const REST_AFTER: Duration = Duration::from_millis(5);
/// About what a span costs other threads on its way into JSON.
const SPAN_COST: Duration = Duration::from_micros(2);

/// The open terminals, by id.
#[derive(Debug, Clone, Default)]
pub struct Terminals(Arc<Mutex<BTreeMap<String, Keyboard>>>);

#[derive(Debug, Clone)]
struct Keyboard {
    owner: Caller,
    input: mpsc::Sender<v1::StreamInput>,
    size: watch::Sender<v1::TerminalSize>,
}

/// Dropping it ends the command.
struct Terminal {
    id: String,
    all: Terminals,
    slot: u32,
    host: String,
    node: NodeStream,
    size: watch::Receiver<v1::TerminalSize>,
    frames: mpsc::Sender<Result<v1::TerminalFrame, Status>>,
}

impl Api {
    pub(super) async fn start_terminal(
        &self,
        call: &CallContext,
        v1::OpenTerminalRequest { service, slot, command, size }: v1::OpenTerminalRequest,
    ) -> Result<Flow<v1::TerminalFrame>, Status> {
        let (sizes, size) = watch::channel(checked(size.unwrap_or_default())?);
        check_capacity(&self.terminals.open(), call.caller())?;
        // Only the program is audited: arguments often hold passwords.
        let detail = command.first().map_or("a shell", String::as_str).to_owned();
        let terminal = Some(*size.borrow());
        let action = Action::Exec(v1::ExecAction { command, stdin: true, terminal, ..Default::default() });
        let open = v1::StreamOpen { service, slot, task: 0, action: Some(action.clone()) };
        let (node, slot, host) = self.open_audited(call, &open, &action, detail).await?;
        let id =
            self.terminals.add(Keyboard { owner: call.caller().clone(), input: node.input.clone(), size: sizes })?;
        let (frames, receiver) = mpsc::channel(1);
        let terminal = Terminal { id, all: self.terminals.clone(), slot, host, node, size, frames };
        let (runtime, stop) = (tokio::runtime::Handle::current(), self.stop.clone());
        let thread = std::thread::Builder::new().name(proto::panics::TERMINAL_THREAD.to_owned());
        let started = thread.spawn(move || runtime.block_on(terminal.run(stop)));
        started.map_err(|error| Status::resource_exhausted(format!("the terminal cannot start: {error}")))?;
        Ok(Box::pin(ReceiverStream::new(receiver)))
    }
}

impl Terminals {
    fn open(&self) -> MutexGuard<'_, BTreeMap<String, Keyboard>> {
        self.0.lock()
    }

    fn add(&self, keyboard: Keyboard) -> Result<String, Status> {
        let (id, mut open) = (proto::digest::hex(&crate::enrolment::draw()?.1), self.open());
        check_capacity(&open, &keyboard.owner)?;
        open.insert(id.clone(), keyboard);
        Ok(id)
    }

    pub(super) async fn write(&self, caller: &Caller, request: v1::WriteTerminalRequest) -> Result<(), Status> {
        let closed = || Status::not_found("the terminal is closed; open a new terminal");
        let own = self.open().get(&request.terminal).filter(|keyboard| keyboard.owner == *caller).cloned();
        let keyboard = own.ok_or_else(closed)?;
        if let Some(size) = request.size {
            keyboard.size.send_replace(checked(size)?);
        }
        let typed = (!request.text.is_empty()).then(|| Input::Data(request.text.into()));
        for input in [request.size.map(Input::Resize), typed].into_iter().flatten() {
            keyboard.input.send(input.into()).await.map_err(|_| closed())?;
        }
        Ok(())
    }
}

impl Terminal {
    async fn run(mut self, stop: CancellationToken) {
        let frames = self.frames.clone();
        let last = tokio::select! {
            biased;
            () = stop.cancelled() => Err(Status::unavailable("the server is shutting down")),
            () = frames.closed() => return,
            last = self.emulate() => last,
        };
        let _ = frames.send(last).await;
    }

    /// Sends frames until the command exits, and returns the last one.
    async fn emulate(&mut self) -> Result<v1::TerminalFrame, Status> {
        let mut screen = Screen::new(*self.size.borrow());
        let (mut unread, mut due, mut worked, mut has_changed) = (Bytes::new(), Instant::now(), Duration::ZERO, true);
        loop {
            tokio::select! {
                biased;
                () = sleep_until(due), if has_changed => {
                    let (begun, frame) = (Instant::now(), self.frame(&mut screen));
                    let spans = frame.rows.iter().chain(&frame.scrolled).flat_map(|row| &row.spans).count();
                    worked += begun.elapsed() + SPAN_COST * spans as u32;
                    let _ = self.frames.send(Ok(frame)).await;
                    (due, has_changed) = (Instant::now() + FRAME_EVERY, false);
                    continue;
                }
                Ok(()) = self.size.changed() => {
                    let (begun, size) = (Instant::now(), *self.size.borrow());
                    screen.resize(size);
                    worked += begun.elapsed();
                }
                () = async {}, if !unread.is_empty() => worked += interpret(&mut screen, &mut unread),
                message = self.node.output.message() => {
                    let broken = || Status::aborted(format!("the connection to node {} was lost", self.host));
                    match message.ok().flatten().ok_or_else(broken)?.output {
                        Some(Output::Data(data) | Output::Stderr(data)) => unread = data,
                        Some(Output::End(end)) => {
                            return Ok(v1::TerminalFrame { end: Some(end), ..self.frame(&mut screen) });
                        }
                        _ => {}
                    }
                    continue;
                }
            }
            has_changed = true;
            if worked >= REST_AFTER {
                let terminals = self.all.open().len() as u32;
                sleep(std::mem::take(&mut worked) * (4 * terminals - 1)).await;
            }
        }
    }

    fn frame(&self, screen: &mut Screen) -> v1::TerminalFrame {
        v1::TerminalFrame { terminal: self.id.clone(), slot: self.slot, ..screen.frame() }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.all.open().remove(&self.id);
    }
}

/// Takes from `unread` until it is time to rest. Returns how long that took.
fn interpret(screen: &mut Screen, unread: &mut Bytes) -> Duration {
    let begun = Instant::now();
    while !unread.is_empty() && begun.elapsed() < REST_AFTER {
        let length = unread.len().min(PIECE_BYTES);
        screen.write(&unread[..length]);
        unread.advance(length);
    }
    begun.elapsed()
}

fn check_capacity(open: &BTreeMap<String, Keyboard>, caller: &Caller) -> Result<(), Status> {
    // By name, since one person can have several sessions.
    let own = open.values().filter(|keyboard| keyboard.owner.to_string() == caller.to_string());
    if open.len() < TERMINALS_MAX && own.count() < PER_CALLER_MAX {
        return Ok(());
    }
    Err(Status::resource_exhausted(format!(
        "too many terminals are open (the limit is {PER_CALLER_MAX} per user and {TERMINALS_MAX} per cluster); \
         close a terminal, or use `ctl exec`"
    )))
}

fn checked(size: v1::TerminalSize) -> Result<v1::TerminalSize, Status> {
    if COLUMNS.contains(&size.columns) && ROWS.contains(&size.rows) {
        return Ok(size);
    }
    Err(wrong_field("size", &format!("must have 2 to {} columns and 2 to {} rows", COLUMNS.end(), ROWS.end()), ""))
}
