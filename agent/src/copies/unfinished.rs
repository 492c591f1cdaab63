//! Marks the volumes that an install has begun to replace. While they may be a mix of old and new, no task starts on
//! them and no copy is made of them, whatever has become of the leader and its lock.
//!
//! The marks are files in the agent's directory, so they outlast the agent and the mirror. All calls block.

use proto::v1::{InstallStep, TargetVolume};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::storage::{cannot, create_dir, if_present, sync_dir, write_durably};
use super::swap::Labels;

#[derive(Debug, Clone)]
pub struct UnfinishedInstalls {
    dir: PathBuf,
}

/// All that is needed to repeat an install.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mark {
    pub mirror: String,
    pub generation: u64,
    /// By the name in Docker: the directory in the mirror, and the labels.
    volumes: BTreeMap<String, (String, Labels)>,
    /// Why the install was undone when the agent resumed it. No operator has heard of that, so the mark stays.
    pub failure: Option<String>,
}

impl Mark {
    pub fn new(mirror: String, generation: u64, targets: &[TargetVolume]) -> Mark {
        let volumes = targets.iter().cloned().map(|target| (target.docker_name, (target.from, target.labels)));
        Mark { mirror, generation, volumes: volumes.collect(), failure: None }
    }

    pub fn failed(self, cause: String) -> Mark {
        Mark { failure: Some(cause), ..self }
    }

    pub fn step(&self) -> InstallStep {
        let target = |(docker_name, (from, labels))| TargetVolume { from, docker_name, labels };
        let volumes = self.volumes.clone().into_iter().map(target).collect();
        // The journal says where the content comes from.
        InstallStep { volumes, generation: self.generation, from_volumes: false }
    }
}

impl UnfinishedInstalls {
    pub fn of(data_dir: &Path) -> UnfinishedInstalls {
        UnfinishedInstalls { dir: data_dir.join("unfinished-installs") }
    }

    /// Refuses if one of these volumes is marked.
    pub fn check<'a>(&self, names: impl IntoIterator<Item = &'a String>) -> Result<(), String> {
        let marks = self.list().map_err(|error| error.to_string())?;
        let found = names.into_iter().find_map(|name| marks.iter().find(|mark| mark.volumes.contains_key(name)));
        let Some(mark) = found else { return Ok(()) };
        let names = Vec::from_iter(mark.volumes.keys().map(|name| format!("`{name}`"))).join(", ");
        let noun = if mark.volumes.len() == 1 { "Docker volume" } else { "Docker volumes" };
        let (state, content) = match &mark.failure {
            Some(cause) => (format!("failed and was rolled back ({cause}). To continue,"), "the previous content"),
            None => ("is not finished. If this persists,".to_owned(), "a mix of old and new data"),
        };
        Err(format!(
            "a restore or move of {noun} {names} {state} restore {names} with one `ctl backup restore`. \
             Only if you want the containers to start with {content}, delete the file {} on the node instead",
            self.file(mark).display()
        ))
    }

    /// Refuses to replace only some volumes of a mark: finishing that mark later would overwrite them.
    pub(super) fn check_covered(&self, targets: &[TargetVolume]) -> Result<(), String> {
        let is_target = |name: &String| targets.iter().any(|target| target.docker_name == *name);
        let marks = self.list().map_err(|error| error.to_string())?;
        let touched = marks.iter().filter(|mark| mark.volumes.keys().any(is_target));
        self.check(touched.flat_map(|mark| mark.volumes.keys()).filter(|name| !is_target(name)))
    }

    pub(super) fn list(&self) -> io::Result<Vec<Mark>> {
        let read = |path: &Path| Ok(serde_json::from_slice::<Mark>(&fs::read(path)?)?);
        let mut marks = Vec::new();
        for entry in if_present(fs::read_dir(&self.dir)).map_err(cannot("read", &self.dir))?.into_iter().flatten() {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "json") {
                marks.extend(if_present(read(&path)).map_err(cannot("read", &path))?);
            }
        }
        Ok(marks)
    }

    pub(super) fn add(&self, mark: &Mark) -> io::Result<()> {
        create_dir(&self.dir)?;
        self.dir.parent().map_or(Ok(()), sync_dir)?;
        write_durably(&self.file(mark), &serde_json::to_vec(mark)?)
    }

    pub(super) fn remove(&self, mark: &Mark) -> io::Result<()> {
        if_present(fs::remove_file(self.file(mark)))?;
        sync_dir(&self.dir)
    }

    /// Also removes the marks of earlier installs, if this one has replaced all of their volumes.
    pub(super) fn remove_covered_by(&self, done: &Mark) -> io::Result<()> {
        let is_covered = |mark: &&Mark| mark.volumes.keys().all(|name| done.volumes.contains_key(name));
        self.list()?.iter().filter(is_covered).try_for_each(|mark| self.remove(mark))
    }

    fn file(&self, mark: &Mark) -> PathBuf {
        self.dir.join(format!("{}.{}.json", mark.mirror, mark.generation))
    }
}
