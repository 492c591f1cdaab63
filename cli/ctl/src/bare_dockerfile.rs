//! Decides when a Dockerfile is a whole project.
//!
//! It must not stand in for a Compose file that has another name or has moved: that would deploy the app without its
//! database, and prune the rest. `-f Dockerfile` says that it is meant.

use std::path::{Path, PathBuf};

use compose::DOCKERFILE;
use proto::v1;

use crate::client::Client;
use crate::compose_search::{has_file_for_production, is_compose_file};
use crate::exit::Failure;

/// The only service of such a project.
const SERVICE: &str = "app";

pub fn is_alone_in(dir: &Path) -> bool {
    let mut names = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.file_name());
    dir.join(DOCKERFILE).is_file()
        && !names.any(|name| is_compose_file(dir, &name.to_string_lossy()))
        && !has_file_for_production(dir)
}

/// Whether these files of `-f` are only the Dockerfile.
pub fn is_named(files: &[PathBuf]) -> bool {
    matches!(files, [file] if file.strip_prefix(".").unwrap_or(file) == Path::new(DOCKERFILE))
}

/// Whether the project has services or mounts that only a Compose file can have given it.
pub fn runs_more(deployment: &v1::GetDeploymentResponse) -> bool {
    let mut services = deployment.release.iter().flat_map(|release| &release.services);
    services.any(|(name, service)| name != SERVICE || service.container.iter().any(|it| !it.mounts.is_empty()))
}

/// Whether the route is neither a source's host name nor a preview's link.
pub fn is_of_file(route: &v1::RouteStatus) -> bool {
    route.name != "preview" && !route.name.starts_with("source-")
}

/// A Dockerfile would drop such a route with its login, and publish the port instead.
pub async fn has_routes_of_file(client: &Client, project: &str) -> Result<bool, Failure> {
    Ok(client.gateway(project, "").await?.routes.iter().any(is_of_file))
}

pub fn refuse_for(project: &str) -> Failure {
    Failure::usage(format!(
        "there is no Compose file here, and project {project} has services, mounts or routes that a Dockerfile lacks"
    ))
    .hint("specify its Compose file with `-f FILE`, or pass `-f Dockerfile` to deploy only that")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compose_file_of_any_name_keeps_a_dockerfile_from_being_the_project() {
        let dir = tempfile::tempdir().unwrap();
        let after = |name: &str| {
            std::fs::write(dir.path().join(name), "").unwrap();
            is_alone_in(dir.path())
        };
        let files = ["README", "Dockerfile", "compose.preview.yaml", "docker-compose.prod.yml"];
        assert_eq!(files.map(after), [false, true, true, false]);
        std::fs::create_dir(dir.path().join("deploy")).unwrap();
        std::fs::remove_file(dir.path().join(files[3])).unwrap();
        assert_eq!(["deploy/compose.dev.yaml", "deploy/compose.yaml"].map(after), [true, false]);
        assert!(is_named(&["./Dockerfile".into()]) && !is_named(&["web/Dockerfile".into()]));
    }
}
