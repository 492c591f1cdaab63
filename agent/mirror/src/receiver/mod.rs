//! The receiving end of a pass, and recovery after a crash.

mod apply;
mod audit;
mod journal;
mod plan;
mod prepare;
mod stage;
mod store;

use std::io::{ErrorKind, Result};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use self::apply::apply;
use self::audit::Audit;
use self::plan::Plan;
use self::prepare::prepare;
use self::stage::Stage;
#[cfg(test)]
pub use self::store::STEPS_UNTIL_CRASH;
use self::store::{COMMIT_MARK, DATA, HEAD, Store, Version};
use crate::codec::Decoder;
use crate::error::{Context, ensure, if_present, invalid};
use crate::index::Index;
use crate::inode::create_private_dir;
use crate::link::{BATCH_BYTES, CHANGES, COMMIT, DIGEST, DONE, FETCH, INDEX, Link};
use crate::pass::Stamp;

/// The copy of the source `NAME` is `data_dir(root)/NAME`.
pub fn data_dir(root: &Path) -> PathBuf {
    root.join(DATA)
}

/// Receives one pass into the private directory `root`, which is created if it is missing, and returns after the
/// commit was applied. An error also reaches the sender as text. After an error, call [`settle`] before using the copy.
pub fn receive(root: &Path, link: UnixStream) -> Result<Stamp> {
    let never = AtomicBool::new(false);
    let link = Link::open(link, &never)?;
    let result = create_private_dir(root).and_then(|()| Store::open(root)).and_then(|store| {
        let result = receive_pass(&store, &link);
        let swept = store.sweep();
        result.and_then(|stamp| swept.map(|()| stamp))
    });
    match &result {
        // The copy is made, whether or not the sender hears of it.
        Ok(_) => _ = link.send(DONE, &[]),
        Err(error) => link.fail(error),
    }
    result
}

/// Completes a committed pass or drops an unfinished one. Afterwards [`data_dir`] is exactly the copy of the stamp:
/// files that were added from outside are removed. `None` means that there is no whole copy, because no pass has been
/// committed, or because files were changed or removed from outside. What is left of it then stays as it is.
pub fn settle(root: &Path) -> Result<Option<Stamp>> {
    if !root.try_exists().cannot("open", root)? {
        return Ok(None);
    }
    let version = recover(&Store::open(root)?).cannot("recover the copy in", root)?;
    Ok(version.and_then(|version| version.stamp))
}

/// Whether the mirror has a consistent copy of at least this generation. Unlike [`settle`], it changes nothing and
/// takes no time, but looks only at the top of the copy.
pub fn is_complete(root: &Path, generation: u64) -> Result<bool> {
    let Some(store) = if_present(Store::open(root))? else { return Ok(false) };
    // While a commit is being applied, the data is between two versions.
    let (stamp, is_settled) = match store.stamp(COMMIT_MARK)? {
        Some(stamp) => (Some(stamp), false),
        None => (store.stamp(HEAD)?, true),
    };
    let has_data = |stamp: &Stamp| !is_settled || stamp.names.iter().all(|name| data_dir(root).join(name).is_dir());
    Ok(stamp.is_some_and(|stamp| stamp.is_consistent && stamp.generation >= generation && has_data(&stamp)))
}

/// The generation of the last committed pass. It may be called while another call works on the mirror.
pub fn generation(root: &Path) -> Result<Option<u64>> {
    let Some(store) = if_present(Store::open(root))? else { return Ok(None) };
    // In this order, because the commit mark becomes the head.
    let (committed, head) = (store.stamp(COMMIT_MARK)?, store.stamp(HEAD)?);
    Ok(committed.or(head).map(|stamp| stamp.generation))
}

/// Returns what is intact of the copy. If that has no stamp, its digest may be stale.
fn recover(store: &Store) -> Result<Option<Version>> {
    let mut head = store.load(HEAD)?;
    if let Some(new) = store.load(COMMIT_MARK)? {
        let old = head.ok_or_else(|| invalid("the file that records the copy's current version is missing"))?;
        // The process that wrote the mark may have died before syncing it.
        store.sync_marks()?;
        apply(store, &Plan::new(&old.index, &new.index)?, &old, &new.index)?;
        head = Some(new);
    }
    store.sweep()?;
    let Some(mut head) = head else { return Ok(None) };
    let data = store.data()?;
    let audit = Audit::take(&data, &head.index)?;
    if audit.is_whole() && head.stamp.is_some() {
        audit.tidy(&data, &head.index)?;
    } else {
        audit.trim(&mut head.index)?;
        head.stamp = None;
    }
    Ok(Some(head))
}

/// The version on which a pass builds. Afterwards `head` names it.
fn base(store: &Store) -> Result<Version> {
    use ErrorKind::{InvalidData, NotADirectory, NotFound, UnexpectedEof};
    let index = match recover(store) {
        Ok(Some(whole)) if whole.stamp.is_some() => return Ok(whole),
        Ok(Some(part)) => part.index,
        Ok(None) => Index::empty()?,
        // The mirror's own files are damaged, so nothing is known about the copy.
        Err(e) if matches!(e.kind(), InvalidData | NotADirectory | NotFound | UnexpectedEof) => {
            // The head goes first: alone, it would vouch for a half-applied copy.
            store.remove(HEAD)?;
            store.sync_marks()?;
            store.remove(COMMIT_MARK)?;
            store.sweep()?;
            Index::empty()?
        }
        Err(e) => return Err(e).cannot("recover the copy in", &store.root),
    };
    let record = index.encode();
    let version = Version { index, digest: record.digest, stamp: None };
    store.save_index(&record)?;
    store.save_mark(HEAD, &version).map(|()| version)
}

fn receive_pass(store: &Store, link: &Link<'_>) -> Result<Stamp> {
    let old = base(store)?;
    link.send(DIGEST, &old.digest)?;
    let mut stage = Stage::new(store, &old.index)?;
    loop {
        match link.next()? {
            (FETCH, _) => {
                old.index.encode().bytes.chunks(BATCH_BYTES).try_for_each(|part| link.send(INDEX, part))?;
                link.send(INDEX, &[])?;
            }
            (CHANGES, batch) => stage.accept(&batch)?,
            (COMMIT, body) => return commit(store, &old, stage, Decoder(&body)),
            _ => return Err(invalid("a message from the other node arrived out of order")),
        }
    }
}

fn commit(store: &Store, old: &Version, stage: Stage<'_>, mut request: Decoder<'_>) -> Result<Stamp> {
    let (index, journal) = stage.finish()?;
    let (digest, stamp, record) = (request.array()?, request.stamp()?, index.encode());
    ensure(record.digest == digest, "the received data does not match the data that was sent")?;
    let mut names: Vec<_> = stamp.names.iter().map(String::as_bytes).collect();
    names.sort_unstable();
    let sources = index.paths.iter().map(|(path, _)| path).filter(|path| !path.contains(&b'/'));
    ensure(sources.eq(names), "the volume names in the copy's metadata do not match the copied volumes")?;
    let new = Version { index, digest, stamp: Some(stamp.clone()) };
    if digest == old.digest && old.stamp.is_some() {
        return store.save_mark(HEAD, &new).map(|()| stamp);
    }
    new.index.validate()?;
    store.save_index(&record)?;
    drop(record);
    let plan = Plan::new(&old.index, &new.index)?;
    journal.save(store)?;
    prepare(store, &plan, &new.index)?;
    store.sync_everything()?;
    store.save_mark(COMMIT_MARK, &new)?;
    apply(store, &plan, old, &new.index).cannot("apply the received changes in", &store.root).map(|()| stamp)
}
