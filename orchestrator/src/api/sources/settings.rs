//! Checks the parts of a `PutSource` request that need neither State nor a node.

use std::collections::BTreeSet;

use proto::git_refs::is_followable;
use proto::id::ProjectName;
use proto::limits::PASSWORD_MAX_BYTES;
use proto::source::{GitUrl, SOURCE_NAME_MAX_BYTES, Scheme, directory_mode, is_relative_path};
use proto::source_hosts::SourceHost;
use proto::spec::DirectoryMode;
use proto::states::ForgeKind;
use proto::v1;
use tonic::Status;

use crate::api::refusal::wrong_field;
use crate::sources::status_name;

/// Of files, profiles, directory modes, checks, submodules, ignored paths, host names and host keys.
pub(super) const LIST_MAX: usize = 20;
const CA_MAX_BYTES: usize = 32 << 10;
const PLAIN_HTTP: &str = "uses plain HTTP, so anybody on the way can read the tokens and change the code";

fn require(holds: bool, field: &str, message: &str, hint: &str) -> Result<(), Status> {
    holds.then_some(()).ok_or_else(|| wrong_field(field, message, hint))
}

pub(super) fn check(
    project: &ProjectName,
    request: &v1::PutSourceRequest,
    options: &v1::SourceOptions,
) -> Result<GitUrl, Status> {
    let url: GitUrl = options.url.parse().map_err(|why: String| wrong_field("options.url", &why, ""))?;
    require(
        url.scheme != Scheme::Http || request.allow_http,
        "options.url",
        PLAIN_HTTP,
        "use HTTPS or SSH, or add --allow-http",
    )?;
    let is_followed = options.branch.is_empty() || is_followable(&options.branch);
    require(is_followed, "options.branch", "is not the name of a branch", "to follow tags, use --tag PATTERN")?;
    let directory = &options.directory;
    let is_inside = |path: &str| is_relative_path(path) && path.split('/').all(|part| part != "..");
    require(
        directory.is_empty() || is_inside(directory),
        "options.directory",
        "must be a relative path in the repository",
        "",
    )?;
    let is_name = |name: &str| (1..=SOURCE_NAME_MAX_BYTES).contains(&name.len()) && !name.contains(char::is_control);
    let is_mode = |text: &str| {
        is_name(text) && directory_mode(text).is_ok_and(|(path, mode)| path.is_some() || mode != DirectoryMode::Host)
    };
    let is_check = |name: &str| is_name(name) && name != status_name(project);
    let list = |field: &str, items: &[String], is_item: &dyn Fn(&str) -> bool, wanted: &str| {
        require(items.len() <= LIST_MAX, field, &format!("may have at most {LIST_MAX} items"), "")?;
        require(items.iter().all(|item| is_item(item)), field, &format!("must be {wanted}"), "")
    };
    list("options.files", &options.files, &is_relative_path, "relative paths in the repository")?;
    list("options.profiles", &options.profiles, &is_name, "names of profiles")?;
    let modes = "[PATH=]MODE with `send`, `fill` or `empty`, or PATH=host for a path that is on a node already";
    list("options.directory_modes", &options.directory_modes, &is_mode, modes)?;
    list("options.checks", &options.checks, &is_check, "names of checks other than the source's own status")?;
    list("options.ignored_paths", &options.ignored_paths, &is_inside, "relative paths in the repository")?;
    list("options.hosts", &options.hosts, &is_name, "SERVICE[:PORT][=HOST]")?;
    let mut named = BTreeSet::new();
    for text in &options.hosts {
        let host: SourceHost = text.parse().map_err(|why: String| wrong_field("options.hosts", &why, ""))?;
        let name = host.host.unwrap_or_else(|| format!("that of `{}` in the zone", host.service));
        require(named.insert(name.clone()), "options.hosts", &format!("has a name twice: {name}"), "")?;
    }
    // The deploy key and the pinned host keys are those of the source's own server.
    let is_submodule = |text: &str| {
        text.parse().is_ok_and(|other: GitUrl| other.scheme == Scheme::Https || other.origin() == url.origin())
    };
    list("options.submodules", &options.submodules, &is_submodule, "URLs with HTTPS, or on the source's own server")?;
    for (field, token) in [("token", &request.token), ("status_token", &request.status_token)] {
        let is_token = token.len() <= PASSWORD_MAX_BYTES && token.bytes().all(|byte| byte.is_ascii_graphic());
        require(is_token, field, "must be one word of ASCII characters", "")?;
    }
    let is_ssh = url.scheme == Scheme::Ssh;
    require(
        !is_ssh || request.token.is_empty(),
        "token",
        "is not used with SSH, for which a deploy key is generated",
        "",
    )?;
    require(is_ssh || request.host_keys.is_empty(), "host_keys", "are used only with SSH", "")?;
    let ca = &request.ca;
    let is_pem = ca.contains("BEGIN CERTIFICATE") && !ca.contains("PRIVATE KEY") && ca.len() <= CA_MAX_BYTES;
    let wanted = format!("must be PEM certificates of at most {CA_MAX_BYTES} bytes, without a private key");
    require(ca.is_empty() || is_pem, "ca", &wanted, "")?;
    Ok(url)
}

/// The forge's kind and the URL of its API.
pub(super) fn forge(
    url: &GitUrl,
    options: &v1::SourceOptions,
    allow_http: bool,
) -> Result<(ForgeKind, String), Status> {
    let kind = if options.forge.is_empty() { url.known_forge() } else { ForgeKind::parse(&options.forge) };
    let kind = kind.ok_or_else(|| {
        wrong_field(
            "options.forge",
            "must be `github`, `gitlab` or `gitea` if there is a status token",
            "set it with --forge",
        )
    })?;
    let api = match options.api_url.as_str() {
        "" => url.usual_api_url(kind),
        given => given.trim_end_matches('/').to_owned(),
    };
    let scheme = format!("{api}/repos").parse::<GitUrl>().ok().filter(|api| api.user.is_none()).map(|api| api.scheme);
    require(scheme.is_some(), "options.api_url", "must be https://HOST/PATH", "")?;
    require(
        scheme == Some(Scheme::Https) || allow_http,
        "options.api_url",
        PLAIN_HTTP,
        "use HTTPS, or add --allow-http",
    )?;
    Ok((kind, api))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_has_a_limited_number_of_valid_host_names() {
        let accepts = |hosts: Vec<String>| {
            let options = v1::SourceOptions { url: "https://host/ada/shop".to_owned(), hosts, ..Default::default() };
            check(&"shop".parse().unwrap(), &v1::PutSourceRequest::default(), &options).is_ok()
        };
        let many = |count| Vec::from_iter((0..count).map(|number| format!("web=shop-{number}.test")));
        let twice = vec!["web=shop.test".to_owned(), "api:80=Shop.test".to_owned()];
        assert_eq!(
            [many(LIST_MAX), many(LIST_MAX + 1), twice, vec!["web=".to_owned()]].map(accepts),
            [true, false, false, false]
        );
    }
}
