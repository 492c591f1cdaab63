//! Outbox of task statuses: each task's latest status and last exit are delivered at least once, in order.
//!
//! Never blocks on a server. The worker adds statuses, the session sends batches, and they stay until acknowledged.

use proto::id::TaskId;
use proto::sync::Mutex;
use proto::task_state::{Phase, TaskStatus};
use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use tokio::sync::Notify;

/// Reports in one batch: bounds the message and the log entry it becomes.
const BATCH_MAX: usize = 128;

/// Status reports sent in one message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// Increases with each batch; the acknowledgement refers to it.
    pub number: u64,
    /// In order per task.
    pub reports: Vec<(TaskId, TaskStatus)>,
}

/// The outbox, shared between the worker and the session.
#[derive(Debug, Clone, Default)]
pub struct Reporter {
    outbox: Arc<Mutex<Outbox>>,
    filled: Arc<Notify>,
}

/// Unacknowledged statuses. At most one batch is in flight.
#[derive(Debug, Default)]
pub struct Outbox {
    /// At most two per task: an exit that has not been reported yet, and the latest status.
    waiting: BTreeMap<TaskId, Vec<TaskStatus>>,
    sent: Option<Batch>,
    number: u64,
    /// The batch in flight left nothing in the queue.
    took_all: bool,
    has_backlog: bool,
    has_first_list: bool,
}

impl Reporter {
    pub fn put(&self, task: TaskId, status: TaskStatus) {
        self.lock().put(task, status);
        self.filled.notify_one();
    }

    /// Completes when there may be statuses to send.
    pub async fn filled(&self) {
        self.filled.notified().await;
    }

    pub fn lock(&self) -> MutexGuard<'_, Outbox> {
        // Every method leaves the outbox consistent, so a poisoned lock is safe to use.
        self.outbox.lock()
    }
}

impl Outbox {
    /// Queues a status. It replaces the task's unsent one, unless that reports the exit of an earlier incarnation: the
    /// cause of the restart would be lost.
    pub fn put(&mut self, task: TaskId, status: TaskStatus) {
        let waiting = self.waiting.entry(task).or_default();
        let ends = |s: &TaskStatus| matches!(s.phase, Phase::Exited | Phase::Failed);
        match waiting.pop() {
            Some(last) if ends(&last) && last.incarnation != status.incarnation => *waiting = vec![last, status],
            _ => waiting.push(status),
        }
    }

    /// Whether there are statuses besides the batch in flight.
    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Call when a session begins. What waits then is the backlog.
    pub fn begin_session(&mut self) {
        self.has_backlog = self.has_waiting();
    }

    /// Call once the statuses reflect a full list of the containers. What the first list has found joins the backlog.
    pub fn note_listed(&mut self) {
        if !std::mem::replace(&mut self.has_first_list, true) {
            self.has_backlog = self.has_waiting() || self.sent.is_some();
            self.took_all &= !self.has_waiting();
        }
    }

    /// Whether the servers may still lack what happened before this session, or before the agent started.
    pub fn has_backlog(&self) -> bool {
        self.has_backlog || !self.has_first_list
    }

    /// The next batch; `None` if one is in flight or the queue is empty.
    pub fn take(&mut self) -> Option<Batch> {
        if self.sent.is_some() || self.waiting.is_empty() {
            return None;
        }
        let mut reports = Vec::new();
        while reports.len() < BATCH_MAX
            && let Some((task, statuses)) = self.waiting.pop_first()
        {
            reports.extend(statuses.into_iter().map(|status| (task, status)));
        }
        self.number += 1;
        self.took_all = self.waiting.is_empty();
        let batch = Batch { number: self.number, reports };
        self.sent = Some(batch.clone());
        Some(batch)
    }

    /// Handles the server's acknowledgement that a batch is committed. Returns whether it was the one in flight.
    pub fn acknowledged(&mut self, number: u64) -> bool {
        let ours = self.sent.as_ref().is_some_and(|batch| batch.number == number);
        if ours {
            self.sent = None;
            self.has_backlog &= !self.took_all;
        }
        ours
    }

