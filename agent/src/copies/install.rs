//! Makes a mirror's copies, or volumes that were set aside, the content of volumes.
//!
//! # Guarantees
//! Before anything moves, a journal records the identity of each new directory. It travels from the mirror through the
//! `previous` volume to its target, so a repeat finds it in one of these places and goes on from there, or fails.
//! If one volume fails, the others get their previous content back. Until all are new or all are old again, they are
//! marked as `unfinished`. If no caller hears of the failure, the mark stays and tells of it.

use proto::compat::causes::PARTLY_INSTALLED;
use proto::id::NodeId;
use proto::v1::{InstallStep, TargetVolume};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::step::{CopyError, Result, blocking, problem};
use super::storage::{Mirror, WholeCopy, check_file_name, load, save};
use super::swap::{self, DirectoryId, Incoming, Volumes};
use super::unfinished::{Mark, UnfinishedInstalls};

/// The names of `previous` volumes differ by the second.
const NEXT_NAME_AFTER: Duration = Duration::from_millis(250);

#[derive(Serialize, Deserialize)]
struct Journal {
    dir: PathBuf,
    generation: u64,
    /// By the directory's name in the mirror.
    moves: BTreeMap<String, Move>,
    /// In a recovery, these take the place of `dir`: the directories of the volumes that were set aside, by name.
    #[serde(default)]
    set_aside: BTreeMap<String, PathBuf>,
}

impl Journal {
    async fn begin(volumes: &dyn Volumes, mirror: &Mirror, step: &InstallStep) -> Result<Journal> {
        let (moves, mut set_aside) = (BTreeMap::new(), BTreeMap::new());
        if !step.from_volumes {
            let WholeCopy { dir, generation } = mirror.whole_copy(step.generation).await?;
            return Ok(Journal { dir, generation, moves, set_aside });
        }
        for TargetVolume { from, .. } in &step.volumes {
            set_aside.insert(from.clone(), volumes.open_idle(from, None).await?);
        }
        mirror.clear().await?;
        Ok(Journal { dir: PathBuf::new(), generation: step.generation, moves, set_aside })
    }

