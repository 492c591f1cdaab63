//! Finds the entries of a build context that the sources of `COPY` mean: expands wildcards, and follows symbolic links.
//!
//! Links resolve as in the build, where the context is the root. Does blocking I/O. Called by `files`.

use super::ignore::{WILDCARDS, levels, matches_name};
use shipping::platform::with_slashes;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Links followed for one path, as in Linux.
const LINKS_MAX: u32 = 40;

#[derive(Debug, Default)]
pub struct Sources {
    /// Wanted with all their contents. The empty path is the whole context.
    whole: BTreeSet<String>,
    /// The directories and links that lead there.
    on_the_way: BTreeSet<String>,
}

impl Sources {
    /// No `paths` mean the whole context.
    pub fn of(root: &Path, paths: &[String]) -> Sources {
        let mut sources = Sources::default();
        sources.whole.extend(paths.is_empty().then(String::new));
        for path in paths {
            sources.follow(root, "", path, 0);
        }
        sources
    }

    pub fn contain(&self, path: &str) -> bool {
        levels(path).chain([""]).any(|level| self.whole.contains(level))
    }

    pub fn are_reached_through(&self, path: &str) -> bool {
        self.on_the_way.contains(path)
    }

    fn follow(&mut self, root: &Path, directory: &str, path: &str, links: u32) {
        let (part, rest) = path.split_once('/').unwrap_or((path, ""));
        match part {
            _ if path.is_empty() || part.contains("**") => _ = self.whole.insert(directory.to_owned()),
            "" | "." => self.follow(root, directory, rest, links),
            ".." => self.follow(root, directory.rsplit_once('/').map_or("", |(parent, _)| parent), rest, links),
            _ if part.contains(WILDCARDS) => {
                let entries = fs::read_dir(root.join(directory)).into_iter().flatten().flatten();
                let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
                for name in names.filter(|name| matches_name(part, name)) {
                    self.enter(root, directory, &name, rest, links);
                }
            }
            _ => self.enter(root, directory, part, rest, links),
        }
    }

    fn enter(&mut self, root: &Path, directory: &str, name: &str, rest: &str, links: u32) {
        let path = if directory.is_empty() { name.to_owned() } else { format!("{directory}/{name}") };
        let on_disk = root.join(&path);
        match fs::read_link(&on_disk) {
            Ok(target) if links < LINKS_MAX => {
                let from = if target.has_root() { "" } else { directory };
                let target = with_slashes(&target);
                // A link's target is no pattern.
                let escaped =
                    target.chars().flat_map(|c| WILDCARDS.contains(&c).then_some('\\').into_iter().chain([c]));
                self.follow(root, from, &format!("{}/{rest}", String::from_iter(escaped)), links + 1);
            }
            Ok(_) => {}
            Err(_) if rest.is_empty() || on_disk.is_dir() => self.follow(root, &path, rest, links),
            Err(_) => return,
        }
        self.on_the_way.insert(path);
    }
}
