//! `ctl mcp`: serves tools to a coding assistant, by the Model Context Protocol on standard input and output.
//!
//! `tools` turns a tool's arguments into those of a ctl command, `runner` runs that, and `answer` makes the result.
//! `protocol` reads and writes the messages, and `setup` creates the assistant's operator.
//!
//! # Guarantees
//! Every command uses the assistant's own context, so the servers decide what it may do.

mod answer;
mod protocol;
mod runner;
mod setup;
mod tools;

use std::collections::BTreeMap;
use std::io::{BufRead, Read};

use futures_util::StreamExt;
use futures_util::future::{AbortHandle, abortable};
use futures_util::stream::FuturesUnordered;
use serde_json::Value;
use tokio::sync::mpsc;

use crate::args::{McpArgs, McpCommand};
use crate::exit::{Exit, Failure};
use crate::session::Session;
use protocol::{Message, RpcError};
use runner::Runner;

const MESSAGE_MAX_BYTES: u64 = 1 << 20;
/// Each may be a process.
const REQUESTS_AT_ONCE_MAX: usize = 8;

pub async fn run(session: &mut Session, args: &McpArgs) -> Result<Exit, Failure> {
    match &args.command {
        Some(McpCommand::Setup { role }) => setup::run(session, args, role).await,
        None => serve(session, &Runner::new(session, args)?).await,
    }
}

/// Until the client closes standard input. That also ends the commands which still run.
async fn serve(session: &mut Session, runner: &Runner) -> Result<Exit, Failure> {
    let (mut lines, mut running) = (lines_of_input(), FuturesUnordered::new());
    let mut handles = BTreeMap::<String, AbortHandle>::new();
    loop {
        let (id, result): (Value, _) = tokio::select! {
            line = lines.recv() => match line.map(|line| line.map_or_else(Message::too_long, |it| Message::read(&it))) {
                None => return Ok(Exit::Done),
                Some(Message::Ignored) => continue,
                Some(Message::Invalid(id, error)) => (id, Err(error)),
                Some(Message::Cancel(id)) => {
                    handles.remove(&id.to_string()).inspect(|handle| handle.abort());
                    continue;
                }
                Some(Message::Request(id, _)) if running.len() >= REQUESTS_AT_ONCE_MAX => {
                    (id, Err(RpcError::busy(REQUESTS_AT_ONCE_MAX)))
                }
                Some(Message::Request(id, request)) => {
                    let key = id.to_string();
                    let (work, handle) = abortable(Box::pin(async move { (id, request.answer(runner).await) }));
                    handles.insert(key, handle);
                    running.push(work);
                    continue;
                }
            },
            Some(ended) = running.next() => match ended {
                Ok((id, result)) => {
                    handles.remove(&id.to_string());
                    (id, result)
                }
                // A cancelled request gets no response.
                Err(_) => continue,
            },
        };
        session.terminal.line(&protocol::response(&id, result).to_string())?;
    }
}

/// `None` stands for a line that is too long.
fn lines_of_input() -> mpsc::Receiver<Option<Vec<u8>>> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        let (mut input, mut line) = (std::io::stdin().lock(), Vec::new());
        while input.by_ref().take(MESSAGE_MAX_BYTES).read_until(b'\n', &mut line).is_ok_and(|length| length > 0) {
            let is_cut = line.len() as u64 == MESSAGE_MAX_BYTES && !line.ends_with(b"\n");
            let whole = (!is_cut).then_some(std::mem::take(&mut line));
            if is_cut && input.skip_until(b'\n').is_err() || sender.blocking_send(whole).is_err() {
                return;
            }
        }
    });
    receiver
}
