//! The addresses and names of a project's Git source, and the limits that servers and nodes share.
//!
//! Everything here ends up as an argument of `git` or `ssh`, so only what real repositories need is accepted.

use std::fmt;
use std::str::FromStr;

use crate::command;
use crate::hint::CommandLine;
use crate::id::ProjectName;
use crate::spec::DirectoryMode;
use crate::states::{ForgeKind, states};

/// In one cluster. Each costs a poll every minute.
pub const SOURCES_MAX: usize = 100;
/// For each source, with their logs.
pub const ATTEMPTS_KEPT: usize = 10;
/// For one commit. The attempt's log has all of them.
pub const WARNINGS_MAX: usize = 10;
/// Of a URL, a branch, a path, or the name of a check.
pub const SOURCE_NAME_MAX_BYTES: usize = 500;
/// The first argument with which an agent starts ctl for a step of a source.
pub const STEP_COMMAND: &str = "source-step";
/// Followed by the project's name.
pub const WEBHOOK_PATH: &str = "/hooks/";
/// Of a webhook's body. Polling finds a push whose webhook is larger.
pub const WEBHOOK_MAX_BYTES: usize = 512 << 10;

states! {
    Scheme { Https = "https", Http = "http", Ssh = "ssh" }
}

/// What a notice of an apply does when a Git source deploys, and nobody reads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unattended {
    /// It is only in the attempt's log.
    Continue,
    /// The commit is deployed, and the notice is shown for as long as that commit runs.
    Warn,
    /// The commit is not deployed.
    Stop,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GitUrl {
    pub scheme: Scheme,
    pub user: Option<String>,
    pub host: String,
    pub port: Option<u16>,
    /// As the host is asked for it. Only that of `USER@HOST:PATH` can lack the leading slash.
    pub path: String,
}

impl GitUrl {
    /// Such as `ada/shop`.
    pub fn repository(&self) -> &str {
        let path = self.path.trim_matches('/');
        path.strip_suffix(".git").unwrap_or(path)
    }

    /// The scheme, host and port.
    pub fn origin(&self) -> String {
        let port = self.port.map(|port| format!(":{port}")).unwrap_or_default();
        format!("{}://{}{port}", self.scheme.as_str(), self.host)
    }

    /// Whether both name one repository, perhaps by different protocols.
    pub fn is_same_repository(&self, other: &GitUrl) -> bool {
        self.host == other.host && self.repository().eq_ignore_ascii_case(other.repository())
    }

    /// The URL of a submodule of this repository, as `.gitmodules` has it. It may begin with `./` or `../`.
    pub fn of_submodule(&self, mut written: &str) -> Option<GitUrl> {
        if !written.starts_with('.') {
            return written.parse().ok();
        }
        let mut parts = Vec::from_iter(self.path.trim_end_matches('/').split('/'));
        while let Some((step @ ("." | ".."), rest)) = written.split_once('/') {
            if step == ".." {
                parts.pop()?;
            }
            written = rest;
        }
        parts.push(written);
        Some(GitUrl { path: parts.join("/"), ..self.clone() })
    }

    /// For the hosts that need no `--forge`.
    pub fn known_forge(&self) -> Option<ForgeKind> {
        match self.host.as_str() {
            "github.com" => Some(ForgeKind::GitHub),
            "gitlab.com" => Some(ForgeKind::GitLab),
            "codeberg.org" => Some(ForgeKind::Gitea),
            _ => None,
        }
    }

    /// Where a forge of this kind has its API, unless it is served below a path.
    pub fn usual_api_url(&self, kind: ForgeKind) -> String {
        let origin = if self.scheme == Scheme::Ssh { format!("https://{}", self.host) } else { self.origin() };
        match kind {
            ForgeKind::GitHub if self.host == "github.com" => "https://api.github.com".to_owned(),
            ForgeKind::GitHub => format!("{origin}/api/v3"),
            ForgeKind::GitLab => format!("{origin}/api/v4"),
            ForgeKind::Gitea => format!("{origin}/api/v1"),
        }
    }
}

/// What a URL from a browser may mean.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UrlReading {
    pub url: String,
    /// Empty if the URL does not say.
    pub branch: String,
    pub directory: String,
}

