//! Runs a capture while the writers are paused, and resumes them in time even if the capture hangs on the disk.

use std::io::Result;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use crate::error::poll;
use crate::link::POLL_INTERVAL;
use crate::pass::Writers;

pub enum Outcome<T> {
    Captured(T, Instant),
    TooLong,
    NotHeld,
}

/// Also returns the length of the pause. `capture` gets a flag that tells it to give up.
pub fn paused<T: Send>(
    writers: &mut dyn Writers,
    max_pause: Duration,
    cancel: &AtomicBool,
    capture: impl FnOnce(&AtomicBool) -> Result<T> + Send,
) -> Result<(Outcome<T>, Duration)> {
    poll(cancel)?;
    let (stop, (done, result)) = (&AtomicBool::new(false), mpsc::channel());
    let since = writers.pause()?;
    let taken_at = since.unwrap_or_else(Instant::now);
    let deadline = since.and_then(|since| since.checked_add(max_pause));
    thread::scope(|scope| {
        let started = thread::Builder::new().spawn_scoped(scope, move || _ = done.send(capture(stop)));
        let captured = started.and_then(|_| wait(&result, deadline, cancel));
        stop.store(true, Ordering::Relaxed);
        let has_held = writers.resume()?;
        let length = since.map_or(Duration::ZERO, |since| since.elapsed());
        let outcome = match captured? {
            Some(captured) if has_held => Outcome::Captured(captured, taken_at),
            Some(_) => Outcome::NotHeld,
            None => Outcome::TooLong,
        };
        Ok((outcome, length))
    })
}

fn wait<T>(result: &Receiver<Result<T>>, deadline: Option<Instant>, cancel: &AtomicBool) -> Result<Option<T>> {
    loop {
        poll(cancel)?;
        let left = deadline.map_or(POLL_INTERVAL, |deadline| deadline.saturating_duration_since(Instant::now()));
        if left.is_zero() {
            return Ok(None);
        }
        match result.recv_timeout(left.min(POLL_INTERVAL)) {
            Ok(captured) => return captured.map(Some),
            Err(RecvTimeoutError::Timeout) => {}
            // The scope passes the thread's panic on after the writers are resumed.
            Err(RecvTimeoutError::Disconnected) => return Ok(None),
        }
    }
}