    /// Requeues the batch in flight after a disconnect or timeout, except for statuses superseded since.
    pub fn put_back(&mut self) {
        if let Some(batch) = self.sent.take() {
            let later = std::mem::take(&mut self.waiting);
            batch.reports.into_iter().for_each(|(task, status)| self.put(task, status));
            for (task, statuses) in later {
                statuses.into_iter().for_each(|status| self.put(task, status));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(sequence: u64) -> TaskStatus {
        TaskStatus { sequence, ..TaskStatus::default() }
    }

    fn sequences(batch: &Batch) -> Vec<(u64, u64)> {
        batch.reports.iter().map(|(task, status)| (task.0, status.sequence)).collect()
    }

    #[test]
    fn one_batch_travels_and_the_rest_is_coalesced() {
        let mut outbox = Outbox::default();
        outbox.put(TaskId(1), status(1));
        let first = outbox.take().unwrap();
        assert_eq!(sequences(&first), [(1, 1)]);
        outbox.put(TaskId(1), status(2));
        outbox.put(TaskId(2), status(1));
        outbox.put(TaskId(1), status(3));
        assert_eq!(outbox.take(), None, "one is on its way");
        assert!(!outbox.acknowledged(first.number + 1));
        assert!(outbox.acknowledged(first.number));
        assert_eq!(sequences(&outbox.take().unwrap()), [(1, 3), (2, 1)]);
    }

    #[test]
    fn what_was_not_acknowledged_is_sent_again_unless_superseded() {
        let mut outbox = Outbox::default();
        outbox.put(TaskId(1), status(1));
        outbox.put(TaskId(2), status(1));
        let first = outbox.take().unwrap();
        outbox.put(TaskId(2), status(2));
        outbox.put_back();
        let second = outbox.take().unwrap();
        assert_eq!(sequences(&second), [(1, 1), (2, 2)]);
        assert!(!outbox.acknowledged(first.number), "a late answer to the lost batch says nothing of this one");
    }

    #[test]
    fn how_it_ended_is_told_although_it_runs_again() {
        let mut outbox = Outbox::default();
        for (incarnation, phase, sequence) in [
            (1, Phase::Running, 1),
            (1, Phase::Exited, 2),
            (2, Phase::Starting, 3),
            (2, Phase::Exited, 4),
            (3, Phase::Starting, 5),
            (3, Phase::Running, 6),
        ] {
            outbox.put(TaskId(1), TaskStatus { incarnation, phase, sequence, ..TaskStatus::default() });
        }
        assert_eq!(sequences(&outbox.take().unwrap()), [(1, 4), (1, 6)]);
        outbox.put_back();
        assert_eq!(sequences(&outbox.take().unwrap()), [(1, 4), (1, 6)]);
    }

    #[test]
    fn a_batch_is_bounded() {
        let mut outbox = Outbox::default();
        (0..BATCH_MAX as u64 + 3).for_each(|task| outbox.put(TaskId(task), status(1)));
        let first = outbox.take().unwrap();
        assert_eq!(first.reports.len(), BATCH_MAX);
        outbox.acknowledged(first.number);
        assert_eq!(outbox.take().unwrap().reports.len(), 3);
    }

    #[test]
    fn a_backlog_lasts_until_all_of_it_is_acknowledged_and_later_statuses_are_none() {
        let mut outbox = Outbox::default();
        assert!(outbox.has_backlog(), "nothing is known before the first list");
        outbox.note_listed();
        assert!(!outbox.has_backlog());
        (0..=BATCH_MAX).for_each(|task| outbox.put(TaskId(task as u64), status(1)));
        outbox.begin_session();
        for _ in 0..2 {
            let batch = outbox.take().unwrap();
            outbox.put(TaskId(0), status(batch.number + 1));
            assert!(outbox.has_backlog());
            outbox.acknowledged(batch.number);
        }
        assert!(outbox.has_waiting() && !outbox.has_backlog());
    }
}
