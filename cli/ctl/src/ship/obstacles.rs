//! Collects what stands in the way of an apply, so that one run names all of it.

use std::sync::Arc;

use compose::{Loaded, Problem};
use proto::spec::{MountSource, ProjectSpec};

use crate::exit::Failure;
use crate::notice::NoticeKind;
use crate::output::Terminal;

#[derive(Debug, Default)]
pub struct Obstacles(Vec<Failure>);

impl Obstacles {
    /// Keeps the error of a check, so that the next check can run.
    pub fn check<T>(&mut self, result: Result<T, Failure>) -> Option<T> {
        result.map_err(|failure| self.0.push(failure)).ok()
    }

    pub fn add(&mut self, failures: impl IntoIterator<Item = Failure>) {
        self.0.extend(failures);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// One error for all, with the exit code of the first.
    pub fn refuse(mut self) -> Result<(), Failure> {
        if self.0.len() < 2 {
            return self.0.pop().map_or(Ok(()), Err);
        }
        let mut all = Failure::new(self.0[0].exit, "the project cannot be applied, for these reasons:");
        all.problems = self.0.iter().flat_map(|one| one.problems.iter().cloned()).collect();
        for one in self.0 {
            all.kind = all.kind.max(one.kind);
            all.detail.push(format!("- {}", one.headline()));
            all.detail.extend(one.detail.iter().map(|line| format!("    {line}")));
            all.places.extend(one.places);
            all.hints.extend(one.hints);
        }
        Err(all)
    }
}

/// Prints an obstacle that does not end the command.
pub fn note(terminal: &mut Terminal, obstacle: &Failure) {
    let text = [std::slice::from_ref(&obstacle.message), &obstacle.hints[..]].concat().join("; ");
    terminal.notice(NoticeKind::Obstacle, text);
    obstacle.places.iter().chain(&obstacle.detail).for_each(|line| terminal.say_wrapped("  ", line));
}

/// A problem at a field's position in the manifest, if that is known.
pub fn problem_at(loaded: &Loaded, field: &str, message: String, hint: &str) -> Problem {
    let (path, line, col) =
        loaded.spans.locate(field).map(|at| (at.file.to_string(), at.line, at.col)).unwrap_or_default();
    Problem { path, line, col, message, hint: (!hint.is_empty()).then(|| hint.to_owned()) }
}

/// What can still be checked when it is not known what the relative paths become.
pub fn without_relative_paths(loaded: &Loaded, except: &[&str]) -> ProjectSpec {
    let is_left_out = |path: &str| loaded.relative_paths.contains(path) && !except.contains(&path);
    let mut spec = loaded.spec.clone();
    for service in spec.services.values_mut() {
        Arc::make_mut(&mut service.container)
            .mounts
            .retain(|m| !matches!(&m.source, MountSource::Bind { path, .. } if is_left_out(path)));
        service.shared_storage.retain(|name| !is_left_out(name));
    }
    spec
}

/// What the servers can check before they have the content of any file.
pub fn without_uploads(mut spec: ProjectSpec) -> ProjectSpec {
    for service in spec.services.values_mut() {
        let container = Arc::make_mut(&mut service.container);
        container.files.clear();
        container.mounts.retain(|mount| !matches!(mount.source, MountSource::Upload(_)));
        service.routes.iter_mut().for_each(|route| route.certificate = Default::default());
    }
    spec
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::FailureKind::{DirectoryMode, LeavesData, Other};

    #[test]
    fn several_obstacles_keep_the_kind_that_needs_an_admin_most() {
        for (kinds, kept) in [([Other, DirectoryMode], DirectoryMode), ([LeavesData, DirectoryMode], LeavesData)] {
            let obstacles = Obstacles(kinds.map(|kind| Failure::refused("no").of_kind(kind)).into());
            assert_eq!(obstacles.refuse().unwrap_err().kind, kept);
        }
    }
}
