//! A host's disk goes back to a snapshot, after all other troubles. No copy that is newer than the data is overwritten,
//! no container is removed, and the volume is named within a minute. Before that, no trouble may raise the alarm.

use orchestrator::engine::Command;
use orchestrator::engine::command::VolumeAction;
use orchestrator::engine::copies::{Group, promotion, reverted};
use orchestrator::engine::model::Volume;
use orchestrator::engine::model::copies::{CopyChange, CopyKind, Mirror};
use proto::id::NodeId;
use std::collections::BTreeMap;

use super::promises::NOTICED_WITHIN_MS;
use super::troubles::Trouble;
use super::work::{Operation, Source};
use super::{Contents, CopyWorld, TICK_MS};

/// Earlier copies are made without marks, as version 0.4.0 made them.
const UPGRADED_AT_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Disks {
    /// By node and volume.
    marks: BTreeMap<(NodeId, String), u64>,
    /// The standby copies that have become volumes of their own.
    set_aside: Vec<Contents>,
    is_reverted: bool,
}

impl CopyWorld {
    pub(super) fn raise_mark(&mut self, node: NodeId, name: &str, generation: u64) {
        if self.now < UPGRADED_AT_MS {
            return;
        }
        let mark = self.disks.marks.entry((node, name.to_owned())).or_default();
        *mark = generation.max(*mark + 1);
    }

    fn marks_of(&self, volumes: &[Volume]) -> BTreeMap<String, u64> {
        let mark = |volume: &Volume| self.disks.marks.get(&(volume.key.node, volume.docker_name.clone())).copied();
        volumes.iter().map(|volume| (volume.docker_name.clone(), mark(volume).unwrap_or(0))).collect()
    }

    pub(super) fn compare_all(&mut self) {
        reverted::questions(&self.state).iter().for_each(|volumes| self.compare(volumes, None));
    }

    fn compare(&mut self, volumes: &[Volume], target: Option<&Mirror>) {
        if !self.is_on(volumes[0].key.node) {
            return;
        }
        let asked = reverted::witnesses(&self.state, volumes, target).into_iter().filter(|(node, _)| self.is_on(*node));
        let places = asked.flat_map(|(node, names)| names.into_iter().map(move |name| (node, name)));
        let held = places.map(|place| (place.clone(), self.mirrors.get(&place).map_or(0, |held| held.0))).collect();
        for change in reverted::after_answers(&self.state, volumes, target, &held, &self.marks_of(volumes)) {
            self.change(change);
        }
    }

    /// What the leader and the volumes' node do before a copy. Returns whether it may be made.
    pub(super) fn prepare_copy(&mut self, group: &Group, target: Option<&Mirror>) -> bool {
        let Some(asked) = group.in_state(&self.state).filter(|_| self.is_on(group.node())) else { return false };
        self.compare(asked.volumes(), target);
        let now = group.in_state(&self.state).filter(|now| now.volumes().iter().all(|volume| !volume.is_reverted));
        let Some(now) = now else { return false };
        if let Some((members, mirror)) = reverted::newer_standby(&self.state, &now).filter(|_| target.is_some()) {
            self.disks.set_aside.extend(self.mirrors.remove(&(mirror.node, mirror.name)).map(|held| held.1));
            self.change(CopyChange::StandbySetAside { set: members.set(), previous: Vec::new() });
        }
        for (name, mark) in self.marks_of(group.volumes()) {
            // As on an agent, a backup raises a mark only by one, unless it sets the first.
            let of_backup = if mark == 0 { self.state.revision().0 } else { 0 };
            self.raise_mark(group.node(), &name, target.map_or(of_backup, |mirror| mirror.generation.0));
        }
        true
    }

    pub(super) fn check_no_false_alarm(&self) -> Result<(), String> {
        let named = self.state.volumes().find(|volume| volume.is_reverted && !self.disks.is_reverted);
        named.map_or(Ok(()), |volume| Err(format!("only_reverted_is_named: {} was not reverted", volume.key.title())))
    }

    fn pass_a_minute(&mut self) -> Result<(), String> {
        (0..NOTICED_WITHIN_MS / TICK_MS).try_for_each(|_| self.tick())
    }

