//! The leader's work on the standby copy, in steps between which anything may happen.

use orchestrator::engine::Command;
use orchestrator::engine::copies::promotion::Promotion;
use orchestrator::engine::copies::sync::{self, SyncWork};
use orchestrator::engine::copies::{self, Group, Work, reverted};
use orchestrator::engine::model::Content;
use orchestrator::engine::model::copies::{CopyChange, CopyKind, CopyPlace, GoodCopy, Mirror, SwitchCause};
use orchestrator::engine::model::sync::{SyncPhase, SyncStep};
use proto::id::{BlobDigest, NodeId};
use proto::spec::BlobKind;

use super::{MESSAGE_TAKES_MS, SyncWorld, Trouble, arrived};
use crate::sim::data::docker::DataCopy;
use crate::sim::data::host::Condition;

const COMPARE_EVERY_MS: u64 = 15_000;
/// Longer than it takes to notice a lost node, so that a release and a promotion can race.
const STEP_TAKES_MS: u64 = 3 * MESSAGE_TAKES_MS;

#[derive(Debug, PartialEq)]
pub(super) enum Operation {
    Step(Group, SyncStep),
    Capture(Group, NodeId, String),
    /// An outcome on its way to the log.
    Record(CopyChange),
    /// The volume is locked. With `SwitchCause::Move`, the follower is promoted.
    Switch(Promotion, SwitchCause, Stage),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Stage {
    Stopping,
    Installing,
    Installed,
}

impl SyncWorld {
    pub(super) fn lead_copies(&mut self) {
        let locked = self.operations.iter().find_map(|(_, operation)| match operation {
            Operation::Switch(found, ..) => Some(found.group.set()),
            _ => None,
        });
        if locked.is_some_and(|set| !self.change(CopyChange::Lock { set, prolong: true })) {
            self.operations.retain(|(_, operation)| !matches!(operation, Operation::Switch(..)));
        }
        for work in sync::due(&self.state, self.clock) {
            match work {
                SyncWork::Begin(group) => {
                    let password = BlobDigest("ab".repeat(32));
                    let content = Content::Plain { bytes: vec![0] };
                    self.commit(Command::PutBlob { digest: password.clone(), kind: BlobKind::Config, content });
                    self.begin(Operation::Step(group, SyncStep::Begin { password }));
                }
                SyncWork::Step(group, step) => self.begin(Operation::Step(group, step)),
                SyncWork::Copy(group, to) => {
                    self.begin(Operation::Capture(group.clone(), to, sync::mirror_name(&group)))
                }
                SyncWork::Switchover(found) | SyncWork::Install(found) => self.begin_switch(found, SwitchCause::Move),
            }
        }
        for work in copies::due(&self.state, self.clock, self.wall()) {
            match work {
                Work::Standby(group, to) => {
                    self.begin(Operation::Capture(group.clone(), to, group.mirror_name("standby")))
                }
                Work::DropStandby(group) => _ = self.change(CopyChange::DropStandby { set: group.set() }),
                Work::Promote(found) => self.begin_switch(found, SwitchCause::Promotion),
                _ => {}
            }
        }
        for operation in arrived(&mut self.operations, self.now) {
            self.advance(operation).into_iter().for_each(|next| self.begin(next));
        }
        if self.now.is_multiple_of(COMPARE_EVERY_MS) {
            self.compare_marks();
        }
    }

    /// Does nothing if the same is under way. Unlike a server, it lets different steps overtake each other.
    fn begin(&mut self, operation: Operation) {
        let is_under_way = self.operations.iter().any(|(_, other)| match (other, &operation) {
            (Operation::Step(_, one), Operation::Step(_, other)) => one == other,
            (Operation::Capture(..) | Operation::Record(_), Operation::Capture(..)) => true,
            _ => false,
        });
        let longest = if matches!(operation, Operation::Step(..)) { STEP_TAKES_MS } else { MESSAGE_TAKES_MS };
        if !is_under_way {
            self.operations.push((self.now + self.rng.skewed(0, longest), operation));
        }
    }

    pub(super) fn begin_switch(&mut self, found: Promotion, cause: SwitchCause) {
        let is_under_way = self.operations.iter().any(|(_, other)| matches!(other, Operation::Switch(..)));
        if !is_under_way && self.change(CopyChange::Lock { set: found.group.set(), prolong: false }) {
            self.begin(Operation::Switch(found, cause, Stage::Stopping));
        }
    }

    fn advance(&mut self, operation: Operation) -> Option<Operation> {
        match operation {
            Operation::Step(group, step) => {
                if matches!(step, SyncStep::Release { .. }) {
                    self.compare_marks();
                }
                self.make_step(&group, step);
                None
            }
            Operation::Capture(group, to, name) => Some(Operation::Record(self.capture(&group, to, name))),
            Operation::Record(change) => {
                self.change(change);
                None
            }
            Operation::Switch(found, cause, stage) => match self.switch(&found, cause, stage) {
                Ok(next) => next.map(|stage| Operation::Switch(found, cause, stage)),
                Err(why) => {
                    let (set, outcome) =
                        (found.group.set(), Err(format!("{}: {why}", proto::compat::causes::PROMOTION_FAILED)));
                    self.change(CopyChange::Unlock { set: set.clone() });
                    self.change(CopyChange::Copied { set, kind: CopyKind::Standby, outcome, warnings: Vec::new() });
                    None
                }
            },
        }
    }

