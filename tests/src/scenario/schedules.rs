//! The commands of a script about jobs, standby copies and backups.

use orchestrator::engine::copies::wal::{self, WalWork};
use orchestrator::engine::copies::{self, Work};
use orchestrator::engine::git::previews::{seed_nodes, seed_volumes};
use orchestrator::engine::model::copies::{
    BackupTarget, CopyChange, CopyKind, CopyPlace, GoodCopy, Mirror, SwitchCause,
};
use orchestrator::engine::model::wal::{Position, Shipment, WalChange};
use orchestrator::engine::{Command, Outcome, jobs};
use proto::id::BlobDigest;
use proto::revision::Wall;
use proto::spec::{BackupPolicy, CopyPolicy, RestoreTest, StandbyPolicy};

use super::spec::{cron, ms};
use super::{Done, World, pairs, parse};

/// The options of a line `copies KEY` in a manifest. Backups go to `far`.
pub(super) fn policy(options: &[&str]) -> Result<CopyPolicy, String> {
    let mut policy = CopyPolicy::default();
    for (option, value) in pairs(options)? {
        match option {
            "standby" => policy.standby = Some(StandbyPolicy { every_ms: ms(value)?, max_age_ms: None, sync: None }),
            "backup" => {
                policy.backup =
                    Some(BackupPolicy { schedule: cron(value), target: "far".to_owned(), ..Default::default() })
            }
            "sync" => {
                policy.standby.as_mut().ok_or("`sync` follows `standby`")?.sync = Some(proto::spec::SyncKind::Postgres)
            }
            "keep" => policy.backup.as_mut().ok_or("`keep` follows `backup`")?.keep.last = parse(value)?,
            "wal" => policy.backup.as_mut().ok_or("`wal` follows `backup`")?.wal_keep_ms = Some(ms(value)?),
            "test" => {
                let backup = policy.backup.as_mut().ok_or("`test` follows `backup`")?;
                backup.test = Some(RestoreTest { schedule: cron(value), check: None });
            }
            other => return Err(format!("no option `{other}`")),
        }
    }
    Ok(policy)
}

