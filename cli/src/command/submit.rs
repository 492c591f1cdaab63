//! Sends a manifest for `ctl apply`, `dev` and `plan`: prints notices, builds images, uploads configs and secrets, then
//! applies or plans.
//!
//! Does not wait for containers or print the result. A plan builds and uploads nothing.

use std::collections::BTreeMap;

use compose::{Loaded, Problem};
use proto::id::BlobDigest;
use proto::spec::{BlobKind, ProjectSpec};
use proto::v1;

use crate::client::{CallError, Client};
use crate::exit::Failure;
use crate::session::Session;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Apply,
    Plan,
}

/// Creates or updates the project, and also returns the spec sent. Fails if `expected_release` is not current.
pub async fn apply(
    session: &mut Session,
    client: &Client,
    mut loaded: Loaded,
    prune: bool,
    expected_release: Option<u64>,
) -> Result<(ProjectSpec, v1::ApplyProjectResponse), Failure> {
    let spec = complete(session, client, &mut loaded).await?;
    let answer = client.apply(v1::ProjectSpec::from(&spec), prune, expected_release).await;
    let answer = answer.map_err(|e| locate(e, &loaded))?;
    session.terminal.server_notes(&answer.notices);
    Ok((spec, answer))
}

/// The spec that `apply` sends, with all that it needs built and uploaded.
pub async fn complete(session: &mut Session, client: &Client, loaded: &mut Loaded) -> Result<ProjectSpec, Failure> {
    prepare(session, client, loaded, Purpose::Apply).await
}

/// A dry run of `apply`. Also returns the spec that it would send.
pub async fn plan(
    session: &mut Session,
    client: &Client,
    mut loaded: Loaded,
    prune: bool,
    take_over: bool,
) -> Result<(ProjectSpec, v1::PlanProjectResponse), Failure> {
    let spec = prepare(session, client, &mut loaded, Purpose::Plan).await?;
    let answer = client.plan(v1::ProjectSpec::from(&spec), prune, take_over).await.map_err(|e| locate(e, &loaded))?;
    session.terminal.server_notes(answer.apply.iter().flat_map(|applied| &applied.notices));
    Ok((spec, answer))
}

/// Completes the spec for sending: images are built and pinned, configs and secrets referenced by digest.
async fn prepare(
    session: &mut Session,
    client: &Client,
    loaded: &mut Loaded,
    purpose: Purpose,
) -> Result<ProjectSpec, Failure> {
    session.terminal.notes(&loaded.notices);
    if purpose == Purpose::Apply {
        check_host_paths(client, loaded).await?;
    }
    build_images(session, client, loaded, purpose).await?;
    let mut spec = with_digests(client, loaded, purpose).await?;
    let unanswered = client.settle_images(&mut spec).await;
    session.terminal.server_notes(&unanswered);
    Ok(spec)
}

/// For a dev cluster, checks that bind mount sources exist on this host. In other clusters the agents check.
async fn check_host_paths(client: &Client, loaded: &Loaded) -> Result<(), Failure> {
    let mut problems = Vec::new();
    for (name, service) in &loaded.spec.services {
        for (index, mount) in service.container.mounts.iter().enumerate() {
            let Some(path) = mount.needed_on_host().filter(|path| is_absent(path)) else { continue };
            let message = format!("`{path}`, to be mounted at {}, is not on this host", mount.target);
            let field = format!("services.{name}.volumes[{index}]");
            problems.push(problem_at(loaded, &field, message, "put it there, or correct the path"));
        }
    }
    if problems.is_empty() || client.socket().is_none() || !client.version().await?.dev {
        return Ok(());
    }
    Err(Failure::refused("a host path to mount is missing; nothing was sent").with_problems(problems))
}

fn is_absent(path: &str) -> bool {
    std::fs::metadata(path).is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
}

