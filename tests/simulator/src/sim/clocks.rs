//! Wall clocks that jump both ways and return, in a cluster that has something of each kind that expires or is scheduled.
//!
//! The judge knows the true time. Nothing may be deleted because of a jump, the schedules must go on without a burst,
//! a jump must be named within a minute, and a pause must not be. In the end the cluster is off for a year, after which
//! all that has expired must go by itself.

use std::sync::Arc;

use orchestrator::engine::clock_watch::ClockWatch;
use orchestrator::engine::copies::{self, Work, backup};
use orchestrator::engine::model::copies::{BackupTarget, CopyChange, CopyPlace, GoodCopy};
use orchestrator::engine::model::gateway::{GatewayChange, KeyAndChain, ManagedCertificate};
use orchestrator::engine::model::job::JobStep;
use orchestrator::engine::model::preview::PreviewChange;
use orchestrator::engine::model::{AlertChange, Content, Grant, Token};
use orchestrator::engine::networking::certificates::{
    CertificateStep, LOCAL_LIFE_MS, next_safe_step, renewal_time, valid_in_ms,
};
use orchestrator::engine::{Command, Outcome, STATE_VERSION, Stamped, State, apply, jobs};
use orchestrator::explain::alerts::{Moment, conditions};
use proto::event::EventKind;
use proto::id::{BlobDigest, ClusterId, NodeId, ProjectName};
use proto::revision::{Time, Wall};
use proto::spec::{BlobKind, ContainerSpec, Cron, JobSchedule, JobSpec, ProjectSpec, Retention, ServiceSpec};
use proto::states::AlertKind;
use proto::wall_clock::{DOUBTED_FOR_MS, JUMP_MIN_MS};

use super::commands::{capable_node, due_for_previews, preview_settings};
use super::many::Simulated;
use super::rng::Rng;
use super::seen::{Kind, Seen};
use super::trace::Trace;

const TICK_MS: u64 = 10_000;
const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 86_400_000;
const YEAR_MS: u64 = 365 * DAY_MS;
const BEGIN_MS: u64 = 1_800_000_000_000;
/// Of the job and of the backups.
const EVERY_MS: u64 = 2 * MINUTE_MS;
const DEAD_BATTERY_MS: i64 = -10 * YEAR_MS.cast_signed();
const DAYS_KEPT: u32 = 7;
const TROUBLES_IN_A_RUN: u64 = 8;
const FROM_ACME: &str = "shop.example.net";
const LOCAL: &str = "shop.localhost";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    Ahead,
    Behind,
    /// The leader starts with a wrong clock, and again with the right one.
    AheadAtStart,
    BehindAtStart,
    WrongOnNode,
    SmallStep,
    Suspend,
    Off,
}

impl Kind for Trouble {
    fn all() -> impl Iterator<Item = Trouble> {
        use Trouble::*;
        [Ahead, Behind, AheadAtStart, BehindAtStart, WrongOnNode, SmallStep, Suspend, Off].into_iter()
    }
}

#[derive(Debug)]
pub struct ClockWorld {
    rng: Rng,
    state: State,
    watch: ClockWatch,
    /// True time since the beginning, which is also the uptime of the hosts.
    passed_ms: u64,
    now: Time,
    /// Of the hosts' clocks. The first host leads.
    offsets_ms: [i64; 3],
    /// Runs of the job and backups since the last trouble.
    started: [u64; 2],
    /// The clock has been wrong for an hour.
    is_believed: bool,
    /// Those that must stay.
    tokens: Vec<u64>,
    alarms: u64,
    entries: u64,
    seen: Seen<Trouble>,
    trace: Trace,
}

impl Simulated for ClockWorld {
    type Trouble = Trouble;
    const SEEDS: &'static str = "clusters with wrong clocks";
    const OPTION: &'static str = "--clocks ";
    const BIG: usize = 30;

