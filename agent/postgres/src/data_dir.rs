//! Changes the files of data directories. Everything here blocks, and can be repeated.
//!
//! What stays in a volume is harmless wherever the volume goes: one line that includes the agent's settings if they are
//! mounted. A replication slot is not, because it keeps the log for ever unless those settings bound it.

use proto_model::digest::sha256_hex;
use std::io::{self, ErrorKind};
use std::path::Path;

use crate::dir::Dir;
use crate::reading::{ROLE, SLOT_PREFIX};
use crate::settings::include_line;

/// Earlier versions cannot bound a slot, and would not start with the agent's settings.
pub const VERSION_MIN: u32 = 13;
/// The images of version 18 use `18/docker`.
const DEPTH_MAX: usize = 3;
/// Directories in all, and below each one, so that a large one does not hide its siblings' content.
const SEARCHED_MAX: usize = 10_000;
const SEARCHED_BELOW_MAX: usize = 200;
const LISTED_MAX: usize = 100_000;
const SLOTS: &str = "pg_replslot";
const CONTROL: &str = "global/pg_control";
const ACCESS: &str = "pg_hba.conf";
const STANDBY_SIGNAL: &str = "standby.signal";
const PROCESS_ID: &str = "postmaster.pid";
/// Beside a volume's `_data`, where no container sees it, and Docker deletes it with the volume.
const PARKED: &str = "wherry-postgres";

/// All data directories in a volume, with their paths in it. A major upgrade may leave several.
pub fn data_dirs(volume: &Path) -> io::Result<Vec<(String, Dir)>> {
    let root = Dir::open(volume)?;
    let (mut found, mut paths) = (Vec::new(), vec![(String::new(), 0)]);
    let mut next = 0;
    while let Some((path, depth)) = paths.get(next).cloned() {
        next += 1;
        let Ok(dir) = root.dir(&path) else { continue };
        if dir.file("PG_VERSION").is_ok() && dir.file(CONTROL).is_ok() {
            found.push((path, dir));
        } else if depth < DEPTH_MAX {
            let names = dir.subdirectories(LISTED_MAX)?.take(SEARCHED_BELOW_MAX.min(SEARCHED_MAX - paths.len()));
            paths.extend(names.map(|name| (below(&path, &name), depth + 1)));
        }
    }
    Ok(found)
}

fn below(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}/{name}") }
}

/// Makes the server read the agent's settings, unless it is too old for them.
pub fn include_settings(dir: &Dir) -> io::Result<()> {
    let version = String::from_utf8_lossy(&dir.read("PG_VERSION")?).trim().parse().unwrap_or(0);
    if version < VERSION_MIN { Ok(()) } else { add_line(dir, "postgresql.conf", &include_line()) }
}

/// `all` databases in the image's own rule do not include replication.
pub fn access_line() -> String {
    format!("host replication {ROLE} all scram-sha-256")
}

pub fn admit_follower(dir: &Dir) -> io::Result<()> {
    add_line(dir, ACCESS, &access_line())
}

/// Does nothing if the file is elsewhere. The running server shows whether the line has an effect.
fn add_line(dir: &Dir, name: &str, line: &str) -> io::Result<()> {
    let Some(text) = if_present(dir.read(name))? else { return Ok(()) };
    if lines(&text).any(|present| present.trim_ascii() == line.as_bytes()) {
        return Ok(());
    }
    let gap = if text.ends_with(b"\n") { "" } else { "\n" };
    dir.append(name, format!("{gap}{line}\n").as_bytes())
}

fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split_inclusive(|byte| *byte == b'\n')
}

/// Makes a copy of a running primary start as its follower. No server may run in it.
pub fn make_follower(dir: &Dir) -> io::Result<()> {
    dir.remove(PROCESS_ID)?;
    let slots = dir.dir(SLOTS)?;
    slots.names()?.iter().try_for_each(|name| slots.remove(name))?;
    include_settings(dir)?;
    dir.write(STANDBY_SIGNAL, b"")
}

/// Makes a follower's copy start as a database that commits by itself. If the follower was not promoted, that start
/// replays all that it has received, as after a crash. No server may run in it.
pub fn end_following(dir: &Dir) -> io::Result<()> {
    dir.remove(STANDBY_SIGNAL).and_then(|()| dir.remove(PROCESS_ID))
}

fn own_slots(dir: &Dir) -> io::Result<Vec<String>> {
    let names = if_present(dir.dir(SLOTS))?.map(|slots| slots.names()).transpose()?.unwrap_or_default();
    Ok(names.into_iter().filter(|name| name.starts_with(SLOT_PREFIX)).collect())
}

/// The directories whose content a copy of the volume must leave out. Costs one `stat` for any other volume.
pub fn slot_dirs(volume: &Path) -> Vec<String> {
    let dirs = if volume.with_file_name(PARKED).exists() { data_dirs(volume).unwrap_or_default() } else { Vec::new() };
    let has_slots = |dir: &Dir| own_slots(dir).is_ok_and(|slots| !slots.is_empty());
    dirs.iter().filter(|(_, dir)| has_slots(dir)).map(|(path, _)| below(path, SLOTS)).collect()
}

