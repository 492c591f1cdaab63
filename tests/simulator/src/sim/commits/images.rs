//! Automatic image updates beside pushes, applies, undos, new leaders and lost hosts.
//!
//! The promises are judged by what the registry has answered and which digests the project has had, and not by the
//! engine's records. Each error begins with the promise's name.

use orchestrator::engine::image_updates::{Due, due, questions};
use orchestrator::engine::model::images::{ImageChange, ImageUpdate};
use orchestrator::engine::model::source::SourceChange;
use orchestrator::engine::model::{Origin, Project, Task};
use orchestrator::engine::{Command, Outcome};
use proto::revision::Wall;
use proto::spec::ProjectSpec;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::file::{Edit, File, MIN_AGE_MS, Service, UPDATED_IMAGE};
use super::{Occurrence, Team};
use crate::sim::data::host::Condition;
use crate::sim::features::cluster::BAD_DIGEST;
use crate::sim::rng::Rng;

const STEPS: u64 = 30;
const HOUR_MS: u64 = 3_600_000;
/// A day until the next check, `min_age`, and a day until the next scheduled time.
const ARRIVES_WITHIN_MS: u64 = 49 * HOUR_MS + MIN_AGE_MS;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Image {
    Installed,
    RolledBack,
    Undone,
    /// An update was prepared, and its leader was replaced before it was committed.
    Dropped,
    /// It was committed after something else had made a release, or a second time.
    Outdated,
    /// An apply or a push had the digest from before the last update, rollback or undo.
    OldPinApplied,
    OldPinPushed,
    HeldByLostHost,
    // The reasons for which an update is forbidden.
    Young,
    Rejected,
    Withdrawn,
    CheckFailed,
}

pub const IMAGE_OCCURRENCES: [Image; 12] = {
    use Image::*;
    [
        Installed,
        RolledBack,
        Undone,
        Dropped,
        Outdated,
        OldPinApplied,
        OldPinPushed,
        HeldByLostHost,
        Young,
        Rejected,
        Withdrawn,
        CheckFailed,
    ]
};

pub(super) struct Nights<'a> {
    pub team: Team<'a>,
    rng: Rng,
    /// The tag points to the last one.
    published: Vec<String>,
    is_registry_down: bool,
    /// The last digest that a check has found, and the first check of its series.
    found: (String, Wall),
    has_check_failed: bool,
    /// The digest of the present release.
    pin: String,
    rejected: BTreeSet<String>,
    /// The one before the last update, rollback or undo.
    old_pin: String,
    /// Updates that a former leader may yet get into the log.
    late: Vec<ImageUpdate>,
}