    fn of(seed: u64, trace: Trace) -> ClockWorld {
        let (watch, passed_ms, now, offsets_ms, started, tokens, alarms, entries, seen) = Default::default();
        let (rng, state) = (Rng::new(seed), State::empty());
        let is_believed = false;
        ClockWorld {
            rng,
            state,
            watch,
            passed_ms,
            now,
            offsets_ms,
            started,
            is_believed,
            tokens,
            alarms,
            entries,
            seen,
            trace,
        }
    }

    fn live(&mut self) -> Result<u64, String> {
        self.set_up()?;
        for _ in 0..TROUBLES_IN_A_RUN {
            self.trouble()?;
            self.check_recovery()?;
        }
        self.check_hours_behind()?;
        self.check_a_year_off()?;
        Ok(DOUBTED_FOR_MS)
    }

    fn now(&self) -> u64 {
        self.passed_ms
    }

    fn ended(self) -> (u64, Seen<Trouble>, Trace) {
        (self.entries, self.seen, self.trace)
    }
}

fn name(text: &str) -> ProjectName {
    text.parse().expect("a valid name")
}

fn cron() -> Cron {
    Cron { expression: "*/2 * * * *".to_owned(), timezone: "UTC".to_owned() }
}

fn blob() -> BlobDigest {
    BlobDigest("0".repeat(64))
}

fn project() -> ProjectSpec {
    let schedules = vec![JobSchedule { cron: cron(), concurrency: Default::default(), skips_missed: false }];
    let container = Arc::new(ContainerSpec { image: "report:1".to_owned(), ..Default::default() });
    let job = Some(JobSpec { schedules, ..Default::default() });
    let service = ServiceSpec { container, replicas: 0, job, ..Default::default() };
    let (volumes, networks, directories, copies) = Default::default();
    let services = [("report".parse().expect("a valid name"), service)].into();
    ProjectSpec { name: name("shop"), services, volumes, networks, directories, copies }
}

fn keeps(holds: bool, promise: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(promise.to_owned()) }
}

impl ClockWorld {
    fn wall_of(&self, host: usize) -> Wall {
        Wall((BEGIN_MS + self.passed_ms).saturating_add_signed(self.offsets_ms[host]))
    }

    fn wall(&self) -> Wall {
        self.wall_of(0)
    }

    fn commit(&mut self, command: Command) -> Result<(), String> {
        let (stamped, seen) =
            (Stamped { at: self.now, wall: self.wall(), request: None, by: None, command }, self.state.events_made());
        let outcome = apply(&mut self.state, &stamped);
        self.entries += 1;
        for (_, event) in self.state.events_after(seen) {
            self.trace.say(self.passed_ms, format_args!("{} {}: {}", event.subject, event.kind, event.message));
            self.alarms += u64::from(matches!(event.kind, EventKind::ClockJumped | EventKind::ClockDiffers));
        }
        match outcome {
            Outcome::Rejected(why) => Err(format!("accepted: {:?} was refused: {why}", stamped.command)),
            _ => Ok(()),
        }
    }

    fn change_previews(&mut self, change: PreviewChange) -> Result<(), String> {
        self.commit(Command::ChangePreview { parent: name("shop"), change: Box::new(change) })
    }

    fn change_copies(&mut self, change: CopyChange) -> Result<(), String> {
        self.commit(Command::ChangeCopies { change: Box::new(change) })
    }

    fn set_up(&mut self) -> Result<(), String> {
        self.commit(Command::Bootstrap { cluster: ClusterId(7), ranges: Default::default() })?;
        self.commit(Command::RaiseVersion { to: STATE_VERSION })?;
        (1..=3).try_for_each(|id| self.commit(Command::RegisterNode { info: capable_node(NodeId(id)) }))?;
        self.commit(Command::PutProject { spec: Box::new(project()), expected_release: None, prune: false })?;
        self.commit(Command::PutBlob {
            digest: blob(),
            kind: BlobKind::Config,
            content: Content::Plain { bytes: vec![0] },
        })?;
        self.change_previews(PreviewChange::Enable { settings: preview_settings(1), replace: false })?;
        let target = BackupTarget {
            location: "s3:example.com/bucket".to_owned(),
            repository: blob(),
            projects: Default::default(),
            state_schedule: Some(cron()),
            state_keep: Default::default(),
            state_backups: Default::default(),
            created_at: self.wall(),
        };
        self.change_copies(CopyChange::PutTarget { name: "far".to_owned(), target: Box::new(target), replace: false })?;
        self.issue(FROM_ACME, Some("https://acme.example.net".to_owned()))?;
        self.work()?;
        self.pass(MINUTE_MS)
    }

