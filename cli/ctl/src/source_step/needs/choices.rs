//! Finds the Compose files of a commit, and the directories that have only a Dockerfile.

use std::path::{Path, PathBuf};

use compose::DOCKERFILE;
use proto::source::is_relative_path;
use proto::v1;

use super::{LISTED_MAX, in_repository};
use crate::compose_search::{self, has_file_for_production, is_compose_name, is_for_production};
use crate::session::Session;
use crate::{bare_dockerfile, manifest_loader};

/// The chosen one comes first.
pub(super) fn find(
    session: &Session,
    root: &Path,
    step: &v1::DeployStep,
    deployment: &v1::GetDeploymentResponse,
) -> Vec<v1::ComposeChoice> {
    let given = given(session, root, step, implies_dockerfile(session, root, deployment));
    // Another directory may have another app, which must not stand in for one that is mistyped or gone.
    let mut all = search(root, &if given.is_some() { root.to_owned() } else { root.join(&step.directory) });
    for choice in all.iter_mut().filter(|choice| is_dockerfile(choice)) {
        choice.files.push(DOCKERFILE.to_owned());
    }
    if let Some(given) = given {
        all.retain(|choice| choice.path != given.path);
        all.insert(0, given);
    }
    all.truncate(LISTED_MAX);
    all.iter_mut().take(1).for_each(|first| first.is_chosen = true);
    all
}

/// Whether a source that names no file deploys the Dockerfile of its directory.
pub fn implies_dockerfile(session: &Session, root: &Path, deployment: &v1::GetDeploymentResponse) -> bool {
    bare_dockerfile::is_alone_in(&session.dir)
        && !bare_dockerfile::has_other_services(deployment)
        && !has_file_for_production(root)
}

fn is_dockerfile(choice: &v1::ComposeChoice) -> bool {
    choice.path.ends_with(DOCKERFILE)
}

/// Below `start`. The likeliest comes first.
fn search(root: &Path, start: &Path) -> Vec<v1::ComposeChoice> {
    let found = compose_search::directories(start).flat_map(|(dir, names)| of_directory(root, &dir, names.into_iter()));
    let mut all = Vec::from_iter(found.take(4 * LISTED_MAX));
    // A Compose file says more than the Dockerfiles that it builds.
    all.sort_by_key(|choice| (!is_for_production(&choice.path), is_dockerfile(choice), !choice.path.contains("prod")));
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
            None if is_compose_name(&name) => vec![name.clone()],
            _ => return None,
        };
        let path = in_repository(root, &dir.join(name)).filter(|path| is_relative_path(path))?;
        Some(v1::ComposeChoice { path, directory: directory.clone(), files, is_chosen: false })
    };
    names.filter_map(choice).collect()
}
