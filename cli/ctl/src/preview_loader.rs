//! Loads a Compose file as a preview: with the previews' variables and the preview's URLs, and adapted to its terms.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use compose::{CommittedEnv, Disk, Input, LoadOptions, Loaded, Sources, Stored};
use proto::id::{ProjectName, ServiceName};
use proto::limits::MANIFEST_MAX_BYTES;
use proto::preview::{
    Adaptation, PreviewTerms, Violation, adapt, group_of, how_to_choose_link, name_of, urls, violations,
};
use proto::revision::Wall;
use proto::variable::{StoredValue, StoredVariable};
use proto::web_ports::candidates;

use crate::client::Client;
use crate::exit::Failure;
use crate::manifest_loader::{self, Checkout};
use crate::notice::NoticeKind;
use crate::output::style::{BOLD, paint};
use crate::session::Session;
use crate::ship::obstacles::{problem_at, without_relative_paths};
use crate::ship::selection;
use crate::{preview_hosts, preview_port};

/// Beside the first Compose file. The first of these that exists is merged last.
const OVERRIDE_FILES: [&str; 4] =
    ["compose.preview.yaml", "compose.preview.yml", "docker-compose.preview.yaml", "docker-compose.preview.yml"];
const NAME_VARIABLE: &str = "WHERRY_PREVIEW";
/// The preview's link. With `_SERVICE`, the URL of that service.
const URL_VARIABLE: &str = "WHERRY_PREVIEW_URL";

/// The project whose preview is meant.
pub fn parent(options: &LoadOptions) -> Result<ProjectName, Failure> {
    compose::name(options, &compose::Disk).map_or_else(|| Ok(Checkout(None).load(options)?.spec.name), Ok)
}

/// Prints what it changes. A preview always has a stored variable, so `.env` is never read: it may be production's.
pub async fn load(
    session: &mut Session,
    client: &Client,
    mut options: LoadOptions,
    parent: &ProjectName,
    project: &ProjectName,
) -> Result<(Loaded, PreviewTerms), Failure> {
    let terms = client.deployment(project.as_str()).await?.and_then(|answer| answer.preview?.try_into().ok());
    let terms: PreviewTerms = terms.ok_or_else(|| Failure::refused(format!("preview {project} was just removed")))?;
    let mut stored = manifest_loader::stored_variables(session, client, project.clone()).await?;
    let group = use_group(&mut stored, parent, name_of(parent, project))?;
    options.project_name = Some(project.to_string());
    let overrides = add_override_file(&mut options);
    let hint = overrides.first().map_or(Violation::HINT.to_owned(), |file| {
        format!("remove it from {file}; if it is in another file, override it there with `!reset null`")
    });
    let (found, unknown) = find_urls(&options, &stored, &terms)?;
    let known = Vec::from_iter(found.keys().map(String::as_str)).join(", ");
    set(&mut stored, found);
    // The loader would advise to store the variable, which would give all previews one URL.
    let mut loaded = Checkout(Some(stored)).load(&options).map_err(|failure| match unknown {
        Some(name) if known.is_empty() => {
            Failure::refused(format!("{name} is not set, because no service has a route"))
                .hint(how_to_choose_link(parent))
        }
        Some(name) => Failure::refused(format!("{name} is not set")).hint(format!("the preview's URLs are in {known}")),
        None => failure,
    })?;
    let ports = candidates(&loaded.spec);
    let Adaptation { changes, hosts } = adapt_all(&mut loaded, &terms);
    loaded.builds.values_mut().for_each(|build| build.use_cache_of(&group));
    session.terminal.say(&format!("{} is a preview of {parent}", paint(BOLD, project.as_str())));
    session.terminal.notices(NoticeKind::ChangedForPreview, &changes);
    let unread = overrides.iter().skip(1).map(|file| format!("{file} is ignored, because there is {}", overrides[0]));
    let remaining = preview_hosts::remaining(&loaded, &hosts, &terms, parent);
    session.terminal.notices(NoticeKind::PreviewLikeProduction, unread.chain(remaining));
    if urls(&loaded.spec, &terms).is_empty() {
        session.terminal.notice(NoticeKind::PreviewWithoutLink, without_link(&ports, &terms, parent));
    }
    let problem = |found: Violation| problem_at(&loaded, &found.field, found.message, &hint);
    // Relative paths become uploads and volumes later, and the servers check that result.
    match Vec::from_iter(violations(&without_relative_paths(&loaded, &[]), &terms).into_iter().map(problem)) {
        problems if problems.is_empty() => Ok((loaded, terms)),
        problems => Err(manifest_loader::refuse(&problems)),
    }
}

fn without_link(candidates: &[(ServiceName, u16)], terms: &PreviewTerms, parent: &ProjectName) -> String {
    let ports = Vec::from_iter(candidates.iter().map(|(service, port)| format!("{service}:{port}"))).join(", ");
    let cause = match &terms.link {
        Some(link) => format!("it has no service {}, which --link names", link.service),
        None if ports.is_empty() => "no service has a route, or publishes a port that may be a web app's".to_owned(),
        None => format!("no service has a route, and each of {ports} may be the web app"),
    };
    format!("the preview has no link, because {cause}; {}", how_to_choose_link(parent))
}

/// Prepares a load that only finds out which variables the previews of `parent` need.
#[cfg(target_os = "linux")]
pub fn as_any_preview(options: &mut LoadOptions, stored: &mut Stored, parent: &ProjectName) -> Result<(), Failure> {
    use_group(stored, parent, "pr-1")?;
    add_override_file(options);
    Ok(())
}

/// Whether each preview gets its own value of this variable.
#[cfg(target_os = "linux")]
pub fn is_provided(name: &str) -> bool {
    name.starts_with(NAME_VARIABLE)
}

