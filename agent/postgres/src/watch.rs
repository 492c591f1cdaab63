//! Decides what a node reports about a primary and about a follower. Pure, so the simulator runs it too.
//!
//! # The proof of being in sync
//! 1. The server shows that its commits wait for this follower.
//! 2. After that, `sql::BARRIER` gives a position before which is every commit that did not wait.
//! 3. After that, the follower is synchronous, and has flushed and replayed the log up to there. Only replay shows that
//!    the log continues its copy.
//!
//! A proof holds for one round and one session with the server. Use a new `Watch` for another session.

use proto_model::replication::{SyncDuty, SyncReport, SyncRole, SyncStage};

use crate::data_dir::access_line;
use crate::lsn::Lsn;
use crate::reading::{FollowerReading, Link, Reading, follower_name};
use crate::settings::include_line;
use crate::sql::missing_password;

/// How long commits wait for a follower that flushes nothing, before that is reported.
const STALLED_AFTER_MS: u64 = 2_000;
/// A longer time between two readings is no evidence: the primary may have been paused for a backup.
const GAP_COUNTS_MS: u64 = 1_000;
/// How long a server may take to read changed files.
const LOADED_WITHIN_MS: u64 = 5_000;
/// So much may be left to replay when commits begin to wait.
const CAUGHT_UP_BYTES: u64 = 16 << 20;
/// How long a follower may replay nothing, although its primary answers and has more.
const STUCK_AFTER_MS: u64 = 30_000;

#[derive(Debug, Clone, Default)]
pub struct Watch {
    round: u64,
    proof: Proof,
    is_barrier_new: bool,
    /// The time of the last reading, and how far the follower had flushed by then.
    last: Option<(u64, Lsn)>,
    stalled_ms: u64,
    unloaded_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Proof {
    #[default]
    NotBegun,
    NeedsBarrier,
    Awaits(Lsn),
    Complete,
}

impl Watch {
    /// `reading` is `None` if the server does not answer.
    pub fn observe(
        &mut self,
        duty: &SyncDuty,
        is_released: bool,
        reading: Option<&Reading>,
        now_ms: u64,
    ) -> SyncReport {
        if self.round != duty.round || reading.is_none() {
            *self = Watch { round: duty.round, ..Watch::default() };
        }
        let (stage, problem) = match reading {
            _ if duty.role == SyncRole::Wait && is_released => (SyncStage::Released, String::new()),
            Some(reading) if duty.role != SyncRole::Alone => self.judge(duty, reading, now_ms),
            _ => (SyncStage::Pending, String::new()),
        };
        let Reading { port, data_directory, warnings, .. } = reading.cloned().unwrap_or_default();
        SyncReport { round: duty.round, stage, port, data_directory, problem, warnings }
    }

    /// Whether `sql::BARRIER` must be run now. One that was begun while this was false is worthless.
    pub fn needs_barrier(&self) -> bool {
        self.proof == Proof::NeedsBarrier
    }

    /// Whether the last reading has begun the proof, so that any earlier barrier must be abandoned.
    pub fn is_barrier_new(&self) -> bool {
        self.is_barrier_new
    }

    pub fn pass_barrier(&mut self, position: Lsn) {
        if self.needs_barrier() {
            self.proof = Proof::Awaits(position);
        }
    }

    fn judge(&mut self, duty: &SyncDuty, reading: &Reading, now_ms: u64) -> (SyncStage, String) {
        let (name, must_wait) = (follower_name(duty), duty.role == SyncRole::Wait);
        let unloaded = unloaded(reading, must_wait && reading.waits_for != name);
        self.count(reading, unloaded.is_some(), now_ms);
        let is_late = self.unloaded_ms >= LOADED_WITHIN_MS || self.proof != Proof::NotBegun;
        if let Some(why) = reading.obstacles.first().or(unloaded.as_ref().filter(|_| is_late)) {
            self.proof = Proof::NotBegun;
            self.unloaded_ms = LOADED_WITHIN_MS;
            return (if must_wait { SyncStage::Broken } else { SyncStage::Pending }, why.clone());
        }
        let slot = reading.slot(&name);
        if slot.is_some_and(|slot| slot.is_lost) {
            let why = "the follower fell so far behind that the primary deleted the log, to keep its disk from filling";
            return (SyncStage::Broken, why.to_owned());
        }
        let is_near =
            |link: Link| link.is_streaming && reading.flushed.0.saturating_sub(link.replayed.0) <= CAUGHT_UP_BYTES;
        let stage = match () {
            () if unloaded.is_some() => SyncStage::Pending,
            () if must_wait => self.prove(reading),
            () if slot.is_none() || missing_password(duty, reading).is_some() => SyncStage::Pending,
            () if reading.follower.is_some_and(is_near) => SyncStage::Streaming,
            () => SyncStage::Prepared,
        };
        (stage, String::new())
    }

