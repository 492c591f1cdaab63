//! Sequences of ordinary commits, which a Git source deploys unattended, on the production engines.
//!
//! # Flow
//! A seed gives a `file`, whether the source prunes, and edits such as a rename or a mistyped mount. After each, either
//! the source has stopped with its cause and nothing has changed, or the `promises` hold. A commit that stops or is
//! rolled back is reverted. Hosts do not fail during these commits; the other simulators cover that.
//!
//! Then a second cluster gets automatic updates of its `images`, between pushes, undos and failovers.

mod file;
mod images;
mod promises;

use orchestrator::engine::command::{ApplyContext, Omitted};
use orchestrator::engine::model::source::{AttemptToken, Ending, SourceChange, SourceSettings, caller_name};
use orchestrator::engine::model::{Asker, Content};
use orchestrator::engine::{Command, Outcome};
use orchestrator::explain::source::status;
use proto::id::{BlobDigest, ProjectName};
use proto::release_source::ReleaseSource;
use proto::spec::BlobKind;
use proto::states::SourceState;

use super::commands::source_settings;
use super::data::docker::DATABASE_PATH;
use super::features::Case;
use super::features::cluster::Cluster;
use super::many::Simulated;
use super::rng::Rng;
use super::seen::{Kind, Seen};
use super::trace::Trace;
use file::{EDITS, Edit, File, PROJECT};
use images::{IMAGE_OCCURRENCES, Image, Nights};
use promises::running;

const COMMITS: u64 = 8;
const AT_REST_WITHIN_S: u64 = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Occurrence {
    Pushed(Edit),
    Deployed,
    Stopped,
    RolledBack,
    Leftover,
    StandIn,
    Image(Image),
}

impl Kind for Occurrence {
    fn all() -> impl Iterator<Item = Self> {
        use Occurrence::*;
        let commits = EDITS.map(Pushed).into_iter().chain([Deployed, Stopped, RolledBack, Leftover, StandIn]);
        commits.chain(IMAGE_OCCURRENCES.map(Image))
    }
}

#[derive(Debug)]
pub struct CommitWorld {
    seed: u64,
    now: u64,
    entries: u64,
    seen: Seen<Occurrence>,
    trace: Trace,
}

impl Simulated for CommitWorld {
    type Trouble = Occurrence;
    const SEEDS: &'static str = "sequences of commits";
    const OPTION: &'static str = "--commits ";
    const BIG: usize = 100;

    fn told(seed: u64) -> String {
        format!("seed {seed}: the source {}", if prunes(seed) { "prunes" } else { "does not prune" })
    }

    fn of(seed: u64, trace: Trace) -> CommitWorld {
        CommitWorld { seed, now: 0, entries: 0, seen: Seen::default(), trace }
    }

    fn live(&mut self) -> Result<u64, String> {
        let (mut rng, mut team) = (Rng::new(self.seed), Team::new(self.seed, &mut self.trace, &mut self.seen));
        let ended = team.work(&mut rng);
        (self.now, self.entries) = (team.cluster.now.0, team.cluster.state.revision().0);
        ended?;
        let mut nights = Nights::new(Team::new(self.seed, &mut self.trace, &mut self.seen), rng);
        let ended = nights.pass();
        self.now = nights.team.cluster.now.0;
        self.entries += nights.team.cluster.state.revision().0;
        ended.map(|()| 0)
    }

    fn now(&self) -> u64 {
        self.now
    }

    fn ended(self) -> (u64, Seen<Occurrence>, Trace) {
        (self.entries, self.seen, self.trace)
    }
}

fn prunes(seed: u64) -> bool {
    !seed.is_multiple_of(3)
}

struct Team<'a> {
    cluster: Cluster<'a>,
    project: ProjectName,
    prunes: bool,
    /// That of the last commit which was deployed.
    file: File,
    seen: &'a mut Seen<Occurrence>,
}

