//! A volume's mark: a number that rises before each copy of the volume, and falls only if its disk is reverted.
//!
//! The file is beside the volume's `_data`. So it is on the same disk, no container sees it, it stays when the data is
//! replaced, and Docker deletes it with the volume. It is overwritten in place, so that a full disk stops no copy.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::marked_directory::{self, MARK_FILE};
use super::step::{Result, blocking};
use super::storage::{cannot, check_file_name, if_present, sync_dir};
use super::swap::Volumes;

/// By the volumes' names in Docker.
pub type Marks = BTreeMap<String, u64>;

/// 0 for a volume without a mark. A volume that does not exist is left out. Also returns the volumes whose
/// directories were replaced from outside.
pub async fn read(volumes: &dyn Volumes, names: Vec<String>) -> Result<(Marks, Vec<String>)> {
    let found = for_each(volumes, names, read_one).await?;
    let replaced = found.iter().filter(|(_, (_, is_replaced))| *is_replaced).map(|(name, _)| name.clone()).collect();
    Ok((found.into_iter().map(|(name, (mark, _))| (name, mark)).collect(), replaced))
}

fn read_one(data: &Path) -> io::Result<(u64, bool)> {
    let Some(file) = if_present(File::open(data.with_file_name(MARK_FILE)))? else { return Ok((0, false)) };
    file.lock_shared()?;
    Ok((number_in(&file)?, marked_directory::is_replaced(&file, data)))
}

/// Raises each mark to at least `generation`, durably. A volume whose first mark cannot be written goes without one.
pub async fn raise(volumes: &dyn Volumes, names: Vec<String>, generation: u64) -> Result<Marks> {
    for_each(volumes, names, move |data| raise_one(data, |_| generation)).await
}

/// For a copy that stays on this node. A mark rises only by one, so that it stays below a newer standby copy whose node
/// could not be asked yet.
pub async fn step_up(volumes: &dyn Volumes, names: Vec<String>, generation: u64) -> Result<Marks> {
    for_each(volumes, names, move |data| raise_one(data, |old| if old == 0 { generation } else { 0 })).await
}

/// For a volume that a follower copies without a pass. A replaced directory keeps its mark, which is the only evidence.
pub async fn tick(volumes: &dyn Volumes, names: Vec<String>) -> Result<Marks> {
    for_each(volumes, names, tick_one).await
}

fn tick_one(data: &Path) -> io::Result<u64> {
    match read_one(data)? {
        (mark, true) => Ok(mark),
        (_, false) => raise_one(data, |_| 0),
    }
}

fn raise_one(data: &Path, at_least: impl Fn(u64) -> u64) -> io::Result<u64> {
    let path = &data.with_file_name(MARK_FILE);
    let file = match OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path) {
        Err(_) if !path.try_exists()? => return Ok(0),
        opened => opened?,
    };
    file.lock()?;
    let old = number_in(&file)?;
    // Generations fall when the servers are restored.
    let new = at_least(old).max(old.saturating_add(1));
    let text = format!("{new:020}\n{}", marked_directory::ids(&file, data));
    let written = file.write_all_at(text.as_bytes(), 0).and_then(|()| file.sync_all());
    match written {
        Err(_) if old == 0 && file.set_len(0).is_ok() => Ok(0),
        Ok(()) if old == 0 => path.parent().map_or(Ok(()), sync_dir).map(|()| new),
        written => written.map(|()| new),
    }
}

/// A power cut may leave a new file empty.
fn number_in(mut file: &File) -> io::Result<u64> {
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).lines().next().and_then(|line| line.parse().ok()).unwrap_or(0))
}

async fn for_each<T: Send + 'static>(
    volumes: &dyn Volumes,
    names: Vec<String>,
    act: impl Fn(&Path) -> io::Result<T> + Send + 'static,
) -> Result<BTreeMap<String, T>> {
    let mut files: Vec<(String, PathBuf)> = Vec::new();
    for name in names {
        check_file_name(&name)?;
        files.extend(volumes.find(&name).await?.map(|data| (name, data)));
    }
    let one =
        move |(name, path): (String, PathBuf)| Ok((name, act(&path).map_err(cannot("use the mark beside", &path))?));
    blocking(move || files.into_iter().map(one).collect()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_always_rises_and_a_cut_file_counts_as_none() {
        let dir = tempfile::tempdir().unwrap();
        let (path, data) = (dir.path().join(MARK_FILE), dir.path().join("_data"));
        std::fs::write(&path, "").unwrap();
        let raised = [500, 20, 20, 900].map(|generation| raise_one(&data, |_| generation).unwrap());
        assert_eq!(raised, [500, 501, 502, 900]);
        assert_eq!(number_in(&File::open(&path).unwrap()).unwrap(), 900);
        assert_eq!(raise_one(&dir.path().join("absent/_data"), |_| 7).unwrap(), 0);
    }

    #[test]
    fn only_a_directory_that_somebody_else_has_replaced_alone_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let [data, other, copy] = ["v/_data", "other", "copy/_data"].map(|name| dir.path().join(name));
        [&data, &other, &copy].iter().for_each(|dir| std::fs::create_dir_all(dir).unwrap());
        raise_one(&data, |_| 5).unwrap();
        std::fs::write(data.join("row"), "written").unwrap();
        assert_eq!(read_one(&data).unwrap(), (5, false));
        std::fs::copy(data.with_file_name(MARK_FILE), copy.with_file_name(MARK_FILE)).unwrap();
        assert_eq!(read_one(&copy).unwrap(), (5, false), "the whole volume was copied");
        crate::copies::swap::exchange(&other, &data).unwrap();
        assert_eq!(read_one(&data).unwrap(), (5, false), "Wherry has replaced it");
        raise_one(&data, |_| 6).unwrap();
        std::fs::rename(&other, &data).unwrap();
        tick_one(&data).unwrap();
        assert_eq!(read_one(&data).unwrap(), (6, true));
        raise_one(&data, |_| 7).unwrap();
        assert_eq!(read_one(&data).unwrap(), (7, false));
        assert_eq!(tick_one(&data).unwrap(), 8);
    }
}