    fn source(&self, from: &str) -> PathBuf {
        self.set_aside.get(from).cloned().unwrap_or_else(|| self.dir.join(from))
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Move {
    original: DirectoryId,
    /// The original, or its duplicate on the volumes' file system.
    new: DirectoryId,
    /// The volume's directory before the install; `None` if there was no such volume.
    old: Option<DirectoryId>,
    previous: String,
}

enum Caller {
    Leader,
    /// The agent resumes the install by itself.
    Agent,
}

struct Install<'a> {
    volumes: &'a dyn Volumes,
    node: NodeId,
    mirror: &'a Mirror,
    journal: Journal,
}

/// Returns the volumes that keep previous content. It cannot be cancelled.
pub async fn install(
    volumes: &dyn Volumes,
    marks: &UnfinishedInstalls,
    node: NodeId,
    mirror: &Mirror,
    step: &InstallStep,
) -> Result<Vec<String>> {
    check_names(&step.volumes)?;
    marks.check_covered(&step.volumes).map_err(problem)?;
    let is_marked =
        || marks.list().map(|all| all.iter().any(|mark| mark.mirror == mirror.name() && mark.failure.is_none()));
    match attempt(volumes, marks, node, mirror, step, Caller::Leader).await {
        Err(error) if is_marked()? => Err(problem(format!("{error}; {PARTLY_INSTALLED}"))),
        outcome => outcome,
    }
}

async fn attempt(
    volumes: &dyn Volumes,
    marks: &UnfinishedInstalls,
    node: NodeId,
    mirror: &Mirror,
    step: &InstallStep,
    caller: Caller,
) -> Result<Vec<String>> {
    let journal = match load(mirror.install_journal()).await? {
        Some(journal) => journal,
        None => Journal::begin(volumes, mirror, step).await?,
    };
    let generation = journal.generation;
    WholeCopy { dir: journal.dir.clone(), generation }.at_least(step.generation)?;
    let mut install = Install { volumes, node, mirror, journal };
    let (mut planned, mut previous) = (Vec::new(), Vec::new());
    let mark = Mark::new(mirror.name(), generation, &step.volumes);
    let has_begun = marks.list()?.contains(&mark);
    for target in &step.volumes {
        planned.push((target, install.plan(target, has_begun).await?));
    }
    save(mirror.install_journal(), &install.journal).await?;
    change_marks(marks, UnfinishedInstalls::add, mark.clone()).await?;
    for (target, one) in &planned {
        if let Err(cause) = install.finish(target, one).await {
            install.undo_all(&step.volumes, &cause).await?;
            match caller {
                Caller::Leader => change_marks(marks, UnfinishedInstalls::remove, mark).await?,
                Caller::Agent => {
                    let failed = mark.failed(cause.to_string());
                    change_marks(marks, UnfinishedInstalls::add, failed).await?;
                }
            }
            return Err(cause);
        }
    }
    // While the mark is there, because an emptied volume that stayed could be recovered over its own data.
    for name in install.journal.set_aside.keys() {
        volumes.remove(node, name).await?;
    }
    change_marks(marks, UnfinishedInstalls::remove_covered_by, mark).await?;
    for (_, one) in planned {
        previous.extend(volumes.find(&one.previous).await?.map(|_| one.previous));
    }
    Ok(previous)
}

async fn change_marks(
    marks: &UnfinishedInstalls,
    change: fn(&UnfinishedInstalls, &Mark) -> std::io::Result<()>,
    mark: Mark,
) -> Result<()> {
    let marks = marks.clone();
    blocking(move || change(&marks, &mark)).await
}

/// Finishes an interrupted install, unless that was done meanwhile, or the mirror has another copy by now. If none of
/// its volumes exists, it only removes the mark, so that it neither brings them back nor blocks their successors.
pub(super) async fn resume(
    volumes: &dyn Volumes,
    marks: &UnfinishedInstalls,
    node: NodeId,
    mirror: &Mirror,
    mark: &Mark,
) -> Result<()> {
    if !marks.list()?.contains(mark) {
        return Ok(());
    }
    let step = mark.step();
    if are_all_absent(volumes, &step.volumes).await? {
        return change_marks(marks, UnfinishedInstalls::remove, mark.clone()).await;
    }
    let journal: Option<Journal> = load(mirror.install_journal()).await?;
    if journal.is_some_and(|journal| journal.generation == mark.generation) && mark.failure.is_none() {
        marks.check_covered(&step.volumes).map_err(problem)?;
        let previous = attempt(volumes, marks, node, mirror, &step, Caller::Agent).await?;
        tracing::info!(?previous, "completed an interrupted restore, move or promotion of volumes");
    }
    Ok(())
}

async fn are_all_absent(volumes: &dyn Volumes, targets: &[TargetVolume]) -> Result<bool> {
    for target in targets {
        if volumes.find(&target.docker_name).await?.is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

fn check_names(targets: &[TargetVolume]) -> Result<()> {
    let (mut sources, mut names) = (BTreeSet::new(), BTreeSet::new());
    for TargetVolume { from, docker_name, .. } in targets {
        check_file_name(from).and(check_file_name(docker_name))?;
        if !sources.insert(from) || !names.insert(docker_name) {
            return Err(problem(format!(
                "cannot copy `{from}` into Docker volume `{docker_name}`: each source and destination may be listed \
                 only once"
            )));
        }
    }
    Ok(())
}

impl Install<'_> {
    /// Checks that the move can be made, and changes nothing on disk.
    async fn plan(&mut self, target: &TargetVolume, has_begun: bool) -> Result<Move> {
        let TargetVolume { from, docker_name: name, .. } = target;
        let present = self.volumes.find(name).await?;
        let old = present.as_deref().and_then(DirectoryId::of);
        let planned = match self.journal.moves.get(from) {
            Some(planned) if has_begun => planned.clone(),
            Some(planned) => Move { old, ..planned.clone() },
            None => {
                let original = DirectoryId::of(&self.journal.source(from)).ok_or_else(|| {
                    problem(format!(
                        "the data that was copied to this node does not contain volume `{from}`; repeat the operation"
                    ))
                })?;
                Move { original, new: original, old, previous: self.unused_previous_name(name).await? }
            }
        };
        if present.is_some() && old != Some(planned.new) {
            self.volumes.open_idle(name, None).await?;
        }
        self.journal.moves.insert(from.clone(), planned.clone());
        Ok(planned)
    }

    async fn unused_previous_name(&self, name: &str) -> Result<String> {
        loop {
            let previous = swap::previous_name(name);
            if self.volumes.find(&previous).await?.is_none() {
                return Ok(previous);
            }
            tokio::time::sleep(NEXT_NAME_AFTER).await;
        }
    }

    async fn finish(&mut self, target: &TargetVolume, planned: &Move) -> Result<()> {
        let TargetVolume { from, docker_name: name, labels } = target;
        let is_new = |dir: &PathBuf| DirectoryId::of(dir) == Some(planned.new);
        if let Some(dir) = self.volumes.find(name).await?.filter(is_new) {
            return swap::sync(dir).await;
        }
        if let Some(kept) = self.volumes.find(&planned.previous).await?.filter(is_new) {
            swap::exchange(&kept, &self.volumes.open_idle(name, Some(labels)).await?)?;
            return swap::sync(kept).await;
        }
        let source = self.journal.source(from);
        if DirectoryId::of(&source) != Some(planned.original) {
            return Err(problem(format!(
                "the new data for Docker volume `{name}` is missing on this node; repeat the operation"
            )));
        }
        match swap::put_in_place(self.volumes, &source, name, labels, &planned.previous).await {
            Err(CopyError::Io(error)) if error.kind() == ErrorKind::CrossesDevices => {
                self.finish_by_copying(&source, target, planned).await
            }
            other => other.map(drop),
        }
    }

    /// The volumes of one service must not be from different moments.
    async fn undo_all(&self, targets: &[TargetVolume], cause: &CopyError) -> Result<()> {
        for target in targets {
            self.undo(target).await.map_err(|error| {
                problem(format!(
                    "cannot replace the volumes' data: {cause}. The volumes may now hold a mix of old and new data, \
                     because the rollback also failed: {error}. Fix the cause, then restore the volumes together"
                ))
            })?;
        }
        Ok(())
    }

    async fn undo(&self, TargetVolume { from, docker_name: name, .. }: &TargetVolume) -> Result<()> {
        let (planned, source) = (&self.journal.moves[from], self.journal.source(from));
        let changed = || problem(format!("another program changed Docker volume `{name}` or its previous content"));
        let present = self.volumes.find(name).await?.and_then(|dir| DirectoryId::of(&dir));
        if present == planned.old {
            return Ok(());
        }
        let is_new = present.ok_or_else(changed)? == planned.new;
        let dir = self.volumes.open_idle(name, None).await?;
        if planned.old.is_none() {
            if is_new && planned.new == planned.original {
                swap::exchange(&dir, &source)?;
            } else if !is_new && std::fs::read_dir(&dir)?.next().is_some() {
                return Err(changed());
            }
            // An empty volume with our labels would pass for the one that was lost.
            return self.volumes.remove(self.node, name).await;
        }
        let kept = self.volumes.find(&planned.previous).await?;
        let old = Some(kept.as_ref().unwrap_or(&source)).filter(|old| is_new && DirectoryId::of(old) == planned.old);
        swap::exchange(&dir, old.ok_or_else(changed)?)?;
        // A repeat finds the new content in either place.
        kept.iter().for_each(|kept| drop(swap::exchange(kept, &source)));
        swap::sync(dir).await
    }

    /// For hosts whose volumes have a file system of their own.
    async fn finish_by_copying(&mut self, source: &Path, target: &TargetVolume, planned: &Move) -> Result<()> {
        let TargetVolume { from, docker_name: name, labels } = target;
        let incoming = Incoming::create(self.volumes, self.node, name).await?;
        let mut cp = tokio::process::Command::new("cp");
        let copied = cp.arg("-aT").args([source, &incoming.dir]).env("LC_ALL", "C").kill_on_drop(true).output().await?;
        let new = DirectoryId::of(&incoming.dir).filter(|_| copied.status.success()).ok_or_else(|| {
            let said = String::from_utf8_lossy(&copied.stderr);
            problem(format!(
                "cannot copy the data into Docker volume `{name}`: {}",
                said.lines().next().unwrap_or("the `cp` process was killed")
            ))
        })?;
        swap::sync(incoming.dir.clone()).await?;
        self.journal.moves.insert(from.clone(), Move { new, ..planned.clone() });
        save(self.mirror.install_journal(), &self.journal).await?;
        swap::put_in_place(self.volumes, &incoming.dir, name, labels, &planned.previous).await.map(drop)
    }
}
