//! Sends a manifest for `ctl apply`, `dev` and `plan`: prints notices, ships what it needs, then applies or plans.
//!
//! All checks and questions come first, then builds and uploads, and grants last.
//! Does not wait for containers or print the result.

use super::policy::ShipPolicy;
use std::collections::{BTreeMap, BTreeSet};

use compose::Loaded;
use proto::compat::versions::{
    CONTENTS, DNS_ZONE, IMAGE_UPDATES, LAST_DAY, OVERLAP, OVERLAPPING_WRITERS, RELEASE_SOURCES, UNATTENDED,
};
use proto::id::BlobDigest;
use proto::needs::Grants;
use proto::release_source::ReleaseSource;
use proto::source::{Unattended, WARNINGS_MAX};
use proto::spec::{BlobKind, ProjectSpec};
use proto::states::ServiceChange;
use proto::{command, v1};

use crate::args::ShipArgs;
use crate::client::{CallError, Client};
use crate::exit::Failure;
use crate::notice::NoticeKind;
use crate::output::style::{DIM, paint};
use crate::output::{size, timetable};
use crate::session::Session;
use crate::ship::cluster::Deployment;
use crate::ship::obstacles::{Obstacles, note, problem_at, without_relative_paths, without_uploads};
use crate::ship::paths::{PathAction, PathReport, Paths};
use crate::ship::sealed::SealedDigests;
use crate::ship::{Purpose, Shipment, host_paths, images, permissions, selection};

/// A spec whose images are pinned, and whose configs, secrets and uploads are referenced by digest.
#[derive(Debug)]
pub struct Prepared {
    pub spec: ProjectSpec,
    /// What has become of its relative paths.
    pub paths: Vec<PathReport>,
    /// What is yet to be granted.
    pub grants: Grants,
    /// The missing permissions and host paths that only got a note, as they do in a plan.
    pub noted: Vec<Failure>,
    /// The cluster records commits and messages.
    takes_source: bool,
    /// What the request carries besides the spec.
    context: v1::ApplyProjectRequest,
}

impl Prepared {
    /// The request that applies it. Says what will be recorded of the `source`.
    pub fn request(&self, session: &mut Session, mut source: Option<ReleaseSource>) -> v1::ApplyProjectRequest {
        if source.take_if(|_| !self.takes_source).is_some_and(|source| !source.message.is_empty()) {
            let text = "this cluster is too old to record a release's commit and message";
            session.terminal.notice(NoticeKind::OldCluster, text);
        }
        if let Some(source) = &source {
            session.terminal.say(&paint(DIM, &format!("source: {source}")));
        }
        v1::ApplyProjectRequest { source: source.as_ref().map(Into::into), ..request(&self.spec, &self.context) }
    }

    /// A dry run of the apply, as if the grants had been made.
    pub async fn plan(
        &self,
        client: &Client,
        loaded: &Loaded,
        prune: bool,
        take_over: bool,
    ) -> Result<v1::PlanProjectResponse, Failure> {
        let request = v1::ApplyProjectRequest { prune, take_over, ..request(&self.spec, &self.context) };
        client.plan(request, &self.grants).await.map_err(|error| locate(error, loaded))
    }

