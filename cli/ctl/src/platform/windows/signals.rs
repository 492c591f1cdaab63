//! The console's events that would end ctl, as the signals that a terminal would send on Linux.

use std::io;

use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};

use crate::platform::Signal;

#[derive(Debug)]
pub struct EndSignals(CtrlC, CtrlBreak, CtrlClose);

impl EndSignals {
    pub fn catch() -> io::Result<EndSignals> {
        Ok(EndSignals(ctrl_c()?, ctrl_break()?, ctrl_close()?))
    }

    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.0.recv() => Signal::INTERRUPT,
            _ = self.1.recv() => Signal::QUIT,
            _ = self.2.recv() => Signal::HANGUP,
        }
    }
}
