//! The changed blocks of files that the copy already has. They are packed into one file, because scattered blocks are
//! slow to sync and to free.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Result, Write};
use std::os::unix::fs::FileExt;

use rustix::fs::OFlags;

use super::store::{JOURNAL, JOURNAL_SLOTS, Store};
use crate::codec::{Encode, Record};
use crate::error::{Context, invalid};
use crate::index::Id;
use crate::inode::private_file;
use crate::space::Budget;

#[derive(Default)]
struct Slot {
    position: u64,
    len: u64,
}

pub struct Journal {
    file: File,
    end: u64,
    /// By entry and offset.
    slots: BTreeMap<(Id, u64), Slot>,
}

impl Journal {
    pub fn create(store: &Store) -> Result<Self> {
        Ok(Self { file: private_file(&store.root.join(JOURNAL), OFlags::EXCL)?, end: 0, slots: BTreeMap::new() })
    }

    /// A block that changes in every round takes space only once.
    pub fn write(&mut self, id: Id, offset: u64, bytes: &[u8]) -> Result<()> {
        let (slot, len) = (self.slots.entry((id, offset)).or_default(), bytes.len() as u64);
        if slot.len < len {
            *slot = Slot { position: self.end, len };
            self.end += len;
        }
        self.file.write_all_at(bytes, slot.position)
    }

    pub fn save(self, store: &Store) -> Result<()> {
        let record = Record::new(|out| {
            out.number(self.slots.len() as u64);
            for ((id, offset), slot) in self.slots {
                out.number(id).number(offset).number(slot.position).number(slot.len);
            }
        });
        Budget::new(&store.root).spend(record.bytes.len() as u64)?;
        let path = store.root.join(JOURNAL_SLOTS);
        private_file(&path, OFlags::EXCL)?.write_all(&record.bytes).cannot("write", &path)
    }

    pub fn load(store: &Store) -> Result<Self> {
        let bytes = fs::read(store.root.join(JOURNAL_SLOTS))?;
        let (mut d, _) = Record::open(&bytes)?;
        let slots = d.list(|d| Ok(((d.number()?, d.number()?), Slot { position: d.number()?, len: d.number()? })))?;
        let file = store.dir.below(JOURNAL)?.open(OFlags::RDONLY)?;
        Ok(Self { end: file.metadata()?.len(), file, slots: slots.into_iter().collect() })
    }

    pub fn read(&self, id: Id, offset: u64, bytes: &mut [u8]) -> Result<()> {
        let slot = self.slots.get(&(id, offset)).ok_or_else(|| invalid("a block is missing from the journal"))?;
        self.file.read_exact_at(bytes, slot.position)
    }
}
