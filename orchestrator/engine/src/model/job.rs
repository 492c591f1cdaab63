//! What the cluster remembers of a job: how far its schedule has got, and its runs.

use proto_model::id::{NodeId, ServiceName};
use proto_model::revision::{Revision, Time, Wall};
use proto_model::spec::Concurrency;
use proto_model::states::RunState;
use serde::{Deserialize, Serialize};

use super::lifecycle::RunOptions;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobRecord {
    /// A hash of what the schedule depends on. When that changes, the schedule begins anew.
    pub armed_for: String,
    pub armed_at: Wall,
    /// The first time after the cursor, once the leader has worked it out. Until it comes, the job costs nothing.
    pub next: Option<Wall>,
    /// The scheduled times up to this one are dealt with. It goes back if the clock does.
    pub cursor: Wall,
    /// Sorted, closed ranges that contain every time which has ever started a run. No time within them fires again.
    pub fired: Vec<(Wall, Wall)>,
    /// Oldest first.
    pub runs: Vec<JobRun>,
    /// The number in the newest run's name.
    pub last_number: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobRun {
    /// Of its one-off service.
    pub name: ServiceName,
    pub state: RunState,
    /// When it entered that state.
    pub since: Time,
    /// Why it has not succeeded.
    pub cause: String,
    pub order: RunOrder,
    pub created_at: Wall,
    pub started_at: Option<Wall>,
    pub finished_at: Option<Wall>,
    pub exit_code: Option<i32>,
    pub node: Option<NodeId>,
    /// It has been reported for not starting in time.
    pub is_overdue: bool,
    /// It has failed, and another attempt has taken its place.
    pub is_retried: bool,
    /// That of the release in which it started.
    pub timeout_ms: Option<u64>,
}

/// What a run was asked for with. Its retries inherit that.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RunOrder {
    /// The revision of the request. The runs on several nodes have the same.
    pub batch: Revision,
    /// `None` if it was started by hand or as a dependency.
    pub scheduled: Option<Wall>,
    pub concurrency: Concurrency,
    /// Of a job that runs on every node. The runs of each node are judged by themselves.
    pub only_on: Option<NodeId>,
    /// 0 for the first attempt.
    pub retry: u32,
    /// Of `ctl run`. They may hold passwords, and are dropped at the end of the run.
    pub options: Option<Box<RunOptions>>,
    /// `ctl run` has replaced the job's command or entrypoint, so the outcome says nothing about the job.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub has_other_command: bool,
}

/// From the leader, which alone evaluates schedules: the rules of time zones differ between versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum JobStep {
    /// A scheduled time has come. It is ignored unless the cursor is still at `after`.
    Fire {
        after: Wall,
        due: Wall,
        /// The number of scheduled times between the two.
        missed: u32,
        /// `None` if `due` is missed too.
        start: Option<Concurrency>,
    },
    /// Sets `JobRecord::next`, on the same condition.
    Await { after: Wall, next: Wall },
    /// The clock was set back.
    Rewind,
    /// Runs have started, ended or waited long enough.
    Advance,
}

impl JobRecord {
    /// The end of the range of `fired` that contains a time.
    pub fn fired_through(&self, time: Wall) -> Option<Wall> {
        self.fired.iter().find(|(first, last)| (*first..=*last).contains(&time)).map(|(_, last)| *last)
    }

    /// The runs of the job's own command.
    pub fn regular(&self) -> impl DoubleEndedIterator<Item = &JobRun> {
        self.runs.iter().filter(|run| !run.order.has_other_command)
    }

    pub fn active(&self) -> impl Iterator<Item = &JobRun> {
        self.runs.iter().filter(|run| run.state.is_active())
    }
}

impl JobRun {
    /// Whether it only stands for scheduled times at which nothing was started.
    pub fn is_omitted(&self) -> bool {
        matches!(self.state, RunState::Skipped | RunState::Missed)
    }

    /// For good: no retry follows.
    pub fn has_failed(&self) -> bool {
        !self.is_retried && matches!(self.state, RunState::Failed | RunState::TimedOut | RunState::Lost)
    }

    /// Whether it keeps a later run with this order from starting.
    pub fn competes_with(&self, order: &RunOrder) -> bool {
        self.order.only_on.zip(order.only_on).is_none_or(|(one, other)| one == other)
    }
}
