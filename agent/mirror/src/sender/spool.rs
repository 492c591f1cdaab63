//! Holds the batches of changes that are read in a pause.

use std::fs::{self, File};
use std::io::{Read, Result, Seek, Write};
use std::path::Path;

use rustix::fs::OFlags;

use crate::error::Context;
use crate::inode::{create_private_dir, private_file};
use crate::link::{CHANGES, Link};
use crate::space::Budget;

/// This much needs no disk, so that a volume can still be copied off a full one.
const MEMORY_BYTES: usize = if cfg!(test) { 64 << 10 } else { 16 << 20 };

pub struct Spool<'a> {
    dir: &'a Path,
    budget: Budget,
    bytes: usize,
    in_memory: Vec<Vec<u8>>,
    file: Option<File>,
    lengths_in_file: Vec<usize>,
}

impl<'a> Spool<'a> {
    pub fn new(dir: &'a Path) -> Self {
        Self { dir, budget: Budget::new(dir), bytes: 0, in_memory: Vec::new(), file: None, lengths_in_file: Vec::new() }
    }

    pub fn push(&mut self, batch: &[u8]) -> Result<()> {
        self.bytes += batch.len();
        if self.bytes <= MEMORY_BYTES {
            self.in_memory.push(batch.to_vec());
            return Ok(());
        }
        self.budget.spend(batch.len() as u64)?;
        let file = match &mut self.file {
            Some(file) => file,
            absent => absent.insert(unnamed_file(self.dir)?),
        };
        self.lengths_in_file.push(batch.len());
        file.write_all(batch).cannot("write the buffer file in", self.dir)
    }

    pub fn send(self, link: &Link<'_>) -> Result<()> {
        self.in_memory.into_iter().try_for_each(|batch| link.send(CHANGES, &batch))?;
        let Some(mut file) = self.file else { return Ok(()) };
        file.rewind()?;
        let mut batch = Vec::new();
        for len in self.lengths_in_file {
            batch.resize(len, 0);
            file.read_exact(&mut batch).cannot("read the buffer file in", self.dir)?;
            link.send(CHANGES, &batch)?;
        }
        Ok(())
    }
}

/// The kernel frees it however the process ends.
fn unnamed_file(dir: &Path) -> Result<File> {
    create_private_dir(dir)?;
    let path = dir.join("spool");
    let file = private_file(&path, OFlags::TRUNC)?;
    fs::remove_file(&path).cannot("remove", &path).map(|()| file)
}
