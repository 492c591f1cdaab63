//! The leader's work on copies, in steps between which anything may happen.

use orchestrator::engine::Command;
use orchestrator::engine::command::VolumeAction;
use orchestrator::engine::copies::{self, Group, Work, standby};
use orchestrator::engine::model::copies::{CopyChange, CopyKind, CopyPlace, GoodCopy, Mirror, SwitchCause};
use proto::id::NodeId;
use proto::revision::Time;

use super::troubles::{TARGET, Trouble};
use super::{Contents, CopyWorld};

const LOOK_UP_EVERY_MS: u64 = 15_000;

#[derive(Debug)]
pub(super) enum Operation {
    /// Into a mirror, or else into the backup target.
    Capture(Group, Option<Mirror>),
    /// An outcome on its way to the log.
    Record(Group, CopyChange),
    /// The volumes are locked, and get other content once their tasks have stopped.
    Install(Group, Source),
    /// The content is in place.
    Conclude(Group, Source, Contents),
}

#[derive(Debug, Clone)]
pub(super) enum Source {
    Standby {
        mirror: Mirror,
        is_automatic: bool,
    },
    Snapshot {
        contents: Contents,
        to: NodeId,
    },
    /// `ctl volume restore`, of one volume.
    Archive,
}

impl Operation {
    fn group(&self) -> &Group {
        let (Operation::Capture(group, _)
        | Operation::Record(group, _)
        | Operation::Install(group, _)
        | Operation::Conclude(group, ..)) = self;
        group
    }

    /// What it has claimed: the standby copy, the backup, or with `None` the volumes themselves.
    fn kind(&self) -> Option<CopyKind> {
        match self {
            Operation::Capture(_, mirror) => Some(if mirror.is_some() { CopyKind::Standby } else { CopyKind::Backup }),
            Operation::Record(_, CopyChange::Copied { kind, .. }) => Some(*kind),
            Operation::Install(_, Source::Standby { .. }) | Operation::Conclude(_, Source::Standby { .. }, _) => {
                Some(CopyKind::Standby)
            }
            _ => None,
        }
    }
}

impl CopyWorld {
    pub(super) fn lead_copies(&mut self) {
        for operation in std::mem::take(&mut self.operations) {
            let is_locked = matches!(operation, Operation::Install(..) | Operation::Conclude(..));
            if is_locked && !self.change(CopyChange::Lock { set: operation.group().set(), prolong: true }) {
                continue;
            }
            let next = if self.rng.chance(500) { self.advance(operation) } else { Some(operation) };
            self.operations.extend(next);
        }
        for work in copies::due(&self.state, Time(self.now), self.wall()) {
            match work {
                Work::Standby(group, node) => {
                    let mirror = Mirror { node, name: group.mirror_name("standby"), generation: self.state.revision() };
                    self.begin(Operation::Capture(group, Some(mirror)));
                }
                Work::Backup(group, _) => self.begin(Operation::Capture(group, None)),
                Work::DropStandby(group) => _ = self.change(CopyChange::DropStandby { set: group.set() }),
                Work::Promote(found) => {
                    self.begin(Operation::Install(
                        found.group,
                        Source::Standby { mirror: found.mirror, is_automatic: true },
                    ));
                }
                Work::Wal(group, what) => self.work_on_wal(&group, what),
                Work::TestRestore(..) | Work::SaveState(_) => {}
            }
        }
        if self.now.is_multiple_of(LOOK_UP_EVERY_MS) {
            self.look_up();
            self.compare_all();
        }
    }

    /// Does nothing if another operation is in the way.
    pub(super) fn begin(&mut self, operation: Operation) {
        let group = operation.group();
        let is_in_the_way =
            |other: &Operation| other.kind() == operation.kind() && other.group().set().volumes == group.set().volumes;
        if !self.operations.iter().any(is_in_the_way)
            && (matches!(operation, Operation::Capture(..))
                || self.change(CopyChange::Lock { set: group.set(), prolong: false }))
        {
            self.operations.push(operation);
        }
    }

    fn advance(&mut self, operation: Operation) -> Option<Operation> {
        match operation {
            Operation::Capture(group, mirror) => Some(self.capture(group, mirror)),
            Operation::Record(_, change) => {
                self.change(change);
                None
            }
            Operation::Install(group, source) if !group.volumes().iter().all(|v| self.state.is_volume_at_rest(v)) => {
                Some(Operation::Install(group, source))
            }
            Operation::Install(group, source) => match self.write(&group, &source) {
                Some(contents) => Some(Operation::Conclude(group, source, contents)),
                None => {
                    self.change(CopyChange::Unlock { set: group.set() });
                    None
                }
            },
            Operation::Conclude(group, source, contents) => {
                self.conclude(&group, source, contents);
                None
            }
        }
    }

