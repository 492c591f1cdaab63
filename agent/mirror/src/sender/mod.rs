//! The sending end of a pass: rounds, the pause, and the commit.

mod activity;
mod blocks;
mod pause;
mod round;
mod spool;
mod state;
mod survey;
mod trust;

use std::io::{Error, ErrorKind, Result};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

pub use self::trust::boot_id;

use self::activity::Activity;
use self::pause::{Outcome, paused};
use self::round::Round;
use self::spool::Spool;
use self::state::State;
use self::survey::Root;
use crate::codec::Encode;
use crate::error::poll;
use crate::index::as_path;
use crate::link::{CHANGES, COMMIT, DONE, Link, POLL_INTERVAL};
use crate::pass::{Mode, Report, Source, Stamp, Writers};

/// Before each pause.
const MAX_ROUNDS: usize = 4;
const MAX_PAUSES: usize = 3;
/// After a round with fewer changes, another one would not shorten the pause.
const LITTLE_BYTES: usize = 2 << 20;
const SUGGESTED_PAUSE_SECONDS: u64 = 5;

/// Copies the sources to the [`receive`](crate::receive) at the other end of `link`, and returns `Ok` only when that
/// has committed durably. `state` is a private directory for this mirror, which may be missing, stale or damaged.
pub fn send(
    sources: &[Source],
    state: &Path,
    mode: Mode<'_>,
    generation: u64,
    link: UnixStream,
    cancel: &AtomicBool,
) -> Result<Report> {
    let link = &Link::open(link, cancel)?;
    let roots = &Root::open_all(sources)?;
    let mut sender =
        Sender { roots, dir: state, state: State::agree(state, link)?, active: Activity::default(), link, cancel };
    let is_consistent = matches!(mode, Mode::Paused { .. });
    let started = Instant::now();
    let (taken_at, pause) = match mode {
        Mode::Paused { writers, max_pause } => sender.copy_consistently(writers, max_pause)?,
        Mode::Rough => sender.catch_up().map(|_| (started, Duration::ZERO))?,
    };
    let names = sources.iter().map(|source| source.name.clone()).collect();
    let entries = &sender.state.index.entries;
    let sizes = entries.ids().filter_map(|id| entries.without_blocks(id)).map(|entry| entry.attributes.size);
    let bytes = sizes.fold(0, u64::saturating_add);
    sender.commit(&Stamp { generation, is_consistent, names })?;
    Ok(Report { bytes, sent_bytes: link.sent_bytes(), pause, taken_at })
}

struct Sender<'a> {
    roots: &'a [Root<'a>],
    dir: &'a Path,
    state: State,
    active: Activity,
    link: &'a Link<'a>,
    cancel: &'a AtomicBool,
}

impl Sender<'_> {
    /// Sends changes while the writers run, until they are few or no longer halve. Returns how long the last walk took.
    fn catch_up(&mut self) -> Result<Duration> {
        let (mut previous, mut walk_time) = (usize::MAX, Duration::ZERO);
        for _ in 0..MAX_ROUNDS {
            let bytes = AtomicUsize::new(0);
            let sink = |batch: &[u8]| {
                bytes.fetch_add(batch.len(), Ordering::Relaxed);
                self.link.send(CHANGES, batch)
            };
            walk_time = Round::run(self.roots, &mut self.state, &mut self.active, &sink, self.cancel)?;
            let bytes = bytes.into_inner();
            if bytes < LITTLE_BYTES || bytes > previous / 2 {
                break;
            }
            previous = bytes;
        }
        Ok(walk_time)
    }

    /// Returns the instant of the copy, and the longest pause.
    fn copy_consistently(&mut self, writers: &mut dyn Writers, max_pause: Duration) -> Result<(Instant, Duration)> {
        // Whether the next pause is limited to the active directories; `None` leaves that to the length of a walk.
        let (mut longest, mut reason, mut limits) = (Duration::ZERO, String::new(), None);
        for attempt in 0..MAX_PAUSES {
            if attempt > 0 {
                self.back_off()?;
            }
            let walk_time = self.catch_up()?;
            self.link.check_peer()?;
            let is_limited = limits.unwrap_or(walk_time > max_pause * 3 / 4);
            let spool = Mutex::new(Spool::new(self.dir));
            let sink = |batch: &[u8]| spool.lock().unwrap_or_else(PoisonError::into_inner).push(batch);
            let active = is_limited.then_some(&self.active);
            let capture = |stop: &AtomicBool| Round::capture(self.roots, &self.state, active, &sink, stop);
            let (outcome, length) = paused(writers, max_pause, self.cancel, capture)?;
            longest = longest.max(length);
            let seconds = (max_pause.max(walk_time).as_secs().saturating_mul(2)).max(SUGGESTED_PAUSE_SECONDS);
            let hint = format!("Allow a longer pause with `x-wherry: {{max_pause: {seconds}s}}` on the volume");
            reason = match outcome {
                Outcome::TooLong => {
                    limits = Some(walk_time > max_pause / 4);
                    if is_limited {
                        self.active = Activity::default();
                    }
                    format!("containers may be paused for only {max_pause:?}, and copying took longer. {hint}")
                }
                Outcome::NotHeld => format!("the containers that write to the volume did not stay paused. {hint}"),
                Outcome::Captured(ref round, _) if let Some(path) = round.unstable_path() => {
                    format!(
                        "{:?} changed while the containers were paused; stop any other process that writes to it",
                        as_path(path)
                    )
                }
                Outcome::Captured(mut round, taken_at) => {
                    let Some(path) = round.confirm(&self.state, self.cancel)? else {
                        spool.into_inner().unwrap_or_else(PoisonError::into_inner).send(self.link)?;
                        round.publish(&mut self.state, &|batch| self.link.send(CHANGES, batch))?;
                        return Ok((taken_at, longest));
                    };
                    limits = Some(walk_time > max_pause);
                    format!(
                        "there are too many files to check in a pause of {max_pause:?}, and they change in too many \
                         places, such as {:?}. {hint}",
                        as_path(&path)
                    )
                }
            };
        }
        Err(self.out_of_tries(&reason))
    }

    /// Lets the service catch up, and lets recently written files become old enough to be skipped in the next pause.
    fn back_off(&self) -> Result<()> {
        let start = Instant::now();
        while start.elapsed() < trust::QUIET {
            poll(self.cancel)?;
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    fn out_of_tries(&self, reason: &str) -> Error {
        let names = self.roots.iter().map(|root| &*root.source.name).collect::<Vec<_>>().join(", ");
        let text = format!("cannot make a consistent copy of {names} in {MAX_PAUSES} tries: {reason}");
        Error::new(ErrorKind::TimedOut, text)
    }

    fn commit(self, stamp: &Stamp) -> Result<()> {
        self.roots.iter().try_for_each(Root::check_in_place)?;
        let index = self.state.index.encode();
        let mut body = index.digest.to_vec();
        body.stamp(stamp);
        poll(self.cancel)?;
        self.link.send(COMMIT, &body)?;
        self.link.expect(DONE)?;
        // The copy is made. Without the state, the next pass only has more to read.
        _ = self.state.save(self.dir, index);
        Ok(())
    }
}
