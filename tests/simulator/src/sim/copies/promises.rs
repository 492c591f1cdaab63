//! What must hold of the database's data and of its copies.

use orchestrator::engine::model::Volume;
use orchestrator::engine::model::copies::CopyKind;
use orchestrator::explain;
use proto::id::NodeId;
use proto::task_state::Phase;

use super::troubles::Trouble;
use super::{Content, CopyWorld, TICK_MS};
use crate::sim::data::host::Condition;

pub(super) const NOTICED_WITHIN_MS: u64 = 60_000;
/// Far less than the standby's interval. A backup that has failed is tried again after a minute or two.
const PROTECTED_WITHIN_MS: u64 = 600_000;

impl CopyWorld {
    /// No service starts on content that its owner does not expect.
    pub(super) fn check_start(&mut self, node: NodeId, container: &str) -> Result<(), String> {
        for mounted in self.host(node).docker.containers[container].mounts.clone() {
            let new = self.new_content();
            let has = *self.contents.entry((node, mounted.name.clone())).or_insert(new);
            let expected = *self.expected.entry(mounted.name.clone()).or_insert(has);
            self.say(format_args!("{node} starts on content {has} of {}", mounted.name));
            if has != expected {
                return Err(format!("expected_content: {} has content {has} on {node}, not {expected}", mounted.name));
            }
        }
        Ok(())
    }

    pub(super) fn check_tick(&mut self) -> Result<(), String> {
        self.check_no_false_alarm()?;
        self.check_chains()?;
        // Every release that works asks for both copies of what it mounts, and the others are rolled back to one.
        let running = self.state.tasks().filter(|task| task.is_wanted() && task.status.phase == Phase::Running);
        for volume in running.flat_map(|task| self.state.volumes_of(task)).filter(|volume| volume.is_live()) {
            if self.state.copy_policy(volume).is_none_or(|policy| policy.standby.is_none() || policy.backup.is_none()) {
                return Err(format!("protected_in_use: {} is in use, and is not copied", volume.key.title()));
            }
        }
        let lie = self.state.volumes().find(|volume| {
            let is_listed = explain::copies::status(&self.state, volume, CopyKind::Standby, self.wall())
                .is_some_and(|s| s.is_recent);
            let is_on = volume.standby.mirror().is_some_and(|mirror| self.is_on(mirror.node));
            is_listed && is_on && self.standby_of(volume) != self.content_of(volume)
        });
        let lie = lie.map(|volume| volume.key.title());
        self.lying_since = lie.as_ref().map(|_| self.lying_since.unwrap_or(self.now));
        match lie.filter(|_| self.lying_since.is_some_and(|since| self.now - since > NOTICED_WITHIN_MS)) {
            Some(title) => {
                Err(format!("listed_copy_exists: the standby copy of {title} is listed as good, and is not"))
            }
            None => Ok(()),
        }
    }

    /// Returns how long it took until all was protected, in milliseconds.
    pub(super) fn come_to_rest(&mut self) -> Result<u64, String> {
        self.say(format_args!("troubles end"));
        self.has_troubles = false;
        self.hosts.iter_mut().for_each(|host| host.condition = Condition::Connected);
        let begun = self.now;
        (0..NOTICED_WITHIN_MS / TICK_MS).try_for_each(|_| self.tick())?;
        while let Some(problem) = self.unprotected() {
            if self.now - begun > PROTECTED_WITHIN_MS {
                return Err(format!("protected_at_rest: {problem}"));
            }
            self.tick()?;
        }
        if self.mounted().iter().any(|volume| self.content_of(volume).is_some()) {
            self.seen.count(Trouble::ProtectedAtTheEnd);
        }
        Ok(self.now - begun)
    }

    fn unprotected(&self) -> Option<String> {
        let mounted = self.mounted();
        let lacking = mounted.iter().find_map(|volume| {
            let (content, title) = (self.content_of(volume)?, volume.key.title());
            let is_saved = self.snapshots.iter().any(|snapshot| snapshot.get(&volume.docker_name) == Some(&content));
            match self.standby_of(volume) == Some(content) {
                false => Some(format!("no standby copy has content {content} of {title}")),
                true if self.lacks_span(volume) => Some(format!("{title} cannot be restored to a time")),
                true => (volume.backups.last_good.is_some() && !is_saved)
                    .then(|| format!("no backup has content {content} of {title}")),
            }
        });
        let is_done = self.state.services().all(|service| !service.is_updating());
        let is_left = |volume: &Volume| mounted.iter().all(|other| other.docker_name != volume.docker_name);
        let surplus =
            self.state.volumes().find(|volume| is_done && is_left(volume) && self.state.copy_policy(volume).is_some());
        lacking
            .or(surplus.map(|volume| format!("{} is still copied, although its release is gone", volume.key.title())))
    }

    fn standby_of(&self, volume: &Volume) -> Option<Content> {
        let mirror = volume.standby.mirror()?;
        self.mirrors.get(&(mirror.node, mirror.name.clone()))?.1.get(&volume.docker_name).copied()
    }
}
