//! The paths of a copy, each with the id of its entry, as a packed and sorted list.

use std::io::Result;

use crate::arena::{Arena, At};
use crate::error::ensure;

/// The number of an entry. It survives renames, and hard links share it.
pub type Id = u64;

#[derive(Clone, Copy)]
#[repr(C, packed(4))]
struct Item {
    at: At,
    id: Id,
}

/// A directory sorts before its content. Only a list that is being collected is not sorted.
#[derive(Clone, Default)]
pub struct Paths {
    arena: Arena,
    items: Vec<Item>,
}

impl Paths {
    pub fn with_capacity(count: usize) -> Self {
        Self { arena: Arena::default(), items: Vec::with_capacity(count) }
    }

    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// The sum of the lengths of all paths that were ever added.
    pub fn bytes(&self) -> usize {
        self.arena.bytes()
    }

    /// Adds a path at the end, and returns its position.
    pub fn push(&mut self, path: &[u8], id: Id) -> Result<usize> {
        self.items.push(Item { at: self.arena.push(path)?, id });
        Ok(self.items.len() - 1)
    }

    pub fn set_id(&mut self, position: usize, id: Id) {
        self.items[position].id = id;
    }

    pub fn sort(&mut self) {
        self.items.sort_by(|a, b| self.arena.get(a.at).cmp(self.arena.get(b.at)));
    }

    pub fn retain(&mut self, mut stays: impl FnMut(Id) -> bool) {
        self.items.retain(|item| stays(item.id));
    }

    pub fn nth(&self, position: usize) -> (&[u8], Id) {
        let Item { at, id } = self.items[position];
        (self.arena.get(at), id)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Id)> {
        (0..self.len()).map(|position| self.nth(position))
    }

    pub fn position(&self, path: &[u8]) -> Option<usize> {
        self.items.binary_search_by(|item| self.arena.get(item.at).cmp(path)).ok()
    }

    pub fn get(&self, path: &[u8]) -> Option<Id> {
        self.position(path).map(|position| self.items[position].id)
    }

    /// The number of paths below a directory.
    pub fn count_below(&self, dir: &[u8]) -> usize {
        let start_of = |next: u8| {
            let bound = [dir, &[next]].concat();
            self.items.partition_point(|item| self.arena.get(item.at) < &bound[..])
        };
        start_of(b'/' + 1) - start_of(b'/')
    }

    /// Each id once for each of its paths.
    pub fn sorted_ids(&self) -> Vec<Id> {
        let mut ids = Vec::from_iter(self.items.iter().map(|item| item.id));
        ids.sort_unstable();
        ids
    }

    /// For each of these paths in order, its id in `other`. It takes one pass over both.
    pub fn ids_in<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a [u8], Id, Option<Id>)> {
        let mut others = other.iter().peekable();
        self.iter().map(move |(path, id)| {
            while others.next_if(|other| other.0 < path).is_some() {}
            (path, id, others.next_if(|other| other.0 == path).map(|other| other.1))
        })
    }
}

/// Collects changes to a list, because making them one by one would move the whole list each time.
pub struct Edits {
    paths: Paths,
    /// In the order of their arrival, each with whether it links the path.
    pending: Vec<(Item, bool)>,
}

impl Edits {
    pub fn of(paths: Paths) -> Self {
        Self { paths, pending: Vec::new() }
    }

    pub fn link(&mut self, path: &[u8], id: Id) -> Result<()> {
        self.push(path, id, true)
    }

    pub fn unlink(&mut self, path: &[u8], id: Id) -> Result<()> {
        self.push(path, id, false)
    }

    /// The number of paths, without the latest changes.
    pub fn merged_len(&self) -> usize {
        self.paths.len()
    }

    pub fn finish(mut self) -> Result<Paths> {
        self.merge().map(|()| self.paths)
    }

    fn push(&mut self, path: &[u8], id: Id, is_link: bool) -> Result<()> {
        const MIN_BATCH: usize = if cfg!(test) { 4 } else { 1 << 14 };
        self.pending.push((Item { at: self.paths.arena.push(path)?, id }, is_link));
        if self.pending.len() >= MIN_BATCH.max(self.paths.len() / 4) { self.merge() } else { Ok(()) }
    }

    fn merge(&mut self) -> Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let Paths { arena, items } = &mut self.paths;
        self.pending.sort_by(|a, b| arena.get(a.0.at).cmp(arena.get(b.0.at)));
        let (mut merged, mut rest) = (Vec::with_capacity(items.len() + self.pending.len()), &items[..]);
        for (edit, is_link) in self.pending.drain(..) {
            let path = arena.get(edit.at);
            let (before, after) = rest.split_at(rest.partition_point(|item| arena.get(item.at) <= path));
            merged.extend_from_slice(before);
            rest = after;
            let replaced = merged.pop_if(|last| arena.get(last.at) == path).map(|last| last.id);
            ensure(is_link || replaced == Some(edit.id), "a path is unknown")?;
            merged.extend(is_link.then_some(edit));
        }
        merged.extend_from_slice(rest);
        *items = merged;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn edits_give_what_a_map_gives() {
        let (mut edits, mut map, mut seed) = (Edits::of(Paths::default()), BTreeMap::new(), 1_u64);
        for id in 0..5_000 {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let path = format!("a/{}", (seed >> 40) % 200).into_bytes();
            match map.remove(&path) {
                Some(old) if seed >> 63 == 0 => edits.unlink(&path, old).unwrap(),
                _ => {
                    edits.link(&path, id).unwrap();
                    map.insert(path, id);
                }
            }
        }
        let paths = edits.finish().unwrap();
        assert!(paths.iter().eq(map.iter().map(|(path, id)| (&path[..], *id))));
        let (first, id) = paths.nth(0);
        for (path, id) in [(first, id + 1), (&b"b"[..], id)] {
            let mut edits = Edits::of(paths.clone());
            assert!(edits.unlink(path, id).and_then(|()| edits.finish()).is_err());
        }
    }
}
