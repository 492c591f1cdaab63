//! Finds the Compose files of a commit, and the directories that have only a Dockerfile.

use std::path::{Path, PathBuf};

use compose::DOCKERFILE;
use proto::source::is_relative_path;
use proto::v1;

use super::{LISTED_MAX, in_repository};
use crate::compose_search::{self, has_file_for_production, is_compose_file, is_for_production};
use crate::session::Session;
use crate::{bare_dockerfile, manifest_loader};

pub(super) const WITHOUT_OVERRIDE: &str = " alone";

/// The chosen one comes first.
pub(super) fn find(
    session: &Session,
    root: &Path,
    step: &v1::DeployStep,
    deployment: &v1::GetDeploymentResponse,
) -> Vec<v1::ComposeChoice> {
    let given = given(session, root, step, deployment);
    // Another directory may have another app, which must not stand in for one that is mistyped or gone.
    let mut all = search(root, &if given.is_some() { root.to_owned() } else { root.join(&step.directory) });
    if let Some(given) = given {
        all.retain(|choice| choice.path != given.path);
        all.insert(0, given);
    }
    all.truncate(LISTED_MAX);
    all.iter_mut().take(1).for_each(|first| first.is_chosen = true);
    all
}

/// The first file of a source that names none. `None` if an admin must choose.
pub fn default_file(
    session: &Session,
    root: &Path,
    step: &v1::DeployStep,
    deployment: &v1::GetDeploymentResponse,
) -> Option<PathBuf> {
    let is_alone = || bare_dockerfile::is_alone_in(&session.dir);
    let is_new = deployment.release.is_none() && step.parent.is_empty();
    match manifest_loader::chosen(session).into_iter().next() {
        // Whoever names a directory with only a Dockerfile hardly means the whole project above it.
        Some(file) => Some(file).filter(|file| !(is_new && file.starts_with("..") && is_alone())),
        None => (is_alone() && !bare_dockerfile::runs_more(deployment) && !has_file_for_production(root))
            .then(|| DOCKERFILE.into()),
    }
}

fn is_dockerfile(choice: &v1::ComposeChoice) -> bool {
    choice.path.ends_with(DOCKERFILE)
}

/// Below `start`. The likeliest comes first.
fn search(root: &Path, start: &Path) -> Vec<v1::ComposeChoice> {
    let found =
        compose_search::directories(start).flat_map(|(dir, names)| of_directory(root, &dir, names, dir == start));
    let mut all = Vec::from_iter(found.take(4 * LISTED_MAX));
    // A Compose file says more than the Dockerfiles that it builds.
    all.sort_by_key(|choice| (!is_for_production(&choice.path), is_dockerfile(choice), !choice.path.contains("prod")));
    all
}

/// What the source's options select, if that exists.
fn given(
    session: &Session,
    root: &Path,
    step: &v1::DeployStep,
    deployment: &v1::GetDeploymentResponse,
) -> Option<v1::ComposeChoice> {
    let file = step.files.first().map(PathBuf::from).or_else(|| default_file(session, root, step, deployment))?;
    let mut path =
        in_repository(root, &compose::absolute(&session.dir, &file)).unwrap_or_else(|| file.display().to_string());
    if step.files.len() == 1 && matches!(&compose::discover(&session.dir)[..], [first, _, ..] if *first == file) {
        path += WITHOUT_OVERRIDE;
    }
    Some(v1::ComposeChoice { path, directory: step.directory.clone(), files: step.files.clone(), is_chosen: false })
}

/// A Dockerfile below a Compose file is part of that project, unless the search starts in its directory.
fn of_directory(root: &Path, dir: &Path, names: Vec<String>, is_start: bool) -> Vec<v1::ComposeChoice> {
    let (usual, directory) = (compose::discover(dir), in_repository(root, dir).unwrap_or_default());
    let mut above = dir.ancestors().take(if is_start { 1 } else { usize::MAX });
    let has_compose_file_above = above.any(|dir| !compose::discover(dir).is_empty());
    let mut all = Vec::new();
    for name in names {
        let Some(path) = in_repository(root, &dir.join(&name)).filter(|path| is_relative_path(path)) else { continue };
        let mut add = |path, files| {
            all.push(v1::ComposeChoice { path, directory: directory.clone(), files, is_chosen: false });
        };
        match usual.iter().position(|own| *own == Path::new(&name)) {
            Some(0) if usual.len() == 1 => add(path, Vec::new()),
            // An override file is often meant for a laptop.
            Some(0) => {
                add(path.clone(), Vec::new());
                add(path + WITHOUT_OVERRIDE, vec![name]);
            }
            None if name == DOCKERFILE && !has_compose_file_above || is_compose_file(dir, &name) => {
                add(path, vec![name])
            }
            _ => {}
        }
    }
    all
}
