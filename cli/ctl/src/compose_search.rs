//! Looks for Compose files below a directory, whatever their names.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

const DEPTH_MAX: usize = 3;
const DIRECTORIES_MAX: usize = 10_000;
/// They have other people's projects, or what is not meant to be deployed.
const SKIPPED: [&str; 5] = ["node_modules", "test", "tests", "third_party", "vendor"];
const NOT_FOR_PRODUCTION: [&str; 6] = ["dev", "example", "local", "override", "preview", "test"];

/// Whether a file may be a project's Compose file, by its name.
pub fn is_compose_name(name: &str) -> bool {
    name.contains("compose")
        && (name.ends_with(".yaml") || name.ends_with(".yml"))
        && !name.starts_with('.')
        && !["override", "preview"].iter().any(|word| name.contains(word))
}

/// The path is relative to the repository.
pub fn is_for_production(path: &str) -> bool {
    !NOT_FOR_PRODUCTION.iter().any(|word| path.contains(word))
}

/// Each directory that may have a project, with the names of its files. The nearest comes first.
pub fn directories(root: &Path) -> impl Iterator<Item = (PathBuf, Vec<String>)> + use<> {
    let mut waiting = VecDeque::from([(root.to_owned(), 0)]);
    let next = move || {
        let (dir, depth) = waiting.pop_front()?;
        let mut entries = Vec::from_iter(std::fs::read_dir(&dir).into_iter().flatten().flatten());
        entries.sort_by_key(std::fs::DirEntry::file_name);
        let (dirs, files): (Vec<_>, Vec<_>) = entries.iter().partition(|it| it.file_type().is_ok_and(|it| it.is_dir()));
        let is_searched = |name: &str| depth < DEPTH_MAX && !name.starts_with('.') && !SKIPPED.contains(&name);
        waiting.extend(
            dirs.iter().filter(|it| it.file_name().to_str().is_some_and(is_searched)).map(|it| (it.path(), depth + 1)),
        );
        Some((dir, files.iter().filter_map(|it| it.file_name().into_string().ok()).collect()))
    };
    std::iter::from_fn(next).take(DIRECTORIES_MAX)
}

pub fn has_file_for_production(root: &Path) -> bool {
    directories(root).any(|(dir, names)| {
        let below = dir.strip_prefix(root).unwrap_or(&dir);
        names.iter().any(|name| is_compose_name(name) && is_for_production(&below.join(name).to_string_lossy()))
    })
}
