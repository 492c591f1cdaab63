//! Bounds the passes that a node works on at once, and with them its memory.
//!
//! A pass takes a permit at its sender and then one at its receiver, and waits for nothing else while it has them, so
//! two nodes never wait for each other. Small passes never wait for large ones, and renewals never wait for a first
//! copy, which can take hours: a standby copy that gets too old is not promoted.

use agent_mirror::Size;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::step::{Result, unless_cancelled};
use crate::concurrency::{ConcurrencyLimit, Permit};

/// The permits of a node at each end, and how many of them one project may have.
const SMALL_PERMITS: (usize, usize) = (16, 8);
const LARGE_PERMITS: (usize, usize) = (2, 1);
/// Each of these runs restic, which takes about 100 MB.
const LOG_PERMITS: (usize, usize) = (4, 2);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    Sender,
    Receiver,
    /// Both ends of a backup with hooks. It waits only for its own project, so that no project waits for another's hook.
    Hooked,
    /// The upload of a database's log.
    Log,
}

/// Each kind of pass has its own permits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pass {
    pub size: Size,
    /// This end has no index of an earlier pass.
    pub is_first: bool,
}

#[derive(Debug, Clone, Default)]
pub struct PassLimits(ConcurrencyLimit<(End, Pass)>);

impl PassLimits {
    /// A pass without a project does not wait.
    pub async fn take(&self, end: End, pass: Pass, project: &str, cancel: &CancellationToken) -> Result<Permit> {
        if project.is_empty() {
            return Ok(Permit::default());
        }
        let (of_node, of_project) = if pass.size == Size::Large { LARGE_PERMITS } else { SMALL_PERMITS };
        let of_node = if end == End::Hooked { Semaphore::MAX_PERMITS } else { of_node };
        unless_cancelled(cancel, self.0.take((end, pass), project, of_project, of_node)).await
    }

    pub async fn take_for_log(&self, project: &str, cancel: &CancellationToken) -> Result<Permit> {
        let (kind, (of_node, of_project)) = ((End::Log, Pass { size: Size::Small, is_first: false }), LOG_PERMITS);
        unless_cancelled(cancel, self.0.take(kind, project, of_project, of_node)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copies::CopyError;
    use futures_util::FutureExt;

    const LARGE: Pass = Pass { size: Size::Large, is_first: false };
    const SMALL: Pass = Pass { size: Size::Small, is_first: false };

    #[tokio::test]
    async fn a_renewal_does_not_wait_for_a_first_copy() {
        let (limits, cancel, first) =
            (PassLimits::default(), CancellationToken::new(), Pass { is_first: true, ..LARGE });
        let held = [first, first, LARGE].map(|pass| limits.take(End::Sender, pass, "a", &cancel).now_or_never());
        assert_eq!(held.each_ref().map(Option::is_some), [true, false, true]);
    }

    #[tokio::test]
    async fn a_project_with_many_large_copies_waits_behind_the_others() {
        let (limits, cancel) = (PassLimits::default(), CancellationToken::new());
        let take = |size, project| Box::pin(limits.take(End::Sender, size, project, &cancel));
        let (first, _other) = (take(LARGE, "a").await.unwrap(), take(LARGE, "b").await.unwrap());
        let (mut second, mut late) = (take(LARGE, "a"), take(LARGE, "c"));
        assert!((&mut second).now_or_never().is_none() && (&mut late).now_or_never().is_none());
        assert!(take(SMALL, "a").now_or_never().is_some() && take(LARGE, "").now_or_never().is_some());
        assert!(limits.take(End::Receiver, LARGE, "a", &cancel).now_or_never().is_some());
        drop(first);
        assert!((&mut second).now_or_never().is_none());
        drop(late.await.unwrap());
        let _second = second.await.unwrap();
        cancel.cancel();
        assert!(matches!(take(LARGE, "a").await, Err(CopyError::Cancelled)));
    }

    #[tokio::test]
    async fn a_backup_with_hooks_waits_only_for_its_own_project() {
        let (limits, cancel) = (PassLimits::default(), CancellationToken::new());
        let held = ["a", "b", "c", "a"].map(|name| limits.take(End::Hooked, LARGE, name, &cancel).now_or_never());
        assert_eq!(held.each_ref().map(Option::is_some), [true, true, true, false]);
    }

    #[tokio::test]
    async fn one_project_cannot_take_all_permits_for_logs() {
        let (limits, cancel) = (PassLimits::default(), CancellationToken::new());
        let held = ["a", "a", "a", "b", "c", "d"].map(|name| limits.take_for_log(name, &cancel).now_or_never());
        assert_eq!(held.each_ref().map(Option::is_some), [true, true, false, true, true, false]);
    }

    #[tokio::test]
    async fn small_copies_are_bounded_too() {
        let (limits, cancel, mut held) = (PassLimits::default(), CancellationToken::new(), Vec::new());
        for (project, expected) in [("a", 8), ("b", 16), ("c", 16)] {
            held.extend((0..9).filter_map(|_| limits.take(End::Receiver, SMALL, project, &cancel).now_or_never()));
            assert_eq!(held.len(), expected);
        }
    }
}
