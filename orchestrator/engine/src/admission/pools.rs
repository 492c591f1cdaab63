//! Keeps the configs and secrets of each project within its share, and those of all projects within their pools.
//!
//! A project is measured by its present release. A release that is no larger than one that the project still has is
//! always admitted, so a project that is over its share can be updated and rolled back. Its earlier releases keep
//! their files, so it can hold up to `RELEASES_KEPT` times its share.

use proto_model::command;
use proto_model::id::{BlobDigest, ProjectName};
use proto_model::pool::Pool;
use proto_model::spec::{BlobKind, ProjectSpec, ServiceSpec, Upload};
use std::collections::BTreeSet;

use super::problem;
use crate::model::blob::BLOB_KEPT_MS;
use crate::model::{Blob, ProjectSettings, Service};
use crate::outcome::FieldProblem;
use crate::placement::filter::Bytes;
use crate::quota;
use crate::state::{POOLS, State};

/// What a blob counts besides its content, so that tiny ones are bounded too.
const BLOB_OVERHEAD_BYTES: u64 = 1024;
/// A file in a tmpfs takes whole pages.
const PAGE_BYTES: u64 = 4096;
/// How many of the largest releases can wait for their apply: one that was refused, and its correction.
const WAITING_RELEASES: u64 = 2;

/// The bytes that a project would use with a spec, or without any.
type Measure = fn(&State, &ProjectName, Option<&ProjectSpec>) -> u64;

/// It is apart from the other rules, because an automatic rollback must not fail for it.
pub(crate) fn admit(state: &State, spec: &ProjectSpec) -> Vec<FieldProblem> {
    let check = |(pool, measure): (Pool, Measure)| {
        let wanted = (state.version() >= POOLS).then(|| measure(state, &spec.name, Some(spec)))?;
        (wanted > largest_kept(state, &spec.name, measure))
            .then(|| admit_growth(state, Some(&spec.name), pool, wanted, measure))?
    };
    [(Pool::Files, files as Measure), (Pool::MountedSecrets, mounted_secrets)].into_iter().filter_map(check).collect()
}

/// For `ctl run`, which adds one container like those of `original`.
pub(crate) fn admit_one_off(state: &State, original: &Service) -> Option<FieldProblem> {
    let project = &original.key.project;
    let more = Some(secrets_of_task(state, &original.spec)).filter(|more| *more > 0 && state.version() >= POOLS)?;
    let wanted = mounted_secrets_used(state, project).saturating_add(more);
    admit_growth(state, Some(project), Pool::MountedSecrets, wanted, mounted_secrets)
}

/// For a change of the stored secrets and logins of a project, or of those for all projects.
pub(crate) fn admit_settings(
    state: &State,
    project: Option<&ProjectName>,
    settings: &ProjectSettings,
) -> Option<FieldProblem> {
    // The project may return to any release that it has.
    let kept = project.and_then(|project| state.project(project)).into_iter().flat_map(|project| &project.releases);
    let specs = kept.map(|release| Some(&*release.spec)).chain([None]);
    let size = |settings| specs.clone().map(|spec| size_of(state, spec, settings)).max().unwrap_or(0);
    let (had, wanted) = (size(state.settings_of(project)), size(Some(settings)));
    (state.version() >= POOLS && wanted > had).then(|| admit_growth(state, project, Pool::Files, wanted, files))?
}