impl<'a> Team<'a> {
    fn new(seed: u64, trace: &'a mut Trace, seen: &'a mut Seen<Occurrence>) -> Team<'a> {
        let mut cluster = Cluster::new(&Case::of(seed), trace);
        // Otherwise a replacement would be over between two checks.
        cluster.is_slow = true;
        Team { cluster, project: PROJECT.parse().expect("a name"), prunes: prunes(seed), file: File::default(), seen }
    }

    fn add_source(&mut self) {
        let (digest, content) = (BlobDigest("9".repeat(64)), Content::Plain { bytes: Vec::new() });
        let settings = SourceSettings { prune: self.prunes, ..(*source_settings(&digest)).clone() }.into();
        self.cluster.commit(Command::PutBlob { digest, kind: BlobKind::Config, content });
        self.change(SourceChange::Put { settings, replace: false });
    }

    fn work(&mut self, rng: &mut Rng) -> Result<(), String> {
        self.add_source();
        self.push(Edit::Add, File::draw(rng), 0)?;
        for number in 10..10 + COMMITS {
            let now = running(&self.cluster);
            let anonymous = |name: &str| now.get(name)?.get(DATABASE_PATH).cloned();
            let mut draws = std::iter::repeat_with(|| {
                let edit = *rng.pick(&EDITS)?;
                Some((edit, self.file.edited(edit, rng, number, &anonymous)?))
            });
            let (edit, file) = draws.find_map(|drawn| drawn).expect("an update always applies");
            self.seen.count(Occurrence::Pushed(edit));
            self.push(edit, file, number)?;
        }
        Ok(())
    }

    fn change(&mut self, change: SourceChange) {
        self.cluster.commit(Command::ChangeSource { project: self.project.clone(), change: Box::new(change) });
    }

    fn release(&self) -> u64 {
        self.cluster.state.project(&self.project).map_or(0, |project| project.release)
    }

    /// What the leader and the node's ctl do for a new commit.
    fn push(&mut self, edit: Edit, new: File, number: u64) -> Result<(), String> {
        self.cluster.trace.say(self.cluster.now.0, format_args!("=== {edit:?}: {new:?}"));
        let source = |team: &Self| team.cluster.state.source(&team.project).cloned().expect("it was added");
        let (known, commit, node) = (source(self), format!("{number:040}"), self.cluster.hosts[0].id);
        let (configured, token) = (known.configured, AttemptToken { id: number, hash: String::new() });
        self.change(SourceChange::Polled { configured, sync: known.sync, commit: Ok(commit.clone()) });
        self.change(SourceChange::Begin { configured, commit: commit.clone(), node, token });
        let attempt = source(self).running().cloned().ok_or("begins: no attempt has begun")?;
        let by = Asker {
            who: caller_name(&self.project, attempt.number),
            from: String::new(),
            project: Some(self.project.clone()),
        };
        let command = Command::PutRelease {
            spec: Box::new(new.spec()),
            expected_release: None,
            omitted: Omitted::Kept,
            source: Some(ReleaseSource { commit, dirty: Some(false), ..ReleaseSource::default() }),
            preview: None,
            context: Box::new(ApplyContext { source_warnings: Some(Vec::new()), ..ApplyContext::default() }),
        };
        let (old, before, release) = (self.file.clone(), running(&self.cluster), self.release());
        let refusal = match self.cluster.commit_as(Some(by), command) {
            Outcome::Rejected(why) => Some(why.to_string()),
            _ => None,
        };
        let is_rename = refusal.is_none() && matches!(edit, Edit::Rename | Edit::RenameAndAddHost);
        self.until_at_rest(|cluster| {
            promises::no_new_writer(&running(cluster), &before, [&old, &new])?;
            if is_rename { promises::route_passes_over(cluster, &old, &new) } else { Ok(()) }
        })?;
        let ending = if refusal.is_some() { Ending::Failed } else { Ending::Deployed };
        let cause = refusal.clone().unwrap_or_default();
        self.change(SourceChange::End { attempt: attempt.id, ending, cause, subject: String::new() });
        let said = status(&self.cluster.state, &self.project, &source(self), self.cluster.wall());
        match (said.state, refusal) {
            (SourceState::UpToDate, None) => {
                self.seen.count(Occurrence::Deployed);
                self.file = new;
            }
            (SourceState::Failed, Some(why)) if self.release() == release && !self.is_harmless(edit, &new) => {
                self.seen.count(Occurrence::Stopped);
                said.cause.contains(&why).then_some(()).ok_or(format!("says_why: {}", said.cause))?;
            }
            // Without pruning, the new name stays beside the old one until a commit is deployed. That is shown as a failure.
            (SourceState::Failed, None) if edit.breaks() => {
                self.seen.count(Occurrence::RolledBack);
                if !self.prunes {
                    return self.push(Edit::Update, old, number + 100);
                }
            }
            _ => return Err(format!("deploys_what_is_harmless: {edit:?} ends as {}: {}", said.state, said.cause)),
        }
        let now = running(&self.cluster);
        if now.len() > self.file.services.len() {
            self.seen.count(Occurrence::Leftover);
        }
        promises::runs_the_commit(&self.cluster, &self.file, self.prunes)?;
        promises::keeps_data(&now, &before, &old, &self.file)
    }

    /// Whether the source has no reason to stop.
    fn is_harmless(&self, edit: Edit, new: &File) -> bool {
        let mut gone = self.file.services.iter().filter(|(name, _)| !new.services.contains_key(*name));
        match edit {
            Edit::Update | Edit::AdoptVolume => true,
            Edit::Add | Edit::Split | Edit::MoveHost | Edit::RenameAndAdopt => self.prunes,
            Edit::Rename | Edit::RenameAndAddHost => self.prunes && gone.all(|(_, old)| !old.has_anonymous_volume()),
            Edit::Remove => !self.prunes || gone.all(|(_, old)| !old.has_data()),
            _ => false,
        }
    }

    /// Checks each second.
    fn until_at_rest(&mut self, check: impl Fn(&Cluster<'_>) -> Result<(), String>) -> Result<(), String> {
        for _ in 0..AT_REST_WITHIN_S {
            check(&self.cluster)?;
            self.cluster.tick();
            let state = &self.cluster.state;
            state.services().filter(|s| s.is_standing_in()).for_each(|_| self.seen.count(Occurrence::StandIn));
            let is_served = |key| state.tasks_of(key).map(|task| task.is_satisfied()).eq([true]);
            if state.services().all(|s| !s.removing && !s.is_updating() && is_served(&s.key)) {
                return check(&self.cluster);
            }
        }
        let why = orchestrator::explain::project::why(&self.cluster.state, &self.project, self.cluster.wall());
        Err(format!("comes_to_rest: {why:?}"))
    }
}