    /// Begins a pass that no schedule has asked for, as a move to the standby's node does.
    fn begin_pass(&mut self, group: &Group, mirror: &Mirror) {
        let mirror = Mirror { generation: self.state.revision(), ..mirror.clone() };
        self.begin(Operation::Capture(group.clone(), Some(mirror)));
    }

    pub(super) fn revert_a_disk(&mut self) -> Result<(), String> {
        let groups = orchestrator::engine::copies::groups(&self.state, CopyKind::Standby);
        let is_in_use = |group: &Group| group.volumes().iter().all(|volume| self.state.is_volume_used(volume));
        let [group] = &groups[..] else { return Ok(()) };
        let Some(mirror) = group.first().standby.present_mirror().filter(|_| is_in_use(group)) else { return Ok(()) };
        let (node, place) = (group.node(), (mirror.node, mirror.name.clone()));
        let snapshot = (self.host(node).docker.copies.clone(), self.disks.marks.clone(), self.contents.clone());
        let old_copy = self.mirrors[&place].clone();
        // From here on, a content stands for the writes too.
        self.archive.counts_writes = true;
        let mut newer = Contents::new();
        for volume in group.volumes() {
            newer.insert(volume.docker_name.clone(), self.new_content());
        }
        self.contents.extend(newer.iter().map(|(name, content)| ((node, name.clone()), *content)));
        self.snapshots.push(newer.clone());
        let older = std::mem::replace(&mut self.expected, newer.clone());
        self.begin_pass(group, mirror);
        self.pass_a_minute()?;

        if self.rng.chance(250) {
            self.say(format_args!("the disk of {} goes back", mirror.node));
            self.mirrors.insert(place, old_copy);
            self.seen.count(Trouble::StandbyReverted);
            return Ok(());
        }
        (self.host(node).docker.copies, self.disks.marks, self.contents) = snapshot;
        let (marks, generation) = (self.marks_of(group.volumes()), self.mirrors[&place].0);
        self.say(format_args!("the disk of {node} goes back to {marks:?}; the copy's generation is {generation}"));
        self.disks.is_reverted = true;
        let containers = Vec::from_iter(self.host(node).docker.containers.keys().cloned());
        if self.rng.chance(500) {
            self.begin_pass(group, mirror);
        }
        self.pass_a_minute()?;
        let named = group.in_state(&self.state).filter(|now| now.volumes().iter().all(|volume| volume.is_reverted));
        let named = named.ok_or("reverted_is_named: a minute has passed")?;
        if self.mirrors.get(&place).is_none_or(|held| held.1 != newer) {
            return Err("newer_copy_is_kept: it was overwritten unasked".to_owned());
        }
        let docker = &self.host(node).docker;
        if !containers.iter().all(|id| docker.containers.get(id).is_some_and(|kept| !kept.is_running())) {
            return Err("containers_wait: one was removed, or runs on the older data".to_owned());
        }
        self.choose(named.first(), older, &newer)
    }

    fn choose(&mut self, volume: &Volume, older: Contents, newer: &Contents) -> Result<(), String> {
        if self.rng.chance(500) {
            let found = promotion::of(&self.state, volume).map_err(|why| format!("hint_works: {why}"))?;
            self.begin(Operation::Install(found.group, Source::Standby { mirror: found.mirror, is_automatic: false }));
            self.seen.count(Trouble::NewerCopyPromoted);
            self.pass_a_minute()?;
        } else {
            self.expected = older;
            self.commit(Command::ChangeVolume { volume: volume.key.clone(), action: VolumeAction::Use });
            self.seen.count(Trouble::OlderDataKept);
            self.pass_a_minute()?;
            if !self.disks.set_aside.contains(newer) {
                let fate =
                    if self.mirrors.values().any(|held| held.1 == *newer) { "is still in place" } else { "is gone" };
                return Err(format!("newer_copy_is_kept: it was not set aside, and {fate}"));
            }
        }
        match self.mounted().iter().find(|volume| volume.is_reverted) {
            Some(volume) => Err(format!("hint_works: {} still waits", volume.key.title())),
            None => Ok(()),
        }
    }
}
