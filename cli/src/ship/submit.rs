//! Sends a manifest for `ctl apply`, `dev` and `plan`: prints notices, ships what it needs, then applies or plans.
//!
//! All questions come first, then builds and uploads, and grants last. Does not wait for containers or print the result.

use std::collections::{BTreeMap, BTreeSet};

use compose::{Loaded, Problem};
use proto::compat::versions::CONTENTS;
use proto::id::BlobDigest;
use proto::needs::Grants;
use proto::spec::{BlobKind, ProjectSpec};
use proto::{command, v1};

use crate::args::ShipArgs;
use crate::client::{CallError, Client};
use crate::exit::Failure;
use crate::output::size;
use crate::output::style::{DIM, paint};
use crate::session::Session;
use crate::ship::cluster::Deployment;
use crate::ship::paths::{PathReport, Paths};
use crate::ship::{Purpose, Shipment, images, permissions};

/// A spec whose images are pinned, and whose configs, secrets and uploads are referenced by digest.
#[derive(Debug)]
pub struct Prepared {
    pub spec: ProjectSpec,
    /// What has become of its relative paths.
    pub paths: Vec<PathReport>,
    /// What is yet to be granted.
    pub grants: Grants,
    /// Only a plan continues without permissions that it needs.
    pub lacks_grants: bool,
}

impl Prepared {
    /// A dry run of the apply, as if the grants had been made.
    pub async fn plan(
        &self,
        client: &Client,
        loaded: &Loaded,
        prune: bool,
        take_over: bool,
    ) -> Result<v1::PlanProjectResponse, Failure> {
        client.plan((&self.spec).into(), prune, take_over, &self.grants).await.map_err(|error| locate(error, loaded))
    }

    pub async fn grant(&self, session: &mut Session, client: &Client) -> Result<(), Failure> {
        if !self.grants.is_empty() {
            client.set_permissions(self.spec.name.as_str(), &self.grants, &Grants::new()).await?;
            session.terminal.say(&format!(
                "granted {} to project {}",
                proto::needs::words(&self.grants),
                self.spec.name
            ));
        }
        Ok(())
    }
}

/// `may_wait`: a task may be left waiting for an image that its registry refuses.
pub async fn prepare(
    session: &mut Session,
    client: &Client,
    loaded: &Loaded,
    args: &ShipArgs,
    purpose: Purpose,
    may_wait: bool,
) -> Result<Prepared, Failure> {
    session.terminal.notes(&loaded.notices);
    let cluster = &Deployment::of(client, &loaded.spec.name).await?;
    let shipment = Shipment { client, cluster, args, purpose };
    check_fields_are_known(client, cluster, &loaded.spec).await?;
    check_files_fit(cluster, loaded)?;
    let stored = stored_secrets(session, cluster, loaded)?;
    if cfg!(windows) && !cluster.can_ship && !loaded.relative_paths.is_empty() {
        return Err(Failure::refused(
            "this cluster is too old to receive uploaded files, and its nodes cannot mount Windows paths",
        )
        .hint("upgrade the cluster, or replace the relative paths in `volumes` with absolute paths on the nodes"));
    }
    if cluster.is_dev && purpose == Purpose::Apply {
        check_host_paths(loaded)?;
    } else if !cluster.is_dev && !cluster.can_ship && !loaded.relative_paths.is_empty() && client.socket().is_none() {
        session
            .terminal
            .notes(["this cluster is too old to receive uploaded files. Until you upgrade it, files that \
             you mount by a relative path must already exist on the nodes"]);
    }
    if !cluster.can_ship && !args.directories.is_empty() {
        session.terminal.notes(["--directory has no effect on a dev cluster, or on one that is too old for \
         uploads. Directories are mounted directly from the host"]);
    }
    let mut paths = cluster.can_ship.then(|| Paths::decide(session, shipment, loaded)).transpose()?;
    let rewritten = paths.as_ref().map(|paths| paths.rewritten(&loaded.spec));
    let (grants, lacks_grants) = permissions::to_grant(session, shipment, rewritten.as_ref().unwrap_or(&loaded.spec))?;
    let reports = paths.as_ref().map(|paths| paths.reports.clone()).unwrap_or_default();
    for report in reports.iter().filter(|_| purpose == Purpose::Apply) {
        session.terminal.say(&paint(DIM, &format!("{} {}", report.path, report.detail)));
    }
    let mut spec = with_digests(shipment, loaded, stored).await?;
    Box::pin(images::pin(session, shipment, loaded, &mut spec, may_wait)).await?;
    if let Some(paths) = &mut paths {
        spec = Box::pin(paths.send(session, shipment, &spec)).await?;
    }
    Ok(Prepared { spec, paths: reports, grants, lacks_grants })
}