    fn issue(&mut self, name: &str, directory: Option<String>) -> Result<(), String> {
        let (content, expires_at) = (KeyAndChain { key: blob(), chain: blob() }, Wall(self.wall().0 + LOCAL_LIFE_MS));
        let renew_at = renewal_time(self.wall(), expires_at);
        let issued = ManagedCertificate { content, directory, expires_at, renew_at, order: None, failure: None };
        let change = GatewayChange::SetCertificate { name: name.to_owned(), certificate: Some(Box::new(issued)) };
        self.commit(Command::ChangeGateway { change })
    }

    /// What people do, whatever the clock says.
    fn work(&mut self) -> Result<(), String> {
        let (id, hash, grant, history) = (self.entries, "0".repeat(64), Grant::Agent, Default::default());
        let token = Token { id, hash, grant, uses: 1, used: 0, made: Wall(0), expires: Wall(DAY_MS), history };
        self.commit(Command::PutToken { token })?;
        keeps(self.state.token(id).is_some_and(|it| it.expires.0 == self.wall().0 + DAY_MS), "promised_life")?;
        // One from a clock that is behind by more than its life has expired when the clock is corrected.
        self.tokens.extend((self.offsets_ms[0] > -DAY_MS.cast_signed()).then_some(id));
        self.commit(Command::ChangeAlerts { change: AlertChange::Silence { subject: "shop".into(), for_ms: DAY_MS } })?;
        self.change_previews(PreviewChange::Open(name("shop-demo")))
    }

    fn pass(&mut self, ms: u64) -> Result<(), String> {
        (0..ms / TICK_MS).try_for_each(|_| self.tick().and_then(|()| self.check_nothing_is_deleted()))
    }

    /// The leader's other loops may see a jump before the one that watches the clocks.
    fn tick(&mut self) -> Result<(), String> {
        (self.passed_ms, self.now) = (self.passed_ms + TICK_MS, self.now.after_ms(TICK_MS));
        let (now, wall) = (self.now, self.wall());
        self.renew_certificates()?;
        self.back_up()?;
        due_for_previews(&self.state, wall).into_iter().try_for_each(|command| self.commit(command))?;
        let steps = jobs::steps(&self.state, now, wall);
        self.started[0] +=
            steps.iter().filter(|(_, it)| matches!(it, JobStep::Fire { start: Some(_), .. })).count() as u64;
        if !steps.is_empty() {
            self.commit(Command::StepJobs { steps })?;
        }
        for (host, id) in (1..=3).enumerate() {
            self.watch.hear(NodeId(id), self.wall_of(host), now, wall);
        }
        if let Some(command) = self.watch.look(&self.state, now, Time(self.passed_ms), wall) {
            self.commit(command)?;
            self.watch.confirm();
        }
        Ok(())
    }

    /// No order succeeds.
    fn renew_certificates(&mut self) -> Result<(), String> {
        for name in [LOCAL, FROM_ACME] {
            if next_safe_step(&self.state, name, true, self.now, self.wall()) == Some(CertificateStep::IssueLocally) {
                self.issue(name, None)?;
            }
        }
        Ok(())
    }

