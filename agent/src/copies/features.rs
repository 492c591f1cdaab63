//! Advertises that this node can copy volumes, and whether it has restic, which may be installed at any time.

use agent_dataplane::publish::publish;
use std::time::Duration;
use tokio::sync::watch;

use super::restic::Program;
use crate::fingerprint::Advertised;

/// A look only searches `PATH`. restic is started only until its file has proved to be usable.
const LOOK_EVERY: Duration = Duration::from_secs(3);
const UNUSABLE_AGAIN_AFTER: Duration = Duration::from_secs(60);

/// Returns `plain` with these features, and the task that keeps it up to date.
pub async fn advertise(
    mut plain: watch::Receiver<Advertised>,
) -> (watch::Receiver<Advertised>, impl Future<Output = ()>) {
    let complete = |plain: &Advertised, has_restic| Advertised { can_copy: true, has_restic, ..plain.clone() };
    let mut file = Program::file();
    let mut has_restic = Program::find().await.is_ok();
    let (sender, receiver) = watch::channel(complete(&plain.borrow(), has_restic));
    let keep = async move {
        loop {
            let pause = if file.is_some() && !has_restic { UNUSABLE_AGAIN_AFTER } else { LOOK_EVERY };
            tokio::select! {
                Ok(()) = plain.changed() => {}
                () = tokio::time::sleep(pause) => {
                    let before = std::mem::replace(&mut file, Program::file());
                    has_restic = file.is_some() && (has_restic && file == before || Program::find().await.is_ok());
                }
            }
            publish(&sender, complete(&plain.borrow(), has_restic));
        }
    };
    (receiver, keep)
}
