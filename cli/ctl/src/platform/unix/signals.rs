//! The signals that would end ctl. Their numbers are the same on Linux and macOS.

use std::io::{self, IsTerminal};
use std::task::Poll;

use tokio::signal::unix::{self, SignalKind};

use crate::platform::Signal;

const TERMINATE: Signal = Signal(15);

#[derive(Debug)]
pub struct EndSignals(Vec<(Signal, unix::Signal)>);

impl EndSignals {
    /// Leaves alone those that are ignored, as SIGHUP is under `nohup`.
    pub fn catch() -> io::Result<EndSignals> {
        let (all, ignored) = ([Signal::INTERRUPT, TERMINATE, Signal::HANGUP, Signal::QUIT], ignored());
        let caught = all.into_iter().filter(|signal| ignored & bit(*signal) == 0);
        let listen = |signal: Signal| Ok((signal, unix::signal(SignalKind::from_raw(signal.0))?));
        caught.map(listen).collect::<io::Result<_>>().map(EndSignals)
    }

    pub async fn next(&mut self) -> Signal {
        std::future::poll_fn(|context| {
            let came =
                self.0.iter_mut().find_map(|(signal, stream)| stream.poll_recv(context).is_ready().then_some(*signal));
            came.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// The mask of the signals that this process ignores.
fn ignored() -> u64 {
    if !cfg!(target_os = "linux") {
        // There is no /proc to ask, but `nohup` never leaves standard output on a terminal.
        return if io::stdout().is_terminal() { 0 } else { bit(Signal::HANGUP) };
    }
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok()).unwrap_or(0)
}

fn bit(signal: Signal) -> u64 {
    1 << (signal.0 - 1)
}