    fn capture(&mut self, group: Group, mirror: Option<Mirror>) -> Operation {
        let may_copy = self.prepare_copy(&group, mirror.as_ref());
        let read = group.volumes().iter().map(|volume| Some((volume.docker_name.clone(), self.content_of(volume)?)));
        let are_on = self.is_on(group.node()) && mirror.as_ref().is_none_or(|mirror| self.is_on(mirror.node));
        let kind = if mirror.is_some() { CopyKind::Standby } else { CopyKind::Backup };
        let place = read.collect::<Option<Contents>>().filter(|_| are_on && may_copy).map(|contents| match mirror {
            Some(mirror) => {
                self.mirrors.insert((mirror.node, mirror.name.clone()), (mirror.generation.0, contents));
                CopyPlace::Mirror(mirror)
            }
            None => {
                self.snapshots.push(contents);
                self.note_bases(&group);
                CopyPlace::Target(TARGET.to_owned())
            }
        });
        let good = |place| GoodCopy { place, taken: Time(self.now), taken_at: self.wall(), bytes: 1, pause_ms: 1 };
        let outcome = place.map(good).ok_or("the connection was lost".to_owned());
        let change = CopyChange::Copied { set: group.set(), kind, outcome, warnings: Vec::new() };
        Operation::Record(group, change)
    }

    /// `None` if it fails.
    fn write(&mut self, group: &Group, source: &Source) -> Option<Contents> {
        let (node, contents) = match source {
            Source::Standby { mirror, .. } => {
                self.change(CopyChange::UseUpStandby { set: group.set() });
                let place = Some((mirror.node, mirror.name.clone())).filter(|(node, _)| self.is_on(*node))?;
                let held = self.mirrors.get(&place).filter(|(generation, _)| *generation >= mirror.generation.0);
                (mirror.node, held?.1.clone())
            }
            Source::Snapshot { contents, to } => (*to, contents.clone()),
            Source::Archive => (group.node(), [(group.first().docker_name.clone(), self.new_content())].into()),
        };
        let is_in_place = node == group.node();
        let earlier = self.state.volume(&group.first().key).map(|volume| Group::of_one(volume).set());
        let is_from_backups = matches!(source, Source::Snapshot { .. });
        if is_in_place && !self.change(CopyChange::Replace { set: group.set(), is_from_backups }) || !self.is_on(node) {
            return None;
        }
        if matches!(source, Source::Archive) && self.rng.chance(250) {
            // The agent refuses the archive.
            let announced = self.state.volume(&group.first().key)?.content;
            self.change(CopyChange::KeepContent { set: earlier?, announced });
            return None;
        }
        self.install(node, &contents);
        // Whether or not the operator hears of it.
        self.expected.extend(contents.clone().into_iter().filter(|_| is_in_place));
        Some(contents)
    }

    fn conclude(&mut self, group: &Group, source: Source, contents: Contents) {
        let (to, cause, trouble) = match source {
            Source::Standby { mirror, is_automatic } => {
                (mirror, SwitchCause::Promotion, if is_automatic { Trouble::FailedOver } else { Trouble::Promoted })
            }
            Source::Snapshot { to, .. } => {
                let mirror = Mirror { node: to, name: "restore".to_owned(), generation: self.state.revision() };
                (mirror, SwitchCause::Restore, Trouble::SnapshotRestored)
            }
            Source::Archive => {
                self.commit(Command::ChangeVolume { volume: group.first().key.clone(), action: VolumeAction::Unlock });
                return self.seen.count(Trouble::ArchiveRestored);
            }
        };
        if !self.change(CopyChange::Switch { set: group.set(), to: to.clone(), cause, previous: Vec::new() }) {
            self.change(CopyChange::Unlock { set: group.set() });
            return;
        }
        self.seen.count(trouble);
        self.mirrors.remove(&(to.node, to.name));
        // Only a person can change what is expected.
        self.expected.extend(contents.into_iter().filter(|_| trouble != Trouble::FailedOver));
    }

    fn look_up(&mut self) {
        let asked = self.state.clone();
        for (node, mirrors) in standby::questions(&asked) {
            let has = |(name, wanted): (String, u64)| {
                let is_complete = self.mirrors.get(&(node, name.clone())).is_some_and(|(has, _)| *has >= wanted);
                (name, is_complete)
            };
            let answer = mirrors.into_iter().filter(|_| self.is_on(node)).map(has).collect();
            for change in standby::after_answer(&asked, node, &answer) {
                self.seen.count(Trouble::WipeNoticed);
                self.change(change);
            }
        }
    }

    pub(super) fn change(&mut self, change: CopyChange) -> bool {
        self.commit(Command::ChangeCopies { change: Box::new(change) })
    }
}
