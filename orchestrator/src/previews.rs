//! Looks after previews while this server leads: proposes the steps that `engine/git/previews` finds due, and has seeds
//! restored. `sources` lists the pull requests, and builds them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::id::ProjectName;
use proto::revision::Revision;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::copies::Copier;
use crate::engine::Command;
use crate::engine::git::previews::next_step;
use crate::engine::model::preview::{PreviewChange, PreviewPhase};
use crate::leading;
use crate::raft::{Clock, RaftHandle};

/// Between two looks, however often State changes.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The wall clock may be set meanwhile.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// The delay after a failed restore doubles from the first to the last.
const RETRY: [Duration; 2] = [Duration::from_secs(15), Duration::from_secs(1_800)];

pub async fn run(raft: RaftHandle, copier: Copier, clock: Arc<dyn Clock>, stop: CancellationToken) {
    leading::in_each_term(&raft, stop, || lead(&raft, &copier, &*clock)).await;
}

async fn lead(raft: &RaftHandle, copier: &Copier, clock: &dyn Clock) {
    let (mut states, mut restores) = (raft.state(), BTreeMap::<(ProjectName, Revision), AbortOnDropHandle<()>>::new());
    loop {
        let (state, wall) = (states.borrow_and_update().clone(), clock.wall());
        let previews = Vec::from_iter(state.previews().filter(|_| !state.is_on_hold()));
        let mut earlier = std::mem::take(&mut restores);
        for (project, preview) in &previews {
            if preview.phase == PreviewPhase::Seeding && state.project(project).is_some() {
                let key = ((*project).clone(), preview.since);
                let start = || tokio::spawn(seed(raft.clone(), copier.clone(), preview.parent.clone(), key.clone()));
                let restore = earlier.remove(&key).unwrap_or_else(|| AbortOnDropHandle::new(start()));
                restores.insert(key, restore);
            }
        }
        drop(earlier);
        for (project, preview) in previews.iter().filter(|(name, it)| next_step(&state, name, it, wall).is_some()) {
            commit(raft, &preview.parent, PreviewChange::Advance((*project).clone())).await;
        }
        let expiries = previews.iter().filter(|(_, preview)| !preview.is_removing()).map(|(_, it)| it.expires_at.0);
        let pause =
            expiries.min().map(|at| Duration::from_millis(at.saturating_sub(state.earliest(wall).0)).min(PAUSE_MAX));
        let is_used = !previews.is_empty();
        drop(state);
        if is_used {
            sleep(PAUSE_MIN).await;
        }
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
        }
    }
}

/// It is dropped once State has its success.
async fn seed(raft: RaftHandle, copier: Copier, parent: ProjectName, (preview, since): (ProjectName, Revision)) {
    let mut pause = RETRY[0];
    loop {
        let outcome = Box::pin(copier.seed(&preview, since)).await.map_err(|status| status.message().to_owned());
        commit(&raft, &parent, PreviewChange::Seeded { preview: preview.clone(), since, outcome }).await;
        sleep(pause).await;
        pause = (pause * 2).min(RETRY[1]);
    }
}

async fn commit(raft: &RaftHandle, parent: &ProjectName, change: PreviewChange) {
    let command = Command::ChangePreview { parent: parent.clone(), change: Box::new(change) };
    if let Err(status) = leading::commit(raft, command).await {
        tracing::debug!(cause = status.message(), "cannot record the progress of a preview");
    }
}