impl World {
    /// Each shows the events of its own subject.
    pub(super) fn obey_about_schedules(&mut self, words: &[&str]) -> Done {
        let seen = self.state.events_made();
        match *words {
            // Time passes, only these nodes are heard, the leader acts, and the agents start and stop what they should.
            ["jobs", span, ref heard @ ..] => {
                self.pass_quietly(span, heard)?;
                for _ in 0..3 {
                    self.command(Command::StepJobs { steps: jobs::steps(&self.state, self.now, Wall(self.now.0)) });
                    self.pass_quietly("0s", heard)?;
                    self.start_and_stop_tasks()?;
                }
            }
            // After `begin-promotion` the leader dies, while the node installs the copy.
            ["copies", how @ ("promote" | "begin-promotion")] => {
                let volume = self.state.volumes().find(|volume| volume.is_live()).ok_or("there is no volume")?;
                match copies::promotion::of(&self.state, volume) {
                    Ok(found) if how == "promote" => self.perform(Work::Promote(found), Some(1)),
                    Ok(found) => self.begin_promotion(&found.group),
                    Err(why) => self.say(format!("refused: {why}")),
                }
            }
            ["copies", how @ ("restore" | "move"), name, node] => {
                let cause = if how == "move" { SwitchCause::Move } else { SwitchCause::Restore };
                let volume =
                    self.state.volumes().find(|v| v.is_live() && v.key.name == name).ok_or("no such volume")?;
                let set = copies::Group::of_one(volume).set();
                let to = Mirror { node: self.id(node)?, name: "restore".to_owned(), generation: self.state.revision() };
                self.change_copies(CopyChange::Lock { set: set.clone(), prolong: false });
                self.change_copies(CopyChange::Switch { set, to, cause, previous: Vec::new() });
            }
            ["copies", "doctor"] => {
                let findings = orchestrator::explain::host_loss::standby_hosts(&self.state);
                findings.iter().for_each(|finding| self.say(&finding.message));
            }
            ["copies", "target"] => {
                let (projects, state_schedule, state_keep, state_backups, created_at) = Default::default();
                let (location, repository) = ("s3:far.test/b".to_owned(), BlobDigest("keys".to_owned()));
                let target = Box::new(BackupTarget {
                    location,
                    repository,
                    projects,
                    state_schedule,
                    state_keep,
                    state_backups,
                    created_at,
                });
                self.change_copies(CopyChange::PutTarget { name: "far".to_owned(), target, replace: false });
            }
            // The settings that are in force for each volume.
            ["copies", "settings"] => {
                for volume in self.state.clone().volumes() {
                    let CopyPolicy { standby, backup, .. } =
                        self.state.copy_policy(volume).cloned().unwrap_or_default();
                    let settings = [
                        standby.map(|standby| format!(" standby={}ms", standby.every_ms)),
                        backup.as_ref().map(|backup| format!(" backup=`{}`", backup.schedule.expression)),
                        backup.as_ref().filter(|it| it.keep.last > 0).map(|it| format!(" keep={}", it.keep.last)),
                        backup
                            .and_then(|backup| backup.test)
                            .map(|test| format!(" test=`{}`", test.schedule.expression)),
                    ];
                    self.say(format!("{}:{}", volume.docker_name, String::from_iter(settings.into_iter().flatten())));
                }
            }
            // The nodes that would take the data of this seed, the best first.
            ["copies", "seed-nodes", seed] => {
                let volumes = seed_volumes(&self.state, &parse("parent")?, &parse(seed)?);
                let nodes = seed_nodes(&self.state, &parse("parent-pr-1")?, &volumes);
                self.say(Vec::from_iter(nodes.into_iter().map(|node| self.state.node_name(node))).join(" "));
            }
            // As `jobs`, and the copies that are due succeed, fail, or find no data, at once.
            ["copies", how @ ("succeed" | "fail" | "find-nothing"), span, ref heard @ ..] => {
                self.pass_quietly(span, heard)?;
                for work in copies::due(&self.state, self.now, Wall(self.now.0)) {
                    self.perform(work, (how != "fail").then_some(u64::from(how == "succeed")));
                }
            }
            _ => return Err("no such command".to_owned()),
        }
        self.show_events_about_copies(seen);
        Ok(())
    }

    pub(super) fn show_events_about_copies(&mut self, seen: u64) {
        for (_, event) in self.state.clone().events_after(seen) {
            if ["job-", "standby-", "backup-", "restore-test-", "volume-"]
                .iter()
                .any(|kind| event.kind.to_string().starts_with(kind))
            {
                self.say(format!("{} {}: {}", event.subject, event.kind, event.message));
            }
        }
    }

    /// The plans are other scripts' subject.
    pub(super) fn pass_quietly(&mut self, span: &str, heard: &[&str]) -> Done {
        self.tick(span)?;
        for name in heard {
            self.beat_of(name)?;
            self.command(Command::RenewLeases { node: self.id(name)? });
        }
        let shown = self.transcript.len();
        self.settle()?;
        self.transcript.truncate(shown);
        Ok(())
    }

    pub(super) fn start_and_stop_tasks(&mut self) -> Done {
        let state = self.state.clone();
        let mut due = state.tasks().filter(|t| state.is_node_up(t.node) && !(t.is_wanted() && t.has_container()));
        due.try_for_each(|task| {
            self.report(&task.id.to_string(), if task.is_wanted() { "running" } else { "stopped" }, &[])
        })
    }