/// Bounds the blobs that no release has yet, or any longer. They are kept for `BLOB_KEPT_MS`, and while a container
/// of `ctl run` mounts them. `project` is that of a restricted caller.
/// All other callers have one allowance together. `sizes` are those of the new contents.
pub fn admit_uploads(
    state: &State,
    project: Option<&ProjectName>,
    sizes: &[(BlobDigest, usize)],
) -> Option<FieldProblem> {
    if state.version() < POOLS {
        return None;
    }
    let is_own = |blob: &Blob| project.map_or(blob.uploaded_for.is_empty(), |own| blob.uploaded_for.contains(own));
    // A restricted caller must not learn from the answer that another project has the same content.
    let is_there = |digest| state.blob(digest).is_some_and(|blob| project.is_none() || is_own(blob));
    let new = sizes.iter().filter(|(digest, _)| !is_there(digest)).map(|(_, size)| counted(*size));
    let new = Some(new.sum::<u64>()).filter(|new| *new > 0)?;
    let owners = Vec::from_iter(state.projects().filter(|owner| project.is_none_or(|own| *own == owner.name)));
    let one_offs = owners.iter().flat_map(|owner| state.services_of(&owner.name)).filter(|one| one.is_one_off());
    let pinned = BTreeSet::from_iter(one_offs.flat_map(|one| one.spec.blobs()).map(|(_, _, digest)| digest));
    let is_recent = |blob: &Blob| is_own(blob) && state.clock().since_ms(blob.put_at) < BLOB_KEPT_MS;
    let held = || state.blobs().filter(|blob| is_recent(blob) || pinned.contains(&blob.digest));
    let least = project.map_or(state.pool_limit(Pool::Files), |own| state.share(own, Pool::Files));
    if new + held().map(|blob| counted(blob.content.size())).sum::<u64>() <= least {
        return None;
    }
    let specs = owners.iter().flat_map(|owner| &owner.releases).flat_map(|release| digests(&release.spec));
    let settings = state.all_settings().filter(|(scope, _)| project.is_none() || *scope == project);
    let stored = settings.flat_map(|(_, settings)| settings.blobs().cloned());
    let referenced: BTreeSet<BlobDigest> = specs.chain(stored).collect();
    let waiting = held().filter(|blob| !referenced.contains(&blob.digest)).map(|blob| counted(blob.content.size()));
    let wanted = new + waiting.sum::<u64>();
    let largest = match project {
        Some(own) => files_max(state, own),
        None => owners.iter().map(|owner| files_max(state, &owner.name)).fold(Pool::Files.default_share(), u64::max),
    };
    let allowed = largest.saturating_mul(WAITING_RELEASES).max(least);
    (wanted > allowed).then(|| {
        let message = format!(
            "{} of configs and secrets that no release uses would be stored, but at most {} are allowed",
            Bytes(wanted),
            Bytes(allowed)
        );
        let hint = format!(
            "they are removed an hour after their upload, unless a container of `ctl run` still mounts them; wait, or \
             {}",
            raise(state, project, Pool::Files)
        );
        problem("content", &message, &hint)
    })
}

/// The most that the files of the project's next release may count.
pub fn files_max(state: &State, project: &ProjectName) -> u64 {
    state.share(project, Pool::Files).max(largest_kept(state, project, files))
}

/// For `None`, the stored secrets and logins that are for all projects.
pub fn files_used(state: &State, project: Option<&ProjectName>) -> u64 {
    size_of(state, project.and_then(|project| present(state, project)), state.settings_of(project))
}

pub fn mounted_secrets_used(state: &State, project: &ProjectName) -> u64 {
    mounted_secrets(state, project, present(state, project))
}

/// The end of a hint, after "or".
fn raise(state: &State, project: Option<&ProjectName>, pool: Pool) -> String {
    let command = match project.map(|project| state.settings_owner(project)) {
        Some(project) => command!("ctl quota set {} --limit {}=SIZE", project, pool),
        None => command!("ctl quota set --all-projects --limit {}=SIZE", pool),
    };
    format!("ask an admin to raise the limit with `{command}`")
}

/// Names the limit that leaves less room, the project's share or that for all, and says how it is raised.
pub(crate) fn tighter_limit(
    state: &State,
    project: &ProjectName,
    pool: Pool,
    used: u64,
    by_all: u64,
) -> (String, String) {
    let (share, limit) = (state.share(project, pool), state.pool_limit(pool));
    if share.saturating_sub(used) <= limit.saturating_sub(by_all) {
        (format!("the project's share of {}", Bytes(share)), raise(state, Some(project), pool))
    } else {
        (format!("the limit of {} for all projects", Bytes(limit)), raise(state, None, pool))
    }
}

