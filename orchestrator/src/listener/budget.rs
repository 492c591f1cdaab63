//! Makes a busy connection yield, so that a copy of gigabytes does not hold up the calls on other connections.
//!
//! tokio's own budget counts operations. It lets a task decrypt a megabyte in one turn, and does not poll other sockets
//! in between.

use std::io;
use std::pin::pin;
use std::task::{Context, Poll, ready};

/// Some tens of microseconds of TLS and copying.
const TURN_BYTES: usize = 32 << 10;

/// The bytes that one direction of a connection has moved since it last waited.
#[derive(Debug, Default)]
pub(super) struct IoBudget(usize);

impl IoBudget {
    /// Runs a read or write, which returns its number of bytes, unless it is the turn of other tasks.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        transfer: impl FnOnce(&mut Context<'_>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let spent = std::mem::take(&mut self.0);
        if spent >= TURN_BYTES {
            // Unlike a plain wake, this resumes the task only after the runtime has polled its sockets.
            ready!(pin!(tokio::task::yield_now()).poll(cx));
        }
        let bytes = ready!(transfer(cx))?;
        self.0 = spent + bytes;
        Poll::Ready(Ok(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_that_never_waits_lets_others_run_and_goes_on() {
        let (mut budget, other, mut had_run) = (IoBudget::default(), tokio::spawn(async {}), Vec::new());
        for _ in 0..3 {
            std::future::poll_fn(|cx| budget.poll(cx, |_| Poll::Ready(Ok(TURN_BYTES / 2)))).await.expect("no error");
            had_run.push(other.is_finished());
        }
        assert_eq!(had_run, [false, false, true]);
    }
}