    /// Without `bytes` it fails.
    fn perform(&mut self, work: Work, bytes: Option<u64>) {
        let (group, kind, place) = match work {
            Work::Standby(group, node) => {
                let mirror = Mirror { node, name: group.mirror_name("standby"), generation: self.state.revision() };
                (group, CopyKind::Standby, CopyPlace::Mirror(mirror))
            }
            Work::Backup(group, policy) => (group, CopyKind::Backup, CopyPlace::Target(policy.target)),
            Work::TestRestore(group, target) => (group, CopyKind::RestoreTest, CopyPlace::Target(target)),
            Work::DropStandby(group) => {
                self.say(format!("drops the standby copy of {}", group.title()));
                return self.change_copies(CopyChange::DropStandby { set: group.set() });
            }
            Work::Promote(found) => {
                self.begin_promotion(&found.group);
                return self.change_copies(CopyChange::Switch {
                    set: found.group.set(),
                    to: found.mirror,
                    cause: SwitchCause::Promotion,
                    previous: Vec::new(),
                });
            }
            Work::Wal(group, what) => return self.work_on_wal(&group, what, bytes),
            Work::SaveState(_) => return,
        };
        self.say(format!("{} of {}", kind.as_str(), group.title()));
        let copy = |bytes| GoodCopy { place, taken: self.now, taken_at: Wall(self.now.0), bytes, pause_ms: 1 };
        let outcome = bytes.map(copy).ok_or("no space left".to_owned());
        for volume in group.volumes().iter().filter(|_| kind == CopyKind::Backup && outcome.is_ok()) {
            if let Some(chain) = wal::chain(&self.state, volume).map(|chain| chain.last.chain.clone()) {
                let set = copies::Group::of_one(volume).set();
                self.change_copies(CopyChange::Wal { set, change: WalChange::Based { chain } });
            }
        }
        self.change_copies(CopyChange::Copied { set: group.set(), kind, outcome, warnings: Vec::new() });
    }

    /// Without `bytes` it fails. With 0, the database no longer has the log that was not shipped.
    fn work_on_wal(&mut self, group: &copies::Group, what: WalWork, bytes: Option<u64>) {
        let (volume, mut detail) = (group.first(), String::new());
        let change = match (what, bytes, wal::destination(&self.state, volume)) {
            (WalWork::Trim, ..) => WalChange::Trimmed { problem: None, baseless: None },
            (_, None, _) => WalChange::Failed { cause: "no space left".to_owned() },
            (WalWork::Stop, ..) | (.., None) => WalChange::Stopped,
            (WalWork::Ship, Some(bytes), Some(destination)) => {
                let before = wal::chain(&self.state, volume);
                let broken = (before.is_some() && bytes == 0).then(|| "the slot was lost".to_owned());
                let lsn = before.map_or(0, |chain| chain.last.end.lsn) + 1;
                let (chain, from_lsn) = match before.filter(|_| broken.is_none()) {
                    Some(chain) => (chain.last.chain.clone(), chain.window_lsn),
                    None => (format!("of-{}s", self.now.0 / 1_000), lsn - 1),
                };
                detail = format!(": chain {chain}, from {from_lsn} to {lsn}");
                let (end, until) = (Position { lsn, ..Default::default() }, Wall(self.now.0));
                let shipment = Shipment { chain, destination, began: self.now, from_lsn, end, until };
                WalChange::Shipped { shipment, broken }
            }
        };
        self.say(format!("{what:?} the log of {}{detail}", group.title()).to_lowercase());
        self.change_copies(CopyChange::Wal { set: group.set(), change });
    }

    fn begin_promotion(&mut self, group: &copies::Group) {
        self.change_copies(CopyChange::Lock { set: group.set(), prolong: false });
        self.change_copies(CopyChange::UseUpStandby { set: group.set() });
    }

    pub(super) fn change_copies(&mut self, change: CopyChange) {
        if let Outcome::Rejected(why) = self.command(Command::ChangeCopies { change: Box::new(change) }) {
            self.say(format!("refused: {why}"));
        }
    }
}