/// Returns the group. Hints name it as the place to store variables.
fn use_group(stored: &mut Stored, parent: &ProjectName, name: &str) -> Result<ProjectName, Failure> {
    (stored.project, stored.committed_env) = (group_of(parent).map_err(Failure::refused)?, CommittedEnv::Ignored);
    set(stored, [(NAME_VARIABLE.to_owned(), name.to_owned())]);
    Ok(stored.project.clone())
}

fn set(stored: &mut Stored, values: impl IntoIterator<Item = (String, String)>) {
    let plain =
        |text| StoredVariable { value: StoredValue::Plain(text), env_files: BTreeSet::new(), changed_at: Wall(0) };
    stored.variables.extend(values.into_iter().map(|(name, text)| (name, plain(text))));
}

/// Returns the names of those that exist and have content. Only the first is added.
fn add_override_file(options: &mut LoadOptions) -> Vec<&'static str> {
    let files = options.inputs.iter().filter_map(|input| if let Input::File(path) = input { Some(path) } else { None });
    let implied = matches!(options.inputs.first(), Some(Input::Dockerfile)).then(|| PathBuf::from(compose::DOCKERFILE));
    let first = implied.or_else(|| files.clone().next().cloned());
    let Some(first) = first else { return Vec::new() };
    let absolute = |path: &Path| compose::absolute(&options.working_dir, path);
    let is_named = |name: &str| files.clone().any(|named| absolute(named) == absolute(&first.with_file_name(name)));
    let mut found = OVERRIDE_FILES.to_vec();
    found.retain(|name| has_content(&absolute(&first.with_file_name(name))));
    match found.iter().copied().find(|name| is_named(name)) {
        Some(named) => vec![named],
        None => {
            options.inputs.extend(found.first().map(|name| Input::File(first.with_file_name(name))));
            found
        }
    }
}

/// One that cannot be read counts, so that the loader says why.
fn has_content(file: &Path) -> bool {
    let is_blank = |line: &str| {
        let before_comment = line.trim_start_matches('\u{feff}').split('#').next().unwrap_or_default();
        matches!(before_comment.trim(), "" | "---" | "..." | "services:")
    };
    let is_empty = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).lines().all(is_blank);
    file.is_file() && !Disk.read(file, MANIFEST_MAX_BYTES).is_ok_and(is_empty)
}

/// The URLs depend on the routes, so the file is first loaded with a placeholder for each one that it uses. Returns
/// their variables, and one that the file uses although there is no such URL.
fn find_urls(
    options: &LoadOptions,
    stored: &Stored,
    terms: &PreviewTerms,
) -> Result<(BTreeMap<String, String>, Option<String>), Failure> {
    let mut stored = stored.clone();
    let used = compose::variable_use(options, &Checkout(Some(stored.clone()))).unwrap_or_default().sources.into_keys();
    let used = Vec::from_iter(used.filter(|name| name.starts_with(URL_VARIABLE)));
    if used.is_empty() {
        return Ok(Default::default());
    }
    set(&mut stored, used.iter().map(|name| (name.clone(), "https://preview.invalid".to_owned())));
    let mut loaded = Checkout(Some(stored)).load(options)?;
    adapt_all(&mut loaded, terms);
    let all = urls(&loaded.spec, terms);
    let link = all.first().map(|(_, url)| (URL_VARIABLE.to_owned(), url.clone()));
    let found = BTreeMap::from_iter(all.into_iter().map(|(service, url)| (variable_of(service), url)).chain(link));
    let unknown = used.into_iter().find(|name| !found.contains_key(name));
    Ok((found, unknown))
}

fn variable_of(service: &ServiceName) -> String {
    format!("{URL_VARIABLE}_{}", service.as_str().to_ascii_uppercase().replace(['-', '.'], "_"))
}

/// Adapts the spec, the builds and the configs.
fn adapt_all(loaded: &mut Loaded, terms: &PreviewTerms) -> Adaptation {
    let of_build = preview_port::of_only_service(loaded);
    // A choice without a port takes the one that the Dockerfile shows.
    let link = terms.link.clone().filter(|link| link.port.is_some() || of_build.is_none()).or(of_build);
    let mut adapted = adapt(&mut loaded.spec, &PreviewTerms { link, ..terms.clone() });
    adapted.changes.extend(preview_hosts::rename(loaded, &adapted.hosts));
    // Such as the key of a certificate for production's host.
    selection::drop_unused_blobs(loaded);
    adapted
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The files that are found, and how many are loaded.
    fn overrides(files: &[(&str, &str)]) -> (Vec<&'static str>, usize) {
        let dir = tempfile::tempdir().unwrap();
        files.iter().for_each(|(name, text)| std::fs::write(dir.path().join(name), text).unwrap());
        let (inputs, (profiles, project_name, env)) = (vec![Input::File("stack.yml".into())], Default::default());
        let mut options = LoadOptions { inputs, profiles, project_name, env, working_dir: dir.path().to_owned() };
        (add_override_file(&mut options), options.inputs.len())
    }

    #[test]
    fn each_spelling_of_the_file_for_previews_counts_unless_it_is_empty() {
        let text = "services: # Ours.\n  web: {image: a}";
        for name in OVERRIDE_FILES {
            assert_eq!(overrides(&[(name, text)]), (vec![name], 2));
            assert_eq!(overrides(&[(name, "---\n# Later.\n\n")]), (Vec::new(), 1));
        }
        assert_eq!(overrides(&OVERRIDE_FILES.map(|name| (name, text))), (OVERRIDE_FILES.to_vec(), 2));
    }
}
