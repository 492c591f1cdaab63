//! Lists all that a commit needs before it can be deployed, so that an admin answers once. Runs in the jail.
//!
//! `choices` finds the Compose files, and `variables` what is missing to load one. `passwords` proposes values, and
//! `commands` words the list for a failed attempt.

mod choices;
mod commands;
mod passwords;
mod variables;

use std::path::Path;

use compose::{Loaded, Problem};
use proto::id::{ProjectName, ServiceName};
use proto::source::{Unattended, directory_mode};
use proto::source_hosts::known_ports;
use proto::spec::{MountSource, ServiceSpec};
use proto::{v1, web_ports};

pub(super) use choices::default_file;

use super::surprises::{self, Checkout};
use crate::args::ManifestArgs;
use crate::client::Client;
use crate::exit::Failure;
use crate::notice::NoticeKind;
use crate::session::Session;
use crate::ship::cluster::Deployment;
use crate::ship::obstacles::without_relative_paths;
use crate::ship::paths::found::{self, Kind, RelativePath};
use crate::ship::paths::mapping;
use crate::ship::permissions;
use crate::{manifest_loader, preview_loader, preview_port};

/// Of each list but the variables, so that the whole fits a node's response.
const LISTED_MAX: usize = 20;
const PROBLEM_MAX_BYTES: usize = 1_000;
/// A directory with such a word in its path or its mount's target probably holds what containers write, and not code.
#[rustfmt::skip]
const DATA_WORDS: [&str; 19] = [
    "attachments", "backup", "backups", "certs", "content", "database", "db", "files", "instance", "letsencrypt", "log",
    "logs", "media", "state", "storage", "upload", "uploads", "volume", "volumes",
];

/// Without a Compose file where the source looks, it lists the needs of the likeliest other one. Previews need only
/// variables, since they have the options of their parent's source.
pub(super) fn list(
    session: &mut Session,
    project: &ProjectName,
    checkout: &Checkout,
    step: &v1::DeployStep,
    deployment: v1::GetDeploymentResponse,
) -> Result<v1::SourceNeeds, Failure> {
    let mut needs =
        v1::SourceNeeds { choices: choices::find(session, &checkout.dir, step, &deployment), ..Default::default() };
    let Some(chosen) = needs.choices.iter().find(|choice| choice.is_chosen) else {
        needs.problems.push(format!("the commit has no Compose file and no Dockerfile in /{}", step.directory));
        return Ok(needs);
    };
    checkout.enter(session, &chosen.directory);
    let (file, profile) = (chosen.files.iter().map(Into::into).collect(), step.profiles.clone());
    let manifest = ManifestArgs { file, profile, project: Some(project.to_string()), ..Default::default() };
    let mut options = manifest_loader::options(session, &manifest)?;
    let mut cluster = Deployment::from_answer(project, false, Some(deployment.clone()))?;
    // What the source may do counts, and not what its caller may.
    cluster.is_admin = false;
    let mut stored = manifest_loader::stored_of(session, project.clone(), deployment);
    if let Ok(parent) = step.parent.parse() {
        preview_loader::as_any_preview(&mut options, &mut stored, &parent)?;
    }
    // A database that has data has its password already.
    let is_new = cluster.release.is_none() && cluster.volumes.is_empty();
    let survey = variables::survey(&options, stored, &checkout.dir, is_new);
    (needs.variables, needs.files, needs.plain_if_given) = (survey.variables, survey.files, survey.plain_if_given);
    let mut problems = survey.problems;
    problems.extend(match survey.loaded {
        _ if !step.parent.is_empty() => Vec::new(),
        Ok(mut loaded) => {
            add_for_spec(&mut needs, &cluster, checkout, step, &loaded);
            problems_of(&mut loaded, project, checkout, step.is_strict)
        }
        Err(_) if survey.has_guessed => Vec::new(),
        Err(failure) => failure.problems.iter().map(with_its_hint).collect(),
    });
    let alone = format!("{}{}", needs.choices[0].path, choices::WITHOUT_OVERRIDE);
    let has_other_way = !problems.is_empty() && needs.choices.iter().any(|choice| choice.path == alone);
    problems.extend(has_other_way.then(|| format!("if the override file is the cause, choose {alone}")));
    problems.append(&mut needs.problems);
    problems.truncate(LISTED_MAX);
    needs.problems = problems.iter().map(|text| proto::chain::shorten(text, PROBLEM_MAX_BYTES)).collect();
    Ok(needs)
}