/// The URL itself comes first, since a repository may be called `tree`. It is never empty.
pub fn readings(pasted: &str) -> Vec<UrlReading> {
    let reading = |url: &str, branch: &str, directory: &str| UrlReading {
        url: url.to_owned(),
        branch: branch.to_owned(),
        directory: directory.to_owned(),
    };
    let Some((scheme, rest)) = pasted.trim().split_once("://").filter(|(scheme, _)| scheme.starts_with("http")) else {
        return vec![reading(pasted.trim(), "", "")];
    };
    let url = format!("{scheme}://{}", rest.split(['?', '#']).next().unwrap_or_default());
    let mut all = vec![reading(&url, "", "")];
    // GitLab, Gitea, GitHub and Bitbucket. The repository has at least a host and an owner before it.
    let pages = ["/-/tree/", "/src/branch/", "/tree/", "/src/"].into_iter().filter_map(|word| url.split_once(word));
    if let Some((repository, rest)) = pages.into_iter().find(|(repository, _)| repository.matches('/').count() > 3) {
        let rest = rest.trim_end_matches('/');
        let splits = rest.match_indices('/').take(2).map(|(at, _)| (&rest[..at], &rest[at + 1..]));
        all.extend(splits.chain([(rest, "")]).map(|(branch, directory)| reading(repository, branch, directory)));
    }
    all
}

impl FromStr for GitUrl {
    type Err = String;

    /// The error never quotes the URL, which may hold a password.
    fn from_str(text: &str) -> Result<GitUrl, String> {
        const FORMS: &str = "must be https://HOST/PATH, ssh://USER@HOST/PATH or USER@HOST:PATH";
        let (scheme, authority, path) = match text.split_once("://") {
            Some((word, rest)) => {
                let scheme = [Scheme::Https, Scheme::Http, Scheme::Ssh].into_iter().find(|one| one.as_str() == word);
                let (authority, path) = rest.split_at(rest.find('/').ok_or(FORMS)?);
                (scheme.ok_or(FORMS)?, authority, path)
            }
            None => {
                let (authority, path) = text.split_once(':').filter(|(before, _)| before.contains('@')).ok_or(FORMS)?;
                (Scheme::Ssh, authority, path)
            }
        };
        let (user, place) = authority.rsplit_once('@').map_or((None, authority), |(user, place)| (Some(user), place));
        if user.is_some_and(|user| user.contains(':')) {
            return Err("must not contain a password; give the token separately".to_owned());
        }
        let (host, port) = match place.split_once(':') {
            Some((host, port)) => (host, Some(port.parse().map_err(|_| "has an invalid port")?)),
            None => (place, None),
        };
        let user = user.map(|user| user.replace("%2B", "+").replace("%2b", "+"));
        if !is_plain(host, ".-_") || !user.as_ref().is_none_or(|user| is_plain(user, ".-_+")) {
            return Err("has an invalid host or user name".to_owned());
        }
        // Azure DevOps allows spaces in names.
        let plain = if scheme == Scheme::Ssh { path.to_owned() } else { path.replace("%20", "_") };
        let is_path = is_plain(plain.trim_start_matches('/'), "./-_~+") && path.split('/').all(|part| part != "..");
        if !is_path || text.len() > SOURCE_NAME_MAX_BYTES {
            return Err("must have a path of letters, digits and the characters . / - _ ~ +".to_owned());
        }
        if scheme == Scheme::Ssh && user.is_none() {
            return Err("must name the SSH user, which is usually `git`".to_owned());
        }
        Ok(GitUrl { scheme, user, host: host.to_lowercase(), port, path: path.to_owned() })
    }
}

impl fmt::Display for GitUrl {
    /// Without the user.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.origin(), self.path.trim_start_matches('/'))
    }
}

/// For showing a URL. The user of one for HTTP may be a token.
pub fn without_user(text: &str) -> String {
    let url = text.parse::<GitUrl>().ok().filter(|url| url.scheme != Scheme::Ssh && url.user.is_some());
    url.map_or_else(|| text.to_owned(), |url| url.to_string())
}