    fn count(&mut self, reading: &Reading, is_unloaded: bool, now_ms: u64) {
        let flushed = reading.follower.unwrap_or_default().flushed;
        let (then, had_flushed) = self.last.unwrap_or((now_ms, flushed));
        let gap = now_ms.saturating_sub(then).min(GAP_COUNTS_MS);
        let keeps_up = reading.follower.is_some() && (flushed >= reading.flushed || flushed > had_flushed);
        self.stalled_ms = if keeps_up { 0 } else { self.stalled_ms + gap };
        self.unloaded_ms = if is_unloaded { self.unloaded_ms + gap } else { 0 };
        self.last = Some((now_ms, flushed.max(had_flushed)));
    }

    fn prove(&mut self, reading: &Reading) -> SyncStage {
        let has_reached = |position, link: Link| link.is_synchronous && link.flushed.min(link.replayed) >= position;
        self.is_barrier_new = self.proof == Proof::NotBegun;
        self.proof = match self.proof {
            Proof::NotBegun => Proof::NeedsBarrier,
            Proof::Awaits(position) if reading.follower.is_some_and(|link| has_reached(position, link)) => {
                Proof::Complete
            }
            unchanged => unchanged,
        };
        match self.proof {
            _ if self.stalled_ms >= STALLED_AFTER_MS => SyncStage::Stalled,
            Proof::Complete => SyncStage::InSync,
            _ => SyncStage::Pending,
        }
    }
}

/// What the agent has written for the server, and the server does not go by.
fn unloaded(reading: &Reading, fails_to_wait: bool) -> Option<String> {
    if fails_to_wait || reading.are_slots_unbounded {
        return Some(format!(
            "PostgreSQL does not use Wherry's settings; its configuration file must be valid, and end with `{}`. If it \
             does, replace the container with `ctl restart`",
            include_line()
        ));
    }
    let refusal = || format!("PostgreSQL does not admit the follower; add `{}` to its pg_hba.conf", access_line());
    reading.is_follower_refused.then(refusal)
}

/// Notices a follower that can never catch up: the log that it needs is gone, or does not continue its copy.
#[derive(Debug, Clone, Default)]
pub struct FollowerWatch {
    /// How far it had replayed, and since when its primary has been ahead of that.
    stuck: Option<(Lsn, u64)>,
}

impl FollowerWatch {
    /// `primary` is the end of the primary's log, if the follower's container can reach it. A follower that is ahead
    /// is not broken: it has commits that its primary has lost.
    pub fn observe(&mut self, reading: &FollowerReading, primary: Option<Lsn>, now_ms: u64) -> (SyncStage, String) {
        let is_behind = !reading.is_current && primary.is_some_and(|end| end > reading.replayed);
        let earlier = self.stuck.filter(|(replayed, _)| *replayed == reading.replayed);
        self.stuck = is_behind.then(|| earlier.unwrap_or((reading.replayed, now_ms)));
        match self.stuck {
            _ if !reading.is_in_recovery => (SyncStage::Pending, String::new()),
            Some((_, since)) if now_ms.saturating_sub(since) >= STUCK_AFTER_MS => {
                (SyncStage::Broken, "the follower reaches its primary, but cannot replay its log".to_owned())
            }
            _ => (SyncStage::Following, String::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reading::Slot;
    use SyncStage::*;

    struct Primary {
        watch: Watch,
        duty: SyncDuty,
        reading: Reading,
        now_ms: u64,
    }

    impl Primary {
        fn waiting() -> Primary {
            let duty = SyncDuty { role: SyncRole::Wait, follower: 1, round: 1, ..SyncDuty::default() };
            let slots = vec![Slot { name: follower_name(&duty), ..Slot::default() }];
            let reading = Reading { waits_for: follower_name(&duty), slots, ..Reading::default() };
            Primary { watch: Watch::default(), duty, reading, now_ms: 0 }.at(100, 100, 100)
        }

        fn in_sync() -> Primary {
            let mut primary = Primary::waiting();
            primary.after(0);
            primary.watch.pass_barrier(Lsn(100));
            assert_eq!(primary.after(500), InSync);
            primary
        }

        fn at(mut self, own: u64, flushed: u64, replayed: u64) -> Primary {
            let (flushed, replayed) = (Lsn(flushed), Lsn(replayed));
            self.reading.flushed = Lsn(own);
            self.reading.follower = Some(Link { is_streaming: true, is_synchronous: true, flushed, replayed });
            self
        }

        fn after(&mut self, ms: u64) -> SyncStage {
            self.now_ms += ms;
            self.watch.observe(&self.duty, false, Some(&self.reading), self.now_ms).stage
        }
    }

    #[test]
    fn in_sync_needs_the_setting_then_a_barrier_then_a_follower_that_has_replayed_it() {
        let mut primary = Primary::waiting();
        let name = std::mem::take(&mut primary.reading.waits_for);
        assert_eq!(primary.after(0), Pending);
        primary.watch.pass_barrier(Lsn(1));
        primary.reading.waits_for = name;
        assert_eq!([primary.after(500), primary.after(500)], [Pending; 2], "that barrier was too early");
        primary.watch.pass_barrier(Lsn(200));
        let mut primary = primary.at(200, 200, 199);
        assert_eq!(primary.after(500), Pending);
        let mut primary = primary.at(300, 250, 200);
        primary.reading.follower.as_mut().unwrap().is_synchronous = false;
        assert_eq!(primary.after(500), Pending);
        assert_eq!(primary.at(300, 250, 200).after(500), InSync);
    }

    #[test]
    fn a_proof_ends_with_its_round_its_session_a_release_or_the_setting() {
        let mut primary = Primary::in_sync();
        assert_eq!(primary.watch.observe(&primary.duty, true, None, 0).stage, Released);
        assert_eq!(primary.after(500), Pending);
        let mut primary = Primary::in_sync();
        primary.duty.round += 1;
        assert_eq!(primary.after(500), Pending);
        let mut primary = Primary::in_sync();
        primary.reading.waits_for.clear();
        assert_eq!([primary.after(500), primary.after(500)], [Broken; 2]);
        let mut primary = Primary::in_sync();
        primary.reading.slots[0].is_lost = true;
        assert_eq!(primary.after(500), Broken);
    }

    #[test]
    fn a_follower_stalls_if_it_is_absent_or_flushes_nothing_but_not_by_a_pause_of_the_primary() {
        let mut idle = Primary::in_sync();
        assert_eq!([(); 9].map(|()| idle.after(500)), [InSync; 9]);
        idle.reading.follower = None;
        assert_eq!([(); 4].map(|()| idle.after(500)), [InSync, InSync, InSync, Stalled]);
        let mut busy = Primary::in_sync().at(900, 100, 100);
        assert_eq!([busy.after(500), busy.after(60_000)], [InSync; 2]);
        let mut busy = busy.at(900, 101, 100);
        assert_eq!([(); 5].map(|()| busy.after(500)), [InSync, InSync, InSync, InSync, Stalled]);
    }

    #[test]
    fn a_primary_that_feeds_says_how_far_its_follower_is_or_what_is_in_the_way() {
        let mut primary = Primary::waiting().at(CAUGHT_UP_BYTES + 2, 1, 1);
        primary.duty.role = SyncRole::Feed;
        assert_eq!(primary.after(0), Prepared);
        let mut primary = primary.at(CAUGHT_UP_BYTES + 2, 2, 2);
        assert_eq!(primary.after(500), Streaming);
        primary.reading.are_slots_unbounded = true;
        assert_eq!([(); 5].map(|()| primary.after(1_000)), [Pending; 5]);
        let report = primary.watch.observe(&primary.duty, false, Some(&primary.reading), primary.now_ms);
        assert!(report.problem.contains("include_if_exists"), "{report:?}");
        assert!(report.problem.contains("ctl restart"), "a container of an older agent lacks the settings' mount");
    }

    #[test]
    fn a_follower_is_broken_only_if_its_primary_answers_and_is_ahead() {
        let reading = FollowerReading { is_in_recovery: true, replayed: Lsn(5), ..FollowerReading::default() };
        for (primary, expected) in [(Some(Lsn(6)), Broken), (Some(Lsn(4)), Following), (None, Following)] {
            let mut watch = FollowerWatch::default();
            assert_eq!(watch.observe(&reading, primary, 0).0, Following);
            assert_eq!(watch.observe(&reading, primary, STUCK_AFTER_MS).0, expected);
        }
    }
}
