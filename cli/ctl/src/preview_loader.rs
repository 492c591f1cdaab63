//! Loads a Compose file as a preview: with the previews' variables and the preview's URLs, and adapted to its terms.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use compose::{CommittedEnv, Input, LoadOptions, Loaded, Stored};
use proto::id::{ProjectName, ServiceName};
use proto::preview::{PreviewTerms, Violation, adapt, group_of, name_of, urls, violations};
use proto::revision::Wall;
use proto::variable::{StoredValue, StoredVariable};

use crate::client::Client;
use crate::exit::Failure;
use crate::manifest_loader::{self, Checkout};
use crate::notice::NoticeKind;
use crate::output::style::{BOLD, paint};
use crate::session::Session;
use crate::ship::obstacles::{problem_at, without_relative_paths};
use crate::ship::selection;

/// Beside the first Compose file. It is merged last.
const OVERRIDE_FILE: &str = "compose.preview.yaml";
const OVERRIDE_HINT: &str =
    "remove it from compose.preview.yaml; if it is in another file, override it there with `!reset null`";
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
    let group = group_of(parent).map_err(Failure::refused)?;
    // Hints name it as the place to store variables.
    (stored.project, stored.committed_env) = (group.clone(), CommittedEnv::Ignored);
    set(&mut stored, [(NAME_VARIABLE.to_owned(), name_of(parent, project).to_owned())]);
    options.project_name = Some(project.to_string());
    let hint = if add_override_file(&mut options) { OVERRIDE_HINT } else { Violation::HINT };
    let (found, unknown) = find_urls(&options, &stored, &terms)?;
    let known = Vec::from_iter(found.keys().map(String::as_str)).join(", ");
    set(&mut stored, found);
    // The loader would advise to store the variable, which would give all previews one URL.
    let mut loaded = Checkout(Some(stored)).load(&options).map_err(|failure| match unknown {
        Some(name) if known.is_empty() => {
            Failure::refused(format!("{name} is not set, because no service has a route"))
        }
        Some(name) => Failure::refused(format!("{name} is not set")).hint(format!("the preview's URLs are in {known}")),
        None => failure,
    })?;
    let changes = adapt_all(&mut loaded, &terms);
    loaded.builds.values_mut().for_each(|build| build.use_cache_of(&group));
    session.terminal.say(&format!("{} is a preview of {parent}", paint(BOLD, project.as_str())));
    session.terminal.notices(NoticeKind::ChangedForPreview, &changes);
    let problem = |found: Violation| problem_at(&loaded, &found.field, found.message, hint);
    // Relative paths become uploads and volumes later, and the servers check that result.
    match Vec::from_iter(violations(&without_relative_paths(&loaded, &[]), &terms).into_iter().map(problem)) {
        problems if problems.is_empty() => Ok((loaded, terms)),
        problems => Err(manifest_loader::refuse(&problems)),
    }
}

fn set(stored: &mut Stored, values: impl IntoIterator<Item = (String, String)>) {
    let plain =
        |text| StoredVariable { value: StoredValue::Plain(text), env_files: BTreeSet::new(), changed_at: Wall(0) };
    stored.variables.extend(values.into_iter().map(|(name, text)| (name, plain(text))));
}

/// Returns whether there is one.
fn add_override_file(options: &mut LoadOptions) -> bool {
    let files = options.inputs.iter().filter_map(|input| if let Input::File(path) = input { Some(path) } else { None });
    let Some(file) = files.clone().next().map(|first| first.with_file_name(OVERRIDE_FILE)) else { return false };
    let absolute = |path: &Path| compose::absolute(&options.working_dir, path);
    let exists = absolute(&file).is_file();
    if exists && files.clone().all(|named| absolute(named) != absolute(&file)) {
        options.inputs.push(Input::File(file));
    }
    exists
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
    let mut spec = Checkout(Some(stored)).load(options)?.spec;
    adapt(&mut spec, terms);
    let all = urls(&spec, terms);
    let link = all.first().map(|(_, url)| (URL_VARIABLE.to_owned(), url.clone()));
    let found = BTreeMap::from_iter(all.into_iter().map(|(service, url)| (variable_of(service), url)).chain(link));
    let unknown = used.into_iter().find(|name| !found.contains_key(name));
    Ok((found, unknown))
}

fn variable_of(service: &ServiceName) -> String {
    format!("{URL_VARIABLE}_{}", service.as_str().to_ascii_uppercase().replace(['-', '.'], "_"))
}

/// Adapts the spec and the builds.
fn adapt_all(loaded: &mut Loaded, terms: &PreviewTerms) -> Vec<String> {
    let mut adapted = adapt(&mut loaded.spec, terms);
    for (service, build) in &mut loaded.builds {
        let renamed = build.args.iter_mut().filter_map(|(key, value)| adapted.hosts.rename_in(value).then_some(&**key));
        let renamed = Vec::from_iter(renamed).join(", ");
        let change = format!("{service}: the preview's hosts are used in the build arguments {renamed}");
        adapted.changes.extend((!renamed.is_empty()).then_some(change));
    }
    // Such as the key of a certificate for production's host.
    selection::drop_unused_blobs(loaded);
    adapted.changes
}