fn is_plain(text: &str, others: &str) -> bool {
    !text.is_empty() && !text.starts_with('-') && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

pub fn is_branch(name: &str) -> bool {
    let is_part = |part: &str| !part.is_empty() && !part.starts_with('.') && !part.ends_with(".lock");
    name.len() <= SOURCE_NAME_MAX_BYTES
        && !name.starts_with('-')
        && !name.contains("..")
        && name.split('/').all(is_part)
        && name.chars().all(|c| c.is_alphanumeric() || "./-_+@#=".contains(c))
}

/// Whether a path is relative, and cannot be taken for an option or for standard input.
pub fn is_relative_path(path: &str) -> bool {
    (1..=SOURCE_NAME_MAX_BYTES).contains(&path.len())
        && !path.starts_with(['/', '-'])
        && !path.contains(char::is_control)
}

/// A whole SHA-1 or SHA-256, as Git prints it.
pub fn is_full_commit(text: &str) -> bool {
    [40, 64].contains(&text.len()) && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Parses `[PATH=]MODE`.
pub fn directory_mode(text: &str) -> Result<(Option<String>, DirectoryMode), String> {
    let (path, word) = text.rsplit_once('=').map_or((None, text), |(path, word)| (Some(path.to_owned()), word));
    Ok((path, word.parse()?))
}

/// The `ctl apply` that does in a clone what a source with these options does.
pub fn apply_command(project: &ProjectName, files: &[String], profiles: &[String], modes: &[String]) -> CommandLine {
    let options = files.iter().map(|file| command!("--file {}", file));
    let options = options.chain(profiles.iter().map(|profile| command!("--profile {}", profile)));
    let options = options.chain(modes.iter().map(|mode| command!("--directory {}", mode)));
    CommandLine::from_iter([command!("ctl apply -p {}", project)].into_iter().chain(options))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_urls_that_forges_show_are_accepted() {
        for (text, origin, repository) in [
            ("https://GitHub.com/ada/shop.git", "https://github.com", "ada/shop"),
            ("https://gitlab+deploy-token-1@gitlab.com/a/b/shop/", "https://gitlab.com", "a/b/shop"),
            ("http://10.0.0.5:3000/ada/shop", "http://10.0.0.5:3000", "ada/shop"),
            ("git@github.com:ada/shop.git", "ssh://github.com", "ada/shop"),
            ("ssh://git@git.example.com:2222/~ada/shop", "ssh://git.example.com:2222", "~ada/shop"),
        ] {
            let url: GitUrl = text.parse().unwrap();
            assert_eq!((url.origin().as_str(), url.repository()), (origin, repository));
        }
    }

    #[test]
    fn a_page_of_a_repository_names_its_branch_and_directory() {
        let read = |pasted| {
            let others = readings(pasted).into_iter().rev().take(2);
            Vec::from_iter(others.map(|it| format!("{} {} {}", it.url, it.branch, it.directory).trim().to_owned()))
        };
        assert_eq!(read(" https://host/ada/shop?tab=readme-ov-file#top"), ["https://host/ada/shop"]);
        assert_eq!(read("https://host/ada/shop/src/branch/main")[0], "https://host/ada/shop main");
        assert_eq!(
            read("https://host/a/b/-/tree/v2/app?ref_type=heads"),
            ["https://host/a/b v2/app", "https://host/a/b v2 app"]
        );
        assert_eq!(read("https://host/tree/shop"), ["https://host/tree/shop"]);
        assert_eq!(read("git@host:ada/shop/tree/x"), ["git@host:ada/shop/tree/x"]);
        let url: GitUrl = "https://gitlab%2Bdeploy-token-7@host/My%20Project/_git/shop".parse().unwrap();
        assert_eq!(url.user.as_deref(), Some("gitlab+deploy-token-7"));
        assert!(["git@host:My%20Project", "https://host/a%2e%2e/b"].iter().all(|it| it.parse::<GitUrl>().is_err()));
    }

    #[test]
    fn a_submodule_is_found_by_any_spelling_of_its_url() {
        let theme: GitUrl = "https://host/ada/theme".parse().unwrap();
        for parent in ["https://host/ada/shop.git", "git@host:ada/shop"] {
            let is_theme = |written| {
                let found = parent.parse::<GitUrl>().unwrap().of_submodule(written);
                found.is_some_and(|found| found.is_same_repository(&theme))
            };
            assert!(["../theme.git", "../../ada/theme", "git@host:Ada/theme.git"].into_iter().all(is_theme));
            assert!(
                !["./theme", "../../../../theme", "https://other/ada/theme", "/ada/theme"].into_iter().any(is_theme)
            );
        }
    }

    #[test]
    fn nothing_that_git_or_ssh_would_interpret_is_accepted() {
        let long = format!("https://host/{}", "a".repeat(SOURCE_NAME_MAX_BYTES));
        for text in [
            "--upload-pack=touch /tmp/x",
            "ext::sh -c id",
            "file:///etc",
            "/srv/shop.git",
            "git://host/shop",
            "https://ada:hunter2@host/shop",
            "https://host/shop;id",
            "https://host/shop\nx",
            "https://host/a/../b",
            "https://host/shop?x=1",
            "ssh://-oProxyCommand=id/shop",
            "ssh://-l@host/shop",
            "git@-host:shop",
            "git@host:-shop",
            "git@host:shop'$(id)'",
            "git@host:shop% -x",
            "ssh://host/shop",
            &long,
        ] {
            let error = text.parse::<GitUrl>().expect_err(text);
            assert!(!error.contains("hunter2"), "{error}");
        }
        assert!(["main", "release/1.2", "büro", "fix#12"].into_iter().all(is_branch));
        assert!(
            !["", "-b", "a b", "a;id", "$(id)", "`id`", "a*", "a..b", "a:b", "a/", "x.lock"].into_iter().any(is_branch)
        );
        assert!(!["", "-", "/etc/compose.yaml", "a\n"].into_iter().any(is_relative_path));
    }
}