    /// "Unchanged" would be misleading for a service that was not compared with the file.
    pub fn omit_unselected(&self, answer: &mut v1::ApplyProjectResponse) {
        let is_selected =
            |name: &str| !self.context.partial || self.spec.services.keys().any(|own| own.as_str() == name);
        answer.services.retain(|one| is_selected(&one.service) || one.change() != Some(ServiceChange::Unchanged));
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

fn request(spec: &ProjectSpec, context: &v1::ApplyProjectRequest) -> v1::ApplyProjectRequest {
    v1::ApplyProjectRequest { project: Some(spec.into()), ..context.clone() }
}

/// The server cannot tell from a partial spec which services have left the `whole` file.
fn context(cluster: &Deployment, whole: &Loaded, partial: bool) -> v1::ApplyProjectRequest {
    let deployed = cluster.release.iter().flat_map(|release| release.services.keys());
    let leftovers = deployed.filter(|name| partial && !whole.spec.services.contains_key(*name));
    let (leftovers, variables_revision) =
        (leftovers.map(ToString::to_string).collect(), Some(whole.variables.revision));
    v1::ApplyProjectRequest { partial, leftovers, variables_revision, ..Default::default() }
}

/// For a source or an assistant: fails for the first notice so far that stops it, or else returns its warnings.
/// A plan lists its obstacles instead.
fn judge_notices(session: &Session, policy: ShipPolicy<'_>, purpose: Purpose) -> Result<Vec<String>, Failure> {
    let counts = |kind| policy.stops_in_doubt && (purpose == Purpose::Apply || kind != NoticeKind::Obstacle);
    let that = |choice| {
        let noticed = session.terminal.noticed.iter().filter(|(kind, _)| counts(*kind));
        noticed.filter(move |(kind, _)| kind.unattended(policy.is_strict) == choice).map(|(_, text)| text.clone())
    };
    match that(Unattended::Stop).next() {
        Some(text) => Err(Failure::refused(text)),
        // One more than is kept, so that the server says that there are more.
        None => Ok(that(Unattended::Warn).take(WARNINGS_MAX + 1).collect()),
    }
}

/// `may_wait`: a task may be left waiting for an image that its registry refuses, or for a host path.
pub async fn prepare(
    session: &mut Session,
    client: &Client,
    loaded: &Loaded,
    args: &ShipArgs,
    purpose: Purpose,
    may_wait: bool,
    take_over: bool,
) -> Result<Prepared, Failure> {
    let (whole, selected) = (loaded, selection::of_project(loaded, &args.services, args.no_deps)?);
    let (loaded, partial) = (&*selected, !args.services.is_empty());
    let mut cluster = Deployment::of(client, &loaded.spec.name).await?;
    if crate::confinement::is_on() && cluster.state_version < UNATTENDED {
        let why = "this cluster is too old to refuse an assistant's apply that would give a service other data";
        return Err(Failure::refused(why).hint("ask the user to run `ctl cluster upgrade`"));
    }
    session.terminal.brevity.begin(&cluster.known_notices);
    // After the wait, `data_notes` says more of it.
    let is_said_later = |kind| kind == compose::NoticeKind::AnonymousVolume && purpose == Purpose::Apply && !may_wait;
    session.terminal.file_notices(loaded.notices.iter().filter(|notice| !is_said_later(notice.kind)));
    if purpose == Purpose::Apply {
        timetable::of(&loaded.spec, crate::time::now_ms()).iter().for_each(|entry| session.terminal.say(&entry.line()));
    }
    let policy = ShipPolicy::of(&cluster, args);
    cluster.nodes.iter_mut().for_each(|node| node.is_here &= policy.may_use_host);
    let cluster = &cluster;
    let shipment = Shipment { client, cluster, args, policy, purpose, take_over };
    let context = context(cluster, whole, partial);
    judge_notices(session, policy, purpose)?;
    check_fields_are_known(client, cluster, &loaded.spec, partial).await?;
    if args.no_deps {
        selection::check_dependencies(&loaded.spec, cluster.release.as_ref())?;
    }
    let mut obstacles = Obstacles::default();
    obstacles.check(check_files_fit(cluster, loaded));
    let stored = obstacles.check(stored_secrets(session, cluster, loaded)).unwrap_or_default();
    if cfg!(windows) && !cluster.can_ship && !loaded.relative_paths.is_empty() {
        return Err(Failure::refused(
            "this cluster is too old to receive uploaded files, and its nodes cannot mount Windows paths",
        )
        .hint("upgrade the cluster, or replace the relative paths in `volumes` with absolute paths on the nodes"));
    }
    if !cluster.is_dev && !cluster.can_ship && !loaded.relative_paths.is_empty() && client.socket().is_none() {
        let text = "this cluster is too old to receive uploaded files. Until you upgrade it, files that \
             you mount by a relative path must already exist on the nodes";
        session.terminal.notice(NoticeKind::OldCluster, text);
    }
    if !cluster.can_ship && !args.directories.is_empty() {
        let text = "--directory has no effect on a dev cluster, or on one that is too old for \
         uploads. Directories are mounted directly from the host";
        session.terminal.notice(NoticeKind::FlagIgnored, text);
    }
    let decided =
        obstacles.check(cluster.can_ship.then(|| Paths::decide(session, shipment, whole, loaded)).transpose());
    let outline = without_uploads(match &decided {
        Some(Some(paths)) if paths.refusal.is_some() => without_relative_paths(loaded, &paths.on_host()),
        Some(Some(paths)) => paths.rewritten(&loaded.spec),
        Some(None) => loaded.spec.clone(),
        None => without_relative_paths(loaded, &[]),
    });
    let mut paths = decided.flatten();
    obstacles.add(paths.take_if(|paths| paths.refusal.is_some()).and_then(|paths| paths.refusal));
    let reports = paths.as_ref().map(|paths| paths.reports.clone()).unwrap_or_default();
    let (grants, noted) = Box::pin(check_nodes(session, shipment, loaded, &outline, may_wait, &mut obstacles)).await;
    if !obstacles.is_empty() {
        obstacles.add(open_paths(&reports).map(Failure::refused));
        let request = v1::ApplyProjectRequest { prune: !partial, ..request(&outline, &context) };
        // The rules of a take-over compare all mounts with Compose's, and the outline lacks some.
        if !take_over && let Err(error @ CallError::Refused { .. }) = client.plan(request, &grants).await {
            obstacles.add([locate(error, loaded)]);
        }
    }
    obstacles.refuse()?;
    for report in reports.iter().filter(|_| purpose == Purpose::Apply) {
        session.terminal.say(&paint(DIM, &format!("{} {}", report.path, report.detail)));
    }
    let mut spec = with_digests(shipment, loaded, stored).await?;
    Box::pin(images::pin(session, shipment, loaded, &mut spec, may_wait)).await?;
    if let Some(paths) = &mut paths {
        spec = Box::pin(paths.send(session, shipment, &spec)).await?;
    }
    Ok(Prepared {
        spec,
        paths: reports,
        grants,
        noted,
        context: v1::ApplyProjectRequest {
            source_warnings: judge_notices(session, policy, purpose)?,
            stop_in_doubt: crate::confinement::is_on(),
            known_notices: session.terminal.brevity.hashes(),
            ..context
        },
        takes_source: cluster.state_version >= RELEASE_SOURCES,
    })
}

/// Checks permissions and host paths. Returns what to grant, and the obstacles that only got a note.
async fn check_nodes(
    session: &mut Session,
    shipment: Shipment<'_>,
    loaded: &Loaded,
    outline: &ProjectSpec,
    may_wait: bool,
    obstacles: &mut Obstacles,
) -> (Grants, Vec<Failure>) {
    let (cluster, mut needed) = (shipment.cluster, permissions::Needed::of(session, shipment, outline));
    let mut absent = match cluster.is_dev {
        true => host_paths::missing_here(loaded),
        false => host_paths::missing_on_nodes(&mut session.terminal, shipment, outline, &needed.all()).await,
    };
    let mut noted = Vec::new();
    if shipment.purpose == Purpose::Plan && obstacles.is_empty() {
        noted.extend(absent.into_iter().chain(needed.obstacle(cluster)));
    } else {
        let moves = "with --no-wait, the service may be assigned to another node first; `ctl ps` then shows the node to copy to";
        noted
            .extend(absent.take_if(|_| may_wait && !cluster.is_dev && obstacles.is_empty()).map(|one| one.hint(moves)));
        obstacles.add(absent);
        // An answer would be lost if the apply were refused afterwards.
        if obstacles.is_empty() {
            needed.ask(session, cluster);
        }
        obstacles.add(needed.obstacle(cluster));
    }
    noted.iter().for_each(|obstacle| note(&mut session.terminal, obstacle));
    (needed.to_grant, noted)
}

/// What a plan has found wrong with the relative paths, for one that fails before it shows them.
pub fn open_paths(reports: &[PathReport]) -> impl Iterator<Item = String> {
    let open = reports.iter().filter(|report| matches!(report.action, PathAction::Missing | PathAction::Undecided));
    open.map(|report| format!("{} {}", report.path, report.detail))
}

/// An older server would ignore these fields: no job would run, no copy be made, and no discovery API answer.
async fn check_fields_are_known(
    client: &Client,
    cluster: &Deployment,
    spec: &ProjectSpec,
    partial: bool,
) -> Result<(), Failure> {
    let has_some = !spec.copies.is_empty() || spec.services.values().any(|service| service.job.is_some());
    let has_discovery = spec.services.values().any(|service| !service.discovery.is_empty());
    let has_gateway_keys = spec.services.values().any(|service| {
        service.canary.iter().any(|canary| canary.reject_4xx) || service.routes.iter().any(|r| r.monitor.is_some())
    });
    // Early builds of 0.3.0 lack them too, which only an admin's call can tell.
    let lacks_11 = (has_some || has_discovery)
        && (!cluster.is_recent || cluster.is_admin && client.backup_targets().await?.is_none());
    let has_last_day = spec.schedules().iter().any(|(_, _, cron)| cron.has_last_day());
    let has_error_keys = spec.services.values().any(|service| {
        service.update.rollback_on_errors || service.routes.iter().any(|route| route.error_percent.is_some())
    });
    let has_overlap = spec.services.values().any(|service| service.overlap_writers);
    let has_auto_update = spec.services.values().any(|service| service.auto_update.is_some());
    let lacks_host = spec.services.values().flat_map(|service| &service.routes).any(proto::zone::is_automatic);
    // An older server may ignore that updates overlap: they only take longer.
    let what = match spec.clone().for_version(OVERLAP - 1).version() {
        _ if has_auto_update && cluster.state_version < IMAGE_UPDATES => "`auto_update`",
        _ if has_overlap && cluster.state_version < OVERLAPPING_WRITERS => "`update.overlap`",
        _ if lacks_host && cluster.state_version < DNS_ZONE => "routes without a `host`",
        Some(needed) if has_error_keys && cluster.state_version < needed => "`error_threshold` and `on_errors`",
        Some(needed) if has_gateway_keys && cluster.state_version < needed => "`reject_4xx` and `scale.monitor`",
        _ if partial && cluster.state_version < RELEASE_SOURCES => "applying only some services",
        _ if has_last_day && cluster.state_version < LAST_DAY => "`L` in a schedule",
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
                command!("{} secret create {} FILE -p {}", session.ctl(), name, cluster.settings_owner)
            )
        });
        let failure = Failure::refused(format!("the cluster has no secret {names}; nothing was sent"));
        return Err(hints.fold(failure, Failure::hint));
    }
    Ok(loaded.external.iter().map(|(key, name)| (key.clone(), BlobDigest(cluster.secrets[name].clone()))).collect())
}

/// Uploads configs and secrets; for a plan the server only says which digests they would have.
async fn with_digests(shipment: Shipment<'_>, loaded: &Loaded, mut digests: Digests) -> Result<ProjectSpec, Failure> {
    let Shipment { client, purpose, .. } = shipment;
    let sealed = SealedDigests::of(shipment, loaded).await?;
    for blob in &loaded.blobs {
        let (kind, content) = (v1::BlobKind::from(&blob.kind), blob.content.to_vec());
        let digest = match purpose {
            _ if let Some(digest) = sealed.of_blob(blob) => Ok(digest.0),
            Purpose::Apply => client.put_blob(shipment.cluster.project.as_str(), kind, content).await,
            Purpose::Plan => client.digest(kind, content).await,
        };
        digests.insert((blob.kind, blob.name.clone()), BlobDigest(digest.map_err(|e| locate(e, loaded))?));
    }
    loaded.with_digests(&digests).map(|spec| sealed.pinned(spec)).map_err(|e| Failure::refused(e.to_string()))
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