fn with_its_hint(problem: &Problem) -> String {
    let bare = Problem { hint: None, ..problem.clone() };
    problem.hint.iter().fold(bare.to_string(), |text, hint| format!("{text}; {hint}"))
}

fn add_for_spec(
    needs: &mut v1::SourceNeeds,
    cluster: &Deployment,
    checkout: &Checkout,
    step: &v1::DeployStep,
    loaded: &Loaded,
) {
    let given = Vec::from_iter(step.directory_modes.iter().filter_map(|text| directory_mode(text).ok()));
    let undecided = mapping::undecided(cluster, loaded, &given);
    needs.directories = undecided.iter().take(LISTED_MAX).map(|path| writable(path, loaded)).collect();
    let missing = found::all(loaded).into_iter().filter(|path| path.kind == Kind::MissingFile);
    let (data, missing): (Vec<_>, Vec<_>) =
        missing.partition(|path| path.is_written && found::is_named_like_data(&path.absolute));
    needs.problems.extend(data.iter().map(|path| {
        format!(
            "{} is mounted to hold data, but is not in the commit. Commit it as an empty file, and give it the mode \
             `fill`, or mount a volume on its directory",
            path.key
        )
    }));
    let missing = missing.iter().filter_map(|path| in_repository(&checkout.dir, &path.absolute));
    needs.files.extend(missing.take(LISTED_MAX).map(|path| v1::MissingFile { path, ..Default::default() }));
    needs.permissions = permissions::lacking(cluster, &without_relative_paths(loaded, &[]));
    needs.permissions.iter_mut().for_each(|permission| permission.requests.truncate(LISTED_MAX));
    let in_ports = needs.variables.iter().any(|one| one.plain_because.ends_with(".ports"));
    needs.hosts = host_offers(loaded, cluster.release.is_none(), in_ports || !needs.plain_if_given.is_empty());
}

fn in_repository(root: &Path, path: &Path) -> Option<String> {
    Some(path.strip_prefix(root).ok()?.to_str()?.to_owned())
}

fn writable(path: &RelativePath, loaded: &Loaded) -> v1::WritableDirectory {
    let mut modes = Vec::from_iter(mapping::modes(path).iter().map(|mode| (*mode).to_owned()));
    let mut mounts = loaded.spec.services.values().flat_map(|service| &service.container.mounts);
    let is_own = |source: &MountSource| matches!(source, MountSource::Bind { path: from, .. } if path.absolute == Path::new(from));
    let is_data = mounts.any(|mount| is_own(&mount.source) && holds_data(&path.key, &mount.target));
    if path.kind == Kind::DataFile || path.kind != Kind::File && is_data {
        modes.sort_by_key(|mode| mode != "fill");
    }
    v1::WritableDirectory { path: path.key.clone(), modes }
}

/// Sending data again would lose it, and filling a volume with code would leave out each later commit.
fn holds_data(key: &str, target: &str) -> bool {
    let paths = format!("{key}/{target}").to_ascii_lowercase();
    let mut words = paths.split(['/', '-', '_', '.']);
    !target.starts_with("/docker-entrypoint")
        && (target.starts_with("/var/lib/") || words.any(|word| DATA_WORDS.contains(&word) || word.ends_with("data")))
}

