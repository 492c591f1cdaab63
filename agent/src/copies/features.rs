//! Advertises that this node can copy volumes, and whether it has restic, which may be installed at any time.

use agent_dataplane::publish::publish;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::restic::Program;
use crate::fingerprint::Advertised;

/// A look only searches `PATH`. restic is started only when its file has changed, or has not proved to be usable.
const LOOK_EVERY: Duration = Duration::from_secs(3);
const UNUSABLE_AGAIN_AFTER: Duration = Duration::from_secs(60);

/// What was found when restic was last started.
struct Finding {
    file: Option<(PathBuf, i64)>,
    is_usable: bool,
    at: Instant,
}

impl Finding {
    async fn now() -> Finding {
        Finding { file: file_and_ctime(), is_usable: Program::find().await.is_ok(), at: Instant::now() }
    }

    fn is_unusable(&self) -> bool {
        self.file.is_some() && !self.is_usable
    }

    fn is_stale(&self) -> bool {
        self.file != file_and_ctime() || self.is_unusable() && self.at.elapsed() >= UNUSABLE_AGAIN_AFTER
    }

    fn added_to(&self, plain: &Advertised) -> Advertised {
        let (has_restic, has_unusable_restic) = (self.is_usable, self.is_unusable());
        Advertised { can_copy: true, has_restic, has_unusable_restic, ..plain.clone() }
    }
}

fn file_and_ctime() -> Option<(PathBuf, i64)> {
    let file = Program::file()?;
    let ctime = file.metadata().ok()?.ctime();
    Some((file, ctime))
}

/// Returns `plain` with these features, and the task that keeps it up to date.
pub async fn advertise(
    mut plain: watch::Receiver<Advertised>,
) -> (watch::Receiver<Advertised>, impl Future<Output = ()>) {
    let mut finding = Finding::now().await;
    let (sender, receiver) = watch::channel(finding.added_to(&plain.borrow()));
    let keep = async move {
        // Unlike a sleep, an interval does not begin anew when `plain` changes.
        let mut looks = interval(LOOK_EVERY);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Ok(()) = plain.changed() => {}
                _ = looks.tick() => if finding.is_stale() {
                    finding = Finding::now().await;
                },
            }
            publish(&sender, finding.added_to(&plain.borrow()));
        }
    };
    (receiver, keep)
}