/// Takes our slots and the follower's access out of a volume in which no server runs, since anything may run it next.
pub fn park(volume: &Path) -> io::Result<()> {
    for (_, dir) in data_dirs(volume)? {
        for slot in own_slots(&dir)? {
            let place = volume.with_file_name(PARKED).join(state_of(&dir)?);
            std::fs::create_dir_all(&place)?;
            let (slots, place) = (dir.dir(SLOTS)?, Dir::open(&place)?);
            place.remove(&slot).and_then(|()| slots.move_to(&slot, &place)).or_else(|_| slots.remove(&slot))?;
        }
        let (text, own) = (if_present(dir.read(ACCESS))?.unwrap_or_default(), access_line());
        let rest = Vec::from_iter(lines(&text).filter(|line| line.trim_ascii() != own.as_bytes())).concat();
        if rest != text {
            dir.write(ACCESS, &rest)?;
        }
    }
    Ok(())
}

/// Puts parked slots back into the data directories in which no server has run since, and deletes the others.
pub fn unpark(volume: &Path) -> io::Result<()> {
    std::fs::create_dir_all(volume.with_file_name(PARKED))?;
    let parked = Dir::open(&volume.with_file_name(PARKED))?;
    for (_, dir) in data_dirs(volume)? {
        let Some(place) = if_present(parked.dir(&state_of(&dir)?))? else { continue };
        let present = own_slots(&dir)?;
        for slot in place.names()?.iter().filter(|slot| !present.contains(slot)) {
            let slots = dir.dir(SLOTS)?;
            // The volume may have a new owner, and PostgreSQL does not start with a slot that it cannot write.
            place.dir(slot).map_or(Ok(()), |slot| slot.give_to(slots.owner()?))?;
            place.move_to(slot, &slots)?;
        }
    }
    parked.names()?.iter().try_for_each(|name| parked.remove(name))
}

/// Changes whenever a server starts in the directory.
fn state_of(dir: &Dir) -> io::Result<String> {
    dir.read(CONTROL).map(|control| sha256_hex(&control))
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::MetadataExt;
    use std::path::PathBuf;

    /// Returns the volume and its data directory.
    fn volume(root: &Path, version: &str) -> (PathBuf, PathBuf) {
        let data = root.join("_data/18/docker");
        let files = [
            ("PG_VERSION", version),
            (CONTROL, "one"),
            ("postgresql.conf", "port = 1"),
            (ACCESS, "local all all trust\n"),
            ("pg_replslot/wherry_archive/state", "ours"),
            ("pg_replslot/theirs/state", "theirs"),
        ];
        for (path, content) in files {
            fs::create_dir_all(data.join(path).parent().unwrap()).unwrap();
            fs::write(data.join(path), content).unwrap();
        }
        (root.join("_data"), data)
    }

    #[test]
    fn the_settings_are_included_once_and_never_by_a_version_that_would_refuse_them() {
        for (version, added) in [("18\n", format!("\n{}\n", include_line())), ("12\n", String::new())] {
            let root = tempfile::tempdir().unwrap();
            let (volume, data) = volume(root.path(), version);
            let [(path, dir)] = &data_dirs(&volume).unwrap()[..] else { panic!() };
            include_settings(dir).and_then(|()| include_settings(dir)).unwrap();
            assert_eq!(path, "18/docker");
            assert_eq!(fs::read_to_string(data.join("postgresql.conf")).unwrap(), format!("port = 1{added}"));
        }
    }

    #[test]
    fn our_slots_leave_with_the_container_and_return_only_to_the_same_data() {
        let root = tempfile::tempdir().unwrap();
        let (volume, data) = volume(root.path(), "18");
        let has = |slot: &str| data.join(SLOTS).join(slot).join("state").exists();
        assert!(slot_dirs(&volume).is_empty(), "no task with a duty has used this volume");
        unpark(&volume).unwrap();
        assert_eq!(slot_dirs(&volume), ["18/docker/pg_replslot"]);
        admit_follower(&Dir::open(&data).unwrap()).unwrap();
        park(&volume).unwrap();
        assert!(!has("wherry_archive") && has("theirs") && slot_dirs(&volume).is_empty());
        assert_eq!(fs::read_to_string(data.join(ACCESS)).unwrap(), "local all all trust\n");
        std::os::unix::fs::chown(data.join(SLOTS), Some(1234), None).unwrap();
        unpark(&volume).unwrap();
        for path in ["wherry_archive", "wherry_archive/state"] {
            assert_eq!(fs::metadata(data.join(SLOTS).join(path)).unwrap().uid(), 1234);
        }
        park(&volume).unwrap();
        fs::write(data.join(CONTROL), "another server has run").unwrap();
        unpark(&volume).unwrap();
        assert!(!has("wherry_archive") && fs::read_dir(root.path().join(PARKED)).unwrap().next().is_none());
    }

    #[test]
    fn many_files_or_directories_beside_a_database_do_not_hide_it() {
        let root = tempfile::tempdir().unwrap();
        let (volume, _) = volume(root.path(), "18");
        for n in 0..SEARCHED_BELOW_MAX * 6 {
            fs::create_dir_all(volume.join(format!("dumps/{n}"))).unwrap();
            fs::write(volume.join(format!("{n}.log")), "").unwrap();
        }
        assert_eq!(data_dirs(&volume).unwrap().len(), 1);
    }
}