/// An older server would ignore these fields: no job would run, no copy be made, and no discovery API answer.
async fn check_fields_are_known(client: &Client, cluster: &Deployment, spec: &ProjectSpec) -> Result<(), Failure> {
    let has_some = !spec.copies.is_empty() || spec.services.values().any(|service| service.job.is_some());
    let has_discovery = spec.services.values().any(|service| !service.discovery.is_empty());
    // Early builds of 0.3.0 lack them too, which only an admin's call can tell.
    let lacks_11 = (has_some || has_discovery)
        && (!cluster.is_recent || cluster.is_admin && client.backup_targets().await?.is_none());
    let what = match spec.version() {
        _ if lacks_11 && has_some => "jobs, standby copies and backups",
        _ if lacks_11 => "`x-wherry.discovery`",
        Some(CONTENTS..) if cluster.state_version < CONTENTS => "`backup.exclude` and `backup.test`",
        _ => return Ok(()),
    };
    let upgrade = if cluster.is_dev { "ctl dev --detach --upgrade" } else { "ctl cluster upgrade" };
    let failure = Failure::refused(format!("this cluster is too old for {what}; nothing was sent"));
    Err(failure.hint(format!("upgrade the cluster with `{upgrade}`")))
}

/// Spares the servers uploads that they would refuse in the end. They count more than this, and decide.
fn check_files_fit(cluster: &Deployment, loaded: &Loaded) -> Result<(), Failure> {
    let distinct = BTreeSet::from_iter(loaded.blobs.iter().map(|blob| (blob.kind, &blob.content[..])));
    let total: u64 = distinct.iter().map(|(_, content)| content.len() as u64).sum();
    let Some(most) = cluster.files_max_bytes.filter(|most| total > *most) else { return Ok(()) };
    let failure = Failure::refused(format!(
        "the project has {} of configs and secrets, but it may have at most {}; nothing was sent",
        size::bytes(total),
        size::bytes(most)
    ));
    Err(failure.hint(format!(
        "keep large files in an image or a volume, or ask an admin to raise the limit with `{}`",
        command!("ctl quota set {} --limit files=SIZE", cluster.project)
    )))
}

type Digests = BTreeMap<(BlobKind, String), BlobDigest>;

/// The digests of the `external` configs and secrets.
fn stored_secrets(session: &Session, cluster: &Deployment, loaded: &Loaded) -> Result<Digests, Failure> {
    let absent = Vec::from_iter(loaded.external.values().filter(|name| !cluster.secrets.contains_key(*name)));
    if !absent.is_empty() {
        let names = Vec::from_iter(absent.iter().map(|name| format!("`{name}`"))).join(", ");
        let hints = absent.iter().map(|name| {
            format!(
                "create the secret with `{}`",
                command!("{} secret create {} FILE -p {}", session.ctl(), name, cluster.project)
            )
        });
        let failure = Failure::refused(format!("the cluster has no secret {names}; nothing was sent"));
        return Err(hints.fold(failure, Failure::hint));
    }
    Ok(loaded.external.iter().map(|(key, name)| (key.clone(), BlobDigest(cluster.secrets[name].clone()))).collect())
}

/// For a dev cluster, checks that bind mount sources exist on this host. In other clusters the agents check.
fn check_host_paths(loaded: &Loaded) -> Result<(), Failure> {
    let mut problems = Vec::new();
    for (name, service) in &loaded.spec.services {
        for (index, mount) in service.container.mounts.iter().enumerate() {
            let Some(path) = mount.needed_on_host().filter(|path| is_absent(path)) else { continue };
            let message = format!("`{path}` cannot be mounted at {}, because it is not on this host", mount.target);
            let field = format!("services.{name}.volumes[{index}]");
            problems.push(problem_at(loaded, &field, message, "create the file or directory, or correct the path"));
        }
    }
    if problems.is_empty() {
        return Ok(());
    }
    Err(Failure::refused("a host path to mount is missing; nothing was sent").with_problems(problems))
}

fn is_absent(path: &str) -> bool {
    std::fs::metadata(path).is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
}

/// Uploads configs and secrets; for a plan the server only says which digests they would have.
async fn with_digests(shipment: Shipment<'_>, loaded: &Loaded, mut digests: Digests) -> Result<ProjectSpec, Failure> {
    let Shipment { client, purpose, .. } = shipment;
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
