//! Evaluates a job's schedules against the leader's wall time.

use proto_model::digest::short_hash;
use proto_model::revision::Wall;
use proto_model::spec::JobSchedule;
use proto_schedule::Schedule;

use crate::model::Service;
use crate::model::job::{JobRecord, JobStep};
use crate::state::State;

/// A time that is noticed later than this counts as missed. A change of leader takes far less.
const LATE_MS: u64 = 60_000;
/// A clock that is less behind the cursor is taken for the skew between two servers.
const SKEW_MS: u64 = 60_000;
pub const MISSED_COUNTED_MAX: u32 = 1_000;

struct Timetable<'a> {
    schedules: Vec<(Schedule, &'a JobSchedule)>,
    record: &'a JobRecord,
}

/// For `JobRecord::armed_for`. A restored cluster cannot know what has run since its backup, so it makes up for nothing.
pub(crate) fn basis(state: &State, job: &Service) -> String {
    let crons = Vec::from_iter(job.spec.job.iter().flat_map(|spec| &spec.schedules).map(|schedule| &schedule.cron));
    short_hash(&(state.epoch(), job.is_active(), crons))
}

/// The next scheduled time, which may have passed. `None` also for a stopped job.
pub fn next(job: &Service, record: &JobRecord) -> Option<Wall> {
    record.next.or_else(|| Timetable::of(job, record).after(record.cursor).map(|(time, _)| time))
}

pub(super) fn step(job: &Service, record: &JobRecord, wall: Wall) -> Option<JobStep> {
    let after = record.cursor;
    match record.next {
        Some(_) if wall.0.saturating_add(SKEW_MS) < after.0 => return Some(JobStep::Rewind),
        Some(next) if wall < next => return None,
        _ => {}
    }
    let table = Timetable::of(job, record);
    let Some((due, schedule)) = table.latest(wall) else {
        return table.after(after).map(|(next, _)| JobStep::Await { after, next });
    };
    let missed = table.times(after).take_while(|time| *time < due).take(MISSED_COUNTED_MAX as usize).count() as u32;
    let is_dropped = wall.0 - due.0 > LATE_MS && !table.makes_up_for(due, wall);
    Some(JobStep::Fire { after, due, missed, start: (!is_dropped).then_some(schedule.concurrency) })
}

impl<'a> Timetable<'a> {
    fn of(job: &'a Service, record: &'a JobRecord) -> Timetable<'a> {
        let written = job.spec.job.iter().filter(|_| job.is_active()).flat_map(|spec| &spec.schedules);
        let parsed = written.filter_map(|s| Some((Schedule::parse(&s.cron.expression, &s.cron.timezone).ok()?, s)));
        Timetable { schedules: parsed.collect(), record }
    }

    /// The first later time that has not fired. If two schedules have it, the one that is written first decides.
    fn after(&self, mut time: Wall) -> Option<(Wall, &'a JobSchedule)> {
        loop {
            let times = self.schedules.iter().filter_map(|(s, written)| Some((Wall(s.next_after(time.0)?), *written)));
            let next = times.min_by_key(|(time, _)| *time)?;
            match self.record.fired_through(next.0) {
                Some(end) => time = end,
                None => return Some(next),
            }
        }
    }

    /// A clock that was wrong for a while passes old times again: from before the job existed, or before its last run.
    fn makes_up_for(&self, due: Wall, wall: Wall) -> bool {
        let JobRecord { armed_at, cursor, fired, .. } = self.record;
        let is_old = due <= *armed_at || fired.iter().any(|(_, last)| (due..=wall).contains(last));
        let mut wanting = self.schedules.iter().filter(|(_, written)| !written.skips_missed);
        !is_old && wanting.any(|(schedule, _)| schedule.next_after(cursor.0).is_some_and(|time| time <= wall.0))
    }

    fn times(&self, after: Wall) -> impl Iterator<Item = Wall> {
        std::iter::successors(Some(after), |time| Some(self.after(*time)?.0)).skip(1)
    }

    /// The last time after the cursor that has come. By bisection, because a clock can jump by years.
    fn latest(&self, wall: Wall) -> Option<(Wall, &'a JobSchedule)> {
        let come = |after| self.after(after).filter(|(time, _)| *time <= wall);
        let (mut latest, mut limit) = (come(self.record.cursor)?, wall);
        while latest.0 < limit {
            let middle = Wall(latest.0.0.midpoint(limit.0));
            match come(middle) {
                Some(later) => latest = later,
                None => limit = middle,
            }
        }
        Some(latest)
    }
}
