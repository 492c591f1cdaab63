//! Previews: their names, defaults and limits, what a project's spec becomes in one, and what it may never have there.
//!
//! A preview is a project with a parent. ctl and the API call `adapt`, and the engine enforces `violations`.

mod adapt;
mod hosts;
mod link;
mod rules;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use crate::id::{ProjectName, ServiceName};
use crate::revision::Revision;
use crate::route::rule::Rule;
use crate::route::{Route, RouteScheme};
use crate::spec::{ProjectSpec, ServiceSpec};
pub use adapt::{Adaptation, adapt};
pub use hosts::RenamedHosts;
pub use link::{PreviewLink, how_to_choose_link};
pub use rules::{Violation, is_adapted, login_place, violations};

/// The default of `--expire-after`: a week.
pub const EXPIRE_AFTER_DEFAULT_MS: u64 = 7 * 86_400_000;
/// The default of `--sleep-after`.
pub const SLEEP_AFTER_DEFAULT_MS: u64 = 15 * 60_000;
/// The default of `--max`.
pub const PREVIEWS_PER_PROJECT_DEFAULT: u32 = 5;
/// The highest `--max`. As many more may wait for their removal, such as for a lost node.
pub const PREVIEWS_PER_PROJECT_MAX: u32 = 100;
/// In one cluster.
pub const PREVIEWS_MAX: usize = 300;
/// The projects that may have previews.
pub const POLICIES_MAX: usize = 100;
/// The open pull requests that are kept for one project.
pub const PULL_REQUESTS_MAX: usize = 500;
/// The length of `--label`. GitLab allows the longest labels, of 255 characters.
pub const LABEL_MAX_CHARS: usize = 255;
const PREVIEW_NAME_MAX_BYTES: usize = 40;
const GROUP: &str = "previews";
/// How the names of previews of pull requests begin.
pub const PULL_REQUEST: &str = "pr-";
/// Of several services with routes, the first of these has the preview's link.
const FRONT_ENDS: [&str; 6] = ["web", "www", "frontend", "ui", "site", "app"];

/// What the parent's policy prescribes for one preview.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreviewTerms {
    pub project: ProjectName,
    /// Tells it from earlier and later previews of the same name.
    pub id: Revision,
    pub domain: String,
    /// The named middleware that protects its routes.
    pub login: Option<String>,
    pub idle_ms: u64,
    /// What follows the host in a URL for plain HTTP, and for HTTPS.
    pub port_suffixes: [String; 2],
    /// What gets a route if the project has none.
    pub link: Option<PreviewLink>,
}

/// The name under which the previews of `parent` have their variables, secrets, logins, quota and roles.
pub fn group_of(parent: &ProjectName) -> Result<ProjectName, String> {
    format!("{parent}-{GROUP}").parse().map_err(|_| format!("the name of project {parent} is too long for previews"))
}

/// The project of the preview `name`.
pub fn project_of(parent: &ProjectName, name: &str) -> Result<ProjectName, String> {
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
    if name.len() > PREVIEW_NAME_MAX_BYTES || !name.split('-').all(is_word) || name == GROUP {
        return Err(format!(
            "a preview's name must have at most {PREVIEW_NAME_MAX_BYTES} lower-case letters, digits and single hyphens, \
             such as pr-12, and cannot be `{GROUP}`"
        ));
    }
    format!("{parent}-{name}").parse().map_err(|error| format!("{error}; choose a shorter name for the preview"))
}

/// The inverse of `project_of`.
pub fn name_of<'a>(parent: &ProjectName, project: &'a ProjectName) -> &'a str {
    project.as_str().strip_prefix(parent.as_str()).and_then(|rest| rest.strip_prefix('-')).unwrap_or_default()
}

pub fn name_of_pull_request(number: u64) -> String {
    format!("{PULL_REQUEST}{number}")
}

/// The project whose group this would be.
pub fn parent_of_group(name: &ProjectName) -> Option<ProjectName> {
    name.as_str().strip_suffix(GROUP)?.strip_suffix('-')?.parse().ok()
}

/// The project of whose pull requests this would be one.
pub fn parent_of_pull_request(name: &ProjectName) -> Option<ProjectName> {
    let (start, number) = name.as_str().rsplit_once(PULL_REQUEST)?;
    number.parse::<u64>().ok().and(start.strip_suffix('-')?.parse().ok())
}

/// No other project's volume has this name by chance, nor one of an earlier preview.
pub fn volume_name(project: &ProjectName, id: Revision, key: &str) -> String {
    format!("{project}_{key}.{id}")
}

/// Whether `volume_name` has made this name, or the name from which a restore has derived it.
pub fn is_volume_of(project: &ProjectName, id: Revision, name: &str) -> bool {
    let rest = name.strip_prefix(project.as_str()).and_then(|rest| rest.strip_prefix('_'));
    rest.is_some_and(|rest| rest.split('.').skip(1).any(|part| part == id.to_string()))
}

/// The URL of each service with a route. The first is the preview's link: that of the chosen service, or else of a
/// route for a whole host, whose service no other one with a route depends on.
pub fn urls<'a>(spec: &'a ProjectSpec, terms: &PreviewTerms) -> Vec<(&'a ServiceName, String)> {
    let routed = || spec.services.iter().filter(|(_, service)| !service.routes.is_empty());
    let back_ends = BTreeSet::from_iter(routed().flat_map(|(_, service)| service.depends_on.keys()));
    let ranked = |(name, service): (&'a ServiceName, &ServiceSpec)| {
        let (rank, url) = service.routes.iter().filter_map(|route| url_of(route, terms)).min_by_key(|one| one.0)?;
        let place = FRONT_ENDS.iter().position(|word| *word == name.as_str()).unwrap_or(FRONT_ENDS.len());
        let is_chosen = terms.link.as_ref().is_some_and(|link| link.service == *name);
        Some(((!is_chosen, rank, back_ends.contains(name), place), name, url))
    };
    let mut all = Vec::from_iter(routed().filter_map(ranked));
    all.sort();
    all.into_iter().map(|(_, name, url)| (name, url)).collect()
}

/// With what speaks against linking to it, the gravest first.
fn url_of(route: &Route, terms: &PreviewTerms) -> Option<([bool; 3], String)> {
    let rule: Rule = route.rule.parse().ok()?;
    let host = rule.claims().into_iter().min_by_key(String::len)?;
    let path = rule.paths().first().map_or("", |path| path.trim_end_matches('/')).to_owned();
    let is_plain = route.scheme == RouteScheme::Http;
    let (scheme, port) = (if is_plain { "http" } else { "https" }, &terms.port_suffixes[usize::from(!is_plain)]);
    Some(([hosts::serves_nothing(route), !path.is_empty(), is_plain], format!("{scheme}://{host}{port}{path}")))
}