    fn make_step(&mut self, group: &Group, step: SyncStep) -> bool {
        self.say(format_args!("step {step:?}"));
        let is_release = matches!(step, SyncStep::Release { .. });
        let is_made = self.change(sync::change(group, step));
        match is_made {
            true if is_release => self.seen.count(Trouble::Released),
            true => {}
            false => self.seen.count(Trouble::StepOvertaken),
        }
        is_made
    }

    fn capture(&mut self, group: &Group, to: NodeId, name: String) -> CopyChange {
        self.compare_marks();
        let is_readable = group.in_state(&self.state).is_some_and(|now| !now.first().is_reverted);
        let outcome = (is_readable && self.answers(group.node()) && self.answers(to)).then(|| {
            let generation = self.state.revision();
            let source = &mut self.agent(group.node()).postgres;
            source.mark = generation.0.max(source.mark + 1);
            let log = source.log.clone();
            self.agent(to).postgres.mirrors.insert(name.clone(), (generation.0, log));
            let place = CopyPlace::Mirror(Mirror { node: to, name, generation });
            GoodCopy { place, taken: self.clock, taken_at: self.wall(), bytes: 1, pause_ms: 1 }
        });
        let outcome = outcome.ok_or("the connection was lost".to_owned());
        CopyChange::Copied { set: group.set(), kind: CopyKind::Standby, outcome, warnings: Vec::new() }
    }

    /// Returns the next stage.
    fn switch(&mut self, found: &Promotion, cause: SwitchCause, stage: Stage) -> Result<Option<Stage>, &'static str> {
        let Promotion { group, mirror } = found;
        match stage {
            Stage::Stopping if !self.state.is_volume_at_rest(group.first()) => Ok(Some(stage)),
            Stage::Stopping => {
                let now = group.in_state(&self.state).filter(|now| now.first().standby.mirror() == Some(mirror));
                let now = now.ok_or("the follower was given up")?;
                let is_decided = cause != SwitchCause::Move || now.first().sync_phase() == SyncPhase::Promoting;
                let may_go_on = (is_decided || self.make_step(&now, SyncStep::Promote))
                    && self.change(CopyChange::UseUpStandby { set: group.set() });
                may_go_on.then_some(Some(Stage::Installing)).ok_or("a step was refused")
            }
            Stage::Installing => {
                self.install(group, mirror).map(|()| Some(Stage::Installed)).ok_or("the install failed")
            }
            Stage::Installed => {
                let is_lost = self.state.volume(&group.first().key).is_some_and(|now| self.state.is_volume_lost(now));
                if !self.change(CopyChange::Switch {
                    set: group.set(),
                    to: mirror.clone(),
                    cause,
                    previous: Vec::new(),
                }) {
                    return Err("the switch was refused");
                }
                self.say(format_args!("the volume is now on {}", mirror.node));
                self.agent(group.node()).postgres.is_superseded = cause == SwitchCause::Move;
                self.seen.count(if is_lost { Trouble::FailedOver } else { Trouble::SwitchedOver });
                self.earlier_state = None;
                Ok(None)
            }
        }
    }

    /// The follower leaves its primary, and its copy becomes the volume. A repetition finds that done.
    fn install(&mut self, group: &Group, mirror: &Mirror) -> Option<()> {
        self.answers(mirror.node).then_some(())?;
        let (revision, agent) = (self.state.revision().0, self.agent(mirror.node));
        let postgres = &mut agent.postgres;
        if let Some((_, log)) = postgres.mirrors.remove(&mirror.name) {
            (postgres.log, postgres.mark, postgres.is_superseded) = (log, revision.max(postgres.mark + 1), false);
            postgres.installed = Some(mirror.clone());
        }
        postgres.installed.as_ref().filter(|installed| *installed == mirror)?;
        let new = DataCopy { labelled: true, project: group.project().to_string(), ..DataCopy::default() };
        agent.host.docker.ensure(&group.first().docker_name, new).has_data = true;
        self.report(mirror.node.0 as usize - 1);
        Some(())
    }

    fn compare_marks(&mut self) {
        for volumes in reverted::questions(&self.state) {
            let (node, name) = (volumes[0].key.node, volumes[0].docker_name.clone());
            if self.answers(node) {
                let marks = [(name, self.agent(node).postgres.mark)].into();
                for change in reverted::after_answers(&self.state, &volumes, None, &Default::default(), &marks) {
                    self.change(change);
                }
            }
        }
    }

    fn answers(&mut self, node: NodeId) -> bool {
        let agent = self.agent(node);
        agent.host.condition == Condition::Connected && agent.instructed.is_some()
    }

    fn change(&mut self, change: CopyChange) -> bool {
        self.commit(Command::ChangeCopies { change: Box::new(change) })
    }
}