    fn back_up(&mut self) -> Result<(), String> {
        let (now, wall) = (self.now, self.wall());
        for work in copies::due(&self.state, now, wall) {
            let Work::SaveState(target) = work else { continue };
            // A wrong date may take the one spare place, and none while an alert says that the clock is wrong.
            let is_safe = self.days_kept().is_none_or(|days| days > DAYS_KEPT && !self.has_alert());
            let is_wrong = self.offsets_ms[0].unsigned_abs() >= DAY_MS;
            keeps(is_safe || !is_wrong || self.is_believed, "nothing_deleted: old snapshots")?;
            let copy = GoodCopy {
                place: CopyPlace::Target(target.clone()),
                taken: now,
                taken_at: wall,
                bytes: 1,
                pause_ms: 0,
            };
            self.change_copies(CopyChange::StateSaved { target, outcome: Ok(copy), warnings: Vec::new() })?;
            self.started[1] += 1;
        }
        Ok(())
    }

    /// `None` if a backup removes no snapshots.
    fn days_kept(&self) -> Option<u32> {
        let keep = Retention { daily: DAYS_KEPT, ..Default::default() };
        backup::safe_retention(&self.state, NodeId(1), self.now, self.wall(), keep).ok().map(|keep| keep.daily)
    }

    fn stay_off(&mut self, ms: u64) {
        (self.passed_ms, self.watch) = (self.passed_ms + ms, ClockWatch::default());
    }

    fn trouble(&mut self) -> Result<(), String> {
        let trouble = *self.rng.pick(&Vec::from_iter(Trouble::all())).expect("there are troubles");
        let far_ms = *self.rng.pick(&[30 * MINUTE_MS, 2 * DAY_MS, 100 * DAY_MS, YEAR_MS]).expect("not empty") as i64;
        let (pause_ms, alarms) = (self.rng.range(JUMP_MIN_MS, 2 * JUMP_MIN_MS), self.alarms);
        self.pass(2 * MINUTE_MS)?;
        let expiry = self.preview_expiry();
        self.seen.count(trouble);
        self.trace.say(self.passed_ms, format_args!("{trouble:?}, {far_ms} ms"));
        match trouble {
            Trouble::Ahead | Trouble::AheadAtStart => self.offsets_ms[0] += far_ms,
            Trouble::Behind | Trouble::BehindAtStart => self.offsets_ms[0] -= far_ms,
            Trouble::WrongOnNode => self.offsets_ms[1] = if self.rng.chance(500) { far_ms } else { -far_ms },
            Trouble::SmallStep => self.offsets_ms[0] = self.rng.range(0, 40_000) as i64 - 20_000,
            Trouble::Suspend => self.passed_ms += pause_ms,
            Trouble::Off => self.stay_off(pause_ms),
        }
        if matches!(trouble, Trouble::SmallStep | Trouble::Suspend | Trouble::Off) {
            self.pass(MINUTE_MS)?;
            keeps(self.preview_expiry() <= expiry + pause_ms, "promised_life: a pause has renewed the preview")?;
            self.work()?;
            return keeps(self.alarms == alarms, "no_false_alarm: no clock has jumped");
        }
        // A wrong time server misleads all hosts at once.
        if matches!(trouble, Trouble::Ahead | Trouble::Behind) && self.rng.chance(500) {
            self.offsets_ms = [self.offsets_ms[0]; 3];
        }
        let restarts = matches!(trouble, Trouble::AheadAtStart | Trouble::BehindAtStart);
        if restarts {
            self.stay_off(TICK_MS);
        }
        let lasts_ms = self.rng.range(0, 5) * MINUTE_MS;
        self.started = [0; 2];
        self.pass(MINUTE_MS)?;
        keeps(self.alarms > alarms && self.has_alert(), "named: not within a minute")?;
        self.work()?;
        self.pass(lasts_ms)?;
        keeps(self.started.iter().all(|count| *count <= lasts_ms / EVERY_MS + 3), "no_burst: during the jump")?;
        self.offsets_ms = [0; 3];
        if restarts {
            self.stay_off(TICK_MS);
        }
        Ok(())
    }

    fn preview_expiry(&self) -> u64 {
        self.state.previews().map(|(_, preview)| preview.expires_at.0).max().unwrap_or(0)
    }

    fn has_alert(&self) -> bool {
        let found = conditions(&self.state, &Moment { now: self.now, wall: self.wall(), ..Moment::default() });
        found.values().any(|it| matches!(it.alert.kind, AlertKind::ClockJumped | AlertKind::ClockDiffers))
    }