impl<'a> Nights<'a> {
    pub fn new(team: Team<'a>, rng: Rng) -> Nights<'a> {
        let pin = format!("sha256:{:064}", 0);
        let (is_registry_down, found, has_check_failed, rejected, old_pin, late) = Default::default();
        let published = vec![pin.clone()];
        Nights { team, rng, published, is_registry_down, found, has_check_failed, pin, rejected, old_pin, late }
    }

    pub fn pass(&mut self) -> Result<(), String> {
        self.team.add_source();
        self.team.push(Edit::Update, self.file(self.pin.clone()), 0)?;
        for _ in 0..STEPS {
            if self.rng.chance(500) { self.disturb() } else { self.sleep() }?;
            self.lead(true)?;
            self.try_forbidden_update()?;
        }
        self.settle()?;
        self.is_registry_down = false;
        let (good, deadline) = (self.publish(false), self.team.cluster.now.after_ms(ARRIVES_WITHIN_MS));
        while self.pin != good && self.team.cluster.now < deadline {
            self.sleep()?;
            self.lead(false)?;
        }
        self.settle()?;
        if self.pin == good { Ok(()) } else { Err(format!("good_image_arrives: {good} has not; {:?}", self.due())) }
    }

    /// Each differs from all earlier ones in another service than the one that is updated.
    fn file(&self, digest: String) -> File {
        let image = format!("app:{}", self.team.release());
        let stats = Service { identity: 1, image: UPDATED_IMAGE.to_owned(), digest, ..Service::default() };
        let web = Service { identity: 2, image, ..Service::default() };
        File { services: [("stats".to_owned(), stats), ("web".to_owned(), web)].into() }
    }

    fn project(&self) -> Arc<Project> {
        self.team.cluster.state.project(&self.team.project).cloned().expect("it was deployed")
    }

    fn due(&self) -> Due {
        due(&self.team.cluster.state, self.team.cluster.now, self.team.cluster.wall())
    }

    fn count(&mut self, occurrence: Image) {
        self.team.cluster.trace.say(self.team.cluster.now.0, format_args!("=== {occurrence:?}"));
        self.team.seen.count(Occurrence::Image(occurrence));
    }

    fn publish(&mut self, is_broken: bool) -> String {
        let digest = format!("{}{:061}", if is_broken { BAD_DIGEST } else { "sha256:000" }, self.published.len());
        self.published.push(digest.clone());
        digest
    }

    fn disturb(&mut self) -> Result<(), String> {
        match self.rng.range(0, 13) {
            kind @ 0..5 => _ = self.publish(kind < 2),
            5 => self.published.extend(self.rng.pick(&self.published).cloned()),
            6 => self.is_registry_down = true,
            7 | 8 => return self.deploy(),
            9 | 10 => {
                _ = self.team.cluster.commit(Command::UndoProject { project: self.team.project.clone(), to: None })
            }
            11 => {
                let at = self.rng.range(0, self.team.cluster.hosts.len() as u64 - 1) as usize;
                self.team.cluster.set_condition(at, Condition::PoweredOff);
            }
            12 => return self.settle(),
            _ => return self.late.pop().map_or(Ok(()), |update| self.install(update)),
        }
        self.follow_pin()
    }

    /// A push, or an apply in the middle of whatever goes on. It may have resolved its images earlier.
    fn deploy(&mut self) -> Result<(), String> {
        let is_push = self.rng.chance(500);
        if is_push {
            self.settle()?;
        }
        let is_old = !self.old_pin.is_empty() && self.rng.chance(700);
        if is_old {
            self.count(if is_push { Image::OldPinPushed } else { Image::OldPinApplied });
        }
        let file = self.file(if is_old { self.old_pin.clone() } else { String::new() });
        if is_push {
            self.team.change(SourceChange::Resume);
            self.team.push(Edit::Update, file, self.team.release())?;
        } else {
            let put = Command::PutProject { spec: Box::new(file.spec()), expected_release: None, prune: false };
            if let Outcome::Rejected(why) = self.team.cluster.commit(put) {
                return Err(format!("stays_accepted: {why}"));
            }
        }
        let pin = pin_of(self.project().spec());
        if pin == self.pin { Ok(()) } else { Err(format!("apply_keeps_the_digest: {} became {pin}", self.pin)) }
    }

    /// Only a rollback and an undo may change the digest without an update.
    fn follow_pin(&mut self) -> Result<(), String> {
        let project = self.project();
        let left = std::mem::replace(&mut self.pin, pin_of(project.spec()));
        match project.releases.last().map(|release| &release.origin) {
            _ if left == self.pin => return Ok(()),
            Some(Origin::RolledBack { .. }) => self.count(Image::RolledBack),
            Some(Origin::ProjectUndone { .. }) => self.count(Image::Undone),
            other => return Err(format!("keeps_its_digest: {other:?} has replaced {left}")),
        }
        self.rejected.insert(left.clone());
        self.old_pin = left;
        Ok(())
    }

    fn tick(&mut self, seconds: u64) -> Result<(), String> {
        (0..seconds).try_for_each(|_| {
            self.team.cluster.tick();
            self.follow_pin()
        })
    }

    fn set_hosts(&mut self, condition: Condition) {
        (0..self.team.cluster.hosts.len()).for_each(|at| self.team.cluster.set_condition(at, condition));
    }

    fn settle(&mut self) -> Result<(), String> {
        self.set_hosts(Condition::Connected);
        self.tick(2)?;
        self.team.until_at_rest(|_| Ok(()))?;
        self.follow_pin()?;
        if self.pin.starts_with(BAD_DIGEST) { Err(format!("broken_image_goes: {} stays", self.pin)) } else { Ok(()) }
    }

    /// Lets a rollout finish, and then skips to the time that the engine has asked for, but by ten minutes at least.
    fn sleep(&mut self) -> Result<(), String> {
        let is_rolling = self.team.cluster.state.services().any(|service| service.is_updating());
        self.tick(if is_rolling { 15 } else { 0 })?;
        let ms = self.due().next.map_or(0, |next| next.0 - self.team.cluster.wall().0);
        self.team.cluster.now = self.team.cluster.now.after_ms(ms.max(600_000));
        self.tick(1)
    }

    fn check(&mut self) {
        let (wall, tag) = (self.team.cluster.wall(), self.published.last().cloned().unwrap_or_default());
        self.has_check_failed = self.is_registry_down;
        self.is_registry_down &= self.rng.chance(500);
        if !self.has_check_failed && self.found.0 != tag {
            self.found = (tag.clone(), wall);
        }
        for (lookup, question) in questions(&self.team.cluster.state, wall) {
            let answer = if self.has_check_failed { Err("429".to_owned()) } else { Ok(tag.clone()) };
            self.team.cluster.commit(ImageChange::Checked { lookup, pins: question.pins, answer }.into());
        }
    }

    /// One look of the leader.
    fn lead(&mut self, has_troubles: bool) -> Result<(), String> {
        if !self.due().lookups.is_empty() {
            self.check();
        }
        if has_troubles && !self.due().updates.is_empty() && self.rng.chance(100) {
            self.set_hosts(Condition::PoweredOff);
            self.tick(15)?;
        }
        let (cluster, is_night) = (&self.team.cluster, self.team.cluster.wall().0 / HOUR_MS % 24 == 4);
        let runs = |task: &Arc<Task>| task.is_wanted() && cluster.state.is_node_up(task.node);
        let is_lost = cluster.state.services().any(|service| !cluster.state.tasks_of(&service.key).any(runs));
        let is_at_rest = !is_lost && cluster.state.services().all(|service| !service.is_updating());
        let Some((_, (_, digest))) = self.due().updates.pop_first() else {
            if is_lost && is_night && self.found.0 != self.pin && self.obstacle(&self.found.0).is_none() {
                self.count(Image::HeldByLostHost);
            }
            return Ok(());
        };
        // The update asks the registry again.
        let obstacle = self.obstacle(&digest).filter(|obstacle| *obstacle != Image::CheckFailed);
        if obstacle.is_some() || !is_night || !is_at_rest {
            return Err(format!("begins_only_if_due: {obstacle:?}, at night: {is_night}, at rest: {is_at_rest}"));
        }
        let update = self.update(digest);
        // During the pull and the backup.
        if has_troubles && self.rng.chance(400) {
            self.disturb()?;
        }
        self.check();
        let fate = if has_troubles { self.rng.range(0, 4) } else { 4 };
        if fate < 2 {
            self.team.cluster.elect();
            self.late.push(update.clone());
        }
        match fate {
            0 => self.count(Image::Dropped),
            _ => self.install(update)?,
        }
        let seconds = self.rng.range(0, 6);
        self.tick(seconds)
    }

    fn update(&self, digest: String) -> ImageUpdate {
        let (project, images) = (self.project(), [(UPDATED_IMAGE.to_owned(), digest)].into());
        let (uid, expected_release) = (project.uid, project.release);
        ImageUpdate { uid, expected_release, images, snapshots: Vec::new(), is_automatic: true }
    }

    fn obstacle(&self, digest: &str) -> Option<Image> {
        let obstacles = [
            (self.found.0 != digest, Image::Withdrawn),
            (self.team.cluster.wall().0 - self.found.1.0 < MIN_AGE_MS, Image::Young),
            (self.rejected.contains(digest), Image::Rejected),
            (self.has_check_failed, Image::CheckFailed),
        ];
        obstacles.into_iter().find_map(|(applies, obstacle)| applies.then_some(obstacle))
    }

    /// `apply` must refuse by itself what the leader would not propose.
    fn try_forbidden_update(&mut self) -> Result<(), String> {
        let any = self.rng.pick(&self.published).cloned().filter(|_| self.rng.chance(300));
        let digest = any.unwrap_or_else(|| self.found.0.clone());
        if digest != self.pin && self.obstacle(&digest).is_some() { self.install(self.update(digest)) } else { Ok(()) }
    }

    fn install(&mut self, update: ImageUpdate) -> Result<(), String> {
        let (before, digest) = (self.project(), update.images[UPDATED_IMAGE].clone());
        let obstacle =
            (update.expected_release != before.release).then_some(Image::Outdated).or(self.obstacle(&digest));
        let outcome = self.team.cluster.commit(ImageChange::Update { project: before.name.clone(), update }.into());
        let after = self.project();
        self.count(obstacle.unwrap_or(Image::Installed));
        if after.release != before.release + u64::from(obstacle.is_none()) {
            return Err(format!("installs_only_what_is_allowed: {digest} is {obstacle:?}, and got {outcome:?}"));
        } else if obstacle.is_some() {
            return Ok(());
        }
        let mut expected = (**before.spec()).clone();
        for service in expected.services.values_mut().filter(|service| service.container.image == UPDATED_IMAGE) {
            Arc::make_mut(&mut service.container).image_digest.clone_from(&digest);
        }
        self.old_pin = std::mem::replace(&mut self.pin, digest);
        if **after.spec() == expected { Ok(()) } else { Err(format!("changes_only_digests: {:?}", after.spec())) }
    }
}

fn pin_of(spec: &ProjectSpec) -> String {
    spec.users_of(UPDATED_IMAGE).map(|(_, service)| service.container.image_digest.as_str()).collect()
}
