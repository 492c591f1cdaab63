//! Looks for Compose files below a directory, whatever their names.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use compose::{Disk, Sources};
use proto::limits::MANIFEST_MAX_BYTES;

const DEPTH_MAX: usize = 3;
const DIRECTORIES_MAX: usize = 10_000;
/// They have other people's projects, or what is not meant to be deployed.
const SKIPPED: [&str; 5] = ["node_modules", "test", "tests", "third_party", "vendor"];
#[rustfmt::skip]
const NOT_FOR_PRODUCTION: [&str; 14] = [
    "ci", "debug", "dev", "development", "e2e", "example", "examples", "local", "override", "preview", "sample", "test",
    "testing", "tests",
];

/// Whether a file may be a project's Compose file, by its name or else by its content.
pub fn is_compose_file(dir: &Path, name: &str) -> bool {
    let text = || String::from_utf8(Disk.read(&dir.join(name), MANIFEST_MAX_BYTES).ok()?).ok();
    (name.ends_with(".yaml") || name.ends_with(".yml"))
        && !name.starts_with('.')
        && !["override", "preview"].iter().any(|word| name.contains(word))
        && (name.contains("compose") || text().is_some_and(|text| has_services(&text)))
}

/// Other programs have `services` too, but as a list, or without images.
fn has_services(text: &str) -> bool {
    let below = text.lines().skip_while(|line| line.trim_end() != "services:").skip(1).map(str::trim);
    let mut lines = below.filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.next().is_some_and(|first| !first.starts_with('-'))
        && lines.any(|line| line.starts_with("image:") || line.starts_with("build:"))
}

/// The path is relative to the repository.
pub fn is_for_production(path: &str) -> bool {
    !path.split(['/', '\\', '.', '-', '_']).any(|word| NOT_FOR_PRODUCTION.contains(&word))
}

/// Each directory that may have a project, with the names of its files. The nearest comes first.
pub fn directories(root: &Path) -> impl Iterator<Item = (PathBuf, Vec<String>)> + use<> {
    let mut waiting = VecDeque::from([(root.to_owned(), 0)]);
    let next = move || {
        let (dir, depth) = waiting.pop_front()?;
        let mut entries = Vec::from_iter(std::fs::read_dir(&dir).into_iter().flatten().flatten());
        entries.sort_by_key(std::fs::DirEntry::file_name);
        let (dirs, files): (Vec<_>, Vec<_>) = entries.iter().partition(|it| it.file_type().is_ok_and(|it| it.is_dir()));
        let is_searched =
            |name: &str| depth < DEPTH_MAX && (!name.starts_with('.') || name == ".docker") && !SKIPPED.contains(&name);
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
        names.iter().any(|name| is_for_production(&below.join(name).to_string_lossy()) && is_compose_file(&dir, name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_any_name_is_known_by_its_services() {
        let texts =
            ["services:\n  # a\n  app:\n    build: .", "services:\n- type: web\n  image: a", "services:\n  a: {}"];
        assert_eq!(texts.map(has_services), [true, false, false]);
        assert_eq!(["devops/compose.yaml", "compose.dev.yaml"].map(is_for_production), [true, false]);
    }
}
