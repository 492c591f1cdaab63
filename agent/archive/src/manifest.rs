//! The records on disk: a manifest for each container, and for each project the gaps of logs that are gone.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use agent_export::{LogFiles, Origin, Position, Source};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::block::Period;
use crate::gap::{Cause, Gap};

const MANIFEST: &str = "manifest.json";
const GAPS: &str = "gaps.json";
pub const SPOOL: &str = "spool";

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub origin: Origin,
    pub task: u64,
    /// Docker's files; `None` once the container is removed and all is archived.
    pub files: Option<LogFiles>,
    /// The log was saved for the container's removal.
    pub is_saved: bool,
    /// What is not archived yet is in `SPOOL`.
    pub is_spooled: bool,
    pub position: Option<Position>,
    /// How many lines came before `position`, and the time of the latest.
    pub lines: u64,
    pub latest_ns: u64,
    /// Oldest first, with no line left out between them.
    pub chunks: Vec<Chunk>,
    pub gaps: Vec<Gap>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    pub first_line: u64,
    pub lines: u64,
    pub period: Period,
    /// After a crash, the file may be longer.
    pub bytes: u64,
}

impl Chunk {
    pub fn path(&self, dir: &Path) -> PathBuf {
        dir.join(format!("{:012}.zst", self.first_line))
    }

    pub fn end_line(&self) -> u64 {
        self.first_line + self.lines
    }
}

impl Manifest {
    pub fn new(source: &Source) -> Manifest {
        Manifest {
            origin: source.origin.clone(),
            task: source.task.0,
            files: source.files.clone().ok(),
            is_saved: false,
            is_spooled: false,
            position: None,
            lines: 0,
            latest_ns: 0,
            chunks: Vec::new(),
            gaps: Vec::new(),
        }
    }

    pub fn load(dir: &Path) -> io::Result<Manifest> {
        read(&dir.join(MANIFEST))
    }

    pub fn store(&self, dir: &Path) -> io::Result<()> {
        write(dir, MANIFEST, self)
    }

    /// Where the lines after `position` are.
    pub fn rest(&self, dir: &Path) -> Option<LogFiles> {
        self.files.as_ref().map(|files| if self.is_spooled { files.moved_to(&dir.join(SPOOL)) } else { files.clone() })
    }

    pub fn has_container(&self) -> bool {
        self.files.as_ref().is_some_and(|files| !files.is_removed())
    }

    /// All runs of a job count as one service.
    pub fn service(&self) -> String {
        self.origin.run_of.as_ref().unwrap_or(&self.origin.service.service).to_string()
    }

    pub fn gap(&self, period: Period, cause: Cause) -> Gap {
        Gap {
            project: self.origin.service.project.to_string(),
            service: self.service(),
            task: self.task,
            period,
            cause,
        }
    }

    /// Records that lines after the archived ones are missing.
    pub fn record_gap_until(&mut self, to: u64, cause: Cause) {
        self.gap(Period::at(self.latest_ns).with(Period::at(to)), cause).add_to(&mut self.gaps);
    }
}

pub fn project_gaps(dir: &Path) -> io::Result<Vec<Gap>> {
    read(&dir.join(GAPS)).or_else(|error| if is_lost(&error) { Ok(Vec::new()) } else { Err(error) })
}

pub fn change_project_gaps(dir: &Path, change: impl FnOnce(&mut Vec<Gap>)) -> io::Result<()> {
    let before = project_gaps(dir)?;
    let mut gaps = before.clone();
    change(&mut gaps);
    if gaps == before {
        Ok(())
    } else if gaps.is_empty() {
        fs::remove_file(dir.join(GAPS))
    } else {
        write(dir, GAPS, &gaps)
    }
}

pub fn subdirectories(dir: &Path) -> io::Result<impl Iterator<Item = PathBuf> + use<>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        other => Some(other?),
    };
    let entries = entries.into_iter().flatten().flatten();
    Ok(entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()))
}

/// Whether a record is gone for good. Other errors may pass.
pub fn is_lost(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData)
}

pub fn read<T: DeserializeOwned>(path: &Path) -> io::Result<T> {
    serde_json::from_slice(&fs::read(path)?).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
}

pub fn write(dir: &Path, name: &str, record: &impl Serialize) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    let beside = dir.join(name).with_extension("new");
    let mut file = File::create(&beside)?;
    file.write_all(&serde_json::to_vec(record)?)?;
    file.sync_all()?;
    fs::rename(beside, dir.join(name))?;
    File::open(dir)?.sync_all()
}
