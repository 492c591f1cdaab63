//! The commands of a script that begin with `sync`: databases, their followers, and the leader's loop for them.

use orchestrator::engine::copies::sync::{self, SyncWork};
use orchestrator::engine::copies::{Group, promotion::Promotion};
use orchestrator::engine::model::copies::{CopyChange, CopyKind, CopyPlace, GoodCopy, Mirror, SwitchCause};
use orchestrator::engine::model::sync::SyncStep;
use orchestrator::engine::model::{ClaimVerdict, Content, RecoveryStep, Task};
use orchestrator::engine::{Command, Outcome};
use proto::id::{BlobDigest, NodeId};
use proto::machine::Machine;
use proto::node::NodeConditions;
use proto::replication::{SyncReport, SyncRole, SyncStage};
use proto::revision::Wall;
use proto::spec::BlobKind;

use super::{Done, World, parse};

/// More than the steps from no record to a copy that is in sync, after a promotion.
const STEPS: usize = 16;

impl World {
    pub(super) fn obey_about_sync(&mut self, words: &[&str]) -> Done {
        let seen = self.state.events_made();
        match *words {
            ["show"] => self.show_sync(),
            // The node reports this for its tasks, in the current round or the one before.
            [verb @ ("report" | "report-stale"), node, stage] => {
                let stage = serde_json::from_value(stage.into()).map_err(|error| error.to_string())?;
                self.report_sync(self.id(node)?, verb == "report-stale", |_, _| stage);
            }
            // The node adds to its reports that this setting lets commits go on without the follower.
            ["bypass", node, setting] => {
                let node = self.id(node)?;
                let mut conditions = self.state.node(node).ok_or("no such node")?.conditions.clone();
                conditions.sync.values_mut().for_each(|report| report.warnings.push(setting.to_owned()));
                self.command(Command::ReportConditions { node, conditions });
            }
            // A leader has chosen this step, whatever is due.
            ["try", step] => {
                let cause = "a late step".to_owned();
                let step = match step {
                    "release" => SyncStep::Release { cause },
                    "dismiss" => SyncStep::Dismiss { cause },
                    other => serde_json::from_value(other.into()).map_err(|error| error.to_string())?,
                };
                self.change_copies(sync::change(&self.first_group()?, step));
            }
            ["try-switch"] => {
                let group = self.first_group()?;
                let mirror = group.first().standby.mirror().ok_or("there is no copy")?.clone();
                self.change_copies(CopyChange::Lock { set: group.set(), prolong: false });
                self.finish_switch(&Promotion { group: group.clone(), mirror });
                self.change_copies(CopyChange::Unlock { set: group.set() });
            }
            ["boot", node, boot] => {
                let machine = Some(Machine { boot: parse(boot)?, ..Machine::default() });
                let (node, verdict) = (self.id(node)?, ClaimVerdict::Admit);
                self.command(Command::NoteClaim { node, machine, address: None, verdict });
            }
            ["restart-servers"] => {
                self.command(Command::Recover {
                    step: RecoveryStep::BeginLeadership { id: self.now.0, is_cold: true },
                });
                self.command(Command::Recover { step: RecoveryStep::EndWait });
            }
            // The leader does what is due, once, and no node answers.
            ["step"] => {
                sync::due(&self.state, self.now).into_iter().try_for_each(|work| self.work_on_sync(work, &[]))?
            }
            // Time passes, and these nodes and the leader do all that they can. A follower on another node is silent.
            [span, ref heard @ ..] => {
                self.pass_quietly(span, heard)?;
                for _ in 0..STEPS {
                    self.pass_quietly("0s", heard)?;
                    self.start_and_stop_tasks()?;
                    self.answer_duties(heard)?;
                    sync::due(&self.state, self.now).into_iter().try_for_each(|work| self.work_on_sync(work, heard))?;
                }
            }
            _ => return Err("no such command".to_owned()),
        }
        self.show_events_about_copies(seen);
        Ok(())
    }

    fn first_group(&self) -> Result<Group, String> {
        let oldest = self.state.volumes().find(|volume| volume.sync.is_some());
        Ok(Group::of_one(oldest.ok_or("no volume has a record")?))
    }

    fn show_sync(&mut self) {
        let state = self.state.clone();
        for (volume, status) in state.volumes().filter_map(|volume| Some((volume, sync::status(&state, volume)?))) {
            let words = if status.is_in_sync { "in sync" } else { &status.why };
            self.say(format!("{} on {}: {words}", volume.key.title(), state.node_name(volume.key.node)));
        }
        for (task, duty) in state.tasks().filter_map(|task| Some((task, sync::duty(&state, task)?))) {
            let of = duty.primary.map(|address| format!(" {address}")).unwrap_or_default();
            let host = state.node_name(task.node);
            self.say(format!("  {} on {host}, {:?}: {:?}{of}", task.service, task.desired, duty.role));
        }
    }