    fn has_certificate_from_acme(&self) -> bool {
        self.state.gateway().certificates.get(FROM_ACME).is_some_and(|certificate| certificate.directory.is_some())
    }

    fn check_nothing_is_deleted(&self) -> Result<(), String> {
        keeps(self.state.previews().any(|(_, preview)| !preview.is_removing()), "nothing_deleted: the preview")?;
        keeps(self.tokens.iter().all(|id| self.state.token(*id).is_some()), "nothing_deleted: a token")?;
        keeps(self.has_certificate_from_acme(), "nothing_deleted: the certificate from ACME")
    }

    /// The clocks are right again.
    fn check_recovery(&mut self) -> Result<(), String> {
        self.started = [0; 2];
        self.pass(3 * EVERY_MS)?;
        let [runs, backups] = self.started;
        keeps(runs <= 5 && backups <= 5, "no_burst: after the jump")?;
        keeps(backups >= 2, "schedules_go_on: backups")?;
        // Times that have fired while the clock was a little ahead do not fire again.
        let (wall, job) = (self.wall(), self.state.jobs().next().map(|(_, job)| job));
        let has_fired = job.is_some_and(|job| job.fired.iter().any(|(_, last)| last.0 > wall.0 - 3 * EVERY_MS));
        keeps(has_fired && job.is_some_and(|job| job.cursor <= wall), "schedules_go_on: the job")?;
        keeps(job.is_some_and(|job| job.fired.iter().all(|it| it.0.0 < wall.0 + DAY_MS)), "no_future_date: a run")?;
        let local = self.state.gateway().certificates.get(LOCAL);
        keeps(local.is_some_and(|it| wall < it.expires_at && valid_in_ms(it, wall).is_none()), "valid_certificate")?;
        let tokens = self.state.tokens().map(|token| token.expires);
        let ends = tokens.chain(self.state.previews().map(|(_, preview)| preview.expires_at));
        let last = ends.chain(self.state.alerts().silences.values().copied()).max().unwrap_or(wall);
        keeps(last.0 <= wall.0 + DAY_MS + JUMP_MIN_MS, "no_future_date: something outlasts its lifetime")?;
        self.work()
    }

    /// As on a host whose battery is dead, until somebody sets its clock.
    fn check_hours_behind(&mut self) -> Result<(), String> {
        self.offsets_ms = [DEAD_BATTERY_MS; 3];
        self.pass(DOUBTED_FOR_MS)?;
        self.is_believed = true;
        self.pass(2 * EVERY_MS)?;
        (self.offsets_ms, self.is_believed) = ([0; 3], false);
        self.pass(DOUBTED_FOR_MS + MINUTE_MS)?;
        let is_valid = |id: &u64| self.state.token(*id).is_some_and(|token| self.wall() < token.expires);
        keeps(self.tokens.iter().all(is_valid), "nothing_deleted: a token has expired")
    }

    fn check_a_year_off(&mut self) -> Result<(), String> {
        let alarms = self.alarms;
        // A pause of exactly one year would look like the return of a clock that was right to be a year ahead.
        self.stay_off(YEAR_MS + 2 * DAY_MS);
        self.started = [0; 2];
        self.pass(EVERY_MS)?;
        keeps(self.started.iter().all(|count| (1..=3).contains(count)), "schedules_go_on: after a year")?;
        (0..DOUBTED_FOR_MS / TICK_MS).try_for_each(|_| self.tick())?;
        keeps(self.alarms == alarms && !self.has_alert(), "no_false_alarm: the cluster was off")?;
        keeps(self.state.previews().all(|(_, preview)| preview.is_removing()), "goes_on: the preview stays")?;
        keeps(self.state.tokens().all(|token| token.expires <= self.wall()), "goes_on: an old token works")?;
        keeps(!self.has_certificate_from_acme(), "goes_on: an expired certificate stays")?;
        keeps(self.days_kept() == Some(DAYS_KEPT), "goes_on: no retention")
    }
}
