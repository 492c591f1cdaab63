//! Finds the Compose files of a commit, and the directories that have only a Dockerfile.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use compose::DOCKERFILE;
use proto::source::is_relative_path;
use proto::v1;

use super::{LISTED_MAX, in_repository};
use crate::session::Session;
use crate::{bare_dockerfile, manifest_loader};

const DEPTH_MAX: usize = 3;
/// They have other people's projects, or what is not meant to be deployed.
const SKIPPED: [&str; 5] = ["node_modules", "test", "tests", "third_party", "vendor"];
/// A file with one of these in its path is chosen last.
const NOT_FOR_PRODUCTION: [&str; 6] = ["dev", "example", "local", "override", "preview", "test"];

/// The chosen one comes first.
pub(super) fn find(
    session: &Session,
    root: &Path,
    step: &v1::DeployStep,
    deployment: &v1::GetDeploymentResponse,
) -> Vec<v1::ComposeChoice> {
    let (mut all, is_implied) = (search(root), implies_dockerfile(session, root, deployment));
    for choice in all.iter_mut().filter(|choice| is_dockerfile(choice)) {
        choice.files.push(DOCKERFILE.to_owned());
    }
    if let Some(given) = given(session, root, step, is_implied) {
        all.retain(|choice| choice.path != given.path);
        all.insert(0, given);
    }
    all.truncate(LISTED_MAX);
    all.iter_mut().take(1).for_each(|first| first.is_chosen = true);
    all
}

/// Whether a source that names no file deploys the Dockerfile of its directory.
pub fn implies_dockerfile(session: &Session, root: &Path, deployment: &v1::GetDeploymentResponse) -> bool {
    let has_compose_file = || search(root).iter().any(|choice| !is_dockerfile(choice) && is_for_production(choice));
    bare_dockerfile::is_alone_in(&session.dir)
        && !bare_dockerfile::has_other_services(deployment)
        && (deployment.release.is_some() || !has_compose_file())
}

fn is_dockerfile(choice: &v1::ComposeChoice) -> bool {
    choice.path.ends_with(DOCKERFILE)
}

fn is_for_production(choice: &v1::ComposeChoice) -> bool {
    !NOT_FOR_PRODUCTION.iter().any(|word| choice.path.contains(word))
}

/// The likeliest comes first.
fn search(root: &Path) -> Vec<v1::ComposeChoice> {
    let mut all = Vec::new();
    let mut waiting = VecDeque::from([(root.to_owned(), 0)]);
    while let Some((dir, depth)) = waiting.pop_front().filter(|_| all.len() < LISTED_MAX) {
        let mut entries = Vec::from_iter(std::fs::read_dir(&dir).into_iter().flatten().flatten());
        entries.sort_by_key(std::fs::DirEntry::file_name);
        let (dirs, files): (Vec<_>, Vec<_>) = entries.iter().partition(|it| it.file_type().is_ok_and(|it| it.is_dir()));
        all.extend(of_directory(root, &dir, files.iter().filter_map(|it| it.file_name().into_string().ok())));
        let is_searched = |name: &str| depth < DEPTH_MAX && !name.starts_with('.') && !SKIPPED.contains(&name);
        waiting.extend(
            dirs.iter().filter(|it| it.file_name().to_str().is_some_and(is_searched)).map(|it| (it.path(), depth + 1)),
        );
    }
    // A Compose file says more than the Dockerfiles that it builds.
    all.sort_by_key(|choice| (!is_for_production(choice), is_dockerfile(choice), !choice.path.contains("prod")));
    all
}

/// What the source's options select, if that exists.
fn given(session: &Session, root: &Path, step: &v1::DeployStep, is_implied: bool) -> Option<v1::ComposeChoice> {
    let file = step.files.first().map(PathBuf::from).or_else(|| manifest_loader::chosen(session).into_iter().next());
    let file = file.or_else(|| is_implied.then(|| DOCKERFILE.into()))?;
    let path =
        in_repository(root, &compose::absolute(&session.dir, &file)).unwrap_or_else(|| file.display().to_string());
    Some(v1::ComposeChoice { path, directory: step.directory.clone(), files: step.files.clone(), is_chosen: false })
}

fn of_directory(root: &Path, dir: &Path, names: impl Iterator<Item = String>) -> Vec<v1::ComposeChoice> {
    let (usual, directory) = (compose::discover(dir), in_repository(root, dir).unwrap_or_default());
    let has_compose_file_above = dir.ancestors().any(|dir| !compose::discover(dir).is_empty());
    let choice = |name: String| {
        let files = match usual.iter().position(|own| *own == Path::new(&name)) {
            Some(0) => Vec::new(),
            None if name == DOCKERFILE && !has_compose_file_above => Vec::new(),
            None if bare_dockerfile::is_compose_name(&name) => vec![name.clone()],
            _ => return None,
        };
        let path = in_repository(root, &dir.join(name)).filter(|path| is_relative_path(path))?;
        Some(v1::ComposeChoice { path, directory: directory.clone(), files, is_chosen: false })
    };
    names.filter_map(choice).collect()
}