fn admit_growth(
    state: &State,
    project: Option<&ProjectName>,
    pool: Pool,
    wanted: u64,
    measure: Measure,
) -> Option<FieldProblem> {
    let (what, remedy) = match pool {
        Pool::Files => ("configs, secrets and small uploads", "keep large files in an image or a volume"),
        _ => ("secrets in the memory of nodes, one copy for each replica", "mount fewer or smaller secrets"),
    };
    if let Some(share) = project.map(|project| state.share(project, pool)).filter(|share| wanted > *share) {
        let message = format!("the project would have {} of {what}, but its share is {}", Bytes(wanted), Bytes(share));
        return Some(problem("services", &message, &format!("{remedy}, or {}", raise(state, project, pool))));
    }
    let others = state.project_names().into_iter().filter(|other| Some(*other) != project);
    let shared = if pool == Pool::Files && project.is_some() { files_used(state, None) } else { 0 };
    let total = others.map(|other| measure(state, other, present(state, other))).fold(shared, u64::saturating_add);
    (total.saturating_add(wanted) > state.pool_limit(pool)).then(|| {
        let message = format!("all projects together would have more than {} of {what}", Bytes(state.pool_limit(pool)));
        problem("services", &message, &format!("{remedy}, or {}", raise(state, None, pool)))
    })
}

fn present<'a>(state: &'a State, project: &ProjectName) -> Option<&'a ProjectSpec> {
    state.project(project).map(|project| &**project.spec())
}

fn largest_kept(state: &State, project: &ProjectName, measure: Measure) -> u64 {
    let kept = state.project(project).into_iter().flat_map(|project| &project.releases);
    kept.map(|release| measure(state, project, Some(&release.spec))).fold(measure(state, project, None), u64::max)
}

pub(super) fn files(state: &State, project: &ProjectName, spec: Option<&ProjectSpec>) -> u64 {
    size_of(state, spec, state.settings_of(Some(project)))
}

/// Each content counts once.
fn size_of(state: &State, spec: Option<&ProjectSpec>, settings: Option<&ProjectSettings>) -> u64 {
    let stored = settings.into_iter().flat_map(|settings| settings.blobs().cloned());
    let all: BTreeSet<BlobDigest> = spec.into_iter().flat_map(digests).chain(stored).collect();
    let blobs: u64 = all.iter().filter_map(|digest| state.blob(digest)).map(|blob| counted(blob.content.size())).sum();
    blobs + settings.map_or(0, ProjectSettings::plain_variable_bytes) as u64
}

fn digests(spec: &ProjectSpec) -> impl Iterator<Item = BlobDigest> {
    let of_services = spec.services.values().flat_map(ServiceSpec::blobs).map(|(_, _, digest)| digest);
    of_services.chain(spec.initial_contents().filter_map(Upload::blob))
}

fn counted(size: usize) -> u64 {
    size as u64 + BLOB_OVERHEAD_BYTES
}

/// Replicas count as they do for the quota.
pub(super) fn mounted_secrets(state: &State, _: &ProjectName, spec: Option<&ProjectSpec>) -> u64 {
    let claims = spec.into_iter().flat_map(|spec| quota::claims(state, spec));
    claims.map(|(_, service, count)| secrets_of_task(state, service).saturating_mul(count)).fold(0, u64::saturating_add)
}

fn secrets_of_task(state: &State, service: &ServiceSpec) -> u64 {
    let secrets = service.container.files.iter().filter(|file| file.kind == BlobKind::Secret);
    let sizes = secrets.filter_map(|file| state.blob(&file.digest)).map(|blob| blob.content.size() as u64);
    sizes.map(|size| size.max(1).next_multiple_of(PAGE_BYTES)).sum()
}