/// A project that runs has visitors at its published ports, so nothing is suggested that would close one. If the answers
/// may change ports, a service's only one is not named.
fn host_offers(loaded: &Loaded, is_new: bool, ports_may_change: bool) -> Vec<v1::HostOffer> {
    let (spec, public) = (&loaded.spec, web_ports::candidates(&loaded.spec));
    let mut offers = Vec::new();
    for (name, service) in spec.services.iter().filter(|(_, it)| it.job.is_none() && it.routes.is_empty()) {
        let known = known_ports(service);
        let of_image = (known.is_empty() && spec.services.len() == 1).then_some(0);
        let ports = Vec::from_iter(web_ports::web_among(service, known.into_iter()).into_iter().chain(of_image));
        offers.extend(ports.iter().map(|port| (name, service, *port, ports.len() == 1)));
    }
    // The ports may be in an override file that is left out, or only in the images.
    if offers.is_empty() && spec.services.values().all(|service| service.routes.is_empty()) {
        let built = spec.services.iter().filter(|(name, it)| it.job.is_none() && loaded.builds.contains_key(*name));
        offers
            .extend(built.filter(|(_, it)| known_ports(it).is_empty()).map(|(name, service)| (name, service, 0, true)));
    }
    let may_suggest = is_new && spec.services.values().all(|service| service.routes.is_empty());
    let offer = |&(name, service, port, is_only): &(&ServiceName, &ServiceSpec, u16, bool)| {
        let first = public.iter().find(|(service, _)| service == name).map(|(_, port)| *port);
        // A worker has no port either.
        let listens = port != 0 || preview_port::of_only_service(loaded).is_some();
        // One that is published on the loopback only may not be meant for visitors.
        let is_last_resort = offers.len() == 1 && service.ports.iter().all(|published| published.target != port);
        let is_suggested = may_suggest && listens && (first == Some(port) || is_last_resort);
        let port = if ports_may_change && is_only { 0 } else { port.into() };
        v1::HostOffer { service: name.to_string(), port, is_suggested, automatic_host: String::new() }
    };
    offers.iter().take(LISTED_MAX).map(offer).collect()
}

fn problems_of(loaded: &mut Loaded, project: &ProjectName, checkout: &Checkout, is_strict: bool) -> Vec<String> {
    let stops = |kind: NoticeKind| kind.unattended(is_strict) == Unattended::Stop;
    let notices = loaded.notices.iter().filter(|notice| stops(NoticeKind::Compose(notice.kind)));
    let mut all = Vec::from_iter(notices.map(ToString::to_string));
    all.extend(
        surprises::not_fetched(loaded, checkout).into_iter().filter(|(kind, _)| stops(*kind)).map(|(_, it)| it.message),
    );
    all.extend(
        crate::confined_builds::all(loaded, project, "a Git source").err().map(|failure| super::in_one_line(&failure)),
    );
    all
}

/// For an attempt that has failed, which would otherwise name only the first of its needs.
pub(super) async fn add_to(
    failure: Failure,
    session: &mut Session,
    client: &Client,
    project: &ProjectName,
    checkout: &Checkout,
    step: &v1::DeployStep,
) -> Failure {
    let Ok(Some(deployment)) = client.deployment(project.as_str()).await else { return failure };
    let hosts = deployment.source_hosts.clone();
    match list(session, project, checkout, step, deployment) {
        Ok(needs) => commands::add_to(failure, &needs, project, step, &hosts),
        Err(_) => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_known_by_its_path_or_by_where_it_is_mounted() {
        let data = [("./postgres", "/var/lib/postgresql"), ("./Data", "/srv"), ("./public/images", "/app/uploads")];
        let code = [(".", "/app"), ("./db/init", "/docker-entrypoint-initdb.d"), ("./site", "/usr/share/nginx/html")];
        assert_eq!([data, code].map(|all| all.map(|(key, target)| holds_data(key, target))), [[true; 3], [false; 3]]);
    }
}