/// Builds the services that have `build:`, which only a dev cluster supports. A plan uses existing images.
async fn build_images(
    session: &mut Session,
    client: &Client,
    loaded: &mut Loaded,
    purpose: Purpose,
) -> Result<(), Failure> {
    let Some(first) = loaded.builds.keys().next() else { return Ok(()) };
    if !client.version().await?.dev {
        let message =
            format!("service {first} has `build:`, and this cluster has many hosts: images must come from a registry");
        return Err(Failure::refused(message)
            .hint("build and push it, write `image:` instead; or use a cluster made by `ctl dev`"));
    }
    build_on_this_machine(session, client, loaded, purpose).await
}

#[cfg(not(target_os = "linux"))]
async fn build_on_this_machine(_: &mut Session, _: &Client, _: &mut Loaded, _: Purpose) -> Result<(), Failure> {
    Err(Failure::needs_linux())
}

#[cfg(target_os = "linux")]
async fn build_on_this_machine(
    session: &mut Session,
    client: &Client,
    loaded: &mut Loaded,
    purpose: Purpose,
) -> Result<(), Failure> {
    use crate::dev::build;
    use crate::dev::home::Home;

    let dir = client.socket().and_then(std::path::Path::parent);
    let docker = dir.and_then(|dir| Home::new(dir.to_owned()).docker());
    let docker = docker.unwrap_or_else(|| "unix:///var/run/docker.sock".to_owned());
    let agent_dir = dir.map(|dir| dir.join("agent"));
    for (service, request) in std::mem::take(&mut loaded.builds) {
        let tag = request.tag();
        let image_id = match purpose {
            Purpose::Apply => {
                session.terminal.say(&format!("building {tag} for {service}"));
                build::image(&mut session.terminal, (&docker, agent_dir.as_deref()), &service, &request).await?
            }
            Purpose::Plan => {
                let present = build::present(&docker, &service, tag).await?;
                let how = match &present {
                    Some(_) => format!("it takes image {tag} as it was built last"),
                    None => format!("image {tag} is not there yet"),
                };
                session.terminal.notes([format!("service {service}: plan does not build: {how}")]);
                present.unwrap_or_default()
            }
        };
        if let Some(spec) = loaded.spec.services.get_mut(&service) {
            let container = std::sync::Arc::make_mut(&mut spec.container);
            (container.image, container.image_id) = (tag.to_owned(), image_id);
        }
    }
    Ok(())
}

/// Uploads configs and secrets; for a plan the server only says which digests they would have.
async fn with_digests(client: &Client, loaded: &Loaded, purpose: Purpose) -> Result<ProjectSpec, Failure> {
    let mut digests: BTreeMap<(BlobKind, String), BlobDigest> = BTreeMap::new();
    for blob in &loaded.blobs {
        let (kind, content) = (v1::BlobKind::from(&blob.kind), blob.content.to_vec());
        let digest = match purpose {
            Purpose::Apply => client.put_blob(kind, content).await,
            Purpose::Plan => client.digest(kind, content).await,
        };
        digests.insert((blob.kind, blob.name.clone()), BlobDigest(digest.map_err(|e| locate(e, loaded))?));
    }
    loaded.with_digests(&digests).map_err(|e| Failure::refused(e.to_string()))
}

/// Converts a call error, mapping each field that the server rejected to its position in the manifest.
pub fn locate(error: CallError, loaded: &Loaded) -> Failure {
    let CallError::Refused { message, refusal } = error else { return error.into() };
    let problems = refusal.problems.into_iter().map(|problem| {
        let field = if problem.field.is_empty() { String::new() } else { format!("{}: ", problem.field) };
        problem_at(loaded, &problem.field, format!("{field}{}", problem.message), &problem.hint)
    });
    Failure::refused(message).with_problems(problems.collect())
}

/// A problem at a field's position in the manifest, if that is known.
fn problem_at(loaded: &Loaded, field: &str, message: String, hint: &str) -> Problem {
    let (path, line, col) =
        loaded.spans.locate(field).map(|at| (at.file.to_string(), at.line, at.col)).unwrap_or_default();
    Problem { path, line, col, message, hint: (!hint.is_empty()).then(|| hint.to_owned()) }
}
