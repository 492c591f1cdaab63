//! The thread that sends one export's logs. Reading, parsing and compressing block, and hold up nothing else there.

use std::cell::RefCell;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use proto_model::export::Signal;
use proto_otlp::{Backoff, Outcome};
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;

use crate::backlog::Backlog;
use crate::batch::Batch;
use crate::destination::Destination;
use crate::source::{Source, Sources};

const POLL_EVERY: Duration = Duration::from_secs(1);
/// What was sent since the last save is sent again after a crash.
const SAVE_EVERY: Duration = Duration::from_secs(5);
/// How long a stop waits for the answer to a request, which would otherwise be repeated.
const STOP_GRACE: Duration = Duration::from_secs(2);

/// A stopped container that is about to be removed.
#[derive(Debug, Clone)]
pub struct Removal {
    pub source: Source,
    /// For copying its files.
    pub deadline: Instant,
    /// The removal goes ahead when all clones of this are dropped.
    pub hold: mpsc::Sender<()>,
}

/// Dropping it ends the thread.
#[derive(Debug)]
pub struct LogSender {
    removals: mpsc::UnboundedSender<Removal>,
    stop: CancellationToken,
}

impl LogSender {
    /// `dir` holds the export's positions and spool. The losses saved there are in its health when this returns.
    pub fn start(destination: Destination, dir: PathBuf, sources: watch::Receiver<Sources>) -> io::Result<LogSender> {
        let backlog = RefCell::new(Backlog::open(dir, destination.export.clone(), destination.health.clone()));
        let ((removals, mut requested), stop) = (mpsc::unbounded_channel(), CancellationToken::new());
        let sender = LogSender { removals, stop: stop.clone() };
        std::thread::Builder::new().name("log-export".to_owned()).spawn(move || {
            let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
            backlog.borrow_mut().save();
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    () = follow_sources(&backlog, sources, &mut requested) => {}
                    () = send(&backlog, destination, &stop) => {}
                    () = async { stop.cancelled().await; sleep(STOP_GRACE).await } => {}
                }
            });
            spool(&mut backlog.borrow_mut(), None, &mut requested);
            // A name lookup may hang.
            runtime.shutdown_background();
        })?;
        Ok(sender)
    }

    pub fn spool(&self, removal: Removal) {
        let _ = self.removals.send(removal);
    }

    pub fn has_ended(&self) -> bool {
        self.removals.is_closed()
    }

    /// Returns when its positions are saved.
    pub async fn stop(self) {
        self.stop.cancel();
        self.removals.closed().await;
    }
}

/// Keeps the backlog up to date with the containers' log files, spools those about to be removed, and saves positions.
async fn follow_sources(
    backlog: &RefCell<Backlog>,
    sources: watch::Receiver<Sources>,
    removals: &mut mpsc::UnboundedReceiver<Removal>,
) {
    let (mut polls, mut saved) = (interval(POLL_EVERY), Instant::now());
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            removal = removals.recv() => match removal {
                Some(_) => spool(&mut backlog.borrow_mut(), removal, removals),
                None => return,
            },
            _ = polls.tick() => {
                let sources = sources.borrow().clone();
                backlog.borrow_mut().follow(&sources, Instant::now());
            }
        }
        if saved.elapsed() >= SAVE_EVERY {
            backlog.borrow_mut().save();
            saved = Instant::now();
        }
    }
}

/// Serves all waiting removals with one save.
fn spool(backlog: &mut Backlog, first: Option<Removal>, more: &mut mpsc::UnboundedReceiver<Removal>) {
    let removals = Vec::from_iter(first.into_iter().chain(std::iter::from_fn(|| more.try_recv().ok())));
    removals.iter().for_each(|removal| backlog.spool(&removal.source, removal.deadline));
    backlog.save();
}

async fn send(backlog: &RefCell<Backlog>, mut destination: Destination, stop: &CancellationToken) {
    let (mut batch, mut backoff) = (Batch::new(), Backoff::default());
    while !stop.is_cancelled() {
        let more = backlog.borrow_mut().fill(&mut batch, &destination.host);
        let Some(pause) = deliver(&batch, &mut destination, &mut backoff, stop).await else { return };
        backlog.borrow_mut().acknowledge();
        if more && pause.is_zero() {
            batch.clear();
            tokio::task::yield_now().await;
        } else {
            batch = Batch::new();
            stop.run_until_cancelled(sleep(pause.max(POLL_EVERY))).await;
        }
    }
}

/// Repeats the request until the receiver accepts or rejects it. Returns the pause before the next, or `None` if stopped.
async fn deliver(
    batch: &Batch,
    destination: &mut Destination,
    backoff: &mut Backoff,
    stop: &CancellationToken,
) -> Option<Duration> {
    if batch.records == 0 {
        return Some(Duration::ZERO);
    }
    loop {
        match destination.send(Signal::Logs, &batch.body).await {
            Outcome::Accepted { rejected, reason } => {
                if rejected > 0 {
                    let why = format!("the receiver rejected some lines: {reason}");
                    destination
                        .health
                        .count_loss(Some(rejected.min(batch.records)), why.trim_end_matches([':', ' ']).to_owned());
                }
                backoff.reset();
                return Some(Duration::ZERO);
            }
            // A misconfigured receiver may reject everything. The pause saves most of the backlog until that is fixed.
            Outcome::Rejected { problem } => {
                destination.health.count_loss(Some(batch.records), problem);
                return Some(backoff.after_failure(None));
            }
            Outcome::Retry { after, .. } => stop.run_until_cancelled(sleep(backoff.after_failure(after))).await?,
        }
    }
}