    fn answer_duties(&mut self, heard: &[&str]) -> Done {
        let nodes = heard.iter().map(|name| self.id(name)).collect::<Result<Vec<_>, _>>()?;
        let state = self.state.clone();
        let is_followed = |task: &Task| {
            let mut followers = state.volumes_of(task).into_iter().filter_map(|volume| state.follower_task(volume));
            followers.any(|follower| follower.is_wanted() && follower.has_container() && nodes.contains(&follower.node))
        };
        for node in &nodes {
            self.report_sync(*node, false, |task, role| match (role, is_followed(task)) {
                (SyncRole::Alone, _) => SyncStage::Pending,
                (SyncRole::Feed, false) => SyncStage::Prepared,
                (SyncRole::Feed, true) => SyncStage::Streaming,
                (SyncRole::Wait, false) => SyncStage::Stalled,
                (SyncRole::Wait, true) => SyncStage::InSync,
                (SyncRole::Follow, _) => SyncStage::Following,
            });
        }
        Ok(())
    }

    fn report_sync(&mut self, node: NodeId, is_stale: bool, stage: impl Fn(&Task, SyncRole) -> SyncStage) {
        let report = |task: &std::sync::Arc<Task>| {
            let duty = sync::duty(&self.state, task).filter(|_| task.is_wanted() && task.has_container())?;
            let (round, stage) = (duty.round.saturating_sub(is_stale.into()), stage(task, duty.role));
            let problem = if stage == SyncStage::Broken { "the log is gone" } else { "" }.to_owned();
            Some((task.id, SyncReport { round, stage, port: 5432, problem, ..SyncReport::default() }))
        };
        let known = self.state.node(node).map(|node| node.conditions.clone()).unwrap_or_default();
        let conditions = NodeConditions { sync: self.state.tasks_on(node).filter_map(report).collect(), ..known };
        self.command(Command::ReportConditions { node, conditions });
    }

    fn work_on_sync(&mut self, work: SyncWork, heard: &[&str]) -> Done {
        match work {
            SyncWork::Begin(group) => {
                let (password, content) = (BlobDigest("password".to_owned()), Content::Plain { bytes: Vec::new() });
                self.command(Command::PutBlob { digest: password.clone(), kind: BlobKind::Config, content });
                self.change_copies(sync::change(&group, SyncStep::Begin { password }));
            }
            SyncWork::Step(group, step) => {
                let words = match &step {
                    SyncStep::Choose { node } => format!("Choose {}", self.state.node_name(*node)),
                    SyncStep::Release { .. } => "Release".to_owned(),
                    SyncStep::Dismiss { .. } => "Dismiss".to_owned(),
                    other => format!("{other:?}"),
                };
                self.say(format!("{}: {words}", group.title()));
                self.change_copies(sync::change(&group, step));
            }
            SyncWork::Copy(group, node) => {
                let place = CopyPlace::Mirror(Mirror {
                    node,
                    name: sync::mirror_name(&group),
                    generation: self.state.revision(),
                });
                let outcome =
                    Ok(GoodCopy { place, taken: self.now, taken_at: Wall(self.now.0), bytes: 1, pause_ms: 1 });
                let (set, kind) = (group.set(), CopyKind::Standby);
                self.change_copies(CopyChange::Copied { set, kind, outcome, warnings: Vec::new() });
            }
            SyncWork::Switchover(found) => self.hand_over(&found, true, heard)?,
            SyncWork::Install(found) => self.hand_over(&found, false, heard)?,
        }
        Ok(())
    }

    fn hand_over(&mut self, found: &Promotion, is_planned: bool, heard: &[&str]) -> Done {
        self.say(format!("{}: {}", found.group.title(), if is_planned { "Switchover" } else { "Install" }));
        self.change_copies(CopyChange::Lock { set: found.group.set(), prolong: false });
        self.pass_quietly("0s", heard)?;
        self.start_and_stop_tasks()?;
        if is_planned {
            self.change_copies(sync::change(&found.group, SyncStep::Promote));
        }
        self.change_copies(CopyChange::UseUpStandby { set: found.group.set() });
        if self.finish_switch(found) {
            let host = self.state.node_name(found.mirror.node);
            self.inventory(&host, &[&found.group.first().docker_name])?;
        }
        Ok(())
    }

    fn finish_switch(&mut self, Promotion { group, mirror }: &Promotion) -> bool {
        let (set, to, cause) = (group.set(), mirror.clone(), SwitchCause::Move);
        let change = Box::new(CopyChange::Switch { set, to, cause, previous: Vec::new() });
        let Outcome::Rejected(why) = self.command(Command::ChangeCopies { change }) else { return true };
        self.say(format!("refused: {why}"));
        false
    }
}
